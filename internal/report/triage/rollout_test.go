package triage

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestARolloutFailsTheGateAfterADay(t *testing.T) {
	// list has a rollout that was opened some hours ago, and corrected just now.
	list := func(hours time.Duration) *spexv1.ListDeviationsResponse {
		w, now := newWorld(), at(12).AsTime()
		both := proto.CloneOf(w.def)
		both.Rollout = &typesv1.Rollout{FromVersion: 1}
		s := w.Specs["order"]
		s.Versions = []*Version{{Number: 3, Definition: both, Applied: now}, {Number: 2, Definition: both, Applied: now.Add(-hours * time.Hour)}, s.Versions[0]}
		w.Specs["order"] = s
		return w.list()
	}
	if got := list(23); got.Summary.Gate != "" || len(got.MarkedBlindSpots) != 1 {
		t.Errorf("after 23 hours: %v", got)
	}
	got := list(24)
	if got.Summary.Gate == "" || len(got.MarkedBlindSpots) != 0 || !strings.Contains(Evidence(got.BlindSpots[0]), "spex spec rollout finish order") {
		t.Errorf("after a day: %v", got)
	}
	if got.BlindSpots[0].Id == list(25).BlindSpots[0].Id {
		t.Error("a mark would cover another rollout")
	}
}
