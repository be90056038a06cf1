package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A search begins at the nearest saved state, which is enough to find most orders. Only a search from the furthest state proves that
// there is none.

// A searchPlanner makes the attempts for one revision.
type searchPlanner struct {
	judge   *judge
	rec     *instanceRecord
	version *specVersionState
	draft   *instance
	revisionCause
	// bases has the states from which an attempt may begin, the furthest first.
	bases  []*statev1.SavedState
	budget searchBudget
	// paid is the work so far that is not free.
	paid int
}

// search is revise from feature.Search on. It judges at least the steps from a place on again.
func (j *judge) search(rec *instanceRecord, version *specVersionState, draft *instance, c revisionCause, from uint64) *historyRevision {
	x := searchPlanner{judge: j, rec: rec, version: version, draft: draft, revisionCause: c, bases: draft.savedStatesForSearch(c.rank, from), budget: draft.searchBudget(c, j.entry.now)}
	a := x.lookNear(from)
	if a == nil {
		return nil
	}
	if a.best.refused != nil {
		return a.refusal()
	}
	a = x.lookBeforeRivals(a)
	a = x.lookFar(a)
	return a.conclude(c, x.paid)
}

// lookNear makes the first attempt. In a short history, that is the long one already.
func (x *searchPlanner) lookNear(from uint64) *searchAttempt {
	for len(x.bases) > 0 {
		near, budget := x.draft.nearestSavedState(x.bases, from), 0
		if near == x.bases[0] {
			budget = x.budget.long
		}
		if a := x.attempt(near, budget); a != nil {
			return a
		}
		x.giveUpBase(near)
	}
	return nil
}

// giveUpBase forgets a state after which the steps cannot be judged again, as before some migrations, and the states before it.
func (x *searchPlanner) giveUpBase(base *statev1.SavedState) {
	x.bases = x.bases[slices.Index(x.bases, base)+1:]
}

// lookBeforeRivals tries again from before all steps that may change places with those at fault. That spares a busy instance most long
// searches. And without a long one, an accusation that is in doubt could not be withdrawn.
func (x *searchPlanner) lookBeforeRivals(a *searchAttempt) *searchAttempt {
	base := lastSavedBefore(x.bases, a.rivals)
	worthIt := a.busy && x.budget.long > 0 || a.accusesBeforeBase() && a.longBudget(x.budget) == 0
	if len(a.open) == 0 || base.Seq >= a.base.Seq || !worthIt {
		return a
	}
	further := x.attempt(base, 0)
	x.paid += further.replayed()
	return a.or(further)
}

// lookFar makes the long attempt, if a fault is still open and the instance can afford it.
func (x *searchPlanner) lookFar(a *searchAttempt) *searchAttempt {
	budget := a.longBudget(x.budget)
	done := a.conclusive && (a.isLong || subset(a.open, a.proved))
	if budget == 0 || done {
		return a
	}
	far := x.attempt(x.bases[0], budget)
	for far == nil && x.bases[0] != a.base {
		x.giveUpBase(x.bases[0])
		far = x.attempt(x.bases[0], budget)
	}
	x.paid += far.replayed()
	if !far.isUsable() { // no replay can begin further back
		a.conclusive = true
	}
	return a.or(far)
}

// savedStatesForSearch returns the saved states from which a search may begin, the oldest first. They lie before the place of a change, and at
// most MaxReplayed steps before another place.
func (in *instance) savedStatesForSearch(changed, from uint64) []*statev1.SavedState {
	bases := in.savedStatesInReach(changed)
	for len(bases) > 1 && bases[0].Seq+MaxReplayed < from {
		bases = bases[1:]
	}
	return bases
}

// lastSavedBefore returns the last of some saved states before a place, or else the first one.
func lastSavedBefore(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	i := slices.IndexFunc(bases, func(base *statev1.SavedState) bool { return base.Seq >= rank })
	if i < 0 {
		i = len(bases)
	}
	return bases[max(i-1, 0)]
}

// maxAgainstTimes is the most steps against their times that a search goes back for.
const maxAgainstTimes = 8

// nearestSavedState returns the state from which the steps from a place on are judged first. If a few steps near that place stand against their
// times, it lies before them, since the reason may have gone. If it can, it also lies before the swap for a fault after it.
func (in *instance) nearestSavedState(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	near := lastSavedBefore(bases, rank)
	if !in.orderUnknown {
		return near
	}
	h, first, against := &in.history, rank, 0
	for seq := in.seq; h.has(seq) && seq+denseSteps > rank; seq-- {
		if h.at(seq).againstTimes() {
			first, against = min(first, h.rank(seq)), against+1
		}
	}
	if against > maxAgainstTimes {
		return near
	}
	near = lastSavedBefore(bases, first)
	for _, base := range slices.Backward(bases) {
		namesLaterStep := func(d *possible.Deviation) bool { return h.comesAfter(base, possible.Newest(d)) }
		isNear := base.Seq <= near.Seq && near.Seq-base.Seq <= maxSavedApart
		if isNear && !slices.ContainsFunc(base.Possible.GetDeviations(), namesLaterStep) {
			return base
		}
	}
	return near
}
