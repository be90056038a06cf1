package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/spexio/spex/internal/sys/safefile"
)

// purgedKey has, in the catalog's log file, the index up to which the file has never held an entry.
var purgedKey = []byte("spex/purged")

// Purge removes from the group's own files what is left of the time up to an index: old snapshots, and for the catalog
// the deleted entries in the free pages of its log. The log must be cut up to the index. The entries of a shard are
// left to Store.Purge. Purge may be repeated, and may run while raft does.
func (g *Group) Purge(through uint64) error {
	return g.gate.do(func() error {
		first, _ := g.log.bounds()
		if rec := g.snaps.newest(); rec == nil || rec.Index < through || first != 0 && first <= through {
			return fmt.Errorf("group %d still depends on its entry %d", g.id, through)
		}
		if err := g.snaps.removeOld(through); err != nil {
			return err
		}
		if log, ok := g.log.be.(*boltLog); ok {
			return g.rewriteLog(log, through)
		}
		return nil
	})
}

// removeOld removes all whole snapshots but the recorded one. It fails while one from before an index is being written.
func (s *snapshotStore) removeOld(through uint64) error {
	s.closeMu.Lock()
	defer s.closeMu.Unlock()
	dir := filepath.Join(s.g.dir, snapDir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), tmpSuffix) {
			var term, index uint64
			if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err != nil || index < through {
				return fmt.Errorf("the old snapshot %s is unfinished: if it stays, restart the node", s.path(e.Name()))
			}
		} else if e.Name() != s.newest().ID {
			if err := os.RemoveAll(s.path(e.Name())); err != nil {
				return err
			}
		}
	}
	return safefile.SyncDir(dir)
}

// rewriteLog replaces the catalog's log file by a copy of its entries: bbolt does not clear the pages that it frees.
// Appends wait meanwhile, so a crash leaves one of two files with the same entries.
func (g *Group) rewriteLog(log *boltLog, through uint64) error {
	g.log.writeMu.Lock()
	defer g.log.writeMu.Unlock()
	if done, err := log.db.GetUint64(purgedKey); err == nil && done >= through {
		return nil
	}
	path := filepath.Join(g.dir, logFile)
	tmp := path + tmpSuffix
	if err := g.copyLog(log, tmp, through); err != nil {
		return fmt.Errorf("copy %s: %w", path, errors.Join(err, os.RemoveAll(tmp)))
	}
	log.replacing.Lock()
	defer log.replacing.Unlock()
	return g.store.latch.write("replacement of the log", g.id, func() error {
		if err := log.db.Close(); err != nil { // Windows replaces no open file
			return err
		}
		if err := errors.Join(os.Rename(tmp, path), safefile.SyncDir(g.dir)); err != nil {
			return err
		}
		db, err := openBolt(path)
		if err == nil {
			log.db, g.logBolt = db, db
		}
		return err
	})
}

func (g *Group) copyLog(from *boltLog, path string, through uint64) (err error) {
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	var db *raftboltdb.BoltStore
	if db, err = openBolt(path); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var logs []*raft.Log // few: the log was just cut
	if err := from.scan(func(l *raft.Log) error {
		logs = append(logs, l)
		return nil
	}); err != nil {
		return err
	}
	to := &boltLog{group: g.id, db: db}
	return errors.Join(to.put(logs), db.Set(stableManifestKey, g.manifest.at(stageReady).encode()), db.SetUint64(purgedKey, through))
}
