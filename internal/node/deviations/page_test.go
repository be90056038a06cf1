package deviations

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAPageFitsItsSummaryWhateverHappensAfterTheOutlines(t *testing.T) {
	answers := func() Answers {
		shard := &spexv1.ListDeviationsResponse{}
		for i, action := range []string{"ship", "pay"} {
			shard.Deviations = append(shard.Deviations, &spexv1.DeviationInfo{
				Spec: "order", Transition: &typesv1.Transition{Action: action}, Count: uint64(2 - i), Conformance: conformance.Forbidden, Explanation: "No.",
				LastInstance: "order-1",
			})
		}
		return Answers{Shards: []*spexv1.ListDeviationsResponse{shard}}
	}
	for name, tt := range map[string]struct {
		change func(*Answers)
		asks   int
	}{
		"nothing":         {func(*Answers) {}, 1},
		"another finding": {func(a *Answers) { a.Shards[0].Deviations[0].Count++ }, 1},
		"a withdrawal":    {func(a *Answers) { a.Shards[0].Deviations[0].Count = 0 }, 2},
		"a decision":      {func(a *Answers) { a.Shards[0].Deviations[0].Rejection = &spexv1.Rejection{} }, 2},
		"a silent shard":  {func(a *Answers) { a.Failures = []*spexv1.ShardFailure{{Shard: 2}} }, 2},
		"a cut":           {func(a *Answers) { a.Shards[0].Truncated = true }, 2},
	} {
		asks := 0
		s := Service{Catalog: catalog.New(), Now: func() time.Time { return time.Unix(1e9, 0) }}
		s.Ask = func(context.Context, *spexv1.ListDeviationsRequest) Answers {
			asks++
			a := answers()
			tt.change(&a)
			return a
		}
		req := &spexv1.ListDeviationsRequest{Namespace: "default", Limit: 1}
		want := s.List(t.Context(), req)
		asks = 0
		s.Outline = func(context.Context, *spexv1.ListDeviationsRequest) Answers {
			a := answers()
			a.Outlined = true
			for _, d := range a.Shards[0].Deviations {
				trim(d)
			}
			return a
		}
		if got := s.List(t.Context(), req); !proto.Equal(got, want) || asks != tt.asks {
			t.Errorf("after %s, %d questions give\n%v, want %d and\n%v", name, asks, got, tt.asks, want)
		}
	}
}
