package diskstate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spexio/spex/internal/sys/safefile"
)

// The names in the directory of a state.
const (
	ownerFile = "OWNER"
	storeDir  = "db"
)

// discardedSuffix marks a directory that is being deleted.
const discardedSuffix = ".discarded"

// checkOwner refuses a directory that names another owner.
func (m *Machine) checkOwner() error {
	if err := os.RemoveAll(m.opts.Dir + discardedSuffix); err != nil {
		return m.errorOf(ErrUnavailable, err)
	}
	if m.owned = m.opts.Owner == ""; m.owned {
		return nil
	}
	owner, err := os.ReadFile(filepath.Join(m.opts.Dir, ownerFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return m.errorOf(ErrUnavailable, err)
	case string(owner) != m.opts.Owner:
		return m.errorOf(ErrDamaged, fmt.Errorf("it belongs to the replica %.64q, but the log to the replica %q", owner, m.opts.Owner))
	}
	m.owned = true
	return nil
}

// own writes the owner into the directory, and makes the name of the directory durable.
func (m *Machine) own() error {
	if m.owned {
		return nil
	}
	if err := os.MkdirAll(m.opts.Dir, 0o700); err != nil {
		return err
	}
	err := errors.Join(safefile.WriteFile(filepath.Join(m.opts.Dir, ownerFile), []byte(m.opts.Owner), 0o600), safefile.SyncDir(filepath.Dir(m.opts.Dir)))
	m.owned = err == nil
	return err
}

// CloneTo makes dir a state without an owner that has the content of the last checkpoint. The two share their files, so
// that takes little time and space. If dir holds a state already, the error is fs.ErrExist.
func (m *Machine) CloneTo(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	if err := errors.Join(safefile.SyncDir(parent), safefile.SyncDir(filepath.Dir(parent))); err != nil {
		return err
	}
	return m.store.Load().Clone(filepath.Join(dir, storeDir))
}

// Discard deletes a state that is not open. After a crash it is there whole, or not at all.
func Discard(dir string) error {
	gone := dir + discardedSuffix
	if err := os.RemoveAll(gone); err != nil {
		return err
	}
	if err := os.Rename(dir, gone); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(safefile.SyncDir(filepath.Dir(dir)), os.RemoveAll(gone))
}
