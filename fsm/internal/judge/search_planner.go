package judge

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/reorder"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A search begins at the nearest saved state, which is enough to find most orders. Only a search from the furthest state proves that
// there is none.

// A searchPlanner makes the attempts for one revision.
type searchPlanner struct {
	judge   *Judge
	rec     *InstanceRecord
	version *SpecVersionState
	draft   *Instance
	revisionCause
	// bases has the states from which an attempt may begin, the furthest first.
	bases  []*statev1.SavedState
	budget searchBudget
	// paid is the work so far that is not free.
	paid int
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

// giveUpBase forgets a state after which the steps cannot be judged again, as before some migrations, and the states before it.
func (x *searchPlanner) giveUpBase(base *statev1.SavedState) {
	x.bases = x.bases[slices.Index(x.bases, base)+1:]
}

// attempt searches from a saved state, with a budget that may be above that of a short search. It returns nil if the steps after the
// state cannot be judged again.
func (x *searchPlanner) attempt(base *statev1.SavedState, budget int) *searchAttempt {
	o := newOrderSearch(x.judge, x.rec, x.version, x.draft, base)
	if o == nil {
		return nil
	}
	a := &searchAttempt{orderSearch: o, plain: o, conclusive: base == x.bases[0], isLong: budget > 0}
	if o.best.refused != nil {
		return a
	}
	o.tryTransactionOrders()
	if len(o.faults) == 0 && !x.version.hasRecentFault(o.best.rec.Live) {
		return a
	}
	q := newFaultScreen(x.judge, x.version, o.best.rec.Live, x.rec.Live, x.revisionCause, min(base.Seq+1, x.rank-min(x.rank, maxNeighbours)))
	a.open, a.busy = q.openFaults(o.faults), q.isBusy()
	if slices.ContainsFunc(a.open, a.canExcuse) {
		work := a.searchOrders(q, max(budget, x.budget.short*a.size()))
		x.paid += max(work-freeWork*a.size(), 0)
	}
	a.rivals = x.draft.Seq
	for _, f := range a.open {
		if i := q.index(f.seq); i >= 0 {
			a.rivals = min(a.rivals, q.steps[q.firstRival(i)].rank)
			a.aged = a.aged || !q.mayBeTouched(i)
		}
	}
	return a
}

// An searchAttempt is a search from one saved state.
type searchAttempt struct {
	// orderSearch has the best order, and plain the order by version and time.
	*orderSearch
	plain *orderSearch
	busy  bool
	// conclusive is set if no attempt can begin further back, and isLong if this one had the budget of a long search.
	conclusive, isLong bool
	// open has the open faults that the best order still has, and proved those of them for which all ways have ended.
	open, proved []faultKey
	// rivals is the first place of a step that may change places with the step of an open fault.
	rivals uint64
	// aged is set if further steps will hardly change one of those faults.
	aged bool
}

// searchOrders makes the best order that package reorder finds the best one of the attempt, and returns the work.
func (a *searchAttempt) searchOrders(q *faultScreen, budget int) (work int) {
	plain, arranged := a.plain, a.arrangement(a.best)
	faults := slices.DeleteFunc(slices.Clone(plain.faults), func(f faultKey) bool { return !f.isOfDeadline() && f.seq == 1 })
	first := q.Len() - len(arranged)
	problem := reorder.Problem{Steps: len(arranged), Budget: budget}
	for _, f := range faults {
		step := len(arranged)
		if !f.isOfDeadline() {
			step = q.index(f.seq) - first
		}
		problem.Faults = append(problem.Faults, reorder.Fault{Step: step, Proved: !slices.Contains(a.open, f)})
	}
	res := reorder.Run(problem, newUndoableReplay(plain, &q.recentSteps, faults))
	if res.Order != nil {
		a.orderSearch = plain.rearranged(arranged, res.Order)
	}
	for i, f := range faults {
		switch v := res.Verdicts[i]; {
		case v.Kind == reorder.Avoided:
			a.open = slices.DeleteFunc(a.open, func(open faultKey) bool { return open == f })
		case v.Kind == reorder.Proved && a.isLasting(q, f, first+v.Reached):
			a.proved = append(a.proved, f)
		}
	}
	return res.Work
}

// isLasting reports whether a proof about the step i holds, whose ways have got up to another step. In a busy instance, the order before
// the saved state was chosen among many. So that state must be far from the fault, and must not follow an undecided one. The proof must
// also end near the fault, since only a change there has it searched again.
func (a *searchAttempt) isLasting(q *faultScreen, f faultKey, reached int) bool {
	i := q.index(f.seq)
	if !a.busy || i < 0 {
		return true
	}
	nearBase := a.base != beforeFirstStep && q.steps[q.firstRival(q.firstRival(i))].rank <= a.base.Seq
	endsNear := f.isOfDeadline() || reached <= i+maxProofReach && !q.mayGoOn(i, reached)
	return endsNear && !nearBase && !a.draft.hasUndecidedBefore(a.base)
}

// or returns an attempt from an earlier state, unless that has failed, or has given up with more faults than one that can excuse its own.
func (a *searchAttempt) or(further *searchAttempt) *searchAttempt {
	if !further.isUsable() {
		return a
	}
	gaveUpSooner := len(further.open) > len(a.open) && !subset(further.open, further.proved)
	if gaveUpSooner && !a.accusesBeforeBase() {
		return a
	}
	return further
}

// conclude returns the revision with the best order, for which an instance pays some work. What is still open is undecided, unless a
// conclusive attempt has proved it.
func (a *searchAttempt) conclude(c revisionCause, work int) *HistoryRevision {
	for _, f := range a.open {
		isOlder := !a.canExcuse(f) && !slices.Contains(a.plain.faults, f) // no deadline of the replay stands for it
		if isOlder || a.conclusive && slices.Contains(a.proved, f) {
			continue
		}
		for _, own := range a.faults {
			if own.matches(f) && a.canExcuse(own) {
				a.undecided = append(a.undecided, own)
			}
		}
	}
	reordered := a.orderSearch != a.plain
	if len(a.undecided) > 0 {
		a.best = a.replay(a.steps, a.arrangement(a.best))
	}
	if a.overrulesEarlierVersion() {
		return nil
	}
	if reordered {
		a.nameAvoided(a.plain, a.busy)
	}
	if c.ofTimer && !slices.Equal(a.old.requests, a.best.requests) {
		work += TurnWork
	}
	left := a.draft.creditAfter(work, a.judge.Entry.Now)
	left.InPause = left.InPause || len(a.undecided) > 0 && c.isOfStep()
	a.best.rec.Live.Credit = left
	a.searched = left != a.draft.Credit || len(a.undecided) > 0 || a.hadUndecided()
	return &a.HistoryRevision
}

// hadUndecided reports whether a step that is judged again had an undecided fault.
func (a *searchAttempt) hadUndecided() bool {
	return slices.ContainsFunc(a.requests, func(e historyRequest) bool { return len(a.draft.History.At(e.seq).Extra.GetUndecided()) > 0 })
}

func (a *searchAttempt) isUsable() bool { return a != nil && a.best.refused == nil }

// canExcuse reports whether the step of a fault is among those that the attempt judges again.
func (a *searchAttempt) canExcuse(f faultKey) bool { return a.draft.History.comesAfter(a.base, f.seq) }

// accusesBeforeBase reports whether an open fault stands that the attempt cannot excuse.
func (a *searchAttempt) accusesBeforeBase() bool {
	return slices.ContainsFunc(a.open, func(f faultKey) bool { return !a.canExcuse(f) && !a.draft.hasUndecided(f) })
}

// size is the number of steps by which a short budget is counted.
func (a *searchAttempt) size() int { return len(a.requests) + minSavedApart }

// replayed returns the work of the replays of an attempt. It takes nil.
func (a *searchAttempt) replayed() int {
	if a == nil {
		return 0
	}
	return (a.replays + 1) * len(a.requests)
}

// longBudget returns what an instance spends on a long search for the open faults, or 0.
func (a *searchAttempt) longBudget(afford searchBudget) int {
	switch {
	case len(a.open) == 0:
		return 0
	case a.aged:
		return afford.aged
	}
	return afford.long
}
