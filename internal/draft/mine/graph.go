package mine

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// graph answers what the transitions imply.
type graph struct {
	initial           string
	leaving, byAction map[string][]spec.Transition
	// endings has the steps after which few instances go on.
	endings map[arrival]bool
}

func newGraph(s *spec.Specification) graph {
	g := graph{initial: s.InitialState, leaving: map[string][]spec.Transition{}, byAction: map[string][]spec.Transition{}}
	for _, t := range s.Transitions {
		g.leaving[t.From], g.byAction[t.Action] = append(g.leaving[t.From], t), append(g.byAction[t.Action], t)
	}
	return g
}

// reach returns the states that can be reached from some without certain actions.
func (g graph) reach(from []string, without ...string) map[string]bool {
	reached := map[string]bool{}
	for todo := slices.Clone(from); len(todo) > 0; todo = todo[1:] {
		if reached[todo[0]] {
			continue
		}
		reached[todo[0]] = true
		for _, t := range g.leaving[todo[0]] {
			if !slices.Contains(without, t.Action) {
				todo = append(todo, t.To)
			}
		}
	}
	return reached
}

// enables reports whether one of some states allows an action.
func (g graph) enables(states map[string]bool, action string) bool {
	return slices.ContainsFunc(g.byAction[action], func(t spec.Transition) bool { return states[t.From] })
}

// targets returns the states to which an action leads.
func (g graph) targets(action string) (states []string) {
	for _, t := range g.byAction[action] {
		states = append(states, t.To)
	}
	return states
}

// repeats reports whether an action can happen twice.
func (g graph) repeats(action string) bool { return g.enables(g.reach(g.targets(action)), action) }

// needs reports whether an action can happen only after another one.
func (g graph) needs(action, earlier string) bool {
	return !g.enables(g.reach([]string{g.initial}, earlier), action)
}

// ends reports whether a transition leads to a state in which most instances then stay.
func (g graph) ends(t spec.Transition) bool {
	return t.From != t.To && g.endings[arrival{t.Action, t.To}]
}

// exits returns the actions by which an instance can leave the way from an action to some expected ones for good, as by a cancellation.
// An ending is an exit even if a few instances were reopened after it.
// There are none if an expected action keeps the state, since the transitions then do not say whether it may be skipped.
func (g graph) exits(action string, expected []string) []string {
	waiting := g.reach(g.targets(action), expected...)
	hopeful := map[string]bool{}
	keepsHope := func(t spec.Transition) bool { return hopeful[t.To] && !g.ends(t) }
	for _, name := range expected {
		for _, t := range g.byAction[name] {
			if t.From == t.To && waiting[t.From] {
				return nil
			}
			hopeful[t.From] = true
		}
	}
	for known := 0; known < len(hopeful); {
		known = len(hopeful)
		for state := range waiting {
			if slices.ContainsFunc(g.leaving[state], keepsHope) {
				hopeful[state] = true
			}
		}
	}
	var exits []string
	for state := range waiting {
		for _, t := range g.leaving[state] {
			isOther := t.Action != action && !slices.Contains(expected, t.Action)
			if isOther && hopeful[state] && !keepsHope(t) {
				exits = append(exits, t.Action)
			}
		}
	}
	slices.Sort(exits)
	return slices.Compact(exits)
}
