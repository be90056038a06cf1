package store

import (
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// errNoRoomToCompact ends a compaction of the logs. Nothing is lost by that, and Pebble begins it again.
var errNoRoomToCompact = fmt.Errorf("a compaction of the logs must leave the rest of the disk to new entries: %w", syscall.ENOSPC)

const (
	// compactionStep is how much of a table is written between two looks at the free space.
	compactionStep = 1 << 20
	// compactionPause keeps Pebble from trying again at once. Closing the store may wait that long.
	compactionPause = time.Second
)

// sparingFS keeps compactions from taking the last bytes of a disk. A write of a log would fail then, which ends the process, and
// the same compaction would end it again after each start.
type sparingFS struct {
	vfs.FS
	dir string
	// leave is how many bytes stay free.
	leave uint64
}

func (fs sparingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || category != "pebble-compaction" {
		return f, err
	}
	return &sparingFile{File: f, fs: fs}, nil
}

// sparingFile is a table that a compaction writes.
type sparingFile struct {
	vfs.File
	fs sparingFS
	// written counts the bytes since the last look.
	written int
}

func (f *sparingFile) Write(p []byte) (int, error) {
	if f.written += len(p); f.written > compactionStep {
		f.written = 0
		if disk, err := f.fs.GetDiskUsage(f.fs.dir); err == nil && disk.AvailBytes < f.fs.leave {
			time.Sleep(compactionPause)
			return 0, errNoRoomToCompact
		}
	}
	return f.File.Write(p)
}
