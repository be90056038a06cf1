//go:build e2e && linux

package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/failpoint"
)

// oneWriter is the error that a probe gets when its instance has another sequence number than it expects.
// A probe is the only writer of its instance, so the cluster has lost acknowledged writes, or has not recognised a retry.
// The round ends with this error before package drill checks anything.
const oneWriter = "SEQUENCE_MISMATCH"

// chaosBreaks are the broken promises. Each has the fault under which it shows, and the findings of
// which at least one must appear.
var chaosBreaks = []struct {
	what  failpoint.Break
	fault string
	seen  []string
}{
	{failpoint.AckBeforeCommit, "kill-leader", []string{drill.CheckLost, drill.CheckLinearizable, oneWriter}},
	{failpoint.DedupeOff, "kill-one", []string{drill.CheckTwice, drill.CheckRetry, oneWriter}},
	{failpoint.ReadsUnconfirmed, "pause-leader", []string{drill.CheckStale, drill.CheckLinearizable}},
	{failpoint.TailLost, "kill-all", []string{drill.CheckLost, drill.CheckLinearizable, oneWriter}},
	{failpoint.VerdictTwice, "kill-one", []string{drill.CheckVerdictChanged}},
	{failpoint.MinIndexIgnored, "pause-leader", []string{drill.CheckBack, drill.CheckIndex}},
}

// TestChaosFaultIsKnown: TestChaos refuses an unknown fault and lists the known ones.
func TestChaosFaultIsKnown(t *testing.T) {
	t.Parallel()
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestChaos$", "-chaos.seeds=1", "-chaos.fault=kill-leadr")
	cmd.Env = append(os.Environ(), envBinary+"="+binary)
	out, err := cmd.CombinedOutput()
	if want := `no fault "kill-leadr": use one of ` + strings.Join(faultNames(), ", "); err == nil || !strings.Contains(string(out), want) {
		t.Errorf("%v, want %q:\n%s", err, want, out)
	}
}

// TestChaosSeesBrokenBuilds: for every seed, TestChaos fails with each build that breaks a promise
// on purpose, and names the promise. The same build passes under the same faults if it breaks
// nothing. -chaos.seed is the first seed, -chaos.seeds the number of seeds.
func TestChaosSeesBrokenBuilds(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	seeds := chaosSeedsOr(t, 1)
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	seen := &sightings{rounds: map[string]map[string]int{}}
	t.Cleanup(func() { t.Log("\n" + seen.table(seeds)) })
	controls := map[string]bool{}
	for i := range seeds {
		seed := *chaosSeed + uint64(i)
		for _, b := range chaosBreaks {
			t.Run(fmt.Sprintf("%s/seed=%d", b.what, seed), func(t *testing.T) {
				t.Parallel()
				out, err := chaosOf(path, b.what, b.fault, seed)
				found := findings(out)
				seen.add(string(b.what), found)
				t.Logf("%s under %s: %v", b.what, b.fault, found)
				if err == nil || !slices.ContainsFunc(found, func(f string) bool { return slices.Contains(b.seen, f) }) {
					t.Errorf("%v, want it to fail with one of %v:\n%s", err, b.seen, out)
				}
			})
			control := fmt.Sprintf("nothing/%s/seed=%d", b.fault, seed)
			if controls[control] {
				continue
			}
			controls[control] = true
			t.Run(control, func(t *testing.T) {
				t.Parallel()
				if out, err := chaosOf(path, "", b.fault, seed); err != nil || len(findings(out)) > 0 {
					t.Errorf("nothing is broken, but TestChaos ended with %v and found %v:\n%s", err, findings(out), out)
				}
			})
		}
	}
}

// chaosOf runs one seed of TestChaos with the build that can break a promise.
func chaosOf(path string, what failpoint.Break, fault string, seed uint64) (string, error) {
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestChaos$", "-test.v", "-chaos.seeds=1",
		fmt.Sprintf("-chaos.seed=%d", seed), "-chaos.fault="+fault)
	cmd.Env = append(os.Environ(), envBinary+"="+path, failpoint.BrokenEnv+"="+string(what))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

var (
	// verdictLine matches the beginning of the text of drill.Verdict.Err, and refusedProbe the error
	// of a probe.
	verdictLine  = regexp.MustCompile(`drill: \d+ violations \(([a-z, -]+)\)`)
	refusedProbe = regexp.MustCompile(`probe-\d+ in shard \d+, seq \d+: spex: ` + oneWriter)
)

// findings returns the broken promises that the output of TestChaos names.
func findings(out string) []string {
	var names []string
	for _, m := range verdictLine.FindAllStringSubmatch(out, -1) {
		names = append(names, strings.Split(m[1], ", ")...)
	}
	if refusedProbe.MatchString(out) {
		names = append(names, oneWriter)
	}
	return names
}

// TestFindings: findings considers only what package drill and the probes report, and ignores other
// lines.
func TestFindings(t *testing.T) {
	v := &drill.Verdict{Violations: []drill.Violation{{Check: drill.CheckUndecided, Detail: "linearizable?"}, {Check: drill.CheckLost}}}
	for out, want := range map[string][]string{
		"12 histories linearized, not linearizable: SEQUENCE_MISMATCH":    nil,
		fmt.Sprintf("    chaos_load_test.go:97: %v\n", v.Err()):           {drill.CheckLost, drill.CheckUndecided},
		"probe-3 in shard 1, seq 17: spex: SEQUENCE_MISMATCH: it is at 9": {oneWriter},
	} {
		if got := findings(out); !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", out, got, want)
		}
	}
}

// sightings counts for each break the rounds in which each finding appeared.
type sightings struct {
	mu     sync.Mutex // guards rounds
	rounds map[string]map[string]int
}

func (s *sightings) add(what string, found []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rounds[what] == nil {
		s.rounds[what] = map[string]int{}
	}
	for _, name := range found {
		s.rounds[what][name]++
	}
}

// table returns which checks saw each break, and in how many seeds.
func (s *sightings) table(seeds int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "| break | fault | seen, in so many of %d seeds |\n|---|---|---|\n", seeds)
	for _, c := range chaosBreaks {
		var cells []string
		for _, name := range slices.Sorted(maps.Keys(s.rounds[string(c.what)])) {
			cells = append(cells, fmt.Sprintf("`%s` %d", name, s.rounds[string(c.what)][name]))
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s |\n", c.what, c.fault, strings.Join(cells, ", "))
	}
	return b.String()
}
