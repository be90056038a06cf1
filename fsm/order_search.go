package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/reorder"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A search begins at the nearest saved state, which is enough to find most orders. Only a search from the furthest state proves that
// there is none.

// An attempt is a search from one saved state.
type attempt struct {
	// orderSearch has the best order, and plain the order by version and time.
	*orderSearch
	plain *orderSearch
	busy  bool
	// open has the open faults that the best order still has, and proved those of them for which all ways have ended.
	open, proved []fault
	// rivals is the first place of a step that may change places with the step of an open fault.
	rivals uint64
	// aged is set if further steps will hardly change one of those faults.
	aged bool
	work int
}

// search is revise from feature.Search on. It judges at least the steps from a place on again.
func (s *judge) search(rec *record, p *specState, draft *instance, c prompt, from uint64) *revision {
	bases := draft.basesFor(c.place, from)
	if len(bases) == 0 {
		return nil
	}
	furthest, nearest, afford := bases[0], bases[len(bases)-1], draft.means(c, s.entry.now)
	paid := 0
	try := func(base *statev1.SavedState, budget int) *attempt {
		a := s.attempt(rec, p, draft, c, base, budget)
		paid += a.price()
		return a
	}

	// Look near the change. In a short history, that is all.
	near, budget := draft.nearBase(bases, from), 0
	if near == furthest {
		budget = afford.long
	}
	a := try(near, budget)
	if a == nil && near != nearest {
		a = try(nearest, 0)
	}
	if a == nil {
		return nil
	}
	if a.best.refused != nil {
		return a.refusal()
	}
	conclusive := a.base == furthest

	// Look from before all steps that may change places with those at fault. An accusation that is in doubt needs that in any case.
	middle := lastBefore(bases, a.rivals)
	worthIt := a.busy && afford.long > 0 || a.accusesBeforeBase() && a.longBudget(afford) == 0
	if len(a.open) > 0 && middle.Seq < a.base.Seq && worthIt {
		a = a.or(try(middle, 0))
		paid += a.replayed()
	}

	// Look from as far back as there is a state.
	searchedSo := a.base == furthest && budget > 0
	if long := a.longBudget(afford); long > 0 && !searchedSo && !(conclusive && subset(a.open, a.proved)) {
		far := try(furthest, long)
		paid += far.replayed()
		a = a.or(far)
		conclusive = !far.isUsable()
	}
	return a.conclude(c, conclusive || a.base == furthest, paid)
}

// basesFor returns the saved states from which a search may begin, the oldest first. They lie before the place of a change, and at
// most MaxReplayed steps before another place.
func (in *instance) basesFor(changed, from uint64) []*statev1.SavedState {
	bases := in.basesInReach(changed)
	for len(bases) > 1 && bases[0].Seq+MaxReplayed < from {
		bases = bases[1:]
	}
	return bases
}

// lastBefore returns the last of some saved states before a place, or else the first one.
func lastBefore(bases []*statev1.SavedState, place uint64) *statev1.SavedState {
	i := slices.IndexFunc(bases, func(base *statev1.SavedState) bool { return base.Seq >= place })
	if i < 0 {
		i = len(bases)
	}
	return bases[max(i-1, 0)]
}

// maxRepented is the most steps against their times that a search goes back for.
const maxRepented = 8

// nearBase returns the state from which the steps from a place on are judged first. If a few steps near that place stand against their
// times, it lies before them, since the reason may have gone. If it can, it also lies before the swap for a fault after it.
func (in *instance) nearBase(bases []*statev1.SavedState, place uint64) *statev1.SavedState {
	near := lastBefore(bases, place)
	if !in.orderUnknown {
		return near
	}
	h, first, against := &in.history, place, 0
	for seq := in.seq; h.has(seq) && seq+denseSteps > place; seq-- {
		if h.at(seq).againstTimes() {
			first, against = min(first, h.place(seq)), against+1
		}
	}
	if against > maxRepented {
		return near
	}
	near = lastBefore(bases, first)
	for _, base := range slices.Backward(bases) {
		namesLaterStep := func(d *possible.Deviation) bool { return h.comesAfter(base, possible.Newest(d)) }
		isNear := base.Seq <= near.Seq && near.Seq-base.Seq <= maxSavedApart
		if isNear && !slices.ContainsFunc(base.Possible.GetDeviations(), namesLaterStep) {
			return base
		}
	}
	return near
}

// attempt searches from a saved state, with a budget that may be above that of a short search. It returns nil if the steps after the
// state cannot be judged again.
func (s *judge) attempt(rec *record, p *specState, draft *instance, c prompt, base *statev1.SavedState, budget int) *attempt {
	o := s.newSearch(rec, p, draft, base)
	if o == nil {
		return nil
	}
	a := &attempt{orderSearch: o, plain: o}
	if o.best.refused != nil {
		return a
	}
	o.tryMoments()
	if len(o.faults) == 0 && !p.hasRecentFault(o.best.rec.live) {
		return a
	}
	q := s.inquire(p, o.best.rec.live, rec.live, c, min(base.Seq+1, c.place-min(c.place, maxNeighbours)))
	a.open, a.busy = q.openFaults(o.faults), q.isBusy()
	if slices.ContainsFunc(a.open, a.canExcuse) {
		a.searchOrders(q, max(budget, q.means.short*a.size()))
	}
	a.rivals = draft.seq
	for _, f := range a.open {
		if i := q.index(f.seq); i >= 0 {
			a.rivals = min(a.rivals, q.steps[q.firstRival(i)].place)
			a.aged = a.aged || !q.mayBeTouched(i)
		}
	}
	return a
}

// size is the number of steps by which a short budget is counted.
func (a *attempt) size() int { return len(a.events) + minSavedApart }

// price returns the work of the search that is not free. It takes nil.
func (a *attempt) price() int {
	if a == nil {
		return 0
	}
	return max(a.work-freeWork*a.size(), 0)
}

// replayed returns the work of the replays of an attempt. It takes nil.
func (a *attempt) replayed() int {
	if a == nil {
		return 0
	}
	return (a.replays + 1) * len(a.events)
}

// longBudget returns what an instance spends on a long search for the open faults, or 0.
func (a *attempt) longBudget(afford means) int {
	switch {
	case len(a.open) == 0:
		return 0
	case a.aged:
		return afford.aged
	}
	return afford.long
}

// accusesBeforeBase reports whether an open fault stands that the attempt cannot excuse.
func (a *attempt) accusesBeforeBase() bool {
	return slices.ContainsFunc(a.open, func(f fault) bool { return !a.canExcuse(f) && !a.draft.hasUndecided(f) })
}

// canExcuse reports whether the step of a fault is among those that the attempt judges again.
func (a *attempt) canExcuse(f fault) bool { return a.draft.history.comesAfter(a.base, f.seq) }

// isLasting reports whether a proof about the step i holds, whose ways have got up to another step. In a busy instance, the order before
// the saved state was chosen among many, and so must be far from the fault, and have no undecided one. And only a change near the fault will have it searched again.
func (a *attempt) isLasting(q *inquiry, f fault, reached int) bool {
	i := q.index(f.seq)
	if !a.busy || i < 0 {
		return true
	}
	nearBase := a.base != beforeAll && q.steps[q.firstRival(q.firstRival(i))].place <= a.base.Seq
	return !nearBase && !a.draft.hasUndecidedBefore(a.base) && (f.isOfDeadline() || reached <= i+maxProofReach)
}

// searchOrders makes the best order that package reorder finds the best one of the attempt.
func (a *attempt) searchOrders(q *inquiry, budget int) {
	plain, arranged := a.plain, a.arrangement(a.best)
	faults := slices.DeleteFunc(slices.Clone(plain.faults), func(f fault) bool { return !f.isOfDeadline() && f.seq == 1 })
	first := q.Len() - len(arranged)
	problem := reorder.Problem{Steps: len(arranged), Budget: budget}
	for _, f := range faults {
		step := len(arranged)
		if !f.isOfDeadline() {
			step = q.index(f.seq) - first
		}
		problem.Faults = append(problem.Faults, reorder.Fault{Step: step, Proved: !slices.Contains(a.open, f)})
	}
	res := reorder.Run(problem, newProber(plain, &q.recent, faults))
	a.work = res.Work
	if res.Order != nil {
		a.orderSearch = plain.rearranged(arranged, res.Order)
	}
	for i, f := range faults {
		switch v := res.Verdicts[i]; {
		case v.Kind == reorder.Avoided:
			a.open = slices.DeleteFunc(a.open, func(open fault) bool { return open == f })
		case v.Kind == reorder.Proved && a.isLasting(q, f, first+v.Reached):
			a.proved = append(a.proved, f)
		}
	}
}

// rearranged returns a search whose best order has the steps of an arrangement in another order.
func (o *orderSearch) rearranged(arranged, order []int) *orderSearch {
	next, list := *o, make([]int, len(order))
	for place, i := range order {
		list[place] = arranged[i]
	}
	next.steps = slices.Clone(o.steps)
	for _, i := range timeline.Passed(list, arranged) {
		next.steps[i].Choice |= timeline.Overtaken
	}
	next.best = next.replay(next.steps, list)
	next.faults = next.faultsOf(next.best)
	return &next
}

func (a *attempt) isUsable() bool { return a != nil && a.best.refused == nil }

// or returns an attempt from an earlier state, unless that has failed, or has given up with more faults than one that can excuse its own.
func (a *attempt) or(further *attempt) *attempt {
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
func (a *attempt) conclude(c prompt, conclusive bool, work int) *revision {
	for _, f := range a.open {
		if conclusive && slices.Contains(a.proved, f) {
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
	if c.ofTimer && !slices.Equal(a.old.events, a.best.events) {
		work += turnWork
	}
	left := a.draft.savingsAfter(work, a.judge.entry.now)
	left.inPause = left.inPause || len(a.undecided) > 0 && c.isOfStep()
	a.best.rec.live.savings = left
	a.searched = left != a.draft.savings || len(a.undecided) > 0 || a.hadUndecided()
	return &a.revision
}

// hadUndecided reports whether a step that is judged again had an undecided fault.
func (a *attempt) hadUndecided() bool {
	return slices.ContainsFunc(a.events, func(e event) bool { return len(a.draft.history.at(e.seq).rare.GetUndecided()) > 0 })
}
