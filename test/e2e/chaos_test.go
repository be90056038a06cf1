//go:build e2e && linux

package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/testkit/longlived"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	chaosSeeds  = flag.Int("chaos.seeds", 0, "seeds of TestChaos (0: four), and of each break in TestChaosSeesBrokenBuilds (0: one); -parallel sets how many run concurrently")
	chaosSeed   = flag.Uint64("chaos.seed", runSeed, "the first seed of TestChaos")
	chaosFault  = flag.String("chaos.fault", "", "the only fault that TestChaos injects, again and again; empty: the seed chooses the faults")
	chaosSplits = flag.Bool("chaos.splits", true, "TestChaos splits shards during its faults; turn it off to measure the faults alone")
	chaosRecord = flag.String("chaos.record", "", "file to which every measured fault is appended as a line of JSON")
)

const (
	// chaosOperations is the least number of operations of a valid round.
	chaosOperations = 2000
	// chaosLength is the number of faults in a round, without the frozen one at the end.
	chaosLength = 4
	// maxExtra is how many faults are added to a round that is not valid yet.
	maxExtra = 6
	// recovery is how long the cluster may take until every shard acknowledges writes, after the end
	// of a fault, or during a fault of a minority. That is far more than an idle machine needs. The
	// record has the measured times.
	recovery = 30 * time.Second
)

// chaosSpec is a specification whose verdicts do not depend on the order of concurrent steps.
const chaosSpec = "name: probe\nmodel: learned\ninitial_state: s1\ntransitions:\n  - {from: s0, action: a, to: s1}\n  - {from: s1, action: a, to: s0}\n"

// TestChaos runs a checked workload during faults. The seed, which is logged, determines the
// faults: -chaos.seed repeats them. Each seed has its own process and network. -parallel sets how
// many run at the same time. No other test runs meanwhile, since a round bounds the time of each recovery.
func TestChaos(t *testing.T) {
	only := onlyFault(t)
	if inside() {
		t.Run(fmt.Sprintf("seed=%d", *chaosSeed), func(t *testing.T) { chaosRound(t, *chaosSeed, only) })
		return
	}
	seeds, network := seedsOfChaos(*chaosSeed, chaosSeedsOr(t, 4)), byProxy()
	if testing.Short() {
		// The last seed has more nodes than replicas. It keeps the proxies, since the other tests use namespaces.
		seeds = seeds[len(seeds)-1:]
	} else {
		network = prepareNetwork(t)
	}
	if *chaosRecord != "" {
		t.Cleanup(func() { t.Log("\n" + table(t, *chaosRecord)) })
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			network.run(t, "TestChaos", fmt.Sprintf("[%d] ", seed), fmt.Sprintf("-chaos.seed=%d", seed))
		})
	}
}

// chaosSeedsOr returns the value of -chaos.seeds, or the default of the test.
func chaosSeedsOr(t *testing.T, otherwise int) int {
	t.Helper()
	if *chaosSeeds < 0 {
		t.Fatalf("-chaos.seeds %d is negative", *chaosSeeds)
	}
	return cmp.Or(*chaosSeeds, otherwise)
}

// seedsOfChaos returns n seeds from the first on. The last of several skips ahead to a cluster with more nodes than replicas, since
// only there a node serves shards that it does not have.
func seedsOfChaos(first uint64, n int) []uint64 {
	seeds := []uint64{first}
	for seed := first + 1; len(seeds) < n; seed++ {
		nodes, _, copies := drawCluster(rand.New(rand.NewPCG(seed, 0)))
		if len(seeds) < n-1 || nodes > copies {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}

// drawCluster is the first choice of a round.
func drawCluster(rng *rand.Rand) (nodes, shards, copies int) {
	switch rng.IntN(6) {
	case 0:
		return 5, 5, 3
	case 1:
		return 5, 3, 5
	}
	return 3, 3, 3
}

// round is one cluster and the faults that it suffers.
type round struct {
	a     *arena
	seed  uint64
	rng   *rand.Rand
	probe *probes
	load  *chaosLoad
	// web is nil in a round without an HTTP client.
	web *webCaller
	// async is nil in a round without deferred steps.
	async *asyncCaller
	// diaries is nil in a round without long instances.
	diaries *diaries
	// timers are instances whose deadlines pass during the faults.
	timers *timers
	// ready knows when the shards could report them.
	ready *readiness
	begin time.Time
	// shards is the number of shards that the cluster has or was asked for, and copies the number of replicas of each.
	shards, copies int
	// walkers teach a model that is sealed during the round; nil if no fault seals a model.
	walkers *walkers
	// stranger is the host for nodes of other clusters, and strangers the number of such nodes so far.
	stranger  *host
	strangers int
	leads     leads
	// instead is the name under which the current fault is recorded, if inject finds that the fault
	// did not happen as its own name says.
	instead string
}

func (r *round) note(format string, args ...any) {
	r.a.t.Logf("%6.2fs "+format, append([]any{time.Since(r.begin).Seconds()}, args...)...)
}

// onlyFault returns the fault that -chaos.fault names, or nil if the seed chooses the faults.
func onlyFault(t *testing.T) *fault {
	t.Helper()
	if *chaosFault == "" {
		return nil
	}
	f, ok := faultNamed(*chaosFault)
	if !ok {
		t.Fatalf("-chaos.fault: there is no fault %q: use one of %s", *chaosFault, strings.Join(faultNames(), ", "))
	}
	return &f
}

// chaosRound runs one seed. If "only" is set, all faults of the schedule are of this kind.
func chaosRound(t *testing.T, seed uint64, only *fault) {
	rng := rand.New(rand.NewPCG(seed, 0))
	nodes, shards, copies := drawCluster(rng)
	r := &round{seed: seed, rng: rng, begin: time.Now(), shards: shards, copies: copies, leads: leads{map[uint32]string{}, map[uint32]bool{}}}
	list := schedule(rng, nodes, copies, chaosLength)
	last := frozenStrike(rng, nodes, copies)
	if only != nil {
		for i := range list {
			list[i] = newStrike(rng, *only)
		}
		r.copies = max(copies, only.copies)
		nodes = max(nodes, only.least, r.copies)
		if only.everywhere {
			r.copies = nodes
		}
	}
	if *chaosSplits {
		list[0].splits, list[2].splits, last.splits = 1, 1, 2
	}
	r.a = prepareArena(t, nodes, "--shards", fmt.Sprint(shards), "--replicas", fmt.Sprint(r.copies))
	r.a.servesHTTP = true
	r.a.form()
	r.note("%d nodes and %d shards of %d replicas serve", nodes, shards, r.copies)
	applyText(t, r.a.servers, chaosSpec)
	r.diaries = startDiaries(t, r.a.connect(r.a.nodes...))
	if !testing.Short() {
		r.cutLogs(0) // so that all shards have pieces on disk, and not only those that split
	}
	r.probe = startProbes(r.a, "probe", shards)
	r.load = startChaosLoad(r.a, seed)
	r.timers = startTimers(r.a)
	r.ready = watchReadiness(r.a, r.probe)
	r.web = startWebCaller(r.a)
	r.async = startAsyncCaller(r.a)
	if r.web != nil && only == nil {
		list = append(list, strike{fault: isolateCaller})
	}
	r.noteLeaders()
	for _, s := range list {
		r.strike(s)
	}
	r.load.awaitOperations(t)
	// Add faults until the round has an unknown outcome and a changed leader.
	for extra := 0; extra < maxExtra && (r.load.doubts.Load() == 0 || r.elections() == 0); extra++ {
		pause, _ := faultNamed("pause-leader")
		r.strike(newStrike(rng, pause))
	}
	r.freeze(last)
	r.async.end()
	r.load.end()
	r.probe.end()
	elections := r.elections()
	v := r.check()
	r.note("seed %d: %+v; %d histories linearized, the slowest in %s; other leaders in %d shards", seed, v.Counts, v.Linearized,
		v.Slowest.Round(time.Millisecond), elections)
	if v.Counts.Operations < chaosOperations || v.Counts.Unknown == 0 || elections == 0 {
		t.Errorf("seed %d is not a valid round: it needs %d operations, an unknown outcome and a changed leader", seed, chaosOperations)
	}
	if seed%2 == 0 && !t.Failed() {
		r.loseMinority()
	}
	if t.Failed() {
		t.Logf("repeat the round with -chaos.seed=%d -chaos.seeds=1", seed)
	}
}

// strike injects a fault, ends it, and waits until every shard acknowledges writes again.
func (r *round) strike(s strike) {
	r.a.t.Helper()
	r.timers.add(r.a.t, 3)
	wait(s.pause)
	if s.splits > 0 {
		r.timers.add(r.a.t, 12)
		r.askForShards(s.splits)
		wait(s.pause / 10) // so that the faults hit different stages
	}
	from := time.Now()
	r.note("%s for %s", s.fault.name, s.hold.Round(time.Millisecond))
	heal := s.fault.inject(r, s.hold)
	if r.instead != "" {
		s.fault.name, r.instead = r.instead, ""
	}
	injected := time.Now()
	r.web.report()
	wait(s.hold)
	if s.fault.frozen {
		r.web.await(s.fault.name + " lasts")
	}
	if s.fault.quorumless {
		r.probe.checkNoWrites(r.a.t, injected, fmt.Sprintf("seed %d: %s lasts", r.seed, s.fault.name))
	}
	heal()
	over := time.Now()
	healed := r.probe.await(r.a.t, over, recovery, fmt.Sprintf("seed %d: %s has ended", r.seed, s.fault.name))
	r.record(s, from, over.Sub(from), healed, false)
	r.web.await(s.fault.name + " has ended")
	if s.splits > 0 {
		r.awaitShards()
	}
	r.noteLeaders()
}

// freeze injects a fault of a minority that does not end by itself. Every shard must serve during
// the fault, and all nodes after it.
func (r *round) freeze(s strike) {
	r.a.t.Helper()
	r.timers.add(r.a.t, 3)
	wait(s.pause)
	from := time.Now()
	r.note("%s, and it stays", s.fault.name)
	heal := s.fault.inject(r, 0)
	r.web.report()
	went := r.probe.await(r.a.t, time.Now(), recovery, fmt.Sprintf("seed %d: %s lasts", r.seed, s.fault.name))
	// The shards must continue to serve, not only acknowledge one write.
	wait(time.Second)
	r.probe.await(r.a.t, time.Now(), recovery, fmt.Sprintf("seed %d: %s lasts still", r.seed, s.fault.name))
	r.record(s, from, time.Since(from), went, true)
	r.web.await(s.fault.name + " lasts")
	if s.splits > 0 {
		r.askForShards(s.splits) // they wait for the minority, unless it has no replica of their shards
	}
	heal()
	r.awaitShards()
	r.probe.await(r.a.t, time.Now(), recovery, fmt.Sprintf("seed %d: all is healed", r.seed))
	r.noteLeaders()
}

func frozenStrike(rng *rand.Rand, nodes, copies int) strike {
	var able []fault
	for _, f := range faults {
		if f.frozen && f.able(nodes, copies) {
			able = append(able, f)
		}
	}
	return newStrike(rng, able[rng.IntN(len(able))])
}

// noteLeaders records the current leaders, and checks that all nodes run.
func (r *round) noteLeaders() {
	r.leads.update(r.a.clusterStatus().GetShards())
	r.a.checkAlive()
}

// leads has the last known leader of each shard, and the shards whose leader has changed.
type leads struct {
	last  map[uint32]string
	moved map[uint32]bool
}

// update records the current leaders. A new term alone does not count as a change, because the same
// node may have been elected again.
func (l *leads) update(shards []*spexv1.ShardStatus) {
	for _, sh := range shards {
		id, now := sh.GetId(), sh.GetLeader()
		if now == "" {
			continue
		}
		if last, seen := l.last[id]; seen && last != now {
			l.moved[id] = true
		}
		l.last[id] = now
	}
}

// TestAnotherLeaderIsAnotherNode: only another node counts as a changed leader, not another term.
func TestAnotherLeaderIsAnotherNode(t *testing.T) {
	l := leads{map[uint32]string{}, map[uint32]bool{}}
	for i, look := range []struct {
		leader string
		term   uint64
		want   int
	}{{"", 0, 0}, {"a", 2, 0}, {"", 3, 0}, {"a", 4, 0}, {"b", 5, 1}, {"a", 6, 1}} {
		l.update([]*spexv1.ShardStatus{{Id: 1, Leader: look.leader, Term: look.term}})
		if len(l.moved) != look.want {
			t.Errorf("look %d: %d shards had another leader, want %d", i, len(l.moved), look.want)
		}
	}
}

// elections returns the number of shards whose leader has changed.
func (r *round) elections() int {
	r.noteLeaders()
	return len(r.leads.moved)
}

// check checks all promises after the last fault.
func (r *round) check() *drill.Verdict {
	t := r.a.t
	t.Helper()
	if r.diaries != nil {
		r.diaries.end()
		r.diaries.Check(t, r.a.dial())
	}
	r.a.awaitAgreement(60 * time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	r.probe.check(ctx, t)
	r.web.check(ctx)
	if r.async != nil {
		r.async.check(ctx)
	}
	v := r.load.check(t, 60*time.Second)
	if r.walkers != nil {
		r.walkers.check(t)
	}
	r.timers.check(t)
	r.timers.checkLate(t, r.probe, r.ready)
	r.checkCounts(ctx)
	r.checkOneCluster()
	r.a.checkAlive()
	// Every node still stops on SIGTERM.
	for _, nd := range r.a.nodes {
		r.a.signal(nd, syscall.SIGTERM)
	}
	for _, nd := range r.a.nodes {
		select {
		case <-nd.Done():
			if code := nd.State().ExitCode(); code != 0 {
				t.Errorf("%s: exit status %d after SIGTERM", nd.name, code)
			}
		case <-time.After(30 * time.Second):
			t.Errorf("%s has not stopped 30 s after SIGTERM", nd.name)
		}
	}
	if r.diaries != nil {
		wantInPieces(t, r.diaries.Set, r.a.dir, longlived.Count)
	}
	return v
}

// checkOneCluster checks the logs: every node knew only one cluster, none crashed, and none halted
// because of impossible data.
func (r *round) checkOneCluster() {
	t := r.a.t
	seen := map[string]string{}
	for _, nd := range r.a.nodes {
		file := filepath.Join(r.a.dir, nd.name+".log")
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		own := strings.ReplaceAll(string(text), "its_cluster_id=", "strange=")
		for _, m := range clusterIDs.FindAllStringSubmatch(own, -1) {
			seen[m[1]] = file
		}
		for _, bad := range []string{"panic:", "fatal error:", "DATA RACE", "halted"} {
			if i := strings.Index(string(text), bad); i >= 0 {
				t.Errorf("%s: %q", file, text[i:min(len(text), i+400)])
			}
		}
	}
	if len(seen) != 1 {
		t.Errorf("there is more than one cluster id: %v", seen)
	}
}
