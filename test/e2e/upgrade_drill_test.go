//go:build e2e

package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
)

// dialNamespace returns a client for a namespace, which the end of the test closes.
func (s *servers) dialNamespace(namespace string) *client.Client {
	s.t.Helper()
	c, err := client.Dial(s.t.Context(), client.Options{Addresses: s.addresses(), Namespace: namespace, Timeout: time.Minute})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// startEndless starts a command that runs until it gets a signal. If the test ends first, it logs the output.
func (s *servers) startEndless(program string, args ...string) *command {
	s.t.Helper()
	c := startCommand(s.t, program, append(os.Environ(), "SPEX_ADDR="+strings.Join(s.addresses(), ",")), args...)
	s.t.Cleanup(func() {
		if c.cmd.ProcessState == nil {
			s.t.Logf("%s: %+v", c.cmd, c.endBy(os.Kill))
		}
	})
	return c
}

// endBy sends a signal, and waits for the end of the command.
func (c *command) endBy(signal os.Signal) result {
	_ = c.cmd.Process.Signal(signal) // the result shows if it had ended before
	return c.wait()
}

// An openDrill runs in a namespace of its own until it is interrupted, so that it proves as much on a slow machine as on a fast one.
type openDrill struct {
	*command
	t *testing.T
	c *client.Client
	// seen has the last known sequence number of each incarnation, and steps their sum.
	seen  map[string]uint64
	steps uint64
	// highestShard is the highest shard on which an instance was seen.
	highestShard uint32
}

// startOpenDrill returns once the drill writes.
func startOpenDrill(s *servers, program string, flags ...string) *openDrill {
	namespace := "drill-" + strings.ToLower(rand.Text())
	d := &openDrill{t: s.t, c: s.dialNamespace(namespace), seen: map[string]uint64{}}
	if program != binary { // its drill names no model, and needs a learned one
		if _, err := d.c.ApplyYAML(s.t.Context(), "drill.yaml", []byte("{name: spex-drill, model: learned, initial_state: any}")); err != nil {
			s.t.Fatal(err)
		}
	}
	d.command = s.startEndless(program, append([]string{"drill", "--namespace", namespace, "--duration", "1h", "-o", "json"}, flags...)...)
	d.awaitSteps()
	return d
}

// look notes how far the instances of the drill have come.
func (d *openDrill) look() {
	for in, err := range d.c.List(d.t.Context(), client.ListFilter{}) {
		key := fmt.Sprint(in.GetId(), " ", in.GetIncarnation())
		if err != nil || strings.Contains(key, "probe") || in.GetSeq() <= d.seen[key] {
			continue
		}
		d.steps += in.GetSeq() - d.seen[key]
		d.seen[key] = in.GetSeq()
		d.highestShard = max(d.highestShard, in.GetShard())
	}
}

// awaitSteps waits until the drill has stored 100 more steps.
func (d *openDrill) awaitSteps() {
	d.t.Helper()
	d.look()
	awaitCount(d.t, "the steps of the drill", int64(d.steps)+100, time.Minute, func() int64 {
		d.look()
		return int64(d.steps)
	})
}

// restartUnderDrill replaces the program of a node during a drill. underLoad adds other load while it calls its argument. That load
// ends first, since the drill ends by comparing the replicas, which under load may never be at one index.
func restartUnderDrill(s *servers, nd *node, program string, underLoad func(func())) {
	t := s.t
	t.Helper()
	history := filepath.Join(s.dir, "history.json")
	running := startOpenDrill(s, binary, "--groups", "2", "--history", history, "--fail-on-deviation=false")
	underLoad(func() {
		s.replaceProgram(nd, program)
		running.awaitSteps()
	})
	r := running.endBy(os.Interrupt)
	if r.code != 3 {
		t.Fatalf("a drill during the restart of %s: exit status %d\n%s%s", nd.name, r.code, r.stdout, r.stderr)
	}
	if report := decode[drillReport](t, r.stdout); !report.onlyInterrupted() || report.Counts.Acknowledged < 100 {
		t.Errorf("a drill during the restart of %s: %+v", nd.name, report)
	}
	if failed := unanswered(t, history, nd.client); len(failed) > 0 {
		t.Errorf("calls got no response during the restart of %s: %q", nd.name, failed)
	}
}

// shardRefusal matches the errors with which a shard refuses a write of a drill.
var shardRefusal = regexp.MustCompile(`INSTANCE_IDENTIFIER_(ALREADY_IN_USE|NOT_FOUND)|SEQUENCE_MISMATCH|REQUEST_ID_REUSED`)

func readDrillHistory(t *testing.T, file string) drill.History {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	h := decode[drill.History](t, string(text))
	if len(h.Operations) == 0 {
		t.Fatalf("%s has no operations", file)
	}
	return h
}

// unanswered returns the errors of the writes in the history of a drill to which no shard has responded. A write that its shard
// refuses has an unknown outcome too if the restart cut off an earlier attempt. The drill then checks both possibilities.
// A client that is pinned to the restarted address has no node to ask, for as long as the restart takes.
func unanswered(t *testing.T, file, restarted string) (errs []string) {
	h := readDrillHistory(t, file)
	for _, o := range slices.Concat(h.Operations, h.Probes) {
		if o.PinnedTo == restarted {
			continue
		}
		if o.Outcome == drill.Unknown && !shardRefusal.MatchString(o.Error) {
			errs = append(errs, o.Error)
		}
	}
	return errs
}

// splitUnder splits shards while the program of the last release writes and reads. None of its calls fails.
// underLoad is as for restartUnderDrill.
func splitUnder(s *servers, old string, underLoad func(func())) {
	t := s.t
	// Otherwise the leaders are spread anew after a split, which may leave the outcome of a write unknown.
	s.spex("cluster", "pause")
	defer s.spex("cluster", "resume")
	history := filepath.Join(s.dir, "splits.json")
	running := startOpenDrill(s, old, "--groups", "4", "--keep", "--history", history)
	underLoad(func() { s.spex("cluster", "shards", "7", "--wait") })
	waitUntil(t, "an instance of the drill on a new shard", 2*time.Minute, func() bool {
		running.look()
		return running.highestShard > 4
	})
	running.awaitSteps()
	r := running.endBy(os.Interrupt)
	if r.code != 0 {
		t.Fatalf("the released drill during splits: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if report := decode[drillReport](t, r.stdout); !report.OK || report.Counts.Acknowledged < 100 {
		t.Errorf("the released drill during splits: %+v", report)
	}
	for _, o := range readDrillHistory(t, history).Operations {
		// On a busy machine the client gives up an attempt after a third of its time. If the next is refused, the outcome is unknown.
		refusedLate := o.Return-o.Call >= drill.DefaultCallTimeout/3 && shardRefusal.MatchString(o.Error)
		if o.Outcome == drill.Unknown && !refusedLate {
			t.Errorf("a write of the released drill during splits has an unknown outcome: %+v", o)
		}
	}
}
