package route

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/catalogtest"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// routerOfA returns the router of the node "a", which has no replica of shard 1. The catalog places that shard on the given nodes.
func routerOfA(t *testing.T, peers *reachPeers, placed ...string) *Router {
	t.Helper()
	catalog := catalog.New()
	catalogtest.Form(t, catalog, placed...)
	return New(Node{
		ID: "a", Budget: 5 * time.Second, Catalog: catalog, Hints: gossip.NewLeaderHints(),
		Asker: &Surveyor{ID: "a", Catalog: catalog, Remote: peers.Status,
			Local: func(context.Context, *peerv1.StatusRequest) *peerv1.StatusResponse { return &peerv1.StatusResponse{} }},
		Group:  func(uint32) (Group, bool) { return nil, false },
		Jitter: func(d time.Duration) time.Duration { return d },
		Watch: func(d time.Duration, f func()) func() {
			done := make(chan struct{})
			timer := time.AfterFunc(d, func() { f(); close(done) })
			return func() {
				if !timer.Stop() {
					<-done
				}
			}
		},
	})
}

// reachPeers are nodes that answer, or hang forever.
type reachPeers struct {
	answer []string

	mu     sync.Mutex // guards the fields below
	leader string     // the node that leads, by the answers of all
}

func (p *reachPeers) elect(leader string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader = leader
}

func (p *reachPeers) Status(ctx context.Context, to string, req *peerv1.StatusRequest) (*peerv1.StatusResponse, error) {
	if len(req.GetGroups()) != 1 || req.GetGroups()[0] != 1 {
		return nil, errors.New("asked for another group")
	}
	if !slices.Contains(p.answer, to) {
		<-ctx.Done()
		return nil, refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "node %s did not answer", to)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return &peerv1.StatusResponse{Groups: []*peerv1.GroupStatus{{Group: 1, Term: 3, Leader: p.leader, Leading: to == p.leader}}}, nil
}

// A node without a replica waits for a slow leader, although no replica tells in time who leads.
func TestSlowIsNotCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := routerOfA(t, &reachPeers{}, "b", "c", "d")
		for _, takes := range []time.Duration{4 * time.Second, 2 * time.Second, 4 * time.Second} {
			err := r.ToLeader(t.Context(), 1, Writes, func(ctx context.Context, _ string) error { return signal.Sleep(ctx, takes) })
			if err != nil {
				t.Errorf("a response after %s: %v", takes, err)
			}
		}
	})
}

// TestAHungLeaderIsLeftElsewhere: a router without a replica of the group leaves a leader
// that hangs as soon as its successor reports that it leads, and asks that one next. It
// waits for a leader that is merely slow.
func TestAHungLeaderIsLeftElsewhere(t *testing.T) {
	for _, tc := range []struct {
		name, leader string
		took         time.Duration
		asked        string
	}{
		{"replaced", "d", 3 * time.Second, "b d"},
		{"slow", "b", 4 * time.Second, "b"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				peers := &reachPeers{answer: []string{"c", "d"}}
				r := routerOfA(t, peers, "b", "c", "d")
				peers.leader = "b"
				go func() {
					time.Sleep(1800 * time.Millisecond)
					peers.elect(tc.leader)
				}()
				var asked []string
				start := time.Now()
				ask := func(ctx context.Context, target string) error {
					asked = append(asked, target)
					if target == "b" {
						return signal.Sleep(ctx, 4*time.Second)
					}
					return nil
				}
				err := r.attemptElsewhere(t.Context(), 1, "b", ask)
				if e := api.ErrorOf(err); e != nil && e.LeaderID != "" {
					err = r.attemptElsewhere(t.Context(), 1, e.LeaderID, ask)
				}
				if got := strings.Join(asked, " "); err != nil || got != tc.asked {
					t.Errorf("%v, asked %s, want %s", err, got, tc.asked)
				}
				if took := time.Since(start); took > tc.took {
					t.Errorf("it took %v, want at most %v", took, tc.took)
				}
			})
		})
	}
}

// TestAHintEndsAWait: a request that waits for a leader that hangs, or for an election, goes
// at once to the leader that a new hint names. An old hint, or one that names the node that
// the request waits for, changes nothing.
func TestAHintEndsAWait(t *testing.T) {
	for _, tc := range []struct {
		name  string
		hangs bool // whether b hangs; otherwise it answers, like the others, that no node leads
		hint  gossip.LeaderHint
		took  time.Duration
		last  string
	}{
		{"it hangs", true, gossip.LeaderHint{Shard: 1, Term: 8, Leader: "d"}, 100 * time.Millisecond, "d"},
		{"nobody leads", false, gossip.LeaderHint{Shard: 1, Term: 8, Leader: "d"}, 100 * time.Millisecond, "d"},
		{"an old hint", true, gossip.LeaderHint{Shard: 1, Term: 7, Leader: "d"}, 4 * time.Second, "b"},
		{"the same leader", true, gossip.LeaderHint{Shard: 1, Term: 8, Leader: "b"}, 4 * time.Second, "b"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hints := gossip.NewLeaderHints()
				hints.Add(gossip.LeaderHint{Shard: 1, Term: 7, Leader: "b"})
				// No node can report who leads: all others are silent.
				r := routerOfA(t, &reachPeers{}, "b", "c", "d")
				r.node.Hints, r.node.Budget = hints, time.Minute
				start := time.Now()
				time.AfterFunc(100*time.Millisecond, func() { hints.Add(tc.hint) })
				last := ""
				err := r.ToLeader(t.Context(), 1, Writes, func(ctx context.Context, target string) error {
					last = target
					switch {
					case target == "d" && time.Since(start) >= 100*time.Millisecond:
						return nil
					case target == "b" && tc.hangs:
						return signal.Sleep(ctx, 4*time.Second)
					}
					return unavailable("nobody leads")
				})
				if took := time.Since(start); err != nil || took != tc.took || last != tc.last {
					t.Errorf("%v after %v from %s, want the answer of %s after %v", err, took, last, tc.last, tc.took)
				}
			})
		})
	}
}
