package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// reconsider judges the recent steps of an instance again, if another order that the evidence allows may have fewer faults.
// It returns the steps of which it has withdrawn a finding.
func (s *Shard) reconsider(rec *record, p *specState, faulty bool) (withdrawn []uint64) {
	in := rec.live
	if !s.moves(p, in) || !in.history.has(in.seq) || !in.history.at(in.seq).passable() {
		return nil
	}
	lowest := in.firstThatMayFollow()
	if s.level >= feature.Reconsider {
		lowest = min(lowest, in.firstThatMayBeMet())
	}
	if s.level >= feature.CloseSteps {
		lowest = min(lowest, in.firstThatMaySwap(faulty, s.closeness(p, in)))
	}
	reachesBack, lateAndFaulty := lowest != in.seq, faulty && in.hasLateStep()
	if !reachesBack && !lateAndFaulty && !p.faultyMoment(in) {
		return nil
	}
	draft := *in
	v := s.revise(rec, p, &draft, in.firstPlace(lowest))
	if v == nil || v.refused != nil || v.sameOrder() {
		return nil
	}
	return s.adopt(rec, v)
}

// firstThatMayBeMet returns the first step that had missed a deadline in another order, if the step that arrived last is in time for
// that deadline. The deadline may have been all that spoke against the other order. Without such a step, it returns the last one.
func (in *instance) firstThatMayBeMet() uint64 {
	h, first := &in.history, in.seq
	happened := time.Unix(0, h.at(in.seq).when(0, 0).Time)
	inTime := func(f *typesv1.Finding) bool {
		byOrder := f.Revised || f.Withdrawn && in.orderUnknown
		return byOrder && f.Deadline != nil && !happened.After(f.Deadline.AsTime())
	}
	for seq := in.seq - 1; h.has(seq) && in.seq-seq < MaxReplayed; seq-- {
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

// hasLateStep reports whether one of the steps that can be judged again has arrived late.
func (in *instance) hasLateStep() bool {
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); st.is(arrivedLate|toldTwice) || !st.is(movable) {
			return st.is(movable)
		}
	}
	return false
}

// faultyMoment reports whether the latest step belongs to a transaction with several steps, of which one is at fault.
func (p *specState) faultyMoment(in *instance) bool {
	h := &in.history
	last, steps, faulty := h.at(in.latest()), 0, false
	for seq := in.latest(); h.has(seq) && steps < MaxReplayed && last.sameMoment(h.at(seq)); seq = h.before(seq) {
		steps++
		faulty = faulty || p.atFault(h.at(seq))
	}
	return steps > 1 && faulty
}

// keepsState reports whether a step leaves its instance in its state, wherever that is.
func (p *specState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && p.table().OnlyStays(asked.Action) && asked.To == asked.From
}
