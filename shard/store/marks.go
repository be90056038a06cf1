package store

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/sys/filesys"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	marksFile   = "marks"
	marksFormat = 1
	// defaultMarkStep is how many bytes of entries, of all groups together, are appended
	// before the marks are advanced. If no more than this is cut off the end of the log,
	// the cut may go unnoticed.
	defaultMarkStep = 512 << 10
)

// marks record, outside of the logs, how far the log of each group is known to be on
// disk. Pebble cannot tell whether the end of its write-ahead log was cut off, or is a
// write that a crash interrupted. The marks can: only after a cut do a group's log and
// its newest snapshot both end below the group's mark.
//
// The log and the newest snapshot of a healthy group never both end below the group's
// mark. A mark is advanced only to an entry that was synced. Only a delete at the end of a log moves that end back, and the delete lowers
// the mark durably first. Until the mark is lowered and the log has its new bounds, no
// mark is advanced. A mark contains the id of its replica. The mark of a removed replica
// may stay in the file, but the next replica of the group has another id.
//
// An append never waits for a mark: a goroutine advances them.
type marks struct {
	fs    vfs.FS
	path  string
	step  int64
	latch *latch
	log   *slog.Logger

	appended atomic.Int64 // bytes since the marks were last advanced
	due      signal.Wake
	stop     chan struct{}
	done     chan struct{}

	mu   sync.Mutex              // guards the fields below and serialises writes of the file; taken before logStore.mu
	file map[uint32]replicaMark  // the marks in the file; after a failed write, the highest marks that the file may hold
	logs map[uint32]*followedLog // the logs whose marks are advanced
}

// replicaMark is the mark of a replica in the file: the entry at Index was on disk.
type replicaMark struct {
	Replica string `json:"replica"`
	Index   uint64 `json:"index"`
}

// followedLog is the log of a replica whose mark is advanced.
type followedLog struct {
	name string
	log  *logStore
}

// marksContent is the content of the file as JSON. Its crc32c (u32, big endian) follows
// it.
type marksContent struct {
	Format int                    `json:"format"`
	Groups map[uint32]replicaMark `json:"groups"`
}

// openMarks reads the file. If a directory does not have the file, an earlier release
// wrote the directory, or its Store has neither appended defaultMarkStep bytes of entries
// nor been closed cleanly.
func openMarks(dir string, o Options, l *latch) (*marks, error) {
	m := &marks{fs: o.FS, path: filepath.Join(dir, marksFile), step: o.markStep, latch: l, log: o.Logger,
		due: signal.NewWake(), stop: make(chan struct{}), done: make(chan struct{}),
		file: map[uint32]replicaMark{}, logs: map[uint32]*followedLog{}}
	if m.fs == nil {
		m.fs = vfs.Default
	}
	m.fs = filesys.Tolerant(m.fs)
	if err := m.read(); err != nil {
		return nil, (&RefusedError{Reason: ErrMarks, Group: -1, Path: m.path, Cause: err, Mend: mendReplica,
			Problem: "the file records how far the logs were on disk"}).unlessShortage()
	}
	go m.run()
	return m, nil
}

func (m *marks) read() (err error) {
	f, err := m.fs.Open(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	raw, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	body := raw[:max(len(raw)-4, 0)]
	if len(raw) < 4 || binary.BigEndian.Uint32(raw[len(body):]) != crc32.Checksum(body, castagnoli) {
		return errors.New("checksum does not match")
	}
	var c marksContent
	if err := json.Unmarshal(body, &c); err != nil {
		return err
	}
	if c.Format != marksFormat {
		return fmt.Errorf("%w: format %d, this release reads %d", ErrFormat, c.Format, marksFormat)
	}
	maps.Copy(m.file, c.Groups)
	return nil
}

// indexOf returns the index of a replica's mark, 0 if it has none.
func (m *marks) indexOf(group uint32, name string) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if k := m.file[group]; k.Replica == name {
		return k.Index
	}
	return 0
}

// follow adds a log, whose mark is then advanced until the group is removed. This
// includes the time after the group was closed, in which the log does not change.
func (m *marks) follow(group uint32, name string, log *logStore) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.logs[group] = &followedLog{name, log}
}

// forget drops a removed group. Its mark disappears from the file with the next write;
// until then it does no harm, because no replica gets the same id again.
func (m *marks) forget(group uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.logs, group)
	delete(m.file, group)
}

// countAppended adds to the bytes appended since the marks were last advanced. The
// caller has already updated the bounds of the log.
func (m *marks) countAppended(bytes int) {
	if m.appended.Add(int64(bytes)) >= m.step {
		m.due.Set()
	}
}

func (m *marks) run() {
	defer close(m.done)
	for {
		select {
		case <-m.due:
			m.advance()
		case <-m.stop:
			return
		}
	}
}

// advance moves every mark to the last entry of its log that is on disk. On a full disk the marks stay as they
// are; older marks are still correct. After the first failed write of the Store, advance
// writes nothing.
func (m *marks) advance() {
	if m.latch.failed() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.appended.Store(0)
	next := maps.Clone(m.file)
	for group, r := range m.logs {
		if last := r.log.lastSynced(); last > 0 && (next[group].Replica != r.name || next[group].Index < last) {
			next[group] = replicaMark{r.name, last}
		}
	}
	if maps.Equal(next, m.file) {
		return
	}
	err := m.writeLocked(next)
	switch {
	case err != nil && vfs.IsNoSpaceError(err):
		m.log.Warn("the disk is full: could not update the marks, which record how far each log is on disk", "error", err)
	case err != nil:
		m.latch.fail(err)
	}
}

// lower moves the end of a group's log back to end. It calls shrink, which changes the
// log's bounds and nothing else, and lowers the mark if the mark is above end. When lower
// returns nil, the mark on disk is not above end.
func (m *marks) lower(group uint32, end uint64, shrink func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	shrink()
	k := m.file[group]
	if k.Index <= end {
		return nil
	}
	next := maps.Clone(m.file)
	next[group] = replicaMark{k.Replica, end}
	return m.writeLocked(next)
}

// writeLocked replaces the whole file durably.
func (m *marks) writeLocked(next map[uint32]replicaMark) error {
	body, err := json.Marshal(marksContent{Format: marksFormat, Groups: next})
	if err != nil {
		return err
	}
	// From here on the file may hold the new marks, whatever the result of this write.
	for group, k := range next {
		if m.file[group].Index < k.Index {
			m.file[group] = k
		}
	}
	if err := m.replace(binary.BigEndian.AppendUint32(body, crc32.Checksum(body, castagnoli))); err != nil {
		return fmt.Errorf("write %s: %w", m.path, err)
	}
	m.file = next
	return nil
}

// replace does the same as safefile.Write, but on the file system of the log store.
// So a test can reset the marks and the log store to the same moment, as a crash does.
func (m *marks) replace(content []byte) error {
	tmp := m.path + tmpSuffix
	f, err := m.fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := m.fs.Rename(tmp, m.path); err != nil {
		return err
	}
	dir, err := m.fs.OpenDir(filepath.Dir(m.path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// halt ends the goroutine and waits for it.
func (m *marks) halt() {
	close(m.stop)
	<-m.done
}

// close stops the goroutine and moves the marks to the ends of the logs. The groups must
// be closed already.
func (m *marks) close() {
	m.halt()
	m.advance()
}
