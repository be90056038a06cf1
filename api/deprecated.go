package api

import (
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/wire/codec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// AppendStepCommand appends the encoded command for a Transition request that CheckTransition accepts.
//
// Deprecated: Encode the result of [StepCommand].
func AppendStepCommand(b []byte, principal string, r *spexv1.TransitionRequest, specs []string) []byte {
	cmd := StepCommand(r, specs)
	cmd.Principal = principal
	b, _ = codec.Append(b, cmd) // fails only for text that is not UTF-8
	return b
}

// AppendStepResponse appends the encoded response for a step, without the namespace, the id and the action. It reports false,
// and appends nothing, if the response has more parts than that of a correct step.
//
// Deprecated: Encode the result of [StepResponse].
func AppendStepResponse(b []byte, shard uint32, r *fsm.StepResult, state string) ([]byte, bool) {
	m := StepResponse(shard, r)
	if r.Judgement != nil || r.RunViolation != nil || r.Context != nil || r.Rejected || r.OffModel || m.Explanation != "" {
		return b, false
	}
	m.Namespace, m.Id, m.Action, m.State = "", "", "", state
	b, err := codec.Append(b, m)
	return b, err == nil
}
