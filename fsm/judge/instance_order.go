package judge

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StepReorderingState is the part of an instance that lets a late step get its rank, and that records what is unproved about the history.
// The zero value describes a short instance whose steps have all arrived in order.
//
// The step Instance.Seq - Behind always has the highest rank, and has led to the state of the instance. If an order begins, then pack
// arrives, and then an earlier pay, Seq is 3 and Behind is 1: the latest step is pack, with seq 2.
type StepReorderingState struct {
	// Behind is the sequence number of the step that arrived last, less that of the step that happened last.
	Behind uint64
	// OrderUnknown is set while a fault of the instance is excused only because the order of its steps is not proved: a step was ranked
	// later than its time says to avoid the fault, a search for another order ran out of budget, or clock skew may explain a missed
	// deadline.
	OrderUnknown bool
	// Saved has the states from which a replay can begin, the oldest first. It is replaced, never changed.
	Saved []*statev1.SavedState
	// Possible has the possible deviations, and what missing steps may have done so far. It may be nil, and is replaced, never changed.
	Possible *statev1.Possibilities
	// ExactSince is when the instance was migrated to a version which declares that event times are exact, so that even close times prove
	// an order, or 0. The times of earlier steps stay approximate.
	ExactSince int64
	// Credit is the work that the instance may still spend on searches for another order.
	Credit SearchCredit
}

// Latest returns the sequence number of the step that happened last, which has led to the state of the instance.
func (in *Instance) Latest() uint64 { return in.Seq - in.Behind }

// LatestTime returns the time by which the latest step is ranked, or 0 if the history has no step.
func (in *Instance) LatestTime() int64 {
	if !in.History.Has(in.Latest()) {
		return 0
	}
	return in.History.At(in.Latest()).rankedAt()
}

// Record returns what the instance keeps about the order of its steps as the message in which that is stored, or nil if o is the zero
// value.
func (o *StepReorderingState) Record() *statev1.OrderRecord {
	inOrder := o.Behind == 0 && !o.OrderUnknown && o.ExactSince == 0 && o.Credit == SearchCredit{}
	if inOrder && len(o.Saved) == 0 && o.Possible == nil {
		return nil
	}
	return &statev1.OrderRecord{
		Behind: o.Behind, Unknown: o.OrderUnknown, Saved: o.Saved, Possible: o.Possible, ExactSince: o.ExactSince,
		SearchesPaidAt: o.Credit.FullAt, SearchesInPause: o.Credit.DueInPause,
	}
}

// OvertakenSteps describes the stored steps that a new step must be ranked before, since they happened later. If "pack, at 10:02" is stored
// with seq 2 and rank 2, and "pay, at 10:01" arrives, both LowestSeq and Rank are 2.
type OvertakenSteps struct {
	// LowestSeq is the lowest sequence number among the stored steps that the new step goes before. It is 0 if the new step happened last.
	LowestSeq uint64
	// Rank is the lowest rank among the stored steps that happened after the new step. The history changes from that rank on.
	Rank uint64
	// NotAfter is the time by which all the stored steps that the new step goes before had happened. Each counts with its own time, or with
	// its arrival if that was earlier.
	NotAfter int64
	// IsNewest is set if no stored step has a later time than the new step, and neither it nor they have waited in vain for a cause. The
	// new step then gets the flag NewestSoFar, at which later scans for overtaken steps can stop.
	IsNewest bool
	// ClockSuspect is set if the new step claims to be older than the beginning, or than a step without an event time. Its clock may be
	// wrong by any amount then.
	ClockSuspect bool
}

// StepsOvertakenBy finds the stored steps that happened after a new step, which has the evidence next and the request req. It scans back
// from the latest step, and for a step in order usually looks at that one alone. Nothing goes before the beginning. An adoption can be
// overtaken, unless afterAdoption is set.
func (in *Instance) StepsOvertakenBy(next *timeline.Step, req *StepRequest, tolerance int64, afterAdoption bool, level uint32) (r OvertakenSteps) {
	h, lowest := &in.History, next.Seq
	r.IsNewest = len(req.MissingCauses) == 0
	numbered := next.OnlyByVersion || next.Place.Log != 0
	for seq, n := in.Latest(), 0; h.Has(seq) && n < r.scanLimit(level); seq, n = h.Before(seq), n+1 {
		st := h.At(seq)
		begins, untimed := seq == 1 && (st.Kind != StepAdopted || afterAdoption), st.Happened() == 0 && !st.HasFlag(Movable)
		if (begins || untimed) && r.LowestSeq != 0 && !st.HasFlag(GuessedBeginning) {
			r.ClockSuspect = r.ClockSuspect || st.TimelineStep(seq, 0).NotAfter > next.Time+tolerance
		}
		if begins { // nothing comes before the beginning
			break
		}
		lowest = min(lowest, seq)
		if untimed || st.isImpliedByNext(level) {
			continue
		}
		old := st.TimelineStep(seq, tolerance)
		earlier := old.Time <= next.Time
		if next.Follows(&old, true) {
			takenAtEnd := !st.HasFlag(Movable) && !st.HasFlag(NewestSoFar)
			if takenAtEnd && level >= feature.OneStep { // the steps before it may have happened later
				continue
			}
			r.IsNewest = r.IsNewest && earlier && st.HasFlag(NewestSoFar)
			break
		}
		if !earlier || old.Follows(next, false) || st.waitedFor(req.ID) {
			r.LowestSeq, r.Rank = lowest, h.Rank(seq)
			r.NotAfter, r.IsNewest = max(r.NotAfter, old.NotAfter), false
		} else if st.HasFlag(NewestSoFar) && !req.Overtaken && !numbered {
			break
		}
		if numbered && old.Follows(next, false) { // no tolerance explains a higher version or place
			r.NotAfter = machine.MaxTime
		}
		r.IsNewest = r.IsNewest && len(st.Extra.GetMissingCauses()) == 0
	}
	if level >= feature.RepeatedStates && req.HasFlag(FromSource) {
		r.addRepeats(in, next.Time)
	}
	return r
}

// addRepeats adds the records that stand just before the overtaken steps, or at the end of the history, and have only repeated a state
// (StepSetAside), if they happened after a time. A new step from that time may make steps of them.
func (r *OvertakenSteps) addRepeats(in *Instance, at int64) {
	h := &in.History
	for rank := cmp.Or(r.Rank, in.Seq+1) - 1; rank > 1; rank-- {
		seq := h.seqAtRank(rank)
		if seq == 0 || h.At(seq).Kind != StepSetAside {
			return
		}
		if st := h.At(seq); st.Source == 0 && !st.isImplied() && st.Happened() > at {
			r.LowestSeq, r.Rank = min(cmp.Or(r.LowestSeq, seq), seq), rank
			r.NotAfter, r.IsNewest = max(r.NotAfter, st.TimelineStep(seq, 0).NotAfter), false
		}
	}
}

// scanLimit returns how many stored steps the backward scan for the rank of a new step may look at. The limit is higher once the step is
// known to be late. A step that belongs even further back cannot get its rank, since no replay can begin that early.
func (r *OvertakenSteps) scanLimit(level uint32) int {
	if r.LowestSeq == 0 || level < feature.Overlap {
		return MaxReplayed
	}
	return MaxReplayedInBurst + 1
}

// GuessedAdoption returns the first step of the instance if that is an adoption which a true beginning can still replace, and else nil. in
// may be nil.
//
// An adoption stands for all that happened before it, so a step from that time can get no rank. But another sender may still report the
// true beginning, and the shard holds such a step until then. If the step were dropped, the later steps would look wrong once the beginning
// has replaced the adoption.
func (in *Instance) GuessedAdoption() *Step {
	if in == nil || !in.Adopted || !in.History.Has(1) {
		return nil
	}
	if first := in.History.At(1); first.Kind == StepAdopted && first.HasFlag(GuessedBeginning) && !first.HasFlag(ReplayBarrier) {
		return first
	}
	return nil
}

// LastWithEvidence returns the most recently arrived step that has order evidence, or nil if none of the last MaxReplayed steps has any.
func (in *Instance) LastWithEvidence() *Step {
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		if st := in.History.At(seq); st.Flags != 0 {
			return st
		}
	}
	return nil
}

// UntimedAfter reports whether a recent step that has no event time or other order evidence was stored after the time at. A new step with
// the event time at may have happened before that step, which would change the previous values that rules read for both.
func (in *Instance) UntimedAfter(at int64) bool {
	h := &in.History
	for seq := in.Seq; seq > 1 && h.Has(seq) && in.Seq-seq < MaxReplayed && h.At(seq).Time > at; seq-- {
		if h.At(seq).Untimed() {
			return true
		}
	}
	return false
}

// MaxCloseSteps bounds the work of finding the steps that race with a given one, so that their order is not proved: only this many steps
// are compared with it, going back in the order of arrival.
const MaxCloseSteps = 16

// stepsCloseTo yields the stored steps that are close to next, with their sequence numbers. It goes back from seq through at most
// MaxCloseSteps steps, and leaves out the beginning.
func (in *Instance) stepsCloseTo(next *Step, seq uint64, c closeStepCriteria) iter.Seq2[*Step, uint64] {
	return func(yield func(*Step, uint64) bool) {
		for n := seq; n > 1 && in.History.Has(n) && seq-n < MaxCloseSteps; n-- {
			if st := in.History.At(n); st.IsCloseTo(next, c) && !yield(st, n) {
				return
			}
		}
	}
}

// ArrivedMissingStep describes the entry of a missing step whose request has arrived after all. The step replaces the entry, and the faults
// that the entry has excused are judged again.
type ArrivedMissingStep struct {
	// Index is the index of the missing step's entry in the instance's list of missing steps (Instance.Missing).
	Index int
	// FirstFollowing is the lowest sequence number among the stored steps that may have happened after the missing step. Followed is set if
	// there are such steps.
	FirstFollowing uint64
	Followed       bool
	// Excused is set if any missing step of the instance has excused a fault.
	Excused bool
	// Late is set if the step that was missing happened before the latest stored step, so that it does not go to the end of the history.
	Late bool
}

// DraftWithout returns a draft (a shallow copy) of the instance without the entry of a missing step that has arrived after all. If
// missingStep is nil, the draft keeps all entries.
func (in *Instance) DraftWithout(missingStep *ArrivedMissingStep) *Instance {
	draft := *in
	if missingStep != nil {
		draft.Missing = in.Missing.Without(missingStep.Index)
	}
	return &draft
}

// AddUnjudged appends a step to the history of a draft without judging it; a replay must do that. The step gets the next sequence number,
// and the latest step stays the same. The history is cut to limit steps, but keeps the latest step.
func (in *Instance) AddUnjudged(st Step, limit int) {
	in.Seq++
	in.Behind++
	in.History.Append(st, max(limit, int(in.Behind)+1))
}

// ResolveCause records that the request with the given id, which stored steps have named as their cause, has arrived at last. The parameter
// cause is the sequence number that it got. Each step that was stored without this cause, from the sequence number first on, is linked to
// it.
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

// WithoutID returns a copy of a list of request ids that lacks id.
func WithoutID(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}

// FirstRankFrom returns the lowest rank among the steps with the sequence number seq or a higher one. The result is at most seq.
func (in *Instance) FirstRankFrom(seq uint64) uint64 {
	first := seq
	for n := max(seq, in.History.First); n <= in.Seq; n++ {
		first = min(first, in.History.Rank(n))
	}
	return first
}

// firstRankOfTransaction returns the rank at which the database transaction of the latest step begins. If that step belongs to no
// transaction, it returns the highest rank.
func (in *Instance) firstRankOfTransaction() uint64 {
	h := &in.History
	last, first := h.At(in.Latest()), in.Seq
	for seq := in.Latest(); h.Has(seq) && in.Seq-first < MaxReplayed && last.sameTransaction(h.At(seq)); seq = h.Before(seq) {
		first = h.Rank(seq)
	}
	return first
}

// firstWithMeetableDeadline finds how far back the order must be reconsidered because the step that arrived last may meet a deadline. It
// returns the sequence number of the first recent step whose deadline was missed in an order that was since given up, if the new step is in
// time for that deadline: the deadline may have been all that spoke against that order. Without such a step, it returns the sequence number
// of the new step.
func (in *Instance) firstWithMeetableDeadline() uint64 {
	h, first := &in.History, in.Seq
	happened := time.Unix(0, h.At(in.Seq).TimelineStep(0, 0).Time)
	inTime := func(f *typesv1.Finding) bool {
		byOrder := f.Revised || f.Withdrawn && in.OrderUnknown
		return byOrder && f.Deadline != nil && !happened.After(f.Deadline.AsTime())
	}
	oldest := h.ScanStartFor(PropertyFault, MaxReplayed)
	for seq := in.Seq - 1; seq >= oldest; seq-- {
		st := h.At(seq)
		if !st.Replayable() {
			break
		}
		if slices.ContainsFunc(st.Findings.List(), inTime) {
			first = seq
		}
	}
	return first
}

// requestsAfter returns the requests that a replay from the saved state base has to judge, sorted by the ranks of their steps.
func (in *Instance) requestsAfter(base *statev1.SavedState, level uint32) []ownAndImpliedSeq {
	requests := make([]ownAndImpliedSeq, in.Seq-base.Seq)
	for seq := range in.stepsAfter(base) {
		requests[in.History.Rank(seq)-base.Seq-1].seq = seq
	}
	var implied uint64
	list := requests[:0]
	for _, e := range requests {
		if in.History.At(e.seq).isImpliedByNext(level) {
			implied = e.seq
			continue
		}
		list = append(list, ownAndImpliedSeq{e.seq, implied})
		implied = 0
	}
	return list
}

// compareArrivals compares the steps with the sequence numbers a and b by their arrival, like cmp.Compare. If first a program and then a
// source have reported the same event, its step counts as having arrived with the source's record. The beginning always comes first.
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

// progressAt returns the values with which a replay begins at the saved state base: the rank so far, the latest time of a step so far, and
// whether these steps have all their causes. For the latest time it looks back to a step that is flagged as newer than all before it
// (NewestSoFar).
func (in *Instance) progressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highestSeq: base.Seq, latestTime: math.MinInt64, hasAllCauses: true}, &in.History
	for seq, n := base.LastSeq, 0; h.Has(seq) && n < MaxReplayed; seq, n = h.Before(seq), n+1 {
		st := h.At(seq)
		if seq > 1 && (st.Happened() != 0 || st.HasFlag(Movable)) { // skip the beginning, and steps without a time
			at.latestTime = max(at.latestTime, st.TimelineStep(0, 0).Time)
		}
		at.hasAllCauses = len(st.Extra.GetMissingCauses()) == 0
		if st.HasFlag(NewestSoFar) || !at.hasAllCauses {
			break
		}
	}
	return at
}

// hasUnrankedBefore reports whether a replay has yet to judge a step that is dated before the given time. It looks at the steps in
// postponed, which a search has ranked later than their times say. A state that is saved at such a point lies between two swapped steps,
// and a replay from it would not see that their order is not proved.
func (in *Instance) hasUnrankedBefore(postponed []uint64, before int64) bool {
	return slices.ContainsFunc(postponed, func(seq uint64) bool {
		st := in.History.At(seq)
		return st.RankOffset == unranked && st.TimelineStep(0, 0).Time < before
	})
}

// setAside stores st, the step seq of a replay, at a rank at which it turns out to be no step, as when its record only names the state that
// the instance is in. The step stays in the history with the kind StepSetAside, and changes nothing.
func (in *Instance) setAside(seq, rank uint64, st Step) {
	t := *st.T
	if !st.isImplied() {
		t = model.Transition{From: in.State, Action: t.Action, To: in.State}
	}
	in.History.Set(seq, Step{
		T: &t, Time: st.Time, StepPayload: st.StepPayload, OrderEvidence: st.OrderEvidence,
		RankOffset: int16(rank - seq), Kind: StepSetAside, Verdict: typesv1.Verdict_VERDICT_OK,
	})
}

// hasUndecided reports whether a search for another order ran out of budget before it could prove or avoid the fault f of the instance.
func (in *Instance) hasUndecided(f faultKey) bool {
	return in.History.Has(f.seq) && in.History.At(f.seq).isUndecided(f)
}

// hasUndecidedBefore reports whether one of the steps shortly before the saved state base has a fault that a search for another order could
// neither prove nor avoid within its budget.
func (in *Instance) hasUndecidedBefore(base *statev1.SavedState) bool {
	h := &in.History
	for seq := max(base.Seq-min(base.Seq, maxProofReach*2), h.First); seq <= in.Seq; seq++ {
		if len(h.At(seq).Extra.GetUndecided()) > 0 && !h.comesAfter(base, seq) {
			return true
		}
	}
	return false
}
