package safefile

import (
	"os"
	"path/filepath"
)

// MkdirAll is like os.MkdirAll, and makes the directories durable: files that are synced in dir later survive
// a power failure together with all directories above them.
func MkdirAll(dir string, perm os.FileMode) error {
	parents, err := newNames(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, perm); err != nil {
		return err
	}
	for _, p := range parents {
		if err := SyncDir(p); err != nil {
			return err
		}
	}
	return nil
}

// newNames returns the directories that will have a new name in them once dir exists. The parent of dir is
// always among them: an earlier process may have created dir, and ended before it synced the parent.
func newNames(dir string) ([]string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	parents := []string{filepath.Dir(dir)}
	for at := filepath.Dir(dir); at != filepath.Dir(at); at = filepath.Dir(at) {
		if _, err := os.Stat(at); err == nil {
			break
		}
		parents = append(parents, filepath.Dir(at))
	}
	return parents, nil
}
