package store

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/safefile"
)

// CatalogGroup is the id of the catalog's group, the only group whose log is in a bolt
// file of its own.
const CatalogGroup = 0

// DefaultWriteDeadline is how long one durable write may take before the store
// counts as failed.
const DefaultWriteDeadline = 10 * time.Second

// Options configure a Store.
type Options struct {
	// NodeID and ClusterID identify the owner of the directory. Both are required. A
	// directory that names another node or cluster is refused.
	NodeID, ClusterID string
	// Logger receives the log of the store and of the libraries below it. Nil discards
	// it.
	Logger *slog.Logger
	// OnFatal is called once, for the first write or fsync error of any store, or for the
	// first write over its deadline. It must end the process: raft would go on as if
	// nothing had happened. It may be called on any goroutine, also while the failed
	// write still hangs, and must not call into the Store. If OnFatal is nil, the Store
	// panics instead.
	OnFatal func(error)
	// WriteDeadline bounds one write of a log or stable store; 0 means
	// DefaultWriteDeadline. Writing the body of a snapshot has no deadline.
	WriteDeadline time.Duration
	// CacheBytes is the size of Pebble's block cache for the whole node; 0 means 64
	// MiB, or less with MemoryBytes.
	CacheBytes int64
	// MemoryBytes is the memory that the process may use, 0 if that does not matter. Pebble
	// then uses at most about an eighth of it.
	MemoryBytes uint64

	// Middleware wraps the log store of a group. Tests use it to inject faults. A write
	// that fails in the middleware counts as a failed write of the Store.
	Middleware func(group uint32, logs raft.LogStore) raft.LogStore
	// FS is the file system for Pebble and the marks; nil means the disk. Tests set it.
	// Bolt files and snapshots are always on disk.
	FS vfs.FS

	memTableBytes uint64 // of each of Pebble's memtables
	diskBytes     uint64 // the size of the disk, 0 if it is unknown

	markStep    int64 // 0 is defaultMarkStep; for tests
	recentBytes int   // 0 is defaultRecentBytes; for tests
}

func (o Options) withDefaults() (Options, error) {
	if o.NodeID == "" || o.ClusterID == "" {
		return o, errors.New("store: NodeID and ClusterID are required")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnFatal == nil {
		o.OnFatal = func(err error) { panic(fmt.Errorf("store: the process must end after a failed write: %w", err)) }
	}
	if o.WriteDeadline == 0 {
		o.WriteDeadline = DefaultWriteDeadline
	}
	o.memTableBytes = memTableSize
	if o.MemoryBytes > 0 {
		o.memTableBytes = min(max(o.MemoryBytes/64, minMemTableSize), memTableSize)
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = defaultCacheBytes
		if o.MemoryBytes > 0 {
			o.CacheBytes = int64(min(max(o.MemoryBytes/32, minCacheBytes), defaultCacheBytes))
		}
	}
	if o.markStep == 0 {
		o.markStep = defaultMarkStep
	}
	if o.recentBytes == 0 {
		o.recentBytes = defaultRecentBytes
	}
	return o, nil
}

// Store is the durable storage of all Raft groups of one node. Its methods are
// safe for concurrent use.
type Store struct {
	dir    string
	opts   Options
	latch  *latch
	lock   io.Closer
	db     *pebbleDB
	marks  *marks
	recent *recentEntries

	mu     sync.Mutex // guards the fields below, and serialises closing and removing groups
	groups map[uint32]*Group
	// opening has the groups that are being opened. Each channel is closed when that has ended.
	opening map[uint32]chan struct{}
	closed  bool
}

// Open opens the directory and locks it against other processes until Close. It creates
// what does not exist. It refuses a directory that is in use, that belongs to another
// cluster or node, or that has lost its log. The error is then a *RefusedError, and the
// directory is not changed.
func Open(dir string, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	// The same directory must always have the same path, because the lock within a
	// process is based on the name.
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if err := safefile.SyncDir(filepath.Dir(dir)); err != nil {
		return nil, err
	}
	lock, err := vfs.Default.Lock(filepath.Join(dir, "LOCK"))
	if err != nil {
		return nil, (&RefusedError{Reason: ErrInUse, Group: -1, Path: dir, Problem: "its lock is held", Cause: err,
			Mend: "stop the other process, or start with another data directory"}).unlessShortage()
	}
	// Each memtable has a write-ahead log that takes its room at once. On a small disk, two of them would take all that lies
	// between a node's limits of free space.
	if disk, err := DiskUsage(dir); err == nil && disk.TotalBytes > 0 {
		o.memTableBytes = min(o.memTableBytes, max(disk.TotalBytes/memTableShare, minMemTableSize))
		o.diskBytes = disk.TotalBytes
	}
	s := &Store{dir: dir, opts: o, lock: lock, groups: map[uint32]*Group{}, opening: map[uint32]chan struct{}{}, recent: newRecentEntries(o.recentBytes),
		latch: &latch{log: o.Logger, onFatal: o.OnFatal, deadline: o.WriteDeadline}}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return s, nil
}

func (s *Store) logDir() string    { return filepath.Join(s.dir, "log") }
func (s *Store) groupsDir() string { return filepath.Join(s.dir, "groups") }
func (s *Store) groupDir(id uint32) string {
	return filepath.Join(s.groupsDir(), fmt.Sprintf("%04d", id))
}

// StateDir returns the directory in which the machine of a group keeps its state. The Store does not look into it, and
// deletes it together with the group. It may exist before the group does.
func (s *Store) StateDir(id uint32) string { return filepath.Join(s.groupDir(id), "state") }

// SnapshotBytes returns the size of the largest snapshot of a group on disk, 0 if it has none. It does not open the group.
func (s *Store) SnapshotBytes(id uint32) (size uint64) {
	dir := filepath.Join(s.groupDir(id), snapDir)
	names, _ := os.ReadDir(dir) // Group reports what cannot be read
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name.Name(), snapStateFile)); err == nil {
			size = max(size, uint64(info.Size()))
		}
	}
	return size
}

func (s *Store) open() (err error) {
	if err := s.refuseLostLog(); err != nil {
		return err
	}
	if err := errors.Join(makeDir(s.logDir()), makeDir(s.groupsDir())); err != nil {
		return err
	}
	if s.db, err = openPebble(s.logDir(), s.opts, s.latch); err != nil {
		return err
	}
	if err = s.checkStoreManifest(); err == nil {
		s.marks, err = openMarks(s.dir, s.opts, s.latch)
	}
	if err != nil {
		return errors.Join(err, s.db.close())
	}
	if err = s.finishRemovals(); err != nil {
		s.marks.halt()
		return errors.Join(err, s.db.close())
	}
	return nil
}

// refuseLostLog refuses a directory that has groups but no log store. A group's stable
// store is only ever written after the log store's manifest, so no crash leaves such a
// directory. The directory looks like this when the disk of the log store is not mounted.
// The check must come before Pebble is opened, because Pebble would create a new store in
// the empty directory.
func (s *Store) refuseLostLog() error {
	if s.opts.FS != nil {
		return nil // the log is on another file system: checkStoreManifest checks it
	}
	names, err := os.ReadDir(s.logDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if len(names) > 0 {
		return nil
	}
	return s.refuseIfGroups()
}

func (s *Store) refuseIfGroups() error {
	ids, err := s.groupsOnDisk()
	if err != nil || len(ids) == 0 {
		return err
	}
	return &RefusedError{Reason: ErrLogLost, Group: -1, Path: s.logDir(), Mend: mendRestore,
		Problem: fmt.Sprintf("the store of all shard logs is empty, but %s has %d groups", s.groupsDir(), len(ids))}
}

func (s *Store) checkStoreManifest() error {
	raw, err := s.db.getCopy([]byte{keyStore})
	if err != nil {
		return err
	}
	m, err := decodeManifest(raw)
	if err != nil {
		return &RefusedError{Reason: ErrManifest, Group: -1, Path: s.logDir(), Problem: "its manifest cannot be read", Cause: err, Mend: mendReplica}
	}
	if m != nil {
		return m.checkOwner(s.opts, -1, s.dir)
	}
	if err := s.refuseIfGroups(); err != nil {
		return err
	}
	m = &manifest{Format: manifestFormat, Cluster: s.opts.ClusterID, Node: s.opts.NodeID}
	return s.latch.write("manifest of the store", 0, func() error { return s.db.set([]byte{keyStore}, m.encode()) })
}

// Group opens the group, or creates it if it does not exist, and checks that the data
// on disk fits together (see the package comment). A group is open only once: a second
// call returns the same Group until it is closed. A group whose data does not fit
// together is refused with a *RefusedError and left as it is. Several groups may be opened
// at the same time, since Group reads all their data.
func (s *Store) Group(id uint32) (*Group, error) {
	g, opened, err := s.beginOpening(id)
	if g != nil || err != nil {
		return g, err
	}
	g, err = openGroup(s, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.opening, id)
	close(opened)
	if err != nil {
		return nil, err
	}
	s.groups[id] = g
	return g, nil
}

// beginOpening returns the group if it is open. Otherwise the caller opens it, and then
// closes the channel opened.
func (s *Store) beginOpening(id uint32) (g *Group, opened chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.opening[id] != nil {
		s.awaitOpeningLocked(id)
	}
	if s.closed {
		return nil, nil, ErrClosed
	}
	if g := s.groups[id]; g != nil {
		return g, nil, nil
	}
	if err := s.latch.failed(); err != nil {
		return nil, nil, err
	}
	opened = make(chan struct{})
	s.opening[id] = opened
	return nil, opened, nil
}

// awaitOpeningLocked waits until a group that is being opened is open, or refused. It
// releases the lock meanwhile.
func (s *Store) awaitOpeningLocked(id uint32) {
	opened := s.opening[id]
	s.mu.Unlock()
	<-opened
	s.mu.Lock()
}

// Groups returns the groups on this node in ascending order, including those that Group
// would refuse because one of their stores is gone.
func (s *Store) Groups() ([]uint32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	ids, err := s.groupsOnDisk()
	if err != nil {
		return nil, err
	}
	err = s.eachManifest(func(id uint32, _ manifest) error {
		ids = append(ids, id)
		return nil
	})
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// groupsOnDisk returns the groups that have a bolt file.
func (s *Store) groupsOnDisk() ([]uint32, error) {
	names, err := os.ReadDir(s.groupsDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var ids []uint32
	for _, n := range names {
		id, err := strconv.ParseUint(n.Name(), 10, 32)
		if err != nil || !n.IsDir() {
			continue
		}
		for _, file := range []string{stableFile, logFile} {
			there, err := exists(filepath.Join(s.groupsDir(), n.Name(), file))
			if err != nil {
				return nil, err
			}
			if there {
				ids = append(ids, uint32(id))
				break
			}
		}
	}
	return ids, nil
}

// eachManifest calls fn for every group manifest in Pebble.
func (s *Store) eachManifest(fn func(id uint32, m manifest) error) (err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{keyManifest}, UpperBound: []byte{keyManifest + 1}})
	if err != nil {
		return s.db.wrapError(err)
	}
	defer func() { err = errors.Join(err, s.db.wrapError(it.Close())) }()
	for ok := it.First(); ok; ok = it.Next() {
		id, ok := groupOfManifestKey(it.Key())
		if !ok {
			return fmt.Errorf("%w: unknown key %x in %s", ErrManifest, it.Key(), s.logDir())
		}
		m, err := decodeManifest(append([]byte{}, it.Value()...))
		if err != nil {
			return fmt.Errorf("group %d in %s: %w", id, s.logDir(), err)
		}
		if err := fn(id, *m); err != nil {
			return err
		}
	}
	return s.db.wrapError(it.Error())
}

// Close closes all groups and the store and unlocks the directory. The raft of every
// group must have been shut down. Close waits for running calls; later calls fail. It
// may be called again.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	for id := range s.opening {
		s.awaitOpeningLocked(id)
	}
	var errs []error
	for _, g := range s.groups {
		errs = append(errs, g.closeStores())
	}
	clear(s.groups)
	s.marks.close()
	errs = append(errs, s.db.close(), s.lock.Close())
	return errors.Join(errs...)
}

// isRemoving reports whether name is the directory of a group that is being removed.
func isRemoving(name string) bool { return strings.HasSuffix(name, removingSuffix) }
