// Package launch runs servers as processes for tests and measurements, from building the program to ending the process.
package launch

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"
)

const (
	// pause is the time between two probes of Await.
	pause = 100 * time.Millisecond
	// logEnd is how many bytes of a log an error shows.
	logEnd = 4000
)

// Options says how a process is started and watched. Every field is optional.
type Options struct {
	// Log is the path of a file to which the standard error is appended, and the standard output unless Line is set.
	// Without it, they go where the command says.
	Log string
	// Line is called with each line of the standard output, one after another, and before Done is closed.
	Line func(string)
	// Start replaces the Start method of the command.
	Start func(*exec.Cmd) error
	// Ended is called when the process has ended, before Done is closed.
	Ended func()
}

// Process is one run of a program. It is safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{}
	err  error // of Wait, once done is closed
}

// Start starts a command, for which only the Process may wait. It does so on the goroutine of the caller, whose
// thread matters for SysProcAttr.Pdeathsig. The caller ends the process with Kill or Stop.
func Start(cmd *exec.Cmd, o Options) (_ *Process, err error) {
	if o.Log != "" {
		log, err := os.OpenFile(o.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer log.Close() // the process has its own
		if cmd.Stderr = log; o.Line == nil {
			cmd.Stdout = log
		}
	}
	var stdout io.Reader
	if o.Line != nil {
		if stdout, err = cmd.StdoutPipe(); err != nil {
			return nil, err
		}
	}
	if o.Start == nil {
		o.Start = (*exec.Cmd).Start
	}
	if err := o.Start(cmd); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, log: o.Log, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		if stdout != nil { // Wait closes the pipe, so it comes after the last read
			for lines := bufio.NewScanner(stdout); lines.Scan(); {
				o.Line(lines.Text())
			}
			_, _ = io.Copy(io.Discard, stdout) // after a line that is too long, the process must not block
		}
		p.err = cmd.Wait()
		if o.Ended != nil {
			o.Ended()
		}
	}()
	return p, nil
}

// StartFor is Start for a test, which fails if the process does not start. The end of the test kills the process.
func StartFor(t testing.TB, cmd *exec.Cmd, o Options) *Process {
	t.Helper()
	p, err := Start(cmd, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// Pid returns the id of the process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not ended yet. A nil process, one that was never started, does not run.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Err returns the error of exec.Cmd.Wait: nil after exit status 0, and also while the process runs.
func (p *Process) Err() error {
	if p == nil || p.Running() {
		return nil
	}
	return p.err
}

// State returns how the process has ended, or nil while it runs.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// Signal sends a signal. It fails if the process has ended.
func (p *Process) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Kill kills the process if it is Running, and waits for its end.
func (p *Process) Kill() {
	if p.Running() {
		_ = p.cmd.Process.Kill() // fails only if it has just ended
		<-p.done
	}
}

// Stop sends a signal, and waits for the end of the process; Err and State say how it ended. Stop fails if the process
// had ended before, and if it outlasts the patience. Then it is killed.
func (p *Process) Stop(sig os.Signal, patience time.Duration) error {
	defer p.Kill()
	if err := p.Signal(sig); err != nil {
		return fmt.Errorf("send the signal %q: %w", sig, err)
	}
	select {
	case <-p.done:
		return nil
	case <-time.After(patience):
		return fmt.Errorf("the process has not ended %s after the signal %q", patience, sig)
	}
}

// Await calls probe until it returns nil. It fails when the process ends or the patience is over, with the end of the log.
func (p *Process) Await(ctx context.Context, patience time.Duration, probe func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := probe(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return p.WithLog(fmt.Errorf("the process has ended: %s", p.State()))
		case <-ctx.Done():
			return p.WithLog(fmt.Errorf("the process does not serve: %w", err))
		case <-time.After(pause):
		}
	}
}

// WithLog adds the end of Options.Log to an error, if the process has a log.
func (p *Process) WithLog(err error) error {
	if p.log == "" {
		return err
	}
	log, unread := os.ReadFile(p.log)
	if unread != nil {
		return errors.Join(err, unread)
	}
	return fmt.Errorf("%w\nits log ends with:\n%s", err, log[max(0, len(log)-logEnd):])
}

// Readyz returns a probe for Await that asks the server with this address for HTTP, host:port, whether it is ready.
func Readyz(address string) func(context.Context) error {
	return func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %s", req.URL, resp.Status)
		}
		return nil
	}
}
