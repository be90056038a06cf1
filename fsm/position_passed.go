package fsm

import statev1 "github.com/spexio/spex/proto/spex/state/v1"

// A record may arrive after its source has gone beyond it. This file decides whether it still goes the way of a step.

// insertsLateSteps reports whether findInsertionPoint decides about a request that is late.
func (j *judge) insertsLateSteps(rec *instanceRecord, c *statev1.Step) bool {
	in := rec.instance()
	return in != nil && j.reordersSteps(j.spec(in.spec), in) && mayMove(c)
}

// passedOver reports whether a record is new although its source has gone beyond its number, and can take its place.
func (s *Shard) passedOver(rec *instanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.instance()
	if in == nil || o.GetPosition().GetGlobal() || !s.judge.reordersSteps(s.judge.spec(in.spec), in) {
		return false
	}
	own, known := rec.positions.of(o.GetPosition().GetSource())
	req := stepRequest{stepInput: inputOf(c), arrived: s.machine.now}
	e := evidenceOf(c, &req, s.machine.now)
	if !known || !e.hasFlag(movable) {
		return false
	}
	// next is the first number after that of the record that was read.
	major, minor := o.GetPosition().GetMajor(), o.GetPosition().GetMinor()
	next := major + 1
	if o.GetReading() != nil {
		hole := own.skippedRangeOf(major)
		if hole < 0 {
			return false
		}
		next = own.read.Holes[hole+1] + 1
	}
	hasNext, reaches := false, false
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed && !reaches; seq-- {
		st := in.history.at(seq)
		if st.source == e.source && st.extra.GetMajor() == major && st.extra.GetMinor() == minor {
			return false
		}
		hasNext = hasNext || st.source == e.source && st.extra.GetMajor() == next
		// Without a Reading, only the history tells whether the record was read.
		lower := st.source == e.source && st.extra.GetMajor() < major
		begins := seq == 1 && st.hasFlag(movable) && (st.source != e.source || st.hasFlag(guessedBeginning))
		reaches = begins || lower && !st.hasFlag(arrivedLate)
		if !st.hasFlag(movable) {
			break
		}
	}
	// A record without an action that found the instance in its state has left no step, which this one would need after it.
	return (reaches || o.GetReading() != nil) && (hasNext || c.GetAction() != "")
}
