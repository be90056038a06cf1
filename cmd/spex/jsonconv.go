package main

import (
	"cmp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/look"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// verdictName returns the name of a verdict. A verdict that only a newer server knows has its number as
// its name, so that the output never shows it as ok.
func verdictName(v typesv1.Verdict) string {
	return enumName(v.String(), "VERDICT_")
}

func modeName(m typesv1.ModelMode) string {
	return enumName(m.String(), "MODEL_MODE_")
}

func enumName(name, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(name, prefix))
}

func timeJSON(t *timestamppb.Timestamp) jsonTime {
	if t == nil {
		return jsonTime{}
	}
	return jsonTime(t.AsTime())
}

func transitionToJSON(t *typesv1.Transition) transitionJSON {
	return transitionJSON{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func judgementToJSON(j *typesv1.Judgement) *judgementJSON {
	if j == nil {
		return nil
	}
	out := &judgementJSON{
		Verdict:            verdictName(j.GetVerdict()),
		Reason:             j.GetReason(),
		Explanation:        j.GetExplanation(),
		BaselineEquivalent: j.GetBaselineEquivalent(),
		SpecVersion:        j.GetSpecVersion(),
		ModelVersion:       j.GetModelVersion(),
		PendingVersion:     j.GetPendingVersion(),
		Rule:               j.GetRule(),
		Grade:              cli.Optional(j.GetGrade()),
	}
	if j.GetWithPending() != typesv1.Verdict_VERDICT_UNSPECIFIED {
		with := verdictName(j.GetWithPending())
		out.WithPending = &with
	}
	return out
}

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
		Verdict:      verdictName(r.GetVerdict()),
		Judgement:    judgementToJSON(r.GetJudgement()),
		Rejected:     r.GetRejected(),
		Duplicate:    r.GetDuplicate(),
		OffModel:     r.GetOffModel(),
		RunViolation: runViolationToJSON(r.GetRunViolation()),
		Spec:         r.GetSpec(),
		SpecVersion:  r.GetSpecVersion(),
		ModelVersion: r.GetModelVersion(),
		Shard:        r.GetShard(),
		Index:        r.GetIndex(),
		Allowed:      r.GetAllowed(),
		outcomeJSON:  outcomeToJSON(r),

		BrokenRules:    listJSON(r.GetBrokenRules()),
		UncheckedRules: listJSON(r.GetUncheckedRules()),
		Findings:       cli.MapSlice(r.GetFindings(), ruleFindingToJSON),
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
		Meta:         dataJSON(i.GetMeta()),
		CreatedAt:    timeJSON(i.GetCreatedAt()),
		UpdatedAt:    timeJSON(i.GetUpdatedAt()),
		OffModel:     i.GetOffModel(),
		RunViolation: runViolationToJSON(i.GetRunViolation()),
		Awaiting:     i.GetAwaiting(),
		Deadline:     timeJSON(i.GetDeadline()),
		TimedOut:     i.GetTimedOut(),
		PruneAt:      timeJSON(i.GetPruneAt()),
		Held:         i.GetHeld(),
		HeldSince:    timeJSON(i.GetHeldSince()),
		WaitsFor:     append([]string{}, i.GetWaitsFor()...),
		Shard:        i.GetShard(),
		Conformance:  i.GetConformance(),
		Lost:         i.GetLost(),
		Adopted:      i.GetAdopted(),

		BrokenRules:    listJSON(i.GetBrokenRules()),
		OverdueRules:   listJSON(i.GetOverdueRules()),
		UncheckedRules: listJSON(i.GetUncheckedRules()),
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
		Time:         timeJSON(s.GetTime()),
		EventTime:    timeJSON(s.GetEventTime()),
		Verdict:      verdictName(s.GetVerdict()),
		Judgement:    judgementToJSON(s.GetJudgement()),
		RunViolation: runViolationToJSON(s.GetRunViolation()),
		Allowed:      s.GetAllowed(),
		TimedOut:     s.GetTimedOut(),
		outcomeJSON:  outcomeToJSON(s),
		Data:         dataJSON(s.GetData()),
		Findings:     cli.MapSlice(s.GetFindings(), ruleFindingToJSON),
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

func modelToJSON(m *spexv1.ModelInfo) modelJSON {
	if m == nil {
		m = &spexv1.ModelInfo{}
	}
	return modelJSON{
		Spec:               m.GetSpec(),
		SpecVersion:        m.GetSpecVersion(),
		Mode:               modeName(m.GetMode()),
		Version:            m.GetVersion(),
		ModeRevision:       m.GetModeRevision(),
		Transitions:        m.GetTransitions(),
		Deviations:         m.GetDeviations(),
		AcknowledgedShards: m.GetAcknowledgedShards(),
		Shards:             m.GetShards(),
		Equivalent:         m.Equivalent,
	}
}

func specInfoToJSON(s *spexv1.SpecificationInfo) specInfoJSON {
	out := specInfoJSON{
		Name:        s.GetName(),
		Version:     s.GetVersion(),
		States:      s.GetStates(),
		Transitions: s.GetTransitions(),
		AppliedAt:   timeJSON(s.GetAppliedAt()),
	}
	if s.GetModel() != nil {
		m := modelToJSON(s.GetModel())
		out.Model = &m
	}
	return out
}

func deviationToJSON(d *spexv1.DeviationInfo) deviationJSON {
	return deviationJSON{
		Spec:           d.GetSpec(),
		SpecVersion:    d.GetSpecVersion(),
		Transition:     transitionToJSON(d.GetTransition()),
		Verdict:        verdictName(d.GetVerdict()),
		Reason:         d.GetReason(),
		Explanation:    d.GetExplanation(),
		Grade:          cli.Optional(d.GetGrade()),
		Count:          d.GetCount(),
		FirstInstance:  d.GetFirstInstance(),
		FirstTime:      timeJSON(d.GetFirstTime()),
		LastInstance:   d.GetLastInstance(),
		LastTime:       timeJSON(d.GetLastTime()),
		FirstEventTime: timeJSON(d.GetFirstEventTime()),
		LastEventTime:  timeJSON(d.GetLastEventTime()),
		Joint:          jointToJSON(d.GetJoint()),
		Rejection:      rejectionToJSON(d.GetRejection()),
		RunViolation:   runViolationToJSON(d.GetRunViolation()),
		Allowed:        d.GetAllowed(),
		Conformance:    d.GetConformance(),
		LastStoredTime: timeJSON(d.GetLastStoredTime()),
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
	action := func(a typesv1.ErrorAction) string { return enumName(a.String(), "ERROR_ACTION_") }
	return specJSON{
		Name:              s.Name,
		Version:           version,
		InitialState:      s.InitialState,
		States:            append([]string{}, s.States()...),
		TerminalStates:    append([]string{}, s.Terminal()...),
		Transitions:       cli.MapSlice(m.GetTransitions(), transitionToJSON),
		TransitionTimeout: durationJSON(s.TransitionTimeout),
		TimeoutInTerminal: s.TimeoutInTerminalStates,
		PruneTimeout:      durationJSON(s.PruneTimeout),
		PrunableStates: prunableJSON{
			Kind:   enumName(m.GetPrunableStates().GetKind().String(), "KIND_"),
			States: append([]string{}, s.Prunable.States...),
		},
		OnMissingModel: enumName(m.GetOnMissingModel().String(), "ON_MISSING_MODEL_"),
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
		Model:         enumName(s.FirstModel.String(), "FIRST_MODEL_"),
		CauseTimeout:  durationJSON(m.GetCauseTimeout().AsDuration()),
		Parts: cli.MapSlice(m.GetParts(), func(p *typesv1.SpecificationPart) partJSON {
			return partJSON{Name: p.GetName(), InitialState: p.GetInitialState(), Transitions: cli.MapSlice(p.GetTransitions(), transitionToJSON)}
		}),
	}
}
