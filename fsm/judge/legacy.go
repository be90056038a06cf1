package judge

import (
	"cmp"
	"math"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has the behaviour of earlier feature levels, where it differs from today's. Log entries of these levels must get the same
// results for ever, so nothing here may change. The first part is about Judge.JudgeStep.

// omitsResync reports whether the feature level of the log entry is too old to flag an instance as having had a resync
// (Possibilities.Resynced). The instance then forgets the resync once that step has left its history.
func (c *judgeStepCall) omitsResync() bool { return c.judge.Entry.Level < feature.Resynced }

// omitsGapTimes reports whether the feature level of the log entry is too old to decide deadlines and timeouts by what a database's
// existing rows tell about the times of steps in a gap of their source.
func (c *judgeStepCall) omitsGapTimes() bool { return c.judge.Entry.Level < feature.Proof }

// omitsEventTimes reports whether the feature level of the log entry is too old to count the transition timeout from event times. The
// timeout then counts from when a step was stored, and only the timers report it.
func (c *judgeStepCall) omitsEventTimes() bool { return c.judge.Entry.Level < feature.EventTime }

// legacyEndWait decides the transition timeout that the step of req ends, below feature.Proof: it reports the timeout if the step is too
// late, and withdraws a reported one if the step was in time. It ignores gaps of a source.
func (c *judgeStepCall) legacyEndWait(req *StepRequest) timeoutCheckResult {
	if c.omitsEventTimes() {
		c.judge.withdrawTimeout(c.version, c.rec, req, nil)
		return timeoutCheckResult{}
	}
	return c.endWaitAfter(nil, req)
}

// legacyMissingBefore tells the rules which steps may be missing before the step seq, below feature.Bounds. If several entries of missing
// steps fit, one that names its action is preferred.
func (x FaultExcuser) legacyMissingBefore(seq uint64) *rules.LegacyMissingSteps {
	missing, mayHave := x.missingStepsBefore(seq, x.In.History.At(seq)), x.In.Possible.GetActions()
	since := func(earlier uint64) (unnamed *statev1.MissingStep) {
		for _, m := range slices.Backward(missing.After(x.EarliestTimeAfter(earlier))) {
			if len(m.Actions) > 0 {
				return m
			}
			unnamed = m
		}
		return unnamed
	}
	withAction := func(action string) (unnamed *statev1.MissingStep) {
		for _, m := range slices.Backward(missing) {
			if slices.Contains(m.Actions, action) {
				return m
			}
			if len(m.Actions) == 0 && slices.Contains(mayHave, action) {
				unnamed = m
			}
		}
		return unnamed
	}
	return &rules.LegacyMissingSteps{Action: withAction, Since: since}
}

// Below feature.Overlap, an instance saves a state for replays only at a rank at which all steps before it have also arrived before all
// steps after it.

// legacySaveIfDue saves a state from which later replays can begin, if one is due at this point of a replay, below feature.Overlap. It
// saves none while a step that is still to be judged has arrived before a judged one. From feature.Reconsider on, it also waits for the
// steps in postponed, which are ranked later than their times say.
func (r *replayer) legacySaveIfDue(_ []ownAndImpliedSeq, postponed []uint64) {
	in := r.in
	midway := r.judge.Entry.Level >= feature.Reconsider && in.hasUnrankedBefore(postponed, r.latestTime)
	if r.rank == r.highestSeq && !midway && in.savingIsDue(r.rank, r.version.savedStateInterval()) {
		in.saveState(r.rank, in.legacyKeptStates(r.rank))
	}
}

// legacyKeptStates returns the saved states that stay once another one is saved after the step seq, below feature.Overlap: all from which a
// replay of fewer than MaxReplayed steps can begin.
func (in *Instance) legacyKeptStates(seq uint64) (kept []*statev1.SavedState) {
	for _, old := range in.Saved {
		if !in.blocksReplay(seq) && seq-old.Seq < MaxReplayed && old.Seq+1 >= in.History.First {
			kept = append(kept, old)
		}
	}
	return kept
}

// legacyProgressAt returns the values with which a replay begins at the saved state base, below feature.Overlap: the rank so far, the
// latest time of a step so far, and whether these steps have all their causes. It looks only at the latest step of that state.
func (in *Instance) legacyProgressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highestSeq: base.Seq, latestTime: math.MinInt64}, &in.History
	at.hasAllCauses = !h.Has(base.LastSeq) || h.At(base.LastSeq).HasFlag(NewestSoFar)
	if base.LastSeq > 1 && h.Has(base.LastSeq) {
		at.latestTime = h.At(base.LastSeq).TimelineStep(0, 0).Time
	}
	return at
}

// The levels below feature.Search look for another order of steps by replaying each candidate in full. They try the order in which steps
// from clocks that may be behind happened as late as they can, then the order of arrival within the tolerance, and then swaps of close
// steps (legacySwapSearch).

// legacyRevise replays a draft of an instance from before a rank, and returns the order with the fewest faults that it finds as a revision,
// below feature.Search. It begins at the nearest saved state, and again at the oldest if a fault remains. It returns nil if the steps
// cannot be judged again.
func (j *Judge) legacyRevise(rec *InstanceRecord, version *SpecVersionState, draft *Instance, rank uint64) *HistoryRevision {
	bases := draft.SavedStatesBefore(rank)
	if len(bases) == 0 {
		return nil
	}
	o := newOrderSearch(j, rec, version, draft, bases[len(bases)-1])
	if o != nil && len(o.faults) > 0 && len(bases) > 1 { // the cause of the fault may lie before that saved state
		o = cmp.Or(newOrderSearch(j, rec, version, draft, bases[0]), o)
	}
	if o == nil {
		return nil
	}
	if o.best.refused != nil {
		return o.refusedRevision()
	}
	o.tryTransactionOrders()
	o.tryUncertainClocks()
	byTime := *o
	o.tryArrivalOrder()
	if j.Entry.Level >= feature.CloseSteps {
		o.trySwapsInBoth(byTime)
	}
	if j.Entry.Level >= feature.CountedVersion && o.overrulesEarlierVersion() {
		return nil
	}
	return &o.HistoryRevision
}

// LegacySearchIfUnproved looks for another order of an instance's stored steps that has fewer faults, below feature.Search. It returns the
// result as a revision, or nil if no other order is worth trying, or the steps cannot be judged again.
func (j *Judge) LegacySearchIfUnproved(rec *InstanceRecord, version *SpecVersionState, why OrderSearchTrigger) *HistoryRevision {
	in, faulty := rec.Live, why.Faulty || why.OrderWasUnproved || why.ByTimer
	lowest := in.firstThatMayFollow()
	if j.Entry.Level >= feature.Reconsider {
		lowest = min(lowest, in.firstWithMeetableDeadline())
	}
	if j.Entry.Level >= feature.CloseSteps {
		lowest = min(lowest, in.firstThatMaySwap(faulty, j.CloseStepCriteria(version, in)))
	}
	reachesBack, lateAndFaulty := lowest != in.Seq, faulty && in.hasLateStep()
	if !reachesBack && !lateAndFaulty && !version.hasFaultyTransaction(in) {
		return nil
	}
	draft := *in
	return j.legacyRevise(rec, version, &draft, lowest)
}

// legacyCountsAsMissed reports whether a running deadline of a replay, whose finding would be f, has passed, below feature.Search. The
// stored instance must have missed the very same deadline, opened by the same step.
func (o *orderSearch) legacyCountsAsMissed(_ *statev1.RuleDeadline, f *typesv1.Finding) bool {
	return o.old.netCount(faultOf(f), false) > 0
}

// hasLateStep reports whether one of the recent steps that can be judged again has arrived late, or was reported by both a program and a
// source.
func (in *Instance) hasLateStep() bool {
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		if st := in.History.At(seq); st.HasFlag(ArrivedLate|ReportedTwice) || !st.HasFlag(Movable) {
			return st.HasFlag(Movable)
		}
	}
	return false
}

// firstThatMayFollow returns the sequence number of the first recent step that may really have happened after the step that arrived last,
// because its sender's clock may be behind. Without such a step, it returns the sequence number of the step that arrived last.
func (in *Instance) firstThatMayFollow() uint64 {
	h, first := &in.History, in.Seq
	last := h.At(in.Seq).Happened()
	for seq := in.Seq - 1; seq > 1 && h.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		st := h.At(seq)
		if !st.Replayable() {
			break
		}
		if uncertainty := st.ClockUncertainty(); uncertainty > 0 && st.EventTime+uncertainty > last {
			first = seq
		}
	}
	return first
}

// tryUncertainClocks tries the order in which each step whose sender's clock may be behind has happened as late as it can have. That order
// becomes the search's best one if it avoids a fault and adds none.
func (o *orderSearch) tryUncertainClocks() {
	var uncertain []int
	for i := range o.steps {
		if o.steps[i].Uncertainty > 0 {
			uncertain = append(uncertain, i)
		}
	}
	o.tryChoices(uncertain, func(c timeline.Choice) timeline.Choice { return c | timeline.Later })
}

// tryArrivalOrder tries whether the order of arrival avoids a fault, for the steps that only their event times rank differently. It tries
// that first for the steps that an earlier search has left in the order of arrival, then for all, and then for one after the other, the
// newest first.
func (o *orderSearch) tryArrivalOrder() {
	if len(o.faults) == 0 {
		return
	}
	uncertain := timeline.UncertainSteps(o.steps)
	asArrived := func(c timeline.Choice) timeline.Choice { return c | timeline.AsArrived }
	had := slices.DeleteFunc(slices.Clone(uncertain), func(i int) bool { return !o.draft.History.At(o.steps[i].Seq).asArrived() })
	o.tryChoices(had, asArrived)
	o.tryChoices(uncertain, asArrived)
	for _, i := range slices.Backward(uncertain) {
		if len(uncertain) > 1 {
			o.tryChoices([]int{i}, func(c timeline.Choice) timeline.Choice { return c ^ timeline.AsArrived })
		}
	}
}

// asArrived reports whether a search for another order has ranked the step after the steps that arrived before it, although their times are
// later.
func (e *OrderEvidence) asArrived() bool { return e.Choice()&timeline.AsArrived != 0 }

// The levels below feature.Search swap close steps if that leaves an instance with fewer faults, and replay each order that they try.

// maxSwaps bounds the work of a search for an order with fewer faults below feature.Search: it replays about this many orders in which
// close steps are swapped, and then gives up.
const maxSwaps = 24

// firstThatMaySwap returns the sequence number of the first step that is close to the step that arrived last, and that a replay can reach.
// Without such a step, it returns the sequence number of the step that arrived last. faulty is set if the instance has a recent fault. Then
// the steps that are close to other recent steps count too, since their order may be to blame.
func (in *Instance) firstThatMaySwap(faulty bool, c closeStepCriteria) uint64 {
	h, first := &in.History, in.Seq
	for seq := in.Seq; h.Has(seq) && h.At(seq).Replayable() && in.Seq-seq < MaxCloseSteps; seq-- {
		for _, n := range in.stepsCloseTo(h.At(seq), seq-1, c) {
			if n < first && len(in.SavedStatesBefore(n)) > 0 {
				first = n
			}
		}
		if !faulty {
			break
		}
	}
	return first
}

// A legacySwapSearch looks for an order with fewer faults in which only close steps are swapped, below feature.Search. It replays each
// order that it tries in full.
type legacySwapSearch struct {
	*orderSearch
	// original is the order of the steps before any swap, as a list of indexes into the search's steps. tried has all orders that were
	// considered, so that none is replayed twice.
	original []int
	tried    [][]int
}

// trySwapsInBoth tries swaps of close steps from two starting points, and keeps the result with fewer faults. One is the best order so far,
// which may follow the order of arrival. The other is byTime, a copy of the search from before it tried that order. The order of arrival
// may avoid one fault, and stand in the way of the swap that avoids all.
func (o *orderSearch) trySwapsInBoth(byTime orderSearch) {
	asArrived := o.best != byTime.best
	o.trySwaps()
	if !asArrived || len(o.faults) == 0 {
		return
	}
	other := new(byTime)
	other.trySwaps()
	if len(other.faults) < len(o.faults) {
		*o = *other
	}
}

// trySwaps improves the best order that the search has found so far by swapping close steps. It keeps each swap that avoids a fault and
// adds none.
func (o *orderSearch) trySwaps() {
	if len(o.faults) == 0 {
		return
	}
	best := timeline.Arrange(o.steps)
	w := legacySwapSearch{orderSearch: o, original: best, tried: [][]int{best}}
	if !w.anySwappable() {
		return
	}
	before := w.storedArrangement()
	if _, better := w.tryArrangement(before); better {
		best = before
	}
	if improved := w.tryFittingOrder(); improved != nil {
		best = improved
	}
	for rank := w.firstFault(best, o.faults, 0); rank < len(best); rank = w.firstFault(best, o.faults, rank+1) {
		if improved := w.swapAroundFault(best, rank); improved != nil {
			best, rank = improved, -1
		}
	}
	if !o.gaveUp {
		return
	}
	for _, f := range o.best.findings {
		if f.Kind == rules.Overdue && slices.Contains(o.faults, f.faultKey) {
			best = w.meetDeadline(best, f)
		}
	}
}

// storedArrangement returns the order that the stored instance has, with new steps where their times put them, as indexes into the search's
// steps. It has the swaps of earlier searches, so that these need not be found again.
func (w *legacySwapSearch) storedArrangement() []int {
	h := &w.rec.Live.History
	isNew := func(i int) bool { return !h.Has(w.steps[i].Seq) }
	old := slices.DeleteFunc(slices.Clone(w.original), isNew)
	slices.SortFunc(old, func(a, b int) int { return cmp.Compare(h.Rank(w.steps[a].Seq), h.Rank(w.steps[b].Seq)) })
	for rank, i := range w.original {
		if isNew(i) {
			old = slices.Insert(old, rank, i)
		}
	}
	return old
}

// tryFittingOrder looks for an order without forbidden transitions, by the specification alone and without a replay. It then replays that
// order and, if it is no better than the best one so far, tries swaps around its first fault. It returns the better order that it has
// found, as indexes into the search's steps, or nil.
func (w *legacySwapSearch) tryFittingOrder() []int {
	if len(w.faults) == 0 {
		return nil
	}
	h, start := &w.draft.History, w.base.State
	if len(w.beginning) > 0 {
		start = h.At(w.beginning[0].seq).T.To
	}
	at := func(i int) *Step { return h.At(w.steps[i].Seq) }
	moves := timeline.Moves{
		Leads: func(state string, i int) string { return w.stateAfter(state, at(i)) },
		Stays: func(i int) bool { return w.version.keepsState(at(i).requestedTransition()) },
		Alike: func(i, k int) bool { return at(i).requestedTransition() == at(k).requestedTransition() },
	}
	list, _ := timeline.Swappable(w.maySwap).Fitting(w.original, start, moves)
	if list == nil {
		return nil
	}
	faults, better := w.tryArrangement(list)
	if better {
		return list
	}
	if rank := w.firstFault(list, faults, 0); rank < len(list) {
		return w.swapAroundFault(list, rank)
	}
	return nil
}

// stateAfter returns the state to which the request of the stored step next leads from the given state, or "" if it is forbidden there.
func (o *orderSearch) stateAfter(state string, next *Step) string {
	steps, err := o.judge.planAgain(nil, o.rec.Key, o.version, state, next)
	if err != nil {
		return ""
	}
	for _, st := range steps {
		if !o.version.allowsByName(st.T) {
			return ""
		}
		state = st.T.To
	}
	return state
}

// swapAroundFault looks for a better order than the best one so far, by swapping close steps around the faulty step list[rank]. list and
// the result are orders, written as indexes into the search's steps. The result is nil if it finds none. A swap that only moves the fault
// is followed up, since several steps may be out of order.
func (w *legacySwapSearch) swapAroundFault(list []int, rank int) []int {
	type attempt struct {
		list []int
		rank int
	}
	earlier := w.faultsBefore(list, rank)
	for queue := []attempt{{list, rank}}; len(queue) > 0; queue = queue[1:] {
		for next := range timeline.Swappable(w.maySwap).Around(queue[0].list, queue[0].rank) {
			if len(w.tried) > maxSwaps {
				w.gaveUp = true
				return nil
			}
			faults, better := w.tryArrangement(next)
			if better {
				return next
			}
			faults = slices.DeleteFunc(faults, func(f faultKey) bool { return slices.Contains(earlier, f) })
			if at := w.firstFault(next, faults, 0); at < len(next) {
				queue = append(queue, attempt{next, at})
			}
		}
		slices.SortStableFunc(queue[1:], func(a, b attempt) int { return b.rank - a.rank })
	}
	return nil
}

// meetDeadline tries to move the step that has opened the missed deadline f before an earlier step that would meet it. list is an order,
// written as indexes into the search's steps. It returns the new order if that has fewer faults, and else list. That takes one replay,
// which is allowed even after the search has reached its limit.
func (w *legacySwapSearch) meetDeadline(list []int, f replayFinding) []int {
	rank := w.firstFault(list, []faultKey{f.faultKey}, 0)
	for to, i := range slices.Backward(list[:rank]) {
		st := w.draft.History.At(w.steps[i].Seq)
		meeting := rules.Step{Action: st.T.Action, Data: st.Data, ID: w.draft.ID, Meta: w.draft.Meta, HeedsLeftOut: w.judge.Entry.Level >= feature.LeftOut}
		if !w.version.RuleSet.Meets(&meeting, f.Finding) {
			continue
		}
		moved := timeline.Swappable(w.maySwap).Pull(list, rank, to)
		if moved == nil {
			return list
		}
		if _, better := w.tryArrangement(moved); better {
			return moved
		}
		break
	}
	return list
}

// tryArrangement replays the steps in the order list, written as indexes into the search's steps, and makes that the best order if it
// avoids a fault and adds none. It returns the faults of the replay, or nil if list was tried before, contradicts the order evidence, or
// has a step that Spex would refuse at its rank.
func (w *legacySwapSearch) tryArrangement(list []int) (faults []faultKey, better bool) {
	if slices.ContainsFunc(w.tried, func(old []int) bool { return slices.Equal(old, list) }) {
		return nil, false
	}
	w.tried = append(w.tried, list)
	overtaken, allowed := timeline.Swappable(w.maySwap).Overtaken(list, w.original)
	if !allowed {
		return nil, false
	}
	steps := slices.Clone(w.steps)
	for _, i := range overtaken {
		steps[i].Choice |= timeline.Overtaken
	}
	r := w.replay(steps, list)
	if r.refused != nil {
		return nil, false
	}
	faults = w.faultsOf(r)
	better = w.improves(faults)
	if better {
		w.best, w.faults = r, faults
	}
	return faults, better
}

// maySwap reports whether the steps with the indexes i and k in the search may change places: they are close, and no cause or source proves
// their order.
func (w *legacySwapSearch) maySwap(i, k int) bool {
	a, b, h := &w.steps[i], &w.steps[k], &w.draft.History
	return h.At(a.Seq).IsCloseTo(h.At(b.Seq), w.judge.CloseStepCriteria(w.version, w.draft)) && !a.Follows(b, i > k) && !b.Follows(a, k > i)
}

// anySwappable reports whether any two neighbours in the order from which the search starts may be swapped. Otherwise there is no other
// order.
func (w *legacySwapSearch) anySwappable() bool {
	for rank := 1; rank < len(w.original); rank++ {
		if w.maySwap(w.original[rank-1], w.original[rank]) {
			return true
		}
	}
	return false
}

// faultsBefore returns the faults of the best order so far that belong to none of the steps list[rank:]. list is an order, written as
// indexes into the search's steps.
func (w *legacySwapSearch) faultsBefore(list []int, rank int) []faultKey {
	return slices.DeleteFunc(slices.Clone(w.faults), func(f faultKey) bool { return w.firstFault(list, []faultKey{f}, rank) < len(list) })
}

// firstFault returns the index in list of the first step that has one of the given faults, or len(list) if none has. list is an order,
// written as indexes into the search's steps, and the scan begins at list[from].
func (w *legacySwapSearch) firstFault(list []int, faults []faultKey, from int) int {
	for rank := from; rank < len(list); rank++ {
		if slices.ContainsFunc(faults, func(f faultKey) bool { return f.seq == w.steps[list[rank]].Seq }) {
			return rank
		}
	}
	return len(list)
}

// Below feature.Possible, an instance did not store which of its faults were excused. It was counted in one of two general lines of the
// list of deviations, for an unknown order or for a missing step, which people may have marked in triage. Such an instance stays in its
// line. Its possible deviations name their faults only once a further step is excused.

// keepUnnamed keeps a revised instance in the general line of the list of deviations ("unknown order" or "missing step") in which a level
// below feature.Possible has counted it, as long as its fault is still excused. It drops the specific possible deviations that the replay
// has found for the same reason, unless more steps are excused than before, or the instance had such ones already.
func (rd *revisionDiff) keepUnnamed() {
	was := rd.before.PossibleDeviations()
	stored := possible.List(rd.after.Possible.GetDeviations())
	list := stored.Named()
	for _, outcome := range possibleDeviationKinds {
		unnamed := possible.Unnamed(outcome)
		if !was.Has(unnamed) || !rd.after.isExcusedBy(outcome) {
			continue
		}
		nothingNew := rd.after.countExcusedSteps(outcome) <= rd.before.countExcusedSteps(outcome)
		if nothingNew && len(was.Of(outcome)) == 1 {
			list = list.Except(list.Of(outcome))
		}
		list = list.With(unnamed)
	}
	if !slices.Equal(list, stored) {
		rd.after.EditPossible().Deviations = list
	}
}

// countExcusedSteps counts the steps in the history that are excused for one kind of reason. For a missing step (outcome is
// ledger.LacksStep), these are the steps at which it leaves something unchecked. For an unproved order, they are the steps that were ranked
// later than their times say.
func (in *Instance) countExcusedSteps(outcome ledger.Outcome) (n int) {
	for seq := in.History.First; in.History.Has(seq); seq++ {
		st := in.History.At(seq)
		isExcused := st.againstTimes()
		if outcome == ledger.LacksStep {
			isExcused = slices.ContainsFunc(st.Findings.List(), IsForMissingStep)
		}
		if isExcused {
			n++
		}
	}
	return n
}
