package server

import (
	"testing"
	"testing/synctest"

	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/sys/panics"
)

func TestAScrapeGetsThePreviousCountsWhileAShardHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reader workflowReader
		var counted uint64
		hangs := make(chan struct{})
		count := func() workflows.Reading {
			if counted++; counted == 2 {
				<-hangs
			}
			return workflows.Reading{{}: {Unlisted: counted}}
		}
		want := func(when string, round uint64) {
			t.Helper()
			for _, got := range reader.read(count) {
				if got.Unlisted == round {
					return
				}
			}
			t.Errorf("%s, the counts are not those of round %d", when, round)
		}
		want("before the hang", 1)
		want("during the hang", 1)
		want("later in the hang", 1)
		close(hangs)
		reader.wait(t.Context())
		want("after the hang", 3)
		if panics.Catch(func() { reader.read(func() workflows.Reading { panic("a bug") }) }) == nil {
			t.Error("a panic has not reached the scrape")
		}
	})
}
