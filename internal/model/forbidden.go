package model

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// ForbiddenStep is a transition by which a model does what its specification forbids.
type ForbiddenStep struct {
	// Transition is the step, or an initialisation that the model cannot keep.
	Transition Transition
	// Violation is the strongest violation that a run with the step proves: Forbidden or
	// NotEquivalent.
	Violation Violation
	// Explanation is a sentence or two for people.
	Explanation string
}

// ForbiddenSteps finds the transitions by which a model does what its specification forbids: those
// at which Frontiers.Follow first reports a violation for some run of the model. The search does
// not continue after such a step. Without the transitions that it finds, no run of the model has a
// violation.
//
// In a model that begins where the specification does, the specification's own transitions are
// right. When a violation appears at one of them, the last step of the run that is not the
// specification's own is to blame: it led to the wrong state.
//
// In any other model the names of states have no meaning, so it may begin in any state.
// ForbiddenSteps returns an initialisation only in two cases. First, the model has several
// initialisations, and may keep only one: that of the specification, or else the first from which
// the model goes on as the specification allows. Second, instances begin at another state of the
// specification, and go on as the specification allows in that state, but not as it allows in its
// initial state. Then the initialisation is to blame, and not the steps after it.
//
// The result is sorted by Compare and has at most limit elements; a negative limit means all.
// complete is false when there may be more: the limit was reached, or the search was too large. The
// result depends on the arguments alone, and not on the order of the list. The specification must
// be valid.
func ForbiddenSteps(s *spec.Specification, list []Transition, limit int) (found []ForbiddenStep, complete bool) {
	found, complete = forbidden(s, list, defaultRunLimits)
	slices.SortFunc(found, func(a, b ForbiddenStep) int { return Compare(a.Transition, b.Transition) })
	if limit >= 0 && len(found) > limit {
		return found[:limit], false
	}
	return found, complete
}

// forbiddenRounds bounds the number of searches. Each search leaves out the steps that the earlier
// ones found.
const forbiddenRounds = 4

// forbidden is ForbiddenSteps without sorting and limit.
func forbidden(s *spec.Specification, list []Transition, limits runLimits) (found []ForbiddenStep, complete bool) {
	fs := NewFrontiers(s)
	r := newRunSearch(fs, list, limits)
	start, found := r.chooseStart(s)
	if start == "" {
		return found, true
	}
	for round := 1; ; round++ {
		// The last round blames the steps at which violations appear, even the specification's own:
		// without these steps there is no violation.
		if start == s.InitialState && round < forbiddenRounds {
			r.own = ownTransitions(s)
		}
		complete = r.searchRuns(start)
		for i, p := range r.proofs {
			f := ForbiddenStep{r.list[i], p.violation, r.explain(p)}
			if i != p.step {
				f.Explanation = describe(f.Transition) + " leads to the wrong state. " + f.Explanation
			}
			found = append(found, f)
		}
		if !complete || !r.earlier {
			return found, complete
		}
		r = newRunSearch(fs, without(r.list, found), limits)
	}
}

// without returns a list without the steps that were found.
func without(list []Transition, found []ForbiddenStep) []Transition {
	drop := make(map[Transition]bool, len(found))
	for _, f := range found {
		drop[f.Transition] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(t Transition) bool { return drop[t] })
}

// chooseStart returns the state in which the model begins, which is empty if there is none, and the
// initialisations that the model cannot keep.
func (r *runSearch) chooseStart(s *spec.Specification) (start string, found []ForbiddenStep) {
	type candidate struct {
		Transition
		rank startRank
	}
	places := map[string]uint32{}
	for place, names := range r.fs.table.States {
		for _, name := range names {
			places[name] = uint32(place)
		}
	}
	var all []candidate
	kept := -1
	for _, t := range r.list {
		if !isInit(t) {
			continue
		}
		c := candidate{t, r.rank(t.To, s.InitialState, places)}
		all = append(all, c)
		if c.rank > wrongPlace && (kept < 0 || c.rank > all[kept].rank) {
			kept = len(all) - 1
		}
	}
	if kept >= 0 {
		start = all[kept].To
	}
	for i, c := range all {
		switch {
		case i == kept:
		case c.rank == wrongPlace:
			found = append(found, ForbiddenStep{c.Transition, Forbidden, fmt.Sprintf(
				"Instances begin in state %q, but specification %q begins in %q and does not allow there what they do next.", c.To, s.Name, s.InitialState)})
		case start == s.InitialState:
			found = append(found, ForbiddenStep{c.Transition, NotEquivalent, fmt.Sprintf(
				"Instances begin in state %q too, but specification %q begins in %q only.", c.To, s.Name, start)})
		default:
			found = append(found, ForbiddenStep{c.Transition, NotEquivalent, fmt.Sprintf(
				"Instances begin in state %q too, but a model has exactly one initial state, and %q is kept.", c.To, start)})
		}
	}
	return start, found
}

// startRank states how well a state serves as the initial state of the model.
type startRank int

const (
	// wrongPlace: the specification allows some of the model's next steps at its own state of this
	// name, and none of them at its initial state.
	wrongPlace startRank = iota
	// wrongSteps: the specification allows none of the model's next steps.
	wrongSteps
	// noSteps: the model has no steps from the state yet.
	noSteps
	// rightSteps: the specification allows some of the model's next steps, perhaps not all.
	rightSteps
	// sameName: the state has the name of the specification's initial state.
	sameName
)

// rank ranks a state. initial is the specification's initial state, and places has the place (see
// FrontierTable) of each state that the specification can reach.
func (r *runSearch) rank(state, initial string, places map[string]uint32) startRank {
	_, steps := r.steps(state)
	right := func(f Frontier) bool {
		return slices.ContainsFunc(steps, func(t Transition) bool { return r.fs.Step(f, t.Action).Violation() == NoViolation })
	}
	switch {
	case state == initial:
		return sameName
	case len(steps) == 0:
		return noSteps
	case right(r.fs.Start()):
		return rightSteps
	}
	if place, ok := places[state]; ok {
		one := r.fs.one(place)
		if right(Frontier{Strict: one, Weak: r.fs.close(one)}) {
			return wrongPlace
		}
	}
	return wrongSteps
}
