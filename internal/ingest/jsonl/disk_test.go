//go:build unix

package jsonl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// A disk decides whether a new file gets the inode of a removed one. Otherwise the file system and the other programs on it would.
type disk struct {
	t *testing.T
	// reuses is set if a new file gets the inode that was freed last.
	reuses bool
	// attic keeps the removed files, and removed has their paths.
	attic    string
	removed  []string
	removals int
}

// remove takes a file away, and keeps its inode.
func (d *disk) remove(path string) error {
	d.removals++
	kept := filepath.Join(d.attic, fmt.Sprint(d.removals))
	d.removed = append(d.removed, kept)
	return os.Rename(path, kept)
}

// rename is os.Rename, and keeps the inode of a file that it replaces.
func (d *disk) rename(from, to string) error {
	if exists(to) {
		must(d.t, d.remove(to))
	}
	return os.Rename(from, to)
}

// write is os.WriteFile.
func (d *disk) write(path string, text []byte) error {
	if d.reuses && !exists(path) {
		d.reuseFor(path)
	}
	return os.WriteFile(path, text, 0o600)
}

func (d *disk) reuseFor(path string) {
	for i, kept := range slices.Backward(d.removed) {
		info, err := os.Lstat(kept)
		must(d.t, err)
		if info.Mode().IsRegular() && !isOpen(info) {
			must(d.t, os.Rename(kept, path))
			d.removed = slices.Delete(d.removed, i, i+1)
			return
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// isOpen reports whether this process has a file open. The inode of an open file is not free.
func isOpen(info fs.FileInfo) bool {
	const descriptors = 256
	file := info.Sys().(*syscall.Stat_t)
	for fd := range descriptors {
		var open syscall.Stat_t
		if syscall.Fstat(fd, &open) == nil && open.Dev == file.Dev && open.Ino == file.Ino {
			return true
		}
	}
	return false
}
