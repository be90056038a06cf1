package model

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// Takeover returns the part of a model that is still valid when its specification gets a new
// version. list is the model of the old version.
//
// Takeover leaves out the transitions that only the old specification has, and those that the new
// one forbids, now or as soon as the model has the new specification's own transitions too. So it
// also checks steps that no run of the remaining model reaches. If the limits of ForbiddenSteps are
// too low for this search, Takeover keeps only the transitions that the new specification has.
//
// The result is sorted by Compare and has only transitions of the list; ForbiddenSteps finds
// nothing in it. It has no initialisation if instances now begin in another state. Both
// specifications must be valid.
func Takeover(old, new *spec.Specification, list []Transition) []Transition {
	return takeover(old, new, list, defaultRunLimits)
}

func takeover(old, new *spec.Specification, list []Transition, limits runLimits) []Transition {
	before, now := ownTransitions(old), ownTransitions(new)
	rest := slices.DeleteFunc(Union(list), func(t Transition) bool { return before[t] && !now[t] })
	for {
		// A model that begins in another state than the specification has its own names for states.
		// It is searched without the specification's transitions.
		joined := !slices.ContainsFunc(rest, isInit) || slices.Contains(rest, Init(new.InitialState))
		whole := rest
		if joined {
			whole = Union(rest, new.Transitions, []Transition{Init(new.InitialState)})
		}
		found, complete := forbidden(new, whole, limits)
		if !complete {
			return slices.DeleteFunc(rest, func(t Transition) bool { return !now[t] })
		}
		rest = without(rest, found)
		if joined || slices.ContainsFunc(rest, isInit) {
			return rest
		}
	}
}
