package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A position does not always tell whether a record was read: a merged file has old records at new positions, and a lost update
// is a new record with an old number. The history then tells, as far as it can.

// mayBe reports whether a step of the history has the action and the state of a request.
func (in *instance) mayBe(seq uint64, c *statev1.Step) bool {
	t := in.history.at(seq).t
	begins := seq == 1 && c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	return (c.GetAction() == "" || c.GetAction() == t.Action || begins || in.adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == t.To)
}

// effectIfHadElsewhere returns what becomes of a step with a new position, if a run that reads again has left its identifier as it was, and
// that may have the step from another source. It returns 0 for any other step. rec may be nil.
func effectIfHadElsewhere(r *instanceRecord, c *statev1.Step) (did requestEffect) {
	o, at := c.GetObservation(), c.GetEventTime()
	if r == nil || o.GetReading().GetAgain() == 0 || o.GetPosition() == nil || r.positions.anew(o.GetReading()) {
		return 0
	}
	var until int64 // later steps are of this source
	for _, p := range r.positions.all() {
		if p.source != o.GetPosition().GetSource() {
			until = max(until, p.time)
		}
	}
	in := r.live
	switch {
	case until == 0:
		return 0
	case in == nil && at != 0 && at <= latestEventTime(r, o.GetPosition().GetSource()):
		return effectOutOfOrder
	case in == nil:
		return 0
	}
	h := &in.history
	for seq := h.first; h.has(seq) && h.at(seq).time <= until; seq++ {
		if st := h.at(seq); st.eventTime == at && in.mayBe(seq, c) {
			if at != 0 && (seq == 1 || st.data == inputOf(c).data) {
				return effectAlreadyRead
			}
			did = effectOutOfOrder // it may be a copy, or another event
		}
	}
	if !h.has(1) && h.len() > 0 && at <= h.at(h.first).eventTime {
		return effectOutOfOrder
	}
	return did
}

// contradicts drops a step whose number its instance has read with another record, and reports whether it is one. It reports false
// wherever the first record may have left no step in the history.
func (s *Shard) contradicts(rec *instanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.instance()
	r, major := o.GetReading(), o.GetPosition().GetMajor()
	if in == nil || r == nil || o.GetPosition().GetGlobal() || o.GetMode() == statev1.Observation_MODE_BEGINS || o.GetOnce() != nil || in.history.len() == 0 {
		return false
	}
	i := rec.positions.index(o.GetPosition().GetSource())
	if i < 0 || s.heldBy(rec.key) != nil || slices.ContainsFunc(c.GetAfter(), func(id string) bool { return id != spec.Initialisation }) {
		return false
	}
	own, h := rec.positions.list[i], &in.history
	if own.read.GetMapping() != r.GetMapping() || major < own.read.GetOtherBelow() || own.read.GetOutOfOrder() > 0 {
		return false
	}
	at, oldest := c.GetEventTime(), h.at(h.first)
	timed := at != 0 && !r.GetSourceTime()
	// The first record must have come while the instance was there. A position whose first is 0 may be from before Readings.
	isLast := major == own.major && (own.time > oldest.time || own.time == oldest.time && h.has(1))
	isEarlier := own.read.GetFirst() > 0 && h.has(1) && timed && oldest.eventTime != 0 && at > oldest.eventTime
	if !isLast && !isEarlier {
		return false
	}
	for seq := in.seq; h.has(seq); seq-- {
		// A record without an action is no step if its instance has the state already.
		if (!timed || c.GetAction() == "" || h.at(seq).eventTime == at) && in.mayBe(seq, c) {
			return false
		}
	}
	s.editPosition(rec, i, func(read *statev1.ReadRecord) { read.OutOfOrder++ })
	return true
}
