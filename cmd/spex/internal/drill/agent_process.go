package drill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/drill"
)

const (
	// endPatience is how long a process may take to end, stop or continue after a signal.
	endPatience = 10 * time.Second
	// startPatience is how long a process may take to appear after its start command.
	startPatience = 30 * time.Second
	// maxCommandOutput is how many bytes runCommand reads from the end of the output of a command.
	maxCommandOutput = 2 << 10
)

// sees reports whether the agent knows which process it breaks.
func (g *agent) sees() bool { return len(g.command) > 0 || g.flags.followed() || g.flags.pid != 0 }

// findProcess returns the process that the agent breaks. It is an error if the agent cannot identify
// that process.
func (g *agent) findProcess() (seenProcess, error) {
	if g.child != nil {
		p, err := lookup(g.child.cmd.Process.Pid)
		if errors.Is(err, errNoProcess) || !g.child.running() {
			return p, fmt.Errorf("the command %q has ended on its own: see its output, which the agent passes on", g.command[0])
		}
		return p, err
	}
	pid, where, err := g.pid()
	if err != nil {
		return seenProcess{}, err
	}
	p, err := lookup(pid)
	switch {
	case errors.Is(err, errNoProcess):
		return p, fmt.Errorf("%s names process %d, but there is no such process: start the process, or correct the process id", where, pid)
	case err != nil:
		return p, fmt.Errorf("%s names process %d, which cannot be inspected: %w", where, pid, err)
	case p.isAgent():
		return p, fmt.Errorf("%s names process %s, which is the agent of a drill, not the process to break: correct the process id", where, p)
	case g.flags.process != "" && !strings.Contains(strings.Join(p.command, " "), g.flags.process):
		return p, fmt.Errorf("%s names process %s, and %q of --process is not in its command line: correct the process id or --process", where, p, g.flags.process)
	case g.flags.process == "" && !p.isServer():
		return p, fmt.Errorf("%s names process %s, which is no Spex server: correct the process id, or, if the process is a service, give --process with a text of its command line", where, p)
	case g.flags.pid != 0 && g.first.pid != 0 && !p.same(g.first):
		return p, fmt.Errorf("the process of %s has ended, and another process has its id now: start the agent with the present process id, or use --pid-file", where)
	}
	return p, nil
}

// pid returns the id of the process that the agent breaks, and where the id comes from.
func (g *agent) pid() (pid int, where string, err error) {
	text := ""
	switch {
	case g.flags.pidFile != "":
		data, err := os.ReadFile(g.flags.pidFile)
		if err != nil {
			return 0, "", fmt.Errorf("--pid-file: %w", err)
		}
		text, where = string(data), "the file "+g.flags.pidFile
	case g.flags.pidCommand != "":
		if text, err = runCommand(g.flags.pidCommand); err != nil {
			return 0, "", fmt.Errorf("--pid-command: %w", err)
		}
		where = "the output of --pid-command"
	default:
		return g.flags.pid, "--pid", nil
	}
	text = strings.TrimSpace(text)
	if pid, err = strconv.Atoi(text); err != nil || pid <= 1 {
		return 0, "", fmt.Errorf("%s holds %q, which is not a process id: it must be a number above 1", where, text)
	}
	return pid, where, nil
}

// makeFault makes a fault, and proves that it has happened.
func (g *agent) makeFault(kind drill.FaultKind) error {
	err := g.runVerb(string(kind), func() error { return g.signal(g.hit, kind) })
	if err != nil || kind == drill.Isolate || !g.sees() {
		return err
	}
	happened, proof, not := g.hit.gone, "was killed", "still runs"
	if kind == drill.Pause {
		happened, proof, not = g.hit.standsStill, "stood still", "does not stand still"
	}
	if ok, err := await(g.patience, happened); !ok {
		return withCause(err, "process %s %s, %s after the %s", g.hit, not, g.patience, kind)
	}
	if kind == drill.Kill && g.child != nil { // until the agent has reaped its child, it would not restart it
		<-g.child.done
	}
	g.proof = fmt.Sprintf("process %d %s", g.hit.pid, proof)
	return nil
}

// undoFault undoes a fault, and waits until the process runs.
func (g *agent) undoFault(kind drill.FaultKind) error {
	verb, itself, patience := "resume", g.resume, g.patience
	switch kind {
	case drill.Isolate:
		return g.runVerb("connect", nil)
	case drill.Kill:
		verb, itself, patience = "start", g.restart, g.startPatience
	}
	if err := g.runVerb(verb, itself); err != nil || !g.sees() {
		return err
	}
	var now seenProcess
	runs, err := await(patience, func() (ok bool, err error) {
		now, err = g.findProcess()
		return err == nil && !now.stopped(), err
	})
	if !runs {
		return withCause(err, "the process does not run again after %s", patience)
	}
	if g.proof != "" && !now.same(g.hit) {
		g.proof += fmt.Sprintf("; process %d runs now", now.pid)
	}
	return nil
}

// withCause returns an error with a message and a cause, which may be nil.
func withCause(err error, format string, args ...any) error {
	if err == nil {
		return fmt.Errorf(format, args...)
	}
	return fmt.Errorf(format+": %w", append(args, err)...)
}

// runVerb runs the shell command that the flags have for a verb. If there is none, runVerb calls the
// function in its second parameter instead.
func (g *agent) runVerb(verb string, itself func() error) error {
	if command := *g.flags.commands[verb]; command != "" {
		_, err := runCommand(command)
		return err
	}
	return itself()
}

// restart starts the command of the agent again.
func (g *agent) restart() (err error) {
	if !g.child.running() {
		g.child, err = startProcess(g.command[0], g.command[1:], "")
	}
	return err
}

// resume continues the paused process. If that process has ended meanwhile, there is nothing to
// continue: a process that replaced it was never paused.
func (g *agent) resume() error {
	if gone, err := g.hit.gone(); gone || err != nil {
		return err
	}
	return g.signal(g.hit, "")
}

// signal kills or pauses the process p; the kind "" continues it. Another process
// that has the id of p by now gets no signal.
func (g *agent) signal(p seenProcess, kind drill.FaultKind) error {
	if g.child != nil {
		switch kind {
		case drill.Kill:
			return g.child.kill()
		case drill.Pause:
			return g.child.pause()
		}
		return g.child.resume()
	}
	// From here on the handle stands for this process only, even if its id is used again.
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return err
	}
	defer func() { _ = handle.Release() }()
	if gone, err := p.gone(); err != nil || gone {
		return withCause(err, "process %s has ended on its own", p)
	}
	switch kind {
	case drill.Kill:
		return handle.Kill()
	case drill.Pause:
		return pauseProcess(handle)
	}
	return resumeProcess(handle)
}

// runCommand runs a command in a shell and returns its output. The output goes to a file, not a pipe:
// background processes of the command may keep it open, and runCommand must not wait for them.
func runCommand(command string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTime)
	defer cancel()
	out, err := os.CreateTemp("", "spex-agent-")
	if err != nil {
		return "", err
	}
	defer func() {
		_ = out.Close()
		_ = os.Remove(out.Name())
	}()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Stdout, cmd.Stderr = out, out
	failed := cmd.Run()
	wrote, err := out.Stat()
	if err != nil {
		return "", err
	}
	text := make([]byte, min(wrote.Size(), maxCommandOutput))
	if _, err := out.ReadAt(text, wrote.Size()-int64(len(text))); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if failed != nil {
		return "", fmt.Errorf("%s: %w: %s", command, failed, strings.TrimSpace(string(text)))
	}
	return string(text), nil
}
