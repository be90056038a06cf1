package main

import (
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/cmd/spex/look"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func stepResultToJSON(r *spexv1.StepResponse) stepResultJSON {
	out := stepResultJSON{
		Namespace:    r.GetNamespace(),
		ID:           r.GetId(),
		Incarnation:  r.GetIncarnation(),
		Seq:          r.GetSeq(),
		FromState:    r.GetFromState(),
		Action:       r.GetAction(),
		State:        r.GetState(),
		Effect:       effectName(r.GetEffect()),
		Kind:         stepKindName(r.GetKind()),
		Verdict:      view.VerdictName(r.GetVerdict()),
		Judgement:    view.JudgementToJSON(r.GetJudgement()),
		Rejected:     r.GetRejected(),
		Duplicate:    r.GetDuplicate(),
		OffModel:     r.GetOffModel(),
		RunViolation: view.RunViolationToJSON(r.GetRunViolation()),
		Spec:         r.GetSpec(),
		SpecVersion:  r.GetSpecVersion(),
		ModelVersion: r.GetModelVersion(),
		Shard:        r.GetShard(),
		Index:        r.GetIndex(),
		Allowed:      r.GetAllowed(),
		OutcomeJSON:  view.OutcomeToJSON(r),

		BrokenRules:    view.ListJSON(r.GetBrokenRules()),
		UncheckedRules: view.ListJSON(r.GetUncheckedRules()),
		Findings:       cli.MapSlice(r.GetFindings(), view.RuleFindingToJSON),
	}
	if r.GetHeld() != nil {
		held := heldStepToJSON(r.GetHeld())
		out.Held = &held
	}
	return out
}

func instanceToJSON(i *spexv1.Instance) instanceJSON {
	return instanceJSON{
		Namespace:    i.GetNamespace(),
		ID:           i.GetId(),
		Incarnation:  i.GetIncarnation(),
		Spec:         i.GetSpec(),
		SpecVersion:  i.GetSpecVersion(),
		State:        i.GetState(),
		Seq:          i.GetSeq(),
		Meta:         view.DataJSON(i.GetMeta()),
		CreatedAt:    view.TimeJSON(i.GetCreatedAt()),
		UpdatedAt:    view.TimeJSON(i.GetUpdatedAt()),
		OffModel:     i.GetOffModel(),
		RunViolation: view.RunViolationToJSON(i.GetRunViolation()),
		Awaiting:     i.GetAwaiting(),
		Deadline:     view.TimeJSON(i.GetDeadline()),
		TimedOut:     i.GetTimedOut(),
		PruneAt:      view.TimeJSON(i.GetPruneAt()),
		Held:         i.GetHeld(),
		HeldSince:    view.TimeJSON(i.GetHeldSince()),
		WaitsFor:     append([]string{}, i.GetWaitsFor()...),
		Shard:        i.GetShard(),
		Conformance:  i.GetConformance(),
		Lost:         i.GetLost(),
		Adopted:      i.GetAdopted(),

		BrokenRules:    view.ListJSON(i.GetBrokenRules()),
		OverdueRules:   view.ListJSON(i.GetOverdueRules()),
		UncheckedRules: view.ListJSON(i.GetUncheckedRules()),
		Expected:       cli.MapSlice(i.GetExpected(), expectationToJSON),
	}
}

func stepToJSON(s *spexv1.Step) stepJSON {
	return stepJSON{
		Seq:          s.GetSeq(),
		FromState:    s.GetFromState(),
		Action:       s.GetAction(),
		State:        s.GetState(),
		Kind:         stepKindName(s.GetKind()),
		Time:         view.TimeJSON(s.GetTime()),
		EventTime:    view.TimeJSON(s.GetEventTime()),
		Verdict:      view.VerdictName(s.GetVerdict()),
		Judgement:    view.JudgementToJSON(s.GetJudgement()),
		RunViolation: view.RunViolationToJSON(s.GetRunViolation()),
		Allowed:      s.GetAllowed(),
		TimedOut:     s.GetTimedOut(),
		OutcomeJSON:  view.OutcomeToJSON(s),
		Data:         view.DataJSON(s.GetData()),
		Findings:     cli.MapSlice(s.GetFindings(), view.RuleFindingToJSON),
	}
}

func readToJSON(r *spexv1.ReadInfo, stale bool) readJSON {
	out := readJSON{
		Consistency: "linearizable",
		Shard:       r.GetShard(),
		Index:       r.GetIndex(),
		AgeSeconds:  time.Duration(r.GetAgeNanos()).Seconds(),
		NodeID:      r.GetNodeId(),
	}
	if stale {
		out.Consistency = "stale"
	}
	return out
}

func deviationToJSON(d *spexv1.DeviationInfo) deviationJSON {
	return deviationJSON{
		Spec:           d.GetSpec(),
		SpecVersion:    d.GetSpecVersion(),
		Transition:     view.TransitionToJSON(d.GetTransition()),
		Verdict:        view.VerdictName(d.GetVerdict()),
		Reason:         d.GetReason(),
		Explanation:    d.GetExplanation(),
		Grade:          cli.Optional(d.GetGrade()),
		Count:          d.GetCount(),
		FirstInstance:  d.GetFirstInstance(),
		FirstTime:      view.TimeJSON(d.GetFirstTime()),
		LastInstance:   d.GetLastInstance(),
		LastTime:       view.TimeJSON(d.GetLastTime()),
		FirstEventTime: view.TimeJSON(d.GetFirstEventTime()),
		LastEventTime:  view.TimeJSON(d.GetLastEventTime()),
		Joint:          view.JointToJSON(d.GetJoint()),
		Rejection:      rejectionToJSON(d.GetRejection()),
		RunViolation:   view.RunViolationToJSON(d.GetRunViolation()),
		Allowed:        d.GetAllowed(),
		Conformance:    d.GetConformance(),
		LastStoredTime: view.TimeJSON(d.GetLastStoredTime()),
		Consequences:   look.Consequences(d),
	}
}
