package fsm

import (
	"slices"
	"sync"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// modelCache has what follows from a specification and one version of its model. Each result is computed when it is first
// needed, also by readers, and is no part of the state.
type modelCache struct {
	compared       sync.Once
	missing, extra int

	matched   sync.Once
	standsFor map[string][]string

	walked sync.Once
	// left has the states that the model leaves by a transition that needed no acceptance.
	left map[string]bool

	// forbidding has the judgements that forbidden steps share, by reason. It belongs to the goroutine that calls Apply.
	forbidding map[string]*typesv1.Judgement
	// These have results of actionsInGap, transitionsFor, actionsBetween and ahead. They belong to that goroutine too.
	gaps        map[[2]string]possibleActions
	transitions map[[2]string][]model.Transition
	between     map[[2]string][]string
	ahead       map[string]possibleActions
	// graph is nil until it is needed, and belongs to that goroutine as well.
	graph *rules.Graph
}

// maxCachedResults bounds each map of remembered.
const maxCachedResults = 1024

// cachedResult returns what compute has returned for a key, or calls it.
func cachedResult[K comparable, V any](known *map[K]V, key K, compute func() V) V {
	v, ok := (*known)[key]
	if !ok {
		if *known == nil || len(*known) == maxCachedResults {
			*known = map[K]V{}
		}
		v = compute()
		(*known)[key] = v
	}
	return v
}

// differences counts the transitions that only the specification has, and those that only the model has.
func (sv *specVersionState) differences() (missing, extra int) {
	d := sv.cache
	d.compared.Do(func() {
		for t := range sv.specified {
			if !sv.model.Has(t) {
				d.missing++
			}
		}
		d.extra = sv.model.Len() - len(sv.specified) + d.missing
	})
	return d.missing, d.extra
}

// standsFor returns the states of the specification that a state of the model may stand for. It returns none if no
// allowed run leads there, or if the model is too large to tell.
func (sv *specVersionState) standsFor(state string) []string {
	d := sv.cache
	d.matched.Do(func() {
		m, _ := sv.table().Match(sv.model.Through(sv.modelVersion))
		d.standsFor = m.StandsFor
	})
	return d.standsFor[state]
}

// continuesFrom reports whether the model leaves a state without the help of an acceptance.
func (sv *specVersionState) continuesFrom(state string) bool {
	if sv.accepted.Len() == 0 {
		return sv.leaves(sv.model, state)
	}
	d := sv.cache
	d.walked.Do(func() {
		d.left = map[string]bool{}
		for _, t := range slices.DeleteFunc(sv.model.Through(sv.modelVersion), sv.accepted.Has) {
			d.left[t.From] = d.left[t.From] || !sv.table().MakesNoProgress(t)
		}
	})
	return d.left[state]
}
