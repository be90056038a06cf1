//go:build e2e

package e2e

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/launch"
)

// fullPipe returns the writing end of a pipe that is full and that nobody reads.
func fullPipe(t *testing.T) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(r.Close(), w.Close()) })
	if err := w.SetWriteDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for piece := make([]byte, 4096); err == nil; {
		_, err = w.Write(piece)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return w
}

// brokenPipe returns the writing end of a pipe whose reader has closed it.
func brokenPipe(t *testing.T) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return w
}

// startInto starts spex with both outputs going to one file, and kills it at the end of the test.
func startInto(t *testing.T, out *os.File, env []string, args ...string) *launch.Process {
	t.Helper()
	cmd := exec.Command(binary, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), out, out
	return launch.StartFor(t, cmd, launch.Options{})
}

// endsWith sends a signal, and checks the exit status.
func endsWith(t *testing.T, p *launch.Process, signal syscall.Signal, want int) {
	t.Helper()
	if err := p.Stop(signal, 12*time.Second); err != nil {
		t.Fatal(err)
	}
	if got := p.State().ExitCode(); got != want {
		t.Errorf("exit status %d after %s (%s), want %d", got, signal, p.State(), want)
	}
}

// TestNobodyReadsTheLog: a server works and ends as usual while its output goes to a pipe that is full, or
// whose reader has gone.
func TestNobodyReadsTheLog(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name string
		pipe func(*testing.T) *os.File
		end  syscall.Signal
		code int
	}{
		{"full pipe", fullPipe, syscall.SIGTERM, 0},
		{"broken pipe", brokenPipe, syscall.SIGTERM, 0},
		// SIGQUIT prints the stacks of all goroutines, like a crash.
		{"crash into a full pipe", fullPipe, syscall.SIGQUIT, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			ports := freePorts(t, 3)
			server := startInto(t, tc.pipe(t), nil, "server", "--name", "n1", "--data-dir", t.TempDir(), "--listen", ports[0], "--peer-listen", ports[1],
				"--gossip", ports[2], "--expect", "1", "--replicas", "1", "--shards", "2", "--log-level", "debug")
			spec := filepath.Join(t.TempDir(), "spec.yaml")
			if err := os.WriteFile(spec, []byte(pingPong), 0o644); err != nil {
				t.Fatal(err)
			}
			for _, args := range [][]string{
				{"cluster", "status", "--wait", "--within", "20s"},
				{"spec", "apply", spec},
				{"instance", "init", "pingpong", "a"},
				{"instance", "transition", "a", "ping", "right"},
			} {
				if r := startSpex(t, os.Environ(), append(args, "--addr", ports[0])...).wait(); r.code != 0 {
					t.Fatalf("spex %s: exit status %d: %s", strings.Join(args, " "), r.code, r.stderr)
				}
			}
			endsWith(t, server, tc.end, tc.code)
		})
	}
}

// TestDevCleansUp: a cluster for development removes its data when its terminal is lost, even if its
// output has no reader.
func TestDevCleansUp(t *testing.T) {
	t.Parallel()
	for name, pipe := range map[string]func(*testing.T) *os.File{"full pipe": fullPipe, "broken pipe": brokenPipe} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr, dir := freePorts(t, 1)[0], t.TempDir()
			dev := startInto(t, pipe(t), []string{"TMPDIR=" + dir}, "dev", "--demo", "--nodes", "1", "--shards", "1", "--listen", addr, "--http-listen", "")
			if r := startSpex(t, os.Environ(), "spec", "list", "--timeout", "20s", "--addr", addr).wait(); r.code != 0 {
				t.Fatalf("exit status %d: %s", r.code, r.stderr)
			}
			endsWith(t, dev, syscall.SIGHUP, 0)
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}

// TestAgentUndoesItsFault: an agent that loses its terminal resumes the process that it has paused, even
// if its output has no reader.
func TestAgentUndoesItsFault(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	for name, pipe := range map[string]func(*testing.T) *os.File{"full pipe": fullPipe, "broken pipe": brokenPipe} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			victim := exec.Command("sleep", "100")
			if err := victim.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				_ = victim.Process.Kill()
				_ = victim.Wait()
			}()
			addr := freePorts(t, 1)[0]
			agent := startInto(t, pipe(t), []string{"SPEX_DRILL_TOKEN=" + token},
				"drill", "agent", "--listen", addr, "--pid", strconv.Itoa(victim.Process.Pid), "--process", "sleep")
			for start := time.Now(); ; wait(20 * time.Millisecond) {
				status, err := askAgent(t, "http://"+addr+"/v1/break", token, `{"fault":"pause"}`)
				if err == nil && status == http.StatusOK {
					break
				}
				if err == nil || time.Since(start) > 10*time.Second {
					t.Fatalf("the agent answers %d, %v", status, err)
				}
			}
			if state := processState(t, victim.Process.Pid); state != "T" {
				t.Errorf("the victim is in state %s, want T", state)
			}
			endsWith(t, agent, syscall.SIGHUP, 0)
			if state := processState(t, victim.Process.Pid); state == "T" {
				t.Error("the agent has ended, and its victim stands still")
			}
		})
	}
}

func askAgent(t *testing.T, url, token, body string) (int, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(io.Discard, a.Body)
	return a.StatusCode, errors.Join(err, a.Body.Close())
}

// processState returns the letter of /proc/PID/stat, for example T for a paused process.
func processState(t *testing.T, pid int) string {
	t.Helper()
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	return rest[:1]
}

// TestPipeline: an ordinary command ends without a word when the next one in the pipeline has enough.
func TestPipeline(t *testing.T) {
	t.Parallel()
	cmd := exec.Command(binary, "completion", "bash")
	var complaints strings.Builder
	cmd.Stdout, cmd.Stderr = brokenPipe(t), &complaints
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	err := cmd.Wait()
	status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() || status.Signal() != syscall.SIGPIPE || complaints.Len() > 0 {
		t.Errorf("it ended with %v and wrote %q to stderr, want SIGPIPE and nothing", err, complaints.String())
	}
}
