package judge

import (
	"slices"
	"sort"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// recentSteps has the latest requests of an instance that can be judged again, sorted by rank. It tells for which of them the order is
// proved, and for which it matters. Its methods name a step by its index in that list. All values of this type share one buffer of the
// judge, so each is valid only until the next one is made.
type recentSteps struct {
	version   *SpecVersionState
	in        *Instance
	level     uint32
	tolerance closeStepCriteria
	steps     []recentStep
	// races counts the recent steps that may have happened before the step ranked just before them. If it is 0, the whole order is proved.
	races int
	// hasDerived is set if the action of a recent step, or its need for an implied step, depends on the state in which it finds the
	// instance, so that another order could change what the step is.
	hasDerived bool
	// isTruncated is set if the list of recent steps was cut off only for its length, and not at the instance's beginning or at a step that
	// cannot be judged again. Older steps may then race with its first steps.
	isTruncated bool
}

// A recentStep is the step of one of an instance's latest requests, with what a search for a better order often needs of it. An implied
// step has no recentStep of its own.
type recentStep struct {
	*Step
	// when is the order evidence of the step, together with its sequence number.
	when timeline.Step
	// rank is the rank of the step, or of the implied step before it if it has one. impliedSeq is the implied step's sequence number, or 0.
	rank, impliedSeq uint64
	// accesses has the rule states that the step reads or writes. It is filled in when it is first needed.
	accesses rules.StateAccesses
}

// maxCalmRaces is the most races that the recent steps of an instance may have before it counts as busy. A search for a better order of a
// busy instance looks only at the steps near a fault.
const maxCalmRaces = 16

// newRecentSteps returns the last MaxReplayed steps of an instance, as many as a late step can usually overtake. If the parameter from is
// an earlier rank, it returns all steps from that rank on. It leaves out the instance's beginning, and all steps up to the last one that
// cannot be judged again.
func newRecentSteps(j *Judge, version *SpecVersionState, in *Instance, from uint64) recentSteps {
	r := recentSteps{version: version, in: in, level: j.Entry.Level, tolerance: j.CloseStepCriteria(version, in)}
	h := &in.History
	first := max(min(from, in.Seq-min(in.Seq, MaxReplayed)), 2)
	all := slices.Grow(j.recentBuffer[:0], int(in.Seq+1-min(first, in.Seq+1)))[:in.Seq+1-min(first, in.Seq+1)]
	clear(all)
	for seq, missing := in.Seq, len(all); missing > 0 && !in.blocksReplay(seq) && h.At(seq).RankOffset != unranked; seq-- {
		if rank := h.Rank(seq); rank >= first {
			all[rank-first] = recentStep{Step: h.At(seq), when: h.At(seq).TimelineStep(seq, version.TimeSettings.Tolerance), rank: rank}
			missing--
		}
	}
	j.recentBuffer, r.steps = all, all[:0]
	r.isTruncated = first > 2
	var implied uint64
	for _, st := range all {
		switch {
		case st.Step == nil: // an empty element stands for a step that cannot be judged again, so that no step before it can
			r.steps = r.steps[:0]
			r.isTruncated = false
		case st.isImpliedByNext(r.level):
			implied = st.when.Seq
		case implied != 0:
			st.rank, st.impliedSeq, implied = st.rank-1, implied, 0
			fallthrough
		default:
			r.steps = append(r.steps, st)
		}
	}
	for i := range r.steps {
		r.hasDerived = r.hasDerived || r.steps[i].isDerived()
		if i > 0 && r.maySwap(i-1, i) {
			r.races++
		}
	}
	return r
}

// isBusy reports whether so many steps race that a search cannot try all their orders. A search then limits itself to the steps near a
// fault.
func (r *recentSteps) isBusy() bool { return r.races > maxCalmRaces }

// index returns the index among the recent steps of the step with the sequence number seq, or -1 if it is not one of them.
func (r *recentSteps) index(seq uint64) int {
	if !r.in.History.Has(seq) {
		return -1
	}
	i := r.firstFrom(r.in.History.Rank(seq)+1) - 1
	if i < 0 || r.steps[i].when.Seq != seq {
		return -1
	}
	return i
}

// firstFrom returns the index of the first recent step with the given rank or a higher one, or the number of recent steps if there is none.
func (r *recentSteps) firstFrom(rank uint64) int {
	return sort.Search(len(r.steps), func(i int) bool { return r.steps[i].rank >= rank })
}

// unordered reports whether nothing proves the order of the recent steps at the indexes i and k: neither a cause nor the version of a row
// does, and their times are close or their clocks may be wrong.
func (r *recentSteps) unordered(i, k int) bool {
	a, b := &r.steps[i], &r.steps[k]
	if a.isExported() && b.isExported() {
		return a.isTiedWith(&b.OrderEvidence)
	}
	if b.when.Time < a.when.Time {
		a, b = b, a
	}
	clockMayBeWrong := a.when.Near(&b.when) && (a.when.Uncertainty > 0 || a.when.Seq > b.when.Seq || a.HasFlag(ReportedTwice) || b.HasFlag(ReportedTwice))
	isClose := a.IsCloseTo(b.Step, r.tolerance)
	if !isClose && !clockMayBeWrong {
		return false
	}
	overtaken := r.in.compareArrivals(a.when.Seq, b.when.Seq) > 0
	if a.when.Follows(&b.when, overtaken) || b.when.Follows(&a.when, !overtaken) {
		return false
	}
	return isClose || a.when.OrderUncertain(&b.when, overtaken, a.when.Uncertainty > 0 && a.sharesClock(b.Step, r.tolerance))
}

// maySwap reports whether the recent steps at the indexes i and k may have happened in either order: nothing proves their order, or they
// belong to one database transaction.
func (r *recentSteps) maySwap(i, k int) bool {
	return r.steps[i].sameTransaction(r.steps[k].Step) || r.unordered(i, k)
}

// firstRacingWith returns the index of the first recent step that is ranked before the one at index i, but may have happened after it. It
// returns i if there is none.
func (r *recentSteps) firstRacingWith(i int) int {
	for k := 0; k < i && r.races > 0; k++ {
		if r.maySwap(k, i) {
			return k
		}
	}
	return i
}

// mayRaceWithOlderStep reports whether the recent step at index i, or the first step that it races with, may race with a step that is too
// old to be among the recent steps.
func (r *recentSteps) mayRaceWithOlderStep(i int) bool {
	return r.isTruncated && r.steps[r.firstRacingWith(i)].hasNearTime(r.steps[0].Step, r.tolerance)
}

// orderIsProved reports whether some of the recent steps have a proved order among themselves: those for whose index counts returns true.
func (r *recentSteps) orderIsProved(counts func(i int) bool) bool {
	next := -1
	for i := len(r.steps) - 1; i >= 0 && r.races > 0; i-- {
		if !counts(i) {
			continue
		}
		if next >= 0 && r.maySwap(i, next) {
			return false
		}
		next = i
	}
	return true
}

// mayChangeState reports whether the recent step at index i may change the state of the instance, at its present rank or at another one.
func (r *recentSteps) mayChangeState(i int) bool {
	st, table := r.steps[i].Step, r.version.versionForStep(r.in, r.steps[i].Step).Table()
	if st.isDerived() || st.T.From != st.T.To || st.HasFlag(NamedState) || table.Moves(st.T.Action) {
		return true
	}
	return len(r.version.Definition.GetParts()) > 0 && !table.OnlyStays(st.T.Action)
}

// accessesOf returns the rule states that the recent step at index i reads or writes. It caches the result.
func (r *recentSteps) accessesOf(i int) rules.StateAccesses {
	st := &r.steps[i]
	if st.accesses == nil {
		var seen rules.Step
		r.Load(i, &seen)
		st.accesses = append(rules.StateAccesses{}, r.version.RuleSet.AccessesOf(&seen)...)
	}
	return st.accesses
}

// mayHaveMissingSteps reports whether missing steps may lie among the recent steps, or leave their states unknown. The order of any two
// steps can matter then.
func (r *recentSteps) mayHaveMissingSteps() bool {
	if len(r.in.Missing) == 0 || len(r.steps) == 0 {
		return false
	}
	return len(r.in.Missing.After(r.steps[0].when.NotAfter)) > 0 || len(r.in.Possible.GetStates()) > 0
}

// Len returns the number of recent steps.
func (r *recentSteps) Len() int { return len(r.steps) }

// Load fills seen with the recent step at index i, as rules see it. A request that has turned out to be no step at its rank gets no action
// and no data.
func (r *recentSteps) Load(i int, seen *rules.Step) {
	st := &r.steps[i]
	seen.Seq, seen.Action, seen.To, seen.Data = st.when.Seq, st.T.Action, st.T.To, st.Data
	seen.EventTime, seen.Arrived, seen.ID, seen.Meta = st.EventTime, st.arrived(), r.in.ID, r.in.Meta
	seen.HeedsLeftOut = r.level >= feature.LeftOut
	if st.Kind == StepSetAside {
		seen.Action, seen.Data = rules.NoAction, ""
	}
}

// RelativeOrder tells whether the recent step at index i is proved to have happened before the one at index k, or after it, or whether both
// orders are possible.
func (r *recentSteps) RelativeOrder(i, k int) rules.RelativeOrder {
	switch {
	case r.maySwap(i, k):
		return rules.EitherOrder
	case i < k:
		return rules.Before
	}
	return rules.After
}
