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
	kept, restored := NewBook(), NewBook()
	for n := 1; n <= MaxDeviations+300; n++ {
		for _, b := range []Book{kept, restored} {
			b.Charge(nil, findingOf(0, n))
			b.Charge(nil, findingOf(n, n))
			b.NoteRelease("n", "s", findingOf(0, n).Release, int64(n))
			b.NoteRelease("n", "s", "stable\x001", int64(n))
		}
		if n%97 == 0 {
			records := restored.Pinned()
			restored.Charge(nil, findingOf(0, n)) // the snapshot must not see this
			restored = NewBook()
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
	if r := kept.Get(findingOf(0, 0).Key); len(r.GetReleases()) != maxFaulty || FirstFaulty(r).FirstHappened != 1 {
		t.Errorf("the frequent deviation: %v", r)
	}
	if list := kept.Get(Key{"n", "s", ""}).Releases; len(list) != MaxReleases || list[len(list)-1].FirstTime != 2 {
		t.Errorf("%d releases, and the one that still runs is %v", len(list), list[len(list)-1])
	}
}

func TestWithdrawalsUndoChargesBeyondTheLimits(t *testing.T) {
	b := NewBook()
	var involved *statev1.Involvements
	var findings []Finding
	for deviation := range MaxInvolvements + 2 {
		for n := range 3 * maxCharges {
			findings = append(findings, findingOf(deviation, n+1))
			involved = b.Charge(involved, findingOf(deviation, n+1))
		}
	}
	if len(involved.List) != MaxInvolvements || len(involved.List[0].Charges) != maxCharges {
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
