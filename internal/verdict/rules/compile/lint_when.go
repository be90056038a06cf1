package compile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stateCondition says what the state after a step tells about the "when" of a rule: whether it may be true (applies), and whether it may be
// false (exempts). rules.ByState makes one.
type stateCondition = func(state string) (applies, exempts bool)

// selected returns the transitions that a rule may apply to, including the initialisation. If the rule names an unknown state, or its
// "when" is false for all these transitions, selected reports that and ok is false: further checks would say nothing more.
func (l *linter) selected(s *spec.Specification, r spec.Rule, code []*typesv1.Instruction) (steps []spec.Transition, ok bool) {
	if named := namedStates(code); len(named) > 0 {
		table := lookup.New(s.Proto())
		if i := slices.IndexFunc(named, func(state string) bool { return !table.HasState(state) }); i >= 0 {
			l.add(spec.Warning, "UNKNOWN_STATE", wording.Instead(named[i], s.States()), "rule %q names the state %q, which the specification does not have", r.Name, named[i])
			return nil, false
		}
	}
	when, exempted := rules.ByState(code), false
	for _, t := range append([]spec.Transition{{Action: spec.Initialisation, To: l.initial}}, l.transitions...) {
		if !slices.Contains(r.Actions, t.Action) {
			continue
		}
		if applies, _ := when(t.To); applies {
			steps = append(steps, t)
		} else {
			exempted = true
		}
	}
	if exempted && len(steps) == 0 {
		l.add(spec.Warning, "WHEN_NEVER_TRUE", "state is the state after the step", "when of rule %q is false for every %s that the specification allows", r.Name, wording.List(r.Actions, "or"))
		return nil, false
	}
	return steps, true
}

// namedStates returns the constants with which a program compares the state.
func namedStates(code []*typesv1.Instruction) (states []string) {
	for i, in := range code {
		switch {
		case in.Op == "in" && code[i-1].Op == "state":
			states = append(states, in.Literals...)
		case (in.Op == "==" || in.Op == "!=") && (code[i-1].Op == "state" && code[i-2].Op == "const" || code[i-1].Op == "const" && code[i-2].Op == "state"):
			states = slices.Concat(states, code[i-2].Literals, code[i-1].Literals)
		}
	}
	return states
}

// checkDeadline reports a rule whose deadline cannot be met, or can stay open for ever, after one of the transitions in opening has started
// it.
func (l *linter) checkDeadline(r spec.Rule, code []*typesv1.Instruction, opening []spec.Transition) {
	var opened []string
	for _, t := range opening {
		opened = append(opened, t.To)
	}
	possible, final := l.explore(opened, r.Expect, rules.ByState(nil))
	closable := l.closable(r, rules.ByState(code))
	switch endless := slices.DeleteFunc(slices.Clone(opening), func(t spec.Transition) bool { return closable[t.To] }); {
	case !slices.ContainsFunc(r.Expect, func(a string) bool { return possible[a] }):
		l.add(spec.Warning, "DEADLINE_NEVER_MET", "add the missing transition, or swap action and expect",
			"rule %q expects %s, which cannot follow %s", r.Name, wording.List(r.Expect, "or"), wording.List(r.Actions, "or"))
	case len(endless) > 0:
		hint := "add an action that ends the wait to expect, and not to action"
		if len(endless) < len(opening) {
			hint = exemption(r, endless)
		}
		l.add(spec.Warning, "DEADLINE_ENDLESS", hint, "nothing can close the deadline of rule %q for good once %q has opened it in state %q, so the instance becomes overdue in the end",
			r.Name, endless[0].Action, endless[0].To)
	case len(final) > 0:
		l.add(spec.Note, "DEADLINE_STAYS_OPEN", "if that end is fine, add the action that leads there to expect",
			"an instance that ends in %s can become overdue by rule %q", wording.List(final, "or"), r.Name)
	}
}

// closable returns the states with a path to a step that meets the deadline of a rule, and need not start it again.
func (l *linter) closable(r spec.Rule, when stateCondition) map[string]bool {
	var todo []string
	sources := map[string][]string{}
	for _, t := range l.transitions {
		sources[t.To] = append(sources[t.To], t.From)
		if _, exempts := when(t.To); slices.Contains(r.Expect, t.Action) && (exempts || !slices.Contains(r.Actions, t.Action)) {
			todo = append(todo, t.From)
		}
	}
	found := map[string]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		if state := todo[0]; !found[state] {
			found[state], todo = true, append(todo, sources[state]...)
		}
	}
	return found
}

// exemption returns a hint that suggests a "when" under which the given transitions do not start the deadline of a rule.
func exemption(r spec.Rule, steps []spec.Transition) string {
	var states []string
	for _, t := range steps {
		states = append(states, fmt.Sprintf("state != %q", t.To))
	}
	states = slices.Compact(slices.Sorted(slices.Values(states)))
	test := strings.Join(states[:min(len(states), 4)], " && ")
	if r.When != "" {
		return "let when also require " + test
	}
	return "add when: " + test
}
