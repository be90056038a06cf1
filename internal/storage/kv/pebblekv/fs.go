package pebblekv

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/filesys"
)

const (
	tableSuffix    = ".sst"
	logSuffix      = ".log"
	manifestPrefix = "MANIFEST-"
	markerPrefix   = "marker."
)

// guardedFS stands between a database and the file system, because Pebble expects the process to end when it cannot
// write its manifest.
//
//   - A change of the manifest waits for the end of a shortage, such as a full disk.
//   - Once the store is damaged, no file is added or removed, as if the process had ended.
//   - Once the store is closing, tables cannot be written, which ends a running compaction.
//   - The write-ahead log, which Pebble creates even if it is disabled, stays empty and costs no sync.
//   - The directory is open once, and not once for each part of Pebble: a node may have a thousand databases.
type guardedFS struct {
	vfs.FS
	*health
	dir   string
	spare func() uint64
	// opened is false during pebble.Open, which can fail cleanly.
	opened atomic.Bool
	// creating is true while pebble.Open makes a new database. It goes through all formats then, each with a marker file
	// and two syncs. Only the last markers need them.
	creating atomic.Bool
	// witness is the path of the file that says how much of the manifest is synced, or "".
	witness string

	mu sync.Mutex // guards the fields below
	// self is dir, which is open while it has users.
	self  vfs.File
	users int
}

// finishOpening makes up for the syncs that were left out.
func (g *guardedFS) finishOpening() error {
	g.opened.Store(true)
	if !g.creating.Swap(false) {
		return nil
	}
	names, err := g.List(g.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasPrefix(name, markerPrefix) {
			f, err := g.OpenReadWrite(g.PathJoin(g.dir, name), vfs.WriteCategoryUnspecified)
			if err != nil {
				return err
			}
			if err := errors.Join(f.Sync(), f.Close()); err != nil {
				return err
			}
		}
	}
	return syncDir(g.FS, g.dir)
}

func (g *guardedFS) Unwrap() vfs.FS { return g.FS }

func (g *guardedFS) isManifest(name string) bool {
	base := g.PathBase(name)
	return g.PathDir(name) == g.dir && (strings.HasPrefix(base, manifestPrefix) || strings.HasPrefix(base, markerPrefix))
}

// change makes a change of the files, unless the store is damaged. A patient one is repeated during a shortage.
func (g *guardedFS) change(patient bool, do func() error) error {
	for {
		if err := g.Err(); err != nil {
			return err
		}
		err := do()
		if !filesys.Shortage(err) || !patient || !g.opened.Load() || !g.sleep(retryPause) {
			return err
		}
	}
}

func (g *guardedFS) Create(name string, category vfs.DiskWriteCategory) (f vfs.File, err error) {
	manifest := g.isManifest(name)
	err = g.change(manifest, func() (err error) {
		f, err = g.FS.Create(name, category)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case strings.HasSuffix(name, logSuffix):
		return emptyFile{vfs.NewMemFile(nil)}, f.Close()
	case g.creating.Load() && strings.HasPrefix(g.PathBase(name), markerPrefix):
		return emptyFile{f}, nil
	case manifest:
		return &manifestFile{File: f, fs: g, name: g.PathBase(name)}, nil
	case strings.HasSuffix(name, tableSuffix):
		return newTableFile(f, g.health, g.spare), nil
	}
	return f, nil
}

func (g *guardedFS) Remove(name string) error {
	return g.change(false, func() error { return g.FS.Remove(name) })
}

func (g *guardedFS) OpenDir(name string) (vfs.File, error) {
	if name != g.dir {
		f, err := g.FS.OpenDir(name)
		if err != nil {
			return nil, err
		}
		return directory{f, g, f.Close}, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.users == 0 {
		var err error
		if g.self, err = g.FS.OpenDir(name); err != nil {
			return nil, err
		}
	}
	g.users++
	return directory{g.self, g, sync.OnceValue(g.leaveDir)}, nil
}

func (g *guardedFS) leaveDir() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.users--; g.users > 0 {
		return nil
	}
	return g.self.Close()
}

type manifestFile struct {
	vfs.File
	fs     *guardedFS
	name   string
	length int64
	// listed says that the entry in the directory is durable.
	listed bool
}

func (f *manifestFile) Sync() error     { return f.synced(f.File.Sync()) }
func (f *manifestFile) SyncData() error { return f.synced(f.File.SyncData()) }

func (f *manifestFile) synced(err error) error {
	if err != nil || f.length == 0 { // a marker is empty
		return err
	}
	if !f.listed {
		// Pebble syncs the directory only after the marker that names the manifest, which may reach the disk first.
		if err := errors.Join(syncDir(f.fs, f.fs.dir), f.fs.Err()); err != nil {
			return err
		}
		f.listed = true
	}
	f.fs.noteSynced(f.name, f.length)
	return nil
}

func (f *manifestFile) Write(p []byte) (written int, err error) {
	err = f.fs.change(true, func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	f.length += int64(written)
	return written, err
}

// tableFile is a table that is being written. It collects blocks: Pebble would make a system call for each, which takes a
// fifth of the time of a compaction.
type tableFile struct {
	vfs.File
	*health
	buffer *bufio.Writer
	// spare is Options.Spare, and allowed is what may be written before it is asked again.
	spare   func() uint64
	allowed int
}

// spareStep is how much a compaction writes between two looks at the free space. It leaves spareMargin for the others.
const spareStep, spareMargin = 1 << 20, 4 << 20

var tableBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 128<<10) }}

func newTableFile(f vfs.File, h *health, spare func() uint64) *tableFile {
	buffer := tableBuffers.Get().(*bufio.Writer)
	buffer.Reset(f)
	return &tableFile{File: f, health: h, buffer: buffer, spare: spare}
}

func (f *tableFile) Write(p []byte) (int, error) {
	if f.open.Err() != nil {
		return 0, kv.ErrClosed
	}
	if f.allowed -= len(p); f.allowed < 0 && f.spare != nil {
		if f.spare() < spareMargin {
			return 0, fmt.Errorf("a compaction must leave the rest of the disk to the logs: %w", syscall.ENOSPC)
		}
		f.allowed = spareStep
	}
	return f.buffer.Write(p)
}

func (f *tableFile) Sync() error     { return errors.Join(f.buffer.Flush(), f.File.Sync()) }
func (f *tableFile) SyncData() error { return errors.Join(f.buffer.Flush(), f.File.SyncData()) }

func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *tableFile) Close() (err error) {
	if f.buffer != nil {
		err = f.buffer.Flush()
		f.buffer.Reset(nil)
		tableBuffers.Put(f.buffer)
		f.buffer = nil
	}
	return errors.Join(err, f.File.Close())
}

type emptyFile struct{ vfs.File }

func (emptyFile) Write(p []byte) (int, error)    { return len(p), nil }
func (emptyFile) Preallocate(int64, int64) error { return nil }
func (emptyFile) Sync() error                    { return nil }
func (emptyFile) SyncData() error                { return nil }

type directory struct {
	vfs.File
	fs    *guardedFS
	close func() error
}

func (d directory) Close() error { return d.close() }

// Sync records a failure as the end of the store, and hides it from Pebble, which may panic at it.
func (d directory) Sync() error {
	if d.fs.creating.Load() {
		return nil
	}
	if err := d.File.Sync(); err != nil {
		_ = d.fs.fail(err) // every operation ends by looking at Err
	}
	return nil
}

func syncDir(fs vfs.FS, name string) error {
	dir, err := fs.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
