package pebblekv

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/filesys"
)

// database is one generation of a store. It stays open until the store and all its views are closed.
type database struct {
	*health
	shared *Shared
	name   string
	path   string
	pebble *pebble.DB
	opts   *pebble.Options
	lock   *pebble.Lock
	turn   *turn
	// users counts the store and its views.
	users atomic.Int32
	// discard says that the files go with the last user.
	discard atomic.Bool
	bytes   atomic.Int64
	// failing says that a failure in the background was logged, and no compaction has succeeded since.
	failing atomic.Bool
	// background keeps what follows a compaction apart from opening and closing.
	background gate
	ready      chan struct{}
	iterators  iterators
	// manifest is the number of the newest manifest that was begun since opening.
	manifest atomic.Uint64
	// These belong to the writer. duringPurge is the part of removals that came after the last purge began.
	removals, duringPurge removals
	// removed is the value of removedKey.
	removed atomic.Int64

	mu sync.Mutex // guards the fields below
	// compacted is closed and replaced after each compaction.
	compacted chan struct{}
	// compactErr is the result of the last compaction.
	compactErr error
}

// openDatabase opens a generation, or creates it.
func (sh *Shared) openDatabase(h *health, name string, create bool) (*database, error) {
	if !sh.gate.enter() {
		return nil, kv.ErrClosed
	}
	defer sh.gate.leave()
	d := &database{
		health: h, shared: sh, name: name, path: sh.fs.PathJoin(h.dir, name),
		ready: make(chan struct{}), compacted: make(chan struct{}),
	}
	d.users.Store(1)
	d.turn = &turn{scheduler: sh.compactions, done: d.afterCompaction, spare: sh.spare}
	defer close(d.ready)
	if create {
		if err := makeDir(sh.fs, d.path); err != nil {
			return nil, h.plain(err)
		}
	}
	var err error
	if d.lock, err = pebble.LockDirectory(d.path, sh.fs); err != nil {
		return nil, fmt.Errorf("lock the store of instances %s, which may still be in use: %w", d.path, err)
	}
	if err := d.start(create); err != nil {
		d.turn.Unregister()
		return nil, errors.Join(h.judge(err), d.lock.Close())
	}
	sh.databases.Add(1)
	return d, nil
}

func (d *database) start(create bool) error {
	names, err := d.shared.fs.List(d.path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, logSuffix) { // empty. Pebble would keep them until a flush, which never comes
			if err := d.shared.fs.Remove(d.shared.fs.PathJoin(d.path, name)); err != nil {
				return err
			}
		}
	}
	files := &guardedFS{FS: d.shared.fs, health: d.health, dir: d.path, spare: d.shared.spare}
	if !create {
		if err := files.checkManifest(names); err != nil {
			return err
		}
	}
	files.creating.Store(create)
	o := d.shared.options()
	o.FS, o.Lock, o.Logger, o.ErrorIfNotExists = files, d.lock, logger{d, files}, !create
	o.EventListener = &pebble.EventListener{
		BackgroundError: d.backgroundError,
		ManifestCreated: func(info pebble.ManifestCreateInfo) {
			if info.Err == nil {
				d.manifest.Store(uint64(info.FileNum))
			}
		},
		CompactionEnd:  d.compactionEnd,
		DataCorruption: func(info pebble.DataCorruptionInfo) { _ = d.fail(info.Details) },
	}
	o.Experimental.CompactionScheduler = d.turn
	o.EnsureDefaults()
	d.opts = o
	if d.pebble, err = pebble.Open(d.path, o); err != nil {
		return err
	}
	if err := files.finishOpening(); err != nil {
		return errors.Join(err, d.pebble.Close())
	}
	d.depth()
	return nil
}

// release ends one use of the database.
func (d *database) release() error {
	if d.users.Add(-1) > 0 {
		return nil
	}
	d.shared.databases.Add(-1)
	d.turn.stop()
	d.background.close()
	d.iterators.reset()
	err := errors.Join(d.pebble.Close(), d.lock.Close())
	if d.Err() != nil {
		err = nil // it is known, and leaves Pebble with files that it could not remove
	}
	if d.discard.Load() {
		err = errors.Join(err, removeAll(d.shared.fs, d.path))
	}
	return err
}

// depth returns how many tables of level 0 overlap. It also notes the size of the database.
func (d *database) depth() int {
	m := d.pebble.Metrics()
	d.bytes.Store(int64(m.Table.Local.LiveSize))
	return int(m.Levels[0].Sublevels)
}

// compactionEnd is called with Pebble's lock.
func (d *database) compactionEnd(info pebble.CompactionInfo) {
	if errors.Is(info.Err, pebble.ErrCancelledCompaction) {
		return
	}
	d.mu.Lock()
	d.compactErr = info.Err
	d.mu.Unlock()
	if info.Err != nil {
		d.turn.backOff()
		return
	}
	d.failing.Store(false)
	if !strings.HasSuffix(info.Reason, "move") {
		d.turn.succeeded()
		for _, table := range info.Output.Tables {
			d.shared.compacted.Add(int64(table.Size))
		}
	}
}

func (d *database) afterCompaction() {
	<-d.ready
	if d.pebble == nil || !d.background.enter() {
		return
	}
	defer d.background.leave()
	d.iterators.reset() // they keep the old tables
	d.depth()
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.compacted)
	d.compacted = make(chan struct{})
}

// backgroundError hears of a failed compaction, with Pebble's lock, or of a table whose statistics cannot be read.
func (d *database) backgroundError(err error) {
	if d.open.Err() != nil || errors.Is(err, kv.ErrClosed) {
		return
	}
	if d.Err() == nil {
		if judged := d.judge(err); !d.failing.Swap(true) || d.Err() != nil {
			d.shared.log.Error("background work of the store of instances failed", "error", judged)
		}
	}
	if d.Err() != nil {
		d.turn.stop()
	}
	d.mu.Lock()
	compaction := d.compactErr != nil && errors.Is(err, d.compactErr)
	d.mu.Unlock()
	if !compaction {
		d.sleep(retryPause) // Pebble reads the statistics again at once, for ever
	}
}

// logger receives Pebble's log lines.
type logger struct {
	db    *database
	files *guardedFS
}

func (logger) Infof(string, ...any) {}

func (l logger) Errorf(format string, args ...any) {
	if l.db.Err() == nil {
		l.db.shared.log.Warn("store of instances: "+fmt.Sprintf(format, args...), "dir", l.db.path)
	}
}

// Fatalf returns, which Pebble does not expect. That is safe because guardedFS lets nothing change afterwards, and no
// result counts once Err is set.
func (l logger) Fatalf(format string, args ...any) {
	if l.files.creating.Load() {
		return // Pebble also returns the error, and the generation is given up
	}
	cause := fmt.Errorf(format, args...)
	for _, arg := range args {
		if err, ok := arg.(error); ok && filesys.Shortage(err) { // the format has only its text
			cause = err
		}
	}
	_ = l.db.fail(cause)
}
