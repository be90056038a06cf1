package inproc

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func applyPayment(t *testing.T, cl *client.Client, name string) {
	t.Helper()
	text := fmt.Sprintf("name: %s\nmodel: specification\ntransitions: [[new, pay, paid]]\n", name)
	if _, err := cl.ApplyYAML(testContext(t), "s.yaml", []byte(text)); err != nil {
		t.Fatal(err)
	}
}

// The test runs alone, since it counts the allocations of the process.
func TestWatermarksCostNoMoreBesideUnusedSpecifications(t *testing.T) {
	alone(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Shards: 4})
		cl := c.Client()
		applyPayment(t, cl, "order")
		allocated := func() uint64 {
			time.Sleep(3 * time.Second)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range 50 {
				req := &spexv1.SetWatermarkRequest{Namespace: "default", Source: "db", Specs: []string{"order"}, ReadUntil: timestamppb.Now()}
				if _, err := c.Server(0).Node().SetWatermark(testContext(t), req); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		few := allocated()
		for i := range 100 {
			applyPayment(t, cl, fmt.Sprint("unused", i))
		}
		many := allocated()
		t.Logf("%d bytes beside 1 specification, %d beside 101", few, many)
		if many > few*3/2 {
			t.Error("the work of watermarks grows with the specifications")
		}
	})
}

func TestPollsCarryLessThanTheWholeList(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		const kinds = 300
		c := Start(t, Options{Nodes: 2, Replicas: 1, Shards: 1})
		cl, ctx := c.Client(), testContext(t)
		applyPayment(t, cl, "order")
		for i := range kinds {
			id := requestID()
			mustInit(t, cl, "order", id)
			step(t, cl, id, fmt.Sprint("wrong", i), "paid")
		}
		time.Sleep(2 * settle.Quiet)
		node := c.Server(1 - c.Leader(0, 1)).Node()
		list := func(limit uint32) (*spexv1.ListDeviationsResponse, int64) {
			before := c.net.received.Load()
			resp, err := node.ListDeviations(ctx, &spexv1.ListDeviationsRequest{Namespace: "default", Limit: limit})
			if err != nil {
				t.Fatal(err)
			}
			return resp, c.net.received.Load() - before
		}
		whole, wholeBytes := list(kinds)
		page, pageBytes := list(10)
		sameLines := slices.EqualFunc(page.List, whole.List[:10], func(a, b *spexv1.DeviationInfo) bool { return proto.Equal(a, b) })
		if !sameLines || !page.ListTruncated || !proto.Equal(page.Summary, whole.Summary) {
			t.Errorf("the page is not the beginning of the list: %v", page)
		}

		before := c.net.received.Load()
		counts, err := node.CountDeviations(ctx, "default")
		countBytes := c.net.received.Load() - before
		if err != nil || counts.Failing["order"] != kinds {
			t.Errorf("the counts are %v, %v", counts, err)
		}
		t.Logf("%d bytes for the list, %d for a page, %d for the counts", wholeBytes, pageBytes, countBytes)
		if max(pageBytes, countBytes) > wholeBytes/2 {
			t.Error("the shard has sent more than was asked for")
		}
	})
}
