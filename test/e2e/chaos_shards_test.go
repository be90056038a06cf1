//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/testkit/longlived"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// askForShards has the cluster begin to split more shards.
func (r *round) askForShards(more int) {
	r.a.t.Helper()
	r.shards += more
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	if _, err := r.a.admin.SetShards(ctx, uint32(r.shards), false); err != nil {
		r.a.t.Fatalf("ask for %d shards: %v", r.shards, err)
	}
	r.note("asked for %d shards", r.shards)
}

// awaitShards waits until all shards that were asked for acknowledge writes.
func (r *round) awaitShards() {
	r.a.t.Helper()
	r.probe.cover(r.shards)
	r.note("%d shards serve", r.shards)
}

// checkCounts checks the sums over all shards against a list of all instances: the status has each instance once, and
// the model of the probes each of their steps.
func (r *round) checkCounts(ctx context.Context) {
	t := r.a.t
	t.Helper()
	listed := map[string]bool{}
	var steps, counted, held uint64
	for in, err := range r.a.admin.List(ctx, client.ListFilter{PageSize: client.MaxPage}) {
		if err != nil || listed[in.GetId()] {
			t.Fatalf("the list fails, or has an instance twice: %v, %v", err, in)
		}
		if listed[in.GetId()] = true; in.GetSpec() == "probe" {
			steps += in.GetSeq()
		}
	}
	for _, sh := range r.a.clusterStatus().GetShards() {
		held += sh.GetInstances()
	}
	model, err := r.a.admin.ReadModel(ctx, &spexv1.GetModelRequest{Spec: "probe"})
	if err != nil || len(model.GetFailures()) > 0 {
		t.Fatalf("read the model of the probes: %v, %v", err, model.GetFailures())
	}
	for _, a := range model.GetActivity() {
		counted += a.GetCount()
	}
	if held != uint64(len(listed)) || counted != steps {
		t.Errorf("the status has %d of %d instances, and the model %d of %d steps", held, len(listed), counted, steps)
	}
}

// splitStages returns the failpoints between the stages of a split.
func splitStages() (stages []string) {
	for _, p := range failpoint.Points() {
		if strings.Contains(p.Name, "/split-") {
			stages = append(stages, p.Name)
		}
	}
	return stages
}

// splitting is a round whose nodes have a failpoint at each stage of a split.
type splitting struct {
	*round
	// action is what the failpoints do, and left has the stages at which no node has suffered yet.
	action string
	left   map[string]bool
	// diedWithPieces is set once a node has died at a stage with all long instances in pieces on its disk.
	diedWithPieces bool
}

// TestFailpointSplitting splits shards under the checked workload, with deadlines and a watch. At each stage of a split a
// node dies, or is cut off; or it misses the split altogether.
func TestFailpointSplitting(t *testing.T) {
	t.Run("kill", func(t *testing.T) {
		if inNetwork(t, failpointBinary) {
			s := startSplitting(t, "kill@1", splitStages())
			s.throughAllStages(s.reviveDead)
			s.rearm()
			// On a busy machine, all deadlines can pass during the first kills, before the shard divides.
			for again := 0; again < 3 && !s.timers.awaitMoved(); again++ {
				for _, stage := range splitStages() {
					s.left[stage] = true
				}
				s.rearm()
				s.throughAllStages(s.reviveDead)
				s.rearm()
			}
			s.finish()
			if !s.diedWithPieces {
				t.Error("no node had pieces on its disk when it died")
			}
		}
	})
	t.Run("cut-off", func(t *testing.T) {
		if skipIfShort(t); inNetwork(t, failpointBinary) {
			s := startSplitting(t, fmt.Sprintf("sleep:%s@1", stageStall), splitStages())
			s.throughAllStages(s.cutOffStalled)
			s.finish()
		}
	})
	t.Run("asleep", func(t *testing.T) {
		if skipIfShort(t); inNetwork(t, failpointBinary) {
			s := startSplitting(t, fmt.Sprintf("sleep:%s@1", stageStall), []string{stageBeforePropose, stageApplied})
			s.sleepThroughSplit()
			s.finish()
		}
	})
}

func startSplitting(t *testing.T, action string, stages []string) *splitting {
	r := &round{seed: *chaosSeed, rng: rand.New(rand.NewPCG(*chaosSeed, 4)), begin: time.Now(), shards: 1, copies: 3}
	s := &splitting{round: r, action: action, left: map[string]bool{}}
	for _, stage := range stages {
		s.left[stage] = true
	}
	r.a = prepareArena(t, 3, "--shards", "1")
	for _, nd := range r.a.nodes {
		s.arm(nd)
	}
	r.a.revive()
	r.a.admitCallers()
	applyText(t, r.a.servers, chaosSpec)
	r.diaries = startDiaries(t, r.a.connect(r.a.nodes...))
	r.probe = startProbes(r.a, "probe", 1)
	r.load = startChaosLoad(r.a, r.seed)
	r.timers = startTimers(r.a)
	r.ready = watchReadiness(r.a, r.probe)
	r.timers.add(t, 20)
	r.timers.keepAdding()
	return s
}

func (s *splitting) markers(nd *node) string { return filepath.Join(s.a.dir, "markers-"+nd.name) }

// arm gives a node the stages that are left, for its next start.
func (s *splitting) arm(nd *node) {
	path, err := failpointBinary()
	if err == nil {
		err = os.MkdirAll(s.markers(nd), 0o755)
	}
	if err != nil {
		s.a.t.Fatal(err)
	}
	var entries []string
	for stage := range s.left {
		entries = append(entries, stage+"="+s.action)
	}
	nd.binary, nd.env = path, []string{failpoint.EnvPoints + "=" + strings.Join(entries, ";"), failpoint.EnvDir + "=" + s.markers(nd)}
}

// reached returns when the last process of a node reached a stage, and whether it has.
func (s *splitting) reached(nd *node, stage string) (time.Time, bool) {
	marker := filepath.Join(s.markers(nd), failpoint.MarkerFile(stage))
	text, _ := os.ReadFile(marker)
	info, err := os.Stat(marker)
	if err != nil || !strings.HasSuffix(string(text), fmt.Sprintf(" pid %d\n", nd.Pid())) {
		return time.Time{}, false
	}
	return info.ModTime(), true
}

// throughAllStages splits until a node has suffered at each stage. One split is usually enough, since it goes on with
// the next stage after each fault. tend makes or ends the faults of one node.
func (s *splitting) throughAllStages(tend func(*node)) {
	t := s.a.t
	for tries := 0; len(s.left) > 0; tries++ {
		if tries == 3 {
			t.Fatalf("no node has suffered at %v", slices.Sorted(maps.Keys(s.left)))
		}
		if tries > 0 {
			s.rearm() // a stage may have passed during the fault at another, and would again
		}
		s.shards++
		split := s.a.startSpex("cluster", "shards", fmt.Sprint(s.shards), "--wait", "--within", "2m")
		done := make(chan result, 1)
		go func() { done <- split.wait() }()
		for len(done) == 0 || slices.ContainsFunc(s.a.nodes, func(nd *node) bool { return !nd.Running() }) {
			for _, nd := range s.a.nodes {
				tend(nd)
			}
			wait(10 * time.Millisecond)
		}
		if end := <-done; end.code != 0 {
			t.Fatalf("spex cluster shards %d: exit status %d\n%s%s", s.shards, end.code, end.stdout, end.stderr)
		}
	}
}

// rearm starts the nodes again with the stages that are left. They may reach these before they are ready, while they catch up.
func (s *splitting) rearm() {
	for _, nd := range s.a.nodes {
		nd.Kill()
		s.arm(nd)
	}
	for _, nd := range s.a.nodes {
		s.a.address(nd)
		s.a.start(nd)
	}
	waitUntil(s.a.t, "the nodes to be ready", 90*time.Second, func() bool {
		for _, nd := range s.a.nodes {
			s.reviveDead(nd)
		}
		return !slices.ContainsFunc(s.a.nodes, func(nd *node) bool { return len(nd.ready) == 0 })
	})
}

// reviveDead starts a node again that has died at a stage.
func (s *splitting) reviveDead(nd *node) {
	if nd.Running() {
		return
	}
	stages := slices.DeleteFunc(splitStages(), func(stage string) bool { _, hit := s.reached(nd, stage); return !hit })
	if len(stages) == 0 {
		s.a.t.Fatalf("%s ended, but at no stage of a split: %v", nd.name, nd.Err())
	}
	for _, stage := range stages {
		(&victim{node: nd, window: window{name: stage, action: "kill"}, markers: s.markers(nd)}).checkDeath(s.a.t)
		s.note("%s died at %s", nd.name, stage)
		delete(s.left, stage)
	}
	if !s.diedWithPieces {
		s.diedWithPieces = s.diaries.InPieces(s.a.t, nd.dir) == longlived.Count
	}
	s.arm(nd)
	s.a.start(nd)
}

// stageStall is how long a node stands still at a stage, to be cut off there. The others elect a leader in that time.
const stageStall = 1500 * time.Millisecond

// cutOffStalled cuts a node off that stands still at a stage, until it has gone on alone.
func (s *splitting) cutOffStalled(nd *node) {
	for stage := range s.left {
		since, hit := s.reached(nd, stage)
		if !hit || time.Since(since) > stageStall {
			continue
		}
		heal := s.applyCuts(cutsBetween(s.a.at(nd), s.a.at(s.a.without(nd)...), "")...)
		if time.Since(since) < stageStall {
			s.note("%s is cut off at %s", nd.name, stage)
			delete(s.left, stage)
		}
		wait(stageStall + stageStall/5 - time.Since(since))
		heal()
	}
}

const stageApplied = "cluster/split-applied"

const stageBeforePropose = "cluster/split-before-propose"

// sleepThroughSplit has a node miss a split that has begun, and the log entries about it: it gets parent and child as copies.
func (s *splitting) sleepThroughSplit() {
	t, sleeper := s.a.t, s.leader()
	s.askForShards(1)
	for deadline := time.Now().Add(recovery); ; wait(10 * time.Millisecond) {
		if _, hit := s.reached(sleeper, stageBeforePropose); hit {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the leader %s has not reached %s", sleeper.name, stageBeforePropose)
		}
	}
	wake := s.killNodes(sleeper)
	s.awaitShards()
	s.cutLogs(1)
	wake()
	s.note("%s is back", sleeper.name)
	// The shards now depend on the replicas that it has got.
	wake = s.killNodes(s.a.without(sleeper)[0])
	s.probe.await(t, time.Now(), recovery, "the node that missed the split is needed for a majority")
	wake()
	if _, replayed := s.reached(sleeper, stageApplied); replayed {
		t.Errorf("%s has applied a split, and so needed no copy", sleeper.name)
	}
	if _, applied := s.reached(s.a.without(sleeper)[1], stageApplied); !applied {
		t.Errorf("a node that was awake has not reached %s", stageApplied)
	}
}

// finish makes all checks of a round, and those that show that the splits happened in the middle of the work.
func (s *splitting) finish() {
	t := s.a.t
	s.awaitShards()
	s.probe.await(t, time.Now(), recovery, "the splits are done")
	s.timers.stopAdding()
	awaitCount(t, "the acknowledged writes", 100, recovery, s.load.w.Acknowledged)
	s.load.end()
	s.ready.awaitEnough()
	s.probe.end()
	v := s.check()
	s.note("%+v; %d deadlines passed in another shard than they were set in", v.Counts, s.timers.moved)
	if v.Counts.Acknowledged < 100 || s.timers.moved == 0 {
		t.Error("the round did too little to say anything")
	}
}
