package models

import (
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAnEarlierReleaseKeepsMoreInstancesInTheBridge(t *testing.T) {
	bridge := catalog.SpecView{Key: machine.SpecKey{Version: 2}, Definition: &typesv1.Specification{Rollout: &typesv1.Rollout{FromVersion: 1}}}
	previous := []*typesv1.Rule{{Program: []*typesv1.Instruction{{Op: "previous", Field: "f"}}}}
	for _, c := range []struct {
		level uint32
		rules []*typesv1.Rule
		want  string
	}{
		{feature.Rollout, nil, "spec_version == 2 && !lacks_step"},
		{feature.Rollout, previous, ""},
		{feature.RolloutEnd, previous, "spec_version == 2 && !state_unknown"},
	} {
		if got := selectMovable([]catalog.SpecView{bridge}, &typesv1.Specification{Rules: c.rules}, 3, c.level); got != c.want {
			t.Errorf("level %d with the rules %v moves %q, want %q", c.level, c.rules, got, c.want)
		}
	}
}
