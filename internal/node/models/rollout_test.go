package models

import (
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestOnlyADoubtAboutTheStateKeepsAnInstanceInTheBridge(t *testing.T) {
	bridge := catalog.SpecView{Key: machine.SpecKey{Version: 2}, Definition: &typesv1.Specification{Rollout: &typesv1.Rollout{FromVersion: 1}}}
	previous := []*typesv1.Rule{{Program: []*typesv1.Instruction{{Op: "previous", Field: "f"}}}}
	const want = "spec_version == 2 && !state_unknown"
	if got := selectMovable([]catalog.SpecView{bridge}, &typesv1.Specification{Rules: previous}, 3); got != want {
		t.Errorf("%q moves, want %q", got, want)
	}
}
