package judge

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/reorder"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A orderSearchPlanner decides, for one revision, from which saved states to search for a better order, and with what budget. It makes up to
// three attempts, each from further back: attemptNear, attemptBeforeRaces and attemptFar. A near state is enough to find most orders. But
// only an attempt from the oldest state proves that there is none.
//
// Take a wallet with states saved at the ranks 160, 192 and 224, and an overdraft at rank 228 that another order might avoid. The first
// attempt begins at 224, and is enough if a close deposit at rank 229 may have come first. Otherwise a long attempt begins at 160, if the
// wallet has the credit. If that rules out all other orders, the fault is a deviation. If it gives up, the fault is undecided.
type orderSearchPlanner struct {
	judge   *Judge
	rec     *InstanceRecord
	version *SpecVersionState
	draft   *Instance
	revisionTrigger
	// bases has the saved states from which an attempt may begin, the oldest first.
	bases  []*statev1.SavedState
	budget searchBudget
	// paidWork is the work so far that is not free, and that the instance pays from its credit.
	paidWork int
}

// attemptNear makes the first attempt, from the nearest usable saved state before the rank from. If that is also the oldest state, as in a
// short history, the attempt gets the long budget at once. It returns nil if no state is usable.
func (p *orderSearchPlanner) attemptNear(from uint64) *orderSearchAttempt {
	for len(p.bases) > 0 {
		near, budget := p.draft.nearestSavedState(p.bases, from), 0
		if near == p.bases[0] {
			budget = p.budget.long
		}
		if a := p.attempt(near, budget); a != nil {
			return a
		}
		p.dropBasesThrough(near)
	}
	return nil
}

// attemptBeforeRaces follows the attempt a by a short one that begins before all steps which race with the steps of its open faults, and
// returns the better attempt. That spares an instance with many races most long searches. And if the instance can afford no long search, it
// is the only way to withdraw an unproved finding from before the saved state of a. In other cases it returns a.
func (p *orderSearchPlanner) attemptBeforeRaces(a *orderSearchAttempt) *orderSearchAttempt {
	base := lastSavedBefore(p.bases, a.firstRacingRank)
	worthIt := a.busy && p.budget.long > 0 || a.hasFindingBeforeBase() && a.longBudget(p.budget) == 0
	if len(a.open) == 0 || base.Seq >= a.base.Seq || !worthIt {
		return a
	}
	further := p.attempt(base, 0)
	p.paidWork += further.replayWork()
	return a.betterOf(further)
}

// attemptFar follows the attempt a by a long one from the oldest usable saved state, if a fault is still open and the instance can afford
// it. It returns the better attempt.
func (p *orderSearchPlanner) attemptFar(a *orderSearchAttempt) *orderSearchAttempt {
	budget := a.longBudget(p.budget)
	done := a.conclusive && (a.isLong || subset(a.open, a.proved))
	if budget == 0 || done {
		return a
	}
	far := p.attempt(p.bases[0], budget)
	for far == nil && p.bases[0] != a.base {
		p.dropBasesThrough(p.bases[0])
		far = p.attempt(p.bases[0], budget)
	}
	p.paidWork += far.replayWork()
	if !far.isUsable() { // no replay can begin further back
		a.conclusive = true
	}
	return a.betterOf(far)
}

// dropBasesThrough forgets a saved state after which the steps cannot be judged again, as before some migrations, and all older states.
func (p *orderSearchPlanner) dropBasesThrough(base *statev1.SavedState) {
	p.bases = p.bases[slices.Index(p.bases, base)+1:]
}

// attempt searches from the saved state base. budget is the work for a long search, or 0 for a short one. It returns nil if the steps after
// the state cannot be judged again.
func (p *orderSearchPlanner) attempt(base *statev1.SavedState, budget int) *orderSearchAttempt {
	o := newOrderSearch(p.judge, p.rec, p.version, p.draft, base)
	if o == nil {
		return nil
	}
	a := &orderSearchAttempt{orderSearch: o, timeOrder: o, conclusive: base == p.bases[0], isLong: budget > 0}
	if o.best.refused != nil {
		return a
	}
	o.tryTransactionOrders()
	if len(o.faults) == 0 && !p.version.hasRecentFault(o.best.rec.Live) {
		return a
	}
	screen := newOpenFaultFinder(p.judge, p.version, o.best.rec.Live, p.rec.Live, p.revisionTrigger, min(base.Seq+1, p.rank-min(p.rank, minScreenedSteps)))
	a.open, a.busy = screen.openFaults(o.faults), screen.isBusy()
	if slices.ContainsFunc(a.open, a.replaysStepOf) {
		work := a.searchOrders(screen, max(budget, p.budget.shortPerStep*a.budgetedSteps()))
		p.paidWork += max(work-freeWorkPerStep*a.budgetedSteps(), 0)
	}
	a.firstRacingRank = p.draft.Seq
	for _, f := range a.open {
		if i := screen.index(f.seq); i >= 0 {
			a.firstRacingRank = min(a.firstRacingRank, screen.steps[screen.firstRacingWith(i)].rank)
			a.hasStableFault = a.hasStableFault || !screen.mayBeAffected(i)
		}
	}
	return a
}

// A orderSearchAttempt is the result of a search from one saved state: the best order that it has found, and what it knows of the faults that
// are left. The open faults are those that another order might avoid (see openFaultFinder). Each of them ends up avoided, proved or undecided.
//
// Say that the order by time has a forbidden pack and an overdraft, both open. If a swap avoids the first, and all orders have the second,
// then timeOrder has both faults, and open and proved have only the overdraft. The forbidden pack becomes a possible deviation.
type orderSearchAttempt struct {
	// The embedded orderSearch has the best order, and timeOrder the order by version and time. They are the same pointer until a better
	// order is found.
	*orderSearch
	timeOrder *orderSearch
	// busy is set if the recent steps have more than maxCalmRaces races.
	busy bool
	// conclusive is set if no attempt can begin further back, so that the proofs of this one count. isLong is set if it had the budget of a
	// long search.
	conclusive, isLong bool
	// open has the open faults that the best order still has, and proved the faults for which the attempt has ruled out all other orders.
	open, proved []faultKey
	// firstRacingRank is the lowest rank of a step that has an open fault, or may be swapped with such a step.
	firstRacingRank uint64
	// hasStableFault is set if further steps will hardly change one of the open faults, since its step races with no newly changed one.
	hasStableFault bool
}

// searchOrders has package reorder look for an order that avoids open faults, within a budget, and returns the work that this took. It
// makes such an order the best one, removes the avoided faults from open, and adds the proved ones to proved.
func (a *orderSearchAttempt) searchOrders(screen *openFaultFinder, budget int) (work int) {
	timeOrder, arranged := a.timeOrder, a.arrangement(a.best)
	faults := slices.DeleteFunc(slices.Clone(timeOrder.faults), func(f faultKey) bool { return !f.isDeadline() && f.seq == 1 })
	first := screen.Len() - len(arranged)
	problem := reorder.Problem{Steps: len(arranged), Budget: budget}
	for _, f := range faults {
		step := len(arranged)
		if !f.isDeadline() {
			step = screen.index(f.seq) - first
		}
		problem.Faults = append(problem.Faults, reorder.Fault{Step: step, Proved: !slices.Contains(a.open, f)})
	}
	res := reorder.Run(problem, newUndoableReplay(timeOrder, &screen.recentSteps, faults))
	if res.Order != nil {
		a.orderSearch = timeOrder.rearranged(arranged, res.Order)
	}
	for i, f := range faults {
		switch v := res.Verdicts[i]; {
		case v.Kind == reorder.Avoided:
			a.open = slices.DeleteFunc(a.open, func(open faultKey) bool { return open == f })
		case v.Kind == reorder.Proved && a.proofHolds(screen, f, first+v.Reached):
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
func (a *orderSearchAttempt) proofHolds(screen *openFaultFinder, f faultKey, reached int) bool {
	i := screen.index(f.seq)
	if !a.busy || i < 0 {
		return true
	}
	nearBase := a.base != beforeFirstStep && screen.steps[screen.firstRacingWith(screen.firstRacingWith(i))].rank <= a.base.Seq
	endsNear := f.isDeadline() || reached <= i+maxProofReach && !screen.nextStepMayExtendProof(i, reached)
	return endsNear && !nearBase && !a.draft.hasUndecidedBefore(a.base)
}

// betterOf chooses between a and further, an attempt from an older saved state, which may be nil. It returns further, unless that has
// failed, or has given up with more open faults than a. Even then it returns further if a leaves a finding from before its own saved state
// open.
func (a *orderSearchAttempt) betterOf(further *orderSearchAttempt) *orderSearchAttempt {
	if !further.isUsable() {
		return a
	}
	gaveUpSooner := len(further.open) > len(a.open) && !subset(further.open, further.proved)
	if gaveUpSooner && !a.hasFindingBeforeBase() {
		return a
	}
	return further
}

// conclude turns the attempt into a revision with the best order, and takes work from the credit of the revised instance. The faults that
// the order avoids become possible deviations. A fault that is still open becomes undecided, unless a conclusive attempt has proved it.
// conclude returns nil if the order forbids a step that an earlier version has allowed.
func (a *orderSearchAttempt) conclude(c revisionTrigger, work int) *HistoryRevision {
	for _, f := range a.open {
		isOlder := !a.replaysStepOf(f) && !slices.Contains(a.timeOrder.faults, f) // from before the saved state, and not found again
		if isOlder || a.conclusive && slices.Contains(a.proved, f) {
			continue
		}
		for _, own := range a.faults {
			if own.matches(f) && a.replaysStepOf(own) {
				a.undecided = append(a.undecided, own)
			}
		}
	}
	reordered := a.orderSearch != a.timeOrder
	if len(a.undecided) > 0 {
		a.best = a.replay(a.steps, a.arrangement(a.best))
	}
	if a.overrulesEarlierVersion() {
		return nil
	}
	if reordered {
		a.nameAvoided(a.timeOrder, a.busy)
	}
	if c.byTimer && !slices.Equal(a.old.requests, a.best.requests) {
		work += TimerReorderWork
	}
	left := a.draft.creditAfter(work, a.judge.Entry.Now)
	left.DueInPause = left.DueInPause || len(a.undecided) > 0 && c.byStep()
	a.best.rec.Live.Credit = left
	a.searchChangedState = left != a.draft.Credit || len(a.undecided) > 0 || a.hadUndecided()
	return &a.HistoryRevision
}

// hadUndecided reports whether one of the replayed steps had an undecided fault before this search.
func (a *orderSearchAttempt) hadUndecided() bool {
	return slices.ContainsFunc(a.requests, func(e requestSeqs) bool { return len(a.draft.History.At(e.seq).Extra.GetUndecided()) > 0 })
}

// isUsable reports whether the attempt has judged all its steps. a may be nil.
func (a *orderSearchAttempt) isUsable() bool { return a != nil && a.best.refused == nil }

// replaysStepOf reports whether the step of the fault f comes after the attempt's saved state. Only then can the attempt change its
// verdict.
func (a *orderSearchAttempt) replaysStepOf(f faultKey) bool {
	return a.draft.History.comesAfter(a.base, f.seq)
}

// hasFindingBeforeBase reports whether an open fault is held against the instance at a step before the attempt's saved state, so that only
// an attempt from further back could withdraw it.
func (a *orderSearchAttempt) hasFindingBeforeBase() bool {
	return slices.ContainsFunc(a.open, func(f faultKey) bool { return !a.replaysStepOf(f) && !a.draft.hasUndecided(f) })
}

// budgetedSteps returns the number by which a budget for each step is multiplied: the replayed requests, and a few more.
func (a *orderSearchAttempt) budgetedSteps() int { return len(a.requests) + minSavedApart }

// replayWork returns the work of the attempt's whole replays, including that of the stored instance. a may be nil.
func (a *orderSearchAttempt) replayWork() int {
	if a == nil {
		return 0
	}
	return (a.replays + 1) * len(a.requests)
}

// longBudget returns the work that budget allows for a long search for the attempt's open faults. It is 0 if no fault is open.
func (a *orderSearchAttempt) longBudget(budget searchBudget) int {
	switch {
	case len(a.open) == 0:
		return 0
	case a.hasStableFault:
		return budget.longIfStable
	}
	return budget.long
}
