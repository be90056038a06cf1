package judge

import (
	"cmp"
	"slices"
	"time"

	xxhash "github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// OrderEvidence is what a stored step keeps of its request, besides its times, so that the step can be ranked among the others and be
// judged again. It is empty below feature.Order, and for a step that has no time at all.
//
// A step keeps enough for a replay to derive it anew in another state. If a program reports "pay, at 10:01" in order, the step has the
// flags Movable and NewestSoFar and nothing else. It lacks NamedState, so a replay looks up the state after pay again. A change of a
// database row also has FromSource, a Source and a Database.
type OrderEvidence struct {
	// Extra has the evidence that few steps need, such as causes and a row version. It is nil for most steps, and replaced, never changed.
	Extra *statev1.RareEvidence
	// Source is a hash of the step's source if that source proves the order of its steps. It is the constant ProgramVersionSource if a
	// program has sent the step with a row version, and otherwise 0. Database is a checksum that identifies the database which committed
	// the step, or 0.
	Source   uint32
	Database uint16
	Flags    OrderEvidenceFlags
}

// OrderEvidenceFlags is the set of yes-or-no facts in the order evidence of a step. The values are stored. The common flags have the low bits, so
// that they take one byte.
type OrderEvidenceFlags uint16

const (
	// Movable is set if the step can be judged again, so that a late step can be ranked before it.
	Movable OrderEvidenceFlags = 1 << iota
	// NewestSoFar is set if no step of a lower rank has a later time, or was stored after waiting in vain for its cause. The scan that goes
	// back through the history to find the rank of a new step can stop at this step, if the new one happened later.
	NewestSoFar
	// NamedState is set if the request has named the state after the step, and namedOldState if it has named the state before it.
	NamedState
	namedOldState
	// FromSource is set if the request came from a source, with a position.
	FromSource
	// MixedReporters is set if both a program and a source have reported steps of the instance so far.
	MixedReporters
	// ArrivedLate is set if the step arrived after a step that happened later, by the times or by better evidence.
	ArrivedLate
	// HasVersion is set if the step has a number that orders it among the steps of its instance: the version of its database row, or a
	// position in its source that counts for this instance alone. The number is in Extra.Major and Extra.Minor.
	HasVersion
	// GuessedBeginning is set on a first step that Spex derived from a source's record which did not say that it creates the instance.
	GuessedBeginning
	// ReportedTwice is set if both a program and a source have reported this step.
	ReportedTwice
	// ReplayBarrier is set if something that is no step, such as a backfill, has changed the instance after this step arrived. A replay
	// would lose that change, so none may begin before the step.
	ReplayBarrier
	// choiceBit is the lowest of the bits that record how a search for another order has moved the step away from the rank that its time
	// gives it (a timeline.Choice). choiceMask has all of these bits.
	choiceBit
	choiceMask = choiceBit * OrderEvidenceFlags(timeline.AgainstTimes|timeline.First|timeline.Last)
	// standsForRecord is set on a beginning whose record has made no other step, as one that names only a state. If an earlier record
	// takes the beginning, that record becomes a step. All bits are in use, so this is the bit of the choice timeline.First, which means
	// nothing for a beginning: no search moves that step.
	standsForRecord = choiceBit * OrderEvidenceFlags(timeline.First)
	// DatedByArrival is set if the arrival of the step counts as its time (see IsDatedByArrival). It is the bit of the choice
	// timeline.Last, which means something only for the change of a database.
	DatedByArrival = choiceBit * OrderEvidenceFlags(timeline.Last)
)

// EvidenceOf gathers the order evidence of the command c, whose request req is applied at the time now. The evidence is empty if the
// request has no time of any kind, and no position among the source's records of its own instance, such as a row version.
func EvidenceOf(c *statev1.Step, req *StepRequest, now int64) (e OrderEvidence) {
	o := c.GetObservation()
	position, sourceInfo := o.GetPosition(), o.GetReading()
	hasLocalPosition := position != nil && !position.GetGlobal()
	var commit int64
	if sourceInfo.GetDatabase() != 0 {
		commit = cmp.Or(sourceInfo.GetCommitTime(), req.EventTime)
	}
	if cmp.Or(req.EventTime, req.DatedAt, commit) == 0 && !hasLocalPosition {
		return e
	}
	e.SetFlag(DatedByArrival, req.DatedAt != 0)
	e.SetFlag(Movable, MayMove(c))
	e.SetFlag(NamedState, c.GetToState() != "")
	e.SetFlag(namedOldState, o.GetFromState() != "")
	e.SetFlag(FromSource, position != nil)
	e.SetFlag(HasVersion, hasLocalPosition)
	overtakable := commit != 0 && req.Arrived != now // the step was held, so later changes of its source may have passed it
	if position != nil && (hasLocalPosition || !overtakable && (commit != 0 || sourceInfo.GetSkewMillis() == 0)) {
		e.Source = hashOfSource(position.GetSource())
	}
	if commit != 0 {
		e.Database = shortChecksum(sourceInfo.GetDatabase())
	}
	happened := cmp.Or(commit, req.DatedAt)
	unusualTime := happened != 0 && happened != req.EventTime && (commit != 0 || happened != req.Arrived)
	usual := !unusualTime && !hasLocalPosition && len(req.Causes)+len(req.MissingCauses) == 0 && req.Arrived == now
	ownTime := commit == 0 && sourceInfo.GetOutbox() != 0
	namesStream := sourceInfo.GetSeveralStreams() && position.GetGlobal()
	tellsOrder := namesStream || sourceInfo.GetLogPlace() != nil
	tellsMore := ownTime || tellsOrder || c.GetDoubtMillis() != 0 || c.Version != nil || sourceInfo.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.Extra = &statev1.RareEvidence{Causes: req.Causes, MissingCauses: req.MissingCauses, HeldNanos: now - req.Arrived, DoubtMillis: c.GetDoubtMillis()}
	e.Extra.Deletion, e.Extra.LogPlace = sourceInfo.GetDeletion(), sourceInfo.GetLogPlace()
	if namesStream {
		e.Extra.Stream = hashOfSource(position.GetSource())
	}
	if ownTime {
		e.Extra.Outbox = sourceInfo.GetOutbox()
	}
	if unusualTime {
		e.Extra.CommitTime = happened
	}
	if hasLocalPosition {
		e.Extra.Major, e.Extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.SetFlag(HasVersion, true)
		e.Source, e.Extra.Major = ProgramVersionSource, c.GetVersion()
	}
	return e
}

// hashOfSource returns the number by which order evidence names the source of a position. It is never 0, which stands for none.
func hashOfSource(source string) uint32 { return max(uint32(xxhash.Sum64String(source)), 1) }

// inOtherStream reports whether two steps are known to come from different topics, partitions or files.
func (e *OrderEvidence) inOtherStream(o *OrderEvidence) bool {
	own, other := e.Extra.GetStream(), o.Extra.GetStream()
	return own != 0 && other != 0 && own != other
}

// MayMove reports whether a command is of a kind whose step may get another rank than that of its arrival. Snapshots, resyncs, backfills
// and steps from an event log, among others, stay where they arrive.
func MayMove(c *statev1.Step) bool {
	o := c.GetObservation()
	switch o.GetMode() {
	case statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC, statev1.Observation_MODE_FORGET:
		return false
	}
	return !FromLog(c) && c.GetBehind() == "" && (o.GetPast() == nil || onlyAnnounces(o.GetPast())) && !IsBackfillOnly(c)
}

// ProgramVersionSource stands in for the hash of a source (OrderEvidence.Source) in all steps to which a program has given a row version.
// Versions are compared only within one source, and these must be compared with each other.
const ProgramVersionSource = 1

// shortChecksum folds a checksum into 16 bits. The result is never 0, which stands for none.
func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// ForPlannedStep returns the order evidence to store with st, one of the steps that Spex has derived from a request with the evidence e.
// The parameter own is set for the last of them, the request's own step. The steps before it, a derived beginning or an implied step, get
// only a part of the evidence.
func (e OrderEvidence) ForPlannedStep(st StepFromObservation, own bool) OrderEvidence {
	begins := st.T.From == ""
	switch {
	case !own && begins:
		e.Flags &^= NamedState | namedOldState
	case !own:
		e = OrderEvidence{Flags: e.Flags & (Movable | FromSource | MixedReporters | DatedByArrival)}
	case st.Kind == StepInferred || st.Kind == StepAdopted:
		e.SetFlag(NamedState, e.Flags != 0)
	}
	e.SetFlag(GuessedBeginning, begins && e.HasFlag(GuessedBeginning))
	e.SetFlag(Movable, st.Kind != StepAdopted && e.HasFlag(Movable)) // the history keeps too little to judge an adoption again
	return e
}

// HasFlag reports whether any of the flags in f is set.
func (e *OrderEvidence) HasFlag(f OrderEvidenceFlags) bool { return e.Flags&f != 0 }

// SetFlag sets or clears all flags in f.
func (e *OrderEvidence) SetFlag(f OrderEvidenceFlags, set bool) {
	if set {
		e.Flags |= f
	} else {
		e.Flags &^= f
	}
}

// Choice returns how a search for another order has moved the step away from the rank that its time gives it. It is 0 for a step that was
// not moved.
func (e *OrderEvidence) Choice() timeline.Choice {
	return timeline.Choice(e.Flags & choiceMask / choiceBit)
}

func (e *OrderEvidence) setChoice(c timeline.Choice) {
	e.Flags = e.Flags&^choiceMask | OrderEvidenceFlags(c)*choiceBit
}

// againstTimes reports whether a search for another order has ranked the step later than its time says, which it may since the senders'
// clocks do not prove that time.
func (e *OrderEvidence) againstTimes() bool { return e.Choice()&timeline.AgainstTimes != 0 }

// EditExtra returns the rarely needed part of the evidence (Extra) for the caller to change, and never nil. Readers may share that part, so
// EditExtra first replaces it by a copy.
func (e *OrderEvidence) EditExtra() *statev1.RareEvidence {
	if e.Extra == nil {
		e.Extra = &statev1.RareEvidence{}
	} else {
		e.Extra = proto.CloneOf(e.Extra)
	}
	return e.Extra
}

// outbox returns a checksum that identifies the outbox from which the step came, or 0 if it came from none.
func (e *OrderEvidence) outbox() uint16 {
	switch {
	case e.HasFlag(FromSource):
		return 0
	case e.Extra.GetOutbox() != 0:
		return shortChecksum(e.Extra.Outbox)
	}
	return e.Database
}

// Happened returns the best known time at which a step happened: that of its database commit, or else its event time, or else that of its
// arrival if that counts (IsDatedByArrival). Otherwise it is 0.
func (st *Step) Happened() int64 {
	switch {
	case st.Extra.GetCommitTime() != 0:
		return st.Extra.CommitTime
	case st.EventTime == 0 && st.HasFlag(DatedByArrival):
		return st.arrived()
	}
	return st.EventTime
}

// arrived returns when the request of the step reached Spex. That is before Step.Time if the step was held.
func (st *Step) arrived() int64 { return st.Time - st.Extra.GetHeldNanos() }

// ClockUncertainty returns how long after its event time the step may really have happened, since its sender's clock may be behind. The
// uncertainty never reaches beyond the arrival of the step.
func (st *Step) ClockUncertainty() int64 {
	stated := int64(st.Extra.GetDoubtMillis()) * int64(time.Millisecond)
	if st.Extra.GetMisdated() {
		stated = st.arrived() - st.EventTime
	}
	if stated == 0 || st.EventTime == 0 || st.EventTime >= st.arrived() {
		return 0
	}
	return min(st.EventTime+stated, st.arrived()) - st.EventTime
}

// minTimeApart returns the least time that can really lie between the steps a and b. The parameter apart is the difference of their stated
// times. The result is less if the earlier step may have happened later than stated, because its sender's clock may be behind.
func minTimeApart(apart int64, a, b *Step) int64 {
	earlier := a
	if b.Happened() < a.Happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.ClockUncertainty()-earlier.commitDelay(), 0)
}

// TimelineStep returns the order evidence of the step in the form by which package timeline sorts steps. seq is the step's sequence number,
// and the parameter tolerance is the least difference of clocks to allow for; either may be 0 if it does not matter. If the step has no
// time, or one far in the future, the time of its arrival is used.
func (st *Step) TimelineStep(seq uint64, tolerance int64) timeline.Step {
	s := timeline.Step{Seq: seq, Source: st.Source, Database: st.Database, Commit: st.Happened(), Tolerance: tolerance, Choice: st.Choice()}
	s.Time = st.rankedAt()
	s.NotAfter = min(s.Time, st.arrived())
	if r := st.Extra; r != nil {
		s.Causes, s.Tolerance = r.Causes, max(tolerance, r.ToleranceNanos)
		s.Uncertainty, s.Misdated = st.ClockUncertainty(), r.Misdated
		s.Versioned, s.Version = st.HasFlag(HasVersion), [2]uint64{r.Major, r.Minor}
		s.OnlyByVersion = s.Versioned && !st.HasFlag(FromSource)
		s.Place = timelinePlace(r.LogPlace)
	}
	return s
}

// sameTransaction reports whether two steps are changes of one database transaction.
func (st *Step) sameTransaction(o *Step) bool {
	return st.Database != 0 && st.commit().Is(o.commit())
}

// waitedFor reports whether the step names the request id as a cause, and was stored without it after waiting in vain.
func (st *Step) waitedFor(id string) bool { return slices.Contains(st.Extra.GetMissingCauses(), id) }

// Untimed reports whether the step was reported with an action, but nothing tells when it happened, not even its arrival. From
// feature.ArrivalTimes on, few steps are. Such a step keeps its rank. If a source reports on the same instance, the time of the step's
// arrival is used to find a record of the same event, and to tell which records cannot be ranked against the step.
func (st *Step) Untimed() bool {
	return st.Happened() == 0 && st.Flags&^(ReportedTwice|MixedReporters) == 0 && st.Kind == StepReported
}

// Replayable reports whether a replay can begin before the step. For that, it must be possible to judge the step again, and nothing that a
// replay would lose, such as a backfill, must have changed the instance after it (ReplayBarrier).
func (st *Step) Replayable() bool { return st.Flags&(Movable|ReplayBarrier) == Movable }

// IsUninserted reports whether the step arrived late but could not get its true rank, and so was judged at the end of the history.
func (st *Step) IsUninserted() bool { return st.HasFlag(ArrivedLate) && !st.HasFlag(Movable) }

// requestedTransition returns what the request behind a stored step has said about its transition. The states and the action that Spex has
// derived are empty, so that a replay can derive them again. The step must have the flag Movable.
func (st *Step) requestedTransition() (t model.Transition) {
	if st.isImplied() { // the source's record has named only a state, as both the old and the new one
		return model.Transition{From: st.T.To, To: st.T.To}
	}
	if st.HasFlag(namedOldState) {
		t.From = st.T.From
	}
	if st.Kind == StepReported {
		t.Action = st.T.Action
	}
	if st.HasFlag(NamedState) {
		t.To = st.T.To
	}
	return t
}

// isDerived reports whether another order could change what the step is: its action, or the need for an implied step before it, depends on
// the state in which it finds the instance.
func (st *Step) isDerived() bool { return st.Kind != StepReported || st.HasFlag(namedOldState) }

// isImplied reports whether the step is an implied step, which only leads to the old state that a request has named. That includes an
// implied step which a replay has since found needless (StepSetAside).
func (st *Step) isImplied() bool {
	return st.Kind == StepImplied || st.Kind == StepSetAside && st.T.Action == spec.Missed
}

// isImpliedByNext reports whether the step is an implied step that belongs to the request of the next step, and changes its rank together
// with that step. From feature.LoneMissed on, an implied step stands alone if its request has stored no other step. That happens if a
// source's record has no action, and names the same old and new state.
func (st *Step) isImpliedByNext(level uint32) bool {
	standsAlone := level >= feature.LoneMissed && st.HasFlag(namedOldState)
	return st.isImplied() && !standsAlone
}

// closeStepCriteria has the settings that decide, besides the steps themselves, whether the times of two steps prove their order.
// Judge.CloseStepCriteria takes them from the specification and the feature level.
type closeStepCriteria struct {
	// exact is set if the specification says that programs take their event times while they hold the lock of the row, so that even close
	// times prove an order. That counts only for the steps that were stored after exactSince.
	exact      bool
	exactSince int64
	// sourcesApart says that a source counts as a process with a clock of its own, apart from all programs and other sources. Nearly equal
	// times from the source and from elsewhere then prove no order. It is set from feature.SourcesApart on.
	sourcesApart bool
	// threads says that close times prove an order only with evidence that the steps were taken in turn. It is set from feature.Threads on.
	threads bool
	// skew is how far the clock of an outbox's database may differ from other clocks, in nanoseconds. Within that time, a step from the
	// outbox and one from elsewhere have no proved order. It is 0 below feature.OutboxesWait.
	skew int64
	// doubtsFuture says that a step which is dated in the future may have happened at any time before it arrived. It is set from
	// feature.FutureTimes on.
	doubtsFuture bool
}

// IsCloseTo reports whether the times of two steps fail to prove their order. Either they are nearly the same and the steps may have raced,
// or a clock may be wrong (mayBeSkewed).
func (st *Step) IsCloseTo(o *Step, c closeStepCriteria) bool {
	if st.isExported() && o.isExported() {
		return st.isTiedWith(&o.OrderEvidence)
	}
	return st.timesProveNoOrder(o, c) && !st.takenInTurn(o, c) || st.mayBeSkewed(o, c)
}

// timesProveNoOrder reports whether the times of two steps are too near to prove an order, assuming that different processes have dated
// them. Two commits of one database have a proved order. If the specification declares event times exact, near times prove an order
// too, unless they are equal within their precision, or the later one is a commit whose transaction may include the other step.
func (st *Step) timesProveNoOrder(o *Step, c closeStepCriteria) bool {
	if st.Happened() == 0 || o.Happened() == 0 || !st.hasNearTime(o, c) {
		return false
	}
	if st.commitsLeaveOpen(o) {
		return true
	}
	oneClock := st.Database != 0 && st.Database == o.Database
	if oneClock {
		return st.sameTransaction(o) && st.inOtherStream(&o.OrderEvidence)
	}
	later := st
	if o.Happened() > st.Happened() {
		later = o
	}
	endsTransaction := later.Database != 0 // the earlier step may be a part of the transaction that the later one commits
	hasArrival := st.IsDatedByArrival() || o.IsDatedByArrival()
	exact := c.exact && min(st.Time, o.Time) > c.exactSince && !hasArrival
	return !exact || endsTransaction || timeline.Tied(st.Happened(), o.Happened())
}

// hasNearTime reports whether two steps have nearly the same time, whoever dated them. It compares both their commit times and their event
// times, since a row may have its event time from a column, and be committed long after that.
func (st *Step) hasNearTime(o *Step, c closeStepCriteria) bool {
	if timeline.Close(st.Happened(), o.Happened()) || st.mayBeSkewed(o, c) {
		return true
	}
	if st.sameTransaction(o) || st.commitsLeaveOpen(o) {
		return true
	}
	dated := st.EventTime != 0 && o.EventTime != 0
	return c.sourcesApart && dated && timeline.Close(st.EventTime, o.EventTime)
}

// mayBeSkewed reports whether a clock leaves the order of two steps open, whatever the order of their arrival. Either one is dated in the
// future. Or one is the row of an outbox, whose relay polls, the other is from elsewhere, and their times lie within the tolerance.
func (st *Step) mayBeSkewed(o *Step, c closeStepCriteria) bool {
	if c.doubtsFuture && (st.mayPrecedeByReplacedTime(o) || o.mayPrecedeByReplacedTime(st)) {
		return true
	}
	if st.outbox() == o.outbox() || c.skew == 0 {
		return false
	}
	first, last := min(st.Happened(), o.Happened()), max(st.Happened(), o.Happened())
	return first > 0 && last-first <= c.skew
}

// takenInTurn reports whether there is evidence that two steps did not race: one thread has taken both, or they have their places in one
// outbox or in one source that proves its order. The lines of a log that only their times order are no such evidence, since many threads
// write one log.
func (st *Step) takenInTurn(o *Step, c closeStepCriteria) bool {
	switch {
	case !c.threads:
		return st.legacyOneProcess(o, c)
	case !st.sameReporter(o):
		return false
	case st.HasFlag(FromSource) && st.Source != 0, st.outbox() != 0 && st.outbox() == o.outbox():
		return true
	}
	return st.Stamp.SameThread(o.Stamp)
}

// sharesClock reports whether one process has dated two steps, so that a wrong clock has moved both alike.
func (st *Step) sharesClock(o *Step, c closeStepCriteria) bool {
	if !c.threads {
		return st.legacyOneProcess(o, c)
	}
	return st.sameReporter(o) && st.Stamp.SameProcess(o.Stamp)
}

// legacyOneProcess stands for takenInTurn and sharesClock below feature.Threads: nothing shows that two processes have dated the steps.
// Steps from two different log sources count as those of one process only if both name the same replica of a service.
func (st *Step) legacyOneProcess(o *Step, c closeStepCriteria) bool {
	if !st.Stamp.Indistinct(o.Stamp) {
		return false
	}
	if !c.sourcesApart || st.sameReporter(o) {
		return true
	}
	return st.Database|o.Database == 0 && st.Stamp.Fields().Replica != ""
}

// sameReporter reports whether two steps were both reported by programs, or both by the same source.
func (st *Step) sameReporter(o *Step) bool {
	if !st.HasFlag(FromSource) || !o.HasFlag(FromSource) {
		return st.HasFlag(FromSource) == o.HasFlag(FromSource)
	}
	return st.Source == o.Source && st.Database == o.Database && !st.inOtherStream(&o.OrderEvidence)
}

// whyUnordered returns why the order of two steps is not proved, as one of the reasons of package possible. It becomes the reason of a
// possible deviation that a swap of the two steps avoids.
func (st *Step) whyUnordered(o *Step, c closeStepCriteria) string {
	bothVersioned := st.Source == ProgramVersionSource && o.Source == ProgramVersionSource
	switch near := st.IsCloseTo(o, c); {
	case st.isTiedWith(&o.OrderEvidence):
		return possible.EqualTimes
	case st.logLeavesOpen(o):
		return possible.NoLogPlace
	case !near && (st.hasSourceTolerance() || o.hasSourceTolerance()):
		return possible.SourceClock
	case !near, st.mayBeSkewed(o, c):
		return possible.Clocks
	case bothVersioned && st.Extra.GetMajor() == o.Extra.GetMajor():
		return possible.SameVersion
	case !st.sameReporter(o):
		return possible.TwoReporters
	}
	return possible.CloseSteps
}

// hasSourceTolerance reports whether the step came late from a source whose mapping, by its setting clock_skew, allows clocks to differ by
// more than the specification's tolerance does.
func (st *Step) hasSourceTolerance() bool {
	return st.HasFlag(FromSource) && st.Database == 0 && st.Extra.GetToleranceNanos() != 0
}

// isUndecided reports whether f, a fault of the step with this evidence, is undecided: a search for another order has given up about it.
// The step remembers that, so that each replay makes a possible deviation of the fault, until another search decides it.
func (e *OrderEvidence) isUndecided(f faultKey) bool {
	return slices.ContainsFunc(e.Extra.GetUndecided(), func(u *statev1.UndecidedFault) bool { return undecidedFault(f.seq, u) == f })
}

// setUndecided records about which faults of the step a search for another order has given up. It replaces the step's earlier list by those
// elements of faults that belong to the step, whose sequence number is seq. If the transition timeout was on the earlier list, the step
// counts as timed out again, so that a replay finds that fault.
func (st *Step) setUndecided(seq uint64, faults []faultKey) {
	st.TimedOut = st.TimedOut || st.isUndecided(timeoutFault(seq))
	var own []*statev1.UndecidedFault
	for _, f := range faults {
		if f.seq == seq {
			own = append(own, &statev1.UndecidedFault{Kind: f.kind, Rule: f.rule, Key: f.key})
		}
	}
	if len(own)+len(st.Extra.GetUndecided()) > 0 {
		st.EditExtra().Undecided = own
	}
}
