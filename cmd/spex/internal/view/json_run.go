package view

import (
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// RunViolationJSON is the proof that the steps of an instance violate the specification, whatever the
// model is.
type RunViolationJSON struct {
	Kind          string `json:"kind"`      // `FORBIDDEN` or `NOT_EQUIVALENT`
	Seq           uint64 `json:"seq"`       // the step that proves it
	FoundSeq      uint64 `json:"found_seq"` // the step at which it was noticed
	Explanation   string `json:"explanation"`
	WhileLearning bool   `json:"while_learning"` // the model was learning, so no step was rejected
}

// RunViolationToJSON converts a violation, and returns nil for nil.
func RunViolationToJSON(v *typesv1.RunViolation) *RunViolationJSON {
	if v == nil {
		return nil
	}
	return &RunViolationJSON{
		Kind: strings.TrimPrefix(v.GetKind().String(), "RUN_VIOLATION_KIND_"), Seq: v.GetSeq(), FoundSeq: v.GetFoundSeq(), Explanation: v.GetExplanation(),
		WhileLearning: v.GetWhileLearning(),
	}
}

// JointJSON is the judgement of a deviation together with the deviations of all shards that were pending
// before it.
type JointJSON struct {
	Verdict        string           `json:"verdict"`
	Joint          bool             `json:"joint"` // the deviation is harmful only together with others
	With           []TransitionJSON `json:"with"`  // these others
	Explanation    string           `json:"explanation"`
	ModelVersion   uint64           `json:"model_version"`
	PendingVersion uint64           `json:"pending_version"`
}

// JointToJSON converts a joint judgement, and returns nil for nil.
func JointToJSON(j *typesv1.JointJudgement) *JointJSON {
	if j == nil {
		return nil
	}
	return &JointJSON{
		Verdict: VerdictName(j.GetVerdict()), Joint: j.GetJoint(), With: cli.MapSlice(j.GetWith(), TransitionToJSON), Explanation: j.GetExplanation(),
		ModelVersion: j.GetModelVersion(), PendingVersion: j.GetPendingVersion(),
	}
}
