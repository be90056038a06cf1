package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Stay allows actions that keep the state. It stands for one loop for each action and state. Unlike other loops, these neither keep
// a state from being final nor restart its time.
type Stay struct {
	// Actions has at least one action.
	Actions []string
	// States is empty for every state that the action does not leave.
	States []string
}

const (
	// everyState is how a document writes a Stay without states.
	everyState = "any"

	stayForm     = "write an action that keeps the state as - {action: b, in: [a, c]} or - {action: b, in: any}"
	staysInParts = "move it into the transitions of a part: there, in: any allows the action in every state of the whole"
)

// Moves returns the transitions without the loops of Stays. The caller must not change the elements.
func (s *Specification) Moves() []Transition {
	if len(s.Stays) == 0 && !slices.ContainsFunc(s.Parts, func(p Part) bool { return len(p.Stays) > 0 }) {
		return s.Transitions
	}
	m := NewMap(s.Proto())
	return slices.DeleteFunc(slices.Clone(s.Transitions), func(t Transition) bool { return m.Stays(t.From, t.Action) })
}

// Stays reports whether a Stay allows an action in a state. With parts, that must hold in all those that have the action.
func (m *Map) Stays(state, action string) bool {
	if m == nil {
		return false
	}
	if m.parts == nil {
		return m.whole.stays(state, action)
	}
	states, some := strings.Split(state, stateSeparator), false
	for i, p := range m.parts {
		if len(p.anywhere[action]) == 0 {
			continue
		}
		if some = len(states) == len(m.parts) && p.stays(states[i], action); !some {
			return false
		}
	}
	return some
}

func (r routes) stays(state, action string) bool {
	to := r.from[place{state, action}]
	return len(to) == 1 && to[0] == state && r.covered.has(state, action)
}

// cover has the actions of some stays with their states. The state is empty for a Stay without states.
type cover map[place]bool

// coverOf returns false if the stays stand for more than MaxTransitions loops.
func coverOf(stays []Stay) (c cover, ok bool) {
	c, n := cover{}, 0
	for _, stay := range stays {
		states := stay.States
		if len(states) == 0 {
			states = []string{""}
		}
		if n += len(stay.Actions) * len(states); n > MaxTransitions {
			return nil, false
		}
		for _, action := range stay.Actions {
			for _, state := range states {
				c[place{state, action}] = true
			}
		}
	}
	return c, true
}

func (c cover) has(state, action string) bool { return c[place{state, action}] || c[place{"", action}] }

// stayError is a mistake in one of several stays.
type stayError struct {
	index int
	*FieldError
}

// withStays returns the transitions of one system with the loops of its stays at the end, wherever these were before.
func withStays(initial string, transitions []Transition, stays []Stay) ([]Transition, *stayError) {
	if len(stays) == 0 {
		return transitions, nil
	}
	fail := func(i int, problem, hint string) ([]Transition, *stayError) {
		return transitions, &stayError{i, &FieldError{Problem: problem, Hint: hint, Kind: Malformed}}
	}
	covered, ok := coverOf(stays)
	if !ok {
		return transitions, &stayError{len(stays) - 1, tooManyLoops()}
	}
	leaves := map[place]string{}
	for _, t := range transitions {
		if t.From != t.To {
			leaves[place{t.From, t.Action}] = t.To
		}
	}
	all := slices.DeleteFunc(slices.Clone(transitions), func(t Transition) bool {
		return leaves[place{t.From, t.Action}] == "" && covered.has(t.From, t.Action)
	})
	if initial == "" && len(all) == 0 {
		return fail(0, "nothing says in which state instances begin", "add initial_state, or a transition with from and to")
	}
	states, known := (&Specification{InitialState: initial, Transitions: all}).States(), map[string]bool{}
	for _, state := range states {
		known[state] = true
	}
	given := map[place]bool{}
	for i, stay := range stays {
		if len(stay.Actions) == 0 {
			return fail(i, "action is missing", stayForm)
		}
		for _, state := range stay.States {
			if !known[state] {
				return fail(i, fmt.Sprintf("in has the state %s, which no transition leaves or leads to", quote(state)), unknownStateHint(state, states))
			}
		}
		in := stay.States
		if len(in) == 0 {
			in = states
		}
		for _, action := range stay.Actions {
			if action == Internal {
				return fail(i, "an internal step that keeps the state is always allowed", "remove "+Internal+" here")
			}
			before := len(all)
			for _, state := range in {
				switch at := (place{state, action}); {
				case leaves[at] != "" && len(stay.States) == 0:
				case leaves[at] != "":
					return fail(i, fmt.Sprintf("the action %s keeps the state %s, and also leads from there to %s", quote(action), quote(state), quote(leaves[at])),
						"remove the state here; if both can happen, write the loop with from and to, and let steps name their state")
				case given[at]:
					return fail(i, fmt.Sprintf("the action %s is given twice for the state %s", quote(action), quote(state)), "remove one of them")
				case len(all) >= MaxTransitions:
					return transitions, &stayError{i, tooManyLoops()}
				default:
					given[at], all = true, append(all, Transition{state, action, state})
				}
			}
			if len(all) == before {
				return fail(i, fmt.Sprintf("%s stands for no state: %s leaves each one", everyState, quote(action)), "remove the action here")
			}
		}
	}
	return all, nil
}

func tooManyLoops() *FieldError {
	return &FieldError{Problem: fmt.Sprintf("with one transition for each action and state there are too many, the limit is %d", MaxTransitions),
		Hint: "list fewer states, or split the specification", Kind: Limit}
}

func unknownStateHint(state string, states []string) string {
	if near := wording.Suggest(state, states[:min(len(states), maxCompared)]); near != "" {
		return "did you mean " + near + "?"
	}
	if state == everyState || state == anyState || state == "all" {
		return "for every state write in: " + everyState + ", without brackets"
	}
	return "add a transition that leads there, or remove the state"
}

// normalizeSystem returns the initial state and the transitions of one system. It ignores mistakes in the stays.
func normalizeSystem(initial string, transitions []Transition, stays []Stay) (string, []Transition) {
	if initial == "" && len(transitions) > 0 {
		initial = transitions[0].From
	}
	transitions, _ = withStays(initial, transitions, stays)
	return initial, transitions
}

// checkStays checks the stays of one system, and that it has their loops.
func checkStays(field, initial string, transitions []Transition, stays []Stay) error {
	all, err := withStays(initial, transitions, stays)
	if err != nil {
		err.Field = fmt.Sprintf("%s[%d]:", field, err.index)
		return err.FieldError
	}
	if len(all) != len(transitions) {
		return malformed(field, "stand for loops that the transitions lack", "call Normalize first")
	}
	return nil
}

func fromStays(list []*typesv1.Stay) (out []Stay) {
	for _, s := range list {
		out = append(out, Stay{Actions: slices.Clone(s.GetActions()), States: slices.Clone(s.GetStates())})
	}
	return out
}

func toStays(list []Stay) (out []*typesv1.Stay) {
	for _, s := range list {
		out = append(out, &typesv1.Stay{Actions: slices.Clone(s.Actions), States: slices.Clone(s.States)})
	}
	return out
}

// String returns the stay as a document has it, such as {action: refund, in: [paid, shipped]}.
func (s Stay) String() string {
	actions, states := flowList(s.Actions), flowList(s.States)
	if len(s.Actions) == 1 {
		actions = scalar(s.Actions[0])
	}
	if len(s.States) == 0 {
		states = everyState
	}
	return fmt.Sprintf("{action: %s, in: %s}", actions, states)
}
