package judge

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file is about the steps whose arrival stands in for their time: those that were sent without a time, and those that are
// dated in the future.

// IsDatedByArrival reports whether a program has sent the step without a time, so that its arrival counts as the time at which it happened.
// The arrival is like a time that is read after the commit. The event time stays empty.
func (e *OrderEvidence) IsDatedByArrival() bool { return e.Database == 0 && e.HasFlag(DatedByArrival) }

// IsDatedAhead reports whether the time of the step lies so far after its arrival that it cannot be true. The step is then ranked by its
// arrival, but may have happened at any earlier time.
func (st *Step) IsDatedAhead() bool { return st.Happened() > st.arrived()+rules.Skew }

// rankedAt returns the time by which the step is ranked: when it happened, or else, if that is unknown or cannot be true, when it arrived.
func (st *Step) rankedAt() int64 {
	at, arrived := st.Happened(), st.arrived()
	if at == 0 || at > arrived+rules.Skew {
		return arrived
	}
	return at
}

// EndsPlainly reports whether a step of a program that happens after the latest one goes to the end of the history, and needs no further
// look at it: the last step to arrive is newer than all others, no source has reported one, and nothing is missing or at fault.
func (in *Instance) EndsPlainly() bool {
	isWhole := in.Behind == 0 && len(in.Missing) == 0 && in.History.Has(in.Seq)
	if !isWhole || in.HasFindings() {
		return false
	}
	last := in.History.At(in.Seq)
	return (last.HasFlag(NewestSoFar) || in.Seq == 1) && !last.HasFlag(FromSource|MixedReporters)
}

// mayPrecedeByReplacedTime reports whether the step is dated in the future, and the step o did not clearly happen after it had arrived.
func (st *Step) mayPrecedeByReplacedTime(o *Step) bool {
	if !st.IsDatedAhead() {
		return false
	}
	races := timeline.Close(st.arrived(), o.Happened()) && !st.Stamp.SameThread(o.Stamp)
	return o.Happened() <= st.arrived() || o.IsDatedAhead() || races
}

// replacesTime reports whether the judge ranks a step of the instance by its arrival although it has a time, and must list that.
func (j *Judge) replacesTime(version *SpecVersionState, in *Instance, st *Step) bool {
	return st.IsDatedAhead() && j.Entry.Level >= feature.FutureTimes && j.UsesOrderEvidence(version) && !in.Rules.GetEventClock()
}

// earliestIfDatedAhead returns rules.Step.Earliest for the step req. Only the steps that it is proved to follow limit its true time.
func (j *Judge) earliestIfDatedAhead(in *Instance, req *StepRequest) int64 {
	if req.EventTime <= req.Arrived+rules.Skew || j.Entry.Level < feature.FutureTimes {
		return 0
	}
	if in.Rules.GetEventClock() || req.StepKind.afterGap() {
		return 0
	}
	st := Step{StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	next, earliest := st.TimelineStep(0, 0), int64(1)
	for _, seq := range in.History.UpTo(in.Latest(), MaxReplayed) {
		old := in.History.At(seq)
		before := old.TimelineStep(seq, 0)
		if !old.IsDatedAhead() && next.Follows(&before, false) {
			earliest = max(earliest, before.NotAfter)
		}
	}
	return earliest
}

// mayMeetTimeout reports whether the step req is dated in the future, and so may have come within the transition timeout.
func (j *Judge) mayMeetTimeout(in *Instance, within int64, req *StepRequest) bool {
	next, d := j.TimesOf(req), j.timeoutDeadline(in, within)
	next.Earliest = j.earliestIfDatedAhead(in, req)
	return next.MayMeet(&d)
}

// isUndatedRecord reports whether a step comes from a source's record without a time. The record may have waited in its source for any
// time, so only the timers, which know how far that source was read, can prove that it is late.
func (j *Judge) isUndatedRecord(req *StepRequest) bool {
	undated := req.Sourced && req.EventTime == 0 && !req.StepKind.afterGap()
	return undated && j.Entry.Level >= feature.UntimedRecords
}

// MayPrecedeOtherReporter reports whether c may belong before a stored step because one of the two is a source's record without a time, and
// the other a step of a service, and whether that matters: c has a fault at the end of the history, or the stored step has one, or rules
// would count both although they may be one event.
func (j *Judge) MayPrecedeOtherReporter(rec *InstanceRecord, version *SpecVersionState, c *statev1.Step, req *StepRequest) bool {
	in, h := rec.Live, &rec.Live.History
	isRecord := j.isUndatedRecord(req) && req.Database == 0 && rec.SharedWithService()
	isCall := j.Entry.Level >= feature.UntimedRecords && mayOvertakeUndated(rec, req)
	if !isRecord && !isCall {
		return false
	}
	if !MayMove(c) || !j.ReordersSteps(version, in) {
		return false
	}
	unordered := slices.DeleteFunc(h.UpTo(in.Latest(), MaxReplayed), func(seq uint64) bool {
		return !h.At(seq).lacksOrderWith(req, version.TimeSettings.Tolerance)
	})
	if isCall && len(unordered) == 0 {
		return false
	}
	atEnd, err := j.PlanSteps(nil, rec.Key, version, in.State, c)
	if err != nil || len(atEnd) == 0 {
		return false
	}
	fits := len(atEnd) == 1 && j.FitsAtEnd(version, in, atEnd[0], req, false)
	hasFault := !fits || in.HasFindings()
	if hasFault && in.Missing.Has(missingstep.TooLate) { // an earlier step that was left out may have led to any state
		return true
	}
	for _, seq := range unordered {
		st := h.At(seq)
		countsTwice := st.T.Action == c.GetAction() && version.RuleSet.Counts(st.T.Action)
		matters := !fits || version.AtFault(st) || countsTwice
		if matters && j.allowsIn(rec.Key, version, st.T.From, c) {
			return true
		}
	}
	return !fits && (in.Seq > MaxReplayed || !h.Has(1))
}

// mayOvertakeUndated reports whether req is a service's step with a time of its own, and a source has told of the instance without times.
func mayOvertakeUndated(rec *InstanceRecord, req *StepRequest) bool {
	if rec.Positions == nil || req.Sourced {
		return false
	}
	hasNoTimes := func(p positions.SourcePosition) bool { return p.EventTime == 0 }
	return req.EventTime != 0 && !req.Stamp.IsTyped() && slices.ContainsFunc(rec.Positions.All(), hasNoTimes)
}

// lacksOrderWith reports whether nothing orders the stored step and req, which is a record without a time or a step of a service. Such a
// record may have waited in its source for any time, so it is only known to precede what happened after it had arrived.
func (st *Step) lacksOrderWith(req *StepRequest, tolerance int64) bool {
	switch {
	case st.T.From == "", st.Kind.afterGap():
		return false
	case req.Sourced:
		return st.Happened() != 0 && !st.HasFlag(FromSource)
	}
	return st.Happened() == 0 && min(req.EventTime, req.Arrived)-tolerance <= st.arrived()
}

// excusesDeadlineOfUndated excuses f, a finding about a record without a time, if it is a missed deadline or a timeout that the timers have
// not reported. It reports whether it did so.
func (x FaultExcuser) excusesDeadlineOfUndated(f *typesv1.Finding) bool {
	reported := f.Kind == rules.Timeout && f.Seq == x.In.TimedOut
	if f.Deadline == nil || f.Withdrawn || reported {
		return false
	}
	x.dropDeadline(f)
	x.addUndatedDeviation(possible.OfFinding(f))
	return true
}

// addUndatedDeviation gives the instance the possible deviation d for a delay that no exact time proves.
func (x FaultExcuser) addUndatedDeviation(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.NoTime, false)
	x.In.OrderUnknown = true
}
