package api

import (
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestCommandsKeepTheDoubt(t *testing.T) {
	step, begin := &spexv1.TransitionRequest{Action: "a", DoubtMillis: 5}, &spexv1.InitInstanceRequest{DoubtMillis: 5}
	ofStep, ofBegin := StepCommand(step, nil).GetStep().GetDoubtMillis(), InitCommand(begin, 1, "").GetInitInstance().GetDoubtMillis()
	if ofStep != 5 || ofBegin != 5 {
		t.Errorf("the doubts are %d and %d, want 5", ofStep, ofBegin)
	}
}
