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
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// OrderEvidence is what a history keeps of a request so that its step can find its place, and be judged again. It is empty before
// feature.Order, and for most steps without an event time.
type OrderEvidence struct {
	// Extra is immutable, and nil for most steps.
	Extra *statev1.RareEvidence
	// Source is that of timeline.Step, and so is database.
	Source   uint32
	Database uint16
	Flags    OrderFlags
}

// OrderFlags are stored. The usual ones have the low bits, which take one byte.
type OrderFlags uint16

const (
	// Movable: the step can be judged again, and a late step can pass it.
	Movable OrderFlags = 1 << iota
	// NewestSoFar: no step before this one has a later time, or lacks a cause. The search for the place of a later step ends here.
	NewestSoFar
	// NamedState and namedFrom: the request has named the state after the step, and the state before it.
	NamedState
	namedFrom
	// OfSource: the request had a position.
	OfSource
	// MixedReporters: both a program and a source have told of steps of the instance.
	MixedReporters
	// ArrivedLate: the step arrived after one that happened later, by the times or by better evidence.
	ArrivedLate
	// HasVersion: the position or the version of the request is in rare.
	HasVersion
	// GuessedBeginning: this first step was derived from a record that did not say that it begins the instance.
	GuessedBeginning
	// ReportedTwice: both a program and a source have told of this step.
	ReportedTwice
	// ReplayBarrier: something that is no step has changed the instance after this step had arrived, so no replay can cross it.
	ReplayBarrier
	// choiceBit is the lowest bit of an timeline.Choice.
	choiceBit
	choiceMask = choiceBit * OrderFlags(timeline.AgainstTimes|timeline.First|timeline.Last)
)

// EvidenceOf returns the evidence of a request for a step at the time now.
func EvidenceOf(c *statev1.Step, req *StepRequest, now int64) (e OrderEvidence) {
	o := c.GetObservation()
	position, reading := o.GetPosition(), o.GetReading()
	numbered := position != nil && !position.GetGlobal()
	var commit int64
	if reading.GetDatabase() != 0 {
		commit = cmp.Or(reading.GetCommitTime(), req.EventTime)
	}
	if req.EventTime == 0 && commit == 0 && !numbered {
		return e
	}
	e.SetFlag(Movable, MayMove(c))
	e.SetFlag(NamedState, c.GetToState() != "")
	e.SetFlag(namedFrom, o.GetFromState() != "")
	e.SetFlag(OfSource, position != nil)
	e.SetFlag(HasVersion, numbered)
	overtakable := commit != 0 && req.Arrived != now // later changes of its source may have passed it while it was held
	if position != nil && (numbered || !overtakable && (commit != 0 || reading.GetSkewMillis() == 0)) {
		e.Source = max(uint32(xxhash.Sum64String(position.GetSource())), 1)
	}
	if commit != 0 {
		e.Database = shortChecksum(reading.GetDatabase())
	}
	ownCommit := commit != 0 && commit != req.EventTime
	usual := !ownCommit && !numbered && len(req.Causes)+len(req.Missing) == 0 && req.Arrived == now
	ownTime := commit == 0 && reading.GetOutbox() != 0
	tellsMore := ownTime || c.GetDoubtMillis() != 0 || c.Version != nil || reading.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.Extra = &statev1.RareEvidence{Causes: req.Causes, MissingCauses: req.Missing, HeldNanos: now - req.Arrived, DoubtMillis: c.GetDoubtMillis()}
	e.Extra.Deletion = reading.GetDeletion()
	if ownTime {
		e.Extra.Outbox = reading.GetOutbox()
	}
	if ownCommit {
		e.Extra.CommitTime = commit
	}
	if numbered {
		e.Extra.Major, e.Extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.SetFlag(HasVersion, true)
		e.Source, e.Extra.Major = ProgramVersionSource, c.GetVersion()
	}
	return e
}

// MayMove reports whether a request is of a kind whose step may take another place than that of its arrival.
func MayMove(c *statev1.Step) bool {
	o := c.GetObservation()
	switch o.GetMode() {
	case statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC, statev1.Observation_MODE_FORGET:
		return false
	}
	return !FromLog(c) && c.GetBehind() == "" && (o.GetPast() == nil || onlyAnnounces(o.GetPast())) && !IsBackfillOnly(c)
}

// ProgramVersionSource is the source of the steps to which a program has given a version.
const ProgramVersionSource = 1

func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// ForPlannedStep returns the evidence for one of the steps that a request with this evidence stores. Only the last of them is its own.
func (e OrderEvidence) ForPlannedStep(st PlannedStep, own bool) OrderEvidence {
	begins := st.T.From == ""
	switch {
	case !own && begins:
		e.Flags &^= NamedState | namedFrom
	case !own:
		e = OrderEvidence{Flags: e.Flags & (Movable | OfSource | MixedReporters)}
	case st.Kind == StepInferred || st.Kind == StepAdopted:
		e.SetFlag(NamedState, e.Flags != 0)
	}
	e.SetFlag(GuessedBeginning, begins && e.HasFlag(GuessedBeginning))
	e.SetFlag(Movable, st.Kind != StepAdopted && e.HasFlag(Movable)) // a history lacks what an adoption needs to be judged
	return e
}

func (e *OrderEvidence) HasFlag(f OrderFlags) bool { return e.Flags&f != 0 }

func (e *OrderEvidence) SetFlag(f OrderFlags, set bool) {
	if set {
		e.Flags |= f
	} else {
		e.Flags &^= f
	}
}

func (e *OrderEvidence) Choice() timeline.Choice {
	return timeline.Choice(e.Flags & choiceMask / choiceBit)
}

func (e *OrderEvidence) choose(c timeline.Choice) {
	e.Flags = e.Flags&^choiceMask | OrderFlags(c)*choiceBit
}

// againstTimes reports whether a step has another place than its event time gives it, because of the clocks.
func (e *OrderEvidence) againstTimes() bool { return e.Choice()&timeline.AgainstTimes != 0 }

// EditExtra replaces rare by a copy, and returns that for the caller to change.
func (e *OrderEvidence) EditExtra() *statev1.RareEvidence {
	if e.Extra == nil {
		e.Extra = &statev1.RareEvidence{}
	} else {
		e.Extra = proto.CloneOf(e.Extra)
	}
	return e.Extra
}

// outbox returns what stands for the outbox that a step has come from, or 0.
func (e *OrderEvidence) outbox() uint16 {
	switch {
	case e.HasFlag(OfSource):
		return 0
	case e.Extra.GetOutbox() != 0:
		return shortChecksum(e.Extra.Outbox)
	}
	return e.Database
}

// Happened returns the time of the commit of a step, or else its event time. It is 0 if the step has neither.
func (st *Step) Happened() int64 { return cmp.Or(st.Extra.GetCommitTime(), st.EventTime) }

// arrived returns when the request of a step arrived.
func (st *Step) arrived() int64 { return st.Time - st.Extra.GetHeldNanos() }

// ClockUncertainty returns how long after its event time a step may have happened. It did not happen after it arrived.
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

// minTimeApart returns how far two steps are apart at least, whose times differ by apart.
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

// TimelineStep returns the evidence of a step as package timeline sees it. A time that is missing or impossible counts as that of the arrival.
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
		s.OnlyByVersion = s.Versioned && !st.HasFlag(OfSource)
	}
	return s
}

// sameTransaction reports whether two steps are changes of one transaction.
func (st *Step) sameTransaction(o *Step) bool {
	return st.Database != 0 && st.Database == o.Database && st.Happened() == o.Happened()
}

// waitedFor reports whether a step has waited in vain for a request.
func (st *Step) waitedFor(id string) bool { return slices.Contains(st.Extra.GetMissingCauses(), id) }

// The step of a service without an event time stays where it arrived. If a source reports to the same instance, that arrival is all
// that relates the two. It finds their twins, and shows which records have no known place.

// Untimed reports whether a step has an action of its own, and nothing that tells when it happened.
func (st *Step) Untimed() bool {
	return st.Happened() == 0 && st.Flags&^(ReportedTwice|MixedReporters) == 0 && st.Kind == StepReported
}

// Passable reports whether a replay can begin before a step.
func (st *Step) Passable() bool { return st.Flags&(Movable|ReplayBarrier) == Movable }

// IsUninserted reports whether a step has come late, and could not take its place.
func (st *Step) IsUninserted() bool { return st.HasFlag(ArrivedLate) && !st.HasFlag(Movable) }

// asked returns the transition of a movable step without the parts that Spex has derived.
func (st *Step) asked() (t model.Transition) {
	if st.isImplied() { // its record has only said in which state the instance stayed
		return model.Transition{From: st.T.To, To: st.T.To}
	}
	if st.HasFlag(namedFrom) {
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

// isDerived reports whether the action of a step, or a step before it, depends on the state that it finds.
func (st *Step) isDerived() bool { return st.Kind != StepReported || st.HasFlag(namedFrom) }

// isImplied reports whether a step only leads to the state that a request has named as its old state, or once did.
func (st *Step) isImplied() bool {
	return st.Kind == StepMissed || st.Kind == StepSetAside && st.T.Action == spec.Missed
}

// belongsToNext reports whether a step bridges for the request of the next step. A record that keeps its old state, and has no
// action, stores the missed step alone.
func (st *Step) belongsToNext(level uint32) bool {
	standsAlone := level >= feature.LoneMissed && st.HasFlag(namedFrom)
	return st.isImplied() && !standsAlone
}

// This file decides for which steps the times prove no order.

// orderTolerance has what that depends on besides the steps.
type orderTolerance struct {
	// exact is set if programs take their times while they hold the row. That counts for the steps that were stored after exactSince.
	exact      bool
	exactSince int64
	// sourcesApart is set from feature.SourcesApart on.
	sourcesApart bool
	// skew is the clock tolerance, from feature.OutboxesWait on.
	skew int64
}

// IsCloseTo reports whether two steps are of different processes, and their times prove no order.
func (st *Step) IsCloseTo(o *Step, c orderTolerance) bool {
	return st.hasCloseTime(o, c) && !st.hasProcessOf(o, c) || st.mayBeSkewed(o, c)
}

// hasCloseTime reports whether the times of two steps prove no order, if they are of different processes.
func (st *Step) hasCloseTime(o *Step, c orderTolerance) bool {
	if st.Happened() == 0 || o.Happened() == 0 || !st.hasTimeOf(o, c) {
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

// hasTimeOf reports whether the times of two steps are close. A row may have its time from a column, and a commit long after that.
func (st *Step) hasTimeOf(o *Step, c orderTolerance) bool {
	if timeline.Close(st.Happened(), o.Happened()) || st.mayBeSkewed(o, c) {
		return true
	}
	dated := st.EventTime != 0 && o.EventTime != 0
	return c.sourcesApart && dated && timeline.Close(st.EventTime, o.EventTime)
}

// mayBeSkewed reports whether the row of an outbox and a step from elsewhere lie within the tolerance. A relay polls, so the order of
// their arrival cannot confirm their times.
func (st *Step) mayBeSkewed(o *Step, c orderTolerance) bool {
	if st.outbox() == o.outbox() || c.skew == 0 {
		return false
	}
	first, last := min(st.Happened(), o.Happened()), max(st.Happened(), o.Happened())
	return first > 0 && last-first <= c.skew
}

// hasProcessOf reports whether nothing tells the processes of two steps apart. Two logs may be those of one process, if both name it.
func (st *Step) hasProcessOf(o *Step, c orderTolerance) bool {
	if !st.Stamp.SameProcess(o.Stamp) {
		return false
	}
	if !c.sourcesApart || st.hasReporterOf(o) {
		return true
	}
	return st.Database|o.Database == 0 && st.Stamp.Fields().Replica != ""
}

// hasReporterOf reports whether two steps are both of programs, or of one source.
func (st *Step) hasReporterOf(o *Step) bool {
	if !st.HasFlag(OfSource) || !o.HasFlag(OfSource) {
		return st.HasFlag(OfSource) == o.HasFlag(OfSource)
	}
	return st.Source == o.Source && st.Database == o.Database
}

// whyUnordered returns the reason of a possible deviation that two steps avoid by changing places.
func (st *Step) whyUnordered(o *Step, c orderTolerance) string {
	bothVersioned := st.Source == ProgramVersionSource && o.Source == ProgramVersionSource
	switch near := st.IsCloseTo(o, c); {
	case !near && (st.hasSkewOfSource() || o.hasSkewOfSource()):
		return possible.SourceClock
	case !near, st.mayBeSkewed(o, c):
		return possible.Clocks
	case bothVersioned && st.Extra.GetMajor() == o.Extra.GetMajor():
		return possible.SameVersion
	case !st.hasReporterOf(o):
		return possible.TwoReporters
	}
	return possible.CloseSteps
}

// hasSkewOfSource reports whether the clock_skew of its mapping has given a late step more tolerance than its specification.
func (st *Step) hasSkewOfSource() bool {
	return st.HasFlag(OfSource) && st.Database == 0 && st.Extra.GetToleranceNanos() != 0
}

// tallied reports whether a step counts for its transition in the tallies.
func (st *Step) tallied() bool {
	judged := st.Kind != StepSetAside && !st.Kind.afterGap() && !st.Excused()
	return judged && (st.Verdict == typesv1.Verdict_VERDICT_OK || st.Judgement.GetCauseSeq() != 0)
}

// mayBeAtFault is false for most steps that have no fault, and true for each that has one or an undecided one.
func (st *Step) mayBeAtFault() bool {
	return st.Verdict != typesv1.Verdict_VERDICT_OK || st.Findings != nil || st.TimedOut || len(st.Extra.GetUndecided()) > 0
}

// MissedTransitionTimeout reports whether the transition timeout has passed after a step. Package rules has the other timeouts.
func (st *Step) MissedTransitionTimeout() bool {
	return st.TimedOut && !slices.ContainsFunc(st.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn })
}

// A fault about which a search has given up is undecided. Its step remembers that, so that each replay makes a possible deviation of
// the fault, until another search decides it.

// isUndecided reports whether a search has given up about a fault, if that is one of the step.
func (e *OrderEvidence) isUndecided(f faultKey) bool {
	return slices.ContainsFunc(e.Extra.GetUndecided(), func(u *statev1.UndecidedFault) bool { return undecidedFault(f.seq, u) == f })
}

// leaveUndecided lets the step seq remember its own among some faults, and no others. A timeout that was undecided has passed.
func (st *Step) leaveUndecided(seq uint64, faults []faultKey) {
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
