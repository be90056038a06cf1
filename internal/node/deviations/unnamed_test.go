package deviations

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/verdict/conformance"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestTheSearchForInstancesIsBounded(t *testing.T) {
	for instance, want := range map[string]int{"order-1": 0, "": maxSought} {
		shard := &spexv1.ListDeviationsResponse{}
		for i := range 2 * maxSought {
			step := &typesv1.Transition{Action: fmt.Sprint("action-", i)}
			shard.Deviations = append(shard.Deviations, &spexv1.DeviationInfo{Spec: "order", Transition: step, Count: 1, Conformance: conformance.Forbidden, LastInstance: instance})
		}
		probes := 0
		s := Service{Catalog: catalog.New(), Now: time.Now}
		s.Ask = func(context.Context, *spexv1.ListDeviationsRequest) Answers {
			return Answers{Shards: []*spexv1.ListDeviationsResponse{shard}}
		}
		s.Probe = func(context.Context, *peerv1.ProbeRequest) Probes {
			probes++
			return Probes{}
		}
		resp := s.List(t.Context(), &spexv1.ListDeviationsRequest{Namespace: "default", Limit: 100})
		if probes != want || len(resp.List) != 2*maxSought {
			t.Errorf("with the instance %q: %d probes for %d deviations, want %d", instance, probes, len(resp.List), want)
		}
	}
}
