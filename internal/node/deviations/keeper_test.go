package deviations

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/report/triage"
)

func countsWith(deviations int) triage.Counts {
	return triage.Counts{Deviations: map[triage.Class]int{{Spec: "order"}: deviations}, Failing: map[string]int{"order": deviations}}
}

func background(f func()) { go f() }

func TestCountsAreRenewedLessOftenTheMoreTheyCost(t *testing.T) {
	const reads, pause = 40, 15 * time.Second
	for _, c := range []struct{ namespaces, deviations, rounds int }{{3, 10, reads}, {1, 60_000, 5}, {2500, 0, 5}} {
		synctest.Test(t, func(t *testing.T) {
			var counted atomic.Int64
			k := &Keeper{Go: background, Count: func(context.Context, string) (triage.Counts, error) {
				counted.Add(1)
				return countsWith(c.deviations), nil
			}}
			var namespaces []string
			for i := range c.namespaces {
				namespaces = append(namespaces, fmt.Sprint("n", i))
			}
			for range reads {
				all := k.Read(t.Context(), namespaces, 6)
				if got := all["n0"]; len(all) != c.namespaces || got.Failing["order"] != c.deviations || len(got.BlindSpots) > 0 {
					t.Fatalf("%+v: %d namespaces, the first with %v", c, len(all), got)
				}
				time.Sleep(pause)
			}
			if got := int(counted.Load()) / c.namespaces; got != c.rounds {
				t.Errorf("%+v: counted %d times", c, got)
			}
		})
	}
}

func TestMissingAndOldCountsAreABlindSpot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error)
		k := &Keeper{Go: background, Count: func(context.Context, string) (triage.Counts, error) { return countsWith(60_000), <-results }}
		read := func(when string, failing, blind int, waits time.Duration) {
			t.Helper()
			began := time.Now()
			got := k.Read(t.Context(), []string{"shop"}, 1)["shop"]
			if got.Failing["order"] != failing || got.BlindSpots[triage.Class{Kind: triage.Truncated}] != blind || time.Since(began) != waits {
				t.Errorf("%s: %v after %v", when, got, time.Since(began))
			}
		}
		read("never counted", 0, 1, readPatience)
		results <- nil
		time.Sleep(maxKeep)
		read("being renewed", 60_000, 0, 0)
		results <- errors.New("no room")
		time.Sleep(maxAge)
		read("too old", 60_000, 1, readPatience)
		results <- nil
		synctest.Wait()
		read("renewed", 60_000, 0, 0)
		k.Read(t.Context(), nil, 1)
		if len(k.kept) > 0 {
			t.Error("the counts of a namespace that is gone are kept")
		}
	})
}
