package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// adoption is what an adopting step knows about the steps before it.
type adoption struct {
	// past is a state such that all those steps lie on the ways from the initial state to it.
	past string
	// maybe has the actions that the adopting record may have had, if no step stands for it.
	maybe []string
}

// firstObserved returns the first step of an instance that an observation begins or adopts. It has no state if there is no
// telling which. continues is set if the observation may have a step from there.
func (p *specState) firstObserved(c *statev1.Step) (first planned, continues bool) {
	switch o := c.GetObservation(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && p.beginsBy(c.GetAction()):
		return planned{t: model.Init(p.definition.GetInitialState())}, true
	case o.GetMode() == statev1.Observation_MODE_BEGINS:
		return planned{t: model.Init(cmp.Or(c.GetToState(), p.definition.GetInitialState()))}, false
	default:
		return planned{t: model.Init(cmp.Or(o.GetFromState(), c.GetToState(), p.table().OnlyTarget(c.GetAction()))), kind: stepAdopted}, o.GetFromState() != ""
	}
}

// firstJudged is firstObserved from feature.Adoption on. It finds the state before the record where it can, so that the record is judged.
// ended is the state in which the instance was pruned, or empty.
func (p *specState) firstJudged(c *statev1.Step, ended string) (first planned, continues bool) {
	o, initial := c.GetObservation(), p.definition.GetInitialState()
	from := func(state, past string) (planned, bool) {
		if state == initial && past == initial && !p.table().Reentered() && !p.ruleSet.Remembers(p.table().Staying(initial)) {
			return planned{t: model.Init(initial)}, true
		}
		return planned{model.Init(state), stepAdopted, &adoption{past: past}}, true
	}
	if first, continues = p.firstObserved(c); first.kind == stepAdopted {
		first.adoption = &adoption{past: first.t.To}
	}
	switch action, to := c.GetAction(), c.GetToState(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && p.wrongFirst(action, to):
		return planned{t: model.Init(initial)}, true
	case o.GetMode() != statev1.Observation_MODE_ADOPT || initial == "":
	case ended != "":
		return planned{model.Init(ended), stepAdopted, &adoption{past: ended}}, true
	case o.GetFromState() != "":
		return from(o.GetFromState(), o.GetFromState())
	case o.GetReading().GetEarlierState() != "":
		return from(o.GetReading().GetEarlierState(), o.GetReading().GetEarlierState())
	case o.GetReading().GetExisted() && to == "":
		return planned{kind: stepAdopted}, false
	default:
		ways, judges := p.waysOf(action, to), lookup.Judges(p.definition)
		switch {
		case o.GetReading().GetExisted() && action == "":
		case to == initial && len(ways) == 0 && !p.beginsBy(action) && !p.wrongFirst(action, to): // the record of its creation
			return planned{t: model.Init(initial)}, false
		case len(ways) == 0 && judges && p.table().OnlyStays(action) && p.hasState(to): // it is forbidden there
			return from(to, to)
		case len(ways) == 0 && action != "" && judges: // the step is forbidden, wherever it began
			if ways = p.waysOf(action, ""); len(ways) == 0 {
				return from(initial, cmp.Or(to, initial))
			}
			return from(ways[0].From, cmp.Or(to, ways[0].From))
		case len(ways) == 0:
		case ways[0].From == ways[len(ways)-1].From && (action != "" || ways[0].From == initial && !p.table().Reentered()):
			return from(ways[0].From, ways[0].From)
		case action != "" && judges && first.t.To != "":
			return from(ways[len(ways)-1].From, first.t.To)
		}
		if action != "" {
			first.adoption.maybe = []string{action}
			break
		}
		for _, t := range ways {
			first.adoption.maybe = append(first.adoption.maybe, t.Action)
		}
		first.adoption.maybe = slices.Compact(slices.Sorted(slices.Values(first.adoption.maybe)))
	}
	return first, continues
}

// beginsBy reports whether an action can be the first step of an instance.
func (p *specState) beginsBy(action string) bool {
	return action != "" && p.table().Enables(p.definition.GetInitialState(), action)
}

// wrongFirst reports whether a record that begins an instance has an action of the specification that cannot be the first. Any other
// such action is the program's word for the creation, and so is one that leads back to the initial state if the record is there.
func (p *specState) wrongFirst(action, to string) bool {
	if action == "" || p.beginsBy(action) || to == p.definition.GetInitialState() && len(p.waysOf(action, to)) > 0 {
		return false
	}
	return (to == "" || lookup.Judges(p.definition)) && len(p.waysOf(action, "")) > 0
}

func (p *specState) waysOf(action, to string) []model.Transition {
	return remembered(&p.derived.ways, [2]string{action, to}, func() []model.Transition { return p.table().Ways(action, to) })
}

// actionsBetween returns the actions that a step which names only its state may have had.
func (p *specState) actionsBetween(from, to string) []string {
	return remembered(&p.derived.between, [2]string{from, to}, func() []string { return p.table().ActionsBetween(from, to) })
}

// ahead returns what an instance in a state may still do.
func (p *specState) ahead(state string) gap {
	return remembered(&p.derived.ahead, state, func() (g gap) {
		g.actions, g.known = p.table().Ahead(state)
		return g
	})
}
