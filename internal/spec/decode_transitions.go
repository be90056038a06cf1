package spec

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

const (
	// anyState in from stands for every state that is not final, unless it is in a list or a state has that name.
	anyState = "*"

	transitionForm = "write transitions as - {from: a, action: b, to: c} or - [a, b, c]"
)

// written is a transition with the element of the list that it comes from.
type written struct {
	Transition
	node *yaml.Node
	// wild is set if From is anyState outside of a list.
	wild bool
}

// transitions reads a list of transitions, with one transition for each state in a from and each action.
func (p *parser) transitions(n *yaml.Node) (sys system, err error) {
	items, err := p.list("transitions", n, MaxTransitions, transitionForm)
	if err != nil {
		return sys, err
	}
	out, loops := make([]written, 0, len(items)), 0
	lines := make(map[Transition]int, len(items))
	for _, item := range items {
		if p.isStay(item) {
			stay, err := p.stay(item)
			if err != nil {
				return sys, err
			}
			if loops += max(len(stay.Actions), 1) * max(len(stay.States), 1); loops > MaxTransitions { // at once, since aliases can repeat a long list
				return sys, p.failField(item, tooManyLoops())
			}
			sys.stays, sys.stayNodes = append(sys.stays, stay), append(sys.stayNodes, item)
			continue
		}
		t, sources, actions, err := p.transition(item)
		if err != nil {
			return sys, err
		}
		for _, t.Action = range actions {
			for _, t.From = range sources {
				if line := lines[t.Transition]; line > 0 {
					return sys, p.fail(item, fmt.Sprintf("the transition %s is given twice, first in line %d", t.Transition, line), "remove one of them")
				}
				lines[t.Transition] = item.Line
				out = append(out, t)
			}
			if len(out) > MaxTransitions {
				return sys, p.tooManySources(item)
			}
		}
	}
	sys.transitions = out
	return sys, nil
}

func (p *parser) tooManySources(n *yaml.Node) error {
	return p.fail(n, fmt.Sprintf("with one transition for each state in from and each action there are too many, the limit is %d", MaxTransitions), "split the specification")
}

// transition reads one element of the list. It leaves t.From and t.Action to the caller.
func (p *parser) transition(n *yaml.Node) (t written, sources, actions []string, err error) {
	t.node = n
	given := map[string]bool{}
	read := func(name string, _, value *yaml.Node) (err error) {
		switch given[name] = true; name {
		case "from":
			t.wild = target(value).Value == anyState
			sources, err = p.names(name, value, CheckState)
		case "action":
			actions, err = p.names(name, value, CheckAction)
		case "to":
			t.To, err = p.checked(name, value, CheckState)
		case "description": // for the readers of the file
			_, err = p.checked(name, value, checkLongText)
		}
		return err
	}
	switch v := target(n); {
	case v.Kind != yaml.SequenceNode:
		err = p.fields("a transition", n, transitionKeys, read)
	case len(v.Content) != len(transitionFields):
		err = p.fail(n, fmt.Sprintf("a transition has 3 elements, this has %d", len(v.Content)), transitionForm)
	default:
		for i := 0; i < len(v.Content) && err == nil; i++ {
			err = read(transitionFields[i], nil, v.Content[i])
		}
	}
	if err == nil && given["action"] && !given["to"] {
		err = p.fail(n, "the transition has no field to", transitionForm+"; "+stayForm)
	}
	for _, name := range transitionFields {
		if err == nil && !given[name] {
			err = p.fail(n, "the transition has no field "+name, transitionForm)
		}
	}
	return t, sources, actions, err
}

// entersStar reports whether a system begins in, or leads to, a state that is named like anyState. initial may be empty.
func entersStar(initial string, list []Transition) bool {
	if initial == "" && len(list) > 0 {
		initial = list[0].From
	}
	return initial == anyState || slices.ContainsFunc(list, func(t Transition) bool { return t.To == anyState })
}

// expand replaces anyState by the states that other transitions leave. A state's own transition with the same action has priority,
// and so has a stay that lists the state.
func (p *parser) expand(initial string, list []written, covered cover) ([]Transition, error) {
	out := make([]Transition, len(list))
	for i, t := range list {
		out[i] = t.Transition
	}
	if entersStar(initial, out) || !slices.ContainsFunc(list, func(t written) bool { return t.wild }) {
		return out, nil
	}
	sources := wildSources(list, covered)
	out = out[:0]
	for _, t := range list {
		from := []string{t.From}
		if t.wild {
			from = sources(t.Action)
		}
		if len(from) == 0 {
			return nil, p.fail(t.node, fmt.Sprintf(`"*" stands for no state: each one is final, or has its own %s`, quote(t.Action)), "list the states in from")
		}
		for _, t.From = range from {
			out = append(out, t.Transition)
		}
		if len(out) > MaxTransitions {
			return nil, p.tooManySources(t.node)
		}
	}
	return out, nil
}

// wildSources returns a function that gives the states that anyState stands for with an action.
func wildSources(list []written, covered cover) func(action string) []string {
	var states []string
	leaves := map[string]map[string]bool{}
	for _, t := range list {
		if t.wild {
			continue
		}
		if leaves[t.From] == nil {
			states, leaves[t.From] = append(states, t.From), map[string]bool{}
		}
		leaves[t.From][t.Action] = true
	}
	known := map[string][]string{}
	return func(action string) []string {
		if known[action] == nil {
			known[action] = slices.DeleteFunc(slices.Clone(states), func(state string) bool { return leaves[state][action] || covered[place{state, action}] })
		}
		return known[action]
	}
}
