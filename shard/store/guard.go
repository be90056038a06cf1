package store

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/filesys"
)

// latch holds the first failure of any write of a Store. raft goes on after an error of
// its store, and a write that was abandoned may still land and then collide with its
// retry. So no write follows the first failure: every later write fails at once. On the
// first failure the latch also calls onFatal, which ends the process.
type latch struct {
	log      *slog.Logger
	onFatal  func(error)
	deadline time.Duration

	mu  sync.Mutex // guards err
	err error
}

// failed returns the error that every write gets after the first failure.
func (l *latch) failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrFailed, l.err)
}

// fail records err. If it is the first failure, fail calls onFatal.
func (l *latch) fail(err error) {
	if filesys.Shortage(err) {
		err = fmt.Errorf("%w; %s", err, filesys.Remedy(err))
	}
	l.mu.Lock()
	first := l.err == nil
	if first {
		l.err = err
	}
	l.mu.Unlock()
	if first {
		l.log.Error("a write to the store failed; nothing more is written, and the process must end", "error", err)
		l.onFatal(err)
	}
}

// write runs one durable write. It waits for the write even past the deadline, because a
// write cannot be cancelled: raft must not learn of a failure while the entry may still
// land. If the write never returns, only the end of the process ends the wait.
func (l *latch) write(what string, group uint32, fn func() error) error {
	end, err := l.begin(what, group)
	if err != nil {
		return err
	}
	return end(fn())
}

// begin begins a durable write. When the write has returned, the caller passes its result
// to end, and takes the error that end returns as the result.
func (l *latch) begin(what string, group uint32) (end func(error) error, err error) {
	if err := l.failed(); err != nil {
		return nil, err
	}
	late := func() error {
		return fmt.Errorf("%w: the write to disk (%s, group %d) has not finished after %v", ErrWriteDeadline, what, group, l.deadline)
	}
	// A pause of the whole process, as of a virtual machine that moves, is no hung disk. So the second half of the time begins
	// only when the process runs again.
	var decided atomic.Bool
	timer := time.AfterFunc(l.deadline/2, func() {
		time.AfterFunc(l.deadline/2, func() {
			if decided.CompareAndSwap(false, true) {
				l.fail(late())
			}
		})
	})
	return func(err error) error {
		timer.Stop()
		if !decided.CompareAndSwap(false, true) {
			return late()
		}
		if err == nil {
			return nil
		}
		err = fmt.Errorf("write to disk (%s, group %d): %w", what, group, err)
		l.fail(err)
		return err
	}, nil
}

// gate lets Close wait for the running calls, and refuses later ones. A raft that
// outlives its shutdown deadline must not reach a closed database.
type gate struct {
	mu     sync.RWMutex // guards closed; a running call holds the read lock, and close takes the write lock
	closed bool
}

func (g *gate) do(fn func() error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.closed {
		return ErrClosed
	}
	return fn()
}

// close closes the gate and waits for the running calls. It reports whether the gate
// was open.
func (g *gate) close() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	was := !g.closed
	g.closed = true
	return was
}

// guardedLog protects a LogStore with the latch and the gate.
type guardedLog struct {
	inner raft.LogStore
	log   *logStore // the log itself, also if inner is a middleware
	group uint32
	latch *latch
	gate  *gate
}

// IsMonotonic returns the answer of inner. If inner does not have this method, it is a
// middleware around a log of this package, and these logs are all monotonic.
func (g *guardedLog) IsMonotonic() bool {
	if m, ok := g.inner.(raft.MonotonicLogStore); ok {
		return m.IsMonotonic()
	}
	return true
}

func (g *guardedLog) FirstIndex() (uint64, error) { return g.index(g.inner.FirstIndex) }

func (g *guardedLog) LastIndex() (uint64, error) { return g.index(g.inner.LastIndex) }

func (g *guardedLog) index(read func() (uint64, error)) (index uint64, err error) {
	err = g.gate.do(func() error {
		index, err = read()
		return err
	})
	return index, err
}

func (g *guardedLog) GetLog(index uint64, l *raft.Log) error {
	return g.gate.do(func() error { return g.inner.GetLog(index, l) })
}

func (g *guardedLog) StoreLog(l *raft.Log) error {
	return g.write("StoreLog", func() error { return g.inner.StoreLog(l) })
}

func (g *guardedLog) StoreLogs(logs []*raft.Log) error {
	return g.write("StoreLogs", func() error { return g.inner.StoreLogs(logs) })
}

func (g *guardedLog) DeleteRange(from, to uint64) error {
	return g.write("DeleteRange", func() error { return g.inner.DeleteRange(from, to) })
}

func (g *guardedLog) write(what string, fn func() error) error {
	return g.gate.do(func() error { return g.latch.write(what, g.group, fn) })
}

// guardedStable protects a StableStore with the latch and the gate. It returns the
// errors of reads unchanged, because raft compares the text of "not found". A write begins
// when the group's whole log is on disk (see StoreLogsAsync).
type guardedStable struct {
	inner raft.StableStore
	log   *logStore // nil until the log is open
	group uint32
	latch *latch
	gate  *gate
}

func (g *guardedStable) Get(key []byte) (val []byte, err error) {
	err = g.gate.do(func() error {
		val, err = g.inner.Get(key)
		return err
	})
	return val, err
}

func (g *guardedStable) GetUint64(key []byte) (val uint64, err error) {
	err = g.gate.do(func() error {
		val, err = g.inner.GetUint64(key)
		return err
	})
	return val, err
}

func (g *guardedStable) Set(key, val []byte) error {
	return g.write("stable Set", func() error { return g.inner.Set(key, val) })
}

func (g *guardedStable) SetUint64(key []byte, val uint64) error {
	return g.write("stable SetUint64", func() error { return g.inner.SetUint64(key, val) })
}

func (g *guardedStable) write(what string, fn func() error) error {
	return g.gate.do(func() error {
		if g.log != nil {
			if err := g.log.awaitAllSynced(); err != nil {
				return err
			}
		}
		return g.latch.write(what, g.group, fn)
	})
}
