package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rows"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A record that is late and cannot take its place is dropped, and counted: judged in the present state, it would deviate falsely,
// or move its instance back.

// latestEventTime returns the latest event time that an identifier has had from the mapping of a source, or in its last step. rec may be nil.
func latestEventTime(r *instanceRecord, source string) (at int64) {
	if r == nil {
		return 0
	}
	for _, p := range r.positions.all() {
		if p.eventTime > at && sameMapping(p.source, source) {
			at = p.eventTime
		}
	}
	if in := r.live; in != nil && in.history.has(in.latest()) {
		last := in.history.at(in.latest())
		at = max(at, min(last.eventTime, last.time))
	}
	return at
}

// tooOldFor reports whether the event time of a new step is too far before those of its identifier. Clocks differ, so a step that
// fits its instance has more room than one that does not.
func (s *Shard) tooOldFor(rec *instanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	if o.GetReading().GetSkewMillis() == 0 || o.GetPosition() == nil || c.GetEventTime() == 0 {
		return false
	}
	latest := latestEventTime(rec, o.GetPosition().GetSource())
	if latest == 0 || latest <= c.GetEventTime() {
		return false
	}
	behind := uint64(latest-c.GetEventTime()) / uint64(time.Millisecond)
	hasCause := slices.ContainsFunc(c.GetAfter(), func(id string) bool { return id != spec.Initialisation })
	switch {
	case behind < o.GetReading().GetSkewMillis() || hasCause:
		return false
	case rec.live == nil:
		return true
	case o.GetSpec() != "" && o.GetSpec() != rec.spec.Name, // it is refused
		rec.live.novelty(c) != rows.New:
		return false
	}
	version := s.judge.spec(rec.live.spec)
	steps, err := s.judge.planSteps(nil, rec.key, version, rec.live.state, c)
	if err != nil || len(steps) == 0 {
		return err != nil
	}
	_, forbidden := version.table().Find(steps[0].t)
	fits := steps[0].kind != stepMissed && (forbidden == "" || !s.judge.looksUp(version))
	return !fits || behind >= o.GetReading().GetAllowedSkewMillis()
}

// overtaken reports whether the identifier of a step has passed over its number. The record then counts as read, and as out of order
// if it is dropped.
func (s *Shard) overtaken(rec *instanceRecord, o *statev1.Observation, dropped bool) bool {
	if rec == nil || o.GetReading() == nil {
		return false
	}
	i, major := rec.positions.index(o.GetPosition().GetSource()), o.GetPosition().GetMajor()
	if i < 0 {
		return false
	}
	hole := rec.positions.list[i].skippedRangeOf(major)
	if hole < 0 {
		return false
	}
	s.editPosition(rec, i, func(read *statev1.ReadRecord) {
		if dropped {
			read.OutOfOrder++
		}
		if o.GetReading().GetLast() {
			read.Holes = removeFromSkipped(read.Holes, hole, major)
		}
	})
	return true
}

// drop counts a step that is not judged, and returns the response to it.
func (s *Shard) drop(key Key, rec *instanceRecord, c *statev1.Step, why requestEffect) Result {
	s.countDropped(key, rec, c, why)
	if why == effectOutOfOrder && rec.instance() != nil {
		s.missingSteps().recordStep(c, missingstep.TooLate, s.machine.now)
	}
	return Result{Value: s.noStepAnswer(key, rec, why)}
}

// countDropped counts a step that is not judged. rec may be nil.
func (s *Shard) countDropped(key Key, rec *instanceRecord, c *statev1.Step, why requestEffect) {
	outcome := ledger.Outcome(why)
	if s.outcomes.active() {
		s.outcomes.current.dropped = outcome
		return
	}
	name := c.GetObservation().GetSpec()
	if name == "" && rec != nil {
		name = rec.spec.Name
	}
	s.judge.ledger.CountOne(ledger.OutcomeKey(key.Namespace, name, "", outcome), s.machine.now, s.outcomes.example(rec, c, outcome))
}
