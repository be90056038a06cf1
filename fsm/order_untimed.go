package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The step of a service without an event time stays where it arrived. If a source reports to the same instance, that arrival is all
// that relates the two. From feature.Proof on, it finds their twins, and shows which records have no known place.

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

// untimedPlace says how a request relates to steps without event times.
type untimedPlace struct {
	// twin is the step that tells of the same event, or 0.
	twin uint64
	// overtaken is set if such a step has arrived after the request happened, and far if by more than the tolerance.
	overtaken, far bool
}

// placeByArrival compares a record with the untimed steps of services, or such a step with the records.
func (s *judge) placeByArrival(rec *record, p *specState, c *statev1.Step, req *request) (place untimedPlace) {
	in := rec.live
	ofService := !req.sourced && req.eventTime == 0 && rec.positions != nil
	ofRecord := req.sourced && req.eventTime != 0 && rec.sharedWithService()
	if !ofService && !ofRecord {
		return place
	}
	if s.entry.level < feature.Proof || !s.moves(p, in) || !mayMove(c) {
		return place
	}
	next := s.askedStep(p, in, c, req)
	if ofService {
		next.eventTime = req.arrived
		place.twin = p.twinOf(in, &next)
		return place
	}
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := *in.history.at(seq)
		after := st.time - next.happened()
		if after < -p.rules.tolerance {
			break
		}
		if st.t.From == "" { // nothing comes before the beginning
			begins := c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.t.Action == ""
			unmatched := place.overtaken && !st.is(toldTwice|ofSource)
			if begins && unmatched && next.t.To == st.t.To {
				place.twin = seq
			}
			break
		}
		if !st.untimed() {
			continue
		}
		near := after <= p.rules.tolerance
		moved := st.t.From != st.t.To
		if moved || st.t.Action != next.t.Action { // two refunds give the same states and sums in either order
			place.overtaken = place.overtaken || after > 0
			place.far = place.far || !near
		}
		alike := moved || near && next.t.Action != ""
		st.mark(namedState, true)
		if alike && !st.is(toldTwice) && p.sameEvent(&next, &st) {
			place.twin = seq
		}
	}
	return place
}
