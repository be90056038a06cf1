package model

import (
	"slices"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Coverage reports how much of a specification has happened.
type Coverage struct {
	// Seen and Total count transitions of the specification. They do not count transitions that it
	// can never take, nor internal steps that change nothing. With `model: specification`, all loops of
	// an action that keeps the state count as the first of them.
	Seen, Total int
	// Missing are the transitions that were not seen, in the order of the specification.
	Missing []Transition
}

// Seen reports which transitions of a specification have happened. happened has the transitions of
// the model that have happened. The specification must be valid.
//
// If the states of the model have the names of the specification, Seen compares transitions by
// name. Otherwise it follows the model together with the specification, from the beginning of both;
// see explain.CoverageOf. Then a transition counts as seen when the specification may have taken
// it. If following them would cost too much, or if the model does not have exactly one
// initialisation, Seen compares by name nevertheless.
func Seen(s *spec.Specification, happened []Transition) Coverage {
	counted := countable(s)
	missing := make(map[Transition]bool, len(counted))
	for _, t := range counted {
		missing[t] = true
	}
	if notShown, ok := followOther(s, happened); ok {
		for t := range missing {
			missing[t] = notShown[t]
		}
	}
	for _, t := range happened {
		delete(missing, t)
	}
	if s.FirstModel == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
		counted = oneForEachStay(s, counted, missing)
	}
	c := Coverage{Total: len(counted)}
	for _, t := range counted {
		if missing[t] {
			c.Missing = append(c.Missing, t)
		}
	}
	c.Seen = c.Total - len(c.Missing)
	return c
}

// oneForEachStay keeps the first loop of each action that keeps the state. That stays missing only if all of them are.
func oneForEachStay(s *spec.Specification, counted []Transition, missing map[Transition]bool) []Transition {
	moves := s.Moves()
	if len(moves) == len(s.Transitions) {
		return counted
	}
	moves, first := Union(moves), map[string]Transition{}
	return slices.DeleteFunc(counted, func(t Transition) bool {
		if _, found := slices.BinarySearchFunc(moves, t, Compare); found {
			return false
		}
		kept, again := first[t.Action]
		if !again {
			first[t.Action], kept = t, t
		}
		missing[kept] = missing[kept] && missing[t]
		return again
	})
}

// countable returns the specification's transitions that can be seen, in its order.
func countable(s *spec.Specification) []Transition {
	if len(s.Transitions) == 0 {
		return nil
	}
	sys := s.LTS()
	classes, reachable := lts.BranchingPartition(sys.LTS), sys.LTS.Reachable(sys.LTS.Initial())
	index := make(map[string]lts.State, len(sys.States))
	for i, name := range sys.States {
		index[name] = lts.State(i)
	}
	var out []Transition
	for _, t := range s.Transitions {
		from, to := index[t.From], index[t.To]
		if reachable[from] && (t.Action != spec.Internal || !classes.Same(from, to)) {
			out = append(out, t)
		}
	}
	return out
}

// followOther finds the specification's transitions that a model with its own names for states has
// not shown. ok is false when the names are the specification's, or when the coverage cannot be
// computed.
func followOther(s *spec.Specification, happened []Transition) (missing map[Transition]bool, ok bool) {
	names := s.States()
	known := make(map[string]bool, len(names))
	for _, name := range names {
		known[name] = true
	}
	if !slices.ContainsFunc(happened, func(t Transition) bool { return !known[t.To] || !isInit(t) && !known[t.From] }) {
		return nil, false
	}
	left := s.LTS()
	right, _ := System(happened, left.Alphabet)
	if right == nil {
		return nil, false
	}
	coverage := explain.CoverageOf(left, right, gradeLimits, spec.Internal)
	if coverage == nil {
		return nil, false
	}
	missing = make(map[Transition]bool, len(coverage.Missing))
	for _, t := range coverage.Missing {
		missing[Transition(t)] = true
	}
	return missing, true
}
