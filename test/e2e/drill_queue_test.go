//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// queueExample is the program of examples/queue, with its output.
type queueExample struct {
	*command
	// log has the output of its processes, and temp is where it makes its temporary directory.
	log, temp string
}

func startQueueExample(t *testing.T, args ...string) *queueExample {
	t.Helper()
	skipIfShort(t)
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip("NOT TESTED: run .ci/prepare full-e2e, and add ~/.cache/spex-ci/bin to the PATH:", err)
	}
	t.Parallel()
	dir := t.TempDir()
	program := filepath.Join(dir, "queue")
	if out, err := exec.Command("go", "build", "-o", program, "../../examples/queue").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	spex, err := filepath.Abs(binary)
	if err == nil {
		err = os.Symlink(spex, filepath.Join(dir, "spex"))
	}
	if err != nil {
		t.Fatal(err)
	}
	e := &queueExample{command: &command{}, log: filepath.Join(dir, "log"), temp: t.TempDir()}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	e.cmd = exec.CommandContext(ctx, program, append(args, "--seed", fmt.Sprint(runSeed))...)
	e.cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "QUEUE_LOG="+e.log, "TMPDIR="+e.temp)
	e.cmd.Stdout, e.cmd.Stderr = &e.stdout, &e.stderr
	e.cmd.Cancel = func() error { return e.cmd.Process.Signal(syscall.SIGTERM) }
	if err := e.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = e.cmd.Wait()
	})
	return e
}

// finish waits for the example, and checks that it has left no file, and no process in its directory.
func (e *queueExample) finish(t *testing.T) result {
	t.Helper()
	r := e.wait()
	if files, err := os.ReadDir(e.temp); err != nil || len(files) > 0 {
		t.Errorf("the example has left the files %v: %v", files, err)
	}
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); strings.HasPrefix(dir, e.temp) {
			t.Errorf("the example has left the process %s", filepath.Dir(link))
		}
	}
	return r
}

// jobRecord is the truth about a job, from the log and from the last content of Redis. Nothing in it comes from Spex.
type jobRecord struct {
	// enqueued and acked have the number of the primary that gave each confirmation. Failover n ends primary n, from 0.
	enqueued, acked []int
	done, waiting   bool
}

func (j jobRecord) lost() bool    { return len(j.enqueued) > 0 && !j.done && !j.waiting }
func (j jobRecord) doubled() bool { return len(j.acked) > 1 }

// jobs reads the log. No primary confirms anything during the five seconds before a line "promoted".
func (e *queueExample) jobs(t *testing.T) map[string]jobRecord {
	t.Helper()
	log, err := os.ReadFile(e.log)
	if err != nil {
		t.Fatal(err)
	}
	jobs, primary := map[string]jobRecord{}, 0
	for line := range strings.Lines(string(log)) {
		event, id, _ := strings.Cut(strings.TrimSpace(line), " ")
		job := jobs[id]
		switch event {
		case "promoted":
			primary++
			continue
		case "enqueued":
			job.enqueued = append(job.enqueued, primary)
		case "acked":
			job.acked = append(job.acked, primary)
		case "done":
			job.done = true
		case "waiting":
			job.waiting = true
		default:
			continue
		}
		jobs[id] = job
	}
	return jobs
}

// TestQueueExampleFailovers: among ten kills and five failovers, a drill with default settings lists exactly the jobs that Redis has
// lost or doubled, and each lost job under the failover that lost it.
func TestQueueExampleFailovers(t *testing.T) {
	e := startQueueExample(t, "--count", "15", "-o", "json")
	r := e.finish(t)
	if r.code != 1 {
		t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	type found struct {
		Count    int
		First    []struct{ Instance, What string }
		Possible []any
	}
	report := decode[struct {
		OK         bool
		Incomplete *string
		Missing    *string `json:"deviations_missing"`
		Outside    found   `json:"deviations_outside"`
		Faults     []struct {
			Node       string
			Verified   bool
			Deviations found
		}
	}](t, r.stdout)
	defer func() {
		if t.Failed() {
			t.Log(r.stdout, r.stderr)
		}
	}()
	if report.OK || report.Incomplete != nil || report.Missing != nil {
		t.Error("the drill must be complete, and must not pass")
	}
	if report.Outside.Count > 0 || len(report.Outside.Possible) > 0 {
		t.Errorf("before the first fault: %+v", report.Outside)
	}

	// failovers has the indexes of the failovers among the faults. asLost and asDoubled have the faults that list a job.
	var failovers []int
	asLost, asDoubled := map[string][]int{}, map[string][]int{}
	for i, f := range report.Faults {
		if f.Node == "redis" {
			failovers = append(failovers, i)
		}
		if f.Verified == (f.Node == "redis") {
			t.Errorf("fault %d of %s: verified is %t, but only the agents of workers have a process", i, f.Node, f.Verified)
		}
		if f.Deviations.Count != len(f.Deviations.First) || len(f.Deviations.Possible) > 0 {
			t.Errorf("fault %d has possible deviations, or more deviations than the report lists", i)
		}
		for _, d := range f.Deviations.First {
			switch {
			case strings.Contains(d.What, "not-lost"):
				asLost[d.Instance] = append(asLost[d.Instance], i)
			case strings.Contains(d.What, "not-doubled"):
				asDoubled[d.Instance] = append(asDoubled[d.Instance], i)
			default:
				t.Errorf("fault %d: %+v is neither a lost nor a doubled job", i, d)
			}
		}
	}
	if len(report.Faults) != 15 || len(failovers) != 5 {
		t.Fatalf("%d faults, of which %v are failovers; want ten kills and five failovers", len(report.Faults), failovers)
	}

	jobs, lost, doubled := e.jobs(t), 0, 0
	for id, job := range jobs {
		if job.lost() {
			lost++
			if primary := job.enqueued[0]; primary >= len(failovers) || !slices.Equal(asLost[id], failovers[primary:primary+1]) {
				t.Errorf("%s was lost by primary %d, is under the faults %v, and the failovers are %v", id, primary, asLost[id], failovers)
			}
			delete(asLost, id)
		}
		if job.doubled() {
			doubled++
			if len(asDoubled[id]) != len(job.acked)-1 {
				t.Errorf("%s was removed by the primaries %v, and is listed under the faults %v", id, job.acked, asDoubled[id])
			}
			delete(asDoubled, id)
		}
	}
	for id := range asLost {
		t.Errorf("%s is falsely listed as lost: %+v", id, jobs[id])
	}
	for id := range asDoubled {
		t.Errorf("%s is falsely listed as doubled: %+v", id, jobs[id])
	}
	if lost == 0 || doubled == 0 {
		t.Error("the failovers must lose a job and double a job, or this test shows nothing")
	}
	t.Logf("of %d jobs, %d were lost and %d doubled", len(jobs), lost, doubled)
}

// TestQueueExampleKills: kills of workers alone pass.
func TestQueueExampleKills(t *testing.T) {
	if r := startQueueExample(t, "--no-failover", "--count", "4").finish(t); r.code != 0 || !strings.Contains(r.stdout, "\nPASSED") {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}

// TestQueueExampleInterrupted: Ctrl-C in the middle of a failover leaves nothing behind.
func TestQueueExampleInterrupted(t *testing.T) {
	e := startQueueExample(t)
	waitUntil(t, "a failover", 5*time.Minute, func() bool {
		log, _ := os.ReadFile(e.log)
		return bytes.Contains(log, []byte("READONLY"))
	})
	if err := e.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if r := e.finish(t); !strings.Contains(r.stdout, "kill service redis") {
		t.Errorf("the drill has not written its report: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}
