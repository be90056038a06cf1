// Package diskstate runs the state machine of a shard on a store on disk. It writes the changed records back before they
// fill the cache, holds entries back while the cache is full, and sweeps out the records that a split has left behind.
//
// The state on disk is that of the last checkpoint. Its owner keeps a log of the entries after it, and applies them again
// after a restart. The package knows neither Raft nor that log.
//
// # Checkpoints
//
// A step writes nothing here. It changes a record in the cache, and the owner's log serves as the write-ahead log. A checkpoint
// writes the changed records, their index keys and the rest of the state in one atomic ingestion. The log may be cut only
// behind a checkpoint. Models, counts, deviations, reports and waiting steps are bounded, so they also stay in memory.
//
// Below feature.Disk, full snapshots are written too, and the state on disk is only derived from them. So neither an upgrade
// nor a rollback needs another conversion.
//
// # One database for each replica
//
// Damage, a copy or a removal concerns only the database of one replica. Its keys are in the order of the ids. With the slot in
// front of each key, a split would move nothing. But a list by id or prefix would have to merge thousands of slots, and
// snapshots and state hashes would change their order in the middle of a rolling upgrade. So a split clones the files by hard
// links, and each half ignores the keys of the other until it has swept them out.
package diskstate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/bug"
	"github.com/spexio/spex/internal/sys/filesys"
	"github.com/spexio/spex/internal/sys/signal"
)

// The kinds of errors that an owner can do something about. Test them with errors.Is.
var (
	// ErrDamaged means that the directory does not hold the state that it should. It must be discarded and made anew.
	ErrDamaged = errors.New("the state on disk is damaged")
	// ErrUnavailable means that the directory could not be opened or written, for example because the disk is full.
	// Opening it again later may help.
	ErrUnavailable = errors.New("the state on disk cannot be used at present")
)

// Options configure a Machine.
type Options struct {
	// Stores is what the stores of a process share.
	Stores *pebblekv.Shared
	// Dir holds the state. If it does not exist, the shard is empty, and the first checkpoint creates it.
	Dir string
	// Owner identifies the log that the state belongs to. A directory of another owner is refused, and one without an
	// owner is adopted. If Owner is empty, neither happens.
	Owner string
	// CacheBytes bounds the records in memory.
	CacheBytes int64
	// Budget, if set, decides CacheBytes while the machine is open.
	Budget *Budget
	// After, if set, is called after each applied entry and each Restore, on their goroutine. Its error is theirs.
	After func(*Machine) error
	// Interrupt, if set, is called now and then while Restore loads a snapshot. An error ends the loading, for example
	// before the disk is full.
	Interrupt func() error
	// Logger may be nil.
	Logger *slog.Logger
}

// Machine is a shard whose instances are on disk. One goroutine at a time calls Apply, ApplyUnread and Restore. The other
// methods are safe for concurrent use. An idle Machine has no timers.
type Machine struct {
	opts  Options
	shard *fsm.Shard
	// store is that of the shard. It is kept here too, so that Close needs no lock of a shard that hangs.
	store      atomic.Pointer[pebblekv.Store]
	cacheBytes atomic.Int64
	// loan is what the shard has of the reserve of Budget, and nil without a Budget.
	loan *kv.Loan
	// unweighed is the size of the entries that Budget has not weighed yet. waited is the time in AwaitRoom.
	unweighed, waited atomic.Int64

	// asks carries requests for a checkpoint, each with a channel for the result.
	asks chan chan error
	// filling is set when a checkpoint may be due, unswept when there may be records to sweep out, and replaced when
	// the shard has another store.
	filling, unswept, replaced signal.Wake
	sweeping                   *sweeping
	// kept estimates the bytes on disk that the last split has left to the shard. It is 0 once the rest is swept out.
	kept atomic.Int64
	// written wakes those who wait for room in the cache.
	written signal.Broadcast
	// unwritable is why the last checkpoint has failed, or nil.
	unwritable atomic.Pointer[error]
	// owned is set when the directory names its owner. After Open, only writeLoop uses it.
	owned bool

	failOnce sync.Once
	// failed is closed after cause is set.
	failed chan struct{}
	cause  error

	closeOnce sync.Once
	// closing ends the goroutines. closed is closed when they have ended, after closeErr is set.
	closing, closed chan struct{}
	closeErr        error
	tasks           sync.WaitGroup
}

// Open opens the state at its last checkpoint. An error is ErrDamaged or ErrUnavailable.
func Open(o Options) (*Machine, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	m := &Machine{
		opts: o, asks: make(chan chan error), filling: signal.NewWake(), unswept: signal.NewWake(), replaced: signal.NewWake(),
		failed: make(chan struct{}), closing: make(chan struct{}), closed: make(chan struct{}),
	}
	if m.sweeping = new(sweeping); o.Budget != nil {
		m.sweeping = &o.Budget.sweeping
	}
	if err := m.checkOwner(); err != nil {
		return nil, err
	}
	store, err := o.Stores.Open(filepath.Join(o.Dir, storeDir))
	if err != nil {
		return nil, m.readError(err)
	}
	if m.shard, err = fsm.OpenShard(store, o.CacheBytes); err != nil {
		return nil, errors.Join(m.readError(err), store.Close())
	}
	m.store.Store(store)
	m.cacheBytes.Store(o.CacheBytes)
	if o.Budget != nil {
		m.loan = o.Budget.reserve.Open()
		m.shard.UseLoan(m.loan)
	}
	o.Budget.join(m)
	m.Sweep()
	m.tasks.Go(m.writeLoop)
	m.tasks.Go(m.watchLoop)
	return m, nil
}

func (m *Machine) errorOf(kind, err error) error {
	if filesys.Shortage(err) {
		return fmt.Errorf("%w: %s: %w; %s", ErrUnavailable, m.opts.Dir, err, filesys.Remedy(err))
	}
	return fmt.Errorf("%w: %s: %w", kind, m.opts.Dir, err)
}

// readError tells damage, for which the owner deletes the directory, from a bug, from the data of a newer release, and from the
// circumstances, such as too many open files.
func (m *Machine) readError(err error) error {
	if errors.Is(err, bug.Err) {
		return err
	}
	intact := errors.As(err, new(syscall.Errno)) || errors.Is(err, kv.ErrClosed) || errors.Is(err, feature.ErrNewer)
	if intact && !errors.Is(err, pebblekv.ErrDamaged) {
		return m.errorOf(ErrUnavailable, err)
	}
	return m.errorOf(ErrDamaged, err)
}

// Shard returns the shard, to read from it.
func (m *Machine) Shard() *fsm.Shard { return m.shard }

// Applied returns the log index of the last applied entry.
func (m *Machine) Applied() uint64 { return m.shard.Applied() }

// Snapshot pins a view of the whole state, which the caller must release.
func (m *Machine) Snapshot() machine.Snapshot { return m.shard.Snapshot() }

// Bytes returns how much of the disk the state takes.
func (m *Machine) Bytes() int64 { return m.store.Load().Bytes() }

// SetCacheBytes changes the bound of the records in memory. It does not wait for the shard.
func (m *Machine) SetCacheBytes(n int64) {
	m.cacheBytes.Store(n)
	m.filling.Set()
}

// Apply applies an entry. It does not wait for room in the cache: call AwaitRoom first.
func (m *Machine) Apply(index uint64, data []byte) ([]machine.Result, error) {
	m.opts.Budget.note(m, len(data))
	return m.applied(m.shard.Apply(index, data))
}

// ApplyUnread is Apply for an entry whose results no caller reads; see fsm.Shard.ApplyUnread.
func (m *Machine) ApplyUnread(index uint64, data []byte) ([]machine.Result, error) {
	m.opts.Budget.note(m, len(data))
	return m.applied(m.shard.ApplyUnread(index, data))
}

func (m *Machine) applied(results []machine.Result, err error) ([]machine.Result, error) {
	if err == nil {
		err = m.after()
	}
	// The results are wrong if a read failed while they were made.
	if damage := m.Err(); damage != nil {
		return nil, damage
	}
	if err != nil {
		return nil, err
	}
	if m.checkpointDue() {
		m.filling.Set()
	}
	return results, nil
}

func (m *Machine) after() error {
	if m.opts.After == nil {
		return nil
	}
	if err := m.opts.After(m); err != nil {
		return m.errorOf(ErrUnavailable, err)
	}
	return nil
}

// Err returns why a read has failed, or the damage that the store itself has found: ErrDamaged, ErrUnavailable or
// bug.Err. From then on the shard applies nothing, and what was read from it may be wrong.
func (m *Machine) Err() error {
	if err := m.shard.Err(); err != nil {
		m.fail(err)
	}
	select {
	case <-m.failed:
		return m.cause
	default:
		return nil
	}
}

// Failed returns a channel that is closed when Err is set.
func (m *Machine) Failed() <-chan struct{} { return m.failed }

func (m *Machine) fail(err error) {
	m.failOnce.Do(func() {
		m.cause = m.readError(err)
		close(m.failed)
	})
}

// watchLoop notices the damage that readers and compactions find.
func (m *Machine) watchLoop() {
	for {
		store := m.store.Load()
		select {
		case <-m.shard.Failed():
			m.fail(m.shard.Err())
		case <-store.Failed():
			m.fail(store.Err())
		case <-m.replaced:
			continue
		case <-m.closing:
		}
		return
	}
}

// Close takes a last checkpoint, for at most closePatience, and closes the store. That interrupts a write that hangs.
// If ctx ends first, Close returns an error, and a later call waits for the rest.
func (m *Machine) Close(ctx context.Context) error {
	m.closeOnce.Do(func() {
		last, cancel := context.WithTimeout(ctx, closePatience)
		defer cancel()
		if err := m.Checkpoint(last); err != nil && m.Err() == nil {
			m.opts.Logger.Warn("the state is closed without a last checkpoint: the next start applies more of the log", "error", err)
		}
		close(m.closing)
		m.opts.Budget.leave(m)
		m.loan.End()
		go func() {
			defer close(m.closed)
			m.closeErr = m.store.Load().Close()
			m.tasks.Wait()
		}()
	})
	select {
	case <-m.closed:
		return m.closeErr
	case <-ctx.Done():
		return fmt.Errorf("close %s: %w", m.opts.Dir, ctx.Err())
	}
}
