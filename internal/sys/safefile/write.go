// Package safefile lets processes share files safely. It locks them, and replaces them whole: after a crash or a failed write, a
// reader finds either the old content or the new content, never a part of it.
package safefile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
)

// WriteFile replaces the content of the file at path with data; see Write.
func WriteFile(path string, data []byte, perm os.FileMode) error {
	return Write(path, perm, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write replaces the file at path with what fill writes. The content goes to a temporary file in
// the same directory. Write syncs this file to disk and renames it over path. It syncs the
// directory last, so that the new name survives a crash once Write has returned nil.
//
// The file gets the permissions perm, even if it had different ones before. A symbolic link at path
// is replaced by a regular file. The directory must exist. When fill or any step before the rename
// fails, the old file is untouched and the temporary file is removed. Concurrent calls for one path
// are safe: the last rename wins.
func Write(path string, perm os.FileMode, fill func(io.Writer) error) (err error) {
	dir, base := filepath.Split(path)
	if dir == "" {
		dir = "."
	}
	if base == "" || base == "." || base == ".." {
		return fmt.Errorf("write %q: the path names a directory: give a file name", path)
	}
	// With the leading dot and the suffix, a scan of the directory for *.spex or *.yaml
	// does not find the half-written file.
	tmp, err := os.CreateTemp(dir, "."+base+".*.tmp")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	unfinished.Store(tmp.Name(), nil)
	defer func() {
		defer unfinished.Delete(tmp.Name())
		if err != nil {
			// fillAndSync may have closed the file already. An error of Close is ignored, so that
			// the caller gets the error that made Write fail.
			_ = tmp.Close()
			_ = os.Remove(tmp.Name())
		}
	}()
	if err := fillAndSync(tmp, perm, fill); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.Rename(tmp.Name(), path); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := SyncDir(dir); err != nil {
		return fmt.Errorf("write %s: the content is in place, but syncing its directory failed: %w", path, err)
	}
	return nil
}

// unfinished has the names of the temporary files that are being written.
var unfinished sync.Map

// Abandon removes the temporary files of the calls of Write that are under way, for a process that ends without waiting for them.
func Abandon() {
	for name := range unfinished.Range {
		_ = os.Remove(name.(string))
	}
}

// fillAndSync writes the content of the temporary file, syncs it to disk and closes it.
func fillAndSync(tmp *os.File, perm os.FileMode, fill func(io.Writer) error) error {
	if err := fill(tmp); err != nil {
		return err
	}
	if err := tmp.Chmod(perm); err != nil && runtime.GOOS != "windows" {
		return err
	}
	if err := tmp.Sync(); err != nil {
		return err
	}
	return tmp.Close()
}

// SyncDir makes the names in a directory durable: those of new files, and renames. Windows cannot sync a
// directory, and its file system journals the names.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
