package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/safefile"
)

// removingSuffix marks the directory of a group that is being removed.
const removingSuffix = ".removing"

// Remove closes the group and deletes all its data. After the removal has begun, a crash
// does not bring the group back: the next Open finishes the removal. The group's raft
// must have been shut down, and this replica must no longer be a voter. If the group is
// created again on this node, the new replica knows neither the log nor the vote of this
// replica. It knows only the term, and that there was an earlier replica (see Returned).
func (g *Group) Remove() error {
	s := g.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups[g.id] != g {
		return ErrClosed
	}
	delete(s.groups, g.id)
	if err := g.closeStores(); err != nil {
		return err
	}
	if err := s.recordRemoval(g.id, 0); err != nil {
		return err
	}
	if g.id != CatalogGroup {
		// After this write a shard counts as removed, whatever is left of it. The catalog
		// cannot be marked, because its log is closed by now. It counts as removed after
		// its directory was renamed.
		if err := g.saveLogSide(g.manifest.at(stageRemoving)); err != nil {
			return err
		}
	}
	return s.finishRemoval(g.id)
}

// Remove deletes all data of a shard that is not open, even if Group refuses to open it.
// Like Group.Remove it survives a crash. A shard that does not exist here is no error.
// The catalog's group and an open shard are errors.
//
// If the shard is created again on this node, the new replica begins in the latest of
// these terms: the term of this replica, the term of a replica that was removed earlier,
// and the given term. The caller passes the latest term that it knows, or 0. The given
// term matters when this replica's own term cannot be read.
func (s *Store) Remove(id uint32, term uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return ErrClosed
	case id == CatalogGroup:
		return errors.New("the catalog's group cannot be removed")
	case s.groups[id] != nil || s.opening[id] != nil:
		return fmt.Errorf("group %d is open and cannot be removed", id)
	}
	raw, err := s.db.getCopy(manifestKey(id))
	if err != nil {
		return err
	}
	m, err := decodeManifest(raw)
	if err != nil || m == nil {
		// Group refuses a shard without a readable manifest in any case, so a new
		// manifest does no harm. It lets the next Open finish this removal after a crash.
		m = &manifest{Format: manifestFormat, Cluster: s.opts.ClusterID, Node: s.opts.NodeID, Group: id}
	}
	if err := s.recordRemoval(id, term); err != nil {
		return err
	}
	err = s.latch.write("manifest", id, func() error { return s.db.set(manifestKey(id), m.at(stageRemoving).encode()) })
	if err != nil {
		return err
	}
	failpoint.Hit("store/group-removing")
	return s.finishRemoval(id)
}

// recordRemoval stores that this node had a replica of the group, and the term of that
// replica. If the group is created again on this node, the new replica needs both. The
// old replica promised to follow no leader of an earlier term, and the new replica must
// keep this promise. Otherwise the entries that it acknowledges to such a leader are
// lost. This is the first step of a removal. No code reads the record as long as the old
// replica exists.
func (s *Store) recordRemoval(id uint32, floor uint64) error {
	_, before, err := s.readRemoval(id)
	if err != nil {
		return err
	}
	own, err := s.termOnDisk(id)
	if err != nil {
		s.opts.Logger.Warn("cannot read the term of a removed replica; a later replica of the group on this node begins in the latest term known from other sources",
			"group", id, "instead", max(before, floor), "error", err)
	}
	return s.latch.write("removal", id, func() error {
		return s.db.set(removedKey(id), binary.BigEndian.AppendUint64(nil, max(before, own, floor)))
	})
}

// HasHad reports whether this node has a replica of a shard, or has had one.
func (s *Store) HasHad(id uint32) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false, ErrClosed
	}
	raw, err := s.db.getCopy(manifestKey(id))
	if err != nil || raw != nil {
		return raw != nil, err
	}
	was, _, err := s.readRemoval(id)
	return was, err
}

// readRemoval reports whether a replica of the group was removed here, and returns the
// term in which the next replica begins.
func (s *Store) readRemoval(id uint32) (was bool, term uint64, err error) {
	raw, err := s.db.getCopy(removedKey(id))
	switch {
	case err != nil || raw == nil:
		return false, 0, err
	case len(raw) == 0: // written by a release that did not store the term
		return true, 0, nil
	case len(raw) != 8:
		return false, 0, fmt.Errorf("%w: the term of the removed replica of group %d is not a number: %x", ErrManifest, id, raw)
	}
	return true, binary.BigEndian.Uint64(raw), nil
}

// termOnDisk returns the term of a group that is not open, 0 if it has none.
func (s *Store) termOnDisk(id uint32) (uint64, error) {
	conf, err := readBolt(filepath.Join(s.groupDir(id), stableFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	raw := conf[string(raftTermKey)]
	if err != nil || raw == nil {
		return 0, err
	}
	_, val, err := unsealValue(string(raftTermKey), raw)
	if err == nil && len(val) != 8 {
		err = fmt.Errorf("the current term is not a number: %x", val)
	}
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(val), nil
}

// finishRemoval renames the directory before it deletes the files, so that files which
// are left after a crash are never mistaken for a group. It deletes the group in Pebble
// last.
func (s *Store) finishRemoval(id uint32) error {
	dir := s.groupDir(id)
	gone := dir + removingSuffix
	if err := os.RemoveAll(gone); err != nil {
		return err
	}
	if err := os.Rename(dir, gone); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := safefile.SyncDir(s.groupsDir()); err != nil {
		return err
	}
	if err := os.RemoveAll(gone); err != nil {
		return err
	}
	s.marks.forget(id)
	return s.latch.write("removal", id, func() error {
		return s.db.commit(func(b *pebble.Batch) error {
			if err := b.DeleteRange(entryKey(nil, id, 0), entryEnd(id), nil); err != nil {
				return err
			}
			if err := b.DeleteRange(noteKey(id, ""), noteEnd(id), nil); err != nil {
				return err
			}
			return b.Delete(manifestKey(id), nil)
		})
	})
}

// finishRemovals completes the removals that a crash interrupted.
func (s *Store) finishRemovals() error {
	var ids []uint32
	err := s.eachManifest(func(id uint32, m manifest) error {
		if m.Stage == stageRemoving {
			ids = append(ids, id)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.recordRemoval(id, 0); err != nil {
			return err
		}
		if err := s.finishRemoval(id); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(s.groupsDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !isRemoving(e.Name()) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(s.groupsDir(), e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func groupOfManifestKey(key []byte) (uint32, bool) {
	if len(key) != 5 || key[0] != keyManifest {
		return 0, false
	}
	return binary.BigEndian.Uint32(key[1:]), true
}
