package inproc

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/shard"
)

// fixture is a manager under test. Its clock advances only when a test sets it forward.
type fixture struct {
	m client.Manager
	// whileStopped stops the manager, calls the function, and starts another manager with the same
	// state. It is nil for a manager in memory.
	whileStopped func(testing.TB, func())

	now atomic.Int64 // Unix nanoseconds

	mu sync.Mutex // guards the fields below
	// handle replaces the default handler; nil leaves the decision to the policy.
	handle func(*client.Event) error
	// events are the calls that the handler saw, and failures those that OnError received.
	events, failures []client.Event
}

func (s *fixture) restart(t testing.TB) {
	t.Helper()
	s.whileStopped(t, func() {})
}

// reset removes the handler and the events of the previous case.
func (s *fixture) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handle, s.events, s.failures = nil, nil, nil
}

func (s *fixture) clock() time.Time { return time.Unix(0, s.now.Load()) }

// advance sets the clock forward.
func (s *fixture) advance(d time.Duration) { s.now.Add(int64(d)) }

func (s *fixture) setHandler(f func(*client.Event) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handle = f
}

func (s *fixture) handledEvents() []client.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]client.Event(nil), s.events...)
}

func (s *fixture) asyncFailures() []client.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]client.Event(nil), s.failures...)
}

// requestID returns a UUIDv7 with the time of the fixture's clock.
func (s *fixture) requestID() string {
	id, ms := uuid.New(), s.clock().UnixMilli()
	for i := range 6 {
		id[i] = byte(ms >> (8 * (5 - i)))
	}
	id[6] = id[6]&0x0f | 0x70
	return id.String()
}

func (s *fixture) handler(_ context.Context, e *client.Event) error {
	s.mu.Lock()
	s.events = append(s.events, *e)
	f := s.handle
	s.mu.Unlock()
	if f != nil {
		return f(e)
	}
	return e.Err
}

func (s *fixture) async() client.Async {
	return client.Async{OnError: func(e *client.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.failures = append(s.failures, *e)
	}}
}

// newFixture returns a fixture whose clock shows the real time, in whole milliseconds like the time
// of request ids.
func newFixture() *fixture {
	s := &fixture{}
	s.now.Store(time.Now().Truncate(time.Millisecond).UnixNano())
	return s
}

// inProcess starts a manager in this process, in memory if dir is empty.
func inProcess(t *testing.T, dir string) *fixture {
	s := newFixture()
	open := func(t testing.TB) {
		t.Helper()
		m, err := local.Open(testContext(t), local.Options{Dir: dir, Now: s.clock, ManagerOptions: client.ManagerOptions{
			Handler: s.handler, Async: s.async(), NewRequestID: s.requestID,
		}})
		if err != nil {
			t.Fatal(err)
		}
		s.m = m
	}
	open(t)
	if dir != "" {
		s.whileStopped = func(t testing.TB, meanwhile func()) {
			t.Helper()
			if err := s.m.Close(); err != nil {
				t.Fatal(err)
			}
			meanwhile()
			open(t)
		}
	}
	return s
}

// onCluster starts a cluster of one node and two shards. Other tests cover what several nodes do
// together.
func onCluster(t *testing.T) *fixture {
	s := newFixture()
	c := Start(t, Options{Nodes: 1, Shards: 2, Replicas: 1, Configure: func(_ int, cfg *server.Config) {
		cfg.Hooks.Now = s.clock
		cfg.Hooks.Group = func(g *shard.Config) { g.Now = s.clock }
	}})
	m, err := client.Dial(testContext(t), client.Options{
		Addresses: []string{c.Server(0).Addr()}, Dialer: c.net.dial, Handler: s.handler, Async: s.async(), NewRequestID: s.requestID,
	})
	if err != nil {
		t.Fatal(err)
	}
	s.m = m
	s.whileStopped = func(t testing.TB, meanwhile func()) {
		t.Helper()
		c.MustStop(0)
		meanwhile()
		c.Relaunch(0)
		c.AwaitReady(0)
	}
	return s
}
