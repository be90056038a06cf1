package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The step of a service without an event time stays where it arrived. If a source reports to the same instance, that arrival is all
// that relates the two. It finds their twins, and shows which records have no known place.

// untimed reports whether a step has an action of its own, and nothing that tells when it happened.
func (st *step) untimed() bool {
	return st.happened() == 0 && st.flags&^(toldTwice|mixed) == 0 && st.kind == stepReported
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

// sharedWithService reports whether an instance has had steps without a position.
func (r *record) sharedWithService() bool {
	all := r.positions.all()
	return len(all) == 0 || slices.ContainsFunc(all, func(p position) bool { return p.read.GetShared() })
}

// overtaking says whether an untimed step has arrived after a record happened. far is set if by more than the tolerance.
type overtaking struct{ overtaken, far bool }

// compareWithUntimed compares a record with the untimed steps of services, or such a step with the records.
func (w *stepWay) compareWithUntimed(req *request) (found twin, by overtaking) {
	rec, in, p := w.rec, w.in, w.p
	ofService := !req.sourced && req.eventTime == 0 && rec.positions != nil
	ofRecord := req.sourced && req.eventTime != 0 && rec.sharedWithService()
	if !ofService && !ofRecord {
		return found, by
	}
	if !w.judge.moves(p, in) || !mayMove(w.cmd) {
		return found, by
	}
	next := w.judge.askedStep(p, in, w.cmd, req)
	if ofService {
		next.eventTime = req.arrived
		found.seq = p.twinOf(in, &next)
	} else {
		found.seq, by = w.passUntimed(&next)
	}
	if found.seq != 0 {
		stored := in.history.at(found.seq)
		found.differs = p.ruleSet.Differ(stored.t.Action, stored.data, req.data)
	}
	return found, by
}

// passUntimed goes back through the untimed steps that may have happened after the step of a record. twin is 0 if none tells of the
// same event.
func (w *stepWay) passUntimed(next *step) (twin uint64, by overtaking) {
	in, p := w.in, w.p
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := *in.history.at(seq)
		after := st.time - next.happened()
		if after < -p.rules.tolerance {
			break
		}
		if st.t.From == "" { // nothing comes before the beginning
			begins := w.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.t.Action == ""
			unmatched := by.overtaken && !st.is(toldTwice|ofSource)
			if begins && unmatched && next.t.To == st.t.To {
				twin = seq
			}
			break
		}
		if !st.untimed() {
			continue
		}
		near := after <= p.rules.tolerance
		moved := st.t.From != st.t.To
		if moved || st.t.Action != next.t.Action { // two refunds give the same states and sums in either order
			by.overtaken = by.overtaken || after > 0
			by.far = by.far || !near
		}
		alike := moved || near && next.t.Action != ""
		st.mark(namedState, true)
		if alike && !st.is(toldTwice) && p.sameEvent(next, &st) {
			twin = seq
		}
	}
	return twin, by
}
