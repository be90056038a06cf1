package fsm

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func withoutID(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}

// An adoption stands for all that happened before it, so a step from that time has no place. But another sender may still bring the
// beginning, which replaces the adoption. Such a step is held until then. Without the step, the beginning would make the others look wrong.

// guessedAdoption returns the first step of an instance if that is an adoption which a beginning can replace, and else nil.
func (in *instance) guessedAdoption() *step {
	if in == nil || !in.adopted || !in.history.has(1) {
		return nil
	}
	if first := in.history.at(1); first.kind == stepAdopted && first.hasFlag(guessedBeginning) && !first.hasFlag(replayBarrier) {
		return first
	}
	return nil
}

// earnedCredit returns the work that an instance has earned in its life.
func (in *instance) earnedCredit(now int64) uint64 {
	return in.seq*earnedPerStep + uint64(max(now-in.createdAt, 0)/earnedEvery)
}

// spentCredit returns how much of its savings an instance lacks. A restore that has set the time back cancels the debt.
func (in *instance) spentCredit(now int64) uint64 {
	debt := in.credit.paidAt - min(in.credit.paidAt, in.earnedCredit(now))
	if debt > maxSearchCredit {
		return 0
	}
	return debt
}

func (in *instance) searchBudget(c revisionCause, now int64) searchBudget {
	switch left := maxSearchCredit - int(in.spentCredit(now)); {
	case c.ofPause:
		return searchBudget{short: shortWork, long: pauseWork, aged: pauseWork}
	case left >= maxSearchCredit/2:
		return searchBudget{short: shortWork, long: longWork, aged: longWork}
	case left >= longWork:
		return searchBudget{short: freeWork, aged: longWork}
	case c.ofTimer:
		return searchBudget{}
	}
	return searchBudget{short: freeWork}
}

// creditAfter returns the savings of an instance after some work.
func (in *instance) creditAfter(work int, now int64) searchCredit {
	after := in.credit
	if work > 0 {
		after.paidAt = in.earnedCredit(now) + min(in.spentCredit(now)+uint64(work), maxSearchCredit)
	}
	return after
}

// pauseEnds returns when the search in a pause is due, if one is.
func (in *instance) pauseEnds() (at int64, due bool) {
	return in.updatedAt() + searchPause, in.credit.inPause
}

// maxClose bounds the search for close steps, from the step that arrived last.
const maxClose = 16

// closeTo yields the recent steps up to seq that are close to a step, with their sequence numbers, the newest first.
func (in *instance) closeTo(next *step, seq uint64, c orderTolerance) iter.Seq2[*step, uint64] {
	return func(yield func(*step, uint64) bool) {
		for n := seq; n > 1 && in.history.has(n) && seq-n < maxClose; n-- {
			if st := in.history.at(n); st.isCloseTo(next, c) && !yield(st, n) {
				return
			}
		}
	}
}

// resolveCause tells the steps from first on that have waited in vain for a request that it has come, as the step cause.
func (in *instance) resolveCause(id string, cause, first uint64) {
	for seq := first; seq < cause; seq++ {
		if in.history.has(seq) && in.history.at(seq).waitedFor(id) {
			st := *in.history.at(seq)
			extra := st.editExtra()
			extra.MissingCauses, extra.Causes = withoutID(extra.MissingCauses, id), append(extra.Causes, cause)
			in.history.set(seq, st)
		}
	}
}

// addUnjudged adds a step to a draft, for a replay to judge.
func (in *instance) addUnjudged(st step, limit int) {
	in.seq++
	in.behind++
	in.history.append(st, max(limit, int(in.behind)+1))
}

// overtakenSteps says which steps of a history a new step comes before.
type overtakenSteps struct {
	// lowest is the lowest sequence number among those steps and the ones after them; 0 if the new step happened last.
	lowest uint64
	// rank is the first place that one of those steps has.
	rank uint64
	// notAfter is the highest timeline.Step.NotAfter among those steps.
	notAfter int64
	// newest is the flag for the new step.
	newest bool
	// suspect is set if the new step claims to be older than the beginning, or than a step without an event time. Its clock may be
	// wrong by any amount then.
	suspect bool
}

// limit bounds the steps that stepsOvertakenBy looks at. A step that passes as many has no saved state in reach.
func (r *overtakenSteps) limit(level uint32) int {
	if r.lowest == 0 || level < feature.Overlap {
		return MaxReplayed
	}
	return maxPassed + 1
}

// stepsOvertakenBy walks back from the latest step. For a step in order, it usually looks at that one alone. If afterAdoption is set, an
// adoption stays first like any other beginning.
func (in *instance) stepsOvertakenBy(next *timeline.Step, req *stepRequest, tolerance int64, afterAdoption bool, level uint32) (r overtakenSteps) {
	h, lowest := &in.history, next.Seq
	r.newest = len(req.missing) == 0
	for seq, n := in.latest(), 0; h.has(seq) && n < r.limit(level); seq, n = h.before(seq), n+1 {
		st := h.at(seq)
		begins, untimed := seq == 1 && (st.kind != stepAdopted || afterAdoption), st.happened() == 0 && !st.hasFlag(movable)
		if (begins || untimed) && r.lowest != 0 && !st.hasFlag(guessedBeginning) {
			r.suspect = r.suspect || st.timelineStep(seq, 0).NotAfter > next.Time+tolerance
		}
		if begins { // nothing comes before the beginning
			break
		}
		lowest = min(lowest, seq)
		if untimed || st.belongsToNext(level) {
			continue
		}
		old := st.timelineStep(seq, tolerance)
		earlier := old.Time <= next.Time
		if next.Follows(&old, true) {
			takenAtEnd := !st.hasFlag(movable) && !st.hasFlag(newestSoFar)
			if takenAtEnd && level >= feature.OneStep { // the steps before it may have happened later
				continue
			}
			r.newest = r.newest && earlier && st.hasFlag(newestSoFar)
			break
		}
		if !earlier || old.Follows(next, false) || st.waitedFor(req.id) {
			r.lowest, r.rank = lowest, h.rank(seq)
			r.notAfter, r.newest = max(r.notAfter, old.NotAfter), false
		} else if st.hasFlag(newestSoFar) && !req.overtaken && !next.OnlyByVersion {
			break
		}
		if next.OnlyByVersion && old.Follows(next, false) { // no tolerance explains a higher version
			r.notAfter = maxTime
		}
		r.newest = r.newest && len(st.extra.GetMissingCauses()) == 0
	}
	return r
}

// firstRankFrom returns the first place that a step from seq on has.
func (in *instance) firstRankFrom(seq uint64) uint64 {
	first := seq
	for n := max(seq, in.history.first); n <= in.seq; n++ {
		first = min(first, in.history.rank(n))
	}
	return first
}

// firstRankOfTransaction returns the first place in the transaction of the latest step.
func (in *instance) firstRankOfTransaction() uint64 {
	h := &in.history
	last, first := h.at(in.latest()), in.seq
	for seq := in.latest(); h.has(seq) && in.seq-first < MaxReplayed && last.sameTransaction(h.at(seq)); seq = h.before(seq) {
		first = h.rank(seq)
	}
	return first
}

// firstThatMayBeMet returns the first step that had missed a deadline in another order, if the step that arrived last is in time for
// that deadline. The deadline may have been all that spoke against the other order. Without such a step, it returns the last one.
func (in *instance) firstThatMayBeMet() uint64 {
	h, first := &in.history, in.seq
	happened := time.Unix(0, h.at(in.seq).timelineStep(0, 0).Time)
	inTime := func(f *typesv1.Finding) bool {
		byOrder := f.Revised || f.Withdrawn && in.orderUnknown
		return byOrder && f.Deadline != nil && !happened.After(f.Deadline.AsTime())
	}
	oldest := h.firstWith(featureFault, MaxReplayed)
	for seq := in.seq - 1; seq >= oldest; seq-- {
		st := h.at(seq)
		if !st.passable() {
			break
		}
		if slices.ContainsFunc(st.findings.List(), inTime) {
			first = seq
		}
	}
	return first
}

// requestsAfter returns the requests whose steps come after a saved state, in the order of their places.
func (in *instance) requestsAfter(base *statev1.SavedState, level uint32) []historyRequest {
	events := make([]historyRequest, in.seq-base.Seq)
	for seq := range in.stepsAfter(base) {
		events[in.history.rank(seq)-base.Seq-1].seq = seq
	}
	var implied uint64
	list := events[:0]
	for _, e := range events {
		if in.history.at(e.seq).belongsToNext(level) {
			implied = e.seq
			continue
		}
		list = append(list, historyRequest{e.seq, implied})
		implied = 0
	}
	return list
}

// progressAt returns that of a saved state. It looks back to a step that has the latest time so far.
func (in *instance) progressAt(base *statev1.SavedState) replayProgress {
	at, h := replayProgress{rank: base.Seq, highest: base.Seq, latest: math.MinInt64, complete: true}, &in.history
	for seq, n := base.LastSeq, 0; h.has(seq) && n < MaxReplayed; seq, n = h.before(seq), n+1 {
		st := h.at(seq)
		if seq > 1 && (st.happened() != 0 || st.hasFlag(movable)) { // as in stepsOvertakenBy
			at.latest = max(at.latest, st.timelineStep(0, 0).Time)
		}
		at.complete = len(st.extra.GetMissingCauses()) == 0
		if st.hasFlag(newestSoFar) || !at.complete {
			break
		}
	}
	return at
}

// hasUnrankedBefore reports whether a replay has yet to come to a step that is kept back from before a time. A replay from a state that
// is saved then would not see that the order is unknown.
func (in *instance) hasUnrankedBefore(keptBack []uint64, before int64) bool {
	return slices.ContainsFunc(keptBack, func(seq uint64) bool {
		st := in.history.at(seq)
		return st.rankOffset == unranked && st.timelineStep(0, 0).Time < before
	})
}

// setAside gives a place to a step of a replay that did not happen.
func (in *instance) setAside(seq, rank uint64, st step) {
	t := *st.t
	if !st.isImplied() {
		t = model.Transition{From: in.state, Action: t.Action, To: in.state}
	}
	in.history.set(seq, step{
		t: &t, time: st.time, stepInput: st.stepInput, orderEvidence: st.orderEvidence, rankOffset: int16(rank - seq), kind: stepSetAside, verdict: typesv1.Verdict_VERDICT_OK,
	})
}

// compareArrivals orders two steps by their arrival. A step that two have told of counts from when its source did.
func (in *instance) compareArrivals(a, b uint64) int {
	x, y := in.history.at(a), in.history.at(b)
	joinedA, joinedB := x.extra.GetJoinedAfter(), y.extra.GetJoinedAfter()
	switch c := cmp.Compare(max(a, joinedA), max(b, joinedB)); {
	case a == 1 || b == 1:
		return cmp.Compare(a, b)
	case c != 0:
		return c
	case joinedA != joinedB:
		return cmp.Compare(joinedA, joinedB)
	}
	return cmp.Or(cmp.Compare(x.happened(), y.happened()), cmp.Compare(a, b))
}

// lastWithEvidence returns the step with evidence that has arrived last, or nil if there is none within reach.
func (in *instance) lastWithEvidence() *step {
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); st.flags != 0 {
			return st
		}
	}
	return nil
}

// storedFinding returns the finding that the history has for a fault, or nil.
func (in *instance) storedFinding(what faultKey) *typesv1.Finding {
	if !in.history.has(what.seq) {
		return nil
	}
	for _, f := range in.history.at(what.seq).findings.List() {
		if faultOf(f) == what {
			return f
		}
	}
	return nil
}

// reportedOverdue reports whether an instance still waits for a step whose deadline or timeout was reported.
func (in *instance) reportedOverdue() bool {
	return in.timedOut != 0 && in.timedOut == in.latest() || anyOverdue(in.rules)
}

// hasUndecided reports whether a search has given up about a fault of an instance.
func (in *instance) hasUndecided(f faultKey) bool {
	return in.history.has(f.seq) && in.history.at(f.seq).isUndecided(f)
}

// hasUndecidedBefore reports whether one of the last steps in a saved state has an undecided fault.
func (in *instance) hasUndecidedBefore(base *statev1.SavedState) bool {
	h := &in.history
	for seq := max(base.Seq-min(base.Seq, maxProofReach*2), h.first); seq <= in.seq; seq++ {
		if len(h.at(seq).extra.GetUndecided()) > 0 && !h.comesAfter(base, seq) {
			return true
		}
	}
	return false
}

// untimedAfter reports whether an untimed step has arrived after a time. A step with that time may have happened before it, which
// changes the previous values of both.
func (in *instance) untimedAfter(at int64) bool {
	h := &in.history
	for seq := in.seq; seq > 1 && h.has(seq) && in.seq-seq < MaxReplayed && h.at(seq).time > at; seq-- {
		if h.at(seq).untimed() {
			return true
		}
	}
	return false
}

// A step that was missing may still come. It takes the place of its mark, and what the mark has excused is judged again.

// arrivedMissingStep is the mark for a step that has come after all.
type arrivedMissingStep struct {
	// index is that in instance.missing.
	index int
	// first is the lowest sequence number among the steps that may follow the mark. followed is set if there are such steps.
	first    uint64
	followed bool
	// excused is set if the marks of the instance have excused a finding.
	excused bool
	// late is set if the step happened before the latest one.
	late bool
}

// draftWithout returns a copy of an instance that lacks a mark, which may be nil.
func (in *instance) draftWithout(missingStep *arrivedMissingStep) *instance {
	draft := *in
	if missingStep != nil {
		draft.missing = in.missing.Without(missingStep.index)
	}
	return &draft
}
