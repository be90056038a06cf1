package judge

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// OrderState is the part of an instance that gives late steps their place.
type OrderState struct {
	// Behind is the sequence number of the instance, less that of the step that happened last.
	Behind uint64
	// OrderUnknown is set while the instance follows the order of arrival, against the times.
	OrderUnknown bool
	// Saved has the oldest state first. It is replaced, never changed.
	Saved []*statev1.SavedState
	// Possible is what the missing steps may have done so far, or nil. It is replaced, never changed.
	Possible *statev1.Possibilities
	// ExactSince is when a migration has made the event times exact, or 0. The steps until then stay approximate.
	ExactSince int64
	Credit     SearchCredit
}

// Latest returns the sequence number of the step that happened last, which has led to the state of the instance.
func (in *Instance) Latest() uint64 { return in.Seq - in.Behind }

// Record returns nil for the zero value.
func (o *OrderState) Record() *statev1.OrderRecord {
	inOrder := o.Behind == 0 && !o.OrderUnknown && o.ExactSince == 0 && o.Credit == SearchCredit{}
	if inOrder && len(o.Saved) == 0 && o.Possible == nil {
		return nil
	}
	return &statev1.OrderRecord{
		Behind: o.Behind, Unknown: o.OrderUnknown, Saved: o.Saved, Possible: o.Possible, ExactSince: o.ExactSince,
		SearchesPaidAt: o.Credit.PaidAt, SearchesInPause: o.Credit.InPause,
	}
}

// OvertakenSteps says which steps of a history a new step comes before.
type OvertakenSteps struct {
	// Lowest is the lowest sequence number among those steps and the ones after them; 0 if the new step happened last.
	Lowest uint64
	// Rank is the first place that one of those steps has.
	Rank uint64
	// NotAfter is the highest timeline.Step.NotAfter among those steps.
	NotAfter int64
	// Newest is the flag for the new step.
	Newest bool
	// Suspect is set if the new step claims to be older than the beginning, or than a step without an event time. Its clock may be
	// wrong by any amount then.
	Suspect bool
}

// StepsOvertakenBy walks back from the latest step. For a step in order, it usually looks at that one alone. If afterAdoption is set, an
// adoption stays first like any other beginning.
func (in *Instance) StepsOvertakenBy(next *timeline.Step, req *StepRequest, tolerance int64, afterAdoption bool, level uint32) (r OvertakenSteps) {
	h, lowest := &in.History, next.Seq
	r.Newest = len(req.Missing) == 0
	for seq, n := in.Latest(), 0; h.Has(seq) && n < r.limit(level); seq, n = h.Before(seq), n+1 {
		st := h.At(seq)
		begins, untimed := seq == 1 && (st.Kind != StepAdopted || afterAdoption), st.Happened() == 0 && !st.HasFlag(Movable)
		if (begins || untimed) && r.Lowest != 0 && !st.HasFlag(GuessedBeginning) {
			r.Suspect = r.Suspect || st.TimelineStep(seq, 0).NotAfter > next.Time+tolerance
		}
		if begins { // nothing comes before the beginning
			break
		}
		lowest = min(lowest, seq)
		if untimed || st.belongsToNext(level) {
			continue
		}
		old := st.TimelineStep(seq, tolerance)
		earlier := old.Time <= next.Time
		if next.Follows(&old, true) {
			takenAtEnd := !st.HasFlag(Movable) && !st.HasFlag(NewestSoFar)
			if takenAtEnd && level >= feature.OneStep { // the steps before it may have happened later
				continue
			}
			r.Newest = r.Newest && earlier && st.HasFlag(NewestSoFar)
			break
		}
		if !earlier || old.Follows(next, false) || st.waitedFor(req.ID) {
			r.Lowest, r.Rank = lowest, h.Rank(seq)
			r.NotAfter, r.Newest = max(r.NotAfter, old.NotAfter), false
		} else if st.HasFlag(NewestSoFar) && !req.Overtaken && !next.OnlyByVersion {
			break
		}
		if next.OnlyByVersion && old.Follows(next, false) { // no tolerance explains a higher version
			r.NotAfter = machine.MaxTime
		}
		r.Newest = r.Newest && len(st.Extra.GetMissingCauses()) == 0
	}
	return r
}

// limit bounds the steps that StepsOvertakenBy looks at. A step that passes as many has no saved state in reach.
func (r *OvertakenSteps) limit(level uint32) int {
	if r.Lowest == 0 || level < feature.Overlap {
		return MaxReplayed
	}
	return MaxPassed + 1
}

// An adoption stands for all that happened before it, so a step from that time has no place. But another sender may still bring the
// beginning, which replaces the adoption. Such a step is held until then. Without the step, the beginning would make the others look wrong.

// GuessedAdoption returns the first step of an instance if that is an adoption which a beginning can replace, and else nil.
func (in *Instance) GuessedAdoption() *Step {
	if in == nil || !in.Adopted || !in.History.Has(1) {
		return nil
	}
	if first := in.History.At(1); first.Kind == StepAdopted && first.HasFlag(GuessedBeginning) && !first.HasFlag(ReplayBarrier) {
		return first
	}
	return nil
}

// LastWithEvidence returns the step with evidence that has arrived last, or nil if there is none within reach.
func (in *Instance) LastWithEvidence() *Step {
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		if st := in.History.At(seq); st.Flags != 0 {
			return st
		}
	}
	return nil
}

// UntimedAfter reports whether an untimed step has arrived after a time. A step with that time may have happened before it, which
// changes the previous values of both.
func (in *Instance) UntimedAfter(at int64) bool {
	h := &in.History
	for seq := in.Seq; seq > 1 && h.Has(seq) && in.Seq-seq < MaxReplayed && h.At(seq).Time > at; seq-- {
		if h.At(seq).Untimed() {
			return true
		}
	}
	return false
}

// MaxClose bounds the search for close steps, from the step that arrived last.
const MaxClose = 16

// closeTo yields the recent steps up to seq that are close to a step, with their sequence numbers, the newest first.
func (in *Instance) closeTo(next *Step, seq uint64, c orderTolerance) iter.Seq2[*Step, uint64] {
	return func(yield func(*Step, uint64) bool) {
		for n := seq; n > 1 && in.History.Has(n) && seq-n < MaxClose; n-- {
			if st := in.History.At(n); st.IsCloseTo(next, c) && !yield(st, n) {
				return
			}
		}
	}
}

// A step that was missing may still come. It takes the place of its mark, and what the mark has excused is judged again.

// ArrivedMissingStep is the mark for a step that has come after all.
type ArrivedMissingStep struct {
	// Index is that in Instance.Missing.
	Index int
	// First is the lowest sequence number among the steps that may follow the mark. followed is set if there are such steps.
	First    uint64
	Followed bool
	// Excused is set if the marks of the instance have excused a finding.
	Excused bool
	// Late is set if the step happened before the latest one.
	Late bool
}

// DraftWithout returns a copy of an instance that lacks a mark, which may be nil.
func (in *Instance) DraftWithout(missingStep *ArrivedMissingStep) *Instance {
	draft := *in
	if missingStep != nil {
		draft.Missing = in.Missing.Without(missingStep.Index)
	}
	return &draft
}

// AddUnjudged adds a step to a draft, for a replay to judge.
func (in *Instance) AddUnjudged(st Step, limit int) {
	in.Seq++
	in.Behind++
	in.History.Append(st, max(limit, int(in.Behind)+1))
}

// ResolveCause tells the steps from first on that have waited in vain for a request that it has come, as the step cause.
func (in *Instance) ResolveCause(id string, cause, first uint64) {
	for seq := first; seq < cause; seq++ {
		if in.History.Has(seq) && in.History.At(seq).waitedFor(id) {
			st := *in.History.At(seq)
			extra := st.EditExtra()
			extra.MissingCauses, extra.Causes = WithoutID(extra.MissingCauses, id), append(extra.Causes, cause)
			in.History.Set(seq, st)
		}
	}
}

func WithoutID(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}

// FirstRankFrom returns the first place that a step from seq on has.
func (in *Instance) FirstRankFrom(seq uint64) uint64 {
	first := seq
	for n := max(seq, in.History.First); n <= in.Seq; n++ {
		first = min(first, in.History.Rank(n))
	}
	return first
}

// firstRankOfTransaction returns the first place in the transaction of the latest step.
func (in *Instance) firstRankOfTransaction() uint64 {
	h := &in.History
	last, first := h.At(in.Latest()), in.Seq
	for seq := in.Latest(); h.Has(seq) && in.Seq-first < MaxReplayed && last.sameTransaction(h.At(seq)); seq = h.Before(seq) {
		first = h.Rank(seq)
	}
	return first
}

// firstThatMayBeMet returns the first step that had missed a deadline in another order, if the step that arrived last is in time for
// that deadline. The deadline may have been all that spoke against the other order. Without such a step, it returns the last one.
func (in *Instance) firstThatMayBeMet() uint64 {
	h, first := &in.History, in.Seq
	happened := time.Unix(0, h.At(in.Seq).TimelineStep(0, 0).Time)
	inTime := func(f *typesv1.Finding) bool {
		byOrder := f.Revised || f.Withdrawn && in.OrderUnknown
		return byOrder && f.Deadline != nil && !happened.After(f.Deadline.AsTime())
	}
	oldest := h.FirstWith(FeatureFault, MaxReplayed)
	for seq := in.Seq - 1; seq >= oldest; seq-- {
		st := h.At(seq)
		if !st.Passable() {
			break
		}
		if slices.ContainsFunc(st.Findings.List(), inTime) {
			first = seq
		}
	}
	return first
}

// requestsAfter returns the requests whose steps come after a saved state, in the order of their places.
func (in *Instance) requestsAfter(base *statev1.SavedState, level uint32) []historyRequest {
	events := make([]historyRequest, in.Seq-base.Seq)
	for seq := range in.stepsAfter(base) {
		events[in.History.Rank(seq)-base.Seq-1].seq = seq
	}
	var implied uint64
	list := events[:0]
	for _, e := range events {
		if in.History.At(e.seq).belongsToNext(level) {
			implied = e.seq
			continue
		}
		list = append(list, historyRequest{e.seq, implied})
		implied = 0
	}
	return list
}

// compareArrivals orders two steps by their arrival. A step that two have told of counts from when its source did.
func (in *Instance) compareArrivals(a, b uint64) int {
	x, y := in.History.At(a), in.History.At(b)
	joinedA, joinedB := x.Extra.GetJoinedAfter(), y.Extra.GetJoinedAfter()
	switch c := cmp.Compare(max(a, joinedA), max(b, joinedB)); {
	case a == 1 || b == 1:
		return cmp.Compare(a, b)
	case c != 0:
		return c
	case joinedA != joinedB:
		return cmp.Compare(joinedA, joinedB)
	}
	return cmp.Or(cmp.Compare(x.Happened(), y.Happened()), cmp.Compare(a, b))
}

// progressAt returns that of a saved state. It looks back to a step that has the latest time so far.
func (in *Instance) progressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highest: base.Seq, latest: math.MinInt64, complete: true}, &in.History
	for seq, n := base.LastSeq, 0; h.Has(seq) && n < MaxReplayed; seq, n = h.Before(seq), n+1 {
		st := h.At(seq)
		if seq > 1 && (st.Happened() != 0 || st.HasFlag(Movable)) { // as in StepsOvertakenBy
			at.latest = max(at.latest, st.TimelineStep(0, 0).Time)
		}
		at.complete = len(st.Extra.GetMissingCauses()) == 0
		if st.HasFlag(NewestSoFar) || !at.complete {
			break
		}
	}
	return at
}

// hasUnrankedBefore reports whether a replay has yet to come to a step that is kept back from before a time. A replay from a state that
// is saved then would not see that the order is unknown.
func (in *Instance) hasUnrankedBefore(keptBack []uint64, before int64) bool {
	return slices.ContainsFunc(keptBack, func(seq uint64) bool {
		st := in.History.At(seq)
		return st.RankOffset == unranked && st.TimelineStep(0, 0).Time < before
	})
}

// setAside gives a place to a step of a replay that did not happen.
func (in *Instance) setAside(seq, rank uint64, st Step) {
	t := *st.T
	if !st.isImplied() {
		t = model.Transition{From: in.State, Action: t.Action, To: in.State}
	}
	in.History.Set(seq, Step{
		T: &t, Time: st.Time, StepInput: st.StepInput, OrderEvidence: st.OrderEvidence, RankOffset: int16(rank - seq), Kind: StepSetAside, Verdict: typesv1.Verdict_VERDICT_OK,
	})
}

// storedFinding returns the finding that the history has for a fault, or nil.
func (in *Instance) storedFinding(what faultKey) *typesv1.Finding {
	if !in.History.Has(what.seq) {
		return nil
	}
	for _, f := range in.History.At(what.seq).Findings.List() {
		if faultOf(f) == what {
			return f
		}
	}
	return nil
}

// ReportedOverdue reports whether an instance still waits for a step whose deadline or timeout was reported.
func (in *Instance) ReportedOverdue() bool {
	return in.TimedOut != 0 && in.TimedOut == in.Latest() || AnyOverdue(in.Rules)
}

// hasUndecided reports whether a search has given up about a fault of an instance.
func (in *Instance) hasUndecided(f faultKey) bool {
	return in.History.Has(f.seq) && in.History.At(f.seq).isUndecided(f)
}

// hasUndecidedBefore reports whether one of the last steps in a saved state has an undecided fault.
func (in *Instance) hasUndecidedBefore(base *statev1.SavedState) bool {
	h := &in.History
	for seq := max(base.Seq-min(base.Seq, maxProofReach*2), h.First); seq <= in.Seq; seq++ {
		if len(h.At(seq).Extra.GetUndecided()) > 0 && !h.comesAfter(base, seq) {
			return true
		}
	}
	return false
}
