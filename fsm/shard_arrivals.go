package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// dateTypedStep gives a step that a person has typed (provenance.Typed) the time of its arrival as its event time. A step that happened
// earlier, and still waits in an outbox or a queue, can then go before it. It is never dated before the latest stored step, so
// typed steps keep their order whatever any clock shows. rec may be nil.
//
// A step stays without a time if its arrival does not tell when it happened: it has a position in a source, its instance is on an event
// clock, it was held for a cause that came long after it, or it makes up for what Spex lacks, such as a missing step or the cause of a
// held one.
func (s *Shard) dateTypedStep(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) {
	needsTime := req.EventTime == 0 && !req.Sourced && req.Stamp.IsTyped()
	if !needsTime || s.machine.Level < feature.TypedSteps {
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
	if isLacked || in.Rules.GetEventClock() {
		return
	}
	at := req.Arrived
	if in.History.Has(in.Latest()) {
		at = max(at, in.History.At(in.Latest()).TimelineStep(0, 0).Time)
	}
	if at <= req.Arrived+rules.Skew {
		req.EventTime = at
	}
}

// awaitsBeginning reports whether an identifier without an instance has had steps, which are held, lost or missing. rec may be nil.
func (s *Shard) awaitsBeginning(key machine.Key, rec *judge.InstanceRecord) bool {
	if len(s.heldStepsOf(key).all()) > 0 {
		return true
	}
	return rec != nil && len(rec.Lost)+len(rec.MissingBeforeInit) > 0
}
