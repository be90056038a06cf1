package transport

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/testkit/long"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// tapped lets a test break and hold up the connections of a node.
type tapped struct {
	mu    sync.Mutex // guards the fields below
	conns []*tappedConn
}

type tappedConn struct {
	net.Conn
	held atomic.Pointer[chan struct{}] // reads wait until it is closed; nil holds nothing
}

func (c *tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if held := c.held.Load(); held != nil {
		<-*held
	}
	return n, err
}

func (p *tapped) through(m *peerMesh) func(*NetConfig) {
	return func(c *NetConfig) {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := m.dial(ctx, address)
			if err != nil {
				return nil, err
			}
			tc := &tappedConn{Conn: conn}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.conns = append(p.conns, tc)
			return tc, nil
		}
	}
}

// all applies f to the connections.
func (p *tapped) all(f func(*tappedConn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		f(c)
	}
}

// echo answers every request with its term and its previous index.
func echo(b *RaftTransport) {
	answer := func(rpc raft.RPC) {
		r := rpc.Command.(*raft.AppendEntriesRequest)
		rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, LastLog: r.PrevLogEntry, Success: true}, nil)
	}
	b.SetHeartbeatHandler(answer)
	for {
		select {
		case rpc := <-b.Consumer():
			answer(rpc)
		case <-b.ctx.Done():
			return
		}
	}
}

// Every call gets its own answer or an error, whenever connections break.
func TestBrokenLinkMixesUpNoAnswers(t *testing.T) {
	long.Only(t)
	m := newPeerMesh(t)
	var taps tapped
	n1, n2 := m.start("n1", "a:1", nil, taps.through(m)), m.start("n2", "b:1", nil, nil)
	const groups, calls = 8, 400
	var callers sync.WaitGroup
	var answered atomic.Int64
	for g := range uint32(groups) {
		a, b := n1.Raft(g), n2.Raft(g)
		go echo(b)
		callers.Go(func() {
			for i := range uint64(calls) {
				var resp raft.AppendEntriesResponse
				req := entriesOf("n1", 1, 100)
				req.Term, req.PrevLogEntry = uint64(g)+1, i+1
				if i%4 == 0 {
					req.PrevLogEntry, req.Entries = 0, nil // a heartbeat
				}
				if a.AppendEntries("n2", "n2", req, &resp) != nil {
					continue
				}
				answered.Add(1)
				if resp.Term != req.Term || resp.LastLog != req.PrevLogEntry {
					t.Errorf("group %d: the request %d in term %d got the answer %+v", g, req.PrevLogEntry, req.Term, resp)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { callers.Wait(); close(done) }()
	for breaks := 0; ; breaks++ {
		select {
		case <-done:
			if breaks < 5 || answered.Load() < groups*calls/10 {
				t.Errorf("the connection broke %d times, and %d calls got an answer", breaks, answered.Load())
			}
			return
		case <-time.After(time.Duration(rand.IntN(int(3 * time.Millisecond)))):
			taps.all(func(c *tappedConn) { _ = c.Close() })
		}
	}
}

// A peer that hangs costs each call its own deadline. Once it continues, late answers change nothing.
func TestHungPeerOnALink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newPeerMesh(t)
		var taps tapped
		change := func(c *NetConfig) { taps.through(m)(c); c.Timing = Timing{} }
		n1, n2 := m.start("n1", "a:1", nil, change), m.start("n2", "b:1", nil, nil)
		a, b := n1.Raft(1), n2.Raft(1)
		go echo(b)
		send := func(i uint64) (resp raft.AppendEntriesResponse, err error) {
			req := beatOf("n1")
			req.PrevLogEntry = i
			return resp, a.AppendEntries("n2", "n2", req, &resp)
		}
		if _, err := send(1); err != nil {
			t.Fatal(err)
		}
		held := make(chan struct{})
		taps.all(func(c *tappedConn) { c.held.Store(&held) })
		begin := time.Now()
		wantReason(t, a.AppendEntries("n2", "n2", beatOf("n1"), &raft.AppendEntriesResponse{}), typesv1.Reason_REASON_UNAVAILABLE)
		if took := time.Since(begin); took != a.net.timing.Heartbeat {
			t.Errorf("a heartbeat took %v", took)
		}
		begin = time.Now()
		_, err := send(2)
		wantReason(t, err, typesv1.Reason_REASON_UNAVAILABLE)
		if took := time.Since(begin); took != a.net.timing.AppendEntries {
			t.Errorf("entries took %v", took)
		}
		taps.all(func(c *tappedConn) { c.held.Store(nil) })
		close(held)
		for i := range uint64(3) {
			if resp, err := send(i + 3); err != nil || resp.LastLog != i+3 {
				t.Errorf("%+v, %v", resp, err)
			}
		}
	})
}

// A group whose Raft is busy delays no other group, and no heartbeat. Closing either side ends its calls.
func TestBusyGroupOnALinkDelaysOnlyItself(t *testing.T) {
	for name, end := range map[string]func(a, b *RaftTransport) error{
		"the sender closes":   func(a, _ *RaftTransport) error { return a.Close() },
		"the receiver closes": func(_, b *RaftTransport) error { return b.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newPeerMesh(t)
				n1, n2 := m.start("n1", "a:1", nil, nil), m.start("n2", "b:1", nil, nil)
				a, b := n1.Raft(1), n2.Raft(1)
				b.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil) })
				const blocked = 8
				failed := make(chan error, blocked)
				for range blocked {
					go func() {
						failed <- a.AppendEntries("n2", "n2", entriesOf("n1", 1, 1000), &raft.AppendEntriesResponse{})
					}()
				}
				_ = take(t, b) // Raft has received one request and does not answer it; the others wait.
				other := n1.Raft(2)
				go echo(n2.Raft(2))
				begin := time.Now()
				for range 20 {
					for _, err := range []error{
						a.AppendEntries("n2", "n2", beatOf("n1"), &raft.AppendEntriesResponse{}),
						other.AppendEntries("n2", "n2", entriesOf("n1", 1, 1000), &raft.AppendEntriesResponse{}),
					} {
						if err != nil {
							t.Fatal(err)
						}
					}
				}
				if len(failed) > 0 {
					t.Error("the receiver was not blocked")
				}
				if err := end(a, b); err != nil {
					t.Fatal(err)
				}
				for range blocked {
					if err := <-failed; err == nil {
						t.Error("a call succeeded")
					}
				}
				if took := time.Since(begin); took != 0 {
					t.Errorf("took %v", took)
				}
			})
		})
	}
}

// A link does not outlive the cluster id of either side.
func TestLinkEndsWithItsCluster(t *testing.T) {
	for i, name := range []string{"sender", "receiver"} {
		t.Run(name, func(t *testing.T) {
			m := newPeerMesh(t)
			ids := [2]atomic.Pointer[string]{}
			old, other := meshCluster, "cluster-2"
			node := func(i int, id, address string) *meshNode {
				ids[i].Store(&old)
				return m.start(id, address, nil, func(c *NetConfig) { c.ClusterID = func() string { return *ids[i].Load() } })
			}
			n1, n2 := node(0, "n1", "a:1"), node(1, "n2", "b:1")
			a := n1.Raft(1)
			go echo(n2.Raft(1))
			beat := func() error { return a.AppendEntries("n2", "n2", beatOf("n1"), &raft.AppendEntriesResponse{}) }
			if err := beat(); err != nil {
				t.Fatal(err)
			}
			ids[i].Store(&other)
			wantReason(t, beat(), typesv1.Reason_REASON_WRONG_CLUSTER)
			ids[1-i].Store(&other)
			if err := beat(); err != nil {
				t.Errorf("in the same cluster again: %v", err)
			}
		})
	}
}

// A link that does not begin with a target, or that carries nonsense, is refused.
func TestMalformedLinkIsRefused(t *testing.T) {
	m := newPeerMesh(t)
	n1 := m.start("n1", "a:1", nil, nil)
	m.start("n2", "b:1", nil, nil)
	cc, err := n1.conn("n2")
	if err != nil {
		t.Fatal(err)
	}
	call := &peerv1.LinkRequest{Calls: []*peerv1.LinkCall{{Id: 1}}}
	targeted := &peerv1.LinkRequest{Target: n1.Target(0, "n2"), Calls: call.Calls}
	stream, err := peerv1.NewRaftServiceClient(cc).Link(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(targeted); err != nil {
		t.Fatal(err)
	}
	// A request that this release does not know gets an answer of its own.
	resp, err := stream.Recv()
	if err != nil || len(resp.GetAnswers()) != 1 || resp.GetAnswers()[0].GetError().GetReason() != typesv1.Reason_REASON_INVALID_ARGUMENT {
		t.Fatalf("%v, %v", resp, err)
	}
	if err := errors.Join(stream.CloseSend()); err != nil {
		t.Fatal(err)
	}
	if stream, err = peerv1.NewRaftServiceClient(cc).Link(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(call); err != nil {
		t.Fatal(err)
	}
	_, err = stream.Recv()
	wantReason(t, ErrorFromStatus(err), typesv1.Reason_REASON_INVALID_ARGUMENT)
}

// Heartbeats of many groups travel together, and no follower waits longer for one than for Raft's
// longest pause.
func TestHeartbeatsTravelTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups, longest, span = 20, 300 * time.Millisecond, time.Minute
		m := newPeerMesh(t)
		var messages atomic.Int64
		n1 := m.start("n1", "a:1", nil, func(c *NetConfig) { c.Timing = Timing{Beat: longest} })
		n2 := m.start("n2", "b:1", nil, nil, WithPeerGRPC(grpc.ChainStreamInterceptor(
			func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
				return next(srv, &countedStream{ServerStream: s, count: func() { messages.Add(1) }})
			})))
		end := time.Now().Add(span)
		var senders sync.WaitGroup
		for g := range uint32(groups) {
			a, last := n1.Raft(g), time.Time{}
			n2.Raft(g).SetHeartbeatHandler(func(rpc raft.RPC) {
				if pause := time.Since(last); !last.IsZero() && pause > longest {
					t.Errorf("group %d: a pause of %v", g, pause)
				}
				last = time.Now()
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			})
			senders.Go(func() {
				for time.Now().Before(end) {
					time.Sleep(longest/2 + rand.N(longest/2)) // as Raft does
					if err := a.AppendEntries("n2", "n2", beatOf("n1"), &raft.AppendEntriesResponse{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		// The first heartbeats travel alone. Later, two bundles may remain, half a pause apart: neither then meets the other in the queue.
		const settling = 10 * longest
		time.Sleep(settling)
		messages.Store(0)
		senders.Wait()
		pauses := int64((span-settling)/longest) + 2 // a sender may begin a pause just before the end, and its heartbeat then waits
		if n, most := messages.Load(), 2*pauses; n > most {
			t.Errorf("%d messages, want at most %d", n, most)
		}
		// A new leader does not wait.
		begin, beat := time.Now(), beatOf("n1")
		beat.Term++
		if err := n1.Raft(1).AppendEntries("n2", "n2", beat, &raft.AppendEntriesResponse{}); err != nil || time.Since(begin) != 0 {
			t.Errorf("the first heartbeat of a term took %v: %v", time.Since(begin), err)
		}
	})
}
