package pebblekv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/filesys"
)

// ErrDamaged is wrapped by the errors of a store whose files cannot be trusted: a checksum is wrong, a file is missing, or
// Pebble cannot go on. From then on every read and write fails; Replace still works.
var ErrDamaged = errors.New("the store of instances is damaged")

// health is what a store and its database know about their end.
type health struct {
	dir string
	// open ends when Close begins.
	open       context.Context
	beginClose context.CancelFunc
	damage     atomic.Pointer[error]
	// sound ends when damage is set.
	sound      context.Context
	markFailed context.CancelFunc
}

func newHealth(dir string) *health {
	h := &health{dir: dir}
	h.sound, h.markFailed = context.WithCancel(context.Background())
	h.open, h.beginClose = context.WithCancel(context.Background())
	return h
}

// Err returns why the store cannot go on, or nil. That is damage, found by a call or in the background, or else a shortage at a
// point from which Pebble has no way back. After a shortage the store can be opened again.
func (h *health) Err() error {
	if err := h.damage.Load(); err != nil {
		return *err
	}
	return nil
}

// Failed returns a channel that is closed when Err is set.
func (h *health) Failed() <-chan struct{} { return h.sound.Done() }

// fail ends the use of the store, and returns the first cause that was recorded.
func (h *health) fail(cause error) error {
	err := fmt.Errorf("%w: %s: %w", ErrDamaged, h.dir, cause)
	if filesys.Shortage(cause) {
		err = h.plain(cause)
	}
	if h.damage.CompareAndSwap(nil, &err) {
		h.markFailed()
	}
	return h.Err()
}

// judge returns the result of an operation on the database, given what Pebble has returned.
func (h *health) judge(err error) error {
	switch {
	case h.Err() != nil || err == nil:
		return h.Err()
	case errors.As(err, new(*storeError)):
		return err
	case isDamage(err):
		return h.fail(err)
	}
	return h.plain(err)
}

// storeError is an error that leaves the store sound.
type storeError struct {
	dir string
	err error
}

func (e *storeError) Error() string { return fmt.Sprintf("store of instances %s: %v", e.dir, e.err) }
func (e *storeError) Unwrap() error { return e.err }

// plain returns an error that is known not to be damage, or nil.
func (h *health) plain(err error) error {
	if err == nil {
		return nil
	}
	return &storeError{h.dir, err}
}

// isDamage tells an error of the files from one of the circumstances, such as a full disk or too many open files.
func isDamage(err error) bool {
	var errno syscall.Errno
	switch {
	case filesys.Shortage(err):
		return false
	case pebble.IsCorruptionError(err), errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EIO):
		return true
	case errors.As(err, &errno), errors.Is(err, kv.ErrClosed), errors.Is(err, errReplaced):
		return false
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return false
	}
	return true
}

// sleep waits, and reports whether the store is still open.
func (h *health) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-h.open.Done():
		return false
	}
}

// gate lets a Close wait for the running calls, and refuses later ones.
type gate struct {
	mu     sync.Mutex // guards closed
	closed bool
	calls  sync.WaitGroup
}

// enter reports whether the gate is open. If so, the caller must leave.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.calls.Add(1)
	}
	return !g.closed
}

func (g *gate) leave() { g.calls.Done() }

// close waits for the running calls, and reports whether the gate was open.
func (g *gate) close() bool {
	g.mu.Lock()
	was := !g.closed
	g.closed = true
	g.mu.Unlock()
	g.calls.Wait()
	return was
}
