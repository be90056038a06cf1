package diagnosis

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/provenance"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Of the 70 ways to choose four of eight, one has all four with the trait, and 16 have three.
func TestChanceIsExact(t *testing.T) {
	for have, want := range map[int]float64{4: 1.0 / 70, 3: 17.0 / 70} {
		if got := math.Exp(logChance(fraction{have, 4}, fraction{4 - have, 4})); math.Abs(got-want) > 1e-12 {
			t.Errorf("%d of 4: got %v, want %v", have, got, want)
		}
	}
}

func TestRaces(t *testing.T) {
	pay := func(seq uint64, at time.Duration, replica, transaction string, causes ...uint64) impact.Step {
		stamp := provenance.Of(&typesv1.Sender{Replica: replica}, "", &typesv1.Transaction{Id: transaction})
		return impact.Step{Transition: model.Transition{Action: "pay"}, Seq: seq, Happened: int64(at), Stamp: stamp, Causes: causes}
	}
	for name, c := range map[string]struct {
		second impact.Step
		want   string
	}{
		"replicas":        {pay(3, 12*time.Millisecond, "b", ""), "within 12 ms, from the replicas a and b."},
		"transactions":    {pay(3, 0, "a", "8"), "the transactions 7 and 8."},
		"one replica":     {second: pay(3, 0, "a", "")},
		"one transaction": {second: pay(3, 0, "b", "7")},
		"unknown":         {second: pay(3, 0, "", "")},
		"far apart":       {second: pay(3, 2*time.Second, "b", "")},
		"caused":          {second: pay(3, 0, "b", "", 2)},
	} {
		race := RaceAt(&spexv1.DeviationInfo{Kind: triage.Step}, impact.Story{Steps: []impact.Step{pay(2, 0, "a", "7"), c.second}}, 1)
		if (race == nil) != (c.want == "") || !strings.HasSuffix(race.GetText(), c.want) {
			t.Errorf("%s: %v", name, race)
		}
	}
}

func TestAnOldReleaseIsNotBlamedForItsAge(t *testing.T) {
	of := func(n int, release string, happened int64, affected bool) []*peerv1.Profile {
		return slices.Repeat([]*peerv1.Profile{{Affected: affected, Action: "pay", Happened: happened, Waited: 50, Sender: &typesv1.Sender{Release: release}}}, n)
	}
	all := slices.Concat(of(100, "old", 10, false), of(100, "new", 90, false))
	d := &spexv1.DeviationInfo{Kind: triage.RuleOverdue}
	if got := NewStudy(d, of(30, "old", 10, true), all, 0, 100).Differences(); len(got) != 0 {
		t.Errorf("before any deadline of the new release: %v", got)
	}
	if got := NewStudy(d, of(30, "old", 10, true), all, 0, 200).Differences(); len(got) != 1 {
		t.Errorf("after them: %v", got)
	}
}
