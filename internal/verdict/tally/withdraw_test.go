package tally

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/testkit/seed"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Counts from which some steps were withdrawn equal those that never had them, and an earlier copy stays as it was.
func TestAWithdrawnStepLeavesNoCount(t *testing.T) {
	spec, pay := Spec{"default", "order"}, model.Transition{From: "new", Action: "pay", To: "paid"}
	for seed := range seed.Range(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		got, want := Counts{}, Counts{}
		now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
		var withdrawn []int64
		for n := range 30 {
			now += rng.Int64N(int64(5 * time.Minute))
			got.Add(spec, 1, pay, now)
			if n > 0 && rng.IntN(2) == 0 {
				withdrawn = append(withdrawn, now)
			} else {
				want.Add(spec, 1, pay, now)
			}
		}
		one := func(c Counts) *statev1.Tally { return c.List(spec, 1, true, now)[0] }
		before, copied := one(got), got.Clone()
		for _, i := range rng.Perm(len(withdrawn)) {
			got.Withdraw(spec, 1, pay, withdrawn[i])
		}
		a, b := one(got), one(want)
		if a.Count != b.Count || !slices.Equal(a.Minutes, b.Minutes) || !slices.Equal(a.Hours, b.Hours) || got[spec].kept != want[spec].kept {
			t.Errorf("seed %d: %v, want %v", seed, a, b)
		}
		if after := one(copied); !slices.Equal(after.Minutes, before.Minutes) {
			t.Errorf("seed %d: the copy has changed from %v to %v", seed, before, after)
		}
	}
}

func TestAStepOfAnotherShardBecomesADebt(t *testing.T) {
	spec, c := Spec{"default", "order"}, Counts{}
	c.Begin(spec, 1)
	c.Withdraw(spec, 1, model.Init("new"), 1)
	if list := c.List(spec, 1, false, 1); len(list) != 1 || list[0].Count != 0 || list[0].Withdrawn != 1 {
		t.Errorf("the counts are %v", list)
	}
}
