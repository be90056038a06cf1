package judge

import (
	"cmp"
	"slices"
	"time"

	xxhash "github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// OrderEvidence is what a stored step keeps of its request, besides its times, so that the step can be ranked among the others and be
// judged again. It is empty below feature.Order, and for most steps without an event time.
//
// A step keeps enough for a replay to derive it anew in another state. If a program reports "pay, at 10:01" in order, the step has the
// flags Movable and NewestSoFar and nothing else. It lacks NamedState, so a replay looks up the state after pay again. A change of a
// database row also has FromSource, a Source and a Database.
type OrderEvidence struct {
	// Extra has the evidence that few steps need, such as causes and a row version. It is nil for most steps, and replaced, never changed.
	Extra *statev1.RareEvidence
	// Source is a hash of the step's source if that source proves the order of its steps, ProgramVersionSource for a step with a row
	// version from a program, and else 0. Database is a checksum of the database that committed the step, or 0.
	Source   uint32
	Database uint16
	Flags    OrderFlags
}

// OrderFlags is the set of yes-or-no facts in the order evidence of a step. The values are stored. The common flags have the low bits, so
// that they take one byte.
type OrderFlags uint16

const (
	// Movable is set if the step can be judged again, so that a late step can be ranked before it.
	Movable OrderFlags = 1 << iota
	// NewestSoFar is set if no step of a lower rank has a later time, or has waited in vain for a cause. The scan for the rank of a later
	// step can stop at such a step.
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
	// HasVersion is set if Extra.Major and Extra.Minor have the row version of the request, or its position among the records of its
	// instance.
	HasVersion
	// GuessedBeginning is set on a first step that Spex derived from a record which did not say that it begins the instance.
	GuessedBeginning
	// ReportedTwice is set if both a program and a source have reported this step.
	ReportedTwice
	// ReplayBarrier is set if something that is no step, such as a backfill, has changed the instance after this step arrived. A replay
	// would lose that change, so none may begin before the step.
	ReplayBarrier
	// choiceBit is the lowest of the bits that hold the step's timeline.Choice, and choiceMask has all of them.
	choiceBit
	choiceMask = choiceBit * OrderFlags(timeline.AgainstTimes|timeline.First|timeline.Last)
)

// EvidenceOf gathers the order evidence of the command c, whose request req is applied at the time now. The evidence is empty if the
// command has no event time, no commit time, and no position that counts for its instance alone.
func EvidenceOf(c *statev1.Step, req *StepRequest, now int64) (e OrderEvidence) {
	o := c.GetObservation()
	position, sourceInfo := o.GetPosition(), o.GetReading()
	hasLocalPosition := position != nil && !position.GetGlobal()
	var commit int64
	if sourceInfo.GetDatabase() != 0 {
		commit = cmp.Or(sourceInfo.GetCommitTime(), req.EventTime)
	}
	if req.EventTime == 0 && commit == 0 && !hasLocalPosition {
		return e
	}
	e.SetFlag(Movable, MayMove(c))
	e.SetFlag(NamedState, c.GetToState() != "")
	e.SetFlag(namedOldState, o.GetFromState() != "")
	e.SetFlag(FromSource, position != nil)
	e.SetFlag(HasVersion, hasLocalPosition)
	overtakable := commit != 0 && req.Arrived != now // later changes of its source may have passed it while it was held
	if position != nil && (hasLocalPosition || !overtakable && (commit != 0 || sourceInfo.GetSkewMillis() == 0)) {
		e.Source = max(uint32(xxhash.Sum64String(position.GetSource())), 1)
	}
	if commit != 0 {
		e.Database = shortChecksum(sourceInfo.GetDatabase())
	}
	ownCommit := commit != 0 && commit != req.EventTime
	usual := !ownCommit && !hasLocalPosition && len(req.Causes)+len(req.MissingCauses) == 0 && req.Arrived == now
	ownTime := commit == 0 && sourceInfo.GetOutbox() != 0
	tellsMore := ownTime || c.GetDoubtMillis() != 0 || c.Version != nil || sourceInfo.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.Extra = &statev1.RareEvidence{Causes: req.Causes, MissingCauses: req.MissingCauses, HeldNanos: now - req.Arrived, DoubtMillis: c.GetDoubtMillis()}
	e.Extra.Deletion = sourceInfo.GetDeletion()
	if ownTime {
		e.Extra.Outbox = sourceInfo.GetOutbox()
	}
	if ownCommit {
		e.Extra.CommitTime = commit
	}
	if hasLocalPosition {
		e.Extra.Major, e.Extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.SetFlag(HasVersion, true)
		e.Source, e.Extra.Major = ProgramVersionSource, c.GetVersion()
	}
	return e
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

// ProgramVersionSource is the OrderEvidence.Source of all steps to which a program has given a row version, so that their versions are
// compared with each other.
const ProgramVersionSource = 1

// shortChecksum folds a checksum into 16 bits. The result is never 0, which stands for none.
func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// ForPlannedStep returns the evidence to store with st, one of the steps that a request with the evidence e leads to. own is set for the
// last of them, the request's own step. The steps before it, a derived beginning or an implied step, get only a part of the evidence.
func (e OrderEvidence) ForPlannedStep(st StepFromObservation, own bool) OrderEvidence {
	begins := st.T.From == ""
	switch {
	case !own && begins:
		e.Flags &^= NamedState | namedOldState
	case !own:
		e = OrderEvidence{Flags: e.Flags & (Movable | FromSource | MixedReporters)}
	case st.Kind == StepInferred || st.Kind == StepAdopted:
		e.SetFlag(NamedState, e.Flags != 0)
	}
	e.SetFlag(GuessedBeginning, begins && e.HasFlag(GuessedBeginning))
	e.SetFlag(Movable, st.Kind != StepAdopted && e.HasFlag(Movable)) // a history lacks what an adoption needs to be judged
	return e
}

// HasFlag reports whether any of the flags in f is set.
func (e *OrderEvidence) HasFlag(f OrderFlags) bool { return e.Flags&f != 0 }

// SetFlag sets or clears all flags in f.
func (e *OrderEvidence) SetFlag(f OrderFlags, set bool) {
	if set {
		e.Flags |= f
	} else {
		e.Flags &^= f
	}
}

// Choice returns how a search has moved the step away from the rank that its time gives it. It is 0 for a step that was not moved.
func (e *OrderEvidence) Choice() timeline.Choice {
	return timeline.Choice(e.Flags & choiceMask / choiceBit)
}

func (e *OrderEvidence) setChoice(c timeline.Choice) {
	e.Flags = e.Flags&^choiceMask | OrderFlags(c)*choiceBit
}

// againstTimes reports whether a search has ranked the step later than its time says, since the clocks do not prove that time.
func (e *OrderEvidence) againstTimes() bool { return e.Choice()&timeline.AgainstTimes != 0 }

// EditExtra replaces Extra by a copy, which is never nil, and returns the copy for the caller to change.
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

// Happened returns the time of the commit of a step, or else its event time. It is 0 if the step has neither.
func (st *Step) Happened() int64 { return cmp.Or(st.Extra.GetCommitTime(), st.EventTime) }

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

// minTimeApart returns the least time that really lies between the steps a and b, whose times differ by apart. It allows for the clock
// uncertainty of the earlier step.
func minTimeApart(apart int64, a, b *Step) int64 {
	earlier := a
	if b.Happened() < a.Happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.ClockUncertainty(), 0)
}

// TimelineStep returns the evidence of the step in the form that package timeline sorts. seq is the step's sequence number, and tolerance
// the least tolerance to give it; either may be 0 if it does not matter. If the step has no time, or one far in the future, its arrival
// counts.
func (st *Step) TimelineStep(seq uint64, tolerance int64) timeline.Step {
	at, arrived := st.Happened(), st.arrived()
	s := timeline.Step{Seq: seq, Source: st.Source, Database: st.Database, Commit: at, Time: at, Tolerance: tolerance, Choice: st.Choice()}
	if at == 0 || at > arrived+rules.Skew {
		s.Time = arrived
	}
	s.NotAfter = min(s.Time, arrived)
	if r := st.Extra; r != nil {
		s.Causes, s.Tolerance = r.Causes, max(tolerance, r.ToleranceNanos)
		s.Uncertainty, s.Misdated = st.ClockUncertainty(), r.Misdated
		s.Versioned, s.Version = st.HasFlag(HasVersion), [2]uint64{r.Major, r.Minor}
		s.OnlyByVersion = s.Versioned && !st.HasFlag(FromSource)
	}
	return s
}

// sameTransaction reports whether two steps are changes of one transaction.
func (st *Step) sameTransaction(o *Step) bool {
	return st.Database != 0 && st.Database == o.Database && st.Happened() == o.Happened()
}

// waitedFor reports whether the step names the request id as a cause, and was stored without it after waiting in vain.
func (st *Step) waitedFor(id string) bool { return slices.Contains(st.Extra.GetMissingCauses(), id) }

// Untimed reports whether the step was reported with an action, but with nothing that tells when it happened. Such a step keeps the rank of
// its arrival. If a source reports to the same instance, only that arrival relates the step to the source's records: it finds same-event
// steps, and shows which records have no known rank.
func (st *Step) Untimed() bool {
	return st.Happened() == 0 && st.Flags&^(ReportedTwice|MixedReporters) == 0 && st.Kind == StepReported
}

// Replayable reports whether a replay can begin before the step: the step can be judged again, and is no ReplayBarrier.
func (st *Step) Replayable() bool { return st.Flags&(Movable|ReplayBarrier) == Movable }

// IsUninserted reports whether the step arrived late but could not get its true rank, and so was judged at the end of the history.
func (st *Step) IsUninserted() bool { return st.HasFlag(ArrivedLate) && !st.HasFlag(Movable) }

// requestedTransition returns what the request of a movable step has said about its transition. The states and the action that Spex has
// derived are empty, so that a replay can derive them again.
func (st *Step) requestedTransition() (t model.Transition) {
	if st.isImplied() { // its record has only said in which state the instance stayed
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
// implied step which a replay has since set aside as needless.
func (st *Step) isImplied() bool {
	return st.Kind == StepImplied || st.Kind == StepSetAside && st.T.Action == spec.Missed
}

// isImpliedByNext reports whether the step is an implied step that belongs to the request of the next step, and moves with that step. From
// feature.LoneMissed on, an implied step stands alone if it is all that its record has stored: the record keeps its old state, and has no
// action.
func (st *Step) isImpliedByNext(level uint32) bool {
	standsAlone := level >= feature.LoneMissed && st.HasFlag(namedOldState)
	return st.isImplied() && !standsAlone
}

// closeStepCriteria has the settings that decide, besides the steps themselves, whether the times of two steps prove their order. They come
// from the specification and the feature level.
type closeStepCriteria struct {
	// exact is set if the specification says that programs take their event times while they hold the lock of the row, so that even close
	// times prove an order. That counts only for the steps that were stored after exactSince.
	exact      bool
	exactSince int64
	// sourcesApart is set from feature.SourcesApart on. A source then counts as another process than any program or other source.
	sourcesApart bool
	// skew is how far the clock of an outbox's database may differ from other clocks. It is 0 below feature.OutboxesWait.
	skew int64
}

// IsCloseTo reports whether the times of two steps fail to prove their order. Either different processes have dated them at nearly the same
// time, or one is the row of an outbox, the other is from elsewhere, and they lie within the tolerance.
func (st *Step) IsCloseTo(o *Step, c closeStepCriteria) bool {
	return st.timesProveNoOrder(o, c) && !st.mayShareProcess(o, c) || st.mayBeSkewed(o, c)
}

// timesProveNoOrder reports whether the times of two steps are too near to prove an order, assuming that different processes have dated
// them. Two commits of one database never are, and exact times mostly only if they are tied.
func (st *Step) timesProveNoOrder(o *Step, c closeStepCriteria) bool {
	if st.Happened() == 0 || o.Happened() == 0 || !st.hasNearTime(o, c) {
		return false
	}
	oneClock := st.Database != 0 && st.Database == o.Database
	if oneClock {
		return false
	}
	later := st
	if o.Happened() > st.Happened() {
		later = o
	}
	endsTransaction := later.Database != 0 // the other step may be a part of it
	exact := c.exact && min(st.Time, o.Time) > c.exactSince
	return !exact || endsTransaction || timeline.Tied(st.Happened(), o.Happened())
}

// hasNearTime reports whether two steps have nearly the same time, whoever dated them. It compares both their commit times and their event
// times, since a row may have its event time from a column, and be committed long after that.
func (st *Step) hasNearTime(o *Step, c closeStepCriteria) bool {
	if timeline.Close(st.Happened(), o.Happened()) || st.mayBeSkewed(o, c) {
		return true
	}
	dated := st.EventTime != 0 && o.EventTime != 0
	return c.sourcesApart && dated && timeline.Close(st.EventTime, o.EventTime)
}

// mayBeSkewed reports whether one step is the row of an outbox, the other is from elsewhere, and their times lie within the tolerance. A
// relay polls, so the order of their arrival cannot confirm their times.
func (st *Step) mayBeSkewed(o *Step, c closeStepCriteria) bool {
	if st.outbox() == o.outbox() || c.skew == 0 {
		return false
	}
	first, last := min(st.Happened(), o.Happened()), max(st.Happened(), o.Happened())
	return first > 0 && last-first <= c.skew
}

// mayShareProcess reports whether nothing shows that two steps come from different processes. Steps from two logs count as those of one
// process only if both name the same replica.
func (st *Step) mayShareProcess(o *Step, c closeStepCriteria) bool {
	if !st.Stamp.SameProcess(o.Stamp) {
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
	return st.Source == o.Source && st.Database == o.Database
}

// whyUnordered returns why the order of two steps is not proved, as one of the reasons of package possible. It becomes the reason of a
// possible deviation that a swap of the two steps avoids.
func (st *Step) whyUnordered(o *Step, c closeStepCriteria) string {
	bothVersioned := st.Source == ProgramVersionSource && o.Source == ProgramVersionSource
	switch near := st.IsCloseTo(o, c); {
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

// hasSourceTolerance reports whether the step is a late step from a source whose mapping, by its clock_skew, has given it more tolerance
// than the specification does.
func (st *Step) hasSourceTolerance() bool {
	return st.HasFlag(FromSource) && st.Database == 0 && st.Extra.GetToleranceNanos() != 0
}

// isUndecided reports whether f, a fault of this step, is undecided: a search for another order has given up about it. The step remembers
// that, so that each replay makes a possible deviation of the fault, until another search decides it.
func (e *OrderEvidence) isUndecided(f faultKey) bool {
	return slices.ContainsFunc(e.Extra.GetUndecided(), func(u *statev1.UndecidedFault) bool { return undecidedFault(f.seq, u) == f })
}

// setUndecided replaces the undecided faults of the step, whose sequence number is seq, by those among faults that belong to it. If its
// transition timeout was undecided, the step counts as timed out again, so that a replay finds that fault.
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
