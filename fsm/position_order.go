package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rows"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Sources are read twice: after a crash, from a backup, or by mistake. So an identifier keeps the last position of each
// source, and drops what is not after it. Identifiers are forgotten in the end. Their global positions then pass into marks,
// which count for the identifiers that have no position of their own.

// MaxSources bounds the sources of which an identifier keeps positions.
const MaxSources = 32

func positionOf(p *typesv1.Position, spec string, time int64) sourcePosition {
	return sourcePosition{sourceStream: sourceStream{p.GetSource(), spec}, major: p.GetMajor(), minor: p.GetMinor(), global: p.GetGlobal(), time: time}
}

// positionStatus is whether a position was read.
type positionStatus uint8

const (
	positionUnread positionStatus = iota
	positionRead
	// positionMaybeErased: it was read for an identifier that no longer has it, which may be another one.
	positionMaybeErased
)

// hasRead reports whether a position of an observation was read, and returns the last position that tells. p and rec may be nil.
func (s *Shard) hasRead(key Key, rec *instanceRecord, o *statev1.Observation, p *typesv1.Position) (last sourcePosition, read positionStatus) {
	if p == nil {
		return last, positionUnread
	}
	at := positionOf(p, o.GetSpec(), 0)
	if rec != nil {
		if own, known := rec.positions.of(at.source); known && own.covers(at) {
			return own, positionRead
		} else if known {
			return own, positionUnread
		}
		if rec.live != nil {
			at.spec = cmp.Or(at.spec, rec.spec.Name)
		}
	}
	if !at.global {
		return last, positionUnread
	}
	if m := s.highWaterMarks.find(key.Namespace, 0, at); m != nil && !isReingestedAnew(rec, o.GetReading()) {
		return m.sourcePosition, positionRead
	}
	if s.machine.level >= feature.ReadAgain && isReingestedFromBeginning(rec, o.GetReading()) {
		return last, positionUnread
	}
	if s.highWaterMarks.find(key.Namespace, groupOf(key), at) != nil || s.highWaterMarks.find(key.Namespace, anyGroup, at) != nil {
		return last, positionMaybeErased
	}
	return last, positionUnread
}

// spareSource returns the index of the oldest position that an identifier can do without, -1 if there is none.
func (s *Shard) spareSource(ps *sourcePositions) int {
	return slices.IndexFunc(ps.list, func(p sourcePosition) bool { return p.global || s.tooOld(tombstoneExpiry{at: p.time}) })
}

// checkSourceLimit refuses a position for which its identifier has no room.
func (s *Shard) checkSourceLimit(rec *instanceRecord, p *typesv1.Position) *Error {
	if p == nil || rec == nil || len(rec.positions.all()) < MaxSources || rec.positions.index(p.GetSource()) >= 0 || s.spareSource(rec.positions) >= 0 {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
		"position.source %q is one too many: the instance %q has had %d sources within the request window. Give a source the same name each time it is read", p.GetSource(), rec.key.ID, MaxSources)
}

// movePosition notes that the position of a step was read. checkSourceLimit must have accepted it.
func (s *Shard) movePosition(key Key, rec *instanceRecord, c *statev1.Step, did positionOutcome) {
	s.editRecord(key, rec, func(rec *instanceRecord) {
		o := c.GetObservation()
		old, next := rec.positions.all(), positionOf(dedupePosition(o), cmp.Or(o.GetSpec(), rec.spec.Name), s.machine.now)
		next.inherit(rec.positions, c, did)
		if limits := c.GetSpecs(); next.spec == "" && len(limits) > 0 {
			next.spec = limits[0]
		}
		i := rec.positions.index(next.source)
		if i < 0 && len(old) >= MaxSources {
			i = s.spareSource(rec.positions)
		}
		if i >= 0 {
			if old[i].sourceStream != next.sourceStream { // the mark of next will not stand for it
				s.highWaterMarks.keep(key, groupOf(key), old[i:i+1], s.machine.level)
			}
			if len(old) == 1 { // the usual case needs no new memory
				old[0] = next
				return
			}
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.positions = appendPosition(old, next)
	})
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

// removeFromSkipped takes a major out of the run that has it.
func removeFromSkipped(skippedRanges []uint64, i int, major uint64) []uint64 {
	var rest []uint64
	if skippedRanges[i] < major {
		rest = append(rest, skippedRanges[i], major-1)
	}
	if major < skippedRanges[i+1] {
		rest = append(rest, major+1, skippedRanges[i+1])
	}
	return lastSkippedRanges(slices.Replace(skippedRanges, i, i+2, rest...))
}

// editPosition changes how the source with an index was read for an identifier.
func (s *Shard) editPosition(rec *instanceRecord, i int, edit func(*statev1.ReadRecord)) {
	s.editRecord(rec.key, rec, func(rec *instanceRecord) {
		list := slices.Clone(rec.positions.list)
		list[i].editRead(edit)
		rec.positions = &sourcePositions{list}
	})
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
