package transport

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// staleName is a name in DNS whose address a test changes. An open connection stays where it is.
type staleName struct {
	name    string
	address atomic.Value // a string
	dials   atomic.Int64
}

func newStaleName(name, address string) *staleName {
	s := &staleName{name: name}
	s.address.Store(address)
	return s
}

// resolve makes a node look the name up whenever it dials.
func (s *staleName) resolve(cfg *NetConfig) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == s.name {
			s.dials.Add(1)
			address = s.address.Load().(string)
		}
		return dial(ctx, address)
	}
}

// answeringHandler accepts the requests of these tests.
type answeringHandler struct{ PeerHandler }

func (answeringHandler) Forward(context.Context, *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	return &peerv1.ForwardResponse{}, nil
}

func (answeringHandler) Join(context.Context, *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
	return &peerv1.JoinResponse{}, nil
}

func (answeringHandler) Status(context.Context, *peerv1.StatusRequest) (*peerv1.StatusResponse, error) {
	return &peerv1.StatusResponse{}, nil
}

func (answeringHandler) ReadState(context.Context, *peerv1.ReadStateRequest, func([]byte) error) error {
	return nil
}

// acceptAll answers the heartbeats and snapshots of a group until its transport closes.
func acceptAll(t *RaftTransport) {
	t.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{}, nil) })
	for {
		select {
		case rpc := <-t.Consumer():
			rpc.Respond(&raft.InstallSnapshotResponse{}, nil)
		case <-t.ctx.Done():
			return
		}
	}
}

func inCluster(id string) func(*NetConfig) {
	return func(cfg *NetConfig) { cfg.ClusterID = func() string { return id } }
}

// callsToN2 has one call for each way in which a node uses a connection.
var callsToN2 = map[string]func(context.Context, *meshNode) error{
	"a unary call": func(ctx context.Context, n *meshNode) error {
		_, err := n.Peers().Join(ctx, "n2", &peerv1.JoinRequest{})
		return err
	},
	"a forwarded request": func(ctx context.Context, n *meshNode) error {
		_, err := n.Peers().Forward(ctx, "n2", &peerv1.ForwardRequest{})
		return err
	},
	"a stream of state": func(ctx context.Context, n *meshNode) error {
		return n.Peers().ReadState(ctx, "n2", &peerv1.ReadStateRequest{}, nil)
	},
	"a heartbeat": func(_ context.Context, n *meshNode) error {
		return n.Raft(1).AppendEntries("n2", "n2", beatOf("n1"), &raft.AppendEntriesResponse{})
	},
	"a snapshot": func(_ context.Context, n *meshNode) error {
		return n.Raft(1).InstallSnapshot("n2", "n2", &raft.InstallSnapshotRequest{Size: 1}, &raft.InstallSnapshotResponse{}, strings.NewReader("x"))
	},
}

// failForASecond makes a call every 10 ms, and each must fail.
func failForASecond(t *testing.T, call func() error) {
	t.Helper()
	for range 100 {
		if call() == nil {
			t.Fatal("the call succeeded")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// wantHealing calls while a name is wrong, and after it has got the right address.
func wantHealing(t *testing.T, name *staleName, right string, call func() error) {
	t.Helper()
	failForASecond(t, call)
	if dials, most := name.dials.Load(), int64(time.Second/meshTiming.ConnectBackoff); dials > most {
		t.Errorf("%d dials in a second, want at most %d", dials, most)
	}
	name.address.Store(right)
	_ = call() // It may still use the wrong connection.
	time.Sleep(2 * meshTiming.ConnectBackoff)
	if err := call(); err != nil {
		t.Errorf("after the name is right: %v", err)
	}
}

func TestAConnectionToTheWrongNodeIsDialledAgain(t *testing.T) {
	long.InGate(t)
	for stranger, s := range map[string]struct{ id, cluster string }{
		"a neighbour":                {"n3", meshCluster},
		"a node that has not joined": {"n3", ""},
		"a namesake elsewhere":       {"n2", "cluster-2"},
	} {
		for kind, call := range callsToN2 {
			t.Run(stranger+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m, name := newPeerMesh(t), newStaleName("n2.test:1", "c:1")
					var log bytes.Buffer
					sender := m.start("n1", "a:1", nil, func(cfg *NetConfig) {
						name.resolve(cfg)
						cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
					})
					go acceptAll(m.start("n2", "b:1", answeringHandler{}, nil).Raft(1))
					m.start(s.id, "c:1", answeringHandler{}, inCluster(s.cluster))
					m.announce("n2", name.name)
					wantHealing(t, name, "b:1", func() error { return call(t.Context(), sender) })
					sender.stop("a:1")
					if strings.Count(log.String(), "address="+name.name) != 1 {
						t.Errorf("want one line about the name in the log:\n%s", &log)
					}
				})
			})
		}
	}
}

func TestAConnectionToAnotherProgramIsDialledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, name := newPeerMesh(t), newStaleName("n2.test:1", "c:1")
		program, listener := grpc.NewServer(), bufconn.Listen(1<<20)
		m.listeners["c:1"] = listener
		go func() { _ = program.Serve(listener) }() // It ends with Stop.
		defer program.Stop()
		sender := m.start("n1", "a:1", nil, name.resolve)
		m.start("n2", "b:1", answeringHandler{}, nil)
		m.announce("n2", name.name)
		wantHealing(t, name, "b:1", func() error { return callsToN2["a unary call"](t.Context(), sender) })
	})
}

// The stale name is that of the relay, or the one by which the relay calls the receiver. Only the wrong connection is closed.
func TestARelayedCallThatWentAstrayIsDialledAgain(t *testing.T) {
	long.InGate(t)
	for stale, right := range map[string]string{"relay": "c:1", "n2": "b:1"} {
		for kind, call := range callsToN2 {
			t.Run(stale+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := newPeerMesh(t)
					names := map[string]*staleName{"relay": newStaleName("relay.test:1", "c:1"), "n2": newStaleName("n2.test:1", "b:1")}
					names[stale].address.Store("d:1")
					sender := m.start("n1", "a:1", nil, names["relay"].resolve)
					go acceptAll(m.start("n2", "b:1", answeringHandler{}, nil).Raft(1))
					m.start("relay", "c:1", answeringHandler{}, names["n2"].resolve)
					m.start("stranger", "d:1", answeringHandler{}, func(cfg *NetConfig) { cfg.Resolver = &peerMesh{} })
					for id, name := range names {
						m.announce(id, name.name)
					}
					sender.SetRelays(map[string]string{"n2": "relay"})
					wantHealing(t, names[stale], right, func() error { return call(t.Context(), sender) })
					for id, name := range names {
						if dials := name.dials.Load(); id != stale && dials != 1 {
							t.Errorf("%s was dialled %d times, although its name was right", id, dials)
						}
					}
				})
			})
		}
	}
}

// A node that lacks a group refuses with the same reason as a wrong node.
func TestAConnectionToTheRightNodeOutlivesRefusals(t *testing.T) {
	for name, cluster := range map[string]string{"it lacks the group": meshCluster, "it has not joined": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, name := newPeerMesh(t), newStaleName("b:1", "b:1")
				sender := m.start("n1", "a:1", nil, name.resolve)
				m.start("n2", "b:1", answeringHandler{}, inCluster(cluster))
				failForASecond(t, func() error { return callsToN2["a heartbeat"](t.Context(), sender) })
				if dials := name.dials.Load(); dials != 1 {
					t.Errorf("%d dials, want 1", dials)
				}
			})
		})
	}
}

// A wrong relay may have passed a request on. So the request may be applied, although its connection was closed as wrong.
func TestClosingAWrongConnectionLeavesOutcomesOpen(t *testing.T) {
	for kind, size := range map[string]int{"on a link": 1, "in a call of its own": maxLinkRequest} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newPeerMesh(t)
				var arrived atomic.Bool
				sender := m.start("n1", "a:1", nil, nil)
				m.start("n2", "b:1", &fakeHandler{forward: func(ctx context.Context, _ *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
					arrived.Store(true)
					<-ctx.Done()
					return nil, refusal.Errorf(typesv1.Reason_REASON_INTERNAL, "nobody waits for this answer")
				}}, nil)
				m.start("n3", "c:1", nil, nil)
				m.announce("relay", "c:1")
				sender.SetRelays(map[string]string{"n2": "relay"})
				if callsToN2["a snapshot"](t.Context(), sender) == nil {
					t.Fatal("n2 took the snapshot of a group that it lacks")
				}

				began := time.Now()
				_, err := sender.Peers().Forward(t.Context(), "n2", &peerv1.ForwardRequest{Principal: strings.Repeat("p", size)})
				e := wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)
				if took := time.Since(began); !arrived.Load() || e.NotApplied || took > meshTiming.ConnectBackoff {
					t.Errorf("arrived: %t; after %s: %+v", arrived.Load(), took, e)
				}
			})
		})
	}
}
