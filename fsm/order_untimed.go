package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The step of a service without an event time stays where it arrived. If a source reports to the same instance, that arrival is all
// that relates the two. It finds their twins, and shows which records have no known place.

// untimed reports whether a step has an action of its own, and nothing that tells when it happened.
func (st *step) untimed() bool {
	return st.happened() == 0 && st.flags&^(reportedTwice|mixedReporters) == 0 && st.kind == stepReported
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
func (r *instanceRecord) sharedWithService() bool {
	all := r.positions.all()
	return len(all) == 0 || slices.ContainsFunc(all, func(p sourcePosition) bool { return p.read.GetShared() })
}

// untimedOvertaking says whether an untimed step has arrived after a record happened. far is set if by more than the tolerance.
type untimedOvertaking struct{ overtaken, far bool }

// compareWithUntimed compares a record with the untimed steps of services, or such a step with the records.
func (p *stepPipeline) compareWithUntimed(req *stepRequest) (found sameEventStep, by untimedOvertaking) {
	rec, in, version := p.rec, p.in, p.version
	ofService := !req.sourced && req.eventTime == 0 && rec.positions != nil
	ofRecord := req.sourced && req.eventTime != 0 && rec.sharedWithService()
	if !ofService && !ofRecord {
		return found, by
	}
	if !p.judge.reordersSteps(version, in) || !mayMove(p.cmd) {
		return found, by
	}
	next := p.judge.askedStep(version, in, p.cmd, req)
	if ofService {
		next.eventTime = req.arrived
		found.seq = version.sameEventStepOf(in, &next)
	} else {
		found.seq, by = p.passUntimed(&next)
	}
	if found.seq != 0 {
		stored := in.history.at(found.seq)
		found.differs = version.ruleSet.Differ(stored.t.Action, stored.data, req.data)
	}
	return found, by
}

// passUntimed goes back through the untimed steps that may have happened after the step of a record. twin is 0 if none tells of the
// same event.
func (p *stepPipeline) passUntimed(next *step) (sameEvent uint64, by untimedOvertaking) {
	in, version := p.in, p.version
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := *in.history.at(seq)
		after := st.time - next.happened()
		if after < -version.ageLimits.tolerance {
			break
		}
		if st.t.From == "" { // nothing comes before the beginning
			begins := p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.t.Action == ""
			unmatched := by.overtaken && !st.hasFlag(reportedTwice|ofSource)
			if begins && unmatched && next.t.To == st.t.To {
				sameEvent = seq
			}
			break
		}
		if !st.untimed() {
			continue
		}
		near := after <= version.ageLimits.tolerance
		moved := st.t.From != st.t.To
		if moved || st.t.Action != next.t.Action { // two refunds give the same states and sums in either order
			by.overtaken = by.overtaken || after > 0
			by.far = by.far || !near
		}
		alike := moved || near && next.t.Action != ""
		st.setFlag(namedState, true)
		if alike && !st.hasFlag(reportedTwice) && version.sameEvent(next, &st) {
			sameEvent = seq
		}
	}
	return sameEvent, by
}
