package server

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/memwatch"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/capacity"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// smallNode is a node that has 24 MiB and two shards, with a specification "loop" whose instances can tick for ever.
type smallNode struct {
	*testing.T
	server *Server
	client *client.Client
}

func startSmallNode(t *testing.T, instanceCache int64) smallNode {
	s, err := Start(Config{
		Name: "n1", ClusterName: "test", DataDir: t.TempDir(), Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", MetricsListen: "127.0.0.1:0",
		HTTPListen: "127.0.0.1:0",
		Expect:     1, Shards: 2, Replicas: 1, Timing: shard.Test(), GossipTimings: gossip.TestTimings(), Memory: memwatch.Config{TotalBytes: 24 << 20},
		InstanceCacheBytes: instanceCache,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	if err := s.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	const loop = "name: loop\nmodel: specification\nhistory_limit: 100000\ntransitions: [[on, tick, on]]\n"
	if _, err := c.ApplyYAML(t.Context(), "loop.yaml", []byte(loop)); err != nil {
		t.Fatal(err)
	}
	return smallNode{t, s, c}
}

func (n smallNode) begin(id string) {
	if _, err := n.client.Init(n.Context(), "loop", id); err != nil {
		n.Fatal(err)
	}
}

// send stores the steps with the numbers from first to before end.
func (n smallNode) send(first, end int, step func(int) *spexv1.TransitionRequest) {
	var steps []*spexv1.TransitionRequest
	for i := first; i < end; i++ {
		steps = append(steps, step(i))
	}
	for batch := range slices.Chunk(steps, spec.MaxBatch) {
		results, err := n.client.TransitionBatch(n.Context(), batch)
		if err != nil {
			n.Fatal(err)
		}
		for _, r := range results {
			if r.GetResponse() == nil {
				n.Fatal(r)
			}
		}
	}
}

func (n smallNode) list(req *spexv1.ListDeviationsRequest) *spexv1.ListDeviationsResponse {
	req.OnlyList = true
	resp, err := n.client.FindDeviations(n.Context(), req)
	if err != nil {
		n.Fatal(err)
	}
	return resp
}

func (n smallNode) scrape() string {
	w := httptest.NewRecorder()
	n.server.monitor.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// The long instance has 1 MB of data, which is more than the cache of its shard holds.
func TestAStepOfALongInstanceCostsNoMoreThanOthers(t *testing.T) {
	n := startSmallNode(t, 3<<20)
	tick := func(id string) func(int) *spexv1.TransitionRequest {
		return func(int) *spexv1.TransitionRequest {
			return &spexv1.TransitionRequest{Id: id, Action: "tick", Data: map[string]string{"note": strings.Repeat("x", 900)}}
		}
	}
	n.begin("long")
	n.begin("short")
	for range 24 { // each step of one instance waits for the disk, so a full batch can outlast its deadline on a busy machine
		n.send(0, 50, tick("long"))
	}
	cost := func(id string) int {
		var costs []int
		for range 21 {
			costs = append(costs, allocated.By(func() { n.send(0, 1, tick(id)) }))
		}
		return slices.Min(costs) // the race detector empties pools at random, which adds several times the cost of a step
	}
	if long, short := cost("long"), cost("short"); long > 3*short {
		t.Errorf("a step allocates %d bytes for the long instance, and %d for the short one", long, short)
	}
}

func TestGRPCAndHTTPShareTheBudgetForLargeRequests(t *testing.T) {
	n := startSmallNode(t, 3<<20)
	conn, err := grpc.NewClient(n.server.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	padding := strings.Repeat(" ", capacity.MediumRequest)
	post := func() int {
		resp, err := http.Post("http://"+n.server.httpAddress()+"/v1/namespaces/default/specifications", "application/yaml",
			strings.NewReader("name: s\ntransitions: [[a, b, c]]\n"+padding))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
	if status := post(); status != http.StatusOK {
		t.Errorf("with room: status %d", status)
	}

	// The first of these requests takes all room, and the others all places to wait. So the test waits for no refusal.
	var others sync.WaitGroup
	defer others.Wait()
	ctx, release := context.WithCancel(t.Context())
	defer release()
	noPlace := make(chan struct{}, 10)
	for range cap(noPlace) {
		others.Go(func() {
			if n.server.requests.Take(ctx, 24<<20) != nil {
				noPlace <- struct{}{}
			}
		})
	}
	<-noPlace
	if status := post(); status != http.StatusTooManyRequests {
		t.Errorf("HTTP: status %d", status)
	}
	_, err = spexv1.NewInstanceServiceClient(conn).Transition(t.Context(), &spexv1.TransitionRequest{Id: padding})
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("gRPC: %.200v", err)
	}
}

// A program puts numbers into its actions. The node has room for a list of 1,024 deviations.
func TestListsAndScrapesDoNotGrowWithAFloodOfDeviations(t *testing.T) {
	long.InGate(t)
	const instances, few, many = 500, 1600, 10_000
	n := startSmallNode(t, 64<<20)
	n.send(0, instances, func(i int) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Spec: "loop", Id: fmt.Sprint("i", i), Begins: true, Action: "tick"}
	})
	retry := func(i int) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Id: fmt.Sprint("i", i%instances), Action: fmt.Sprint("retry-", i), ToState: "on"}
	}
	idOf := func(i int) string {
		return triage.ID(ledger.Key{Spec: "loop", Kind: ledger.Step, Transition: model.Transition{From: "on", Action: retry(i).Action, To: "on"}})
	}
	least := func(f func()) int { return min(allocated.By(f), allocated.By(f), allocated.By(f)) }
	quietScrape := least(func() { n.scrape() })

	n.send(0, few, retry)
	var resp *spexv1.ListDeviationsResponse
	list := func() { resp = n.list(&spexv1.ListDeviationsRequest{Limit: 10}) }
	before := least(list)
	n.send(few, many, retry)
	n.send(0, 3, func(int) *spexv1.TransitionRequest { return retry(5) })
	if after := least(list); after > 2*before {
		t.Errorf("a list allocates %d bytes with %d deviations, and %d with %d", before, few, after, many)
	}

	// The list says that it is cut, shows the most frequent deviation, and counts all steps.
	if triage.Incomplete(resp).GetKind() != triage.Truncated || resp.GetSummary().GetGate() == "" {
		t.Errorf("the summary is %v", resp.GetSummary())
	}
	if first := resp.GetList()[0]; first.GetId() != idOf(5) || first.GetCount() != 4 {
		t.Errorf("the first deviation is %v", first)
	}
	const steps = 2*instances + many + 3
	if got := resp.GetChecked()[0].GetSteps(); got != steps {
		t.Errorf("%d steps are counted, want %d", got, steps)
	}
	// A deviation that had no room is still found by its id.
	one := n.list(&spexv1.ListDeviationsRequest{Ids: []string{idOf(0)}})
	if len(one.GetList()) != 1 || triage.Incomplete(one) != nil || one.GetChecked()[0].GetSteps() != steps {
		t.Errorf("the oldest deviation: %v", one)
	}

	const failing = `spex_deviations_failing{namespace="default",specification="loop"} 1024`
	time.Sleep(settle.Quiet) // metrics count only the findings that have settled
	for tries := 0; tries < 100 && !strings.Contains(n.scrape(), failing); tries++ {
		time.Sleep(200 * time.Millisecond)
	}
	for _, want := range []string{failing, `spex_blind_spots{kind="truncated",namespace="default",specification=""} 1`} {
		if !strings.Contains(n.scrape(), want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if used := least(func() { n.scrape() }); used > quietScrape+before/4 {
		t.Errorf("a scrape allocates %d bytes, and %d without deviations; a list takes %d", used, quietScrape, before)
	}
}
