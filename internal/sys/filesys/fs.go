package filesys

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// patience is how long an operation waits for a free file. It is less than the time that a write of a log may take.
const patience = 5 * time.Second

// Tolerant returns a file system for Pebble that waits some seconds while no file can be opened, and lets Pebble copy
// where there are no hard links.
func Tolerant(files vfs.FS) vfs.FS { return tolerantFS{files} }

type tolerantFS struct{ vfs.FS }

func patiently[T any](do func() (T, error)) (T, error) {
	for waited, pause := time.Duration(0), time.Millisecond; ; pause = min(2*pause, patience/20) {
		result, err := do()
		if !passing(err) || waited >= patience {
			return result, err
		}
		time.Sleep(pause)
		waited += pause
	}
}

func (t tolerantFS) Unwrap() vfs.FS { return t.FS }

func (t tolerantFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return patiently(func() (vfs.File, error) { return t.FS.Create(name, category) })
}

func (t tolerantFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return patiently(func() (vfs.File, error) { return t.FS.Open(name, opts...) })
}

func (t tolerantFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return patiently(func() (vfs.File, error) { return t.FS.OpenReadWrite(name, category, opts...) })
}

func (t tolerantFS) OpenDir(name string) (vfs.File, error) {
	return patiently(func() (vfs.File, error) { return t.FS.OpenDir(name) })
}

func (t tolerantFS) List(dir string) ([]string, error) {
	return patiently(func() ([]string, error) { return t.FS.List(dir) })
}

// ReuseForWrite cannot be repeated, since the old file may have its new name by then. But it may return a new file.
func (t tolerantFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := t.FS.ReuseForWrite(oldname, newname, category)
	if passing(err) {
		return t.Create(newname, category)
	}
	return f, err
}

// Link hides EPERM, which link(2) returns on a file system without hard links. Pebble's vfs.LinkOrCopy takes that for a
// lack of permission, and does not copy then.
func (t tolerantFS) Link(oldname, newname string) error {
	err := t.FS.Link(oldname, newname)
	if errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("link %s: %w", newname, errors.ErrUnsupported)
	}
	return err
}

// HardLinks reports whether the file system of a directory has hard links. An error means that it could not be tried.
func HardLinks(dir string) (ok bool, err error) {
	file, link := filepath.Join(dir, "link-test"), filepath.Join(dir, "link-test.2")
	remove := func() error { return errors.Join(os.RemoveAll(file), os.RemoveAll(link)) }
	if err := errors.Join(remove(), os.WriteFile(file, nil, 0o600)); err != nil {
		return false, err
	}
	if err = os.Link(file, link); Shortage(err) {
		return false, errors.Join(err, remove())
	}
	return err == nil, remove()
}
