package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/reserve"
	"github.com/spexio/spex/internal/sys/bug"
)

// checkpointState is what a shard knows about its checkpoints. None of it is replicated.
type checkpointState struct {
	// writing is held by whoever writes to the store outside of Apply. It is taken before the lock of the machine.
	writing sync.Mutex
	// inMemory is set for a shard that writes its records back by itself, and has no checkpoints.
	inMemory bool
	// applying is set during a log entry. It stays set if the entry has ended in a panic, and left half of its changes.
	applying bool
	// headIsStale is set if the state has changed since the last checkpoint without a log entry.
	headIsStale bool
	// headBytes is the size of the head of the last checkpoint, which the next one is likely to have too.
	headBytes int
	// unfinished is a checkpoint that the store may have or not. It must be written before any other.
	unfinished *pendingCheckpoint

	checkpointed atomic.Uint64
	unwritten    atomic.Int64

	failing sync.Once
	// failure is set before failed is closed.
	failure error
	failed  chan struct{}
}

// pendingCheckpoint is the state of a shard at an index, on its way to the store.
type pendingCheckpoint struct {
	*recordstore.WriteBack
	index uint64
}

// OpenShard returns the machine of a shard at the last checkpoint in a store. An empty store is an empty shard. The caller takes the
// checkpoints, and at the end closes Store.
func OpenShard(store kv.Store, cacheBytes int64) (*Shard, error) {
	s := newShard(store, int(cacheBytes))
	var values [2]string
	if err := store.Get([][]byte{[]byte(kv.Head), {recordstore.ContentsKind}}, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	if values == [2]string{} {
		return s, nil
	}
	if err := s.records.StoreContents.Load(store, values[1]); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	if err := (&shardLoader{shard: s}).read(strings.NewReader(values[0])); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	s.recount()
	s.lastLevel = s.machine.Level
	s.checkpointed.Store(s.machine.Index)
	return s, nil
}

func newShard(store kv.Store, cacheBytes int) *Shard {
	s := &Shard{checkpointState: checkpointState{failed: make(chan struct{})}}
	s.judge.Entry, s.judge.LastRestore = &s.machine.EntryInfo, &s.restore.LastRestore
	s.outcomes.shard = s
	s.records = recordstore.NewRecordCache(store, cacheBytes, s.fail)
	s.reset()
	return s
}

// recount derives the counts of a shard from its store, which must have every record.
func (s *Shard) recount() {
	s.live, s.records.Count = 0, 0
	for _, version := range s.judge.Specs {
		version.Uses = 0
	}
	for _, c := range s.records.Buckets {
		s.addUses(c.Spec, c.Count)
		if s.records.Count += c.Count; c.Flags.Has(recordstore.IsLive) {
			s.live += c.Count
		}
	}
}

// Checkpoint makes the state durable in one write, and returns its applied index. Entries are applied meanwhile. It may be repeated
// after an error, unless Err is set.
func (s *Shard) Checkpoint() (index uint64, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if err := s.finishCheckpoint(); err != nil {
		return 0, err
	}
	s.machine.Mu.Lock()
	if err := s.checkConsistent(); err != nil || s.inMemory || s.machine.Index == s.Checkpointed() && !s.headIsStale {
		defer s.machine.Mu.Unlock()
		if err == nil && s.inMemory {
			err = s.records.Flush()
			s.unwritten.Store(int64(s.records.ChangedSize))
		}
		return s.machine.Index, err
	}
	c, head := &pendingCheckpoint{s.records.Freeze(), s.machine.Index}, s.view(nil)
	s.unfinished, s.headIsStale = c, false
	s.machine.Mu.Unlock()
	encoded := bytes.NewBuffer(make([]byte, 0, s.headBytes+s.headBytes/16))
	if _, err := head.WriteTo(encoded); err != nil {
		s.fail(fmt.Errorf("%w: the state in memory cannot be encoded: %w", bug.Err, err))
		return 0, s.Err()
	}
	s.headBytes = encoded.Len()
	c.Prepare(kv.Pair{Key: []byte(kv.Head), Value: encoded.Bytes()})
	if err := s.finishCheckpoint(); err != nil {
		return 0, err
	}
	return c.index, nil
}

// finishCheckpoint writes the unfinished checkpoint, if there is one. The caller holds writing.
func (s *Shard) finishCheckpoint() error {
	c := s.unfinished
	if err := s.Err(); err != nil || c == nil {
		return err
	}
	if err := c.From.Store.Write(c.Batch); err != nil {
		return fmt.Errorf("write the checkpoint at index %d: %w", c.index, err)
	}
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	if err := s.checkConsistent(); err != nil {
		return err
	}
	c.Finish()
	s.unfinished = nil
	s.checkpointed.Store(c.index)
	s.unwritten.Store(int64(s.records.ChangedSize))
	return nil
}

// checkConsistent returns an error if the state in memory must not leave the shard. The caller holds the lock.
func (s *Shard) checkConsistent() error {
	if err := s.Err(); err != nil || !s.applying {
		return err
	}
	return errors.New("the last log entry was applied only in part")
}

// Checkpointed returns the applied index of the last checkpoint.
func (s *Shard) Checkpointed() uint64 { return s.checkpointed.Load() }

// Unwritten returns about how much memory the records take that have changed since the last checkpoint. They cannot leave the cache.
func (s *Shard) Unwritten() int64 { return s.unwritten.Load() }

// SetCacheBytes bounds the memory for records, as far as Unwritten allows.
func (s *Shard) SetCacheBytes(n int64) {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	if s.records.Limit, s.records.OpenLimit = int(n), int(n/2); !s.applying {
		s.records.Shrink()
		s.unwritten.Store(int64(s.records.ChangedSize))
	}
}

// CachedBytes returns about how much memory the records take.
func (s *Shard) CachedBytes() int64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return int64(s.records.Size + s.records.OpenSize)
}

// UseLoan lets the shard borrow memory for long instances. Call it before the first entry.
func (s *Shard) UseLoan(loan *reserve.Loan) {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	s.records.Borrowing.Loan = loan
}

// Store returns the store of the shard. Restore replaces it, and closes the old one.
func (s *Shard) Store() kv.Store {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.records.Store
}

// Level returns the feature level by which the shard applies entries, or 0 below LevelLookup.
func (s *Shard) Level() uint32 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if s.machine.Level < LevelLookup {
		return 0
	}
	return s.machine.Level
}

// Err returns the first error of a read from the store, or a bug that a search for deadlines or a checkpoint has met. After it the
// shard applies nothing. The methods that read instances then return too few, so their callers must check Err afterwards.
func (s *Shard) Err() error {
	select {
	case <-s.failed:
		return s.failure
	default:
		return nil
	}
}

// Failed returns a channel that is closed when Err is set.
func (s *Shard) Failed() <-chan struct{} { return s.failed }

func (s *Shard) fail(err error) {
	s.failing.Do(func() {
		s.failure = err
		if !errors.Is(err, bug.Err) {
			s.failure = fmt.Errorf("the stored instances cannot be read: %w", err)
		}
		close(s.failed)
	})
}
