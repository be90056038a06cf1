//go:build unix

package drill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

// sleeper starts a process that is not a child of the agent, and writes its id to a file.
func sleeper(t *testing.T, pidFile string) *process {
	t.Helper()
	p, err := startProcess("sleep", []string{"1000"}, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.kill(); err != nil {
			t.Error(err)
		}
	})
	writePID(t, pidFile, strconv.Itoa(p.cmd.Process.Pid)+"\n")
	return p
}

func writePID(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestDrillAgentPidFile: a killed process is gone, and the process that the start command leaves in
// the background runs. The agent does not wait for its output.
func TestDrillAgentPidFile(t *testing.T) {
	ctx, file := context.Background(), filepath.Join(t.TempDir(), "pid")
	first := sleeper(t, file)
	start := fmt.Sprintf("sleep 1001 & echo $! > %s; echo started", file)
	_, b := testAgent(t, &agentFlags{pidFile: file, process: "sleep 100", commands: map[string]*string{"start": &start}})
	if err := b.Break(ctx, "n1", drill.Kill); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the process to be waited for", func() bool { return !first.running() })
	if err := b.Mend(ctx, "n1", drill.Kill); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	second, err := os.FindProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := second.Kill(); err != nil {
			t.Error(err)
		}
	}()
	// It holds the output of the start command open for as long as it runs.
	if err := second.Signal(syscall.Signal(0)); err != nil {
		t.Errorf("the agent has waited for the end of what it left in the background: %v", err)
	}
	if want := fmt.Sprintf("process %d was killed; process %d runs now", first.cmd.Process.Pid, pid); b.Proof("n1") != want {
		t.Errorf("it proves %q, want %q", b.Proof("n1"), want)
	}
	if err := b.Break(ctx, "n1", drill.Pause); err != nil {
		t.Fatal(err)
	}
	if now, err := lookup(pid); err != nil || !now.stopped() {
		t.Errorf("after the pause: %+v, %v", now, err)
	}
	if err := b.Mend(ctx, "n1", drill.Pause); err != nil {
		t.Fatal(err)
	}
	if now, err := lookup(pid); err != nil || now.stopped() {
		t.Errorf("after the end of the pause: %+v, %v", now, err)
	}
}

// TestDrillAgentWrongPid: the agent does nothing to a process that it cannot identify, and the drill
// learns of that before it breaks anything.
func TestDrillAgentWrongPid(t *testing.T) {
	ctx, file := context.Background(), filepath.Join(t.TempDir(), "pid")
	ended := sleeper(t, file)
	if err := ended.kill(); err != nil {
		t.Fatal(err)
	}
	other := sleeper(t, file)
	pid := other.cmd.Process.Pid
	a := &cli.App{Stderr: io.Discard, Env: func(string) string { return testToken }}
	for _, c := range []struct{ name, text, process, want string }{
		{"no number", "one", "", `holds "one", which is not a process id`},
		{"init", "1", "", `holds "1", which is not a process id`},
		{"ended", strconv.Itoa(ended.cmd.Process.Pid), "", "but there is no such process: start the process, or"},
		{"no server", strconv.Itoa(pid), "", fmt.Sprintf("names process %d (sleep 1000), which is no Spex server", pid)},
		{"another program", strconv.Itoa(pid), "payment", `"payment" of --process is not in its command line`},
	} {
		t.Run(c.name, func(t *testing.T) {
			writePID(t, file, c.text)
			touched := filepath.Join(t.TempDir(), "touched")
			command := "touch " + touched
			_, b := testAgent(t, &agentFlags{pidFile: file, process: c.process, commands: map[string]*string{"start": &command}})
			for _, kind := range []drill.FaultKind{drill.Kill, drill.Pause} {
				if err := b.Break(ctx, "n1", kind); err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), file) {
					t.Errorf("%s: %v, want %q and the file", kind, err, c.want)
				}
				if err := b.Mend(ctx, "n1", kind); err != nil {
					t.Errorf("there is nothing to undo: %v", err)
				}
			}
			if _, err := os.Stat(touched); err == nil {
				t.Error("the start command ran after nothing was killed")
			}
			if now, err := lookup(pid); err != nil || now.stopped() {
				t.Errorf("the process that is none of the agent's: %+v, %v", now, err)
			}
			f := &drillFlags{faults: []string{"kill"}, hold: time.Second, agents: []string{"n1=" + b.urls["n1"]}}
			if _, err := newAgents(ctx, a, f, []string{"n1"}); err == nil || !strings.Contains(err.Error(), "nothing was broken") || !strings.Contains(err.Error(), c.want) {
				t.Errorf("a drill with that agent: %v", err)
			}
		})
	}
}

// TestDrillAgentProvesKills: a kill command must kill the process, and a start command must start one.
func TestDrillAgentProvesKills(t *testing.T) {
	ctx, file := context.Background(), filepath.Join(t.TempDir(), "pid")
	p := sleeper(t, file)
	nothing := "true"
	g, b := testAgent(t, &agentFlags{pidCommand: "cat " + file, process: "sleep", commands: map[string]*string{
		"kill": &nothing, "start": &nothing, "pause": &nothing, "resume": &nothing,
	}})
	g.patience, g.startPatience = 10*time.Millisecond, 10*time.Millisecond
	for kind, want := range map[drill.FaultKind]string{drill.Kill: "still runs", drill.Pause: "does not stand still"} {
		if err := b.Break(ctx, "n1", kind); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", kind, err, want)
		}
		if err := b.Mend(ctx, "n1", kind); err != nil {
			t.Errorf("%s: the process runs: %v", kind, err)
		}
	}
	kill := fmt.Sprintf("kill -9 %d", p.cmd.Process.Pid)
	g.flags.commands["kill"] = &kill
	g.patience = endPatience
	if err := b.Break(ctx, "n1", drill.Kill); err != nil {
		t.Fatal(err)
	}
	if err := b.Mend(ctx, "n1", drill.Kill); err == nil || !strings.Contains(err.Error(), "does not run again after 10ms: the output of --pid-command names process") {
		t.Errorf("nothing was started: %v", err)
	}
	sleeper(t, file) // a person starts the process
	if err := b.Mend(ctx, "n1", drill.Kill); err != nil {
		t.Error(err)
	}
}

// TestDrillAgentResumesWhatItPaused: a service manager may take a paused process for dead and start
// another. The agent must still resume the first one.
func TestDrillAgentResumesWhatItPaused(t *testing.T) {
	ctx, file := context.Background(), filepath.Join(t.TempDir(), "pid")
	first := sleeper(t, file)
	_, b := testAgent(t, &agentFlags{pidFile: file, process: "sleep"})
	if err := b.Break(ctx, "n1", drill.Pause); err != nil {
		t.Fatal(err)
	}
	second := sleeper(t, file)
	if err := b.Mend(ctx, "n1", drill.Pause); err != nil {
		t.Fatal(err)
	}
	if now, err := lookup(first.cmd.Process.Pid); err != nil || now.stopped() {
		t.Errorf("the process that was paused: %+v, %v", now, err)
	}
	if want := fmt.Sprintf("process %d stood still; process %d runs now", first.cmd.Process.Pid, second.cmd.Process.Pid); b.Proof("n1") != want {
		t.Errorf("it proves %q, want %q", b.Proof("n1"), want)
	}
}

// TestDrillAgentFollowsOneProcess: --pid means the process that had the id when the agent started, not
// a later one.
func TestDrillAgentFollowsOneProcess(t *testing.T) {
	p := sleeper(t, filepath.Join(t.TempDir(), "pid"))
	g, _ := testAgent(t, &agentFlags{pid: p.cmd.Process.Pid, process: "sleep"})
	if _, err := g.findProcess(); err != nil {
		t.Fatal(err)
	}
	g.first.started += "0"
	if _, err := g.findProcess(); err == nil || !strings.Contains(err.Error(), "has ended, and another process has its id now") {
		t.Errorf("another process has the id: %v", err)
	}
}

// TestDrillAgentServices: an agent whose name no node has is for a service. It must be able to prove
// its faults, and must not break a Spex server.
func TestDrillAgentServices(t *testing.T) {
	text := "true"
	_, service := testAgent(t, &agentFlags{}, "sleep", "1000")
	_, blind := testAgent(t, &agentFlags{commands: map[string]*string{"kill": &text, "start": &text}})
	var said strings.Builder
	a := &cli.App{Stderr: &said, Env: func(string) string { return testToken }}
	f := &drillFlags{faults: []string{"kill"}, hold: time.Second, agents: []string{"n1=" + service.urls["n1"], "payment=" + service.urls["n1"]}}
	b, err := newAgents(context.Background(), a, f, []string{"n1", "n2"})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(b.Nodes(), b.Services()); got != "[n1] [payment]" || !strings.Contains(said.String(), "payment is no node of the cluster") {
		t.Errorf("%s, and it said %q", got, said.String())
	}
	if err := service.Break(t.Context(), "n1", drill.Pause); err != nil {
		t.Fatal(err)
	}
	if _, err := newAgents(t.Context(), a, f, []string{"n1"}); err == nil || !strings.Contains(err.Error(), "nothing was broken: the agent of n1 has the fault pause of another drill under way") {
		t.Errorf("an agent of which two drills ask something: %v", err)
	}
	f.agents = []string{"payment=" + blind.urls["n1"]}
	b, err = newAgents(t.Context(), a, f, []string{"n1"})
	if err != nil || len(b.Services()) != 1 || !strings.Contains(said.String(), "cannot verify its faults") {
		t.Errorf("an agent that sees no process: %v, and it said %q", err, said.String())
	}
	var usage *cli.UsageError
	if err := checkService("n11", agentAnswer{Sees: true, Server: true, Process: "7 (spex server)"}, []string{"n1", "n2"}); !errors.As(err, &usage) || !strings.Contains(err.Error(), "one of n1, n2") {
		t.Errorf("a misspelt node: %v", err)
	}
}

// TestDrillAgentSparesAgents: a search for the text of --process also finds the agent, which must not
// break itself.
func TestDrillAgentSparesAgents(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	p, err := startProcess("sh", []string{"-c", "sleep 1000; true", "spex", "drill", "agent", "--process", "payment"}, "")
	if err != nil {
		t.Fatal(err)
	}
	defer p.kill()
	writePID(t, file, strconv.Itoa(p.cmd.Process.Pid))
	g, _ := testAgent(t, &agentFlags{pidFile: file, process: "payment"})
	if _, err := g.findProcess(); err == nil || !strings.Contains(err.Error(), "which is the agent of a drill") {
		t.Errorf("it would break an agent: %v", err)
	}
}

// TestProcessWithoutCommandLine: the agent waits for a process that is starting or exiting, but not for
// ever.
func TestProcessWithoutCommandLine(t *testing.T) {
	blank := seenProcess{state: "R", command: []string{""}}
	for name, c := range map[string]struct {
		later   seenProcess
		command string
		err     error
		took    time.Duration
	}{
		"starts":        {later: seenProcess{state: "S", command: []string{"spex", "server"}}, command: "spex server", took: 3 * lookEvery},
		"exits":         {later: seenProcess{state: "Z"}, err: errNoProcess, took: 3 * lookEvery},
		"kernel thread": {later: blank, took: execPatience},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			p, err := awaitCommand(func() (seenProcess, error) {
				if time.Since(began) < 3*lookEvery {
					return blank, nil
				}
				return c.later, nil
			})
			if took := time.Since(began); strings.Join(p.command, " ") != c.command || !errors.Is(err, c.err) || took != c.took {
				t.Errorf("%s: %+v, %v after %s; want %q, %v after %s", name, p, err, took, c.command, c.err, c.took)
			}
		})
	}
}

// TestIsServer: the command line identifies a Spex server.
func TestIsServer(t *testing.T) {
	for command, want := range map[string]bool{
		"/usr/bin/spex server --name n1": true, "spex-1.2 --addr a:1 server": true, "spex dev": true,
		"spex watch": false, "payment server": false, "sh -c spex server": false, "": false,
	} {
		if got := (seenProcess{command: strings.Fields(command)}).isServer(); got != want {
			t.Errorf("%q: %v", command, got)
		}
	}
}
