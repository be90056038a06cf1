//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/testkit/launch"
	"github.com/spexio/spex/internal/testkit/longlived"
)

// window is one place in the code where a node dies.
type window struct {
	// name is the name of the failpoint, and note tells windows with the same failpoint apart.
	name, note string
	// action is what the failpoint does, and hit the visit at which it does that. hit may depend on
	// the round, so that later rounds reach the window in other situations.
	action string
	hit    func(round int) int
	// node returns the index of the node that dies; nil means another node in each round.
	node func(round int) int
	// short is set for the selection that runs with -short.
	short bool
	// padding enlarges the specification. bulk writes so much that the only shard takes a snapshot.
	padding int
	bulk    bool
	// timed is set if deadlines lead to the window, not steps.
	timed bool
	// forwards is set if only steps that a node forwards lead to the window.
	forwards bool
}

func at(n int) func(int) int { return func(int) int { return n } }

// spread returns hits in the middle of the work, a later one in each round.
func spread(first, step int) func(int) int {
	return func(round int) int { return first + round*step }
}

// proposer is the node with the lowest id, which proposes the cluster; other is another node.
var proposer, other = at(0), at(1)

// windows are in the order in which a cluster reaches them. The catalog and the shards share their
// failpoints, so a low hit happens while the cluster is formed.
var windows = []window{
	{name: "cluster/pledge-written", action: "kill", hit: at(1), node: other},
	{name: "cluster/pledges-before-bootstrap", action: "kill", hit: at(1), node: proposer},
	{name: "store/logs-write", note: "first configuration", action: "kill", hit: at(1), node: proposer},
	{name: "store/logs-durable", note: "first configuration", action: "kill", hit: at(1), node: proposer},
	{name: "cluster/catalog-bootstrapped", action: "kill", hit: at(1), node: proposer, short: true},
	{name: "cluster/before-cluster-id", note: "proposer", action: "kill", hit: at(1), node: proposer},
	{name: "cluster/before-cluster-id", note: "member", action: "kill", hit: at(1), node: other},
	{name: "cluster/shard-led-before-marked", action: "kill", hit: at(1)},
	{name: "cluster/shard-marked-formed", action: "kill", hit: at(1)},
	{name: "store/snapshot-written", note: "catalog", action: "kill", hit: at(1)},
	{name: "store/snapshot-recorded", note: "catalog", action: "kill", hit: at(1)},
	{name: "cluster/payload-staged", action: "kill", hit: at(1), padding: 300},
	{name: "cluster/before-forward", action: "kill", hit: spread(60, 37), forwards: true},
	{name: "cluster/forwarded-before-reply", action: "kill", hit: spread(60, 41), forwards: true},
	{name: "shard/proposed", action: "kill", hit: spread(60, 37)},
	{name: "store/logs-write", action: "error", hit: spread(150, 83)},
	{name: "store/logs-durable", action: "kill", hit: spread(200, 71)},
	{name: "shard/applied-before-reply", action: "kill", hit: spread(60, 41), short: true},
	{name: "cluster/outbox-before-acknowledge", action: "kill", hit: spread(3, 1)},
	{name: "cluster/mode-before-acknowledge", note: "sealing", action: "kill", hit: at(1)},
	{name: "cluster/mode-before-acknowledge", note: "later", action: "kill", hit: at(2)},
	{name: "cluster/verdict-before-propose", action: "kill", hit: spread(2, 5), short: true},
	{name: "cluster/joint-before-propose", action: "kill", hit: at(1), node: proposer},
	{name: "cluster/deadline-before-propose", note: "timeouts", action: "kill", hit: at(1), timed: true},
	{name: "cluster/deadline-before-propose", note: "later", action: "kill", hit: at(2), timed: true},
	{name: "diskstate/checkpoint-written", action: "kill", hit: at(1), bulk: true},
	{name: "store/snapshot-written", note: "shard", action: "kill", hit: at(2), bulk: true},
	{name: "store/snapshot-recorded", note: "shard", action: "kill", hit: at(2), bulk: true},
}

// failpointBinary builds a spex that has failpoints, and can break its promises. It builds only once, at the first call.
var failpointBinary = sync.OnceValues(func() (string, error) {
	return launch.Program(context.Background(), os.Getenv("SPEX_E2E_FAILPOINTS"), filepath.Join(filepath.Dir(binary), "spex-failpoints"), testTags)
})

// TestFailpoint kills a node in each window, starts it again without failpoints, and checks the
// promises of the cluster.
func TestFailpoint(t *testing.T) {
	t.Parallel()
	n := roundsOr(t, 1)
	for _, w := range windows {
		title := w.name
		if w.note != "" {
			title += " (" + w.note + ")"
		}
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			if !w.short {
				skipIfShort(t)
			}
			for round := range n {
				if w.timed {
					w.timedRound(t, round)
				} else {
					w.round(t, round)
				}
			}
		})
	}
}

// TestEveryFailpointHasAWindow: some test uses every failpoint of the code.
func TestEveryFailpointHasAWindow(t *testing.T) {
	armed := map[string]bool{rebuildWindow: true, applyingWindow: true}
	for _, w := range windows {
		armed[w.name] = true
	}
	for _, w := range moveWindows {
		armed[w.name] = true
	}
	for _, w := range handOverWindows {
		armed[w.name] = true
	}
	for _, w := range joinWindows {
		armed[w.name] = true
	}
	for _, w := range installWindows {
		armed[w.name] = true
	}
	for _, stage := range splitStages() {
		armed[stage] = true
	}
	for _, p := range failpoint.Points() {
		if !armed[p.Name] {
			t.Errorf("no test has a window for the failpoint %s", p.Name)
		}
	}
}

// victim is a node that must die in a window.
type victim struct {
	*node
	window  window
	markers string
	// diaries, if set, must be in pieces on the disk of the dead node.
	diaries *diaries
}

// arm chooses a node, and gives it the failpoint for its next start.
func (w window) arm(t *testing.T, s *servers, round int) *victim {
	t.Helper()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	index := round % len(s.nodes)
	if w.node != nil {
		index = w.node(round)
	}
	v := &victim{node: s.nodes[index], window: w, markers: filepath.Join(s.dir, "markers")}
	if err := os.Mkdir(v.markers, 0o755); err != nil {
		t.Fatal(err)
	}
	entry := fmt.Sprintf("%s=%s@%d", w.name, w.action, w.hit(round))
	v.binary, v.env = path, []string{failpoint.EnvPoints + "=" + entry, failpoint.EnvDir + "=" + v.markers}
	t.Logf("round %d: %s dies at %s", round, v.name, entry)
	return v
}

// checkDeath checks that the node ended in the window, and for no other reason.
func (v *victim) checkDeath(t *testing.T) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(v.markers, failpoint.MarkerFile(v.window.name)))
	if want := fmt.Sprintf(" pid %d\n", v.Pid()); err != nil || !strings.HasSuffix(string(text), want) {
		t.Fatalf("%s ended (%v), but not in the window: marker %q, %v, want %q", v.name, v.Err(), text, err, want)
	}
	status := v.State().Sys().(syscall.WaitStatus)
	switch {
	case v.window.action == "kill" && (!status.Signaled() || status.Signal() != syscall.SIGKILL):
		t.Fatalf("%s ended with %v, want SIGKILL", v.name, v.Err())
	case v.window.action == "error" && status.ExitStatus() != 3:
		t.Fatalf("%s ended with %v, want exit status 3", v.name, v.Err())
	}
}

// revive checks how the node ended, and starts it without failpoints.
func (v *victim) revive(t *testing.T, s *servers) {
	t.Helper()
	v.checkDeath(t)
	if v.diaries != nil {
		wantInPieces(t, v.diaries.Set, v.dir, longlived.Count)
	}
	v.binary, v.env = "", nil
	s.start(v.node)
}

// refuseCalls keeps a client from its streams to the leaders. It then calls the nodes in turn, which forward the steps.
func refuseCalls(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if desc.ClientStreams {
		return nil, grpcstatus.Error(codes.Unimplemented, "no streams of calls in this test")
	}
	return open(ctx, desc, conn, method, opts...)
}

// round forms a cluster in which one node dies in the window, either during the forming or under
// load. It checks everything after the node has returned.
func (w window) round(t *testing.T, round int) {
	shards := "3"
	if w.bulk {
		shards = "1"
	}
	s := newServers(t, 3, "--shards", shards)
	v := w.arm(t, s, round)
	for _, nd := range s.nodes {
		s.start(nd)
	}
	died := v.awaitForming(t, s)
	applyText(t, s, walkSpec(w.padding))
	var options []grpc.DialOption
	if w.forwards {
		options = append(options, grpc.WithChainStreamInterceptor(refuseCalls))
	}
	if w.bulk {
		v.diaries = startDiaries(t, s.dial())
	}
	load := startWalkers(s.dial(options...), 6, runSeed+uint64(round))
	defer load.stop()
	if w.bulk {
		v.fillLog(t, s)
	}
	inForming := died
	if !died {
		died = v.awaitDeath(t, s, load, 400)
	} else {
		load.await(t, 400, 30*time.Second)
	}
	seal := s.startSpex(sealWalk...)
	if !died && !v.awaitDeath(t, s, load, 4000) {
		t.Fatalf("%s did not reach the failpoint in the whole round", v.name)
	}
	if !inForming {
		s.awaitReady(v.node, 30*time.Second)
	}
	if r := seal.wait(); r.code != 0 {
		// The answer may be lost with the node. The documentation says to repeat the command.
		t.Logf("seal: exit status %d: %s", r.code, r.stderr)
		s.spex(sealWalk...)
	}
	load.await(t, 400, 30*time.Second)
	load.end(t)
	load.check(t)
	if w.bulk {
		v.diaries.end()
		v.diaries.Check(t, load.c)
	}
	s.checkOneCluster(t)
	s.awaitAgreement(30 * time.Second)
	if !t.Failed() {
		s.cleanup()
	}
}

// awaitForming waits until all nodes serve. If the victim dies before that, it starts the victim
// again.
func (v *victim) awaitForming(t *testing.T, s *servers) (died bool) {
	t.Helper()
	select {
	case <-v.Done():
		v.revive(t, s)
		died = true
	case line := <-v.ready:
		v.ready <- line // for awaitReady
	case <-time.After(60 * time.Second):
		t.Fatalf("%s is neither ready nor dead", v.name)
	}
	for _, nd := range s.nodes {
		if nd == v.node && !died {
			select {
			case <-v.Done(): // the node became ready, and then died
				v.revive(t, s)
				died = true
			case <-v.ready:
				continue
			}
		}
		s.awaitReady(nd, 60*time.Second)
	}
	return died
}

// awaitDeath waits until the load has made the node die, and starts it again. It returns false if
// the node survives this many acknowledged steps.
func (v *victim) awaitDeath(t *testing.T, s *servers, load *walkers, steps int64) bool {
	t.Helper()
	var stored progress
	goal := load.steps.Load() + steps
	for load.steps.Load() < goal && !stored.stalled(load.steps.Load(), time.Minute) {
		select {
		case <-v.Done():
			// The other nodes must continue to serve.
			load.await(t, 200, 30*time.Second)
			v.revive(t, s)
			return true
		case <-time.After(10 * time.Millisecond):
		}
	}
	return false
}

// fillLog writes instances with the largest possible metadata, until the log of the only shard is
// long enough for a snapshot.
func (v *victim) fillLog(t *testing.T, s *servers) {
	t.Helper()
	applyText(t, s, strings.Replace(walkSpec(0), "name: walk", "name: bulk", 1))
	c := s.dial()
	const writers, limit = 16, 12_000 // 12,000 * 8 KiB is 1.5 times of what is needed
	meta := map[string]string{"data": strings.Repeat("x", 8000)}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var work sync.WaitGroup
	failed := make(chan error, writers)
	for i := range writers {
		work.Go(func() {
			for k := range limit / writers {
				select {
				case <-v.Done():
					return
				default:
				}
				if _, err := c.Init(ctx, "bulk", fmt.Sprintf("bulk-%d-%d", i, k), client.WithMeta(meta)); err != nil {
					failed <- err
					return
				}
			}
		})
	}
	work.Wait()
	select {
	case err := <-failed:
		t.Fatalf("fill the log: %v", err)
	default:
	}
}

// clusterIDs matches every cluster id in a log or a file of a node.
var clusterIDs = regexp.MustCompile(`cluster_id"?\s*[:=]\s*"?([0-9a-f]{8}-[0-9a-f-]{27})`)

// checkOneCluster checks that every node knows only one cluster, and that all shards have their
// replicas.
func (s *servers) checkOneCluster(t *testing.T) {
	t.Helper()
	seen := map[string]string{}
	for _, nd := range s.nodes {
		for _, file := range []string{filepath.Join(s.dir, nd.name+".log"), filepath.Join(nd.dir, "node.json"), filepath.Join(nd.dir, "pledge.json")} {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			found := clusterIDs.FindAllStringSubmatch(string(text), -1)
			if len(found) == 0 {
				t.Errorf("%s names no cluster id", file)
			}
			for _, m := range found {
				seen[m[1]] = file
			}
		}
	}
	if len(seen) != 1 {
		t.Errorf("there is more than one cluster id: %v", seen)
	}
	for _, sh := range s.status().Shards {
		if len(sh.Replicas) != len(s.nodes) {
			t.Errorf("shard %d has %d replicas, want %d", sh.ID, len(sh.Replicas), len(s.nodes))
		}
	}
}
