package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/recordstore"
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

// positionStatus is whether a position was read.
type positionStatus uint8

const (
	positionUnread positionStatus = iota
	positionRead
	// positionMaybeErased: it was read for an identifier that no longer has it, which may be another one.
	positionMaybeErased
)

// hasRead reports whether a position of an observation was read, and returns the last position that tells. p and rec may be nil.
func (s *Shard) hasRead(key Key, rec *judge.InstanceRecord, o *statev1.Observation, p *typesv1.Position) (last judge.SourcePosition, read positionStatus) {
	if p == nil {
		return last, positionUnread
	}
	at := positionOf(p, o.GetSpec(), 0)
	if rec != nil {
		if own, known := rec.Positions.Of(at.Source); known && own.Covers(at) {
			return own, positionRead
		} else if known {
			return own, positionUnread
		}
		if rec.Live != nil {
			at.Spec = cmp.Or(at.Spec, rec.Spec.Name)
		}
	}
	if !at.Global {
		return last, positionUnread
	}
	if m := s.highWaterMarks.find(key.Namespace, 0, at); m != nil && !isReingestedAnew(rec, o.GetReading()) {
		return m.SourcePosition, positionRead
	}
	if s.machine.Level >= feature.ReadAgain && isReingestedFromBeginning(rec, o.GetReading()) {
		return last, positionUnread
	}
	if s.highWaterMarks.find(key.Namespace, groupOf(key), at) != nil || s.highWaterMarks.find(key.Namespace, anyGroup, at) != nil {
		return last, positionMaybeErased
	}
	return last, positionUnread
}

// isReingestedAnew reports whether what was read before a run does not count for an identifier. rec may be nil.
func isReingestedAnew(rec *judge.InstanceRecord, r *typesv1.Reading) bool {
	return r.GetAgain() != 0 && (rec == nil || rec.Live == nil && rec.Positions == nil || rec.Positions.Anew(r))
}

// isReingestedFromBeginning reports whether a run has just replaced an instance, or has given it its beginning. The records of such an
// instance are not those of an erased one. rec may be nil.
func isReingestedFromBeginning(rec *judge.InstanceRecord, r *typesv1.Reading) bool {
	if rec == nil || rec.Incarnation == 0 || !isReingestedAnew(rec, r) {
		return false
	}
	return rec.Live == nil || !rec.Live.Adopted
}

// positionProvesNew reports whether a position that was not read shows that its request is new, however old its id is.
func positionProvesNew(rec *judge.InstanceRecord, p *typesv1.Position) bool {
	return p.GetGlobal() || p != nil && rec != nil && rec.Positions.Index(p.GetSource()) >= 0
}

// effectIfHadElsewhere returns what becomes of a step with a new position, if a run that reads again has left its identifier as it was, and
// that may have the step from another source. It returns 0 for any other step. rec may be nil.
func effectIfHadElsewhere(r *judge.InstanceRecord, c *statev1.Step) (did judge.RequestEffect) {
	o, at := c.GetObservation(), c.GetEventTime()
	if r == nil || o.GetReading().GetAgain() == 0 || o.GetPosition() == nil || r.Positions.Anew(o.GetReading()) {
		return 0
	}
	var until int64 // later steps are of this source
	for _, p := range r.Positions.All() {
		if p.Source != o.GetPosition().GetSource() {
			until = max(until, p.Time)
		}
	}
	in := r.Live
	switch {
	case until == 0:
		return 0
	case in == nil && at != 0 && at <= latestEventTime(r, o.GetPosition().GetSource()):
		return judge.EffectOutOfOrder
	case in == nil:
		return 0
	}
	h := &in.History
	for seq := h.First; h.Has(seq) && h.At(seq).Time <= until; seq++ {
		if st := h.At(seq); st.EventTime == at && in.MayBe(seq, c) {
			if at != 0 && (seq == 1 || st.Data == judge.InputOf(c).Data) {
				return judge.EffectAlreadyRead
			}
			did = judge.EffectOutOfOrder // it may be a copy, or another event
		}
	}
	if !h.Has(1) && h.Len() > 0 && at <= h.At(h.First).EventTime {
		return judge.EffectOutOfOrder
	}
	return did
}

// movePosition notes that the position of a step was read. checkSourceLimit must have accepted it.
func (s *Shard) movePosition(key Key, rec *judge.InstanceRecord, c *statev1.Step, did judge.PositionOutcome) {
	s.editRecord(key, rec, func(rec *judge.InstanceRecord) {
		o := c.GetObservation()
		old, next := rec.Positions.All(), positionOf(dedupePosition(o), cmp.Or(o.GetSpec(), rec.Spec.Name), s.machine.Now)
		next.Inherit(rec.Positions, c, did)
		if limits := c.GetSpecs(); next.Spec == "" && len(limits) > 0 {
			next.Spec = limits[0]
		}
		i := rec.Positions.Index(next.Source)
		if i < 0 && len(old) >= MaxSources {
			i = s.spareSource(rec.Positions)
		}
		if i >= 0 {
			if old[i].SourceStream != next.SourceStream { // the mark of next will not stand for it
				s.highWaterMarks.keep(key, groupOf(key), old[i:i+1], s.machine.Level)
			}
			if len(old) == 1 { // the usual case needs no new memory
				old[0] = next
				return
			}
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.Positions = recordstore.AppendPosition(old, next)
	})
}

// checkSourceLimit refuses a position for which its identifier has no room.
func (s *Shard) checkSourceLimit(rec *judge.InstanceRecord, p *typesv1.Position) *Error {
	if p == nil || rec == nil || len(rec.Positions.All()) < MaxSources || rec.Positions.Index(p.GetSource()) >= 0 || s.spareSource(rec.Positions) >= 0 {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
		"position.source %q is one too many: the instance %q has had %d sources within the request window. Give a source the same name each time it is read", p.GetSource(), rec.Key.ID, MaxSources)
}

// spareSource returns the index of the oldest position that an identifier can do without, -1 if there is none.
func (s *Shard) spareSource(ps *judge.SourcePositions) int {
	return slices.IndexFunc(ps.List, func(p judge.SourcePosition) bool {
		return p.Global || s.tooOld(recordstore.TombstoneExpiry{At: p.Time})
	})
}

// editPosition changes how the source with an index was read for an identifier.
func (s *Shard) editPosition(rec *judge.InstanceRecord, i int, edit func(*statev1.ReadRecord)) {
	s.editRecord(rec.Key, rec, func(rec *judge.InstanceRecord) {
		list := slices.Clone(rec.Positions.List)
		list[i].EditRead(edit)
		rec.Positions = &judge.SourcePositions{List: list}
	})
}

func positionOf(p *typesv1.Position, spec string, time int64) judge.SourcePosition {
	return judge.SourcePosition{SourceStream: judge.SourceStream{Source: p.GetSource(), Spec: spec}, Major: p.GetMajor(), Minor: p.GetMinor(), Global: p.GetGlobal(), Time: time}
}

// dedupePosition returns the position by which a step is new or not. It is nil if the step has none.
func dedupePosition(o *statev1.Observation) *typesv1.Position {
	p := o.GetPosition()
	if p.GetMinor()&judge.EntryBits == 0 || !o.GetReading().GetFirst() {
		return p
	}
	return &typesv1.Position{Source: p.Source, Major: p.Major, Minor: p.Minor &^ judge.EntryBits, Global: p.Global}
}

// sameMapping reports whether two sources belong to one mapping.
func sameMapping(a, b string) bool {
	a, _, _ = strings.Cut(a, "/")
	b, _, _ = strings.Cut(b, "/")
	return a == b
}

// A record that is late and cannot take its place is dropped, and counted: judged in the present state, it would deviate falsely,
// or move its instance back.

// latestEventTime returns the latest event time that an identifier has had from the mapping of a source, or in its last step. rec may be nil.
func latestEventTime(r *judge.InstanceRecord, source string) (at int64) {
	if r == nil {
		return 0
	}
	for _, p := range r.Positions.All() {
		if p.EventTime > at && sameMapping(p.Source, source) {
			at = p.EventTime
		}
	}
	if in := r.Live; in != nil && in.History.Has(in.Latest()) {
		last := in.History.At(in.Latest())
		at = max(at, min(last.EventTime, last.Time))
	}
	return at
}

// tooOldFor reports whether the event time of a new step is too far before those of its identifier. Clocks differ, so a step that
// fits its instance has more room than one that does not.
func (s *Shard) tooOldFor(rec *judge.InstanceRecord, c *statev1.Step) bool {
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
	case rec.Live == nil:
		return true
	case o.GetSpec() != "" && o.GetSpec() != rec.Spec.Name, // it is refused
		rec.Live.Novelty(c) != rows.New:
		return false
	}
	version := s.judge.Spec(rec.Live.Spec)
	steps, err := s.judge.PlanSteps(nil, rec.Key, version, rec.Live.State, c)
	if err != nil || len(steps) == 0 {
		return err != nil
	}
	_, forbidden := version.Table().Find(steps[0].T)
	fits := steps[0].Kind != judge.StepMissed && (forbidden == "" || !s.judge.LooksUp(version))
	return !fits || behind >= o.GetReading().GetAllowedSkewMillis()
}

// passedOver reports whether a record is new although its source has gone beyond its number, and can take its place.
func (s *Shard) passedOver(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	if in == nil || o.GetPosition().GetGlobal() || !s.judge.ReordersSteps(s.judge.Spec(in.Spec), in) {
		return false
	}
	own, known := rec.Positions.Of(o.GetPosition().GetSource())
	req := judge.StepRequest{StepInput: judge.InputOf(c), Arrived: s.machine.Now}
	e := judge.EvidenceOf(c, &req, s.machine.Now)
	if !known || !e.HasFlag(judge.Movable) {
		return false
	}
	// next is the first number after that of the record that was read.
	major, minor := o.GetPosition().GetMajor(), o.GetPosition().GetMinor()
	next := major + 1
	if o.GetReading() != nil {
		hole := own.SkippedRangeOf(major)
		if hole < 0 {
			return false
		}
		next = own.Read.Holes[hole+1] + 1
	}
	hasNext, reaches := false, false
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed && !reaches; seq-- {
		st := in.History.At(seq)
		if st.Source == e.Source && st.Extra.GetMajor() == major && st.Extra.GetMinor() == minor {
			return false
		}
		hasNext = hasNext || st.Source == e.Source && st.Extra.GetMajor() == next
		// Without a Reading, only the history tells whether the record was read.
		lower := st.Source == e.Source && st.Extra.GetMajor() < major
		begins := seq == 1 && st.HasFlag(judge.Movable) && (st.Source != e.Source || st.HasFlag(judge.GuessedBeginning))
		reaches = begins || lower && !st.HasFlag(judge.ArrivedLate)
		if !st.HasFlag(judge.Movable) {
			break
		}
	}
	// A record without an action that found the instance in its state has left no step, which this one would need after it.
	return (reaches || o.GetReading() != nil) && (hasNext || c.GetAction() != "")
}

// overtaken reports whether the identifier of a step has passed over its number. The record then counts as read, and as out of order
// if it is dropped.
func (s *Shard) overtaken(rec *judge.InstanceRecord, o *statev1.Observation, dropped bool) bool {
	if rec == nil || o.GetReading() == nil {
		return false
	}
	i, major := rec.Positions.Index(o.GetPosition().GetSource()), o.GetPosition().GetMajor()
	if i < 0 {
		return false
	}
	hole := rec.Positions.List[i].SkippedRangeOf(major)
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

// removeFromSkipped takes a major out of the run that has it.
func removeFromSkipped(skippedRanges []uint64, i int, major uint64) []uint64 {
	var rest []uint64
	if skippedRanges[i] < major {
		rest = append(rest, skippedRanges[i], major-1)
	}
	if major < skippedRanges[i+1] {
		rest = append(rest, major+1, skippedRanges[i+1])
	}
	return judge.LastSkippedRanges(slices.Replace(skippedRanges, i, i+2, rest...))
}

// contradicts drops a step whose number its instance has read with another record, and reports whether it is one. It reports false
// wherever the first record may have left no step in the history.
func (s *Shard) contradicts(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	r, major := o.GetReading(), o.GetPosition().GetMajor()
	if in == nil || r == nil || o.GetPosition().GetGlobal() || o.GetMode() == statev1.Observation_MODE_BEGINS || o.GetOnce() != nil || in.History.Len() == 0 {
		return false
	}
	i := rec.Positions.Index(o.GetPosition().GetSource())
	if i < 0 || s.heldBy(rec.Key) != nil || slices.ContainsFunc(c.GetAfter(), func(id string) bool { return id != spec.Initialisation }) {
		return false
	}
	own, h := rec.Positions.List[i], &in.History
	if own.Read.GetMapping() != r.GetMapping() || major < own.Read.GetOtherBelow() || own.Read.GetOutOfOrder() > 0 {
		return false
	}
	at, oldest := c.GetEventTime(), h.At(h.First)
	timed := at != 0 && !r.GetSourceTime()
	// The first record must have come while the instance was there. A position whose first is 0 may be from before Readings.
	isLast := major == own.Major && (own.Time > oldest.Time || own.Time == oldest.Time && h.Has(1))
	isEarlier := own.Read.GetFirst() > 0 && h.Has(1) && timed && oldest.EventTime != 0 && at > oldest.EventTime
	if !isLast && !isEarlier {
		return false
	}
	for seq := in.Seq; h.Has(seq); seq-- {
		// A record without an action is no step if its instance has the state already.
		if (!timed || c.GetAction() == "" || h.At(seq).EventTime == at) && in.MayBe(seq, c) {
			return false
		}
	}
	s.editPosition(rec, i, func(read *statev1.ReadRecord) { read.OutOfOrder++ })
	return true
}

// drop counts a step that is not judged, and returns the response to it.
func (s *Shard) drop(key Key, rec *judge.InstanceRecord, c *statev1.Step, why judge.RequestEffect) Result {
	s.countDropped(key, rec, c, why)
	if why == judge.EffectOutOfOrder && rec.Instance() != nil {
		s.missingSteps().recordStep(c, missingstep.TooLate, s.machine.Now)
	}
	return Result{Value: s.noStepAnswer(key, rec, why)}
}

// countDropped counts a step that is not judged. rec may be nil.
func (s *Shard) countDropped(key Key, rec *judge.InstanceRecord, c *statev1.Step, why judge.RequestEffect) {
	outcome := ledger.Outcome(why)
	if s.outcomes.active() {
		s.outcomes.current.dropped = outcome
		return
	}
	name := c.GetObservation().GetSpec()
	if name == "" && rec != nil {
		name = rec.Spec.Name
	}
	s.judge.Ledger.CountOne(ledger.OutcomeKey(key.Namespace, name, "", outcome), s.machine.Now, s.outcomes.example(rec, c, outcome))
}
