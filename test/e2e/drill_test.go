//go:build e2e

package e2e

import (
	"bytes"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/panics"
)

// drillReport is the part of the output of `spex drill -o json` that the tests check.
type drillReport struct {
	OK         bool    `json:"ok"`
	Incomplete *string `json:"incomplete"`
	Counts     struct {
		Operations   int `json:"operations"`
		Acknowledged int `json:"acknowledged"`
		Refused      int `json:"refused"`
		Unknown      int `json:"unknown"`
		Unresolved   int `json:"unresolved"`
	} `json:"counts"`
	P50        float64       `json:"p50_ms"`
	P99        float64       `json:"p99_ms"`
	Max        float64       `json:"max_ms"`
	Faults     []drillFault  `json:"faults"`
	Outages    []drillOutage `json:"outages"`
	Violations []struct {
		Check string `json:"check"`
	} `json:"violations"`
	Splits  struct{ From, To int }
	Outside *drillFound `json:"deviations_outside"`
	Missing *string     `json:"deviations_missing"`
}

type drillFault struct {
	Kind        string   `json:"kind"`
	Node        string   `json:"node"`
	Leaderships int      `json:"leaderships"`
	Begin       float64  `json:"begin_ms"`
	End         float64  `json:"end_ms"`
	Whole       *float64 `json:"whole_ms"`
	Outage      float64  `json:"outage_ms"`
	Median      float64  `json:"median_ms"`
	Open        bool     `json:"open"`
	Error       *string  `json:"error"`

	Service    bool        `json:"service"`
	Proof      *string     `json:"proof"`
	Deviations *drillFound `json:"deviations"`
}

// drillFound describes deviations of instances that do not belong to the drill.
type drillFound struct {
	Count int `json:"count"`
	First []struct {
		At       float64 `json:"at_ms"`
		Instance string  `json:"instance"`
		What     string  `json:"what"`
	} `json:"first"`
}

type drillOutage struct {
	Kind   string  `json:"kind"`
	Rounds int     `json:"rounds"`
	Median float64 `json:"median_ms"`
	P90    float64 `json:"p90_ms"`
	P99    float64 `json:"p99_ms"`
	Max    float64 `json:"max_ms"`
}

// onlyInterrupted reports whether nothing but an interrupt has kept the drill from passing.
func (r *drillReport) onlyInterrupted() bool {
	return !r.OK && len(r.Violations) == 0 && r.Incomplete != nil && *r.Incomplete == "the drill was interrupted"
}

// checkHeld checks that the drill caused and ended exactly these kinds of faults and found no
// violation, and that its numbers are consistent.
func (r *drillReport) checkHeld(t *testing.T, kinds ...drill.FaultKind) {
	t.Helper()
	if !r.OK || r.Incomplete != nil || len(r.Violations) != 0 {
		t.Errorf("the drill is incomplete or found a violation: %+v", r)
	}
	if c := r.Counts; c.Acknowledged < 100 || c.Acknowledged+c.Refused+c.Unknown > c.Operations || c.Unresolved > c.Unknown {
		t.Errorf("inconsistent counts: %+v", c)
	}
	if r.P50 <= 0 || r.P99 < r.P50 || r.Max < r.P99 {
		t.Errorf("answers after %v ms (median), %v ms (99 %%), %v ms (worst)", r.P50, r.P99, r.Max)
	}
	var got []drill.FaultKind
	outages := map[string][]float64{}
	for _, f := range r.Faults {
		got = append(got, drill.FaultKind(f.Kind))
		outages[f.Kind] = append(outages[f.Kind], f.Outage)
		if f.Error != nil || f.Whole == nil || f.End <= f.Begin || *f.Whole < f.End || f.Open || f.Median > f.Outage {
			t.Errorf("%+v", f)
		}
	}
	if !slices.Equal(got, kinds) || len(r.Outages) != len(outages) {
		t.Errorf("%v with %d kinds of outages, want %v", got, len(r.Outages), kinds)
	}
	for _, o := range r.Outages {
		if all := outages[o.Kind]; o.Rounds != len(all) || o.Max != slices.Max(all) || o.Median > o.P90 || o.P90 > o.P99 || o.P99 > o.Max || !slices.Contains(all, o.Median) {
			t.Errorf("%+v of %v", o, all)
		}
	}
}

// TestDrillDev: `spex drill --dev` starts a cluster, causes faults while shards split, finds no
// violation, and removes everything again.
func TestDrillDev(t *testing.T) {
	t.Parallel()
	html := filepath.Join(t.TempDir(), "drill.html")
	r := startSpex(t, os.Environ(), "drill", "--dev", "--shards", "2", "--split-to", "5", "--groups", "4", "--count", "2", "--hold", "1s", "--settle", "500ms", "--html", html, "-o", "json").wait()
	if r.code != 0 {
		t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](t, r.stdout)
	report.checkHeld(t, drill.Kill, drill.Pause)
	if s := report.Splits; s.From != 2 || s.To != 5 {
		t.Errorf("the splits: %+v", s)
	}
	if page, err := os.ReadFile(html); err != nil || !strings.Contains(string(page), "kill "+report.Faults[0].Node) {
		t.Errorf("the picture: %v", err)
	}
	_, rest, _ := strings.Cut(r.stderr, "logs are in ")
	dir, _, _ := strings.Cut(rest, "\n")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the directory %q of the cluster: %v", dir, err)
	}
}

// TestDrillIsInterrupted: Ctrl-C ends a drill, which then stops its nodes, reports, and has not passed. A terminal
// sends the signal to all processes of the foreground group, but it must not end the nodes
// directly.
func TestDrillIsInterrupted(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var stdout bytes.Buffer
	cmd := exec.Command(binary, "drill", "--dev", "--shards", "2", "--groups", "2", "--count", "0", "--faults", "pause", "--hold", "500ms", "--settle", "500ms", "-o", "json")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &stdout, log, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	said := func() string {
		text, err := os.ReadFile(log.Name())
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	for n := 0; strings.Count(said(), ": pause n") < 2 && n < 600; n++ {
		wait(100 * time.Millisecond)
	}
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 3 {
		t.Fatalf("%v\n%s%s", err, stdout.String(), said())
	}
	if report := decode[drillReport](t, stdout.String()); !report.onlyInterrupted() || len(report.Faults) < 2 || report.Counts.Acknowledged == 0 {
		t.Errorf("%s", stdout.String())
	}
}

// TestDrillFindsARecoveredPanic: a node survives the panic of a call, so only its log shows the fault.
func TestDrillFindsARecoveredPanic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	running := startSpex(t, append(os.Environ(), "TMPDIR="+dir), "drill", "--dev", "--shards", "1", "--groups", "1", "--count", "1", "--faults", "pause", "--hold", "200ms", "--settle", "200ms", "-o", "json")
	var logs []string
	for n := 0; len(logs) == 0 && n < 6000; n++ {
		wait(10 * time.Millisecond)
		logs, _ = filepath.Glob(filepath.Join(dir, "spex-drill-*", "n2.log"))
	}
	for _, path := range logs {
		log, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Error(err)
			break
		}
		defer log.Close()
		panics.Catch(func() { panic("boom") }).Log(slog.New(slog.NewTextHandler(log, nil)))
	}
	r := running.wait()
	report := decode[drillReport](t, r.stdout)
	if r.code != 1 || report.OK || len(report.Violations) != 1 || report.Violations[0].Check != "node-panicked" {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}

// TestDrillFindsWhatIsBroken: if a promise is broken, the exit status is 1, and the drill keeps the
// data and logs that show it.
func TestDrillFindsWhatIsBroken(t *testing.T) {
	t.Parallel()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	env := append(os.Environ(), failpoint.BrokenEnv+"="+string(failpoint.DedupeOff), "TMPDIR="+dir)
	r := startCommand(t, path, env, "drill", "--dev", "--shards", "2", "--groups", "4", "--count", "1", "--faults", "pause", "--hold", "500ms", "--settle", "3s", "-o", "json").wait()
	report := decode[drillReport](t, r.stdout)
	var checks []string
	for _, v := range report.Violations {
		checks = append(checks, v.Check)
	}
	if r.code != 1 || report.OK || !slices.Contains(checks, drill.CheckTwice) || !strings.Contains(r.stderr, "the drill found") {
		t.Errorf("exit status %d\n%s\n%v", r.code, r.stderr, checks)
	}
	logs, err := filepath.Glob(filepath.Join(dir, "spex-drill-*", "n1.log"))
	if err != nil || len(logs) != 1 || !strings.Contains(r.stderr, "data and logs are left in "+filepath.Dir(logs[0])) {
		t.Errorf("%v, %v\n%s", logs, err, r.stderr)
	}
}
