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

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/catalogtest"
	"github.com/spexio/spex/cluster/internal/survey"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/sys/signal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// knownGroup is a group that knows only its voters and its leader.
type knownGroup struct {
	voters []string
	leader string
}

func (g *knownGroup) Leader() (string, bool)        { return g.leader, g.leader != "" }
func (g *knownGroup) Members() (voters, _ []string) { return g.voters, nil }
func (g *knownGroup) Changes() <-chan struct{}      { return nil }

// routerOfA returns the router of the node "a". here is its replica of shard 1, or nil. The catalog places that shard
// on the given nodes, and is empty without them.
func routerOfA(t *testing.T, peers *reachPeers, here *knownGroup, placed ...string) *Router {
	t.Helper()
	catalog := fsm.NewCatalog()
	if len(placed) > 0 {
		catalogtest.Form(t, catalog, placed...)
	}
	return New(Node{
		ID: "a", Budget: 5 * time.Second, Catalog: catalog, Hints: gossip.NewLeaderHints(),
		Asker: &survey.Asker{ID: "a", Catalog: catalog, Remote: peers.Status,
			Local: func(context.Context, *peerv1.StatusRequest) *peerv1.StatusResponse { return &peerv1.StatusResponse{} }},
		Group:  func(id uint32) (Group, bool) { return here, id == 1 && here != nil },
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
	silent int        // how many of the next requests get no answer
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
	p.mu.Lock()
	silent := p.silent > 0
	p.silent = max(p.silent-1, 0)
	p.mu.Unlock()
	if silent || !slices.Contains(p.answer, to) {
		<-ctx.Done()
		return nil, fsm.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "node %s did not answer", to)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return &peerv1.StatusResponse{Groups: []*peerv1.GroupStatus{{Group: 1, Term: 3, Leader: p.leader, Leading: to == p.leader}}}, nil
}

// TestCutOff: a node is cut off from a group only if it knows no leader of the group, none
// of the replicas that answer leads, and these replicas could not elect a leader.
func TestCutOff(t *testing.T) {
	for _, tc := range []struct {
		name    string
		voters  string
		answer  string // the other nodes that answer
		leader  string // the other node that reports that it leads
		known   string // the leader that the replica here knows
		nowhere bool   // no replica here, and the catalog has none either
		cut     string
	}{
		{name: "nobody answers", voters: "a b c", cut: "of the 3 replicas of shard 1, it reaches 1, its own included,"},
		{name: "two of five", voters: "a b c d e", answer: "b", cut: "of the 5 replicas of shard 1, it reaches 2,"},
		{name: "half", voters: "a b", cut: "of the 2 replicas of shard 1, it reaches 1,"},
		{name: "no replica here", voters: "b c d", answer: "c", cut: "of the 3 replicas of shard 1, it reaches 1, which"},
		{name: "an election", voters: "a b c", answer: "b"},
		{name: "an election elsewhere", voters: "b c d", answer: "b d"},
		{name: "the leader is among the few", voters: "a b c d e", answer: "d", leader: "d"},
		{name: "a leader that is still believed in", voters: "a b c", known: "b"},
		{name: "no replica is known", nowhere: true},
		{name: "a group of this node alone", voters: "a"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var here *knownGroup
				if !tc.nowhere {
					here = &knownGroup{voters: strings.Fields(tc.voters), leader: tc.known}
				}
				peers := &reachPeers{answer: strings.Fields(tc.answer), leader: tc.leader}
				r := routerOfA(t, peers, here)
				start := time.Now()
				cut := r.reach.cutOff(t.Context(), 1)
				if (cut != nil) != (tc.cut != "") || cut != nil && !strings.Contains(cut.Error(), tc.cut) {
					t.Errorf("got %v, want %q", cut, tc.cut)
				}
				if took := time.Since(start); took > 500*time.Millisecond {
					t.Errorf("it took %v to find out", took)
				}
			})
		})
	}
}

// TestCutOffOnItsWayOut: a node whose replica is being removed asks the voters that the
// catalog lists, and not the old ones that its replica knows.
func TestCutOffOnItsWayOut(t *testing.T) {
	for _, tc := range []struct {
		name   string
		answer string
		cut    string
	}{
		{"those that count answer", "c d e", ""},
		{"most of them do not", "c", "of the 3 replicas of shard 1, it reaches 1,"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				peers := &reachPeers{answer: strings.Fields(tc.answer)}
				r := routerOfA(t, peers, &knownGroup{voters: []string{"a", "b", "z"}}, "c", "d", "e")
				cut := r.reach.cutOff(t.Context(), 1)
				if (cut != nil) != (tc.cut != "") || cut != nil && !strings.Contains(cut.Error(), tc.cut) {
					t.Errorf("got %v, want %q", cut, tc.cut)
				}
			})
		})
	}
}

// TestCutOffWithoutAReplica: if the node has no replica of the group, one slow moment of the
// other nodes is not enough to count as cut off.
func TestCutOffWithoutAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := &reachPeers{}
		r := routerOfA(t, peers, nil, "c", "d", "e")
		if cut := r.reach.cutOff(t.Context(), 1); cut == nil {
			t.Error("no node answers, and this one does not count as cut off")
		}
		time.Sleep(time.Minute)
		r.reach.forgetProbe(1)
		peers.answer, peers.silent = []string{"c", "d", "e"}, 3
		if cut := r.reach.cutOff(t.Context(), 1); cut != nil {
			t.Errorf("after one slow moment: %v", cut)
		}
	})
}

// TestCutOffIsBelievedForAMoment: a probe that found the node cut off is valid for a short
// time, in which there is no second probe. It is not valid once a leader is known.
func TestCutOffIsBelievedForAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here := &knownGroup{voters: []string{"a", "b", "c"}}
		peers := &reachPeers{}
		r := routerOfA(t, peers, here).reach
		want := func(when string, want bool, within time.Duration) {
			t.Helper()
			start := time.Now()
			if cut := r.cutOff(t.Context(), 1); (cut != nil) != want {
				t.Errorf("%s: %v", when, cut)
			}
			if took := time.Since(start); took > within {
				t.Errorf("%s: it took %v", when, took)
			}
		}
		want("at first", true, 500*time.Millisecond)
		want("right after it", true, 0)
		here.leader = "b"
		want("with a leader", false, 0)
		here.leader = ""
		want("without it again", true, 500*time.Millisecond)
		peers.answer = []string{"b"}
		want("while the probe is valid", true, 0)
		time.Sleep(1100 * time.Millisecond)
		want("with one that answers", false, 500*time.Millisecond)

		// A request that ends during its probe has no result.
		peers.answer = nil
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if cut := r.cutOff(ctx, 1); cut != nil {
			t.Errorf("without the time to ask: %v", cut)
		}
		want("after it", true, 500*time.Millisecond)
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
				r := routerOfA(t, peers, &knownGroup{voters: []string{"b", "c", "d"}})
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
				r := routerOfA(t, &reachPeers{}, nil, "b", "c", "d")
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
