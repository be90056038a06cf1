package client

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (n *fakeNode) GetStatus(context.Context, *spexv1.GetStatusRequest) (*spexv1.GetStatusResponse, error) {
	return n.status, nil
}

// The routes go on naming the node that is cut off. Only the first step may go there.
func TestStepsLeaveACutOffLeader(t *testing.T) {
	ways := map[string]func(context.Context, *Client){
		"blocking": func(ctx context.Context, c *Client) { _, _ = c.Transition(ctx, "o", "pay", "") },
		"batch": func(ctx context.Context, c *Client) {
			_, _ = c.TransitionBatch(ctx, []*spexv1.TransitionRequest{{Id: "o", Action: "pay"}})
		},
		"asynchronous": func(ctx context.Context, c *Client) {
			_ = c.TransitionAsync(ctx, "o", "pay", "")
			_ = c.Flush(ctx)
		},
	}
	for name, send := range ways {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNet("a:1", "b:1")
				defer net.stop()
				net.routes = &spexv1.Routes{Ranges: []*spexv1.SlotRange{{Shard: 1}}, Leaders: []string{"a:1"}}
				net.node("a:1").script = slices.Repeat([]fault{reason(typesv1.Reason_REASON_NO_LEADER)}, 100)
				c := linked(net.client(t, nil, "a:1", "b:1"))
				defer c.Close()
				for range 3 {
					send(ctxIn(t, 5*time.Second), c)
				}
				if applied, lost := len(net.order("o")), len(net.node("a:1").requests()); applied != 3 || lost != 1 {
					t.Errorf("%d steps are applied after %d attempts at the cut-off node, want 3 and 1", applied, lost)
				}
			})
		})
	}
}

// Every list lacks a shard here, so only its node shows whether to ask another one.
func TestReadsPreferTheMajority(t *testing.T) {
	addresses := []string{"a:1", "b:1", "c:1"}
	reads := map[string]func(*Client) (node string){
		"status": func(c *Client) string {
			status, _ := c.Status(context.Background(), false)
			return status.GetNodeId()
		},
		"list": func(c *Client) (node string) {
			for in := range c.List(context.Background(), ListFilter{}) {
				node += in.GetId()
			}
			return node
		},
	}
	for name, read := range reads {
		for _, tc := range []struct {
			cutOff   int
			want     string
			attempts uint64 // of two reads
		}{{0, "a:1", 2}, {2, "c:1", 4}, {3, "a:1", 6}} {
			synctest.Test(t, func(t *testing.T) {
				net := newNet(addresses...)
				defer net.stop()
				for i, address := range addresses {
					n := net.node(address)
					n.cutOff = i < tc.cutOff
					n.status = &spexv1.GetStatusResponse{NodeId: address, Nodes: []*spexv1.NodeStatus{
						{Name: "a", Reachable: true}, {Name: "b", Reachable: !n.cutOff}, {Name: "c"},
					}}
					n.list = func(*spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
						return &spexv1.ListInstancesResponse{Instances: []*spexv1.Instance{{Id: address}}, Failures: []*spexv1.ShardFailure{{Shard: 1}}}, nil
					}
				}
				c := net.client(t, nil, addresses...)
				defer c.Close()
				first, second := read(c), read(c)
				if first != tc.want || second != tc.want || c.Stats().Attempts != tc.attempts {
					t.Errorf("%s, %+v: got %q and %q in %d attempts", name, tc, first, second, c.Stats().Attempts)
				}
			})
		}
	}
}

func TestWatchLeavesACutOffNodeBesideADeadShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1", "b:1")
		defer net.stop()
		net.node("b:1").cutOff = true
		c := net.client(t, nil, "a:1", "b:1")
		defer c.Close()
		for _, ep := range c.pool.configured {
			triedAll := &watcher{c: c, moves: 1}
			if got := triedAll.shouldMove(t.Context(), ep); got != net.node(ep.address).cutOff {
				t.Errorf("the watch leaves %s: %t", ep.address, got)
			}
		}
	})
}
