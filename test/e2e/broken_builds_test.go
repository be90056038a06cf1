//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/failpoint"
)

// testTags are the tags of all builds that are only for tests. Neither tag acts without its environment variable, and each
// other set of tags would compile most of Spex once more.
const testTags = "failpoints,spexbroken"

// breakCase is a broken promise, the faults under which it shows, and the checks that must find it.
type breakCase struct {
	what   failpoint.Break
	shards int
	faults func(*drillRun)
	// checks are the checks of package drill that must find the break, each of them.
	checks []string
	// short is set for the selection that runs with -short.
	short bool
}

// breakCases are the rows of the table in docs/contributing/testing.md#broken-on-purpose.
var breakCases = []breakCase{
	{failpoint.AckBeforeCommit, 2, func(r *drillRun) { r.killLeaders(2) }, []string{drill.CheckLost, drill.CheckLinearizable}, true},
	{failpoint.DedupeOff, 2, func(r *drillRun) { r.writes(600) }, []string{drill.CheckTwice, drill.CheckRetry, drill.CheckLinearizable}, false},
	{failpoint.MinIndexIgnored, 2, func(r *drillRun) { r.writes(600) }, []string{drill.CheckBack, drill.CheckIndex}, false},
	// Each shard splits once: at a second split, one that has stored instances of other slots may crash.
	{failpoint.OwnershipIgnored, 4, func(r *drillRun) { r.split(8) }, []string{drill.CheckLinearizable}, false},
	{failpoint.ReadsUnconfirmed, 1, func(r *drillRun) { r.pauseLeaders(3) }, []string{drill.CheckStale, drill.CheckLinearizable}, false},
	{failpoint.TailLost, 2, func(r *drillRun) { r.killAll(1) }, []string{drill.CheckLost, drill.CheckLinearizable}, false},
	{failpoint.VerdictTwice, 2, func(r *drillRun) { r.writes(600) }, []string{drill.CheckVerdictChanged}, false},
}

// TestBrokenBuildsAreCaught: when a build breaks a promise on purpose, the checks for that promise
// find it. -rounds repeats each case, in a new cluster.
func TestBrokenBuildsAreCaught(t *testing.T) {
	t.Parallel()
	for _, c := range breakCases {
		t.Run(string(c.what), func(t *testing.T) {
			t.Parallel()
			if !c.short {
				skipIfShort(t)
			}
			for range roundsOr(t, 1) {
				v := runDrill(t, string(c.what), c.shards, c.faults)
				t.Logf("%s is seen by %v (%d violations in %d operations)", c.what, v.Broken(), len(v.Violations), v.Counts.Operations)
				for _, want := range c.checks {
					if !slices.Contains(v.Broken(), want) {
						t.Errorf("the check %s found nothing", want)
					}
				}
				if t.Failed() {
					return
				}
			}
		})
	}
}

// TestALogThatIsCutTooEarlyIsCaught: a build that cuts its log before the checkpoint is durable loses instances in a kill.
// The server notices that, so the drill never gets a wrong answer. The same build without the break has all instances.
func TestALogThatIsCutTooEarlyIsCaught(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	const instances = 1200 // of 8 kB: enough log for a snapshot, and too few for a checkpoint without it
	for _, breaks := range []failpoint.Break{failpoint.CutBeforeCheckpoint, ""} {
		s := newServers(t, 1, "--shards", "1", "--replicas", "1", "--instance-cache", "192MiB")
		nd := s.nodes[0]
		nd.binary, nd.env = path, []string{failpoint.BrokenEnv + "=" + string(breaks)}
		s.start(nd)
		s.awaitReady(nd, time.Minute)
		applyText(t, s, walkSpec(0))
		c, meta := s.dial(), client.WithMeta(map[string]string{"data": strings.Repeat("x", 8000)})
		for i := range instances {
			if _, err := c.Init(t.Context(), "walk", fmt.Sprint("bulk-", i), meta); err != nil {
				t.Fatal(err)
			}
		}
		for begin := time.Now(); ; wait(10 * time.Millisecond) {
			names := entries(t, filepath.Join(nd.dir, "raft", "groups", "0001", "snapshots"))
			if len(names) > 0 && !strings.HasSuffix(names[0], ".tmp") {
				break
			} else if time.Since(begin) > time.Minute {
				t.Fatalf("the shard has taken no snapshot: %q", names)
			}
		}
		wait(time.Second) // for its record
		s.kill(nd)
		s.start(nd)
		s.awaitReady(nd, time.Minute)
		status, err := s.dial().Status(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		shard := status.GetShards()[0]
		if lost := strings.Contains(shard.GetReplicas()[0].GetError(), "but had entry"); lost != (breaks != "") || !lost && shard.GetInstances() != instances {
			t.Errorf("with the breaks %q: %v", breaks, shard)
		}
	}
}

// TestUnbrokenBuildIsNotAccused: the same build passes all checks under the same faults if it
// breaks no promise. So the checks find the breaks, and not the faults.
func TestUnbrokenBuildIsNotAccused(t *testing.T) {
	t.Parallel()
	v := runDrill(t, "", 2, func(r *drillRun) {
		r.killLeaders(1)
		r.pauseLeaders(1)
		r.killAll(1)
		r.split(4)
	})
	t.Logf("%+v", v.Counts)
	if err := v.Err(); err != nil {
		t.Error(err)
	}
}

// TestOrdinaryBuildCannotBeBroken: a build without the tag does not contain the code that breaks
// promises.
func TestOrdinaryBuildCannotBeBroken(t *testing.T) {
	t.Parallel()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	wantOnlyIn(t, path, failpoint.BrokenEnv, string(failpoint.AckBeforeCommit), "loseTail", "lastSeenLeading", "judgeTwice", "appendEarly", "overwriteVerdict")
}

// wantOnlyIn checks that a program built with a tag contains all of these words, and that the
// ordinary program contains none.
func wantOnlyIn(t *testing.T, tagged string, words ...string) {
	t.Helper()
	for file, want := range map[string]bool{binary: false, tagged: true} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range words {
			if got := bytes.Contains(text, []byte(word)); got != want {
				t.Errorf("%s has %q: %v, want %v", filepath.Base(file), word, got, want)
			}
		}
	}
}

// drillRun is a workload on a cluster that suffers faults.
type drillRun struct {
	t *testing.T
	s *servers
	w *drill.Workload
}

// runDrill forms a cluster of a build with a break, runs the workload during the faults, and checks
// the result once all nodes run again.
func runDrill(t *testing.T, breaks string, shards int, faults func(*drillRun)) *drill.Verdict {
	t.Helper()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	s := newServers(t, 3, "--shards", fmt.Sprint(shards))
	for _, nd := range s.nodes {
		nd.binary, nd.env = path, []string{failpoint.BrokenEnv + "=" + breaks}
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	w, err := drill.NewWorkload(drill.Config{Addresses: s.addresses(), Seed: runSeed, Groups: max(6, 3*shards), Clients: 4, Pinned: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.Setup(context.Background()); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var h *drill.History
	done := make(chan error, 1)
	go func() (err error) {
		defer func() { done <- err }()
		h, err = w.Run(ctx)
		return err
	}()
	defer func() {
		stop()
		<-done
	}()
	r := &drillRun{t, s, w}
	r.writes(200)
	faults(r)
	r.writes(200)
	stop()
	err = <-done
	done <- nil
	if err != nil {
		t.Fatal(err)
	}
	// If a build loses a part of a log, its replicas may never agree again. That is a finding, so do not wait long.
	patience := 15 * time.Second
	if breaks == "" {
		patience = time.Minute
	}
	end, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	final, err := w.Final(end)
	if err != nil {
		t.Fatal(err)
	}
	v := drill.Check(h, final)
	if breaks == "" && !v.OK() {
		picture(t, s, v)
	}
	return v
}

// picture writes Porcupine's page next to the logs.
func picture(t *testing.T, s *servers, v *drill.Verdict) {
	path := filepath.Join(s.dir, "drill.html")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := v.WriteHTML(f); err != nil {
		t.Error(err)
	}
	t.Logf("the picture is %s", path)
}

// writes waits until this many more writes are acknowledged.
func (r *drillRun) writes(more int64) {
	r.t.Helper()
	awaitCount(r.t, "the acknowledged writes", r.w.Acknowledged()+more, 90*time.Second, r.w.Acknowledged)
}

// split splits shards until there are so many.
func (r *drillRun) split(shards int) {
	r.t.Helper()
	if err := r.w.Split(r.t.Context(), shards, time.Minute); err != nil {
		r.t.Fatal(err)
	}
}

// killLeaders kills the node that leads most shards and starts it again, n times.
func (r *drillRun) killLeaders(n int) {
	r.t.Helper()
	for range n {
		nd := r.s.busiest()
		r.s.kill(nd)
		r.writes(100)
		r.s.start(nd)
		r.s.awaitReady(nd, time.Minute)
		r.writes(100)
	}
}

// killAll kills all nodes at once and starts them again, n times.
func (r *drillRun) killAll(n int) {
	r.t.Helper()
	for range n {
		for _, nd := range r.s.nodes {
			r.s.kill(nd)
		}
		for _, nd := range r.s.nodes {
			r.s.start(nd)
		}
		for _, nd := range r.s.nodes {
			r.s.awaitReady(nd, time.Minute)
		}
		r.writes(100)
	}
}

// pauseLeaders pauses the node that leads most shards until the other nodes have acknowledged
// writes, n times.
func (r *drillRun) pauseLeaders(n int) {
	r.t.Helper()
	for range n {
		nd := r.s.busiest()
		if err := nd.Signal(syscall.SIGSTOP); err != nil {
			r.t.Fatal(err)
		}
		// Meanwhile, reads for the paused node wait in its sockets.
		r.writes(150)
		if err := nd.Signal(syscall.SIGCONT); err != nil {
			r.t.Fatal(err)
		}
		r.writes(100)
	}
}

// TestBrokenTable: the table in the documentation names each break, with the checks that find it.
func TestBrokenTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/contributing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range breakCases {
		row := fmt.Sprintf("| `%s` |", c.what)
		_, rest, found := strings.Cut(string(page), row)
		line, _, _ := strings.Cut(rest, "\n")
		for _, check := range c.checks {
			if !found || !strings.Contains(line, "`"+check+"`") {
				t.Errorf("docs/contributing/testing.md#broken-on-purpose has no row %s that names %s", row, check)
			}
		}
	}
	for _, b := range failpoint.Breaks() {
		if b != failpoint.CutBeforeCheckpoint && outageBreaks[b] == "" && !slices.ContainsFunc(breakCases, func(c breakCase) bool { return c.what == b }) {
			t.Errorf("no case of breakCases covers the break %s", b)
		}
	}
}
