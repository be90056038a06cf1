package pebblekv

import (
	"cmp"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/sys/filesys"
)

const (
	// format must not follow Pebble's newest one. Pebble converts a database on opening, and the previous release could
	// not open it any more.
	format = pebble.FormatValueSeparation
	// defaultCacheBytes is the block cache if the options name none.
	defaultCacheBytes = 32 << 20
	// stallDepth is the number of overlapping tables in level 0 at which Write waits. Compactions begin at a quarter of it.
	stallDepth = 24
	// minBaseLevel and maxBaseLevel bound Options.BaseLevelBytes.
	minBaseLevel, maxBaseLevel = 1 << 20, 64 << 20
	// manifestBytes is the size from which Pebble considers a new manifest.
	manifestBytes = 64 << 10
	// retryPause is the time between two tries of background work that failed, for example on a full disk.
	retryPause = time.Second
	// longestPause is the most that the pause between failed compactions grows to.
	longestPause = 5 * time.Minute
)

// Options configures what the stores of a process share.
type Options struct {
	// FS is the file system. Nil means the disk.
	FS vfs.FS
	// CacheBytes is the size of the block cache. Zero means 32 MiB.
	CacheBytes int64
	// BaseLevelBytes is the size of the level after level 0. Every sixth batch rewrites that level, so it should be about as large as
	// six batches. Zero means the most, which is 64 MiB.
	BaseLevelBytes int64
	// Spare, if set, returns how many more bytes may be written to the disk. A compaction gives up before it has used them,
	// and is tried again later.
	Spare func() uint64
	// Logger receives errors of background work. Nil discards them.
	Logger *slog.Logger
}

// Shared is what the stores of a process have in common: the block cache, the open files, and a limit on concurrent
// compactions. It is safe for concurrent use.
type Shared struct {
	fs          vfs.FS
	spare       func() uint64
	log         *slog.Logger
	cache       *pebble.Cache
	files       *pebble.FileCache
	compactions *scheduler
	gate        gate
	limit       filesys.Limit
	baseLevel   int64
	// databases counts the open ones.
	databases            atomic.Int32
	gets, scans, ingests places

	writes, written, compacted, waited atomic.Int64
}

// NewShared returns the common part of a set of stores. The caller closes it.
func NewShared(o Options) *Shared {
	limit := filesys.OpenFiles()
	baseLevel := cmp.Or(o.BaseLevelBytes, maxBaseLevel)
	return &Shared{
		baseLevel:   min(max(baseLevel, minBaseLevel), maxBaseLevel),
		fs:          filesys.Tolerant(cmp.Or(o.FS, vfs.Default)),
		limit:       limit,
		gets:        make(places, limit.Readers()),
		scans:       make(places, limit.Readers()),
		ingests:     make(places, limit.Readers()),
		spare:       o.Spare,
		log:         cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		cache:       pebble.NewCache(cmp.Or(o.CacheBytes, defaultCacheBytes)),
		files:       pebble.NewFileCache(min(runtime.GOMAXPROCS(0), 8), limit.StateTables()),
		compactions: &scheduler{free: max(2, runtime.GOMAXPROCS(0)/2)},
	}
}

// Close frees the caches once the last store and view is closed. It may be repeated.
func (sh *Shared) Close() {
	if sh.gate.close() {
		sh.files.Unref()
		sh.cache.Unref()
	}
}

// Stats are the sums over all stores since NewShared.
type Stats struct {
	// CacheBytes is what the block cache holds now.
	CacheBytes int64
	// CacheHits and CacheMisses count the reads of blocks.
	CacheHits, CacheMisses int64
	// Writes counts the batches.
	Writes int64
	// WrittenBytes and CompactedBytes are the sizes of the tables that batches and compactions have made.
	WrittenBytes, CompactedBytes int64
	// Waited is how long batches have waited for compactions.
	Waited time.Duration
}

// Stats returns the present figures. They are zero after Close.
func (sh *Shared) Stats() Stats {
	if !sh.gate.enter() {
		return Stats{}
	}
	defer sh.gate.leave()
	m := sh.cache.Metrics()
	return Stats{
		CacheBytes: m.Size, CacheHits: m.Hits, CacheMisses: m.Misses,
		Writes: sh.writes.Load(), WrittenBytes: sh.written.Load(), CompactedBytes: sh.compacted.Load(),
		Waited: time.Duration(sh.waited.Load()),
	}
}

// options returns what is the same for all databases.
func (sh *Shared) options() *pebble.Options {
	o := &pebble.Options{
		Cache:               sh.cache,
		FileCache:           sh.files,
		FormatMajorVersion:  format,
		DisableWAL:          true,
		MemTableSize:        4 << 10,
		MaxManifestFileSize: manifestBytes,
		// Pebble compacts at half of this depth. Each compaction of level 0 rewrites the whole next level, since ids are
		// random, so it pays to wait for several batches.
		L0CompactionThreshold:      stallDepth / 2,
		LBaseMaxBytes:              sh.baseLevel,
		L0StopWritesThreshold:      1 << 20, // Write waits by itself, where Close can interrupt it
		CompactionConcurrencyRange: func() (int, int) { return 1, 2 },
		// Small tables have small filters, which matters once the filters no longer fit into the cache.
		TargetFileSizes: [7]int64{4 << 20, 8 << 20, 16 << 20, 32 << 20, 32 << 20, 32 << 20, 32 << 20},
	}
	// The other levels inherit this.
	o.Levels[0] = pebble.LevelOptions{BlockSize: 8 << 10, IndexBlockSize: 16 << 10, FilterPolicy: bloom.FilterPolicy(10)}
	o.Experimental.ReadSamplingMultiplier = -1 // reads start no compactions
	o.Experimental.DisableIngestAsFlushable = func() bool { return true }
	// A compaction ends its table with the kind, so that a busy index does not drag records along.
	o.Experimental.SpanPolicyFunc = func(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
		if start[0] != ownKind {
			end = []byte{start[0] + 1}
		}
		return pebble.SpanPolicy{}, end, nil
	}
	return o
}
