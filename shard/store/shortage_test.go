package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tightFS claims to have so many bytes free, and lacks the memory to read a file of some name.
type tightFS struct {
	vfs.FS
	free   *atomic.Uint64
	victim string
}

func (f tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free.Load(), TotalBytes: 1 << 30}, nil
}

func (f tightFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err == nil && filepath.Base(name) == f.victim {
		file = unreadable{file}
	}
	return file, err
}

type unreadable struct{ vfs.File }

func (unreadable) Read([]byte) (int, error) { return 0, syscall.ENOMEM }

// A flush or compaction that filled the disk would end the process.
func TestPurgeNeedsRoomOnlyForTheEntriesThatAreLeft(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 20)
	o := opts(t)
	o.FS = tightFS{FS: vfs.Default, free: &free}
	s := mustOpen(t, t.TempDir(), o)
	g := mustGroup(t, s, 1)
	setTerm(t, g, 1)
	for _, l := range entries(1, 8, 1) {
		l.Data = make([]byte, 200<<10)
		rand.Read(l.Data)
		must(t, g.Logs().StoreLog(l))
	}
	if err := s.Purge(t.Context()); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a purge of more than fits: %v", err)
	}
	writeSnapshot(t, g, 7, 1, "state")
	must(t, g.Logs().DeleteRange(1, 7))
	must(t, s.Purge(t.Context()))
}

func TestAShortageIsNoReasonToRefuseAReplica(t *testing.T) {
	check := func(err error, errno syscall.Errno) {
		t.Helper()
		if !errors.Is(err, errno) || errors.As(err, new(*RefusedError)) || strings.Contains(err.Error(), "damaged") {
			t.Errorf("%v: %v", errno, err)
		}
	}
	dir, o := t.TempDir(), opts(t)
	s := mustOpen(t, dir, o)
	g := mustGroup(t, s, 1)
	setTerm(t, g, 1)
	must(t, g.Logs().StoreLog(entry(1, 1)))
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC} {
		cause := fmt.Errorf("open: %w", errno)
		check(g.refuse(ErrStableDamaged, dir, "the file cannot be opened", cause, mendRestore), errno)
		check(g.snaps.damaged("1-1-1", cause), errno)
	}
	must(t, s.Close())
	o.FS = tightFS{FS: vfs.Default, free: new(atomic.Uint64), victim: marksFile}
	_, err := Open(dir, o)
	check(err, syscall.ENOMEM)
}

func TestACompactionWaitsForRoom(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 30)
	o := opts(t)
	o.FS = tightFS{FS: vfs.Default, free: &free}
	s := mustOpen(t, t.TempDir(), o)
	g := mustGroup(t, s, 1)
	setTerm(t, g, 1)
	store := func(first, last uint64) {
		for _, l := range entries(first, last, 1) {
			l.Data = make([]byte, 400<<10)
			rand.Read(l.Data)
			must(t, g.Logs().StoreLog(l))
		}
		must(t, s.db.Flush())
	}
	compact := func() error { return s.db.Compact(t.Context(), []byte{keyEntry}, []byte{keyEntry + 1}, false) }
	store(1, 8)
	must(t, compact())
	free.Store(1 << 20)
	must(t, g.Logs().DeleteRange(8, 8)) // so that the tables overlap, and cannot simply be moved
	store(8, 12)
	if err := compact(); !errors.Is(err, errNoRoomToCompact) {
		t.Fatalf("a compaction on a full disk: %v", err)
	}
	store(13, 13)
	free.Store(1 << 30)
	must(t, compact())
}
