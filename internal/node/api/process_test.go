package api

import (
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/provenance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestVersionAndProcessNeedTheirLevel(t *testing.T) {
	for level, process := range map[uint32]string{feature.Processes - 1: "", feature.Processes: "p 1"} {
		r := &spexv1.TransitionRequest{Action: "a", Version: new(uint64(0)), Process: "p\x001", Sender: &typesv1.Sender{Replica: "host\x01a"}, TraceId: "t"}
		if err := CheckStep(catalog.Cluster{FeatureLevel: level}, r); err != nil {
			t.Fatal(err)
		}
		step := StepCommand(r, nil).GetStep()
		got, want := provenance.Stamp(step.Stamp).Fields(), provenance.Fields{Replica: "host a", Process: process, Trace: "t"}
		if got != want || (step.Version != nil) != (level == feature.Processes) {
			t.Errorf("level %d: %+v, version %v", level, got, step.Version)
		}
	}
}
