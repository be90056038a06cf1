package api

import (
	"errors"
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestOlderNodesGetNoDoubt(t *testing.T) {
	for level, want := range map[uint32]uint32{feature.Order - 1: 0, feature.Order: 5} {
		c := catalog.Cluster{FeatureLevel: level}
		step, begin := &spexv1.TransitionRequest{Action: "a", DoubtMillis: 5}, &spexv1.InitInstanceRequest{DoubtMillis: 5}
		if err := errors.Join(CheckStep(c, step), CheckClock(c, begin)); err != nil {
			t.Fatal(err)
		}
		ofStep, ofBegin := StepCommand(step, nil).GetStep().GetDoubtMillis(), InitCommand(begin, 1, "").GetInitInstance().GetDoubtMillis()
		if ofStep != want || ofBegin != want {
			t.Errorf("level %d: the doubts are %d and %d, want %d", level, ofStep, ofBegin, want)
		}
	}
}
