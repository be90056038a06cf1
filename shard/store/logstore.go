package store

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/failpoint"
)

// logBackend stores the entries of a log. The logStore calls put and deleteRange one at a
// time, get at any time, and scan only while nothing is written.
type logBackend interface {
	// put stores consecutive entries durably and atomically.
	put(logs []*raft.Log) error
	// get reads one entry. It returns raft.ErrLogNotFound if the entry does not exist.
	get(index uint64, l *raft.Log) error
	// deleteRange removes from..to inclusive, durably and atomically.
	deleteRange(from, to uint64) error
	// scan calls fn for every entry in order of index, until fn fails.
	scan(fn func(l *raft.Log) error) error
	// size returns the approximate number of bytes that an entry takes.
	size(l *raft.Log) int
}

// logStore is a raft.LogStore without gaps: its entries are first..last. An append
// continues at last+1 or, on an empty log, right after the newest recorded snapshot. A
// delete removes entries at the beginning or at the end of the log, or all entries. The
// bounds are in memory, so FirstIndex and LastIndex never wait for the disk.
type logStore struct {
	group  uint32
	be     logBackend
	marks  *marks
	recent *recentEntries

	writeMu sync.Mutex // serialises put and deleteRange; never taken while mu is held

	mu    sync.RWMutex // guards the fields below
	first uint64       // 0 when empty
	last  uint64       // 0 when empty
	floor uint64       // index of the newest recorded snapshot
	sizes sizeIndex
	// unsynced is the append whose entries may not be on disk yet, nil if there is none.
	unsynced *unsyncedAppend
}

// newLogStore reads the whole log once. So it finds damage and gaps before raft uses the
// log, and it rebuilds the bounds and the byte counts.
func newLogStore(group uint32, be logBackend, floor uint64, m *marks, r *recentEntries) (*logStore, error) {
	s := &logStore{group: group, be: be, floor: floor, marks: m, recent: r}
	var term uint64
	err := be.scan(func(l *raft.Log) error {
		switch {
		case s.first == 0:
			s.first = l.Index
			s.sizes.reset(l.Index - 1)
		case l.Index != s.last+1:
			return &EntryError{group, s.last + 1, fmt.Errorf("%w: the entry is missing, and the next entry on disk is %d", ErrLogDamaged, l.Index)}
		case l.Term < term:
			return &EntryError{group, l.Index, fmt.Errorf("%w: the entry has term %d, but the entry before it has term %d", ErrLogDamaged, l.Term, term)}
		}
		s.last, term = l.Index, l.Term
		s.sizes.add(l.Index, be.size(l))
		return nil
	})
	if err != nil {
		return nil, err
	}
	if s.first == 0 {
		s.sizes.reset(floor)
	}
	return s, nil
}

// IsMonotonic reports to raft that this log has no gaps. So raft empties the log after
// it has installed a snapshot.
func (s *logStore) IsMonotonic() bool { return true }

func (s *logStore) bounds() (first, last uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.first, s.last
}

func (s *logStore) FirstIndex() (uint64, error) {
	first, _ := s.bounds()
	return first, nil
}

func (s *logStore) LastIndex() (uint64, error) {
	_, last := s.bounds()
	return last, nil
}

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if !s.holds(index) {
		return raft.ErrLogNotFound
	}
	if s.recent.get(s, index, l) {
		return nil
	}
	err := s.be.get(index, l)
	if err == nil {
		if l.Index != index {
			return &EntryError{s.group, index, fmt.Errorf("%w: the stored entry has index %d", ErrLogDamaged, l.Index)}
		}
		return nil
	}
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	// The bounds shrink before a delete is committed. So an entry that was deleted is
	// out of bounds by now.
	if s.holds(index) {
		return &EntryError{s.group, index, fmt.Errorf("%w: the entry is missing", ErrLogDamaged)}
	}
	return raft.ErrLogNotFound
}

func (s *logStore) holds(index uint64) bool {
	first, last := s.bounds()
	return first != 0 && first <= index && index <= last
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.prepareAppend(logs); err != nil {
		return err
	}
	if err := s.be.put(logs); err != nil {
		return err
	}
	hitDurable()
	// The entries are kept before the bounds include them. So no reader gets an entry that
	// these entries replace.
	s.recent.add(s, logs)
	s.marks.countAppended(s.grow(logs))
	return nil
}

// hitDurable is called when appended entries are on disk, before Raft learns that.
func hitDurable() { failpoint.Hit("store/logs-durable") }

// prepareAppend waits for an earlier append, and checks that the entries continue the log.
// The caller holds writeMu.
func (s *logStore) prepareAppend(logs []*raft.Log) error {
	if err := s.awaitAllSynced(); err != nil {
		return err
	}
	next := s.next()
	for i, l := range logs {
		if want := next + uint64(i); l.Index != want {
			return &EntryError{s.group, l.Index, fmt.Errorf("%w: the index must be %d", ErrOutOfSequence, want)}
		}
	}
	return failpoint.Error("store/logs-write")
}

// grow extends the bounds by entries that the backend has, and returns how many bytes
// they take.
func (s *logStore) grow(logs []*raft.Log) (bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.first == 0 {
		s.first = logs[0].Index
		s.sizes.reset(s.first - 1)
	}
	for _, l := range logs {
		size := s.be.size(l)
		s.sizes.add(l.Index, size)
		bytes += size
	}
	s.last = logs[len(logs)-1].Index
	return bytes
}

// next returns the only index at which an append may start. On an empty log that is the
// index after the newest snapshot. After an install has emptied the log, raft still
// remembers the log's old end. An append there would leave a gap after the snapshot.
func (s *logStore) next() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 {
		return s.floor + 1
	}
	return s.last + 1
}

// DeleteRange removes the entries of from..to that exist. It refuses a range strictly
// inside the log, which would leave a hole.
func (s *logStore) DeleteRange(from, to uint64) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err := s.awaitAllSynced(); err != nil {
		return err
	}
	first, last := s.bounds()
	if first == 0 || to < first || from > last || from > to {
		return nil
	}
	if from > first && to < last {
		return &EntryError{s.group, from, fmt.Errorf("%w: deleting the entries %d..%d would leave a hole in the log, which has %d..%d",
			ErrOutOfSequence, from, to, first, last)}
	}
	if end := s.endWithout(from, to); end < last {
		if err := s.marks.lower(s.group, end, func() { s.shrink(from, to) }); err != nil {
			return err
		}
	} else {
		s.shrink(from, to)
	}
	return s.be.deleteRange(max(from, first), min(to, last))
}

// endWithout returns the last index that is left in the log or in the newest snapshot
// after from..to is deleted.
func (s *logStore) endWithout(from, to uint64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case to < s.last:
		return s.last
	case from <= s.first:
		return s.floor
	default:
		return max(from-1, s.floor)
	}
}

func (s *logStore) shrink(from, to uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case from <= s.first && to >= s.last:
		s.sizes.reset(s.last)
		s.first, s.last = 0, 0
	case from <= s.first:
		s.sizes.cutHead(to)
		s.first = to + 1
	default:
		s.sizes.cutTail(from - 1)
		s.last = from - 1
	}
}

// snapshotAt sets the index at which the newest durably recorded snapshot ends.
func (s *logStore) snapshotAt(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor = index
}

// sinceSnapshot returns the bytes (to within sizeStep) and the number of the entries
// after the newest recorded snapshot.
func (s *logStore) sinceSnapshot() (bytes, entries uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 || s.last <= s.floor {
		return 0, 0
	}
	from := max(s.floor, s.first-1)
	return s.sizes.since(from), s.last - from
}
