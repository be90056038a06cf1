package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/reorder"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An orderSearchPlanner decides, for one revision, from which saved states to search for a better order of the steps, and with what budget.
// It makes up to three attempts, each from further back: from the nearest saved state, from before the steps that race with a fault, and
// from the oldest state. A near state is enough to find most orders. But only an attempt from the oldest state proves that there is none.
//
// Take a wallet with states saved at the ranks 160, 192 and 224, and an overdraft at rank 228 that another order might avoid. The first
// attempt begins at 224, and is enough if a close deposit at rank 229 may have come first. Otherwise an attempt with a large budget begins
// at 160, unless the wallet has lately spent too much on searches. If that rules out all other orders, the fault is a deviation. If it
// gives up, the fault is undecided.
type orderSearchPlanner struct {
	judge   *Judge
	rec     *InstanceRecord
	version *SpecVersionState
	draft   *Instance
	revisionTrigger
	// bases has the saved states from which a search for a better order may begin, the oldest first.
	bases  []*statev1.SavedState
	budget searchBudget
	// paidWork is how many steps the planner's searches have judged beyond the few that are free. The revision takes it from the work that
	// the instance may still spend on searches (SearchCredit).
	paidWork int
}

// attemptNear makes the first search for a better order, from the nearest usable saved state before the given rank. It usually gets a small
// budget. If that state is also the oldest, as in a short history, it gets the large budget at once. It returns nil if the steps cannot be
// judged again from any saved state.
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

// attemptBeforeRaces may follow the first search for a better order, a, by a second one with a small budget. That begins further back,
// before all steps that race with the step of an open fault. It returns the better of the two, or a if it makes no second search.
//
// It searches in two cases. An instance with many races is thus spared most searches with the large budget. And if an instance cannot
// afford such a search, this is the only way to withdraw an unproved finding from before the saved state at which a began.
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

// attemptFar follows a, the best search for another order so far, by one with a large budget from the oldest usable saved state. It does so
// if a fault is still open and the instance can afford the work. It returns the better of the two.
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
	if !far.isUsable() { // no replay can begin further back, so the proofs of the attempt a are final
		a.conclusive = true
	}
	return a.betterOf(far)
}

// dropBasesThrough removes base and all older saved states from those at which a search may begin. It is called when the steps after base
// cannot be judged again, as before some migrations.
func (p *orderSearchPlanner) dropBasesThrough(base *statev1.SavedState) {
	p.bases = p.bases[slices.Index(p.bases, base)+1:]
}

// attempt makes one search for a better order, from the saved state base. budget is how many steps a long search may judge. If it is 0, the
// search is a short one, with a small budget for each replayed step. It returns nil if the steps after base cannot be judged again.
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
	o.excused = o.excusedFaults()
	finder := newOpenFaultFinder(p.judge, p.version, o.best.rec.Live, p.rec.Live, p.revisionTrigger, min(base.Seq+1, p.rank-min(p.rank, minExaminedSteps)))
	a.open, a.busy = finder.openFaults(o.faults), finder.isBusy()
	if slices.ContainsFunc(a.open, a.replaysStepOf) {
		work := a.searchOrders(finder, max(budget, p.budget.shortPerStep*a.budgetedSteps()))
		p.paidWork += max(work-freeWorkPerStep*a.budgetedSteps(), 0)
	}
	a.firstRacingRank = p.draft.Seq
	for _, f := range a.open {
		if i := finder.index(f.seq); i >= 0 {
			a.firstRacingRank = min(a.firstRacingRank, finder.steps[finder.firstRacingWith(i)].rank)
			a.hasStableFault = a.hasStableFault || !finder.mayBeAffected(i)
		}
	}
	return a
}

// An orderSearchAttempt is the result of a search for a better order from one saved state: the best order that it has found, and what it
// knows of the faults that are left. Each open fault, one that another order might avoid, ends up avoided, proved or undecided.
//
// Say that the order by time has a forbidden pack and an overdraft, both open. If a swap avoids the first, and all orders have the second,
// then timeOrder has both faults, and the lists open and proved have only the overdraft. The forbidden pack becomes a possible deviation.
type orderSearchAttempt struct {
	// The embedded orderSearch has the best order that the attempt has found, and timeOrder is the same search as it was with the order by
	// version and time. They are the same pointer until a better order is found.
	*orderSearch
	timeOrder *orderSearch
	// busy is set if the instance's recent steps have so many races (more than maxCalmRaces) that no search can try all their orders.
	busy bool
	// conclusive is set if no search can begin at an older saved state. Only then is a fault proved if this attempt finds no order that
	// avoids it. isLong is set if the attempt had the large budget of a long search.
	conclusive, isLong bool
	// open has the faults that needed a search, and that the attempt's best order still has. proved has the faults for which the attempt
	// has shown that no order after its saved state avoids them.
	open, proved []faultKey
	// firstRacingRank is the lowest rank of a step that has an open fault, or races with such a step. A second attempt begins before it.
	firstRacingRank uint64
	// hasStableFault is set if further steps will hardly change one of the open faults, since its step races with no step that has just
	// arrived or moved. Such a fault gets a long search even when the instance has little budget left.
	hasStableFault bool
}

// searchOrders has package reorder look for an order that avoids open faults, and makes that order the attempt's best one. The avoided
// faults stop being open, and those that no order avoids are recorded as proved. finder has the instance's recent steps. budget limits the
// work, and the result is the work that was done, both in judged steps.
func (a *orderSearchAttempt) searchOrders(finder *openFaultFinder, budget int) (work int) {
	timeOrder, arranged := a.timeOrder, a.arrangement(a.best)
	faults := slices.DeleteFunc(slices.Clone(timeOrder.faults), func(f faultKey) bool { return !f.isDeadline() && f.seq == 1 })
	first := finder.Len() - len(arranged)
	problem := reorder.Problem{Steps: len(arranged), Budget: budget}
	if a.judge.Entry.Level >= feature.KnownOrders && a.rec.Live.OrderUnknown {
		problem.Known = a.storedOrder(arranged)
	}
	for _, f := range faults {
		step := len(arranged)
		if !f.isDeadline() {
			step = finder.index(f.seq) - first
		}
		problem.Faults = append(problem.Faults, reorder.Fault{Step: step, Proved: !slices.Contains(a.open, f)})
	}
	res := reorder.Run(problem, newUndoableReplay(timeOrder, &finder.recentSteps, faults))
	if res.Order != nil {
		a.orderSearch = timeOrder.rearranged(arranged, res.Order)
	}
	for i, f := range faults {
		switch v := res.Verdicts[i]; {
		case v.Kind == reorder.Avoided:
			a.open = slices.DeleteFunc(a.open, func(open faultKey) bool { return open == f })
		case v.Kind == reorder.Proved && a.proofHolds(finder, f, first+v.Reached):
			a.proved = append(a.proved, f)
		}
	}
	return res.Work
}

// storedOrder returns the order in which the stored instance has the attempt's requests, as indexes into arranged. The parameter arranged
// has the requests by version and time, as their indexes in the order of arrival.
func (a *orderSearchAttempt) storedOrder(arranged []int) (order []int) {
	for _, e := range a.old.requests {
		if at := slices.IndexFunc(arranged, func(i int) bool { return a.requests[i].seq == e.seq }); at >= 0 {
			order = append(order, at)
		}
	}
	return order
}

// proofHolds reports whether the attempt's proof that no order avoids the fault f can be relied on. finder has the instance's recent steps,
// and reached is the index there of the last step that the proof has judged.
//
// Only an instance with many races needs this check. Its order before the attempt's saved state was chosen among many. So that state must
// be far from the fault, and must not follow an undecided fault. The proof must also end near the fault, since only a change near the fault
// has it searched again.
func (a *orderSearchAttempt) proofHolds(finder *openFaultFinder, f faultKey, reached int) bool {
	i := finder.index(f.seq)
	if i >= 0 && finder.steps[i].isInLargeTie() {
		return false
	}
	if !a.busy || i < 0 {
		return true
	}
	nearBase := a.base != beforeFirstStep && finder.steps[finder.firstRacingWith(finder.firstRacingWith(i))].rank <= a.base.Seq
	endsNear := f.isDeadline() || reached <= i+maxProofReach && !finder.nextStepMayExtendProof(i, reached)
	return endsNear && !nearBase && !a.draft.hasUndecidedBefore(a.base)
}

// betterOf chooses between two searches for a better order: a, and the parameter further, which began at an older saved state and may be
// nil. It prefers further, with two exceptions. It returns a if further could not judge all steps. It also returns a if further has given
// up with more open faults, unless a leaves a finding open that lies before its own saved state, and that it therefore cannot withdraw.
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

// conclude turns the attempt into a revision with its best order. The faults that this order avoids become possible deviations. A fault
// that is still open becomes undecided, unless the attempt has proved it from the oldest usable saved state. So does a fault that only the
// order by time excuses. c is the change that has led to the search, and work the number of judged steps to take from the instance's budget
// for further searches. conclude returns nil if the order forbids a step that an earlier version of the specification has allowed.
func (a *orderSearchAttempt) conclude(c revisionTrigger, work int) *HistoryRevision {
	for _, f := range a.open {
		// The fault lies before the attempt's saved state, and the replay has not found it again.
		isOlder := !a.replaysStepOf(f) && !slices.Contains(a.timeOrder.faults, f)
		if isOlder || a.conclusive && slices.Contains(a.proved, f) {
			continue
		}
		for _, own := range a.faults {
			if own.matches(f) && a.replaysStepOf(own) {
				a.undecided = append(a.undecided, own)
			}
		}
	}
	reordered, gaveUp := a.orderSearch != a.timeOrder, len(a.undecided) > 0
	for _, f := range a.faults {
		if a.excused.has(f) && !slices.Contains(a.timeOrder.faults, f) {
			a.undecided = append(a.undecided, f)
		}
	}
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
	left.DueInPause = left.DueInPause || gaveUp && c.byStep()
	a.best.rec.Live.Credit = left
	a.searchChangedState = left != a.draft.Credit || len(a.undecided) > 0 || a.hadUndecided()
	return &a.HistoryRevision
}

// hadUndecided reports whether one of the steps that the attempt replays had a fault about which an earlier search gave up.
func (a *orderSearchAttempt) hadUndecided() bool {
	return slices.ContainsFunc(a.requests, func(e ownAndImpliedSeq) bool { return len(a.draft.History.At(e.seq).Extra.GetUndecided()) > 0 })
}

// isUsable reports whether the attempt could judge all its steps, so that its replay did not end early at a refused one. a may be nil.
func (a *orderSearchAttempt) isUsable() bool { return a != nil && a.best.refused == nil }

// replaysStepOf reports whether the step of the fault f comes after the saved state at which the attempt begins. Only then can the attempt
// change its verdict.
func (a *orderSearchAttempt) replaysStepOf(f faultKey) bool {
	return a.draft.History.comesAfter(a.base, f.seq)
}

// hasFindingBeforeBase reports whether an open fault is held against the instance at a step before the saved state at which the attempt
// begins. Only a search from an older state could withdraw that finding.
func (a *orderSearchAttempt) hasFindingBeforeBase() bool {
	return slices.ContainsFunc(a.open, func(f faultKey) bool { return !a.replaysStepOf(f) && !a.draft.hasUndecided(f) })
}

// budgetedSteps returns for how many steps the attempt gets an allowance, where its budget or its free work is given per step: the requests
// that it replays, and a few more.
func (a *orderSearchAttempt) budgetedSteps() int { return len(a.requests) + minSavedApart }

// replayWork returns how many steps the attempt has judged in replays of whole orders, including the replay of the instance as it is
// stored. a may be nil.
func (a *orderSearchAttempt) replayWork() int {
	if a == nil {
		return 0
	}
	return (a.replays + 1) * len(a.requests)
}

// longBudget returns how many steps a further, long search for the attempt's open faults may judge, given what the instance can afford.
// That may be more if further steps will hardly change one of the faults. It is 0 if no fault is open.
func (a *orderSearchAttempt) longBudget(budget searchBudget) int {
	switch {
	case len(a.open) == 0:
		return 0
	case a.hasStableFault:
		return budget.longIfStable
	}
	return budget.long
}
