package judge

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/reorder"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A searchPlanner decides, for one revision, from which saved states to search for a better order, and with what budget. It makes up to
// three attempts, each from further back: attemptNear, attemptBeforeRaces and attemptFar. A near state is enough to find most orders. But
// only an attempt from the oldest state proves that there is none.
//
// Take a wallet with states saved at the ranks 160, 192 and 224, and an overdraft at rank 228 that another order might avoid. The first
// attempt begins at 224, and is enough if a close deposit at rank 229 may have come first. Otherwise a long attempt begins at 160, if the
// wallet has the credit. If that rules out all other orders, the fault is a deviation. If it gives up, the fault is undecided.
type searchPlanner struct {
	judge   *Judge
	rec     *InstanceRecord
	version *SpecVersionState
	draft   *Instance
	revisionCause
	// bases has the saved states from which an attempt may begin, the oldest first.
	bases  []*statev1.SavedState
	budget searchBudget
	// paidWork is the work so far that is not free, and that the instance pays from its credit.
	paid int
}

// attemptNear makes the first attempt, from the nearest usable saved state before the rank from. If that is also the oldest state, as in a
// short history, the attempt gets the long budget at once. It returns nil if no state is usable.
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

// attemptBeforeRaces follows the attempt a by a short one that begins before all steps which race with the steps of its open faults, and
// returns the better attempt. That spares an instance with many races most long searches. And if the instance can afford no long search, it
// is the only way to withdraw an unproved finding from before the saved state of a. In other cases it returns a.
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

// attemptFar follows the attempt a by a long one from the oldest usable saved state, if a fault is still open and the instance can afford
// it. It returns the better attempt.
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

// dropBasesThrough forgets a saved state after which the steps cannot be judged again, as before some migrations, and all older states.
func (x *searchPlanner) giveUpBase(base *statev1.SavedState) {
	x.bases = x.bases[slices.Index(x.bases, base)+1:]
}

// attempt searches from the saved state base. budget is the work for a long search, or 0 for a short one. It returns nil if the steps after
// the state cannot be judged again.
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

// A searchAttempt is the result of a search from one saved state: the best order that it has found, and what it knows of the faults that
// are left. The open faults are those that another order might avoid (see faultScreen). Each of them ends up avoided, proved or undecided.
//
// Say that the order by time has a forbidden pack and an overdraft, both open. If a swap avoids the first, and all orders have the second,
// then timeOrder has both faults, and open and proved have only the overdraft. The forbidden pack becomes a possible deviation.
type searchAttempt struct {
	// The embedded orderSearch has the best order, and timeOrder the order by version and time. They are the same pointer until a better
	// order is found.
	*orderSearch
	plain *orderSearch
	// busy is set if the recent steps have more than maxCalmRaces races.
	busy bool
	// conclusive is set if no attempt can begin further back, so that the proofs of this one count. isLong is set if it had the budget of a
	// long search.
	conclusive, isLong bool
	// open has the open faults that the best order still has, and proved the faults for which the attempt has ruled out all other orders.
	open, proved []faultKey
	// firstRacingRank is the lowest rank of a step that has an open fault, or may be swapped with such a step.
	rivals uint64
	// hasStableFault is set if further steps will hardly change one of the open faults, since its step races with no newly changed one.
	aged bool
}

// searchOrders has package reorder look for an order that avoids open faults, within a budget, and returns the work that this took. It
// makes such an order the best one, removes the avoided faults from open, and adds the proved ones to proved.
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

// proofHolds reports whether the proof that no order avoids the fault f can be relied on. reached is the index in screen of the last step
// that the proof has judged.
//
// Only a busy instance, which has many races, needs this check. Its order before the saved state was chosen among many. So that state must
// be far from the fault, and must not follow an undecided fault. The proof must also end near the fault, since only a change there has it
// searched again.
func (a *searchAttempt) isLasting(q *faultScreen, f faultKey, reached int) bool {
	i := q.index(f.seq)
	if !a.busy || i < 0 {
		return true
	}
	nearBase := a.base != beforeFirstStep && q.steps[q.firstRival(q.firstRival(i))].rank <= a.base.Seq
	endsNear := f.isOfDeadline() || reached <= i+maxProofReach && !q.mayGoOn(i, reached)
	return endsNear && !nearBase && !a.draft.hasUndecidedBefore(a.base)
}

// betterOf chooses between a and further, an attempt from an older saved state, which may be nil. It returns further, unless that has
// failed, or has given up with more open faults than a. Even then it returns further if a leaves a finding from before its own saved state
// open.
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

// conclude turns the attempt into a revision with the best order, and takes work from the credit of the revised instance. The faults that
// the order avoids become possible deviations. A fault that is still open becomes undecided, unless a conclusive attempt has proved it.
// conclude returns nil if the order forbids a step that an earlier version has allowed.
func (a *searchAttempt) conclude(c revisionCause, work int) *HistoryRevision {
	for _, f := range a.open {
		isOlder := !a.canExcuse(f) && !slices.Contains(a.plain.faults, f) // from before the saved state, and not found again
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

// hadUndecided reports whether one of the replayed steps had an undecided fault before this search.
func (a *searchAttempt) hadUndecided() bool {
	return slices.ContainsFunc(a.requests, func(e historyRequest) bool { return len(a.draft.History.At(e.seq).Extra.GetUndecided()) > 0 })
}

// isUsable reports whether the attempt has judged all its steps. a may be nil.
func (a *searchAttempt) isUsable() bool { return a != nil && a.best.refused == nil }

// replaysStepOf reports whether the step of the fault f comes after the attempt's saved state. Only then can the attempt change its
// verdict.
func (a *searchAttempt) canExcuse(f faultKey) bool { return a.draft.History.comesAfter(a.base, f.seq) }

// hasFindingBeforeBase reports whether an open fault is held against the instance at a step before the attempt's saved state, so that only
// an attempt from further back could withdraw it.
func (a *searchAttempt) accusesBeforeBase() bool {
	return slices.ContainsFunc(a.open, func(f faultKey) bool { return !a.canExcuse(f) && !a.draft.hasUndecided(f) })
}

// budgetedSteps returns the number by which a budget for each step is multiplied: the replayed requests, and a few more.
func (a *searchAttempt) size() int { return len(a.requests) + minSavedApart }

// replayWork returns the work of the attempt's whole replays, including that of the stored instance. a may be nil.
func (a *searchAttempt) replayed() int {
	if a == nil {
		return 0
	}
	return (a.replays + 1) * len(a.requests)
}

// longBudget returns the work that budget allows for a long search for the attempt's open faults. It is 0 if no fault is open.
func (a *searchAttempt) longBudget(afford searchBudget) int {
	switch {
	case len(a.open) == 0:
		return 0
	case a.aged:
		return afford.aged
	}
	return afford.long
}
