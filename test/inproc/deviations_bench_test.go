package inproc

import (
	"errors"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var listedInstances = flag.Int("list.instances", 1_000_000, "instances of BenchmarkListOfDeviations")

// BenchmarkListOfDeviations reads the whole list of a server with eight shards. Each of its 10,000 deviations has happened ten times,
// so that most shards have a part of it.
func BenchmarkListOfDeviations(b *testing.B) {
	const specs, kinds, times = 20, 10_000, 10
	cl := Start(b, Options{Nodes: 1, Replicas: 1, Shards: 8, Loopback: true}).Client()
	for i := range specs {
		text := fmt.Sprintf("name: s%d\nmodel: specification\ntransitions: [[new, pay, paid]]\n", i)
		if _, err := cl.ApplyYAML(b.Context(), "s.yaml", []byte(text)); err != nil {
			b.Fatal(err)
		}
	}
	var next atomic.Int64
	var programs sync.WaitGroup
	for range 256 {
		programs.Go(func() {
			for i := int(next.Add(1)) - 1; i < max(*listedInstances, kinds*times) && !b.Failed(); i = int(next.Add(1)) - 1 {
				id := fmt.Sprint("i-", i)
				_, err := cl.Init(b.Context(), fmt.Sprint("s", i%specs), id)
				if err == nil && i < kinds*times {
					_, err = cl.Transition(b.Context(), id, fmt.Sprint("wrong-", i%kinds), "paid")
				}
				if err != nil && !errors.As(err, new(*client.DeviationError)) {
					b.Error(err)
				}
			}
		})
	}
	programs.Wait()
	for b.Loop() {
		resp, err := cl.FindDeviations(b.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, Limit: kinds, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST})
		if err != nil || len(resp.GetList()) != kinds {
			b.Fatalf("%d deviations: %v, %v", len(resp.GetList()), resp.GetSummary(), err)
		}
	}
}
