package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The levels below feature.Search look for another order by replays. They try the clocks that are in doubt corrected, the order of
// arrival within the tolerance, and then swaps of close steps (order_swap_released.go).

// legacyRevise is revise below feature.Search.
func (j *judge) legacyRevise(rec *instanceRecord, version *specVersionState, draft *instance, rank uint64) *historyRevision {
	bases := draft.savedStatesBefore(rank)
	if len(bases) == 0 {
		return nil
	}
	o := newOrderSearch(j, rec, version, draft, bases[len(bases)-1])
	if o != nil && len(o.faults) > 0 && len(bases) > 1 { // the reason may lie further back
		o = cmp.Or(newOrderSearch(j, rec, version, draft, bases[0]), o)
	}
	if o == nil {
		return nil
	}
	if o.best.refused != nil {
		return o.refusal()
	}
	o.tryTransactionOrders()
	o.tryUncertainClocks()
	byTime := *o
	o.tryClocks()
	if j.entry.level >= feature.CloseSteps {
		o.trySwapsBeside(byTime)
	}
	if j.entry.level >= feature.CountedVersion && o.overrulesEarlierVersion() {
		return nil
	}
	return &o.historyRevision
}

// legacySearchIfUnproved is searchIfUnproved below feature.Search.
func (j *judge) legacySearchIfUnproved(rec *instanceRecord, version *specVersionState, why reorderCause) *historyRevision {
	in, faulty := rec.live, why.faulty || why.orderWasUnproved || why.ofTimer
	lowest := in.firstThatMayFollow()
	if j.entry.level >= feature.Reconsider {
		lowest = min(lowest, in.firstThatMayBeMet())
	}
	if j.entry.level >= feature.CloseSteps {
		lowest = min(lowest, in.firstThatMaySwap(faulty, j.orderTolerance(version, in)))
	}
	reachesBack, lateAndFaulty := lowest != in.seq, faulty && in.hasLateStep()
	if !reachesBack && !lateAndFaulty && !version.hasFaultyTransaction(in) {
		return nil
	}
	draft := *in
	return j.legacyRevise(rec, version, &draft, lowest)
}

// legacyHasPassed is hasPassed below feature.Search.
func (o *orderSearch) legacyHasPassed(_ *statev1.RuleDeadline, f *typesv1.Finding) bool {
	return o.old.net(faultOf(f), false) > 0
}

// hasLateStep reports whether one of the steps that can be judged again has arrived late.
func (in *instance) hasLateStep() bool {
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); st.hasFlag(arrivedLate|reportedTwice) || !st.hasFlag(movable) {
			return st.hasFlag(movable)
		}
	}
	return false
}

// firstThatMayFollow returns the first step whose doubt reaches beyond the step that arrived last, or else that step itself.
func (in *instance) firstThatMayFollow() uint64 {
	h, first := &in.history, in.seq
	last := h.at(in.seq).happened()
	for seq := in.seq - 1; seq > 1 && h.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := h.at(seq)
		if !st.passable() {
			break
		}
		if doubt := st.clockUncertainty(); doubt > 0 && st.eventTime+doubt > last {
			first = seq
		}
	}
	return first
}

// tryUncertainClocks tries the order that the steps have if the clocks in doubt are behind.
func (o *orderSearch) tryUncertainClocks() {
	var inDoubt []int
	for i := range o.steps {
		if o.steps[i].Uncertainty > 0 {
			inDoubt = append(inDoubt, i)
		}
	}
	o.try(inDoubt, func(c timeline.Choice) timeline.Choice { return c | timeline.Later })
}

// tryClocks tries the order of arrival for the steps that only their clocks put elsewhere: for those that had it, for all, and
// for one after the other, the newest first.
func (o *orderSearch) tryClocks() {
	if len(o.faults) == 0 {
		return
	}
	doubtful := timeline.UncertainSteps(o.steps)
	asArrived := func(c timeline.Choice) timeline.Choice { return c | timeline.AsArrived }
	had := slices.DeleteFunc(slices.Clone(doubtful), func(i int) bool { return !o.draft.history.at(o.steps[i].Seq).asArrived() })
	o.try(had, asArrived)
	o.try(doubtful, asArrived)
	for _, i := range slices.Backward(doubtful) {
		if len(doubtful) > 1 {
			o.try([]int{i}, func(c timeline.Choice) timeline.Choice { return c ^ timeline.AsArrived })
		}
	}
}

// asArrived reports whether a step keeps the order of arrival against the times.
func (e *orderEvidence) asArrived() bool { return e.choice()&timeline.AsArrived != 0 }
