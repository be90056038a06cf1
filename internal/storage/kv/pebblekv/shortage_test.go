package pebblekv

import (
	"errors"
	"io/fs"
	"maps"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/spexio/spex/internal/testkit/long"
)

func opensFile(op errorfs.Op) bool {
	return op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpOpen || op.Kind == errorfs.OpOpenDir || op.Kind == errorfs.OpList || op.Kind == errorfs.OpLock
}

// A shortage begins at each operation in turn while a store is opened, read and changed, and lasts a minute.
func TestAShortageIsNeverDamage(t *testing.T) {
	long.InGate(t)
	for errno, hits := range map[syscall.Errno]func(errorfs.Op) bool{
		syscall.EMFILE: opensFile,
		syscall.ENFILE: opensFile,
		syscall.ENOMEM: func(op errorfs.Op) bool { return op.Kind != errorfs.OpFileClose && op.Kind != errorfs.OpGetDiskUsage },
		syscall.ENOSPC: func(op errorfs.Op) bool {
			return takesRoom(op) || op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		},
	} {
		failed := 0
		for at, hit := int64(1), true; hit; at += int64(long.Pick(3, 1)) {
			synctest.Test(t, func(t *testing.T) {
				mem, before := damageable(t)
				var ops atomic.Int64
				began := time.Now()
				// Without filesys.Tolerant: it would wait while Pebble holds a mutex, and the clock of the bubble would stand.
				sh := share(t, mem)
				sh.fs = errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if hits(op) && ops.Add(1) >= at && time.Since(began) < time.Minute {
						return &fs.PathError{Op: "use", Path: op.Path, Err: errno}
					}
					return nil
				}))
				s, err := sh.Open("/s")
				if err == nil {
					_, err = readAll(s)
					err = errors.Join(err, s.Write(overlapping(0)), s.Clone("/clone"), s.Err())
					_ = s.Close()
				}
				if hit = ops.Load() >= at; err != nil {
					failed++
				}
				if errors.Is(err, ErrDamaged) || err != nil && !errors.Is(err, errno) {
					t.Errorf("%v from operation %d on: %v", errno, at, err)
				}
				time.Sleep(time.Minute)
				got, err := readAll(open(t, sh, "/s"))
				if err != nil || !maps.Equal(got, before) && !maps.Equal(got, before.after(overlapping(0))) {
					t.Errorf("%v from operation %d on: the store is not as it was: %v", errno, at, err)
				}
			})
		}
		if failed == 0 {
			t.Errorf("%v has failed nothing", errno)
		}
	}
}

// Pebble's vfs.LinkOrCopy does not copy after EPERM.
func TestAStoreWorksWithoutHardLinks(t *testing.T) {
	var links atomic.Int32
	sh := share(t, hooked(vfs.NewMem(), func(op errorfs.Op) error {
		if op.Kind != errorfs.OpLink {
			return nil
		}
		links.Add(1)
		return syscall.EPERM
	}))
	s, want := open(t, sh, "/s"), content{}
	for i := range 3 {
		must(t, s.Write(overlapping(i)))
		want = want.after(overlapping(i))
	}
	must(t, errors.Join(s.Clone("/clone"), s.Close()))
	expect(t, open(t, sh, "/s"), want)
	expect(t, open(t, sh, "/clone"), want)
	if links.Load() == 0 {
		t.Error("no link was tried")
	}
}

// The limit of open files that a node demands counts on this number.
func TestAStoreKeepsTwoFilesOpenBesidesItsLockAndTables(t *testing.T) {
	var files atomic.Int32
	s := open(t, share(t, countingFS{vfs.NewMem(), &files}), "/s")
	must(t, s.Write(overlapping(0)))
	if n := files.Load(); n != 2 {
		t.Errorf("%d files are open", n)
	}
	must(t, s.Close())
	if n := files.Load(); n != 0 {
		t.Errorf("%d files are left open", n)
	}
}

// countingFS counts the open directories, and the files other than tables that are being written.
type countingFS struct {
	vfs.FS
	open *atomic.Int32
}

type countedFile struct {
	vfs.File
	open *atomic.Int32
}

func (c countingFS) count(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, c.open}, nil
}

func (c countingFS) OpenDir(name string) (vfs.File, error) { return c.count(c.FS.OpenDir(name)) }

func (c countingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, tableSuffix) {
		return c.FS.Create(name, category)
	}
	return c.count(c.FS.Create(name, category))
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}
