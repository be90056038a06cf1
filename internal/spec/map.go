package spec

import (
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stateSeparator stands between the parts' states in the name of a combined state.
const stateSeparator = ", "

// Map has the states to which the actions of a specification lead. It is built once for each
// specification and never changes, so that any number of goroutines may use it. A nil Map has
// no states.
type Map struct {
	// whole has the transitions of the specification itself.
	whole routes
	// parts has the parts in the order of the specification; nil for a specification without
	// parts.
	parts []routes
}

// routes has the states and actions of one transition system.
type routes struct {
	states map[string]bool
	// from has the distinct targets of an action in a state, sorted.
	from map[place][]string
	// anywhere has the distinct targets of an action in all states, sorted.
	anywhere map[string][]string
	covered  cover
}

// place is an action in a state.
type place struct{ state, action string }

// NewMap builds the map of a valid specification. It keeps the names in s, but not s itself.
func NewMap(s *typesv1.Specification) *Map {
	m := &Map{whole: newRoutes(s.GetInitialState(), s.GetTransitions(), fromStays(s.GetStays()))}
	for _, p := range s.GetParts() {
		m.parts = append(m.parts, newRoutes(p.GetInitialState(), p.GetTransitions(), fromStays(p.GetStays())))
	}
	return m
}

func newRoutes(initial string, transitions []*typesv1.Transition, stays []Stay) routes {
	r := routes{states: map[string]bool{}, from: make(map[place][]string, len(transitions)), anywhere: map[string][]string{}}
	r.covered, _ = coverOf(stays)
	if initial != "" {
		r.states[initial] = true
	}
	for _, t := range transitions {
		r.states[t.GetFrom()], r.states[t.GetTo()] = true, true
		at := place{t.GetFrom(), t.GetAction()}
		r.from[at] = append(r.from[at], t.GetTo())
		r.anywhere[t.GetAction()] = append(r.anywhere[t.GetAction()], t.GetTo())
	}
	for at, to := range r.from {
		r.from[at] = distinct(to)
	}
	for action, to := range r.anywhere {
		r.anywhere[action] = distinct(to)
	}
	return r
}

// distinct sorts the names and removes those that are repeated.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Clip(slices.Compact(names))
}

// Leads returns the states to which an action leads from a state. If the specification allows the
// action in the state, the result has all its targets, sorted. If not, allowed is false, and the
// result has the one state that the action would still lead to, or is nil when this state cannot be
// determined:
//
//   - without parts, the state is the only target that the action has anywhere;
//   - with parts, those that allow the action in their own states take it, and all others
//     stay; when none allows it, each part that has the action goes to its only target.
//
// An unknown state or action gives nil. With parts, every combination of their states is known,
// even one that the specification cannot reach. Internal is an action like any other, except that
// no two parts take it together. The caller must not change the elements of the result.
func (m *Map) Leads(state, action string) (to []string, allowed bool) {
	if m == nil {
		return nil, false
	}
	if to := m.whole.from[place{state, action}]; len(to) > 0 {
		return to, true
	}
	if m.parts == nil {
		if to := m.whole.anywhere[action]; len(to) == 1 && m.whole.states[state] {
			return to, false
		}
		return nil, false
	}
	return m.together(state, action), false
}

// together returns the combined state to which an action that the specification does not allow
// would lead; see Leads.
func (m *Map) together(state, action string) []string {
	states := strings.Split(state, stateSeparator)
	if len(states) != len(m.parts) {
		return nil
	}
	moved, some := 0, false
	for i, p := range m.parts {
		if !p.states[states[i]] {
			return nil
		}
		some = some || len(p.from[place{states[i], action}]) > 0
	}
	for i, p := range m.parts {
		to := p.from[place{states[i], action}]
		if !some {
			to = p.anywhere[action]
		}
		switch len(to) {
		case 0: // the part stays: it does not have the action, or not in its state
		case 1:
			states[i] = to[0]
			moved++
		default:
			return nil
		}
	}
	if moved == 0 || moved > 1 && action == Internal {
		return nil
	}
	return []string{strings.Join(states, stateSeparator)}
}
