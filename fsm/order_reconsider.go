package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An reorderCause is why the steps of an instance may need another order, although none has come late.
type reorderCause struct {
	// faulty is set if the last step is at fault, and doubted if the instance had left the order by time or was overdue before it.
	faulty, orderWasUnproved bool
	// ofTimer and ofPause are those of prompt.
	ofTimer, ofPause bool
}

// reorderIfFaulty judges the recent steps of an instance again, if another order that the evidence allows may have fewer faults.
// It returns the steps of which it has withdrawn a finding.
func (s *Shard) reorderIfFaulty(rec *instanceRecord, version *specVersionState, why reorderCause) (withdrawn []uint64) {
	in := rec.live
	if !s.judge.reordersSteps(version, in) || !in.history.has(in.seq) || !in.history.at(in.seq).passable() {
		return nil
	}
	var revision *historyRevision
	if s.machine.level < feature.Search {
		revision = s.judge.legacySearchIfUnproved(rec, version, why)
	} else {
		revision = s.judge.searchIfUnproved(rec, version, why)
	}
	if revision == nil || revision.refused != nil || revision.changesNothing() {
		return nil
	}
	return s.commitRevision(rec, revision)
}

// searchIfUnproved returns a revision of an instance as it is, or nil if all its faults are proved. Most are, and that takes no replay.
func (j *judge) searchIfUnproved(rec *instanceRecord, version *specVersionState, why reorderCause) *historyRevision {
	in := rec.live
	c := revisionCause{rank: in.seq, ofTimer: why.ofTimer, ofPause: why.ofPause}
	first := in.seq
	if c.isOfStep() {
		c.rank = in.firstRankFrom(in.firstThatMayBeMet())
	} else if c.ofPause {
		first -= min(in.seq, maxPassed)
	}
	mayMeet := c.rank < in.history.rank(in.seq)
	if !mayMeet && !c.ofPause && !version.hasRecentFault(in) {
		return nil
	}
	open := newFaultScreen(j, version, in, in, c, first).openFaults(nil)
	if len(open) == 0 && !mayMeet && !version.hasFaultyTransaction(in) {
		return nil
	}
	from := min(c.rank, in.firstRankOfTransaction())
	for _, f := range open {
		from = min(from, in.history.rank(f.seq))
	}
	draft := *in
	return j.search(rec, version, &draft, c, from)
}

// hasRecentFault reports whether a step that can be judged again may be at fault.
func (sv *specVersionState) hasRecentFault(in *instance) bool {
	oldest := in.history.firstWith(featureFault, MaxReplayed)
	for seq := in.seq; seq >= oldest; seq-- {
		if in.history.at(seq).mayBeAtFault() {
			return true
		}
	}
	return false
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

// hasFaultyTransaction reports whether the latest step belongs to a transaction with several steps, of which one is at fault.
func (sv *specVersionState) hasFaultyTransaction(in *instance) bool {
	h := &in.history
	last, steps, faulty := h.at(in.latest()), 0, false
	for seq := in.latest(); h.has(seq) && steps < MaxReplayed && last.sameTransaction(h.at(seq)); seq = h.before(seq) {
		steps++
		faulty = faulty || sv.atFault(h.at(seq))
	}
	return steps > 1 && faulty
}

// keepsState reports whether a step leaves its instance in its state, wherever that is.
func (sv *specVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.table().OnlyStays(asked.Action) && asked.To == asked.From
}
