//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/testkit/longlived"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestMinorityRefuses: a node that is cut off refuses writes and linearizable reads quickly, for as
// long as it is cut off. It answers stale reads (I11, H13).
func TestMinorityRefuses(t *testing.T) {
	t.Parallel()
	if !inNetwork(t) {
		return
	}
	a := newArena(t, 3, "--shards", "3")
	applyText(t, a.servers, chaosSpec)
	p := startProbes(a, "probe", 3)
	alone := a.leading()[0]
	conn, err := a.connectPlainly(alone)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	api := spexv1.NewInstanceServiceClient(conn)
	// A follower learns of an instance a little later than the nodes that acknowledged it.
	for _, one := range p.list {
		for begin := time.Now(); ; wait(10 * time.Millisecond) {
			_, err := api.GetInstance(t.Context(), &spexv1.GetInstanceRequest{Id: one.id, Consistency: spexv1.Consistency_CONSISTENCY_STALE})
			if err == nil {
				break
			}
			if time.Since(begin) > recovery {
				t.Fatalf("%s does not know %s: %v", alone.name, one.id, err)
			}
		}
	}
	a.cut(cutsBetween(a.at(alone), a.at(a.without(alone)...), "")...)
	cutAt := time.Now()
	p.await(t, cutAt, recovery, "a node is cut off")
	// By now the majority has elected other leaders and acknowledges writes. So an acknowledgement
	// from the minority would be wrong.
	const budget = 5 * time.Second // cluster.NodeConfig.RouteBudget
	var work sync.WaitGroup
	for _, one := range p.list {
		try := func(what string, call func(context.Context) error) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*budget)
			defer cancel()
			begin := time.Now()
			err := call(ctx)
			took := time.Since(begin).Round(time.Millisecond)
			t.Logf("%s in shard %d: %v after %s", what, one.shard, err, took)
			if err == nil {
				t.Errorf("%s in shard %d succeeded in the minority", what, one.shard)
			}
			if took > budget*3/2 {
				t.Errorf("%s in shard %d was refused after %s, want about %s at most", what, one.shard, took, budget)
			}
		}
		work.Go(func() {
			try("a write", func(ctx context.Context) error {
				_, err := api.Transition(ctx, &spexv1.TransitionRequest{Id: one.id, Action: "a", ToState: "s9", RequestId: uuid.Must(uuid.NewV7()).String()})
				return err
			})
		})
		work.Go(func() {
			try("a linearizable read", func(ctx context.Context) error {
				_, err := api.GetInstance(ctx, &spexv1.GetInstanceRequest{Id: one.id})
				return err
			})
		})
	}
	work.Wait()
	// The node still answers stale reads, and says how old they are.
	for _, one := range p.list {
		resp, err := api.GetInstance(t.Context(), &spexv1.GetInstanceRequest{Id: one.id, Consistency: spexv1.Consistency_CONSISTENCY_STALE})
		if err != nil {
			t.Errorf("a stale read in shard %d: %v", one.shard, err)
			continue
		}
		t.Logf("a stale read in shard %d: %v", one.shard, resp.GetRead())
	}
	a.cut()
	p.await(t, time.Now(), recovery, "all is healed")
	p.end()
	a.awaitAgreement(recovery)
	p.check(t.Context(), t)
}

// TestKillsDuringSnapshotInstall: a node was down for so long that the log no longer has the
// entries that it lacks. So the leader sends it a snapshot, and the node dies several times while
// it installs the snapshot. In the end the node has caught up, and no acknowledged write is lost
// (H7, I8).
func TestKillsDuringSnapshotInstall(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	if !inNetwork(t, failpointBinary) {
		return
	}
	for round := range roundsOr(t, 1) {
		seed := *chaosSeed + uint64(round)
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { killInInstalls(t, seed) })
	}
}

func killInInstalls(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	a := newArena(t, 3, "--shards", "1", "--instance-cache", "24MiB")
	applyText(t, a.servers, chaosSpec)
	p := startProbes(a, "probe", 1)
	load := startChaosLoad(a, seed)
	diaries := startDiaries(t, a.connect(a.nodes...))
	away := a.leading()[2]
	a.signal(away, syscall.SIGKILL)
	<-away.Done()
	a.fillLog(12_000) // of 8 KiB each: 1.5 times the log after which a shard takes a snapshot
	killed := fault{name: "kill-in-install", what: "SIGKILL of a follower that gets a snapshot of 96 MB, or goes on with what it has of it"}
	for _, w := range installWindows {
		begin := time.Now()
		a.killInInstall(away, w.name, w.hit, w.fresh, w.whole)
		p.recordFault(t, killed, begin)
	}
	wantInPieces(t, diaries.Set, away.dir, longlived.Count) // from the copy that it has loaded
	away.binary, away.env = "", nil
	for range 6 {
		begin := time.Now()
		a.start(away)
		wait(time.Duration(100+rng.IntN(1500)) * time.Millisecond)
		a.signal(away, syscall.SIGKILL)
		<-away.Done()
		p.recordFault(t, killed, begin)
	}
	begin := time.Now()
	a.start(away)
	a.awaitReady(away, 60*time.Second)
	p.recordFault(t, fault{name: "install", what: "that follower is started for good, gets what it still lacks, and is ready"}, begin)
	a.killInRebuild(away)
	diaries.end()
	diaries.Check(t, a.dial())
	load.end()
	p.end()
	a.awaitAgreement(60 * time.Second)
	p.check(t.Context(), t)
	v := load.check(t, 60*time.Second)
	t.Logf("%+v", v.Counts)
	a.checkAlive()
}

const rebuildWindow = "cluster/damaged-replica-deleted"

// killInRebuild deletes the state of a node's only shard. The node deletes the rest of the replica, dies, and is started again.
func (a *arena) killInRebuild(nd *node) {
	a.signal(nd, syscall.SIGKILL)
	<-nd.Done()
	if err := os.RemoveAll(filepath.Join(nd.dir, "raft", "groups", "0001", "state")); err != nil {
		a.t.Fatal(err)
	}
	a.dieAt(nd, rebuildWindow, 1)
	nd.binary, nd.env = "", nil
	a.start(nd)
	a.awaitReady(nd, 60*time.Second)
}

// installWindows are the failpoints at which a node dies while its leader sends it the snapshot of
// a shard. hit is the hit of the failpoint that belongs to this transfer. fresh is how many snapshots the node
// has begun by then: none if it loads the one that it has recorded. whole is set if they are complete.
var installWindows = []struct {
	name  string
	hit   int
	fresh int
	whole bool
}{
	{"transport/snapshot-arriving", 2, 1, false},
	{"store/install-written", 1, 1, true},
	{"store/install-recorded", 1, 1, true},
	{"diskstate/snapshot-loaded", 1, 0, true},
	{"shard/loaded-before-marker", 1, 0, true},
}

// dieAt starts a node, and checks that it dies at the failpoint.
func (a *arena) dieAt(nd *node, point string, hit int) {
	t := a.t
	t.Helper()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	v := &victim{node: nd, window: window{name: point, action: "kill"}, markers: filepath.Join(a.dir, strings.ReplaceAll(point, "/", "."))}
	if err := os.Mkdir(v.markers, 0o755); err != nil {
		t.Fatal(err)
	}
	nd.binary, nd.env = path, []string{fmt.Sprintf("%s=%s=kill@%d", failpoint.EnvPoints, point, hit), failpoint.EnvDir + "=" + v.markers}
	a.start(nd)
	select {
	case <-nd.Done():
	case <-time.After(60 * time.Second):
		t.Fatalf("%s has not reached the failpoint %s", nd.name, point)
	}
	v.checkDeath(t)
}

// killInInstall starts a node that needs a snapshot, and checks that it dies at the failpoint, with
// as many new snapshots on disk as "want" says, which are complete or not as "whole" says.
func (a *arena) killInInstall(nd *node, point string, hit, want int, whole bool) {
	t := a.t
	t.Helper()
	snapshots := filepath.Join(nd.dir, "raft", "groups", "0001", "snapshots")
	before := entries(t, snapshots)
	a.dieAt(nd, point, hit)
	var fresh []string
	for _, name := range entries(t, snapshots) {
		if !slices.Contains(before, name) && strings.HasSuffix(name, ".tmp") != whole {
			fresh = append(fresh, name)
		}
	}
	if len(fresh) != want {
		t.Errorf("%s died at %s, want %d new snapshots of shard 1, whole: %t; there are %q, before that %q",
			nd.name, point, want, whole, entries(t, snapshots), before)
	}
	t.Logf("%s died at %s with %q of shard 1", nd.name, point, fresh)
}

// entries returns the names in a directory.
func entries(t *testing.T, dir string) (names []string) {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names
}

// fillLog writes instances with the largest possible metadata.
func (a *arena) fillLog(instances int) {
	a.t.Helper()
	applyText(a.t, a.servers, strings.Replace(chaosSpec, "name: probe", "name: bulk", 1))
	c, err := client.Dial(context.Background(), a.identified(client.Options{Addresses: a.addresses()}))
	if err != nil {
		a.t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	const writers = 24
	meta := map[string]string{"data": strings.Repeat("x", 8000)}
	errs := make([]error, writers)
	var work sync.WaitGroup
	for i := range writers {
		work.Go(func() {
			for k := range instances / writers {
				if _, err := c.Init(ctx, "bulk", fmt.Sprintf("bulk-%d-%d", i, k), client.WithMeta(meta)); err != nil {
					errs[i] = err
					return
				}
			}
		})
	}
	work.Wait()
	if err := errors.Join(errs...); err != nil {
		a.t.Fatalf("fill the log: %v", err)
	}
}
