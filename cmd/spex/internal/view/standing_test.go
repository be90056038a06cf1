package view

import (
	"testing"

	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestDeviationsOfOthersOnlyPassInACompleteList(t *testing.T) {
	for kind, fails := range map[string]bool{triage.RuleNeverRan: false, triage.OldCatalog: true, triage.ShardSilent: true, triage.Truncated: true} {
		s := Standing{specs: []string{"order"}, lists: []*spexv1.ListDeviationsResponse{{
			List: []*spexv1.DeviationInfo{{Fails: true}}, BlindSpots: []*spexv1.BlindSpot{{Kind: kind}},
			Summary: &spexv1.DeviationSummary{Failing: 1, Gate: "1 deviation open or back"},
		}}}
		if err := s.Check(Gates{Deviation: true}, func(*spexv1.DeviationInfo) bool { return false }); (err != nil) != fails {
			t.Errorf("with the blind spot %s: %v", kind, err)
		}
	}
}
