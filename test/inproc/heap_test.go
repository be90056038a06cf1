// Without cgo, the caches and write buffers of Pebble are part of the heap, and hide what these tests look for. Under the race
// detector, Pebble puts them there in half of all processes.

//go:build cgo && !race

package inproc

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/webhook"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestMemoryDoesNotGrowWithWhatIsFinished compares the live heap of a whole server after n things have come to their end, and
// after ten times as many. It runs alone, since the heap belongs to the process.
func TestMemoryDoesNotGrowWithWhatIsFinished(t *testing.T) {
	long.InGate(t)
	// noise is by how much the caches of a server differ between two moments.
	const noise = 2 << 20
	// traces is what a deleted specification leaves in lists whose limits are too high to reach here: the audit log, the steps
	// that were notified last, and the notes of catalog.MaxDeletions.
	const traces = 1500
	for _, c := range []struct {
		name string
		n    int
		// each is how many bytes one thing may leave.
		each int
		// finish begins and ends the things with the given numbers.
		finish func(h *heapServer, from, to int)
	}{
		{name: "finished instances", n: long.Pick(2000, 5000), finish: (*heapServer).finishInstances},
		{name: "pruned instances", n: long.Pick(500, 2000), finish: (*heapServer).pruneInstances},
		{name: "deleted specifications", n: 30, each: traces, finish: (*heapServer).deleteSpecifications},
		{name: "namespaces", n: 30, each: traces, finish: (*heapServer).abandonNamespaces},
		{name: "ended sources", n: long.Pick(50, 200), finish: (*heapServer).endSources},
	} {
		t.Run(c.name, func(t *testing.T) {
			alone(t, func(t *testing.T) {
				h := startHeapServer(t)
				c.finish(h, 0, c.n)
				before := h.liveHeap()
				c.finish(h, c.n, 10*c.n)
				after := h.liveHeap()
				t.Logf("the live heap is %d kB after %d, and %d kB after %d", before/1000, c.n, after/1000, 10*c.n)
				if grown := after - before; grown > noise+9*c.n*c.each {
					t.Errorf("the heap has grown by %d bytes for each: -memprofile shows where", grown/(9*c.n))
				}
			})
		})
	}
}

// heapServer is a server with small caches, metrics and notifications.
type heapServer struct {
	t       *testing.T
	metrics *prometheus.Registry
	cluster *Cluster
	// main is the client for the default namespace.
	main *client.Client
}

func startHeapServer(t *testing.T) *heapServer {
	h := &heapServer{t: t, metrics: prometheus.NewRegistry()}
	taken := roundTrip(func(req *http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody, Request: req}, nil
	})
	h.cluster = Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2, Configure: func(_ int, cfg *server.Config) {
		cfg.InstanceCacheBytes, cfg.Metrics = 3<<20, h.metrics
		cfg.Settings = settings.Settings{ReportRetention: 100, RequestWindow: settings.MinRequestWindow}
		cfg.Notify = webhook.Config{URL: "http://receiver.test/hook", Format: webhook.CloudEvents, Transport: taken}
	}})
	h.main = h.cluster.ClientWith(client.Options{NewRequestID: requestIDOfBubble})
	h.apply(h.main, "loan", "")
	h.fillLogCache()
	return h
}

// fillLogCache writes more than the newest log entries that a node keeps in memory.
func (h *heapServer) fillLogCache() {
	meta := map[string]string{"filler": strings.Repeat("x", 4000)}
	h.inBatches(0, 2500, func(i int) []*spexv1.TransitionRequest {
		steps := loan("loan", fmt.Sprint("filler-", i))
		steps[0].Meta = meta
		return steps
	})
}

// liveHeap waits until the server has forgotten all that it may, and returns the bytes of the live heap.
func (h *heapServer) liveHeap() int {
	time.Sleep(settings.MinRequestWindow + time.Minute)
	_, err := h.metrics.Gather()
	h.must(err)
	h.cluster.Server(0).Node().Workflows()
	runtime.GC()
	runtime.GC() // the second collection empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func (h *heapServer) must(err error) {
	if err != nil {
		h.t.Helper()
		h.t.Error(err)
		runtime.Goexit()
	}
}

// apply applies a specification of loans with a rule, and further lines.
func (h *heapServer) apply(cl *client.Client, name, more string) {
	const loans = `
model: specification
transitions: [[asked, lend, lent], [lent, renew, lent], [lent, bring, returned]]
rules:
  - {name: once, action: renew, require: count.renew == 0}
`
	parsed, err := spec.Parse(name, []byte("name: "+name+loans+more))
	h.must(err)
	_, err = cl.ApplySpecification(h.t.Context(), parsed.Proto())
	h.must(err)
}

// loan returns the steps of a loan from its beginning to its end.
func loan(name, id string) (steps []*spexv1.TransitionRequest) {
	for _, action := range []string{"lend", "renew", "bring"} {
		steps = append(steps, &spexv1.TransitionRequest{Id: id, Action: action})
	}
	steps[0].Spec, steps[0].Begins = name, true
	return steps
}

func (h *heapServer) send(cl *client.Client, steps []*spexv1.TransitionRequest) {
	results, err := cl.TransitionBatch(h.t.Context(), steps)
	h.must(err)
	for i, result := range results {
		if result.GetResponse() == nil {
			h.must(fmt.Errorf("the step %v: %v", steps[i], result))
		}
	}
}

func (h *heapServer) inBatches(from, to int, stepsOf func(i int) []*spexv1.TransitionRequest) {
	var steps []*spexv1.TransitionRequest
	for i := from; i < to; i++ {
		steps = append(steps, stepsOf(i)...)
		if len(steps) >= 300 || i == to-1 {
			h.send(h.main, steps)
			steps = nil
		}
	}
}

// together calls work for each number, in several goroutines, so that their commands share log entries.
func together(from, to int, work func(i int)) {
	const workers = 20
	var working sync.WaitGroup
	for first := from; first < from+workers; first++ {
		working.Go(func() {
			for i := first; i < to; i += workers {
				work(i)
			}
		})
	}
	working.Wait()
}

func (h *heapServer) finishInstances(from, to int) {
	h.inBatches(from, to, func(i int) []*spexv1.TransitionRequest { return loan("loan", fmt.Sprintf("%036d", i)) })
}

func (h *heapServer) pruneInstances(from, to int) {
	h.apply(h.main, "pruned", "prune_timeout: 10s\nprunable_states: terminal\n")
	h.inBatches(from, to, func(i int) []*spexv1.TransitionRequest { return loan("pruned", fmt.Sprintf("%036d", i)) })
}

// useAndDelete does what a test of a program does: it applies a specification, has an instance deviate, and cleans up.
func (h *heapServer) useAndDelete(namespace, name, id string) {
	ctx := h.t.Context()
	cl, err := client.Dial(ctx, client.Options{
		Addresses: []string{h.cluster.Server(0).Addr()}, Dialer: h.cluster.net.dial, Namespace: namespace, NewRequestID: requestIDOfBubble,
	})
	h.must(err)
	defer func() { h.must(cl.Close()) }()
	h.apply(cl, name, "")
	renewedTwice := &spexv1.TransitionRequest{Id: id, Action: "renew"}
	forbidden := &spexv1.TransitionRequest{Id: id, Action: "lose", ToState: "lost"}
	h.send(cl, append(loan(name, id)[:2], renewedTwice, forbidden))
	_, err = cl.Delete(ctx, id)
	h.must(err)
	_, err = cl.DeleteSpecification(ctx, name)
	h.must(err)
}

func (h *heapServer) deleteSpecifications(from, to int) {
	together(from, to, func(i int) { h.useAndDelete("default", fmt.Sprint("loan-", i), fmt.Sprint(i)) })
}

func (h *heapServer) abandonNamespaces(from, to int) {
	together(from, to, func(i int) { h.useAndDelete(fmt.Sprint("test-", i), "loan", "only") })
}

// endSources has each source keep a memo and a watermark, report a loan, and end. The namespace has all the memos that it may have.
func (h *heapServer) endSources(from, to int) {
	if from == 0 {
		together(0, catalog.MaxMemos, func(i int) { h.keepMemo(fmt.Sprint("earlier-", i)) })
	}
	together(from, to, func(i int) {
		ctx, source := h.t.Context(), fmt.Sprint("import-", i)
		_, err := h.main.SetWatermark(ctx, &spexv1.SetWatermarkRequest{Source: source, Specs: []string{"loan"}, ReadUntil: timestamppb.Now()})
		h.must(err)
		h.keepMemo(source)
		steps := loan("loan", source)
		for n, step := range steps {
			step.Position = &typesv1.Position{Source: source, Major: uint64(n + 1), Global: true}
		}
		h.send(h.main, steps)
		_, err = h.main.SetWatermark(ctx, &spexv1.SetWatermarkRequest{Source: source})
		h.must(err)
	})
}

func (h *heapServer) keepMemo(source string) {
	memo := &spexv1.Memo{Key: "database", Revision: 1, Content: make([]byte, 4000)}
	_, err := h.main.SetMemo(h.t.Context(), &spexv1.SetMemoRequest{Source: source, Specs: []string{"loan"}, Memo: memo})
	h.must(err)
}
