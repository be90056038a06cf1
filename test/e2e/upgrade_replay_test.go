//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// TestRollingUpgradeUnderAReplay replays a log again and again, while three servers are upgraded from the last release, split
// their shards, and lose one node for good. Every replay has the counts of an undisturbed one, and every step stays.
func TestRollingUpgradeUnderAReplay(t *testing.T) {
	t.Parallel()
	old := releasedProgram(t)
	s := newServers(t, 3, "--shards", "2")
	s.startRelease(old)
	r := newReplays(s)
	for _, nd := range s.nodes {
		r.during("the upgrade of "+nd.name, func() { s.replaceProgram(nd, binary) })
	}
	r.during("the splits", func() { s.spex("cluster", "shards", "4", "--wait") })
	lost := s.busiest()
	r.during("the loss of "+lost.name, func() {
		s.kill(lost)
		if err := os.RemoveAll(lost.dir); err != nil {
			t.Fatal(err)
		}
	})
	var instances, events int
	for in, err := range s.dial().List(t.Context(), client.ListFilter{Where: `id.startsWith("run")`, PageSize: client.MaxPage}) {
		if err != nil {
			t.Fatal(err)
		}
		instances, events = instances+1, events+int(in.GetSeq())-1
	}
	if instances != r.runs*r.want.Cases || events != r.runs*r.want.Events {
		t.Errorf("the cluster has %d events of %d cases, want %d times %+v", events, instances, r.runs, r.want)
	}
}

// replays sends one log under ever new prefixes.
type replays struct {
	s    *servers
	args []string
	runs int
	// want has the counts of an undisturbed replay.
	want summary
}

// newReplays seals the model of the first cases of a public log, or of a generated one if SPEX_DATA is not set.
func newReplays(s *servers) *replays {
	t, data := s.t, os.Getenv("SPEX_DATA")
	log := writeLog(t, s.dir, 1, 1100, 40)
	source := append([]string{log.path}, log.columns()...)
	if data != "" {
		source = []string{filepath.Join(data, "logs", "receipt.csv")}
	}
	file := filepath.Join(s.dir, "process.yaml")
	draft := s.spex(append([]string{"spec", "discover", "--name", "process", "--max-cases", "1000"}, source...)...)
	// The nodes of the last release would learn without the line.
	if err := os.WriteFile(file, []byte(draft+"model: specification\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	s.spex("spec", "apply", file)
	r := &replays{s: s, args: append([]string{"replay", "--spec", "process", noGate, "-o", "json", "--timeout", "1m"}, source...)}
	s.spex(append(r.args, "--max-cases", "1000")...)
	s.spex("model", "seal", "process")
	r.want = r.counts(r.start().wait())
	t.Logf("%s: %+v", source[0], r.want)
	deviating := r.want.StillEquivalent + r.want.NotEquivalent
	if deviating == 0 || r.want.OK+deviating != r.want.Events || data != "" && (r.want.Cases != 1434 || r.want.Events != 8577 || deviating != 14) {
		t.Fatalf("the undisturbed replay: %+v", r.want)
	}
	return r
}

func (r *replays) start(more ...string) *command {
	r.runs++
	return r.s.startSpex(slices.Concat(r.args, []string{"--prefix", fmt.Sprintf("run%d-", r.runs)}, more)...)
}

func (r *replays) counts(end result) summary {
	r.s.t.Helper()
	if end.code != 0 {
		r.s.t.Fatalf("replay %d: exit status %d\n%s%s", r.runs, end.code, end.stdout, end.stderr)
	}
	sum := decode[summary](r.s.t, end.stdout)
	sum.Retries, sum.Seconds, sum.EventsPerSecond = 0, 0, 0
	return sum
}

// during disturbs the cluster when a replay has begun, and has not ended.
func (r *replays) during(what string, disturb func()) {
	t := r.s.t
	t.Helper()
	running, c := r.start("--concurrency", "8"), r.s.dial()
	for begun, deadline := 0, time.Now().Add(time.Minute); begun == 0; wait(5 * time.Millisecond) {
		for _, err := range c.List(t.Context(), client.ListFilter{Where: fmt.Sprintf(`id.startsWith("run%d-")`, r.runs)}) {
			if err == nil {
				begun++
			}
		}
		if begun == r.want.Cases || time.Now().After(deadline) {
			t.Fatalf("%s does not fall into the replay, which has begun %d cases", what, begun)
		}
	}
	disturb()
	if got := r.counts(running.wait()); got != r.want {
		t.Errorf("during %s: %+v, want %+v", what, got, r.want)
	}
}
