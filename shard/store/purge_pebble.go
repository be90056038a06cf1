package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/text/wording"
)

// purgePoll is the pause between two looks at the files that Pebble deletes in the background.
const purgePoll = 20 * time.Millisecond

// Purge returns when no file has an entry that was deleted from the log of a shard before the call. Pebble keeps such
// entries in its tables until it compacts them, and in its write-ahead logs until it happens to overwrite them.
// Purge may run while raft does, but not concurrently with Close. If the disk has too little room for it, the error wraps
// syscall.ENOSPC.
func (s *Store) Purge(ctx context.Context) error {
	if err := s.latch.failed(); err != nil {
		return err
	}
	return s.db.wrapError(s.db.purge(ctx))
}

func (db *pebbleDB) purge(ctx context.Context) (err error) {
	defer db.recoverFatal(&err)
	select {
	case db.purging <- struct{}{}:
		defer func() { <-db.purging }()
	case <-ctx.Done():
		return ctx.Err()
	}
	db.fs.setFresh(true)
	defer db.fs.setFresh(false)
	if err := db.checkRoom(db.Metrics().WAL.Size); err != nil {
		return err
	}
	// Each flush begins a new write-ahead log, for which Pebble gives up the oldest one that it has kept.
	if err := db.awaitRemoval(ctx, ".log", func() ([]string, error) { return nil, db.Flush() }); err != nil {
		return err
	}
	if err := db.checkRoom(db.Metrics().DiskSpaceUsage()); err != nil {
		return err
	}
	// All entries, not only the cut ones: a leader may have replaced an uncommitted entry at a later index.
	if err := db.Compact(ctx, []byte{keyEntry}, []byte{keyEntry + 1}, false); err != nil {
		return err
	}
	if err := db.awaitRemoval(ctx, ".sst", db.liveTables); err != nil {
		return err
	}
	dir, err := db.fs.OpenDir(db.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// checkRoom fails unless the entries of the logs, up to so many bytes of them, fit into half of the free space. A flush or
// compaction that fills the disk would end the process.
func (db *pebbleDB) checkRoom(most uint64) (err error) {
	disk, err := db.fs.GetDiskUsage(db.dir)
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil
	}
	if err != nil || most <= disk.AvailBytes/2 {
		return err
	}
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{keyEntry}, UpperBound: []byte{keyEntry + 1}})
	if err != nil {
		return err
	}
	var live uint64
	for ok := it.First(); ok && live < most; ok = it.Next() {
		value := it.LazyValue()
		live += uint64(entryKeyLen + value.Len())
	}
	if err := it.Close(); err != nil || live <= disk.AvailBytes/2 {
		return err
	}
	return fmt.Errorf("rewriting the logs needs %s of free space, but the disk has %s: %w", wording.Bytes(2*live), wording.Bytes(disk.AvailBytes), syscall.ENOSPC)
}

// awaitRemoval waits until the files that have a suffix now are gone. Before each look it calls round, which returns the
// files that may stay.
func (db *pebbleDB) awaitRemoval(ctx context.Context, suffix string, round func() (stay []string, err error)) error {
	old, err := db.fs.List(db.dir)
	if err != nil {
		return err
	}
	for pause := purgePoll; ; pause = min(pause+purgePoll, time.Second) {
		stay, err := round()
		if err != nil {
			return err
		}
		present, err := db.fs.List(db.dir)
		if err != nil {
			return err
		}
		old = slices.DeleteFunc(old, func(name string) bool {
			return !strings.HasSuffix(name, suffix) || !slices.Contains(present, name) || slices.Contains(stay, name)
		})
		if len(old) == 0 {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("the files %v are not deleted yet: %w", old, ctx.Err())
		}
	}
}

func (db *pebbleDB) liveTables() (names []string, err error) {
	levels, err := db.SSTables()
	for _, table := range slices.Concat(levels...) {
		names = append(names, table.BackingSSTNum.String()+".sst")
	}
	return names, err
}

// recyclingFS can keep Pebble from recycling its write-ahead logs, whose ends would keep their old content. It does so
// only during a purge, since a sync of a recycled file is faster.
type recyclingFS struct {
	vfs.FS
	mu    sync.Mutex // is held while fresh changes, and while a file is recycled
	fresh atomic.Bool
}

func (fs *recyclingFS) setFresh(fresh bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.fresh.Store(fresh)
}

// ReuseForWrite implements vfs.FS, which allows it to return a new file.
func (fs *recyclingFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if !fs.fresh.Load() {
		return fs.FS.ReuseForWrite(oldname, newname, category)
	}
	if err := fs.Remove(oldname); err != nil {
		return nil, err
	}
	return fs.Create(newname, category)
}

// Create implements vfs.FS.
func (fs *recyclingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !fs.fresh.Load() {
		return f, err
	}
	return purgeFile{f, fs}, nil
}

// purgeFile is a file that was begun during a purge. Until the end of that, it takes no room in advance: a write-ahead log would take
// more than a short disk may have, only to be replaced at once.
type purgeFile struct {
	vfs.File
	fs *recyclingFS
}

func (f purgeFile) Preallocate(offset, length int64) error {
	if f.fs.fresh.Load() {
		return nil
	}
	return f.File.Preallocate(offset, length)
}

// Unwrap implements vfs.FS.
func (fs *recyclingFS) Unwrap() vfs.FS { return fs.FS }
