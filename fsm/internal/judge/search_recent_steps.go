package judge

import (
	"slices"
	"sort"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// recentSteps has the last requests of an instance that can be judged again, in their order. It tells whose order is proved, and whose
// order matters. Steps are its indexes. It is valid until the judge makes the next one.
type recentSteps struct {
	version   *SpecVersionState
	in        *Instance
	level     uint32
	tolerance orderTolerance
	steps     []recentStep
	// races counts the steps whose order with the step before them is not proved. Without such a step, the whole order is.
	races int
	// hasDerived is set if another order could change what a step is.
	hasDerived bool
	// isCut is set if the steps before the first one may be movable too.
	isCut bool
}

type recentStep struct {
	*Step
	when timeline.Step
	// rank is that of its bridge, if it has one.
	rank, impliedSeq uint64
	// replica is a hash of its name. Like contacts, it is filled in when it is needed.
	replica  uint64
	contacts rules.StateAccesses
}

// maxCalmRaces is the most races among the recent steps of an instance that is not busy.
const maxCalmRaces = 16

// newRecentSteps returns the last MaxReplayed steps, or more if that takes in a place.
func newRecentSteps(s *Judge, version *SpecVersionState, in *Instance, from uint64) recentSteps {
	r := recentSteps{version: version, in: in, level: s.Entry.Level, tolerance: s.OrderTolerance(version, in)}
	h := &in.History
	first := max(min(from, in.Seq-min(in.Seq, MaxReplayed)), 2)
	all := slices.Grow(s.recentBuffer[:0], int(in.Seq+1-min(first, in.Seq+1)))[:in.Seq+1-min(first, in.Seq+1)]
	clear(all)
	for seq, missing := in.Seq, len(all); missing > 0 && !in.isFixed(seq) && h.At(seq).RankOffset != unranked; seq-- {
		if rank := h.Rank(seq); rank >= first {
			all[rank-first] = recentStep{Step: h.At(seq), when: h.At(seq).TimelineStep(seq, version.AgeLimits.Tolerance), rank: rank}
			missing--
		}
	}
	s.recentBuffer, r.steps = all, all[:0]
	r.isCut = first > 2
	var implied uint64
	for _, st := range all {
		switch {
		case st.Step == nil: // a step that cannot be judged again, so that no step before it can
			r.steps = r.steps[:0]
			r.isCut = false
		case st.belongsToNext(r.level):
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

func (r *recentSteps) isBusy() bool { return r.races > maxCalmRaces }

// index returns the step with a sequence number, or -1.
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

// firstFrom returns the first step at a place or after it.
func (r *recentSteps) firstFrom(rank uint64) int {
	return sort.Search(len(r.steps), func(i int) bool { return r.steps[i].rank >= rank })
}

// unordered reports whether nothing proves the order of two steps.
func (r *recentSteps) unordered(i, k int) bool {
	a, b := &r.steps[i], &r.steps[k]
	if b.when.Time < a.when.Time {
		a, b = b, a
	}
	mayBeInDoubt := a.when.Near(&b.when) && (a.when.Uncertainty > 0 || a.when.Seq > b.when.Seq || a.HasFlag(ReportedTwice) || b.HasFlag(ReportedTwice))
	isClose := a.hasCloseTime(b.Step, r.tolerance) && !r.haveOneProcess(a, b) || a.mayBeSkewed(b.Step, r.tolerance)
	if !isClose && !mayBeInDoubt {
		return false
	}
	overtaken := r.in.compareArrivals(a.when.Seq, b.when.Seq) > 0
	if a.when.Follows(&b.when, overtaken) || b.when.Follows(&a.when, !overtaken) {
		return false
	}
	return isClose || a.when.OrderUncertain(&b.when, overtaken, a.when.Uncertainty > 0 && r.haveOneProcess(a, b))
}

// haveOneProcess is Step.hasProcessOf. It reads each stamp once, as long as the replicas differ.
func (r *recentSteps) haveOneProcess(a, b *recentStep) bool {
	for _, st := range [...]*recentStep{a, b} {
		if st.replica == 0 {
			st.replica = xxhash.Sum64String(st.Stamp.Fields().Replica)
		}
	}
	return a.replica == b.replica && a.hasProcessOf(b.Step, r.tolerance)
}

// maySwap is unordered, but also for the steps of one transaction.
func (r *recentSteps) maySwap(i, k int) bool {
	return r.steps[i].sameTransaction(r.steps[k].Step) || r.unordered(i, k)
}

// firstRival returns the first step that may change places with a step, or else that step itself.
func (r *recentSteps) firstRival(i int) int {
	for k := 0; k < i && r.races > 0; k++ {
		if r.maySwap(k, i) {
			return k
		}
	}
	return i
}

// mayLackRivals reports whether a step may change places with one that is too early to be among the recent steps.
func (r *recentSteps) mayLackRivals(i int) bool {
	return r.isCut && r.steps[r.firstRival(i)].hasTimeOf(r.steps[0].Step, r.tolerance)
}

// inOneOrder reports whether the order of the steps for which a condition holds is proved.
func (r *recentSteps) inOneOrder(counts func(i int) bool) bool {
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

// moves reports whether a step may change the state, at its place or at another one.
func (r *recentSteps) moves(i int) bool {
	st, table := r.steps[i].Step, r.version.versionForStep(r.in, r.steps[i].Step).Table()
	if st.isDerived() || st.T.From != st.T.To || st.HasFlag(NamedState) || table.Moves(st.T.Action) {
		return true
	}
	return len(r.version.Definition.GetParts()) > 0 && !table.OnlyStays(st.T.Action)
}

func (r *recentSteps) contactsOf(i int) rules.StateAccesses {
	st := &r.steps[i]
	if st.contacts == nil {
		var seen rules.Step
		r.Load(i, &seen)
		st.contacts = append(rules.StateAccesses{}, r.version.RuleSet.AccessesOf(&seen)...)
	}
	return st.contacts
}

// besideMissingSteps reports whether missing steps may lie among the steps. The order of any two steps can matter then.
func (r *recentSteps) besideMissingSteps() bool {
	if len(r.in.Missing) == 0 || len(r.steps) == 0 {
		return false
	}
	return len(r.in.Missing.After(r.steps[0].when.NotAfter)) > 0 || len(r.in.Possible.GetStates()) > 0
}

// Len implements rules.RecentSteps.
func (r *recentSteps) Len() int { return len(r.steps) }

// Load implements rules.RecentSteps.
func (r *recentSteps) Load(i int, seen *rules.Step) {
	st := &r.steps[i]
	seen.Seq, seen.Action, seen.To, seen.Data = st.when.Seq, st.T.Action, st.T.To, st.Data
	seen.EventTime, seen.Arrived, seen.ID, seen.Meta = st.EventTime, st.arrived(), r.in.ID, r.in.Meta
	seen.HeedsLeftOut = r.level >= feature.LeftOut
	if st.Kind == StepSetAside {
		seen.Action, seen.Data = rules.NoAction, ""
	}
}

// RelativeOrder implements rules.RecentSteps.
func (r *recentSteps) RelativeOrder(i, k int) rules.RelativeOrder {
	switch {
	case r.maySwap(i, k):
		return rules.EitherOrder
	case i < k:
		return rules.Before
	}
	return rules.After
}
