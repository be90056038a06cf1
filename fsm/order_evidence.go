package fsm

import (
	"cmp"
	"slices"
	"time"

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

// clockUncertainty returns how long after its event time a step may have happened. It did not happen after it arrived.
func (st *step) clockUncertainty() int64 {
	stated := int64(st.extra.GetDoubtMillis()) * int64(time.Millisecond)
	if st.extra.GetMisdated() {
		stated = st.arrived() - st.eventTime
	}
	if stated == 0 || st.eventTime == 0 || st.eventTime >= st.arrived() {
		return 0
	}
	return min(st.eventTime+stated, st.arrived()) - st.eventTime
}

// againstTimes reports whether a step has another place than its event time gives it, because of the clocks.
func (e *orderEvidence) againstTimes() bool { return e.choice()&timeline.AgainstTimes != 0 }

// orderEvidence is what a history keeps of a request so that its step can find its place, and be judged again. It is empty before
// feature.Order, and for most steps without an event time.
type orderEvidence struct {
	// extra is immutable, and nil for most steps.
	extra *statev1.RareEvidence
	// source is that of timeline.Step, and so is database.
	source   uint32
	database uint16
	flags    orderFlags
}

// orderFlags are stored. The usual ones have the low bits, which take one byte.
type orderFlags uint16

const (
	// movable: the step can be judged again, and a late step can pass it.
	movable orderFlags = 1 << iota
	// newestSoFar: no step before this one has a later time, or lacks a cause. The search for the place of a later step ends here.
	newestSoFar
	// namedState and namedFrom: the request has named the state after the step, and the state before it.
	namedState
	namedFrom
	// ofSource: the request had a position.
	ofSource
	// mixedReporters: both a program and a source have told of steps of the instance.
	mixedReporters
	// arrivedLate: the step arrived after one that happened later, by the times or by better evidence.
	arrivedLate
	// hasVersion: the position or the version of the request is in rare.
	hasVersion
	// guessedBeginning: this first step was derived from a record that did not say that it begins the instance.
	guessedBeginning
	// reportedTwice: both a program and a source have told of this step.
	reportedTwice
	// replayBarrier: something that is no step has changed the instance after this step had arrived, so no replay can cross it.
	replayBarrier
	// choiceBit is the lowest bit of an timeline.Choice.
	choiceBit
	choiceMask = choiceBit * orderFlags(timeline.AgainstTimes|timeline.First|timeline.Last)
)

func (e *orderEvidence) hasFlag(f orderFlags) bool { return e.flags&f != 0 }

func (e *orderEvidence) setFlag(f orderFlags, set bool) {
	if set {
		e.flags |= f
	} else {
		e.flags &^= f
	}
}

func (e *orderEvidence) choice() timeline.Choice {
	return timeline.Choice(e.flags & choiceMask / choiceBit)
}

func (e *orderEvidence) choose(c timeline.Choice) {
	e.flags = e.flags&^choiceMask | orderFlags(c)*choiceBit
}

// editExtra replaces rare by a copy, and returns that for the caller to change.
func (e *orderEvidence) editExtra() *statev1.RareEvidence {
	if e.extra == nil {
		e.extra = &statev1.RareEvidence{}
	} else {
		e.extra = proto.CloneOf(e.extra)
	}
	return e.extra
}

// outbox returns what stands for the outbox that a step has come from, or 0.
func (e *orderEvidence) outbox() uint16 {
	switch {
	case e.hasFlag(ofSource):
		return 0
	case e.extra.GetOutbox() != 0:
		return shortChecksum(e.extra.Outbox)
	}
	return e.database
}

// forPlannedStep returns the evidence for one of the steps that a request with this evidence stores. Only the last of them is its own.
func (e orderEvidence) forPlannedStep(st plannedStep, own bool) orderEvidence {
	begins := st.t.From == ""
	switch {
	case !own && begins:
		e.flags &^= namedState | namedFrom
	case !own:
		e = orderEvidence{flags: e.flags & (movable | ofSource | mixedReporters)}
	case st.kind == stepInferred || st.kind == stepAdopted:
		e.setFlag(namedState, e.flags != 0)
	}
	e.setFlag(guessedBeginning, begins && e.hasFlag(guessedBeginning))
	e.setFlag(movable, st.kind != stepAdopted && e.hasFlag(movable)) // a history lacks what an adoption needs to be judged
	return e
}

// arrived returns when the request of a step arrived.
func (st *step) arrived() int64 { return st.time - st.extra.GetHeldNanos() }

// happened returns the time of the commit of a step, or else its event time. It is 0 if the step has neither.
func (st *step) happened() int64 { return cmp.Or(st.extra.GetCommitTime(), st.eventTime) }

// timelineStep returns the evidence of a step as package timeline sees it. A time that is missing or impossible counts as that of the arrival.
func (st *step) timelineStep(seq uint64, tolerance int64) timeline.Step {
	at, arrived := st.happened(), st.arrived()
	s := timeline.Step{Seq: seq, Source: st.source, Database: st.database, Commit: at, Time: at, Tolerance: tolerance, Choice: st.choice()}
	if at == 0 || at > arrived+rules.Skew {
		s.Time = arrived
	}
	s.NotAfter = min(s.Time, arrived)
	if r := st.extra; r != nil {
		s.Causes, s.Tolerance = r.Causes, max(tolerance, r.ToleranceNanos)
		s.Uncertainty, s.Misdated = st.clockUncertainty(), r.Misdated
		s.Versioned, s.Version = st.hasFlag(hasVersion), [2]uint64{r.Major, r.Minor}
		s.OnlyByVersion = s.Versioned && !st.hasFlag(ofSource)
	}
	return s
}

// isUninserted reports whether a step has come late, and could not take its place.
func (st *step) isUninserted() bool { return st.hasFlag(arrivedLate) && !st.hasFlag(movable) }

// sameTransaction reports whether two steps are changes of one transaction.
func (st *step) sameTransaction(o *step) bool {
	return st.database != 0 && st.database == o.database && st.happened() == o.happened()
}

// waitedFor reports whether a step has waited in vain for a request.
func (st *step) waitedFor(id string) bool { return slices.Contains(st.extra.GetMissingCauses(), id) }

// asked returns the transition of a movable step without the parts that Spex has derived.
func (st *step) asked() (t model.Transition) {
	if st.isImplied() { // its record has only said in which state the instance stayed
		return model.Transition{From: st.t.To, To: st.t.To}
	}
	if st.hasFlag(namedFrom) {
		t.From = st.t.From
	}
	if st.kind == stepReported {
		t.Action = st.t.Action
	}
	if st.hasFlag(namedState) {
		t.To = st.t.To
	}
	return t
}

// isImplied reports whether a step only leads to the state that a request has named as its old state, or once did.
func (st *step) isImplied() bool {
	return st.kind == stepMissed || st.kind == stepSetAside && st.t.Action == spec.Missed
}

// belongsToNext reports whether a step bridges for the request of the next step. A record that keeps its old state, and has no
// action, stores the missed step alone.
func (st *step) belongsToNext(level uint32) bool {
	standsAlone := level >= feature.LoneMissed && st.hasFlag(namedFrom)
	return st.isImplied() && !standsAlone
}

// A fault about which a search has given up is undecided. Its step remembers that, so that each replay makes a possible deviation of
// the fault, until another search decides it.

// isUndecided reports whether a search has given up about a fault, if that is one of the step.
func (e *orderEvidence) isUndecided(f faultKey) bool {
	return slices.ContainsFunc(e.extra.GetUndecided(), func(u *statev1.UndecidedFault) bool { return undecidedFault(f.seq, u) == f })
}

func undecidedFault(seq uint64, u *statev1.UndecidedFault) faultKey {
	return faultKey{seq, u.Kind, u.Rule, u.Key}
}

// timeoutFault returns the fault of the transition timeout after a step.
func timeoutFault(seq uint64) faultKey { return faultKey{seq: seq, kind: rules.Timeout} }

// leaveUndecided lets the step seq remember its own among some faults, and no others. A timeout that was undecided has passed.
func (st *step) leaveUndecided(seq uint64, faults []faultKey) {
	st.timedOut = st.timedOut || st.isUndecided(timeoutFault(seq))
	var own []*statev1.UndecidedFault
	for _, f := range faults {
		if f.seq == seq {
			own = append(own, &statev1.UndecidedFault{Kind: f.kind, Rule: f.rule, Key: f.key})
		}
	}
	if len(own)+len(st.extra.GetUndecided()) > 0 {
		st.editExtra().Undecided = own
	}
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

// mayBeSkewed reports whether the row of an outbox and a step from elsewhere lie within the tolerance. A relay polls, so the order of
// their arrival cannot confirm their times.
func (st *step) mayBeSkewed(o *step, c orderTolerance) bool {
	if st.outbox() == o.outbox() || c.skew == 0 {
		return false
	}
	first, last := min(st.happened(), o.happened()), max(st.happened(), o.happened())
	return first > 0 && last-first <= c.skew
}

// isCloseTo reports whether two steps are of different processes, and their times prove no order.
func (st *step) isCloseTo(o *step, c orderTolerance) bool {
	return st.hasCloseTime(o, c) && !st.hasProcessOf(o, c) || st.mayBeSkewed(o, c)
}

// hasCloseTime reports whether the times of two steps prove no order, if they are of different processes.
func (st *step) hasCloseTime(o *step, c orderTolerance) bool {
	if st.happened() == 0 || o.happened() == 0 || !st.hasTimeOf(o, c) {
		return false
	}
	oneClock := st.database != 0 && st.database == o.database
	if oneClock {
		return false
	}
	later := st
	if o.happened() > st.happened() {
		later = o
	}
	endsTransaction := later.database != 0 // the other step may be a part of it
	exact := c.exact && min(st.time, o.time) > c.exactSince
	return !exact || endsTransaction || timeline.Tied(st.happened(), o.happened())
}

// hasTimeOf reports whether the times of two steps are close. A row may have its time from a column, and a commit long after that.
func (st *step) hasTimeOf(o *step, c orderTolerance) bool {
	if timeline.Close(st.happened(), o.happened()) || st.mayBeSkewed(o, c) {
		return true
	}
	dated := st.eventTime != 0 && o.eventTime != 0
	return c.sourcesApart && dated && timeline.Close(st.eventTime, o.eventTime)
}

// hasProcessOf reports whether nothing tells the processes of two steps apart. Two logs may be those of one process, if both name it.
func (st *step) hasProcessOf(o *step, c orderTolerance) bool {
	if !st.stamp.SameProcess(o.stamp) {
		return false
	}
	if !c.sourcesApart || st.hasReporterOf(o) {
		return true
	}
	return st.database|o.database == 0 && st.stamp.Fields().Replica != ""
}

// hasReporterOf reports whether two steps are both of programs, or of one source.
func (st *step) hasReporterOf(o *step) bool {
	if !st.hasFlag(ofSource) || !o.hasFlag(ofSource) {
		return st.hasFlag(ofSource) == o.hasFlag(ofSource)
	}
	return st.source == o.source && st.database == o.database
}

// tallied reports whether a step counts for its transition in the tallies.
func (st *step) tallied() bool {
	judged := st.kind != stepSetAside && !st.kind.afterGap() && !st.excused()
	return judged && (st.verdict == typesv1.Verdict_VERDICT_OK || st.judgement.GetCauseSeq() != 0)
}

// mayBeAtFault is false for most steps that have no fault, and true for each that has one or an undecided one.
func (st *step) mayBeAtFault() bool {
	return st.verdict != typesv1.Verdict_VERDICT_OK || st.findings != nil || st.timedOut || len(st.extra.GetUndecided()) > 0
}

// whyUnordered returns the reason of a possible deviation that two steps avoid by changing places.
func (st *step) whyUnordered(o *step, c orderTolerance) string {
	bothVersioned := st.source == programVersionSource && o.source == programVersionSource
	switch near := st.isCloseTo(o, c); {
	case !near && (st.hasSkewOfSource() || o.hasSkewOfSource()):
		return possible.SourceClock
	case !near, st.mayBeSkewed(o, c):
		return possible.Clocks
	case bothVersioned && st.extra.GetMajor() == o.extra.GetMajor():
		return possible.SameVersion
	case !st.hasReporterOf(o):
		return possible.TwoReporters
	}
	return possible.CloseSteps
}

// hasSkewOfSource reports whether the clock_skew of its mapping has given a late step more tolerance than its specification.
func (st *step) hasSkewOfSource() bool {
	return st.hasFlag(ofSource) && st.database == 0 && st.extra.GetToleranceNanos() != 0
}

// isDerived reports whether the action of a step, or a step before it, depends on the state that it finds.
func (st *step) isDerived() bool { return st.kind != stepReported || st.hasFlag(namedFrom) }

// missedTransitionTimeout reports whether the transition timeout has passed after a step. Package rules has the other timeouts.
func (st *step) missedTransitionTimeout() bool {
	return st.timedOut && !slices.ContainsFunc(st.findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn })
}

// passable reports whether a replay can begin before a step.
func (st *step) passable() bool { return st.flags&(movable|replayBarrier) == movable }

// The step of a service without an event time stays where it arrived. If a source reports to the same instance, that arrival is all
// that relates the two. It finds their twins, and shows which records have no known place.

// untimed reports whether a step has an action of its own, and nothing that tells when it happened.
func (st *step) untimed() bool {
	return st.happened() == 0 && st.flags&^(reportedTwice|mixedReporters) == 0 && st.kind == stepReported
}
