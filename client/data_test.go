package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// balancer has one address for a node of this release and one that would ignore data.
type balancer struct {
	*fakeNet
	target atomic.Value
}

func newBalancer(target string) *balancer {
	b := &balancer{fakeNet: newNet("strict:1", "old:1")}
	b.target.Store(target)
	return b
}

func (b *balancer) dial(ctx context.Context, _ string) (net.Conn, error) {
	return b.fakeNet.dial(ctx, b.target.Load().(string))
}

func (b *balancer) turnTo(target string) {
	b.node(b.target.Swap(target).(string)).dropConns()
	time.Sleep(time.Second)
}

func TestDataNeverReachesANodeThatWouldIgnoreIt(t *testing.T) {
	data := map[string]string{"amount": "5"}
	for name, send := range map[string]func(context.Context, *Client) error{
		"step": func(ctx context.Context, c *Client) error {
			_, err := c.Transition(ctx, "x", "pay", "", WithData(data))
			return err
		},
		"quiet": func(ctx context.Context, c *Client) error {
			_, err := c.Transition(ctx, "x", "pay", "", WithQuietUntil(time.Now()))
			return err
		},
		"state": func(ctx context.Context, c *Client) error {
			_, err := c.Transition(ctx, "x", "", "paid")
			return err
		},
		"position": func(ctx context.Context, c *Client) error {
			_, err := c.Transition(ctx, "x", "pay", "paid", WithPosition(&Position{Source: "log"}))
			return err
		},
		"clock": func(ctx context.Context, c *Client) error {
			_, err := c.Init(ctx, "order", "x", WithEventClock())
			return err
		},
		"batch": func(ctx context.Context, c *Client) error {
			results, _ := c.TransitionBatch(ctx, []*TransitionRequest{{Id: "y"}, {Id: "x", Data: data}})
			return ResultError(results[1])
		},
		"stream": func(ctx context.Context, c *Client) error {
			s, _ := c.Stream(ctx)
			defer s.Close()
			_, _ = s.Send(ctx, &TransitionRequest{Id: "x", Data: data})
			result, _ := s.Recv(ctx)
			return ResultError(result)
		},
	} {
		for _, separate := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := newBalancer("strict:1")
				defer b.stop()
				c := linked(b.client(t, func(o *Options) { o.Dialer, o.SeparateCalls = b.dial, separate }, "front:1"))
				defer c.Close()
				if err := send(t.Context(), c); err != nil || !c.links.to(c.pool.configured[0]).strict.Load() {
					t.Errorf("%s at a new node: %v, or its link takes no data", name, err)
				}
				b.turnTo("old:1")
				for range 3 { // without a link, while it opens, and with it
					var e *Error
					if err := send(t.Context(), c); !errors.As(err, &e) || !e.Is(ErrFeatureLevel) || !e.NotApplied {
						t.Errorf("%s at an old node: %v", name, err)
					}
					time.Sleep(time.Second)
				}
				if _, err := c.Transition(t.Context(), "x", "pay", "", WithData(nil)); err != nil || len(b.node("old:1").requests()) != 1 {
					t.Errorf("%s: the old node got %v, want only the plain step; %v", name, b.node("old:1").requests(), err)
				}
			})
		}
	}
}

// A step keeps its data and its time while it waits for an upgrade, in memory or over a restart and a refusal.
func TestWaitingStepsKeepDataAndTime(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		synctest.Test(t, func(t *testing.T) {
			b, ctx := newBalancer("old:1"), t.Context()
			defer b.stop()
			open := func() *Client {
				return b.client(t, func(o *Options) { o.Dialer, o.Async.Dir = b.dial, dir }, "front:1")
			}
			c, data, called, node := open(), map[string]string{"amount": "5"}, time.Now(), b.node("strict:1")
			if err := c.TransitionAsync(ctx, "x", "pay", "", WithData(data)); err != nil {
				t.Fatal(err)
			}
			clear(data)
			time.Sleep(40 * time.Second)
			if s := c.AsyncStats(); s.Waiting != 1 || !strings.Contains(s.WaitingFor, "FEATURE_LEVEL") || len(b.node("old:1").requests()) > 0 {
				t.Errorf("at the old node: %+v", s)
			}
			if dir != "" {
				c.Close()
				node.script = []fault{reason(typesv1.Reason_REASON_INVALID_ARGUMENT)}
				c = open()
			}
			defer c.Close()
			synctest.Wait()
			b.turnTo("strict:1")
			if err := c.Flush(ctx); err != nil {
				t.Fatal(err)
			}
			if dir != "" {
				file, err := ReadRefused(dir)
				if err != nil || len(file.Steps) != 1 || file.Steps[0].Data()["amount"] != "5" {
					t.Fatalf("refused: %+v, %v", file, err)
				}
				if _, err := c.SendRefused(ctx, dir, file.Steps); err != nil {
					t.Fatal(err)
				}
			}
			if got := node.steps[len(node.steps)-1]; len(b.order("x")) != 1 || got.Data["amount"] != "5" || !got.EventTime.AsTime().Equal(called) {
				t.Errorf("stored %v as %v", b.order("x"), got)
			}
		})
	}
}

func TestALateStepIsNotTakenForOneWithOtherData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := net.client(t, nil, "a:1")
		defer c.Close()
		req := c.requests().stamped().step("x", "pay", "", nil).step
		net.node("a:1").history = func(*spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
			return &spexv1.GetHistoryResponse{Steps: []*Step{{Seq: 2, Action: "pay", Time: req.EventTime, EventTime: req.EventTime, Data: map[string]string{"amount": "5"}}, {Seq: 1}}}, nil
		}
		for amount, want := range map[string]uint64{"5": 2, "6": 3} {
			req.Data = map[string]string{"amount": amount}
			if seq, _, err := findStep(t.Context(), c, req, 0, time.Now(), 2, 0); seq != want {
				t.Errorf("amount %s: seq %d, %v", amount, seq, err)
			}
		}
	})
}

func TestWatchLeavesOutKindsThatAnOldServerRefuses(t *testing.T) {
	n := newWatchNet(t, "a:1").nodes["a:1"]
	n.conduct = func(r *spexv1.WatchRequest, s grpc.ServerStreamingServer[spexv1.WatchResponse]) (bool, error) {
		if slices.Contains(r.Kinds, ReportWithdrawn) {
			return true, status.Error(codes.InvalidArgument, "unknown kind")
		}
		return true, s.Send(&spexv1.WatchResponse{Cursor: "1", Reports: []*spexv1.Report{{Kind: ReportTimeout}}})
	}
	c, err := Dial(t.Context(), Options{Addresses: []string{"a:1"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return n.lis.DialContext(ctx) }})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for want, kinds := range map[error][]ReportKind{nil: {ReportTimeout, ReportWithdrawn}, ErrInvalidArgument: {ReportWithdrawn}} {
		for _, err := range c.Watch(t.Context(), WatchOptions{Kinds: kinds}) {
			if !errors.Is(err, want) {
				t.Errorf("%v: %v", kinds, err)
			}
			break
		}
	}
}

func TestWatchKeepsEveryKindThatAnOldServerKnows(t *testing.T) {
	all := []ReportKind{ReportTimeout, ReportWithdrawn, ReportPossibleDeviation}
	for known := 1; known <= len(all); known++ {
		w := newWatchNet(t, "a:1")
		n := w.nodes["a:1"]
		n.conduct = func(r *spexv1.WatchRequest, s grpc.ServerStreamingServer[spexv1.WatchResponse]) (bool, error) {
			if slices.Max(r.Kinds) > all[known-1] {
				return true, status.Error(codes.InvalidArgument, "unknown kind")
			}
			return true, s.Send(&spexv1.WatchResponse{Cursor: "1", Reports: []*spexv1.Report{{Kind: ReportTimeout}}})
		}
		for _, err := range w.client.Watch(t.Context(), WatchOptions{Kinds: all}) {
			if asked := n.requests(); err != nil || !slices.Equal(asked[len(asked)-1].Kinds, all[:known]) {
				t.Errorf("a server that knows %v was asked %v: %v", all[:known], asked, err)
			}
			break
		}
	}
}
