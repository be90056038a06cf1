package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/safefile"
)

// hangups decides what SIGHUP does: it ends a command, unless the command has a use for it.
type hangups struct{ use atomic.Pointer[func()] }

// takeOver makes SIGHUP call f from now on. The command then survives the loss of its terminal.
func (h *hangups) takeOver(f func()) { h.use.Store(&f) }

// endPatience is how long a command may take to end after a signal. lastWords is how long the message about it may take then.
const endPatience, lastWords = 600 * time.Millisecond, 200 * time.Millisecond

// ending ends a command that does not heed a signal, since it computes or waits for its input.
type ending struct {
	// say is set for a command that has work to do after a signal.
	say atomic.Pointer[func()]
}

// takeTime is cli.App.TakeTime.
func (e *ending) takeTime(say func()) { e.say.Store(&say) }

// await runs a command, and returns its exit status. It may leave the command running, so the process must end then.
func (e *ending) await(ctx context.Context, stderr io.Writer, command func() int) int {
	status := make(chan int, 1)
	go func() { status <- command() }()
	select {
	case s := <-status:
		return s
	case <-ctx.Done():
	}
	select {
	case s := <-status:
		return s
	case <-time.After(endPatience):
	}
	if say := e.say.Load(); say != nil {
		go (*say)()
		return <-status
	}
	safefile.Abandon()
	said := make(chan struct{})
	go func() { // nobody may be reading
		cli.Println(stderr, "spex: interrupted")
		close(said)
	}()
	select {
	case <-said:
	case <-time.After(lastWords):
	}
	return cli.ExitFailed
}

// endSignals returns the signals that end a command: SIGINT, SIGTERM and SIGHUP. It leaves out SIGHUP, the
// loss of the terminal, if the process ignores it, as under nohup.
func endSignals() []os.Signal {
	list := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		list = append(list, syscall.SIGHUP)
	}
	return list
}

// endContext returns a context that ends with the first of endSignals that the command has no use for,
// so that the command ends in good order. The next one ends the process at once.
func (h *hangups) endContext() (ctx context.Context, stop context.CancelFunc) {
	ctx, end := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, endSignals()...)
	stop = func() {
		signal.Stop(signals)
		end()
	}
	go func() {
		for {
			select {
			case got := <-signals:
				if use := h.use.Load(); got == syscall.SIGHUP && use != nil {
					(*use)()
					continue
				}
				stop()
				return
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, stop
}
