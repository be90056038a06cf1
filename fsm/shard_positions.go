package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A source may be read twice: after a crash, from a backup, or by mistake. So an identifier keeps the last position of each source, and
// drops the source's records up to it. When the identifier's tombstone expires, its global positions pass into high-water marks
// (high_water_marks.go), which count for the identifiers that have no position of their own. See "Positions" in doc.go.

// MaxSources is the most sources for which one identifier remembers the last position read. A step from a further source is refused, unless
// one of those positions can be forgotten.
const MaxSources = 32

// positionReadStatus says whether the record at a position of a source has been read before.
type positionReadStatus uint8

const (
	// positionUnread: the source's record is new. positionRead: it was read, as the identifier's own last position in that source shows, or
	// the source's high-water mark for all identifiers.
	positionUnread positionReadStatus = iota
	positionRead
	// positionMaybeErased: the source's record may be about an erased instance. Its position was read for an identifier whose positions
	// were removed early, as in an erasure. The shard knows only the group into which that identifier hashes, so it may be another one.
	positionMaybeErased
)

// lookUpPosition returns whether the position p was read for the identifier of an observation. last is the identifier's own position in
// that source, or else the high-water mark that shows p as read, or else zero. p and rec may be nil.
func (s *Shard) lookUpPosition(
	key machine.Key, rec *judge.InstanceRecord, o *statev1.Observation, p *typesv1.Position,
) (last positions.SourcePosition, read positionReadStatus) {
	if p == nil {
		return last, positionUnread
	}
	at := positions.Of(p, o.GetSpec(), 0)
	if rec != nil {
		if own, known := rec.Positions.Find(at.Source); known && own.Covers(at) {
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

// isReingestedAnew reports whether a step belongs to a re-ingest that judges its identifier anew, so that what was read before does not
// count. r is what the step says about how its source was read. rec may be nil.
func isReingestedAnew(rec *judge.InstanceRecord, r *typesv1.Reading) bool {
	return r.GetAgain() != 0 && (rec == nil || rec.Live == nil && rec.Positions == nil || rec.Positions.BeganAnewWith(r))
}

// isReingestedFromBeginning reports whether the re-ingest that r describes has just replaced the instance of rec, or has begun it anew
// without an adoption. The source's records about such an instance are not those of an erased one. rec may be nil.
func isReingestedFromBeginning(rec *judge.InstanceRecord, r *typesv1.Reading) bool {
	if rec == nil || rec.Incarnation == 0 || !isReingestedAnew(rec, r) {
		return false
	}
	return rec.Live == nil || !rec.Live.Adopted
}

// positionProvesNew reports whether a position that was not read before shows that its request is no retry, however old the request id is.
// It does if the position is global, or if the identifier still has a position of that source. rec and p may be nil.
func positionProvesNew(rec *judge.InstanceRecord, p *typesv1.Position) bool {
	return p.GetGlobal() || p != nil && rec != nil && rec.Positions.Index(p.GetSource()) >= 0
}

// effectIfHadElsewhere checks whether an instance that a re-ingest has not replaced already has a step which the re-ingest brings at a new
// position. It may have it from another source, such as a renamed file. The result is judge.EffectAlreadyRead if it has the step,
// judge.EffectOutOfOrder if it may have, and 0 for any other step. r may be nil.
func effectIfHadElsewhere(r *judge.InstanceRecord, c *statev1.Step) (effect judge.ObservationEffect) {
	o, at := c.GetObservation(), c.GetEventTime()
	if r == nil || o.GetReading().GetAgain() == 0 || o.GetPosition() == nil || r.Positions.BeganAnewWith(o.GetReading()) {
		return 0
	}
	var until int64 // when another source was last read; the steps that were stored later are of this step's source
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
		if st := h.At(seq); st.EventTime == at && in.StepMatches(seq, c) {
			if at != 0 && (seq == 1 || st.Data == judge.PayloadOf(c).Data) {
				return judge.EffectAlreadyRead
			}
			effect = judge.EffectOutOfOrder // the step may be a copy of the stored one, or another event
		}
	}
	if !h.Has(1) && h.Len() > 0 && at <= h.At(h.First).EventTime {
		return judge.EffectOutOfOrder
	}
	return effect
}

// movePosition stores the position of a step as the last one that its identifier has read in that source. outcome says what became of the
// step. The caller must have checked that the identifier can keep a position of that source (checkSourceLimit).
func (s *Shard) movePosition(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, outcome positions.SourceRecordOutcome) {
	s.editRecord(key, rec, func(rec *judge.InstanceRecord) {
		o := c.GetObservation()
		old, next := rec.Positions.All(), positions.OfObservation(o, cmp.Or(o.GetSpec(), rec.Spec.Name), s.machine.Now)
		next.Inherit(rec.Positions, c, outcome)
		if limits := c.GetSpecs(); next.Spec == "" && len(limits) > 0 {
			next.Spec = limits[0]
		}
		i := rec.Positions.Index(next.Source)
		if i < 0 && len(old) >= MaxSources {
			i = s.evictableSource(rec.Positions)
		}
		if i >= 0 {
			// A position of another source or specification is about to be forgotten, so keep it in a high-water mark.
			if old[i].SourceSpecKey != next.SourceSpecKey {
				s.highWaterMarks.absorb(key, groupOf(key), old[i:i+1], s.machine.Level)
			}
			if len(old) == 1 { // the usual case needs no new memory
				old[0] = next
				return
			}
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.Positions = positions.Append(old, next)
	})
}

// renewPosition stores the position of a held step again once it is judged, if the step was held for so long that the tombstone with that
// position has expired. The instance would otherwise not know how far that source was read.
func (s *Shard) renewPosition(key machine.Key, st heldStep) {
	p := st.cmd.GetObservation().GetPosition()
	wasHeldLong := st.arrived+int64(s.retention.requestWindow()) <= s.machine.Now
	if p == nil || !wasHeldLong || s.machine.Level < feature.HeldPositions {
		return
	}
	rec := s.loadRecord(key)
	if rec.Instance() == nil || s.checkSourceLimit(rec, p) != nil {
		return
	}
	last, known := rec.Positions.Find(p.GetSource())
	if !known || last.Major < p.GetMajor() {
		s.movePosition(key, rec, st.cmd, positions.SourceRecordOutcome{HadNoInstance: true})
	}
}

// checkSourceLimit refuses the position p if it is of a new source, and its identifier keeps positions of as many sources as it may
// (MaxSources) and can forget none of them. rec and p may be nil.
func (s *Shard) checkSourceLimit(rec *judge.InstanceRecord, p *typesv1.Position) *refusal.Error {
	if p == nil || rec == nil || len(rec.Positions.All()) < MaxSources || rec.Positions.Index(p.GetSource()) >= 0 || s.evictableSource(rec.Positions) >= 0 {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
		"position.source %q is one too many: the instance %q has had %d sources within the request window. Give a source the same name each time it is read",
		p.GetSource(), rec.Key.ID, MaxSources)
}

// evictableSource returns the index of the oldest position that an identifier can forget in favour of a new source, or -1. That is a global
// position, which a high-water mark can stand for, or one older than the time for which the shard remembers request ids.
func (s *Shard) evictableSource(ps *positions.SourcePositions) int {
	return slices.IndexFunc(ps.List, func(p positions.SourcePosition) bool {
		return p.Global || s.isOutsideWindow(recordstore.TombstoneExpiry{At: p.Time})
	})
}

// editPosition changes what the identifier's position at index i remembers of how its source was read, such as skipped ranges. It calls the
// function edit on a copy of that, and stores the identifier's record.
func (s *Shard) editPosition(rec *judge.InstanceRecord, i int, edit func(*statev1.ReadRecord)) {
	s.editRecord(rec.Key, rec, func(rec *judge.InstanceRecord) {
		list := slices.Clone(rec.Positions.List)
		list[i].EditRead(edit)
		rec.Positions = &positions.SourcePositions{List: list}
	})
}

// A source's record that is late and cannot get its rank is dropped, and counted as not checked. If it were judged in the instance's
// present state, it would deviate falsely, or move the instance back to an earlier state.

// latestEventTime returns the latest event time that the identifier of r has seen: in its latest step, or in a record of any source with
// the same mapping as the given source. It is 0 if there is none. r may be nil.
func latestEventTime(r *judge.InstanceRecord, source string) (at int64) {
	if r == nil {
		return 0
	}
	at = r.Positions.LatestEventTime(source)
	if in := r.Live; in != nil && in.History.Has(in.Latest()) {
		last := in.History.At(in.Latest())
		at = max(at, min(last.EventTime, last.Time))
	}
	return at
}

// isTooFarBehind reports whether a source's new record has an event time so far before the latest one of its identifier that it is out of
// order. The mapping sets how far that is. Clocks differ, so a step that the specification allows may be further behind than one that it
// forbids.
func (s *Shard) isTooFarBehind(rec *judge.InstanceRecord, c *statev1.Step) bool {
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
	case o.GetSpec() != "" && o.GetSpec() != rec.Spec.Name, // a step for another specification is refused later, and not dropped
		rec.Live.Novelty(c) != judge.RowNew:
		return false
	}
	version := s.judge.Spec(rec.Live.Spec)
	steps, err := s.judge.PlanSteps(nil, rec.Key, version, rec.Live.State, c)
	if err != nil || len(steps) == 0 {
		return err != nil
	}
	_, forbidden := version.Table().Find(steps[0].T)
	fits := steps[0].Kind != judge.StepImplied && (forbidden == "" || !s.judge.LooksUp(version))
	return !fits || behind >= o.GetReading().GetAllowedSkewMillis()
}

// fillsSkippedRange reports whether a source's record with a local position is new although later positions were read, and can be inserted
// as a late step. An example is version 3 of a row that arrives after the versions 2 and 4.
func (s *Shard) fillsSkippedRange(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	if in == nil || o.GetPosition().GetGlobal() || !s.judge.ReordersSteps(s.judge.Spec(in.Spec), in) {
		return false
	}
	own, known := rec.Positions.Find(o.GetPosition().GetSource())
	req := judge.StepRequest{StepPayload: judge.PayloadOf(c), Arrived: s.machine.Now}
	e := judge.EvidenceOf(c, &req, s.machine.Now)
	if !known || !e.HasFlag(judge.Movable) {
		return false
	}
	// next will be the lowest major number of a position that was read, and that lies after this record's position.
	major, minor := o.GetPosition().GetMajor(), o.GetPosition().GetMinor()
	next := major + 1
	if o.GetReading() != nil {
		skipped := own.SkippedRangeOf(major)
		if skipped < 0 {
			return false
		}
		next = own.Read.Holes[skipped+1] + 1
	}
	hasNext, reaches := false, false
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < judge.MaxReplayed && !reaches; seq-- {
		st := in.History.At(seq)
		if st.Source == e.Source && st.Extra.GetMajor() == major && st.Extra.GetMinor() == minor {
			return false
		}
		hasNext = hasNext || st.Source == e.Source && st.Extra.GetMajor() == next
		// A sender that says nothing about how it reads its source (Reading) leaves no list of the numbers that it has passed over. Then
		// only the history tells whether this position was read.
		lower := st.Source == e.Source && st.Extra.GetMajor() < major
		begins := seq == 1 && st.HasFlag(judge.Movable) && (st.Source != e.Source || st.HasFlag(judge.GuessedBeginning))
		reaches = begins || lower && !st.HasFlag(judge.ArrivedLate)
		if !st.HasFlag(judge.Movable) {
			break
		}
	}
	// The source's next record has left no step if it had no action and found the instance in its state already. Without an action of its
	// own, this late record needs that step after it, to lead back to that state.
	return (reaches || o.GetReading() != nil) && (hasNext || c.GetAction() != "")
}

// recordIfInSkippedRange reports whether the position of an observation has a number that its source has passed over for the identifier,
// such as version 3 of a row after 2 and 4. If so, the number counts as read once the last step of the source's record has come. If dropped
// is set, the identifier's position also counts the step as out of order.
func (s *Shard) recordIfInSkippedRange(rec *judge.InstanceRecord, o *statev1.Observation, dropped bool) bool {
	if rec == nil || o.GetReading() == nil {
		return false
	}
	i, major := rec.Positions.Index(o.GetPosition().GetSource()), o.GetPosition().GetMajor()
	if i < 0 {
		return false
	}
	skipped := rec.Positions.List[i].SkippedRangeOf(major)
	if skipped < 0 {
		return false
	}
	s.editPosition(rec, i, func(read *statev1.ReadRecord) {
		if dropped {
			read.OutOfOrder++
		}
		if o.GetReading().GetLast() {
			read.Holes = positions.RemoveFromSkipped(read.Holes, skipped, major)
		}
	})
	return true
}

// recordIfContradicts reports whether a source has given the local position of a step to a different record before, as when two changes of
// a row have one version. If so, the identifier's position counts the step as out of order, and the caller must drop the step. It reports
// false wherever the earlier record may have left no step in the history to compare with.
func (s *Shard) recordIfContradicts(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	r, major := o.GetReading(), o.GetPosition().GetMajor()
	if in == nil || r == nil || o.GetPosition().GetGlobal() || o.GetMode() == statev1.Observation_MODE_BEGINS || o.GetOnce() != nil || in.History.Len() == 0 {
		return false
	}
	i := rec.Positions.Index(o.GetPosition().GetSource())
	if i < 0 || s.heldStepsOf(rec.Key) != nil || slices.ContainsFunc(c.GetAfter(), func(id string) bool { return id != spec.Initialisation }) {
		return false
	}
	own, h := rec.Positions.List[i], &in.History
	if own.Read.GetMapping() != r.GetMapping() || major < own.Read.GetOtherBelow() || own.Read.GetOutOfOrder() > 0 {
		return false
	}
	at, oldest := c.GetEventTime(), h.At(h.First)
	timed := at != 0 && !r.GetSourceTime()
	// The earlier record with this position must have come while the instance was there. If the number of the identifier's first position
	// is 0, it may be unknown: before feature.Readings it was not stored.
	isLast := major == own.Major && (own.Time > oldest.Time || own.Time == oldest.Time && h.Has(1))
	isEarlier := own.Read.GetFirst() > 0 && h.Has(1) && timed && oldest.EventTime != 0 && at > oldest.EventTime
	if !isLast && !isEarlier {
		return false
	}
	for seq := in.Seq; h.Has(seq); seq-- {
		// A source's record without an action leaves no step if its instance has the state already, so a step at any time may match it.
		if (!timed || c.GetAction() == "" || h.At(seq).EventTime == at) && in.StepMatches(seq, c) {
			return false
		}
	}
	s.editPosition(rec, i, func(read *statev1.ReadRecord) { read.OutOfOrder++ })
	return true
}

// dropObservation counts an observation that is not judged, and returns the response. The response tells the sender the reason, which is
// given in why. If the reason is that the observation came too late to get its rank, it also becomes a missing step of its instance. rec
// may be nil.
func (s *Shard) dropObservation(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, why judge.ObservationEffect) machine.Result {
	s.countDropped(key, rec, c, why)
	if why == judge.EffectOutOfOrder && rec.Instance() != nil {
		s.missingSteps().recordStep(c, missingstep.TooLate, s.machine.Now)
	}
	return machine.Result{Value: s.noStepAnswer(key, rec, why)}
}

// countDropped counts a step that is not judged as not checked. The parameter why is the reason. If the shard counts what became of every
// request anyway, it only sets the reason for that count, so that the request counts once. rec may be nil.
func (s *Shard) countDropped(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, why judge.ObservationEffect) {
	outcome := ledger.Outcome(why)
	if s.outcomes.active() {
		s.outcomes.current.dropped = outcome
		return
	}
	name := c.GetObservation().GetSpec()
	if name == "" && rec != nil {
		name = rec.Spec.Name
	}
	s.judge.Ledger.CountOne(ledger.OutcomeKey(key.Namespace, name, "", outcome), s.machine.Now, s.outcomes.exampleOf(rec, c, outcome))
}

// countUninserted counts a late step that could not get its rank as not checked: as out of order if it comes from a source, and as too late
// if it comes from a program.
func (s *Shard) countUninserted(rec *judge.InstanceRecord, c *statev1.Step) {
	why := judge.EffectOutOfOrder
	if o := c.GetObservation(); o.GetPosition() == nil && o.GetReading() == nil {
		why = judge.ObservationEffect(ledger.TooLate)
	}
	s.countDropped(rec.Key, rec, c, why)
}
