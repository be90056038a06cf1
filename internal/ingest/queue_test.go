package ingest

import (
	"slices"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/wire/deferral"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestBatchesAreDeferrableWhileNothingWaits(t *testing.T) {
	one := []*spexv1.TransitionRequest{{Id: "a"}}
	for name, wait := range map[string]func(*queue){
		"a flush":   func(q *queue) { q.isEmpty() },
		"a backlog": func(q *queue) { q.add(slices.Repeat(one, backlogSteps), &source.Record{}) },
		"an outbox": func(q *queue) { q.add(one, &source.Record{Ready: &source.Ready{}}) },
	} {
		q := newQueue()
		q.add(one, &source.Record{})
		q.hasRoom()
		underWay := q.batchContext(t.Context())
		if deferral.Use(underWay) == nil {
			t.Fatal("a single step is not deferrable")
		}
		wait(q)
		if deferral.Use(underWay) != nil || deferral.Use(q.batchContext(t.Context())) != nil {
			t.Errorf("%s waits for deferrable batches", name)
		}
		for lane := range lanes {
			q.finish(lane, len(q.lanes[lane]))
		}
		if deferral.Use(q.batchContext(t.Context())) == nil {
			t.Errorf("after %s, nothing is deferrable any more", name)
		}
	}
}
