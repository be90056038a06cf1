package store

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/filesys"
)

// Pebble's memory on a node is the block cache (Options.CacheBytes) and at most
// memTableCount memtables. This bounds the memory for the logs of all groups, however
// many there are.
const (
	defaultCacheBytes = 64 << 20
	minCacheBytes     = 4 << 20
	memTableSize      = 16 << 20
	minMemTableSize   = 2 << 20
	memTableCount     = 4
	// A memtable is at most one part in memTableShare of the disk.
	memTableShare = 200
	// maxUncompacted is how many flushes may wait for a compaction before writes wait too. A disk that has no room for a compaction
	// is full long before, so its node stops its shards, instead of ending at the write deadline.
	maxUncompacted = 100
)

// pebbleFormat is the format of the files. Pebble converts a store to it on opening, permanently. So it must
// not follow Pebble's newest format: after an update of Pebble, the previous release could not open the store.
const pebbleFormat = pebble.FormatValueSeparation

// pebbleDB is the Pebble store that all groups of a node share.
type pebbleDB struct {
	*pebble.DB
	dir string
	fs  *recyclingFS
	log *pebbleLogger
	// purging is held by the running purge.
	purging chan struct{}
}

// flushesPerCompaction returns how many flushed memtables begin a compaction. Each compaction rewrites the logs of all groups, although
// most of their entries are deleted soon after. So it waits for up to eight, as far as they fit into a hundredth of the disk.
func (o Options) flushesPerCompaction() int {
	return int(min(max(o.diskBytes/100/o.memTableBytes, 2), 8))
}

func openPebble(dir string, o Options, l *latch) (*pebbleDB, error) {
	logger := &pebbleLogger{dir: dir, log: o.Logger, latch: l}
	cache := pebble.NewCache(o.CacheBytes)
	defer cache.Unref()
	opts := &pebble.Options{
		FS:                          o.FS,
		Cache:                       cache,
		FormatMajorVersion:          pebbleFormat,
		MemTableSize:                o.memTableBytes,
		MemTableStopWritesThreshold: memTableCount,
		L0CompactionThreshold:       2 * o.flushesPerCompaction(), // Pebble compacts at half of this depth
		L0StopWritesThreshold:       maxUncompacted,
		MaxOpenFiles:                filesys.OpenFiles().LogTables(),
		Logger:                      logger,
		EventListener:               logger.events(),
	}
	opts.Experimental.CompactionScheduler = pebblekv.NewScheduler()
	if opts.FS == nil {
		opts.WithFSDefaults() // the disk, whose slow operations Pebble reports
	}
	fs := &recyclingFS{FS: sparingFS{FS: filesys.Tolerant(opts.FS), dir: dir, leave: memTableCount * o.memTableBytes}}
	opts.FS = fs
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return nil, fmt.Errorf("open the log store %s: %w", dir, err)
	}
	return &pebbleDB{DB: db, dir: dir, fs: fs, log: logger, purging: make(chan struct{}, 1)}, nil
}

// commit fills a batch, commits it and returns when it is on disk. If Pebble calls
// Fatalf during the commit, commit returns that error.
func (db *pebbleDB) commit(fill func(b *pebble.Batch) error) (err error) {
	defer db.recoverFatal(&err)
	b := db.NewBatch()
	if err := fill(b); err != nil {
		return errors.Join(err, b.Close())
	}
	if err := b.Commit(pebble.Sync); err != nil {
		return err
	}
	return b.Close()
}

// commitAsync fills a batch and commits it. The batch is readable when commitAsync
// returns, and on disk when wait returns nil. The caller calls wait exactly once.
//
// Pebble calls ApplyNoSyncWait experimental. CockroachDB uses it for the same purpose.
func (db *pebbleDB) commitAsync(fill func(b *pebble.Batch) error) (wait func() error, err error) {
	defer db.recoverFatal(&err)
	b := db.NewBatch()
	if err := fill(b); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	if err := db.ApplyNoSyncWait(b, pebble.Sync); err != nil {
		return nil, err
	}
	return func() error {
		if err := b.SyncWait(); err != nil {
			// If Pebble waited itself, it would call Fatalf here.
			db.log.broken.Store(true)
			return err
		}
		return b.Close()
	}, nil
}

// recoverFatal turns the panic of Fatalf into an error. The caller defers it.
func (*pebbleDB) recoverFatal(err *error) {
	if r := recover(); r != nil {
		fatal, ok := r.(pebbleFatal)
		if !ok {
			panic(r)
		}
		*err = fatal.err
	}
}

func (db *pebbleDB) set(key, val []byte) error {
	return db.commit(func(b *pebble.Batch) error { return b.Set(key, val, nil) })
}

// setUnsynced stores a value without a sync. A crash of the machine may lose it.
func (db *pebbleDB) setUnsynced(key, val []byte) (err error) {
	defer db.recoverFatal(&err)
	return db.Set(key, val, pebble.NoSync)
}

// getCopy returns nil without an error if the key does not exist.
func (db *pebbleDB) getCopy(key []byte) ([]byte, error) {
	v, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, db.wrapError(err)
	}
	return append([]byte{}, v...), closer.Close()
}

// wrapError adds the directory to an error of Pebble, which names files by number only.
func (db *pebbleDB) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("log store %s: %w", db.dir, err)
}

// close closes Pebble, unless a write has failed. After Fatalf the state of Pebble's
// locks is unknown, closing could wait forever, and the process is ending.
func (db *pebbleDB) close() error {
	if db.log.broken.Load() {
		return nil
	}
	return db.Close()
}

// pebbleLogger receives Pebble's log lines. It logs flushes and compactions at level
// Debug, because they are routine.
type pebbleLogger struct {
	dir    string
	log    *slog.Logger
	latch  *latch
	broken atomic.Bool
}

// pebbleFatal is the value with which Fatalf panics.
type pebbleFatal struct{ err error }

func (f pebbleFatal) Error() string { return f.err.Error() }

func (p *pebbleLogger) Infof(format string, args ...any) {
	p.log.Debug(fmt.Sprintf(format, args...))
}

func (p *pebbleLogger) Errorf(format string, args ...any) {
	p.log.Error(fmt.Sprintf(format, args...))
}

// Fatalf reports the error to the latch, which calls Options.OnFatal to end the process.
// It never returns into Pebble: Pebble calls Fatalf where it cannot continue, and its
// invariants do not hold afterwards. So if the process still runs, Fatalf panics. A write
// of this package turns the panic into its error (see recoverFatal). Anywhere else the
// panic ends the process.
func (p *pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf("log store "+p.dir+": "+format, args...)
	p.broken.Store(true)
	p.latch.fail(err)
	panic(pebbleFatal{err})
}

// events returns the listener for Pebble's background work. A flush or compaction that
// fails is a write error like any other; Pebble alone would retry it forever. Only a compaction that has left
// the rest of the disk to new entries may wait for room.
func (p *pebbleLogger) events() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			if !errors.Is(err, errNoRoomToCompact) {
				p.latch.fail(fmt.Errorf("log store %s, in the background: %w", p.dir, err))
			}
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			// The read that found the damage returns an error, and its caller decides.
			p.log.Error("pebble found damaged data in the log store", "info", info.String())
		},
		DiskSlow: func(info pebble.DiskSlowInfo) {
			p.log.Warn("the disk of the log store is slow", "info", info.String())
		},
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			p.log.Warn("writes to the log store wait until pebble has caught up with its background work", "reason", info.Reason)
		},
	}
}
