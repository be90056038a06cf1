package diskstate

import (
	"context"
	"errors"
	"time"

	"github.com/spexio/spex/internal/sys/failpoint"
)

const (
	// firstRetry is the pause after a checkpoint that failed. It doubles with each further failure, up to lastRetry.
	firstRetry, lastRetry = 250 * time.Millisecond, 10 * time.Second
	// closePatience is how long Close waits for its checkpoint.
	closePatience = 10 * time.Second
)

var errClosed = errors.New("the state is closed")

// checkpointDue reports whether changed records take half of the cache. The other half takes those that change during the
// checkpoint.
func (m *Machine) checkpointDue() bool { return m.shard.Unwritten() > m.cacheBytes.Load()/2 }

func (m *Machine) full() bool { return m.shard.Unwritten() > m.cacheBytes.Load() }

// AwaitRoom waits while changed records fill the cache: that is how a slow or full disk slows the callers of a shard down.
// It returns early when stop is closed, or the machine fails or closes. An entry may be applied all the same then.
func (m *Machine) AwaitRoom(stop <-chan struct{}) {
	if !m.full() {
		return
	}
	defer func(began time.Time) { m.waited.Add(int64(time.Since(began))) }(time.Now())
	for m.full() {
		written := m.written.Changed()
		m.filling.Set()
		select {
		case <-written:
			continue
		case <-stop:
		case <-m.failed:
		case <-m.closing:
		}
		return
	}
}

// Checkpoint returns when all entries that were applied before the call are durable. If ctx ends first, the checkpoint
// goes on.
func (m *Machine) Checkpoint(ctx context.Context) error {
	done := make(chan error, 1)
	asks := m.asks
	for {
		select {
		case asks <- done:
			asks = nil
		case err := <-done:
			return err
		case <-m.failed:
			return m.cause
		case <-m.closing:
			return errClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Unwritable returns why the last checkpoint has failed, or nil. The machine tries again by itself.
func (m *Machine) Unwritable() error {
	if err := m.unwritable.Load(); err != nil {
		return *err
	}
	return nil
}

// writeLoop makes the writes that may take long, so that no caller has to wait for them beyond its own deadline.
func (m *Machine) writeLoop() {
	var retry, sweep <-chan time.Time
	var wantedAt int64
	pause, cacheBytes := firstRetry, m.opts.CacheBytes
	for {
		var asked chan error
		select {
		case asked = <-m.asks:
		case <-m.filling:
			if n, wanted := m.cacheBytes.Load(), m.loan.WantedAt(); n != cacheBytes || wanted != wantedAt {
				cacheBytes, wantedAt = n, wanted
				m.shard.SetCacheBytes(n) // which also gives back borrowed memory
			}
			if !m.checkpointDue() {
				m.written.Fire() // the cache has grown, or Restore has emptied it
				continue
			} else if retry != nil {
				continue
			}
		case <-retry:
		case <-m.unswept:
			sweep = m.sweepSome()
			continue
		case <-sweep:
			sweep = m.sweepSome()
			continue
		case <-m.failed:
			return
		case <-m.closing:
			return
		}
		err := m.checkpoint()
		if asked != nil {
			asked <- err
		}
		if err == nil {
			retry, pause = nil, firstRetry
			m.unwritable.Store(nil)
			m.written.Fire()
			continue
		}
		m.unwritable.Store(&err)
		m.warn("could not write changed instances to disk: the shard tries again, and waits if they fill its cache", err)
		retry, pause = time.After(pause), min(2*pause, lastRetry)
	}
}

func (m *Machine) checkpoint() error {
	before := m.shard.Checkpointed()
	index, err := m.shard.Checkpoint()
	if err == nil && index > 0 {
		err = m.own()
	}
	if err != nil {
		if damage := m.store.Load().Err(); damage != nil {
			m.fail(damage)
		}
		if damage := m.Err(); damage != nil {
			return damage
		}
		return m.errorOf(ErrUnavailable, err)
	}
	if index > before {
		failpoint.Hit("diskstate/checkpoint-written")
	}
	return nil
}

// warn logs a failed write, unless damage or Close is its cause.
func (m *Machine) warn(text string, err error) {
	select {
	case <-m.failed:
	case <-m.closing:
	default:
		m.opts.Logger.Warn(text, "error", err)
	}
}
