package inproc

import (
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestASkippedRowHasOneMarkUntilItCounts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1}).ClientWith(client.Options{})
		apply(t, m, refundable())
		mustInit(t, m, "sale", "a")
		for i, change := range []struct {
			row     uint64
			skipped bool
			marks   int
		}{{1, true, 1}, {1, true, 1}, {2, true, 2}, {1, false, 1}, {1, true, 1}} {
			results, err := m.TransitionBatch(t.Context(), []*spexv1.TransitionRequest{{
				Spec: "sale", Id: "a", Action: "pay", Adopt: true, Once: &typesv1.Once{Key: change.row},
				Position: &typesv1.Position{Source: "shop/rows", Major: uint64(i + 1), Global: true},
				Reading:  &typesv1.Reading{First: true, Last: true, Mapping: 1, Skipped: change.skipped},
			}})
			if err != nil || results[0].GetResponse() == nil {
				t.Fatal(results, err)
			}
			got, err := m.Get(t.Context(), "a")
			if err != nil || len(got.GetInstance().GetMissingSteps()) != change.marks {
				t.Fatalf("after change %d: %v, %v; want %d marks", i, got, err, change.marks)
			}
		}
	})
}
