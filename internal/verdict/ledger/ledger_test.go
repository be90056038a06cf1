package ledger

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/testkit/seed"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var epoch = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// TestACourseLosesNothingAndStaysSmall compares courses, and their sums, with the plain list of the times.
func TestACourseLosesNothingAndStaysSmall(t *testing.T) {
	for seed := range seed.Range(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var whole Course
		var halves [2]Course
		var times []time.Time
		now := epoch
		for range 3000 {
			now = now.Add(time.Duration(rng.Int64N(int64(time.Second) << rng.IntN(17))))
			times = append(times, now)
			whole.Add(now.UnixNano())
			halves[rng.IntN(2)].Add(now.UnixNano())
		}
		if sum := halves[0].Plus(halves[1]); !slices.Equal(sum.Flat(), whole.Flat()) || !slices.Equal(CourseOf(whole.Flat()).Flat(), whole.Flat()) {
			t.Fatalf("seed %d: the halves add up to %v, and the whole is %v", seed, sum.Flat(), whole.Flat())
		}
		if n := len(whole.Flat()) / 2; n >= 400 {
			t.Errorf("seed %d: %d periods", seed, n)
		}
		for _, each := range []time.Duration{time.Minute, time.Hour} {
			start, want := now.Truncate(each).Add(-23*each), make([]int64, 24)
			for _, at := range times {
				if !at.Before(start) {
					want[at.Sub(start)/each]++
				}
			}
			if got := whole.Spread(start, each, 24); !slices.Equal(got, want) {
				t.Errorf("seed %d, by %s: %v, want %v", seed, each, got, want)
			}
		}
		if all := whole.Spread(time.Unix(0, 0), 100*365*24*time.Hour, 1); all[0] != int64(len(times)) {
			t.Errorf("seed %d: %d of %d are left", seed, all[0], len(times))
		}
	}
}

func timeout(state, id string, minute int, withdrawn bool) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind: Timeout, Spec: &statev1.SpecKey{Namespace: "n", Name: "s", Version: 1}, State: state, Time: epoch.Add(time.Duration(minute) * time.Minute).UnixNano(),
		Step: &statev1.StepRef{Key: &statev1.Key{Namespace: "n", Id: id}, Seq: 1}, Finding: &typesv1.Finding{Kind: Timeout, Withdrawn: withdrawn}, Deadline: epoch.UnixNano(),
	}
	if withdrawn {
		r.Kind = typesv1.ReportKind_REPORT_KIND_WITHDRAWN
	}
	return r
}

func TestAWithdrawalLeavesTheOtherFindings(t *testing.T) {
	l := New()
	for _, r := range []*statev1.ReportRecord{timeout("a", "x", 1, false), timeout("a", "y", 2, false), timeout("a", "x", 3, true)} {
		l.Take(r)
	}
	e := l.Of("n", "s")[0]
	if e.Count != 2 || e.Withdrawn != 1 || len(e.Recent) != 1 || e.Recent[0].GetStep().GetKey().GetId() != "y" || e.First.GetStep().GetKey().GetId() != "y" {
		t.Errorf("%+v", e)
	}
	if again := EntryOf(e.Record().GetLedger()); !proto.Equal(again.Record(), e.Record()) {
		t.Errorf("%v is read as %v", e.Record(), again.Record())
	}
}

func TestStatesBeyondTheBoundAndRetiredVersionsStillCount(t *testing.T) {
	l := New()
	for i := range MaxNamed + 7 {
		l.Take(timeout(fmt.Sprint("state-", i), "x", i, false))
	}
	for _, version := range []uint64{1, 0} {
		var count uint64
		for _, e := range l.Of("n", "s") {
			if e.Version == version {
				count += e.Count
			}
		}
		if n := len(l.Of("n", "s")); n > MaxNamed+1 || count != MaxNamed+7 {
			t.Errorf("version %d: %d entries count %d timeouts", version, n, count)
		}
		l.Retire("n", "s", 1, true)
	}
}
