//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
)

// releasedBinary is the environment variable with the program of the last release.
const releasedBinary = "SPEX_E2E_RELEASED"

// releasedProgram returns the program of the last release, or skips the test.
func releasedProgram(t *testing.T) string {
	t.Helper()
	program := os.Getenv(releasedBinary)
	if program == "" {
		t.Skipf("NOT RUN: %s does not name the program of the last release", releasedBinary)
	}
	return program
}

// holdUpgrades lets an upgrade wait for 'spex cluster upgrade --finish'.
const holdUpgrades = "SPEX_HOLD_UPGRADES=true"

// startRelease starts all nodes with the program of a release, and waits until they are ready. They keep env when they are upgraded.
func (s *servers) startRelease(program string, env ...string) {
	s.t.Helper()
	for _, nd := range s.nodes {
		nd.binary = program
		nd.env = env
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
}

// replaceProgram stops a node, and starts it with another program.
func (s *servers) replaceProgram(nd *node, program string) {
	s.t.Helper()
	if code := s.terminate(nd, 30*time.Second); code != 0 {
		s.t.Errorf("node %s ended with status %d", nd.name, code)
	}
	if s.betweenPrograms != nil {
		s.betweenPrograms(nd)
	}
	nd.binary = program
	s.start(nd)
	s.awaitReady(nd, time.Minute)
}

// featureLevel returns the level that the cluster has taken.
func (s *servers) featureLevel() uint32 {
	s.t.Helper()
	return decode[struct {
		Level uint32 `json:"feature_level"`
	}](s.t, s.spex("cluster", "status", "-o", "json")).Level
}

// TestRollingUpgrade upgrades the nodes of a cluster one after another, during drills.
// Nodes of both releases work together in between, in every share, and clients of both reach both. As the
// servers hold the upgrade, a node can go back to the last release until somebody finishes it.
// The replicas agree in every mixture, and steps keep their verdicts. Then the cluster splits its shards,
// under a drill of the last release. All the while ingest follows a log: first that of the release, and last that of this build.
// Long instances stay whole. With -short, the rollback has no drills.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	old, drills := releasedProgram(t), true
	s := newServers(t, 3, "--shards", "4")
	s.startRelease(old, holdUpgrades)
	// A release that has the feature level of this build leaves nothing to hold or to finish.
	sameLevel := s.featureLevel() == feature.Newest
	permits := startPermits(s)
	tanks := startTanks(s, old)
	diaries := startOldDiaries(s)
	underSteps := func(disturb func()) {
		stop := diaries.busy.KeepStepping(t, diaries.c)
		defer stop()
		tanks.during(disturb)
	}
	underLoad := func(disturb func()) {
		stop := permits.load()
		defer stop()
		underSteps(disturb)
	}
	restart := func(nd *node, program string) {
		t.Helper()
		if drills {
			restartUnderDrill(s, nd, program, underLoad)
		} else {
			underLoad(func() { s.replaceProgram(nd, program) })
		}
		diaries.busy.Check(t, diaries.c)
		s.awaitAgreement(time.Minute)
		diaries.checkReplicas(nd)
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
		restart(s.nodes[stage], binary)
	}
	type upgrade struct {
		Finished bool `json:"finished"`
		Changed  bool `json:"changed"`
	}
	if got := decode[upgrade](t, s.spex("cluster", "upgrade", "-o", "json")); got.Finished != sameLevel {
		t.Errorf("before anybody finishes the upgrade: %+v, want Finished %v", got, sameLevel)
	}
	checkBackupForARollback(s, old)
	drills = !testing.Short()
	restart(s.nodes[0], old)
	if !sameLevel {
		if r := s.startSpex("cluster", "upgrade", "--finish", "--addr", s.nodes[1].client).wait(); r.code == 0 || !strings.Contains(r.stderr, s.nodes[0].name) {
			t.Errorf("an upgrade ends although a node runs the old release: %s%s", r.stdout, r.stderr)
		}
		if r := s.startSpex("cluster", "upgrade", "--finish", "--addr", s.nodes[0].client).wait(); r.code == 0 {
			t.Errorf("asked of the node with the old release, an upgrade seems to end: %s%s", r.stdout, r.stderr)
		}
	}
	restart(s.nodes[0], binary)
	c := s.dial()
	underLoad(func() {
		if got := decode[upgrade](t, s.spex("cluster", "upgrade", "--finish", "-o", "json")); !got.Finished || got.Changed == sameLevel {
			t.Errorf("the finished upgrade: %+v", got)
		}
	})
	tanks.upgradeIngest(func() {})
	permits.checkStored()
	permits.checkUpgraded()
	applyText(t, s, walletSpec)
	wallets := &wallets{t: t}
	for range 12 {
		wallets.fill(c)
	}
	splitUnder(s, old, underSteps)
	permits.checkStored()
	s.awaitAgreement(time.Minute)
	// A node that reads the entries of both levels again arrives at the same state.
	s.kill(s.nodes[1])
	s.start(s.nodes[1])
	s.awaitReady(s.nodes[1], time.Minute)
	wallets.check(c)
	tanks.check()
	s.awaitAgreement(time.Minute)
	diaries.finish(s.nodes[1])
	if halts := s.halts(); halts > 0 { // the upgrade of a node may end its halt unnoticed
		t.Errorf("replicas have halted %d times", halts)
	}
}

// checkBackupForARollback: until the upgrade is finished, the last release can still verify what new servers send.
func checkBackupForARollback(s *servers, old string) {
	s.commands = old
	target := s.t.TempDir()
	s.spex("backup", "create", target)
	s.spex("backup", "verify", target)
	s.commands = ""
}
