package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/spexio/spex/internal/sys/safefile"
)

const tmpSuffix = ".tmp"

// openBolt opens an existing file. If another process holds the file, openBolt returns
// ErrInUse after a second.
func openBolt(path string) (*raftboltdb.BoltStore, error) {
	db, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:      time.Second,
			FreelistType: bbolt.FreelistMapType,
			// bbolt rebuilds the free list on open. Writing the list with each commit
			// would cost as much as the entry.
			NoFreelistSync: true,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%s: %w", path, ErrInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	// A killed process may have written its last commit without a sync. This process
	// relies on the data that it reads, so the data must be on disk.
	if err := db.Sync(); err != nil {
		return nil, errors.Join(fmt.Errorf("sync %s: %w", path, err), db.Close())
	}
	return db, nil
}

// createBolt creates a file with one key in it. The file appears under its name whole
// and durable, or not at all. So open never mistakes an interrupted creation for a file
// that was lost.
func createBolt(path string, key, val []byte) (*raftboltdb.BoltStore, error) {
	tmp := path + tmpSuffix
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	db, err := openBolt(tmp)
	if err != nil {
		return nil, err
	}
	if err := db.Set(key, val); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if err := db.Close(); err != nil {
		return nil, err
	}
	if err := os.Rename(tmp, path); err != nil {
		return nil, err
	}
	if err := safefile.SyncDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return openBolt(path)
}

// boltGet returns nil without an error if the key does not exist.
func boltGet(db *raftboltdb.BoltStore, key []byte) ([]byte, error) {
	val, err := db.Get(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return val, err
}

// makeDir creates dir durably if it does not exist. Its parent must exist.
func makeDir(dir string) error {
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return safefile.SyncDir(filepath.Dir(dir))
}

func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
