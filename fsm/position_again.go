package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A run that reads its source again replaces each instance at the first step that it has for it, so that all its records are judged
// anew. An instance stays as it is if the run cannot bring back all its steps. From feature.ReadAgain on, what the first reading has
// found is withdrawn; see reingestWithdrawal.

// anew reports whether the identifier began anew with the run of a Reading.
func (ps *sourcePositions) anew(r *typesv1.Reading) bool {
	return slices.ContainsFunc(ps.all(), func(p sourcePosition) bool { return p.read.GetAnew() && p.read.GetAgain() == r.GetAgain() })
}

// isReingestedAnew reports whether what was read before a run does not count for an identifier. rec may be nil.
func isReingestedAnew(rec *instanceRecord, r *typesv1.Reading) bool {
	return r.GetAgain() != 0 && (rec == nil || rec.live == nil && rec.positions == nil || rec.positions.anew(r))
}

// isReingestedFromBeginning reports whether a run has just replaced an instance, or has given it its beginning. The records of such an
// instance are not those of an erased one. rec may be nil.
func isReingestedFromBeginning(rec *instanceRecord, r *typesv1.Reading) bool {
	if rec == nil || rec.incarnation == 0 || !isReingestedAnew(rec, r) {
		return false
	}
	return rec.live == nil || !rec.live.adopted
}

// beginReingest replaces an identifier, or notes that it stays, if a step is the first for it in a run that reads again. Otherwise it
// returns nil.
func (s *Shard) beginReingest(rec *instanceRecord, c *statev1.Step) *typesv1.ReadingResult {
	o := c.GetObservation()
	again := o.GetReading().GetAgain()
	if again == 0 || o.GetPosition() == nil || rec == nil || rec.positions == nil || slices.ContainsFunc(rec.positions.list, func(p sourcePosition) bool { return p.read.GetAgain() >= again }) {
		return nil
	}
	// The identifier may have been erased, and have come back with a later record.
	mayRevive := s.machine.level >= feature.ReadAgain && !beganAtPosition(rec, o.GetPosition()) && s.highWaterMarks.mayBeErased(rec.key, c)
	if !hasOnlyStepsOf(rec, o) || !beginsWithinReingest(rec, c) || mayRevive {
		s.editPosition(rec, len(rec.positions.list)-1, func(read *statev1.ReadRecord) { read.Again, read.Anew = again, false })
		own, known := rec.positions.of(o.GetPosition().GetSource())
		return &typesv1.ReadingResult{Kept: known && own.covers(positionOf(dedupePosition(o), "", 0)) || effectIfHadElsewhere(rec, c) != 0}
	}
	res := &typesv1.ReadingResult{ReplacedUntil: latestEventTime(rec, o.GetPosition().GetSource())}
	for _, p := range rec.positions.list {
		res.Replaced = append(res.Replaced, p.proto())
		s.outcomes.withdrawOutOfOrder(rec.key.Namespace, p)
	}
	var others []heldStep
	for _, st := range s.heldBy(rec.key).all() {
		foreign := s.machine.level >= feature.HeldApart && !st.openTo(rec, c.GetSpecs())
		comesAgain := sameMapping(st.cmd.GetObservation().GetPosition().GetSource(), o.GetPosition().GetSource())
		if foreign || s.machine.level >= feature.HeldCounted && !comesAgain {
			others = append(others, st)
		} else {
			s.outcomes.countRemoved(st, ledger.Repeated)
		}
	}
	if s.machine.level >= feature.ReadAgain && rec.live != nil {
		withdrawBeforeReingest(&s.judge, rec, c)
	}
	s.editRecord(rec.key, rec, func(rec *instanceRecord) {
		if rec.live != nil {
			s.endInstance(rec)
		}
		*rec = instanceRecord{key: rec.key, incarnation: rec.incarnation, spec: rec.spec, cacheEntry: rec.cacheEntry}
	})
	s.setHeld(rec.key, others)
	return res
}

// hasOnlyStepsOf reports whether all steps of an identifier have come from the mapping of an observation.
func hasOnlyStepsOf(r *instanceRecord, o *statev1.Observation) bool {
	for i := range r.window.Len() {
		if e := r.window.At(i); e.Kind == requests.Init || e.Kind == requests.Mock {
			return false
		}
	}
	return !slices.ContainsFunc(r.positions.list, func(p sourcePosition) bool {
		return p.read.GetShared() || !sameMapping(p.source, o.GetPosition().GetSource())
	})
}

// beganAtPosition reports whether a position is that of the first record that an identifier has had from its source.
func beganAtPosition(r *instanceRecord, p *typesv1.Position) bool {
	own, known := r.positions.of(p.GetSource())
	return known && own.read.GetFirst() == p.GetMajor()
}

// beginsWithinReingest reports whether the run of a step has begun to read at or before the first record of an identifier.
func beginsWithinReingest(r *instanceRecord, c *statev1.Step) bool {
	o, at := c.GetObservation(), c.GetEventTime()
	own, known := r.positions.of(o.GetPosition().GetSource())
	only := known && len(r.positions.list) == 1
	if (own.read.GetOpened() || only && own.read.GetMapping() == 0) && o.GetReading().GetFrom() <= own.read.GetFirst() {
		return true
	}
	in := r.live
	if in == nil {
		return known && own.covers(positionOf(dedupePosition(o), "", 0)) || at != 0 && at <= latestEventTime(r, o.GetPosition().GetSource())
	}
	for seq := uint64(1); seq <= 2 && in.history.has(1) && in.history.has(seq); seq++ { // a first record may have two steps
		st := in.history.at(seq)
		same := (c.GetAction() == "" || c.GetAction() == st.t.Action || in.adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == st.t.To)
		if seq == 1 && at != 0 && at < st.eventTime || same && at == st.eventTime && at == in.history.at(1).eventTime && (at != 0 || only && !own.global) {
			return true
		}
	}
	return false
}

// flagSharedWithService notes that an instance with positions has taken a step without one.
func (s *Shard) flagSharedWithService(key Key) {
	rec := s.loadRecord(key)
	if last := len(rec.positions.all()) - 1; last >= 0 && !rec.positions.list[last].read.GetShared() {
		s.editPosition(rec, last, func(read *statev1.ReadRecord) { read.Shared = true })
	}
}
