// Package rows keeps copies of rows while ingest runs, in temporary files and bounded memory. Nothing in it outlasts its process:
// the database is the only source of truth, and a start on any machine reads it again.
package rows

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// A Scratch takes about cacheBytes of memory. Pebble takes its memtables out of that, up to three at a time.
	cacheBytes, memtableBytes = 128 << 20, 16 << 20
	// batchBytes is how much is written at once.
	batchBytes = 1 << 20
	// dirPattern names the directories, and lockName the file in each that its process holds.
	dirPattern, lockName = "spex-keys-*", "in-use"
)

// A Scratch is an ordered map in a temporary directory. After a failure it reads as empty, and Err says why. It is for one
// goroutine at a time.
type Scratch struct {
	dir   string
	lock  io.Closer
	db    *pebble.DB
	batch *pebble.Batch
	// failed ends with the first failure, also one of the work that Pebble does in the background.
	failed context.Context
	fail   context.CancelCauseFunc
	// unpaced is how many bytes were written since the last wait for that work.
	unpaced int
	// spaces counts the first bytes of keys that are given out.
	spaces uint16
}

// NewScratch returns an empty Scratch, and removes those that killed processes have left.
func NewScratch() (*Scratch, error) { return newScratch(vfs.Default) }

func newScratch(files vfs.FS) (_ *Scratch, err error) {
	removeAbandoned()
	s := &Scratch{}
	s.failed, s.fail = context.WithCancelCause(context.Background())
	if s.dir, err = os.MkdirTemp("", dirPattern); err != nil {
		return nil, explain(err)
	}
	if s.lock, err = safefile.Lock(filepath.Join(s.dir, lockName)); err == nil || errors.Is(err, safefile.ErrNoLocks) {
		o := &pebble.Options{
			DisableWAL: true, CacheSize: cacheBytes, MemTableSize: memtableBytes, LBaseMaxBytes: 256 << 20, Logger: quiet{s},
			FS: files, MemTableStopWritesThreshold: math.MaxInt32, L0StopWritesThreshold: math.MaxInt32, // see pace
			EventListener: &pebble.EventListener{BackgroundError: s.Fail},
		}
		// Reads are random, and most miss the cache. The other levels inherit this.
		o.Levels[0] = pebble.LevelOptions{
			BlockSize: 1 << 10, IndexBlockSize: 16 << 10, FilterPolicy: bloom.FilterPolicy(10),
			Compression: func() *sstable.CompressionProfile { return sstable.NoCompression },
		}
		o.Experimental.ReadSamplingMultiplier = -1 // reads start no compactions
		o.Experimental.CompactionScheduler = pebblekv.NewScheduler()
		s.db, err = pebble.Open(s.dir, o)
	}
	if err != nil {
		s.Close()
		return nil, explain(err)
	}
	s.batch = s.db.NewBatch()
	return s, nil
}

func explain(err error) error {
	return fmt.Errorf("keep the keys of rows in temporary files: %w; set TMPDIR to a directory with free space", err)
}

// removeAbandoned spares a new directory, whose process may be about to lock it.
func removeAbandoned() {
	dirs, _ := filepath.Glob(filepath.Join(os.TempDir(), dirPattern)) // the pattern is well formed
	for _, dir := range dirs {
		path := filepath.Join(dir, lockName)
		if info, err := os.Lstat(path); err != nil || time.Since(info.ModTime()) < time.Second {
			continue
		}
		if lock, err := safefile.Lock(path); err == nil {
			_ = lock.Close() // what stays is tried again at the next start
			_ = os.RemoveAll(dir)
		}
	}
}

// quiet keeps the messages of Pebble out of the log. A fatal one is a failure.
type quiet struct{ s *Scratch }

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}

func (q quiet) Fatalf(format string, args ...any) { q.s.Fail(fmt.Errorf(format, args...)) }

// Fail notes that what was read is damaged, unless err is nil.
func (s *Scratch) Fail(err error) {
	if err != nil {
		s.fail(explain(err))
	}
}

// Err returns the first failure. What was read since then may be wrong.
func (s *Scratch) Err() error {
	if s.failed.Err() == nil {
		return nil
	}
	return context.Cause(s.failed)
}

// Dir returns where the files are.
func (s *Scratch) Dir() string { return s.dir }

// Close deletes the files. All views must be closed.
func (s *Scratch) Close() {
	// Nothing in them is needed any longer, and the next start removes what stays.
	if s.db != nil {
		_ = s.db.Close()
	}
	if s.lock != nil {
		_ = s.lock.Close()
	}
	_ = os.RemoveAll(s.dir)
}

// Space returns a prefix for keys that no other caller gets.
func (s *Scratch) Space() string {
	s.spaces++
	return string([]byte{byte(s.spaces >> 8), byte(s.spaces)})
}

// Set writes a value. It can be read after the next Flush.
func (s *Scratch) Set(key, value string) {
	op := s.batch.SetDeferred(len(key), len(value))
	copy(op.Key, key)
	copy(op.Value, value)
	if s.Fail(op.Finish()); s.batch.Len() >= batchBytes {
		s.Flush()
	}
}

// Delete is like Set.
func (s *Scratch) Delete(key string) { s.Fail(s.batch.Delete([]byte(key), nil)) }

// DeleteAll deletes the keys with a prefix, at once.
func (s *Scratch) DeleteAll(prefix string) {
	s.Fail(s.batch.DeleteRange([]byte(prefix), after(prefix), nil))
	s.Flush()
}

// Flush makes all writes visible.
func (s *Scratch) Flush() {
	if s.batch.Empty() {
		return
	} else if s.Err() == nil {
		s.unpaced += s.batch.Len()
		s.Fail(s.batch.Commit(pebble.NoSync))
	}
	s.batch.Reset()
	if s.unpaced >= batchBytes {
		s.pace()
	}
}

// pace waits until Pebble has caught up with the writes, or has failed. Pebble's own wait never ends on a full disk: it repeats a
// failed flush for ever.
func (s *Scratch) pace() {
	const maxSublevels = 64
	s.unpaced = 0
	for s.Err() == nil {
		m := s.db.Metrics()
		if m.MemTable.Size <= 2*memtableBytes && m.Levels[0].Sublevels < maxSublevels {
			return
		}
		_ = signal.Sleep(s.failed, 5*time.Millisecond) // the loop finds the failure
	}
}

// Settle is Flush after many writes. It brings all keys into one level, so that a read looks into one file.
func (s *Scratch) Settle(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.failed, cancel)()
	s.Flush()
	if s.Err() == nil && s.db.Metrics().Total().TablesCount > 0 {
		s.Fail(s.db.Compact(ctx, []byte{0}, []byte{0xff}, false))
	}
}

// after returns the first key behind all with a prefix.
func after(prefix string) []byte {
	end := bytes.Clone([]byte(prefix))
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return end
}

// A View reads a Scratch.
type View struct {
	s    *Scratch
	from pebble.Reader
}

// Now returns the view that always has all flushed writes. It is not closed.
func (s *Scratch) Now() View { return View{s, s.db} }

// Pin returns a view that keeps the present content until it is closed.
func (s *Scratch) Pin() View { return View{s, s.db.NewSnapshot()} }

// Close ends a view that Pin has returned.
func (v View) Close() { v.s.Fail(v.from.Close()) }

// Get returns the value of a key.
func (v View) Get(key string) (value string, found bool) {
	b, closer, err := v.from.Get([]byte(key))
	if err != nil {
		if !errors.Is(err, pebble.ErrNotFound) {
			v.s.Fail(err)
		}
		return "", false
	}
	defer closer.Close()
	return string(b), true
}

// Scan yields the keys with a prefix, without it, and their values. It begins with the key that goes on with from.
func (v View) Scan(prefix, from string) func(yield func(key, value string) bool) {
	return func(yield func(key, value string) bool) {
		it, err := v.from.NewIter(&pebble.IterOptions{LowerBound: []byte(prefix + from), UpperBound: after(prefix)})
		if err != nil {
			v.s.Fail(err)
			return
		}
		for ok := it.First(); ok && yield(string(it.Key()[len(prefix):]), string(it.Value())); ok = it.Next() {
		}
		v.s.Fail(it.Close())
	}
}
