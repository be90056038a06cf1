package cli

import (
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// flushPatience is how long a command that ends waits for the readers of its last lines.
const flushPatience = time.Second

// Detach makes a command that serves others independent of the readers of its output: the command goes on
// while nobody reads it, and after the reader has closed it. Lines for which there is no room are dropped;
// on stderr, the line that lost returns for their number replaces them. lost may be nil.
func (a *App) Detach(lost func(lines int) []byte) {
	a.DetachStderr(lost)
	a.Stdout = a.async(a.Stdout, nil)
}

// DetachStderr is like Detach, but stdout stays as it is, for commands whose result must be complete.
// After the reader has closed stdout, writes to it fail and the command cleans up.
func (a *App) DetachStderr(lost func(lines int) []byte) {
	// Go ends a process that writes to a closed stdout or stderr, unless the process asks for the signal.
	// Ignoring the signal would have the same effect here, but child processes would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	_, isFile := a.Stderr.(*os.File)
	a.Stderr = a.async(a.Stderr, lost)
	if isFile {
		log.SetOutput(a.Stderr) // libraries may use the standard logger
	}
}

func (a *App) async(to io.Writer, lost func(lines int) []byte) io.Writer {
	w := newAsyncWriter(to, lost)
	a.detached = append(a.detached, w)
	return w
}

// Flush waits until the lines of detached streams are written, for a second at most. It is safe for
// concurrent use once the streams are detached.
func (a *App) Flush() {
	end := time.Now().Add(flushPatience)
	for _, w := range a.detached {
		w.Flush(time.Until(end))
	}
}

// DetachCrashes lets the Go runtime drop what it prints about a crash if stderr is a pipe that nobody
// reads. The process would otherwise hang in the crash, with its ports open. DetachCrashes must be called
// before Detach. It is not for commands that pass stderr on to child processes: these would find it
// non-blocking.
func (a *App) DetachCrashes() {
	if f, ok := a.Stderr.(*os.File); ok {
		a.Stderr = detachCrashes(f)
	}
}
