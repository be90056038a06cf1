package main

import (
	"cmp"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/cmd/spex/look"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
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

func specInfoToJSON(s *spexv1.SpecificationInfo) specInfoJSON {
	out := specInfoJSON{
		Name:        s.GetName(),
		Version:     s.GetVersion(),
		States:      s.GetStates(),
		Transitions: s.GetTransitions(),
		AppliedAt:   view.TimeJSON(s.GetAppliedAt()),
	}
	if s.GetModel() != nil {
		m := view.ModelToJSON(s.GetModel())
		out.Model = &m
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

// durationJSON returns a duration in the syntax of specifications, or nil for 0, which means never.
func durationJSON(d time.Duration) *string {
	if d == 0 {
		return nil
	}
	s := d.String()
	return &s
}

func specToJSON(s *spec.Specification, version uint64) specJSON {
	m := s.Proto()
	policy := m.GetErrorPolicy()
	action := func(a typesv1.ErrorAction) string { return view.EnumName(a.String(), "ERROR_ACTION_") }
	return specJSON{
		Name:              s.Name,
		Version:           version,
		InitialState:      s.InitialState,
		States:            append([]string{}, s.States()...),
		TerminalStates:    append([]string{}, s.Terminal()...),
		Transitions:       cli.MapSlice(m.GetTransitions(), view.TransitionToJSON),
		TransitionTimeout: durationJSON(s.TransitionTimeout),
		TimeoutInTerminal: s.TimeoutInTerminalStates,
		PruneTimeout:      durationJSON(s.PruneTimeout),
		PrunableStates: prunableJSON{
			Kind:   view.EnumName(m.GetPrunableStates().GetKind().String(), "KIND_"),
			States: append([]string{}, s.Prunable.States...),
		},
		OnMissingModel: view.EnumName(m.GetOnMissingModel().String(), "ON_MISSING_MODEL_"),
		OnError: errorPolicyJSON{
			DeviationStillEquivalent: action(policy.GetDeviationStillEquivalent()),
			DeviationNotEquivalent:   action(policy.GetDeviationNotEquivalent()),
			TransitionTimeout:        action(policy.GetTransitionTimeout()),
			CoverageGap:              action(s.Policy.CoverageGap),
			Rule:                     action(cmp.Or(s.RulePolicy, typesv1.ErrorAction_ERROR_ACTION_REJECT)),
		},
		Description:   s.Description,
		specRulesJSON: specRulesToJSON(m),
		HistoryLimit:  s.HistoryLimit,
		Model:         view.EnumName(s.FirstModel.String(), "FIRST_MODEL_"),
		CauseTimeout:  durationJSON(m.GetCauseTimeout().AsDuration()),
		Parts: cli.MapSlice(m.GetParts(), func(p *typesv1.SpecificationPart) partJSON {
			return partJSON{Name: p.GetName(), InitialState: p.GetInitialState(), Transitions: cli.MapSlice(p.GetTransitions(), view.TransitionToJSON)}
		}),
	}
}
