package api

import (
	"cmp"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has all that names the fields of a step in its request, and from the shard to a response. batch.Command makes its command.

// CheckTransition checks a Transition request in the same way as CheckInit.
func CheckTransition(r *spexv1.TransitionRequest, ids RequestIDs) error {
	var c checks
	c.unknownFields(r, checkKnownStep(r))
	c.namespace(&r.Namespace)
	c.add(spec.CheckIdentifier("id", r.Id))
	observes := protocol.Observed(r)
	if observes {
		c.observation(r)
	} else {
		c.add(spec.CheckAction("action", r.Action))
	}
	if r.ToState != "" {
		c.add(spec.CheckState("to_state", r.ToState))
	}
	c.eventTime("event_time", &r.EventTime)
	c.eventTime("quiet_until", &r.QuietUntil)
	c.provenance(r.Sender, r.TraceId, r.Transaction)
	c.texts("process", r.Process)
	c.rowVersion(r)
	c.add(spec.CheckData(r.Data))
	c.commandSize(r)
	c.requestID(ids, &r.RequestId, false, "")
	if c.after(r); observes {
		c.observationMode(r)
	}
	return c.err
}

func (c *checks) rowVersion(r *spexv1.TransitionRequest) {
	if r.Version != nil && r.Position != nil {
		c.add(refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "version excludes position; send only one of the two"))
	}
}

// CheckStep refuses a step with a value that the shards do not know.
func CheckStep(r *spexv1.TransitionRequest) error {
	if others := r.Reading.GetOtherSources(); others < 0 || others > typesv1.OtherSources_OTHER_SOURCES_BEHIND {
		return Malformed("reading.other_sources", "is unknown", "leave it out")
	}
	return nil
}

// StepCommand returns the command for a Transition request. specs are the only specifications whose
// instances the caller may touch; none means all. If the step names a specification, the caller must
// add the version to the observation of the command.
func StepCommand(r *spexv1.TransitionRequest, specs []string) *statev1.Command {
	return new(batch.Command).Of(r, specs)
}

// StepResponse is the answer to an init, a mock or a step that the shard has stored.
func StepResponse(shard uint32, r *fsm.StepResult) *spexv1.StepResponse {
	m := &spexv1.StepResponse{
		Namespace: r.Ref.Namespace, Id: r.Ref.ID, Incarnation: r.Ref.Incarnation, Seq: r.Ref.Seq,
		FromState: r.From, Action: r.Action, State: r.State, Verdict: r.Verdict, Judgement: judgement(r.Judgement),
		Rejected: r.Rejected, Duplicate: r.Duplicate, OffModel: r.OffModel, RunViolation: r.RunViolation,
		Spec: r.Spec.Name, SpecVersion: r.Spec.Version, ModelVersion: r.ModelVersion, Shard: shard, Index: r.Index,
		Allowed: r.Allowed, Held: held(r.Held), Conformance: r.ShownConformance(), Origin: r.Origin, Effect: r.Effect, Kind: r.Kind, Reading: r.Reading,
		Findings: r.Findings.List(), BrokenRules: r.Findings.Rules(rules.Broken), UncheckedRules: r.Findings.Rules(rules.Unchecked),
		Late: r.Late, Revisable: r.Revisable, WithdrawnSeqs: r.Withdrawn(),
	}
	var origins originWords
	if r.Held != nil {
		m.Explanation = explainHeld(r.Held)
	} else {
		m.Explanation = cmp.Or(origins.explain(r.Outcome, m.Judgement), r.Doubt) + explainMove(r.Conformance, r.Late, false)
	}
	if c := r.Context; c != nil {
		m.Meta, m.LastSteps = c.Meta, make([]*spexv1.Step, len(c.LastSteps))
		for i := range c.LastSteps {
			m.LastSteps[i] = step(&c.LastSteps[i], &origins)
		}
	}
	return m
}

// Step converts a step of a history for an answer.
func Step(s fsm.StepView) *spexv1.Step { return step(&s, new(originWords)) }

func step(s *fsm.StepView, origins *originWords) *spexv1.Step {
	j := judgement(s.Judgement)
	explanation := cmp.Or(origins.explain(s.Outcome, j), s.Doubt) + explainMove(s.Conformance, s.Late, s.Place > s.Seq)
	return &spexv1.Step{
		Seq: s.Seq, FromState: s.From, Action: s.Action, State: s.State, Time: timestamppb.New(s.Time), EventTime: timeOf(s.EventTime),
		Verdict: s.Verdict, Judgement: j, RunViolation: s.RunViolation, Allowed: s.Allowed,
		Conformance: s.ShownConformance(), Explanation: explanation, Origin: s.Origin, TimedOut: s.TimedOut,
		Data: s.Data.Map(), Findings: s.Findings.List(), Kind: s.Kind,
		Place: s.Place, Late: s.Late, Revision: s.Revision, ToldTwice: s.ToldTwice,
		Sender: s.Stamp.Sender(), TraceId: s.Stamp.Fields().Trace, Transaction: s.Stamp.Transaction(),
		PossibleDeviations: s.PossibleDeviations(),
	}
}

func held(h *fsm.HeldView) *spexv1.HeldStep {
	if h == nil {
		return nil
	}
	m := &spexv1.HeldStep{
		RequestId: h.RequestID, Action: h.Action, ToState: h.State, WaitsFor: h.WaitsFor,
		Time: timestamppb.New(h.Time), Until: timestamppb.New(h.Until), Data: h.Data.Map(),
		Sender: h.Stamp.Sender(), TraceId: h.Stamp.Fields().Trace,
	}
	m.EventTime = timeOf(h.EventTime)
	return m
}
