package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// dateByArrival decides by which time a step is ranked that a program has sent without one (StepRequest.DatedAt). A step that happened
// earlier, and still waits in an outbox or a queue, can then go before it. rec may be nil.
//
// A step stays without a time if its arrival does not tell when it happened: it comes from a source or an event log, its instance is on an event
// clock, or it is the beginning for which other steps have waited.
func (s *Shard) dateByArrival(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) {
	if req.EventTime != 0 || req.Sourced {
		return
	}
	s.dateTypedStep(key, rec, c, req)
	switch in := rec.Instance(); {
	case req.EventTime != 0, req.FromLog, s.machine.Level < feature.ArrivalTimes:
	case in == nil:
		if !s.awaitsBeginning(key, rec) {
			req.DatedAt = req.Arrived
		}
	case !in.Rules.GetEventClock():
		req.DatedAt = s.timeOfArrival(rec, c, req)
	}
}

// timeOfArrival returns the time by which a step without an event time is ranked in the live instance of rec, or 0 for none.
//
// That is when Spex first heard of the step. If that is now, the step follows the latest stored one even if that one's clock is ahead. If
// it was earlier, the step may be late. A learned model could only drop it then, and takes it at the end instead.
func (s *Shard) timeOfArrival(rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) int64 {
	in, at := rec.Live, req.Arrived
	if len(in.Missing) > 0 && c.Version == nil {
		pipeline := s.pipelineFor(rec, s.judge.Spec(in.Spec), c)
		if missing := pipeline.missingStepFor(req); missing != nil && missing.Followed && !in.Missing[missing.Index].HeldFor {
			return pipeline.timeOfFirstAttempt(missing)
		}
	}
	for _, st := range s.heldStepsOf(rec.Key).all() {
		if slices.Contains(st.cmd.GetAfter(), req.ID) {
			at = min(at, st.happened())
		}
	}
	switch {
	case at == s.machine.Now:
		return max(at, in.LatestTime())
	case at < in.LatestTime() && !s.judge.LooksUp(s.judge.Spec(in.Spec)):
		return 0
	}
	return at
}

// plainEvidence is a short cut for the commonest step: it has just arrived, says nothing about its order, and so is the newest of its
// instance. It returns the evidence that the stages of the pipeline would give the step. ok is false for any other step.
func (p *stepPipeline) plainEvidence(req *judge.StepRequest) (e judge.OrderEvidence, ok bool) {
	c, now := p.cmd, p.entry.Now
	isBare := c.Observation == nil && c.Version == nil && len(c.After) == 0
	isNew := req.DatedAt == now && req.Arrived == now && c.Behind == ""
	if !isBare || !isNew || !p.in.EndsPlainly() {
		return e, false
	}
	e.Flags = judge.DatedByArrival | judge.NewestSoFar
	e.SetFlag(judge.Movable, p.judge.LooksUp(p.version))
	e.SetFlag(judge.NamedState, c.ToState != "")
	return e, true
}

// timeOfFirstAttempt returns the time by which a step without an event time is ranked that was missing, and that stored steps have
// followed. It returns 0 unless the request id proves that it is the same step, and that time puts it before those steps.
func (p *stepPipeline) timeOfFirstAttempt(missing *judge.ArrivedMissingStep) int64 {
	m, h := p.in.Missing[missing.Index], &p.in.History
	isSameRequest := m.Request != 0 && m.Request == judge.NewMissingStep(p.cmd, "", 0).Request
	if !isSameRequest || m.Reason == missingstep.Cause || !p.judge.LooksUp(p.version) {
		return 0
	}
	if m.EventTime != 0 {
		return min(m.EventTime, m.Until)
	}
	at := m.Until
	if h.Has(m.Seq) {
		at = max(at, h.At(m.Seq).TimelineStep(0, 0).Time)
	}
	if !h.Has(m.Seq+1) || h.At(m.Seq+1).Happened() == at {
		return 0
	}
	return at
}

// isOtherCall reports whether a new step without an event time, which like describes, is not the missing step m although it has the same
// action. A caller may repeat a refused call under a new request id. But a client never sends a step that it has dropped, nor one that Spex
// has answered as too late.
func (p *stepPipeline) isOtherCall(m, like *statev1.MissingStep) bool {
	if p.cmd.GetEventTime() != 0 || p.entry.Level < feature.ArrivalTimes {
		return false
	}
	hasOtherID := m.Request != 0 && like.Request != 0 && m.Request != like.Request
	isGivenUp := m.Reason == missingstep.Dropped || m.Reason == missingstep.TooLate
	return isGivenUp && hasOtherID
}

// awaitsBeginning reports whether an identifier without an instance has had steps, which are held, lost or missing. rec may be nil.
func (s *Shard) awaitsBeginning(key machine.Key, rec *judge.InstanceRecord) bool {
	if len(s.heldStepsOf(key).all()) > 0 {
		return true
	}
	return rec != nil && len(rec.Lost)+len(rec.MissingBeforeInit) > 0
}

// dateTypedStep gives a step that a person has typed (provenance.Typed) its arrival as its event time, which the command promises. It leaves
// out a step that was long held, or makes up for a missing step or the cause of a held one.
func (s *Shard) dateTypedStep(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) {
	if !req.Stamp.IsTyped() || s.machine.Level < feature.TypedSteps {
		return
	}
	in := rec.Instance()
	if in == nil {
		if !s.awaitsBeginning(key, rec) {
			req.EventTime = req.Arrived
		}
		return
	}
	pipeline := s.pipelineFor(rec, s.judge.Spec(in.Spec), c)
	waitsForIt := func(st heldStep) bool { return slices.Contains(st.cmd.GetAfter(), req.ID) }
	isLacked := pipeline.missingStepFor(req) != nil || slices.ContainsFunc(s.heldStepsOf(key).all(), waitsForIt)
	at := max(req.Arrived, in.LatestTime())
	if !isLacked && !in.Rules.GetEventClock() && at <= req.Arrived+rules.Skew {
		req.EventTime = at
	}
}
