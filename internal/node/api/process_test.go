package api

import (
	"testing"

	"github.com/spexio/spex/internal/verdict/provenance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestVersionAndProcessReachTheShard(t *testing.T) {
	r := &spexv1.TransitionRequest{Action: "a", Version: new(uint64(0)), Process: "p\x001", Sender: &typesv1.Sender{Replica: "host\x01a"}, TraceId: "t"}
	step := StepCommand(r, nil).GetStep()
	got, want := provenance.Stamp(step.Stamp).Fields(), provenance.Fields{Replica: "host a", Process: "p 1", Trace: "t"}
	if got != want || step.Version == nil {
		t.Errorf("%+v, version %v", got, step.Version)
	}
}
