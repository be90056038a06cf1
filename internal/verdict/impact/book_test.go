package impact

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func findingOf(deviation, n int) Finding {
	return Finding{Key: Key{"n", "s", fmt.Sprint(deviation)}, Seq: uint64(n), Release: provenance.Release(fmt.Sprint("shop\x00", n)), Happened: int64(n), Stored: int64(n)}
}

// A book that is read from its records again and again stays the same as one that is not, also beyond each limit.
func TestLimitsDoNotDependOnSnapshots(t *testing.T) {
	kept, restored := NewCounters(), NewCounters()
	for n := 1; n <= MaxDeviations+300; n++ {
		for _, b := range []Counters{kept, restored} {
			b.AddFinding(nil, findingOf(0, n))
			b.AddFinding(nil, findingOf(n, n))
			b.RecordRelease("n", "s", findingOf(0, n).Release, int64(n))
			b.RecordRelease("n", "s", "stable\x001", int64(n))
		}
		if n%97 == 0 {
			records := restored.Pinned()
			restored.AddFinding(nil, findingOf(0, n)) // the snapshot must not see this
			restored = NewCounters()
			for r := range records {
				restored.Set(r)
			}
		}
	}
	all := slices.Collect(kept.Pinned())
	same := func(a, b *statev1.ImpactRecord) bool { return proto.Equal(a, b) }
	if !slices.EqualFunc(all, slices.Collect(restored.Pinned()), same) || len(all) > MaxDeviations+1 {
		t.Errorf("the books differ, or %d records are too many", len(all))
	}
	if r := kept.Get(findingOf(0, 0).Key); len(r.GetReleases()) != maxFaultyReleases || FirstFaulty(r).FirstHappened != 1 {
		t.Errorf("the frequent deviation: %v", r)
	}
	if list := kept.Get(Key{"n", "s", ""}).Releases; len(list) != MaxReleases || list[len(list)-1].FirstTime != 2 {
		t.Errorf("%d releases, and the one that still runs is %v", len(list), list[len(list)-1])
	}
}

func TestWithdrawalsUndoChargesBeyondTheLimits(t *testing.T) {
	b := NewCounters()
	var involved *statev1.Involvements
	var findings []Finding
	for deviation := range MaxInvolvements + 2 {
		for n := range 3 * maxKeptFindings {
			findings = append(findings, findingOf(deviation, n+1))
			involved = b.AddFinding(involved, findingOf(deviation, n+1))
		}
	}
	if len(involved.List) != MaxInvolvements || len(involved.List[0].Charges) != maxKeptFindings {
		t.Fatalf("the instance keeps %v", involved)
	}
	for _, f := range slices.Backward(findings) {
		involved = b.Withdraw(involved, f)
	}
	for r := range b.Pinned() {
		if involved != nil || r.Noted != 0 || len(r.Releases) > 0 {
			t.Fatalf("%v and %v are left", r, involved)
		}
	}
}
