package view

import (
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// VerdictName returns the name of a verdict. A verdict that only a newer server knows has its number as
// its name, so that the output never shows it as ok.
func VerdictName(v typesv1.Verdict) string {
	return EnumName(v.String(), "VERDICT_")
}

// ModeName returns the name of the mode of a model, such as "sealed".
func ModeName(m typesv1.ModelMode) string {
	return EnumName(m.String(), "MODEL_MODE_")
}

// EnumName returns the name of a value of a protobuf enum without its prefix, in lower case.
func EnumName(name, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(name, prefix))
}

// TimeJSON converts a timestamp, and returns the zero time for nil.
func TimeJSON(t *timestamppb.Timestamp) JSONTime {
	if t == nil {
		return JSONTime{}
	}
	return JSONTime(t.AsTime())
}

// TransitionToJSON converts a transition.
func TransitionToJSON(t *typesv1.Transition) TransitionJSON {
	return TransitionJSON{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

// JudgementToJSON converts a judgement, and returns nil for nil.
func JudgementToJSON(j *typesv1.Judgement) *JudgementJSON {
	if j == nil {
		return nil
	}
	out := &JudgementJSON{
		Verdict:            VerdictName(j.GetVerdict()),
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
		with := VerdictName(j.GetWithPending())
		out.WithPending = &with
	}
	return out
}

// ModelToJSON converts the description of a model, which may be nil.
func ModelToJSON(m *spexv1.ModelInfo) ModelJSON {
	if m == nil {
		m = &spexv1.ModelInfo{}
	}
	return ModelJSON{
		Spec:               m.GetSpec(),
		SpecVersion:        m.GetSpecVersion(),
		Mode:               ModeName(m.GetMode()),
		Version:            m.GetVersion(),
		ModeRevision:       m.GetModeRevision(),
		Transitions:        m.GetTransitions(),
		Deviations:         m.GetDeviations(),
		AcknowledgedShards: m.GetAcknowledgedShards(),
		Shards:             m.GetShards(),
		Equivalent:         m.Equivalent,
	}
}

// TransitionsToJSON converts a list of transitions.
func TransitionsToJSON(list []*typesv1.Transition) []TransitionJSON {
	return cli.MapSlice(list, TransitionToJSON)
}

// KindName returns the name of a kind of report, such as "rule_broken".
func KindName(k typesv1.ReportKind) string { return EnumName(k.String(), "REPORT_KIND_") }
