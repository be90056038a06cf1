package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/timeline"
)

// The steps of one transaction are one moment. The plain order has them sorted so that they fit, and that leaves no doubt.

// maxReplays bounds the orders that try replays for one search.
const maxReplays = 12

// try changes the choices of some steps. It keeps the change if the instance then has only some of its faults, and no others.
func (o *orderSearch) try(indexes []int, change func(timeline.Choice) timeline.Choice) {
	if len(o.faults) == 0 || o.replays >= maxReplays {
		return
	}
	steps, changed := slices.Clone(o.steps), false
	for _, i := range indexes {
		steps[i].Choice = change(steps[i].Choice)
		changed = changed || steps[i].Choice != o.steps[i].Choice
	}
	if !changed {
		return
	}
	arranged := timeline.Arrange(steps)
	if !timeline.Tolerated(steps, arranged, o.byTime) {
		o.replays++
		return
	}
	r := o.replay(steps, arranged)
	if r.refused != nil {
		return
	}
	if faults := o.faultsOf(r); o.improves(faults) {
		o.best, o.steps, o.faults = r, steps, faults
	}
}

// tryTransactionOrders tries the steps that keep the state at the beginning of their transactions, and at the end. The newest come first.
// They go to the end only for a fault of their own: otherwise they would hide from a rule what its transaction has written.
func (o *orderSearch) tryTransactionOrders() {
	if len(o.faults) == 0 {
		return
	}
	for _, moment := range slices.Backward(timeline.Transactions(o.steps, timeline.Arrange(o.steps))) {
		var keepers []int
		for _, i := range moment {
			if o.version.keepsState(o.draft.history.at(o.steps[i].Seq).asked()) {
				keepers = append(keepers, i)
			}
		}
		if !slices.ContainsFunc(moment, o.atFault) || len(keepers) == len(moment) {
			continue
		}
		for _, choice := range []timeline.Choice{0, timeline.First, timeline.Last} {
			if choice != timeline.Last || slices.ContainsFunc(keepers, o.atFault) {
				o.try(keepers, func(timeline.Choice) timeline.Choice { return choice })
			}
		}
	}
}

// atFault reports whether the best order has a fault at the step with an index.
func (o *orderSearch) atFault(i int) bool {
	return slices.ContainsFunc(o.faults, func(f faultKey) bool { return f.seq == o.steps[i].Seq })
}

// improves reports whether an order has only some faults of the best one, and no others.
func (o *orderSearch) improves(faults []faultKey) bool {
	return len(faults) < len(o.faults) && subset(faults, o.faults)
}
