package inproc

import (
	"context"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/sys/panics"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// trap is a context that panics once, when it is used within a function and on another goroutine than that of the call.
type trap struct {
	context.Context
	within string
	sprung atomic.Bool
}

func (c *trap) Value(key any) any {
	c.spring()
	return c.Context.Value(key)
}

func (c *trap) spring() {
	if c.sprung.Load() {
		return
	}
	stack := string(debug.Stack())
	beside := strings.Contains(stack, c.within) && !strings.Contains(stack, "inproc.runPart")
	if beside && !c.sprung.Swap(true) {
		panic("trapped")
	}
}

// TestPanicBesideACallReachesTheCall: a panic on a goroutine that a call has started continues on the goroutine of the call, where the
// entrance recovers it. The call neither hangs nor returns a part as the whole.
func TestPanicBesideACallReachesTheCall(t *testing.T) {
	inBubble(t, testPanicBesideACallReachesTheCall)
}

func testPanicBesideACallReachesTheCall(t *testing.T) {
	c := Start(t, Options{Shards: 2})
	cl, node := c.Client(), c.Server(0).Node()
	apply(t, cl, pingPong("ping"))
	var steps []*spexv1.TransitionRequest
	for shard := range uint32(2) {
		id := inShard(t, 2, shard+1, "i", 0)
		mustInit(t, cl, "ping", id)
		steps = append(steps, &spexv1.TransitionRequest{Namespace: "default", Id: id, Action: "ping", ToState: "right", RequestId: requestID()})
	}
	for _, tt := range []struct {
		within string
		call   func(ctx context.Context)
	}{
		{"routeSteps", func(ctx context.Context) { node.Transitions(ctx, steps) }},
		{"OnAll", func(ctx context.Context) {
			_, _ = node.ListDeviations(ctx, &spexv1.ListDeviationsRequest{Namespace: "default", Limit: 1})
		}},
		{"(*Surveyor).All", func(ctx context.Context) { _, _ = node.Status(ctx, &spexv1.GetStatusRequest{}) }},
		{"findByID", func(ctx context.Context) {
			_, _ = node.EraseInstances(ctx, &spexv1.EraseInstancesRequest{Namespace: "default", Ids: []string{"nobody"}})
		}},
		{"testFrom", func(ctx context.Context) {
			_, _ = node.SendTestNotification(ctx, &spexv1.SendTestNotificationRequest{})
		}},
	} {
		runPart(t, tt.within, func(t testing.TB) {
			ctx := &trap{Context: testContext(t), within: tt.within}
			p := panics.Catch(func() { tt.call(ctx) })
			if p == nil || p.Value != "trapped" || !strings.Contains(string(p.Stack), tt.within) {
				t.Errorf("the call got the panic %v; the trap has sprung: %t", p, ctx.sprung.Load())
			}
			if ctx.Err() != nil {
				t.Error("the call has waited for its deadline")
			}
		})
	}
	mustInit(t, cl, "ping", "afterwards")
}

// TestPanicOnTheLeaderFailsOneCall: the call fails alike on the leader and on a node that forwards it, and claims nothing about its effect.
func TestPanicOnTheLeaderFailsOneCall(t *testing.T) { inBubble(t, testPanicOnTheLeaderFailsOneCall) }

func testPanicOnTheLeaderFailsOneCall(t *testing.T) {
	var logged atomic.Int32
	c := Start(t, Options{
		Shards:    1,
		Configure: func(_ int, cfg *server.Config) { cfg.Hooks.Delete = func([]*fsm.InstanceView) { panic("secret") } },
		OnPanic: func(text string) {
			if strings.Contains(text, "secret") {
				logged.Add(1)
			}
		},
	})
	cl := c.Client()
	apply(t, cl, pingPong("ping"))
	mustInit(t, cl, "ping", "one")
	for node := range 3 {
		resp, err := spexv1.NewInstanceServiceClient(dialNode(t, c, node)).DeleteMatching(testContext(t), &spexv1.DeleteMatchingRequest{Where: "true"})
		detail := errorDetail(err)
		if err == nil && len(resp.GetFailures()) == 1 { // a call about all shards lists those that have failed
			detail = resp.GetFailures()[0].GetError()
		} else if status.Code(err) != codes.Internal {
			t.Errorf("node %d: %v, %v", node, resp, err)
		}
		if !strings.Contains(detail.GetMessage(), "panicked") || strings.Contains(detail.GetMessage(), "secret") || detail.GetNotApplied() {
			t.Errorf("node %d: %v", node, detail)
		}
	}
	if logged.Load() != 3 {
		t.Errorf("%d panics are in the logs, want one for each call", logged.Load())
	}
	step(t, cl, "one", "ping", "right")
}
