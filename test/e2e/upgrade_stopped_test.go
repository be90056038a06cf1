//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/longlived"
	"github.com/spexio/spex/internal/wire/protocol"
)

// earlierBinaries is the environment variable with programs from before the last release, separated like a PATH. They write the data
// that this build must open.
const earlierBinaries = "SPEX_E2E_EARLIER"

// earlierProgram returns the program that '.ci/compatible program' has built of a commit, or skips the test.
func earlierProgram(t *testing.T, commit string) string {
	t.Helper()
	for _, program := range filepath.SplitList(os.Getenv(earlierBinaries)) {
		if strings.HasSuffix(program, commit) {
			return program
		}
	}
	t.Skipf("NOT RUN: %s does not name the program of %s", earlierBinaries, commit)
	return ""
}

// storingPrograms returns the earlier programs, if there are any, and that of the last release.
func storingPrograms(t *testing.T) []string {
	t.Helper()
	return append(filepath.SplitList(os.Getenv(earlierBinaries)), releasedProgram(t))
}

// upgradeOnlyNode starts this build on the data of a cluster of one, and waits until the upgrade is finished.
func (s *servers) upgradeOnlyNode() {
	s.t.Helper()
	s.commands = ""
	s.replaceProgram(s.nodes[0], binary)
	waitUntil(s.t, "the end of the upgrade", 2*time.Minute, func() bool { return s.featureLevel() == feature.Newest })
}

// TestReleasedClusterUpgradesWithAllNodesStopped: this build does not run beside v0.7.0, and its attempt does no harm. Once all nodes
// have stopped, a majority of their directories is enough to serve, although one of them has a log to replay.
func TestReleasedClusterUpgradesWithAllNodesStopped(t *testing.T) {
	t.Parallel()
	old := earlierProgram(t, "cc2fa10")
	s := newServers(t, 3, "--shards", "4")
	tried, killed, late := s.nodes[0], s.nodes[1], s.nodes[2]
	s.commands = old
	s.startRelease(old)
	applyText(t, s, "{name: parcel, model: specification, transitions: [[packed, send, sent], [sent, deliver, delivered]]}")
	want := map[string]string{} // the state of each instance
	write := func() {
		for range 10 {
			id := fmt.Sprint("parcel-", len(want))
			s.spex("instance", "init", "parcel", id)
			s.spex("instance", "transition", id, "send", "sent")
			want[id] = "sent"
		}
	}
	wantServed := func(level uint32) {
		t.Helper()
		got := map[string]string{}
		for in, err := range s.dial().List(t.Context(), client.ListFilter{}) {
			if err != nil {
				t.Fatal(err)
			}
			got[in.GetId()] = in.GetState()
		}
		if is := s.featureLevel(); is != level || !maps.Equal(got, want) {
			t.Fatalf("at level %d the cluster has %v, want level %d and %v", is, got, level, want)
		}
	}
	write()

	s.terminate(tried, time.Minute)
	s.wantRefusedStart(tried, "stop all nodes")
	tried.binary = old
	s.start(tried)
	s.awaitReady(tried, time.Minute)
	write()
	s.awaitAgreement(time.Minute)

	s.kill(killed)
	s.terminate(tried, time.Minute)
	s.terminate(late, time.Minute)
	s.commands = ""
	for _, nd := range s.nodes {
		nd.binary, nd.env = binary, []string{holdUpgrades}
	}
	s.start(tried)
	s.start(killed)
	s.awaitReady(tried, 2*time.Minute)
	s.awaitReady(killed, 2*time.Minute)
	wantServed(feature.Oldest)
	write()

	s.start(late)
	s.awaitReady(late, 2*time.Minute)
	s.awaitAgreement(time.Minute)
	wantServed(feature.Oldest)

	s.spex("cluster", "upgrade", "--finish")
	write()
	wantServed(feature.Newest)
	s.awaitAgreement(time.Minute)
	if halts := s.halts(); halts > 0 {
		t.Errorf("replicas have halted %d times", halts)
	}
}

// TestReleasedClusterKeepsItsHeldUpgrade: the last release holds its own upgrade from v0.7.0. This build must not finish that by its start.
func TestReleasedClusterKeepsItsHeldUpgrade(t *testing.T) {
	t.Parallel()
	old, last := earlierProgram(t, "cc2fa10"), releasedProgram(t)
	s := newServers(t, 3, "--shards", "1")
	s.commands = old
	s.startRelease(old)
	held := s.featureLevel()
	for _, nd := range s.nodes {
		nd.env = []string{holdUpgrades}
		s.replaceProgram(nd, last)
	}
	tried := s.nodes[2]
	s.terminate(tried, time.Minute)
	s.wantRefusedStart(tried, "spex cluster upgrade --finish")
	if level := s.featureLevel(); level != held {
		t.Fatalf("the level has changed from %d to %d", held, level)
	}

	s.commands = last
	s.spex("cluster", "upgrade", "--finish")
	s.start(tried)
	s.awaitReady(tried, 2*time.Minute)
	s.awaitAgreement(time.Minute)
}

// wantRefusedStart starts this build on a stopped node. It must end by itself with a failure, and print the words.
func (s *servers) wantRefusedStart(nd *node, words string) {
	s.t.Helper()
	nd.binary = binary
	s.start(nd)
	select {
	case <-nd.Done():
	case <-time.After(2 * time.Minute):
		s.t.Fatalf("%s still runs", nd.name)
	}
	log, err := os.ReadFile(filepath.Join(s.dir, nd.name+".log"))
	if err != nil {
		s.t.Fatal(err)
	}
	if code := nd.State().ExitCode(); code <= 0 || !strings.Contains(string(log), words) {
		s.t.Fatalf("%s ended with status %d, want a failure and a message with %q", nd.name, code, words)
	}
}

// TestReleasedLogCursors: ingest goes on from the state directory that a release has left, and from its positions in Spex.
func TestReleasedLogCursors(t *testing.T) {
	t.Parallel()
	for _, old := range storingPrograms(t) {
		t.Run(filepath.Base(old), func(t *testing.T) {
			s := newServers(t, 1, "--shards", "2")
			s.startRelease(old)
			tanks := startTanks(s, old)
			for range 4 {
				tanks.during(func() {})
			}
			tanks.upgradeIngest(s.upgradeOnlyNode)
			tanks.during(func() {})
			tanks.check()
		})
	}
}

// TestReleasedLongInstances: the long instances of a release stay whole. Before level 12 they had no pieces, and get them only with
// their next step.
func TestReleasedLongInstances(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for _, old := range storingPrograms(t) {
		t.Run(filepath.Base(old), func(t *testing.T) {
			s := newServers(t, 1, "--shards", "2")
			s.commands = old
			s.startRelease(old)
			// The early releases refuse a step that names its thread, but ignore a header that does.
			c, err := client.Dial(protocol.WithProcess(t.Context(), "test#1"), client.Options{Addresses: s.addresses(), Timeout: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			nd, hadPieces := s.nodes[0], s.featureLevel() >= 12
			diaries := longlived.Begin(t, c, longlived.Options{Name: "diary", Mark: "dear"})
			s.upgradeOnlyNode()
			if !hadPieces {
				s.betweenPrograms = func(nd *node) { wantInPieces(t, diaries, nd.dir, 0) }
				s.replaceProgram(nd, binary)
			}
			diaries.Step(t, c, 1)
			diaries.Check(t, c)
			s.terminate(nd, time.Minute)
			wantInPieces(t, diaries, nd.dir, longlived.Count)
		})
	}
}
