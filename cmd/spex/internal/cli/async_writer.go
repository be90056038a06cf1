package cli

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// This file writes the log of a server, and never lets the server wait for the reader of that
// log. A pipe, a terminal or a socket that nobody reads blocks its writer as soon as it is full.

const (
	// maxWaiting is how many bytes of lines wait for the reader. Beyond that, the oldest lines are lost.
	maxWaiting = 1 << 20
	// patience is how long a Write waits for the reader, unless the reader is known to be late.
	patience = 20 * time.Millisecond
)

// asyncWriter passes lines on to another writer, in order, from a goroutine of its own. It is safe for
// concurrent use. Each Write should have whole lines.
//
// While the other writer keeps up, Write returns after the line is written: a process that panics has then
// written everything that it logged before. Once a line has taken longer than 20 ms, Write returns at once
// until all waiting lines are written. Lines that wait take at most 1 MiB; beyond that, the oldest ones are
// dropped, so that the last words of a process have the best chance.
type asyncWriter struct {
	to io.Writer
	// lost returns the line that stands in place of dropped ones. It may be nil.
	lost func(lines int) []byte

	mu      sync.Mutex // guards the fields below
	waiting [][]byte
	size    int // of waiting, in bytes
	dropped int // lines that were dropped and not reported yet
	// drained is closed when all lines are written. It is nil while no goroutine writes.
	drained chan struct{}
	late    bool
}

// newAsyncWriter returns an asyncWriter that passes lines on to the given one. If lines were dropped, it first writes the
// line that lost returns for their number, as soon as the reader is back. lost may be nil.
func newAsyncWriter(to io.Writer, lost func(lines int) []byte) *asyncWriter {
	return &asyncWriter{to: to, lost: lost}
}

// Write passes a copy of line on. It never fails, and waits at most a moment.
func (w *asyncWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	w.waiting = append(w.waiting, bytes.Clone(line))
	w.size += len(line)
	for w.size > maxWaiting && len(w.waiting) > 1 {
		w.takeLocked()
		w.dropped++
	}
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	drained, late := w.drained, w.late
	w.mu.Unlock()
	if !late && !isClosedWithin(drained, patience) {
		w.mu.Lock()
		// Another drained channel means that the reader has caught up meanwhile.
		w.late = w.late || w.drained == drained
		w.mu.Unlock()
	}
	return len(line), nil
}

// Flush waits until all lines are written, but no longer than the given time. It reports whether they are.
func (w *asyncWriter) Flush(within time.Duration) bool {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	return drained == nil || isClosedWithin(drained, within)
}

func isClosedWithin(ch <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ch:
		return true
	case <-timer.C:
		return false
	}
}

func (w *asyncWriter) takeLocked() []byte {
	line := w.waiting[0]
	w.waiting[0] = nil
	w.waiting = w.waiting[1:]
	w.size -= len(line)
	return line
}

// drain writes lines until none waits.
func (w *asyncWriter) drain() {
	for {
		w.mu.Lock()
		if len(w.waiting) == 0 {
			close(w.drained)
			w.waiting, w.drained, w.late = nil, nil, false
			w.mu.Unlock()
			return
		}
		line, dropped := w.takeLocked(), w.dropped
		w.dropped = 0
		w.mu.Unlock()
		if dropped = w.reportDropped(dropped); !w.write(line) {
			dropped++
		}
		w.mu.Lock()
		w.dropped += dropped
		w.mu.Unlock()
	}
}

// reportDropped writes the line about dropped ones. It returns how many are still to be reported.
func (w *asyncWriter) reportDropped(lines int) int {
	if lines == 0 || w.lost == nil || w.write(w.lost(lines)) {
		return 0
	}
	return lines
}

// write reports whether the line was written. A pipe without a reader refuses it; for a named pipe or a
// full disk, that may pass.
func (w *asyncWriter) write(line []byte) bool {
	_, err := w.to.Write(line)
	return err == nil
}
