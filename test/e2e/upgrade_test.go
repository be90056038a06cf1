//go:build e2e

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/drill"
	"github.com/spexio/spex/fsm"
)

// releasedBinaries is the environment variable with the programs of released versions, separated like
// a PATH.
const releasedBinaries = "SPEX_E2E_RELEASED"

// TestRollingUpgrade upgrades the nodes of a cluster one after another, during drills.
// Nodes of both releases work together in between, in every share, and clients of both reach both. As the
// servers hold the upgrade, a node can go back to the earlier release until somebody finishes it.
// The replicas agree in every mixture, and steps keep their verdicts. Then the cluster splits its shards,
// under a drill of the earlier release. With -short, only the last release has the drills during restarts.
func TestRollingUpgrade(t *testing.T) {
	released := filepath.SplitList(os.Getenv(releasedBinaries))
	if len(released) == 0 {
		t.Skipf("NOT RUN: %s names no program of a released version", releasedBinaries)
	}
	for i, old := range released {
		drills := !testing.Short() || i == len(released)-1
		t.Run(filepath.Base(old), func(t *testing.T) { upgradeFrom(t, old, drills) })
	}
}

// upgradeFrom upgrades a cluster of an earlier release. Without drills, only the permits are written during a restart.
func upgradeFrom(t *testing.T, old string, drills bool) {
	t.Setenv("SPEX_HOLD_UPGRADES", "true")
	s := newServers(t, 3, "--shards", "4")
	for _, nd := range s.nodes {
		nd.binary = old
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	// A release that has the feature level of this build leaves nothing to hold or to finish.
	sameLevel := decode[struct {
		Level uint32 `json:"feature_level"`
	}](t, s.spex("cluster", "status", "-o", "json")).Level == fsm.FeatureLevel
	permits := startPermits(s)
	replace := func(nd *node, program string) {
		t.Helper()
		if code := s.terminate(nd, 30*time.Second); code != 0 {
			t.Errorf("node %s ended with status %d", nd.name, code)
		}
		nd.binary = program
		s.start(nd)
		s.awaitReady(nd, time.Minute)
	}
	// underDrill replaces the program of a node during a drill, and returns how many of its writes were acknowledged.
	underDrill := func(nd *node, program string, duration time.Duration) int {
		t.Helper()
		over := time.After(duration)
		history := filepath.Join(s.dir, "history.json")
		running := s.startSpex("drill", "--duration", duration.String(), "--groups", "2", "--history", history, "-o", "json")
		stop := permits.load()
		defer stop()
		wait(time.Second) // the restart must fall into the drill
		replace(nd, program)
		<-over
		stop() // the drill ends by comparing the replicas, which under load may never be at one index
		r := running.wait()
		if r.code != 0 {
			t.Fatalf("a drill during the restart of %s: exit status %d\n%s%s", nd.name, r.code, r.stdout, r.stderr)
		}
		report := decode[drillReport](t, r.stdout)
		if !report.OK {
			t.Errorf("a drill during the restart of %s: %+v", nd.name, report)
		}
		if failed := unanswered(t, history, nd.client); len(failed) > 0 {
			t.Errorf("calls got no response during the restart of %s: %q", nd.name, failed)
		}
		s.awaitAgreement(time.Minute)
		return report.Counts.Acknowledged
	}
	restart := func(nd *node, program string) {
		t.Helper()
		if !drills {
			stop := permits.load()
			defer stop()
			replace(nd, program)
			stop()
			permits.round() // in the new mixture
			s.awaitAgreement(time.Minute)
			return
		}
		// On a busy machine a drill may prove too little. Then the node goes back, and restarts during a longer one.
		before := nd.binary
		for duration := 6 * time.Second; ; duration *= 2 {
			acknowledged := underDrill(nd, program, duration)
			if acknowledged >= 100 {
				return
			}
			if duration > 20*time.Second {
				t.Fatalf("a drill of %s during the restart of %s has only %d acknowledged writes", duration, nd.name, acknowledged)
			}
			t.Logf("a drill of %s has only %d acknowledged writes, so %s restarts again", duration, acknowledged, nd.name)
			replace(nd, before)
		}
	}
	for stage := 0; ; stage++ {
		// A program of the old release works with every mixture of nodes.
		r := startCommand(t, old, os.Environ(), "bench", "--addr", s.nodes[stage%3].client, "--duration", "1s", "--instances", "50").wait()
		if r.code != 0 {
			t.Errorf("the released spex bench, with %d new nodes: %s%s", stage, r.stdout, r.stderr)
		}
		if stage == len(s.nodes) {
			break
		}
		restart(s.nodes[stage], "")
	}
	type upgrade struct {
		Finished bool `json:"finished"`
		Changed  bool `json:"changed"`
	}
	if got := decode[upgrade](t, s.spex("cluster", "upgrade", "-o", "json")); got.Finished != sameLevel {
		t.Errorf("before anybody finishes the upgrade: %+v, want Finished %v", got, sameLevel)
	}
	restart(s.nodes[0], old)
	if sameLevel {
		s.awaitAgreement(time.Minute)
		return
	}
	if r := s.startSpex("cluster", "upgrade", "--finish", "--addr", s.nodes[1].client).wait(); r.code == 0 || !strings.Contains(r.stderr, s.nodes[0].name) {
		t.Errorf("an upgrade ends although a node runs the old release: %s%s", r.stdout, r.stderr)
	}
	if r := s.startSpex("cluster", "upgrade", "--finish", "--addr", s.nodes[0].client).wait(); r.code == 0 {
		t.Errorf("asked of the node with the old release, an upgrade seems to end: %s%s", r.stdout, r.stderr)
	}
	restart(s.nodes[0], "")
	c := s.dial()
	if _, err := c.ApplyYAML(t.Context(), "wallet.yaml", []byte(walletSpec)); errors.Is(err, client.ErrFeatureLevel) != (permits.level < fsm.LevelRules) {
		t.Errorf("rules before the upgrade from level %d is finished: %v", permits.level, err)
	}
	stop := permits.load()
	defer stop()
	wait(time.Second) // the feature level must rise under load
	if got := decode[upgrade](t, s.spex("cluster", "upgrade", "--finish", "-o", "json")); !got.Finished || !got.Changed {
		t.Errorf("finished: %+v", got)
	}
	wait(time.Second)
	stop()
	permits.checkStored()
	permits.checkUpgraded()
	applyText(t, s, walletSpec)
	wallets := &wallets{t: t}
	for range 12 {
		wallets.fill(c)
	}
	splitUnder(s, old, permits.level)
	permits.checkStored()
	s.awaitAgreement(time.Minute)
	// A node that reads the entries of both levels again arrives at the same state.
	s.kill(s.nodes[1])
	s.start(s.nodes[1])
	s.awaitReady(s.nodes[1], time.Minute)
	wallets.check(c)
	s.awaitAgreement(time.Minute)
}

// unanswered returns the errors of the writes in the history of a drill to which no shard has responded. A write that its shard
// refuses has an unknown outcome too if the restart cut off an earlier attempt. The drill then checks both possibilities.
// A client that is pinned to the restarted address has no node to ask, for as long as the restart takes.
func unanswered(t *testing.T, file, restarted string) (errs []string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	refusal := regexp.MustCompile(`INSTANCE_IDENTIFIER_(ALREADY_IN_USE|NOT_FOUND)|SEQUENCE_MISMATCH|REQUEST_ID_REUSED`)
	h := decode[drill.History](t, string(text))
	if len(h.Operations) == 0 {
		t.Fatalf("%s has no operations", file)
	}
	for _, o := range slices.Concat(h.Operations, h.Probes) {
		if o.PinnedTo == restarted {
			continue
		}
		if o.Outcome == drill.Unknown && !refusal.MatchString(o.Error) {
			errs = append(errs, o.Error)
		}
	}
	return errs
}

// splitUnder splits shards while a program of an earlier release, with that feature level, writes and reads. None of its
// calls fails.
func splitUnder(s *servers, old string, level uint32) {
	t := s.t
	// Otherwise the leaders are spread anew after a split, which may leave the outcome of a write unknown.
	s.spex("cluster", "pause")
	defer s.spex("cluster", "resume")
	running := startCommand(t, old, os.Environ(), "drill", "--addr", strings.Join(s.addresses(), ","), "--namespace", "earlier", "--duration", "5s", "--groups", "4", "--keep", "-o", "json")
	earlier, err := client.Dial(t.Context(), client.Options{Addresses: s.addresses(), Namespace: "earlier"})
	if err != nil {
		t.Fatal(err)
	}
	defer earlier.Close()
	shardsInUse := func() (highest uint32) {
		for in := range earlier.List(t.Context(), client.ListFilter{}) {
			highest = max(highest, in.GetShard())
		}
		return highest
	}
	for n := 0; shardsInUse() == 0 && n < 600; n++ {
		wait(50 * time.Millisecond)
	}
	s.spex("cluster", "shards", "7", "--wait")
	r := running.wait()
	if r.code != 0 && r.code != 1 {
		t.Fatalf("the released drill during splits: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](t, r.stdout)
	for _, v := range report.Violations {
		// The drill of 2ceab11 expects that a retry with another event time is refused, which later releases accept.
		if level >= 3 || v.Check != drill.CheckReuse {
			t.Fatalf("the released drill during splits has found a violation: %s", r.stdout)
		}
	}
	if report.Counts.Acknowledged < 100 || report.Counts.Unknown > 0 || shardsInUse() <= 4 {
		t.Errorf("the released drill during splits: %+v; the highest shard with its instances is %d", report, shardsInUse())
	}
}
