package ingest

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func stepsFor(id string, n int) []*spexv1.TransitionRequest {
	return slices.Repeat([]*spexv1.TransitionRequest{{Id: id}}, n)
}

func TestNothingWaitsBehindADeferrableBatch(t *testing.T) {
	for name, wait := range map[string]func(*queue){
		"a flush":       func(q *queue) { q.isEmpty() },
		"a backlog":     func(q *queue) { q.add(stepsFor("c", backlogSteps), &source.Record{}) },
		"an outbox":     func(q *queue) { q.add(stepsFor("c", 1), &source.Record{Ready: &source.Ready{}}) },
		"the next step": func(q *queue) { q.add(stepsFor("b", 1), &source.Record{}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newQueue()
			var underWay context.Context
			for i, id := range []string{"a", "b"} {
				q.add(stepsFor(id, 2), &source.Record{})
				q.hasRoom()
				underWay = q.gather(t.Context(), hashedLanes+i)
				if protocol.UseDeferralPermit(underWay) == nil || len(q.next(hashedLanes+i, nil)) != 2 {
					t.Fatalf("the steps of %s are in no deferrable batch of their own", id)
				}
			}
			wait(q)
			if protocol.UseDeferralPermit(underWay) != nil {
				t.Errorf("%s waits for a deferrable batch", name)
			}
		})
	}
}

func TestTheWaitingStepsOfAnInstanceAreInOneLane(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	rapid.Check(t, func(t *rapid.T) {
		q := newQueue()
		lane := rapid.IntRange(0, hashedLanes+2)
		t.Repeat(map[string]func(*rapid.T){
			"add":    func(t *rapid.T) { q.add(stepsFor(rapid.StringMatching("[a-d]").Draw(t, "id"), 1), &source.Record{}) },
			"flush":  func(*rapid.T) { q.isEmpty() },
			"gather": func(t *rapid.T) { q.gather(ended, lane.Draw(t, "lane")) },
			"store": func(t *rapid.T) {
				for i := lane.Draw(t, "from"); i < lanes; i++ {
					q.finish(i, min(len(q.next(i, nil)), 1))
				}
			},
			"": func(t *rapid.T) {
				in := map[string]int{}
				for i, items := range q.lanes {
					for _, it := range items {
						if other, seen := in[it.step.Id]; seen && other != i {
							t.Fatalf("%s is in the lanes %d and %d", it.step.Id, other, i)
						}
						in[it.step.Id] = i
					}
				}
				if len(in) == 0 && len(q.sides.of) > 0 {
					t.Fatalf("an empty queue remembers %v", q.sides.of)
				}
			},
		})
	})
}
