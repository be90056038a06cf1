package pebblekv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/spexio/spex/internal/storage/kv"
)

var errReplaced = errors.New("the store of instances was replaced")

// Store is a kv.Store in a directory. Only one Store may have a directory open, apart from those that it has replaced.
type Store struct {
	*health
	shared *Shared
	gate   gate
	// db is nil until the first Write.
	db atomic.Pointer[database]
	// purger is held by the running Purge.
	purger chan struct{}
	// removed is the result of Removed.
	removed atomic.Int64

	// writer is the lock of whoever changes the files, and guards the fields below. It is a channel so that Close can
	// interrupt the wait for it.
	writer chan struct{}
	// prepared says that the directory has its file CURRENT.
	prepared bool
	// filling says that Replace is filling the store: CURRENT does not name it yet.
	filling  bool
	replaced bool
}

var _ kv.Store = (*Store)(nil)

// Open opens the store in a directory. A directory that is missing or empty is an empty store, and stays so until the
// first Write. To remove a store, close it and delete its directory.
func (sh *Shared) Open(dir string) (*Store, error) {
	s := sh.newStore(sh.fs.PathJoin(dir))
	current, err := readCurrent(sh.fs, s.dir)
	if err != nil {
		return nil, s.judge(err)
	}
	s.prepared = current != ""
	if current == "" || current == noGeneration {
		return s, nil
	}
	d, err := sh.openDatabase(s.health, current, false)
	if err != nil {
		s.beginClose()
		return nil, err
	}
	s.db.Store(d)
	if err := s.judge(errors.Join(d.loadRemovals(), d.loadRemoved())); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.removed.Store(d.removed.Load())
	return s, nil
}

func (sh *Shared) newStore(dir string) *Store {
	return &Store{health: newHealth(dir), shared: sh, writer: make(chan struct{}, 1), purger: make(chan struct{}, 1)}
}

// Bytes returns the size of the tables. It does not wait.
func (s *Store) Bytes() int64 {
	if d := s.db.Load(); d != nil {
		return d.bytes.Load()
	}
	return 0
}

// call runs an operation that Close waits for.
func (s *Store) call(do func() error) error {
	if !s.gate.enter() {
		return kv.ErrClosed
	}
	defer s.gate.leave()
	return do()
}

// exclusively runs do as the only writer.
func (s *Store) exclusively(do func() error) error {
	select {
	case s.writer <- struct{}{}:
		defer func() { <-s.writer }()
	case <-s.open.Done():
	}
	switch {
	case s.open.Err() != nil:
		return kv.ErrClosed
	case s.replaced:
		return errReplaced
	}
	return do()
}

// Write implements kv.Store. It waits while compactions are far behind. After an error, the store is as before unless Err
// is set.
func (s *Store) Write(b kv.Batch) error {
	return s.call(func() error {
		if d := s.db.Load(); d != nil {
			if err := d.awaitCompactions(s.Removed() > d.removed.Load()); err != nil {
				return err
			}
		}
		return s.exclusively(func() error {
			if s.Err() != nil || len(b.Pairs) == 0 && (!b.Clear || s.db.Load() == nil) {
				return s.Err()
			}
			if err := s.createLocked(); err != nil {
				return err
			}
			return s.db.Load().write(b, s.Removed())
		})
	})
}

// prepareLocked creates the directory of an empty store.
func (s *Store) prepareLocked() error {
	if s.prepared {
		return nil
	}
	err := makeDir(s.shared.fs, s.dir)
	if err == nil {
		err = writeCurrent(s.shared.fs, s.dir, noGeneration)
	}
	if err == nil {
		err = syncDir(s.shared.fs, s.dir)
	}
	s.prepared = err == nil
	return s.plain(err)
}

// createLocked gives the store a database, if it has none.
func (s *Store) createLocked() error {
	if s.db.Load() != nil {
		return nil
	}
	if err := s.prepareLocked(); err != nil {
		return err
	}
	name := newGeneration()
	d, err := s.shared.openDatabase(s.health, name, true)
	if err != nil {
		return errors.Join(err, removeAll(s.shared.fs, s.shared.fs.PathJoin(s.dir, name)))
	}
	d.discard.Store(true)
	if !s.filling {
		if err := s.publishLocked(d); err != nil {
			return errors.Join(err, d.release())
		}
	}
	s.db.Store(d)
	return nil
}

// publishLocked makes a database the current one. Nil stands for an empty store.
func (s *Store) publishLocked(d *database) error {
	name := noGeneration
	if d != nil {
		name = d.name
	}
	if err := writeCurrent(s.shared.fs, s.dir, name); err != nil {
		return s.plain(err)
	}
	if d != nil {
		d.discard.Store(false)
	}
	if err := syncDir(s.shared.fs, s.dir); err != nil {
		return s.fail(err) // it is unknown which one a restart finds
	}
	return nil
}

// Replace implements kv.Store. The store that fill gets, and that Replace returns, is a *Store. A store that was replaced
// refuses changes.
func (s *Store) Replace(fill func(kv.Store) error) (kv.Store, error) {
	next := s.shared.newStore(s.dir)
	next.prepared, next.filling = true, true
	err := s.call(func() error {
		detach := context.AfterFunc(s.open, next.beginClose)
		defer detach()
		err := s.exclusively(func() error {
			if s.filling {
				return errors.New("a store of instances that is being filled cannot be replaced")
			}
			return s.prepareLocked()
		})
		if err == nil {
			err = fill(next)
		}
		if err != nil {
			return err
		}
		return s.exclusively(func() error {
			return next.exclusively(func() error {
				if !detach() {
					return kv.ErrClosed
				}
				return s.giveWayLocked(next)
			})
		})
	})
	if err != nil {
		return nil, errors.Join(err, next.Close())
	}
	return next, nil
}

func (s *Store) giveWayLocked(next *Store) error {
	if err := next.Err(); err != nil {
		return err
	}
	if err := s.publishLocked(next.db.Load()); err != nil {
		return err
	}
	next.filling, s.replaced = false, true
	if d := s.db.Load(); d != nil {
		d.discard.Store(true)
		d.turn.stop()
	}
	return nil
}

// Clone makes a store with the same content in dir, which must not exist. It appears whole or not at all, also after a
// power loss. On the same file system, the tables are hard links.
func (s *Store) Clone(dir string) error {
	return s.call(func() error {
		return s.exclusively(func() error {
			files := s.shared.fs
			dir = files.PathJoin(dir)
			if _, err := files.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
				if err == nil {
					err = fs.ErrExist
				}
				return fmt.Errorf("clone the store of instances to %s: %w", dir, err)
			}
			err := s.copyTo(dir + tmpSuffix)
			if err == nil {
				err = files.Rename(dir+tmpSuffix, dir)
			}
			if err != nil {
				return errors.Join(s.judge(err), removeAll(files, dir+tmpSuffix))
			}
			return s.plain(syncDir(files, files.PathDir(dir)))
		})
	})
}

func (s *Store) copyTo(dir string) error {
	files, name := s.shared.fs, noGeneration
	if err := errors.Join(removeAll(files, dir), makeDir(files, dir)); err != nil {
		return err
	}
	if d := s.db.Load(); d != nil {
		// Pebble copies what it has written of its manifest since opening, which is nothing before the first change.
		if d.manifest.Load() == 0 {
			if err := d.ingest(filler); err != nil {
				return err
			}
		}
		name = newGeneration()
		if err := d.pebble.Checkpoint(files.PathJoin(dir, name)); err != nil {
			return err
		}
	}
	if err := writeCurrent(files, dir, name); err != nil {
		return err
	}
	return errors.Join(syncDir(files, dir), s.Err())
}

// Close implements kv.Store. It interrupts compactions, and calls that wait for them. It may be repeated.
func (s *Store) Close() error {
	s.beginClose()
	if !s.gate.close() {
		return nil
	}
	d := s.db.Load()
	if d == nil {
		return nil
	}
	d.turn.stop()
	d.iterators.reset()
	return d.release()
}
