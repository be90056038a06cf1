package pebblekv

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	currentFile      = "CURRENT"
	generationPrefix = "db-"
	// noGeneration is in CURRENT while the first generation is made. So generations without that file mean damage.
	noGeneration = "none"
	tmpSuffix    = ".tmp"
)

// newGeneration returns a name that was never used. A database that a view keeps open may outlive its directory, and
// must not find the files of another in its place.
func newGeneration() string { return generationPrefix + strings.ToLower(rand.Text()[:12]) }

// readCurrent returns the content of CURRENT, or "" if there is no store yet. It removes what a crash has left.
func readCurrent(files vfs.FS, dir string) (string, error) {
	if err := removeAll(files, dir+tmpSuffix); err != nil {
		return "", err
	}
	names, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && (len(names) == 0 || len(names) == 1 && names[0] == currentFile+tmpSuffix) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	f, err := files.Open(files.PathJoin(dir, currentFile))
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", err
	}
	current := strings.TrimSuffix(string(content), "\n")
	var others []string
	found := current == noGeneration
	for _, name := range names {
		if name == current {
			found = true
		} else if strings.HasPrefix(name, generationPrefix) {
			others = append(others, name)
		}
	}
	if !found {
		return "", fmt.Errorf("%s names %.40q, which is not there", currentFile, current)
	}
	// A process that was killed may have renamed CURRENT without a sync.
	if err := syncDir(files, dir); err != nil {
		return "", err
	}
	for _, name := range others {
		if err := files.RemoveAll(files.PathJoin(dir, name)); err != nil {
			return "", err
		}
	}
	return current, nil
}

// writeCurrent replaces CURRENT. The change is durable once the caller has synced dir.
func writeCurrent(files vfs.FS, dir, generation string) error {
	path := files.PathJoin(dir, currentFile)
	f, err := files.Create(path+tmpSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(generation + "\n"))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return files.Rename(path+tmpSuffix, path)
}

// makeDir durably creates a directory, with those above it.
func makeDir(files vfs.FS, dir string) error {
	parent := files.PathDir(dir)
	if _, err := files.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err := makeDir(files, parent); err != nil {
			return err
		}
	}
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncDir(files, parent)
}

// removeAll is RemoveAll for a path whose parent may be missing too.
func removeAll(files vfs.FS, path string) error {
	if _, err := files.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return files.RemoveAll(path)
}
