package inproc

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

var (
	outageSeeds  = flag.Int("outages.seeds", 0, "how many schedules TestRollingOutages runs; 0 means 1, or 12 in the long form")
	outageSerial = flag.Bool("outages.serial", false, "run them one after the other, so that -failfast stops at the first failure")
	outageFrom   = flag.Uint64("outages.from", seed.First(), "the first of these schedules")
)

// burst is how many entries a shard gets in each outage. A log keeps at least 128, so the node that is away needs a copy.
const burst = 170

// outage is a time in which one of three nodes is away. It begins before the node of the outage before it is back.
type outage struct {
	// leader takes the node that leads the first shard. Otherwise the victim is the follower that has been up longest.
	leader bool
	// split lets the shard log its split just before the outage. The victim still stores so many entries, the split first.
	split   bool
	entries int
	// graceful stops the victim as SIGTERM does. restart also stops and starts the only node that is left.
	graceful, restart bool
}

// schedule is a series of outages. The node of the last one loses its disk, and never returns.
type schedule struct {
	outages []outage
	// slowChild holds up all copies of the shard that the split makes, until the last outage.
	slowChild bool
}

func randomSchedule(seed uint64) schedule {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := schedule{outages: make([]outage, 2+min(rng.IntN(4), 1)), slowChild: rng.IntN(3) > 0}
	for i := range s.outages {
		last := i == len(s.outages)-1 // the node that is lost for good has the most to lose if it leads
		s.outages[i] = outage{leader: last != (rng.IntN(4) == 0), entries: []int{0, 1, 1, 2}[rng.IntN(4)], graceful: rng.IntN(2) == 0, restart: rng.IntN(2) == 0}
	}
	if at := []int{0, 1, 1, 1, 2, 3}[rng.IntN(6)]; at < len(s.outages) {
		s.outages[at].split = true
	}
	return s
}

// The nodes are away in turns, each for longer than the logs last, and a shard splits at some point. In the end one node is gone
// for good. The other two must serve every shard, and have every step that was acknowledged.
func TestRollingOutages(t *testing.T) {
	long.InGate(t)
	seeds := *outageSeeds
	if seeds == 0 {
		seeds = long.Pick(1, 12)
	}
	for seed := *outageFrom; seed < *outageFrom+uint64(seeds); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			s := randomSchedule(seed)
			t.Logf("%+v", s)
			if !*outageSerial {
				t.Parallel()
			}
			alone(t, func(t *testing.T) { s.play(t) })
		})
	}
}

// The leader has restarted, and can commit nothing without the follower that needs its copy.
func TestARestartedLeaderSendsACopy(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		schedule{outages: []outage{{graceful: true}, {leader: true, restart: true}}}.play(t)
	})
}

// One node misses a split, a second stores it and dies, and the third loses its disk before anybody has a copy of the child. The
// second then holds the child's instances alone, and gets a copy of the parent.
func TestACopyKeepsTheLastHolderOfAChild(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		log := schedule{outages: []outage{{}, {split: true, entries: 1}, {leader: true}}, slowChild: true}.play(t)
		if !log.has("applies a split from its own log before it takes a copy") {
			t.Error("the window was not hit: no replica had stored the split without applying it")
		}
	})
}

// outageRun is a cluster that suffers a schedule.
type outageRun struct {
	t     *testing.T
	c     *Cluster
	log   *recorder
	trap  *stageTrap
	links *shardLinks
	// acknowledged has the last acknowledged step of an instance in each half of the slots.
	acknowledged map[string]uint64
	// order has the nodes, that which has been up longest first. away is the node of the present outage, or -1.
	order []int
	away  int
}

// play returns the log of all nodes.
func (s schedule) play(t *testing.T) *recorder {
	r := &outageRun{
		t: t, log: newRecorder(), trap: newStageTrap("before-propose"), links: &shardLinks{slowChild: s.slowChild},
		acknowledged: map[string]uint64{}, order: []int{0, 1, 2}, away: -1,
	}
	r.c = Start(t, Options{Shards: 1, Configure: r.configure})
	t.Cleanup(r.explain)
	cl := r.c.Client()
	apply(t, cl, &typesv1.Specification{Name: "clock", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "on", Transitions: []*typesv1.Transition{{From: "on", Action: "tick", To: "on"}}})
	for half := range uint32(2) {
		id := inShard(t, 2, half+1, "clock", 0)
		r.acknowledged[id] = mustInit(t, cl, "clock", id).GetSeq()
	}
	shards := 1
	if slices.ContainsFunc(s.outages, func(o outage) bool { return o.split }) {
		r.trap.spring(t, cl, 2)
		shards = 2
	}
	for i, o := range s.outages {
		if r.begin(o); i < len(s.outages)-1 {
			r.tick(burst, 5*time.Second)
		}
	}
	if err := os.RemoveAll(r.c.dirs[r.away]); err != nil {
		t.Fatal(err)
	}
	r.links.change(func(l *shardLinks) { l.slowChild = false })
	if err := r.tick(1, Patience); err != nil {
		t.Fatalf("two of three nodes run, but a shard does not serve: %v", err)
	}
	Eventually(t, "the split to finish", func() bool { return r.c.Server(r.order[0]).Node().ShardCount() == shards })
	if r.links.change(func(*shardLinks) {}); r.links.copies == 0 {
		t.Error("no replica needed a copy, so the schedule shows too little")
	}
	return r.log
}

func (r *outageRun) configure(node int, cfg *server.Config) {
	r.log.configure(node, cfg)
	r.trap.configure(node, cfg)
	cfg.Hooks.Group = func(g *shard.Config) {
		if g.ID != 0 {
			g.SnapshotBytes, g.TrailingBytes = 4<<10, 1
			g.Transport = linkedTransport{g.Transport.(groupTransport), r.links, g.ID}
		}
	}
}

// begin takes the next node away, and then brings the last one back.
func (r *outageRun) begin(o outage) {
	c := r.c
	leader := c.Leader(r.order[0], 1)
	victim := leader
	if !o.leader {
		victim = r.order[slices.IndexFunc(r.order, func(node int) bool { return node != leader })]
	}
	r.t.Logf("n%d leads, and n%d goes away", leader, victim)
	if o.split {
		id := c.Server(victim).NodeID()
		r.links.change(func(l *shardLinks) { l.fading, l.entriesLeft = id, o.entries })
		close(r.trap.opened)
		time.Sleep(Timing().Refused / 2) // too short for an election
	}
	if o.graceful && !o.split {
		c.MustStop(victim)
	} else {
		c.Kill(victim)
	}
	r.links.change(func(l *shardLinks) { l.fading = "" })
	r.order = slices.DeleteFunc(r.order, func(node int) bool { return node == victim })
	if o.restart && r.away >= 0 {
		c.MustStop(r.order[0])
		c.Launch(r.order[0])
	}
	if r.away >= 0 {
		c.Launch(r.away)
		r.order = append(r.order, r.away)
	}
	r.away = victim
}

// tick stores steps in both halves of the slots, and checks that each continues what was acknowledged. It leaves a half that
// does not respond in time, and returns that error.
func (r *outageRun) tick(steps int, patience time.Duration) (unserved error) {
	cl := r.c.Client()
	defer cl.Close()
	for id := range r.acknowledged {
		for range steps {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			resp, err := cl.Transition(ctx, id, "tick", "on")
			cancel()
			if errors.Is(err, client.ErrInstanceNotFound) || err == nil && resp.GetSeq() <= r.acknowledged[id] {
				r.t.Fatalf("acknowledged steps are lost: %s had %d, and its next step gets %v, %v", id, r.acknowledged[id], resp, err)
			} else if err != nil {
				unserved = err
				break
			}
			r.acknowledged[id] = resp.GetSeq()
		}
	}
	return unserved
}

// explain shows after a failure what the nodes have logged about groups without a leader.
func (r *outageRun) explain() {
	for _, line := range r.log.level("WARN") {
		if r.t.Failed() && strings.Contains(line, "there is no leader") {
			r.t.Log(line)
		}
	}
}

// shardLinks decides which messages between the replicas of shards arrive.
type shardLinks struct {
	mu sync.Mutex // guards the fields below
	// fading is a node that gets entriesLeft more messages with entries, and then nothing.
	fading      string
	entriesLeft int
	slowChild   bool
	// copies counts those that have arrived.
	copies int
}

func (l *shardLinks) change(f func(*shardLinks)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l)
}

// groupTransport is what a group needs of its transport.
type groupTransport interface {
	raft.Transport
	raft.WithPreVote
	io.Closer
}

// linkedTransport sends the messages of a group that links lets through.
type linkedTransport struct {
	groupTransport
	links *shardLinks
	group uint32
}

func (t linkedTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	t.links.change(func(l *shardLinks) {
		if l.fading == string(id) && l.entriesLeft == 0 {
			err = errCut
		} else if l.fading == string(id) && len(req.Entries) > 0 {
			l.entriesLeft--
		}
	})
	if err != nil {
		return err
	}
	return t.groupTransport.AppendEntries(id, addr, req, resp)
}

func (t linkedTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	t.links.change(func(l *shardLinks) {
		if l.slowChild && t.group == 2 {
			err = errCut
		}
	})
	if err == nil {
		err = t.groupTransport.InstallSnapshot(id, addr, req, resp, data)
	}
	if err == nil && resp.Success {
		t.links.change(func(l *shardLinks) { l.copies++ })
	}
	return err
}
