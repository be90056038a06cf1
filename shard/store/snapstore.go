package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/hclogslog"
	"github.com/spexio/spex/internal/sys/safefile"
)

// The names and the settings of raft.FileSnapshotStore in the group's directory.
const (
	snapDir       = "snapshots"
	snapMetaFile  = "meta.json"
	snapStateFile = "state.bin"
	// snapRetain is 2 because the file store deletes old snapshots as soon as a new one
	// gets its final name. At that time the new snapshot is not recorded yet, and the
	// replica still depends on the old one.
	snapRetain = 2
	// snapSyncBytes is how much of a snapshot is synced at a time.
	snapSyncBytes = 1 << 20
)

// snapshotRecord names, in the stable store, the snapshot on which the replica depends.
// It is written after the snapshot is whole on disk and before raft may delete the log
// entries that it covers.
type snapshotRecord struct {
	ID      string `json:"id"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	Payload int64  `json:"payload"`  // bytes that the FSM wrote
	MetaSum uint64 `json:"meta_sum"` // xxhash64 of meta.json
	Sum     []byte `json:"sum"`      // the trailer
}

// snapshotStore is a raft.SnapshotStore over raft's file store. It frames and checks
// every snapshot, and lists only the newest recorded one.
type snapshotStore struct {
	g     *Group
	inner *raft.FileSnapshotStore
	log   *logStore // set before raft uses the store
	// syncDir makes the names in a directory durable. Tests replace it.
	syncDir func(dir string) error

	closeMu sync.Mutex // held while a sink gives its snapshot the final name and records it
	mu      sync.Mutex // guards rec
	rec     *snapshotRecord
}

// openSnapshots opens the snapshots of a group and checks the recorded one from the
// first byte to the last.
func openSnapshots(g *Group) (*snapshotStore, error) {
	if err := makeDir(filepath.Join(g.dir, snapDir)); err != nil {
		return nil, err
	}
	logger := hclogslog.Quiet(g.store.opts.Logger.With("group", g.id))
	inner, err := raft.NewFileSnapshotStoreWithLogger(g.dir, snapRetain, logger.Named("snapshots"))
	if err != nil {
		return nil, err
	}
	s := &snapshotStore{g: g, inner: inner, syncDir: safefile.SyncDir}
	raw, err := g.values.Get(stableSnapshotKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	var rec snapshotRecord
	if err := json.Unmarshal(raw, &rec); err != nil {
		return nil, s.refuse(filepath.Join(g.dir, stableFile), "the record of the newest snapshot cannot be read", err)
	}
	if err := s.verify(&rec); err != nil {
		return nil, s.refuse(s.path(rec.ID), fmt.Sprintf("the newest snapshot, up to index %d, failed its check", rec.Index), err)
	}
	s.rec = &rec
	return s, nil
}

func (s *snapshotStore) refuse(path, problem string, cause error) error {
	return s.g.refuse(ErrSnapshotDamaged, path, problem, cause, mendReplica)
}

// path returns the directory of a snapshot. An id with a separator in it, which only
// damage can cause, does not lead out of the group's directory.
func (s *snapshotStore) path(id string) string {
	return filepath.Join(s.g.dir, snapDir, filepath.Base(id))
}

func (s *snapshotStore) newest() *snapshotRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rec
}

// readMeta reads meta.json and checks it against the record.
func (s *snapshotStore) readMeta(rec *snapshotRecord) (*raft.SnapshotMeta, error) {
	raw, err := os.ReadFile(filepath.Join(s.path(rec.ID), snapMetaFile))
	if err != nil {
		return nil, err
	}
	if xxhash.Sum64(raw) != rec.MetaSum {
		return nil, errors.New("meta.json: checksum does not match the recorded one")
	}
	var m raft.SnapshotMeta
	if err := json.Unmarshal(raw, &m); err != nil {
		return nil, fmt.Errorf("meta.json: %w", err)
	}
	if m.ID != rec.ID || m.Index != rec.Index || m.Term != rec.Term {
		return nil, fmt.Errorf("meta.json belongs to snapshot %s, index %d, term %d, but the recorded snapshot is %s, index %d, term %d",
			m.ID, m.Index, m.Term, rec.ID, rec.Index, rec.Term)
	}
	return &m, nil
}

// verify reads a recorded snapshot from end to end and checks it.
func (s *snapshotStore) verify(rec *snapshotRecord) (err error) {
	m, err := s.readMeta(rec)
	if err != nil {
		return err
	}
	f, err := os.Open(filepath.Join(s.path(rec.ID), snapStateFile))
	if err != nil {
		return err
	}
	r, err := s.unframe(f, m)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	n, err := io.Copy(io.Discard, r)
	if err == nil && (n != rec.Payload || string(r.hash.trailer()) != string(rec.Sum)) {
		err = errors.New("the file is not the recorded snapshot")
	}
	return err
}

// unframe reads and checks the header and returns a reader of the payload. It changes
// m.Size from the size of the file to the size of the payload.
func (s *snapshotStore) unframe(src io.ReadCloser, m *raft.SnapshotMeta) (*snapshotReader, error) {
	h, raw, err := readSnapshotHeader(src)
	if err != nil {
		return nil, err
	}
	if h.Cluster != s.g.store.opts.ClusterID || h.Group != s.g.id {
		return nil, fmt.Errorf("the snapshot belongs to group %d of cluster %q", h.Group, h.Cluster)
	}
	if err := h.matches(m); err != nil {
		return nil, err
	}
	payload := m.Size - int64(len(raw)) - int64(snapTrailer)
	if payload < 0 {
		return nil, fmt.Errorf("a file of %d bytes is too short for a snapshot", m.Size)
	}
	m.Size = payload
	return newSnapshotReader(src, raw, payload), nil
}

// Create begins a snapshot of the local FSM, or one that the leader sends. It refuses a
// snapshot that ends before the newest recorded one: a replica that depended on the older
// snapshot would forget entries that it has acknowledged.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := s.g.gate.do(func() (err error) {
		sink, err = s.create(version, index, term, conf, confIndex, trans)
		return err
	})
	return sink, err
}

func (s *snapshotStore) create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	if err := s.g.store.latch.failed(); err != nil {
		return nil, err
	}
	if err := s.notOlder(index); err != nil {
		return nil, err
	}
	header, err := (&snapshotHeader{Cluster: s.g.store.opts.ClusterID, Group: s.g.id, Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: confIndex}).encode()
	if err != nil {
		return nil, err
	}
	inner, err := s.inner.Create(version, index, term, conf, confIndex, trans)
	// A name has the term, the index and the millisecond. A marker that replaces a snapshot differs only in the last.
	for err == nil && s.taken(inner.ID()) {
		if err = inner.Cancel(); err == nil {
			time.Sleep(time.Millisecond)
			inner, err = s.inner.Create(version, index, term, conf, confIndex, trans)
		}
	}
	if err != nil {
		return nil, s.failure("create", err)
	}
	sink := &snapshotSink{store: s, inner: inner, index: index, term: term, hash: newSnapshotHash(header)}
	// Until the snapshot is closed, its directory has a temporary name.
	if sink.file, err = os.OpenFile(filepath.Join(s.path(inner.ID())+tmpSuffix, snapStateFile), os.O_WRONLY, 0); err != nil {
		return nil, errors.Join(s.failure("create", err), inner.Cancel())
	}
	if _, err := inner.Write(header); err != nil {
		return nil, errors.Join(s.failure("write", err), sink.Cancel())
	}
	return sink, nil
}

func (s *snapshotStore) taken(id string) bool {
	_, err := os.Stat(s.path(id))
	return err == nil
}

func (s *snapshotStore) notOlder(index uint64) error {
	if rec := s.newest(); rec != nil && index < rec.Index {
		return fmt.Errorf("group %d: %w: it ends at index %d, the recorded one at index %d", s.g.id, ErrOlderSnapshot, index, rec.Index)
	}
	return nil
}

// failure reports err to the latch, unless the disk is full. A snapshot for which the
// disk has no room is abandoned, and the next attempt follows later. No replica depends
// on it, and a restart of the process would only repeat the failure.
func (s *snapshotStore) failure(what string, err error) error {
	err = fmt.Errorf("%s the snapshot of group %d: %w", what, s.g.id, err)
	if !vfs.IsNoSpaceError(err) {
		s.g.store.latch.fail(err)
	}
	return err
}

// List returns the newest recorded snapshot, or nothing if none was ever recorded.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	var list []*raft.SnapshotMeta
	err := s.g.gate.do(func() error {
		rec := s.newest()
		if rec == nil {
			return nil
		}
		m, err := s.readMeta(rec)
		if err != nil {
			return s.damaged(rec.ID, err)
		}
		m.Size = rec.Payload
		list = append(list, m)
		return nil
	})
	return list, err
}

// Open opens a snapshot for reading. The reader returns the payload, and the meta data
// has the payload's size. A reader of a damaged snapshot gets an error before the last
// byte.
func (s *snapshotStore) Open(id string) (m *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	err = s.g.gate.do(func() error {
		m, rc, err = s.open(id)
		return err
	})
	return m, rc, err
}

func (s *snapshotStore) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if rec := s.newest(); rec != nil && rec.ID == id {
		if _, err := s.readMeta(rec); err != nil {
			return nil, nil, s.damaged(id, err)
		}
	}
	m, src, err := s.inner.Open(id)
	if err != nil {
		return nil, nil, s.damaged(id, err)
	}
	r, err := s.unframe(src, m)
	if err != nil {
		return nil, nil, errors.Join(s.damaged(id, err), src.Close())
	}
	return m, r, nil
}

func (s *snapshotStore) damaged(id string, err error) error {
	return fmt.Errorf("group %d, %s: %w", s.g.id, s.path(id), asDamage(ErrSnapshotDamaged, err))
}

// removeLeftovers removes everything except the recorded snapshot: temporary directories
// of interrupted snapshots, whole snapshots that were never recorded, and older ones. The
// replica depends on none of them.
func (s *snapshotStore) removeLeftovers() error {
	dir := filepath.Join(s.g.dir, snapDir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if s.rec != nil && e.Name() == s.rec.ID {
			continue
		}
		s.g.store.opts.Logger.Info("removing a snapshot that this replica does not need", "group", s.g.id, "name", e.Name())
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// snapshotSink is a raft.SnapshotSink that adds the frame, and records the snapshot
// when it is closed. Only one goroutine uses it.
type snapshotSink struct {
	store       *snapshotStore
	inner       raft.SnapshotSink
	index, term uint64
	hash        *snapshotHash
	done        bool
	// synced is how much of the payload is on disk already. file is a second handle of
	// the state file, to sync it.
	synced uint64
	file   *os.File
}

// ID returns the name by which Open finds the snapshot after it is closed.
func (k *snapshotSink) ID() string { return k.inner.ID() }

// Write appends to the payload.
func (k *snapshotSink) Write(p []byte) (n int, err error) {
	err = k.store.g.gate.do(func() error {
		n, err = k.inner.Write(p)
		k.hash.add(p[:n])
		if err != nil {
			return k.store.failure("write", err)
		}
		return k.syncSome()
	})
	return n, err
}

// syncSome syncs the snapshot in small portions. If the disk received the whole
// snapshot at once, an append to a log would wait for it.
func (k *snapshotSink) syncSome() error {
	if k.hash.payload-k.synced < snapSyncBytes {
		return nil
	}
	k.synced = k.hash.payload
	if err := k.file.Sync(); err != nil {
		return k.store.failure("write", err)
	}
	return nil
}

// Cancel abandons the snapshot.
func (k *snapshotSink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.file.Close(), k.inner.Cancel())
}

// Close makes the snapshot durable and records it. After Close returns, raft may
// compact the log.
func (k *snapshotSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	if err := k.file.Close(); err != nil {
		return errors.Join(k.store.failure("close", err), k.inner.Cancel())
	}
	err := k.store.g.gate.do(k.close)
	if errors.Is(err, ErrClosed) {
		return errors.Join(err, k.inner.Cancel())
	}
	return err
}

func (k *snapshotSink) close() error {
	s := k.store
	s.closeMu.Lock()
	defer s.closeMu.Unlock()
	// Another snapshot may have been recorded after this one began.
	if err := errors.Join(s.g.store.latch.failed(), s.notOlder(k.index)); err != nil {
		return errors.Join(err, k.inner.Cancel())
	}
	trailer := k.hash.trailer()
	if _, err := k.inner.Write(trailer); err != nil {
		return errors.Join(s.failure("write", err), k.inner.Cancel())
	}
	if err := k.inner.Close(); err != nil {
		return s.failure("close", err)
	}
	// raft syncs the files and the parent, but not the directory that names the files.
	if err := s.syncDir(s.path(k.ID())); err != nil {
		return s.failure("sync the directory", err)
	}
	raw, err := os.ReadFile(filepath.Join(s.path(k.ID()), snapMetaFile))
	if err != nil {
		return s.failure("close", err)
	}
	failpoint.Hit("store/snapshot-written")
	// Only a snapshot from the leader can end after the log. During an install raft waits
	// for Close, so the log does not change. During a snapshot of this node's own state
	// the log may grow, which does no harm.
	last, err := s.log.LastIndex()
	installs := err == nil && k.index > last // the snapshot came from the leader
	if installs {
		failpoint.Hit("store/install-written")
	}
	err = s.record(&snapshotRecord{ID: k.ID(), Index: k.index, Term: k.term,
		Payload: int64(k.hash.payload), MetaSum: xxhash.Sum64(raw), Sum: trailer})
	if err == nil && installs {
		failpoint.Hit("store/install-recorded")
	}
	return err
}

func (s *snapshotStore) record(rec *snapshotRecord) error {
	raw, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	err = s.g.store.latch.write("snapshot record", s.g.id, func() error { return s.g.values.Set(stableSnapshotKey, raw) })
	if err != nil {
		return err
	}
	s.mu.Lock()
	before := s.rec
	s.rec = rec
	s.mu.Unlock()
	s.log.snapshotAt(rec.Index)
	failpoint.Hit("store/snapshot-recorded")
	// The file store would keep a full snapshot until the second marker after it. If this fails, it still does.
	if before != nil && rec.Payload < before.Payload/2 {
		_ = os.RemoveAll(s.path(before.ID))
	}
	return nil
}
