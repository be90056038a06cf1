package eventlog

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// Discover derives a specification from the directly-follows relation of cases. A case
// begins in the initial state, and every event is a transition from the state before (Event.From, if the log has it) to the
// state after it. Transitions are in the order of their first appearance, so that the same
// log always gives the same specification. It also returns how many events took each of them.
//
// The initial state is the state in which the cases begin, if the log names it. If the log
// names none, but every first event has an old state, it is the most frequent of these. Otherwise it is called start, or start_1, start_2 and so on if the log
// has a state of that name. It is an error if the log names several initial states, if the
// cases have no events, or if they have more than spec.MaxTransitions distinct transitions.
func Discover(name string, cases iter.Seq2[Case, error]) (*spec.Specification, map[spec.Transition]int64, error) {
	if err := spec.CheckSpecName("name", name); err != nil {
		return nil, nil, fmt.Errorf("discover: %w", err)
	}
	s := &spec.Specification{Name: name}
	seen := make(map[spec.Transition]int64)
	states := make(map[string]bool)
	firsts, usualFirst := make(map[string]int), "" // the old states of the first events
	for c, err := range cases {
		if err != nil {
			return nil, nil, fmt.Errorf("discover: %w", err)
		}
		// No state has an empty name, so "" stands for the initial state until its name is known.
		from := ""
		if c.Begin != nil && c.Begin.State != "" {
			from = c.Begin.State
			if s.InitialState != "" && s.InitialState != from {
				return nil, nil, fmt.Errorf("discover: the instance %q begins in %q (line %d), and other instances in %q, but a specification has one initial state: choose instances that begin in the same state, or remove the %s steps from the log",
					c.ID, from, c.Begin.Line, s.InitialState, spec.Initialisation)
			}
			s.InitialState = from
		}
		if len(c.Events) > 0 {
			first := c.Events[0].From
			if firsts[first]++; firsts[first] > firsts[usualFirst] {
				usualFirst = first
			}
		}
		for _, e := range c.Events {
			states[e.State], states[e.From] = true, true
			t := spec.Transition{From: cmp.Or(e.From, from), Action: e.Activity, To: e.State}
			from = e.State
			if seen[t]++; seen[t] > 1 {
				continue
			}
			if len(s.Transitions) == spec.MaxTransitions {
				return nil, nil, fmt.Errorf("discover: the instances have more than %d distinct transitions, the most that a specification can have (exceeded in line %d): choose a column with fewer activities, or fewer instances",
					spec.MaxTransitions, e.Line)
			}
			s.Transitions = append(s.Transitions, t)
		}
	}
	if len(s.Transitions) == 0 {
		return nil, nil, fmt.Errorf("discover: %w among the selected instances", ErrEmpty)
	}
	if s.InitialState == "" && firsts[""] == 0 {
		s.InitialState = usualFirst
	} else if s.InitialState == "" {
		s.InitialState = freeState("start", states)
	}
	counts := make(map[spec.Transition]int64, len(seen))
	s.Transitions = slices.DeleteFunc(s.Transitions, func(t spec.Transition) bool {
		n := seen[t]
		t.From = cmp.Or(t.From, s.InitialState)
		counts[t] += n
		return counts[t] > n // t is listed twice if only some of the cases name the initial state
	})
	for i := range s.Transitions {
		s.Transitions[i].From = cmp.Or(s.Transitions[i].From, s.InitialState)
	}
	s.Normalize()
	if err := s.Validate(); err != nil {
		return nil, nil, fmt.Errorf("discover: %w", err)
	}
	return s, counts, nil
}

// freeState returns want, or want_1, want_2 and so on if a state has that name.
func freeState(want string, states map[string]bool) string {
	name := want
	for i := 1; states[name]; i++ {
		name = fmt.Sprintf("%s_%d", want, i)
	}
	return name
}
