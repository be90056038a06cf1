package links

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

const every = time.Second

// cluster is a watch for each of some nodes, which are named by one letter. All nodes vote in one group.
type cluster struct {
	ids     []string
	watches map[string]*Watch
	// shardLeaders has the nodes that lead a shard.
	shardLeaders string

	mu sync.Mutex // guards the fields below
	// blocked has pairs such as "ab": a cannot call b.
	blocked []string
	relays  map[string]map[string]string
	// leader leads the group, which is the catalog. handOvers counts its attempts to leave, all of which fail.
	leader    string
	handOvers int
}

func start(t *testing.T, nodes, shardLeaders string) *cluster {
	c := &cluster{
		ids: strings.Split(nodes, ""), shardLeaders: shardLeaders, leader: "a",
		watches: map[string]*Watch{}, relays: map[string]map[string]string{},
	}
	for _, id := range c.ids {
		c.watches[id] = New(c.node(id))
	}
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	for i, id := range c.ids {
		work.Go(func() {
			time.Sleep(time.Duration(i) * every / 7) // the rounds of real nodes do not begin together
			c.watches[id].Run(t.Context())
		})
	}
	time.Sleep(2 * every)
	return c
}

func (c *cluster) node(id string) Node {
	return Node{
		ID: id, Log: slog.New(slog.DiscardHandler), Every: every,
		Peers:         func() []string { return slices.DeleteFunc(slices.Clone(c.ids), func(p string) bool { return p == id }) },
		Name:          func(id string) string { return id },
		CatalogVoters: func() []string { return c.ids },
		CatalogLeader: func() string { return c.heardBy(id) },
		LeadsShard:    func(id string) bool { return strings.Contains(c.shardLeaders, id) },
		Groups:        func() []Group { return []Group{replica{c, id}} },
		Probe:         func(_ context.Context, to string) (*peerv1.Links, error) { return c.call(id, to, false) },
		Ask:           func(_ context.Context, to string) (*peerv1.Links, error) { return c.call(id, to, true) },
		SetRelays: func(relays map[string]string) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.relays[id] = relays
		},
	}
}

func (c *cluster) block(pairs string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = strings.Fields(pairs)
}

func (c *cluster) reachesLocked(from, to string, relayed bool) bool {
	if relay := c.relays[from][to]; relayed && relay != "" {
		return c.reachesLocked(from, relay, false) && c.reachesLocked(relay, to, false)
	}
	return !slices.Contains(c.blocked, from+to)
}

func (c *cluster) call(from, to string, relayed bool) (*peerv1.Links, error) {
	c.mu.Lock()
	reaches := c.reachesLocked(from, to, relayed)
	c.mu.Unlock()
	if !reaches {
		return nil, errors.New("blocked")
	}
	return c.watches[to].Respond(from), nil
}

// heardBy returns the leader if its heartbeats reach a node.
func (c *cluster) heardBy(id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.reachesLocked(c.leader, id, true) {
		return ""
	}
	return c.leader
}

// describe returns what the nodes have decided.
func (c *cluster) describe(ctx context.Context) string {
	var relays []string
	var unready, unfit string
	for _, id := range c.ids {
		w := c.watches[id]
		for to, relay := range w.view.Load().relays() {
			relays = append(relays, id+relay+to)
		}
		if w.CutOff() != "" {
			unready += id
		}
		if !w.MayLead(ctx, c.ids) {
			unfit += id
		}
	}
	slices.Sort(relays)
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprintf("relays=%s unready=%s unfit=%s leaves=%t", strings.Join(relays, ","), unready, unfit, c.handOvers > 0)
}

type replica struct {
	c  *cluster
	id string
}

func (replica) ID() uint32                      { return 0 }
func (r replica) Leading() (uint64, bool)       { return 1, r.c.heardBy(r.id) == r.id }
func (r replica) Members() ([]string, []string) { return r.c.ids, nil }

func (r replica) HandOver(context.Context) error {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	r.c.handOvers++
	return errors.New("no heir")
}

const untouched = "relays= unready= unfit= leaves=false"

// The node a leads the catalog.
func TestDecisions(t *testing.T) {
	for _, tc := range []struct{ name, nodes, shardLeaders, blocked, want string }{
		{"no firewall", "abc", "", "", untouched},
		{"nobody can call the leader", "abc", "", "ba ca", "relays= unready= unfit=a leaves=true"},
		{"nobody can call a follower", "abc", "", "ab cb", "relays= unready=b unfit=b leaves=false"},
		{"a follower can call nobody", "abc", "", "ba bc", "relays= unready=b unfit=b leaves=false"},
		{"two followers can call nobody", "abc", "", "ba bc ca cb", "relays= unready=bc unfit=abc leaves=true"},
		{"two cannot talk", "abc", "", "ab ba", "relays=acb,bca unready= unfit= leaves=false"},
		{"one direction", "abc", "", "ba", "relays=bca unready= unfit= leaves=false"},
		{"a node is down", "abc", "c", "ac bc ca cb", "relays= unready= unfit=c leaves=false"},
		{"one of two cannot call", "ab", "", "ba", "relays= unready=b unfit=b leaves=false"},
		{"nobody reaches a shard's leader", "abcd", "d", "ba ad da bd db cd dc", "relays=bca unready= unfit=d leaves=false"},
		{"only the catalog's leader reaches a shard's leader", "abcd", "d", "ba bd cd", "relays=bca,cad unready=b unfit= leaves=false"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := start(t, tc.nodes, tc.shardLeaders)
				c.block(tc.blocked)
				time.Sleep(10 * every)
				if got := c.describe(t.Context()); got != tc.want {
					t.Errorf("got  %s\nwant %s", got, tc.want)
				}
				c.block("")
				time.Sleep(3 * every)
				if got := c.describe(t.Context()); !strings.HasPrefix(got, "relays= unready= unfit= ") {
					t.Errorf("without the firewall: %s", got)
				}
			})
		})
	}
}

// A node misses three rounds at a time, again and again, as a busy one may.
func TestShortFaultsCostNothing(t *testing.T) {
	for _, blocked := range []string{"ba ca", "ab cb", "ba bc"} {
		synctest.Test(t, func(t *testing.T) {
			c := start(t, "abc", "abc")
			for round := range 50 {
				c.block("")
				if round%5 < 3 {
					c.block(blocked)
				}
				time.Sleep(every)
				if got := c.describe(t.Context()); !strings.Contains(got, "unready= ") || !strings.Contains(got, "leaves=false") {
					t.Fatalf("%s, round %d: %s", blocked, round, got)
				}
			}
		})
	}
}

func TestARelayOutlastsOneBadRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, "abc", "")
		c.block("ba")
		time.Sleep(5 * every)
		c.block("ba bc")
		time.Sleep(every)
		if got := c.describe(t.Context()); !strings.HasPrefix(got, "relays=bca ") {
			t.Errorf("after one round: %s", got)
		}
		time.Sleep(every)
		if got := c.describe(t.Context()); !strings.HasPrefix(got, "relays= ") {
			t.Errorf("after two rounds: %s", got)
		}
	})
}

func TestANodeMayLeadAsSoonAsItsPeersAreBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, "abc", "")
		c.block("ba bc")
		time.Sleep(10 * every)
		c.block("")
		if !c.watches["b"].MayLead(t.Context(), c.ids) {
			t.Error("the node refuses until its next round")
		}
	})
}

func TestAPanicOfMayLeadReachesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, "abc", "")
		c.block("ba bc")
		time.Sleep(10 * every)
		node := c.node("b")
		node.Ask = func(context.Context, string) (*peerv1.Links, error) { panic("a bug") }
		w := New(node)
		w.view.Store(c.watches["b"].view.Load())
		if panics.Catch(func() { w.MayLead(t.Context(), c.ids) }) == nil {
			t.Error("the panic is lost")
		}
	})
}

func TestFailedHandOversBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, "abc", "")
		c.block("ba ca")
		time.Sleep(100 * every)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.handOvers != 5 { // pauses of 4, 8, 16 and 32 seconds
			t.Errorf("%d attempts, want 5", c.handOvers)
		}
	})
}
