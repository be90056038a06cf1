package store

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	stableFile = "stable.db"
	logFile    = "log.db" // only the catalog has this file
)

// Group is the durable storage of one Raft group. Its stores are safe for
// concurrent use as raft uses them: any number of readers, one appender.
type Group struct {
	store *Store
	id    uint32
	dir   string
	gate  *gate

	manifest manifest
	logBolt  *raftboltdb.BoltStore // the catalog's log; nil for shards
	bolt     *raftboltdb.BoltStore
	values   *sealedStable // the values of stable.db
	log      *logStore
	snaps    *snapshotStore

	logs   *guardedLog
	stable *guardedStable
}

// ID returns the id of the group.
func (g *Group) ID() uint32 { return g.id }

// ReplicaID identifies this replica. The id is created with the replica. If the group is
// removed from this node and created again, the new replica has another id.
func (g *Group) ReplicaID() string { return g.manifest.Replica }

// Returned reports whether a replica of the group was removed from this node before this
// one was created. This replica does not know which entries the removed replica
// acknowledged, or for which candidates the removed replica voted. But this replica knows
// the term, because it began in the term of the removed replica.
func (g *Group) Returned() bool { return g.manifest.Returned }

// StateDir returns the directory for the state of the group's machine; see Store.StateDir.
func (g *Group) StateDir() string { return g.store.StateDir(g.id) }

// Logs returns the log, which is a raft.MonotonicLogStore. The errors that raft
// compares (raft.ErrLogNotFound) are not wrapped. When a write returns, its data is on
// disk, except after StoreLogsAsync.
func (g *Group) Logs() raft.LogStore { return g.logs }

// Stable returns the store of the term and the vote.
func (g *Group) Stable() raft.StableStore { return g.stable }

// Snapshots returns the snapshots. List returns only the newest recorded one: raft would
// lose entries if it fell back to an older snapshot after the log was compacted.
func (g *Group) Snapshots() raft.SnapshotStore { return g.snaps }

// Term returns the latest term of the replica, 0 if it has none.
func (g *Group) Term() (uint64, error) {
	term, err := g.stable.GetUint64(raftTermKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return term, err
}

// HasState reports whether raft has ever written here (a term, a log entry or a
// snapshot), or whether an earlier replica of the group on this node had a term. A node
// with state is never bootstrapped.
func (g *Group) HasState() bool {
	_, last := g.log.bounds()
	if last > 0 || g.snaps.newest() != nil {
		return true
	}
	for _, key := range [][]byte{raftTermKey, []byte("LastVoteTerm"), []byte("LastVoteCand")} {
		val, err := g.stable.Get(key)
		// An error other than "not found" does not prove that the store is empty. So
		// HasState then returns true, which is the safe answer.
		if err == nil && len(val) > 0 || err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return true
		}
	}
	return false
}

// LogBytes returns the bytes (to within 64 KiB) and the number of the log entries after
// the newest snapshot. A restart replays these entries, and their size decides when a
// snapshot is due.
func (g *Group) LogBytes() (bytes, entries uint64) { return g.log.sinceSnapshot() }

// Close closes the group. Its raft must have been shut down. Store.Group opens the
// group again. Close may be called again.
func (g *Group) Close() error {
	g.store.mu.Lock()
	defer g.store.mu.Unlock()
	if g.store.groups[g.id] == g {
		delete(g.store.groups, g.id)
	}
	return g.closeStores()
}

// closeStores waits for running calls and closes the group's files.
func (g *Group) closeStores() error {
	if !g.gate.close() {
		return nil
	}
	if g.log != nil {
		_ = g.log.awaitAllSynced() // the latch has reported a failure
	}
	return g.closeBolt()
}

func (g *Group) closeBolt() error {
	var errs []error
	for _, db := range []*raftboltdb.BoltStore{g.logBolt, g.bolt} {
		if db != nil {
			errs = append(errs, db.Close())
		}
	}
	return errors.Join(errs...)
}

// openGroup opens or creates a group. No other call for the same group runs.
func openGroup(s *Store, id uint32) (_ *Group, err error) {
	g := &Group{store: s, id: id, dir: s.groupDir(id), gate: &gate{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.closeBolt())
		}
	}()
	if err := makeDir(g.dir); err != nil {
		return nil, err
	}
	if err := g.openSides(); err != nil {
		return nil, err
	}
	g.stable = &guardedStable{inner: g.values, group: id, latch: s.latch, gate: g.gate}
	if g.snaps, err = openSnapshots(g); err != nil {
		return nil, err
	}
	if err := g.openLog(); err != nil {
		return nil, err
	}
	g.snaps.log, g.stable.log = g.log, g.log
	var logs raft.LogStore = g.log
	if s.opts.Middleware != nil {
		logs = s.opts.Middleware(id, logs)
	}
	g.logs = &guardedLog{inner: logs, log: g.log, group: id, latch: s.latch, gate: g.gate}
	return g, nil
}

// openSides opens the log side and the stable store, and checks that both have the same
// manifest. It completes a creation that a crash interrupted.
func (g *Group) openSides() error {
	stablePath := filepath.Join(g.dir, stableFile)
	stableThere, err := exists(stablePath)
	if err != nil {
		return err
	}
	logSide, err := g.openLogSide(stableThere)
	if err != nil {
		return err
	}
	if logSide.Stage == stageRemoving {
		return fmt.Errorf("group %d at %s is only partly removed: restart this node to finish the removal", g.id, g.dir)
	}
	if err := logSide.checkOwner(g.store.opts, int64(g.id), g.dir); err != nil {
		return err
	}
	g.manifest = logSide.at("")
	switch {
	case stableThere:
		if err := g.openStable(stablePath); err != nil {
			return err
		}
	case logSide.Stage == stageReady:
		return g.refuse(ErrStableLost, stablePath, "it held the term and the vote of this replica", nil, mendRestore)
	default:
		if g.bolt, err = g.createBolt(stablePath, g.manifest); err != nil {
			return err
		}
		err = g.store.latch.write("creation", g.id, func() (err error) {
			g.values, err = newStableValues(g.bolt, g.store.db, g.id)
			return err
		})
		if err != nil {
			return err
		}
	}
	if logSide.Stage != stageReady {
		if err := g.adoptRemovedTerm(); err != nil {
			return err
		}
		return g.saveLogSide(logSide.at(stageReady))
	}
	return nil
}

// adoptRemovedTerm gives a new replica the term of the replica that was removed from this
// node before, if there was one. It never lowers a term.
func (g *Group) adoptRemovedTerm() error {
	_, promised, err := g.store.readRemoval(g.id)
	if err != nil || promised == 0 {
		return err
	}
	term, err := g.values.GetUint64(raftTermKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) || term >= promised {
		return err
	}
	return g.store.latch.write("creation", g.id, func() error { return g.values.SetUint64(raftTermKey, promised) })
}

func (g *Group) openStable(path string) (err error) {
	conf, err := readBolt(path)
	if err == nil {
		g.bolt, err = openBolt(path)
	}
	if err != nil {
		return g.refuse(ErrStableDamaged, path, "the file cannot be opened", err, mendRestore)
	}
	m, err := decodeManifest(conf[string(stableManifestKey)])
	if err != nil {
		return g.refuse(ErrManifest, path, "the manifest of the stable store cannot be read", err, mendRestore)
	}
	if m == nil {
		return g.refuse(ErrManifest, path, "the stable store has no manifest", nil, mendRestore)
	}
	if err := m.checkOwner(g.store.opts, int64(g.id), path); err != nil {
		return err
	}
	if *m != g.manifest {
		return g.refuse(ErrManifest, path, fmt.Sprintf("the stable store is of group %d, replica %s, but the log is of group %d, replica %s",
			m.Group, m.Replica, g.manifest.Group, g.manifest.Replica), nil, mendRestore)
	}
	if g.values, err = openStableValues(g.bolt, g.store.db, g.id, conf); err != nil {
		return g.refuse(ErrStableDamaged, path, "its values, such as the term and the vote, failed their check", err, mendRestore)
	}
	return nil
}

// openLogSide returns the manifest on the log side. If neither side has one yet, it
// writes one.
func (g *Group) openLogSide(stableThere bool) (*manifest, error) {
	fresh := manifest{Format: manifestFormat, Cluster: g.store.opts.ClusterID, Node: g.store.opts.NodeID,
		Group: g.id, Replica: uuid.NewString(), Stage: stageCreating}
	path := g.store.logDir()
	var raw []byte
	var err error
	if fresh.Returned, _, err = g.store.readRemoval(g.id); err != nil {
		return nil, err
	}
	if g.id == CatalogGroup {
		path = filepath.Join(g.dir, logFile)
		raw, err = g.openCatalogLog(path, stableThere, fresh)
	} else {
		raw, err = g.store.db.getCopy(manifestKey(g.id))
	}
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(raw)
	if err != nil {
		return nil, g.refuse(ErrManifest, path, "the manifest of the log cannot be read", err, mendRestore)
	}
	switch {
	case m == nil && stableThere:
		return nil, g.refuse(ErrLogLost, path, "the stable store exists, but the log and its manifest are missing", nil, mendRestore)
	case m == nil && g.id == CatalogGroup:
		return nil, g.refuse(ErrManifest, path, "the log has no manifest", nil, mendRestore)
	case m == nil:
		return &fresh, g.saveLogSide(fresh)
	case m.Group != g.id:
		return nil, g.refuse(ErrManifest, path, fmt.Sprintf("it is the log of group %d", m.Group), nil, mendRestore)
	}
	return m, nil
}

// openCatalogLog opens the catalog's log and returns the bytes of its manifest. It
// creates the log only if there is no sign that the log ever existed.
func (g *Group) openCatalogLog(path string, stableThere bool, fresh manifest) (raw []byte, err error) {
	there, err := exists(path)
	if err != nil {
		return nil, err
	}
	switch {
	case there:
		if _, err = readBolt(path); err == nil {
			g.logBolt, err = openBolt(path)
		}
		if err != nil {
			return nil, g.refuse(ErrLogDamaged, path, "the file of the log cannot be opened", err, mendRestore)
		}
	case stableThere:
		return nil, nil
	default:
		if g.logBolt, err = g.createBolt(path, fresh); err != nil {
			return nil, err
		}
	}
	return boltGet(g.logBolt, stableManifestKey)
}

func (g *Group) saveLogSide(m manifest) error {
	return g.store.latch.write("manifest", g.id, func() error {
		if g.id == CatalogGroup {
			return g.logBolt.Set(stableManifestKey, m.encode())
		}
		return g.store.db.set(manifestKey(g.id), m.encode())
	})
}

func (g *Group) createBolt(path string, m manifest) (db *raftboltdb.BoltStore, err error) {
	err = g.store.latch.write("creation", g.id, func() error {
		db, err = createBolt(path, stableManifestKey, m.encode())
		return err
	})
	return db, err
}

func (g *Group) refuse(reason error, path, problem string, cause error, mend string) error {
	return (&RefusedError{Reason: reason, Group: int64(g.id), Path: path, Problem: problem, Cause: cause, Mend: mend}).unlessShortage()
}

// openLog reads the log and checks it against the term and the snapshot.
func (g *Group) openLog() error {
	var be logBackend = &pebbleLog{db: g.store.db, group: g.id}
	path := g.store.logDir()
	if g.id == CatalogGroup {
		be = &boltLog{group: g.id, db: g.logBolt}
		path = filepath.Join(g.dir, logFile)
	}
	var floor uint64
	snap := g.snaps.newest()
	if snap != nil {
		floor = snap.Index
	}
	log, err := newLogStore(g.id, be, floor, g.store.marks, g.store.recent)
	if err != nil {
		return g.refuse(ErrLogDamaged, path, "the log cannot be read to its end", err, mendReplica)
	}
	g.log = log
	if err := g.checkTerms(path, snap); err != nil {
		return err
	}
	if first, _ := log.bounds(); first > floor+1 {
		return g.refuse(ErrLogGap, path, fmt.Sprintf("the log begins at %d, but the newest snapshot ends at %d", first, floor), nil, mendRestore)
	}
	if err := g.checkMark(path, floor); err != nil {
		return err
	}
	if err := g.finishInstall(snap); err != nil {
		return err
	}
	g.store.marks.follow(g.id, g.manifest.Replica, log)
	return g.snaps.removeLeftovers()
}

// checkMark refuses a log whose end was cut off.
func (g *Group) checkMark(path string, floor uint64) error {
	_, last := g.log.bounds()
	end, mark := max(last, floor), g.store.marks.indexOf(g.id, g.manifest.Replica)
	if end >= mark {
		return nil
	}
	return g.refuse(ErrLogCut, path, fmt.Sprintf("the log ends at %d, but entry %d was on disk according to %s: at least %d entries are missing",
		end, mark, g.store.marks.path, mark-end), nil, mendReplica)
}

func (g *Group) checkTerms(path string, snap *snapshotRecord) error {
	term, err := g.Term()
	if err != nil {
		return g.refuse(ErrStableLost, filepath.Join(g.dir, stableFile), "the current term cannot be read", err, mendRestore)
	}
	const why = "the stable store is older than the rest of the replica, so this replica may have forgotten a vote"
	if _, last := g.log.bounds(); last > 0 {
		var l raft.Log
		if err := g.log.GetLog(last, &l); err != nil {
			return err
		}
		if l.Term > term {
			return g.refuse(ErrTermBehind, path, fmt.Sprintf("entry %d has term %d, the current term is %d: %s", last, l.Term, term, why), nil, mendRestore)
		}
	}
	if snap != nil && snap.Term > term {
		return g.refuse(ErrTermBehind, g.snaps.path(snap.ID), fmt.Sprintf("the snapshot has term %d, the current term is %d: %s", snap.Term, term, why), nil, mendRestore)
	}
	return nil
}

// finishInstall empties a log that a snapshot from the leader has replaced. raft records
// the snapshot, restores it and then removes the log; a crash between these steps leaves
// the old log. Each entry of the old log is in the snapshot or was never committed. If
// the log has another entry where the snapshot ends, that entry and all later ones were
// never committed.
func (g *Group) finishInstall(snap *snapshotRecord) error {
	first, last := g.log.bounds()
	if snap == nil || first == 0 || first > snap.Index {
		return nil
	}
	if last >= snap.Index {
		var l raft.Log
		if err := g.log.GetLog(snap.Index, &l); err != nil {
			return err
		}
		if l.Term == snap.Term {
			return nil
		}
	}
	g.store.opts.Logger.Warn("emptying a log that an installed snapshot has replaced",
		"group", g.id, "first", first, "last", last, "snapshot", snap.Index)
	return g.store.latch.write("DeleteRange", g.id, func() error { return g.log.DeleteRange(first, last) })
}
