package fsm

import (
	"cmp"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// adoptionInfo is what an adopting step knows about the steps before it.
type adoptionInfo struct {
	// backfillState is a state such that all those steps lie on the ways from the initial state to it.
	backfillState string
	// maybe has the actions that the adopting record may have had, if no step stands for it.
	maybe []string
}

// firstObserved returns the first step of an instance that an observation begins or adopts. It has no state if there is no
// telling which. continues is set if the observation may have a step from there.
func (sv *specVersionState) firstObserved(c *statev1.Step) (first plannedStep, continues bool) {
	switch o := c.GetObservation(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.beginsBy(c.GetAction()):
		return plannedStep{t: model.Init(sv.definition.GetInitialState())}, true
	case o.GetMode() == statev1.Observation_MODE_BEGINS:
		return plannedStep{t: model.Init(cmp.Or(c.GetToState(), sv.definition.GetInitialState()))}, false
	default:
		return plannedStep{t: model.Init(cmp.Or(o.GetFromState(), c.GetToState(), sv.table().OnlyTarget(c.GetAction()))), kind: stepAdopted}, o.GetFromState() != ""
	}
}

// firstJudged is firstObserved from feature.Adoption on. It finds the state before the record where it can, so that the record is judged.
// ended is the state in which the instance was pruned, or empty.
func (sv *specVersionState) firstJudged(c *statev1.Step, ended string) (first plannedStep, continues bool) {
	o, initial := c.GetObservation(), sv.definition.GetInitialState()
	switch {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.wrongFirst(c.GetAction(), c.GetToState()):
		return plannedStep{t: model.Init(initial)}, true
	case o.GetMode() != statev1.Observation_MODE_ADOPT || initial == "":
		first, continues = sv.firstObserved(c)
		if first.kind == stepAdopted {
			first.adoption = &adoptionInfo{backfillState: first.t.To}
		}
		return first, continues
	case ended != "":
		return plannedStep{model.Init(ended), stepAdopted, &adoptionInfo{backfillState: ended}}, true
	}
	b := sv.beginnings().Of(lookup.FirstRecord{
		From: cmp.Or(o.GetFromState(), o.GetReading().GetEarlierState()), Action: c.GetAction(), To: c.GetToState(), Existed: o.GetReading().GetExisted(),
	})
	if b.Age == lookup.MustBeNew {
		return plannedStep{t: model.Init(b.State)}, b.Before
	}
	return plannedStep{model.Init(b.State), stepAdopted, &adoptionInfo{backfillState: b.UnseenUpTo, maybe: b.Maybe}}, b.Before
}

// beginnings is for the goroutine that calls Apply.
func (sv *specVersionState) beginnings() lookup.Beginnings {
	return lookup.Beginnings{Table: sv.table(), Judges: lookup.Judges(sv.definition), Version: lookupVersion{sv}}
}

// lookupVersion is a lookup.Version.
type lookupVersion struct{ version *specVersionState }

// Remembers implements lookup.Version.
func (v lookupVersion) Remembers(actions []string) bool { return v.version.ruleSet.Remembers(actions) }

// HasState implements lookup.Version.
func (v lookupVersion) HasState(state string) bool { return v.version.hasState(state) }

// Transitions implements lookup.Version.
func (v lookupVersion) Transitions(action, to string) []model.Transition {
	return v.version.transitionsFor(action, to)
}

func (sv *specVersionState) beginsBy(action string) bool { return sv.table().BeginsBy(action) }

func (sv *specVersionState) wrongFirst(action, to string) bool {
	return sv.beginnings().WrongFirst(action, to)
}

func (sv *specVersionState) transitionsFor(action, to string) []model.Transition {
	return cachedResult(&sv.cache.transitions, [2]string{action, to}, func() []model.Transition { return sv.table().Transitions(action, to) })
}

// actionsBetween returns the actions that a step which names only its state may have had.
func (sv *specVersionState) actionsBetween(from, to string) []string {
	return cachedResult(&sv.cache.between, [2]string{from, to}, func() []string { return sv.table().ActionsBetween(from, to) })
}

// actionsAhead returns what an instance in a state may still do.
func (sv *specVersionState) actionsAhead(state string) possibleActions {
	return cachedResult(&sv.cache.ahead, state, func() (g possibleActions) {
		g.actions, g.known = sv.table().Ahead(state)
		return g
	})
}
