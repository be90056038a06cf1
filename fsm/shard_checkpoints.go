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
	"github.com/spexio/spex/internal/sys/bug"
)

// checkpointState tracks how far a shard's state is durable in its store, and whether the store has failed. None of it is replicated.
//
// A checkpoint is one atomic write of all changed records and of the checkpoint's head, which is a snapshot of the shard without its
// records. So the store always has the state of exactly one applied index, and never a part of a log entry. If a shard has applied entry
// 120 and its last checkpoint is at 100, a crash loses only memory: OpenShard returns the shard at 100, and Raft applies 101 to 120 again.
type checkpointState struct {
	// writing is held by whoever writes to the store outside of Apply. It is taken before the shard's lock, machine.Mu.
	writing sync.Mutex
	// inMemory is set for a shard whose store is in memory. It writes its changed records to that store by itself, and has no checkpoints.
	inMemory bool
	// applying is set while a log entry is applied. It stays set if a panic has interrupted the entry, so that no checkpoint gets half of
	// its changes.
	applying bool
	// headIsStale is set if the state has changed since the last checkpoint without a log entry, as when a split is completed. A checkpoint
	// is then needed although the applied index is the same.
	headIsStale bool
	// headBytes is the size of the last checkpoint's head, the encoded state without records. It sizes the buffer for the next one.
	headBytes int
	// unfinished is a checkpoint that is being written or whose write has failed, or nil. The store may have it or not, so it must be
	// written before any other.
	unfinished *pendingCheckpoint

	// checkpointed is the applied index of the last checkpoint. unwritten is the memory, in bytes, of the records that have changed since.
	checkpointed atomic.Uint64
	unwritten    atomic.Int64

	failing sync.Once
	// failure is the first error that has stopped the shard. The sync.Once failing sets it, and then closes the channel failed.
	failure error
	failed  chan struct{}
}

// pendingCheckpoint is a checkpoint that the store has not confirmed yet: the batch to write, and the applied index whose state it has.
type pendingCheckpoint struct {
	*recordstore.WriteBack
	index uint64
}

// OpenShard returns a shard with the state of the last checkpoint in a store. An empty store gives an empty shard. cacheBytes bounds the
// memory for records. The caller must call Checkpoint from time to time, and at the end close the store that Shard.Store returns.
func OpenShard(store kv.Store, cacheBytes int64) (*Shard, error) {
	s := newShard(store, int(cacheBytes))
	var values [2]string
	if err := store.Get([][]byte{[]byte(kv.Head), {recordstore.MetadataKind}}, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	if values == [2]string{} {
		return s, nil
	}
	if err := s.records.StoreMetadata.Load(store, values[1]); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	if err := (&snapshotLoader{shard: s}).read(strings.NewReader(values[0])); err != nil {
		return nil, fmt.Errorf("read the checkpoint: %w", err)
	}
	s.recount()
	s.lastLevel = s.machine.Level
	s.checkpointed.Store(s.machine.Index)
	return s, nil
}

// recount computes how many records and live instances the shard has, and how many records use each version of a specification, from the
// counts of the store's buckets. The store must have every record.
func (s *Shard) recount() {
	s.liveCount, s.records.Count = 0, 0
	for _, version := range s.judge.Specs {
		version.Uses = 0
	}
	for _, c := range s.records.Buckets {
		s.addVersionUses(c.Spec, c.Count)
		if s.records.Count += c.Count; c.Flags.Has(recordstore.IsLive) {
			s.liveCount += c.Count
		}
	}
}

// Checkpoint makes the shard's state durable in one write, and returns the index of the last log entry in that state. It does not block
// Apply while it writes. It may be called again after an error, unless the shard has failed for good (Shard.Err).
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
	c, head := &pendingCheckpoint{s.records.Freeze(), s.machine.Index}, s.snapshotView(nil)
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

// finishCheckpoint writes the checkpoint that is prepared, or whose write has failed before, to the store, if there is one. The caller
// holds the mutex s.writing, but not the shard's lock.
func (s *Shard) finishCheckpoint() error {
	c := s.unfinished
	if err := s.Err(); err != nil || c == nil {
		return err
	}
	if err := c.Cache.Store.Write(c.Batch); err != nil {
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

// checkConsistent returns an error if the state in memory must not go into a checkpoint or a snapshot of the shard: the shard has failed,
// or a panic has interrupted a log entry. The caller holds the shard's lock.
func (s *Shard) checkConsistent() error {
	if err := s.Err(); err != nil || !s.applying {
		return err
	}
	return errors.New("the last log entry was applied only in part")
}

// Checkpointed returns the index of the last log entry whose effects a checkpoint has made durable.
func (s *Shard) Checkpointed() uint64 { return s.checkpointed.Load() }

// Unwritten estimates the memory, in bytes, of the records that have changed since the last checkpoint. They cannot leave the cache.
func (s *Shard) Unwritten() int64 { return s.unwritten.Load() }

// SetCacheBytes sets the limit on the memory for records. Records that no checkpoint has written stay in the cache even above the limit.
func (s *Shard) SetCacheBytes(n int64) {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	if s.records.Limit, s.records.OpenLimit = int(n), int(n/2); !s.applying {
		s.records.Shrink()
		s.unwritten.Store(int64(s.records.ChangedSize))
	}
}

// CachedBytes estimates the memory of the records in the cache.
func (s *Shard) CachedBytes() int64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return int64(s.records.Size + s.records.OpenSize)
}

// UseLoan lets the shard exceed the size of its record cache for instances with long histories, with memory that it borrows from a reserve
// of its node. It needs that only below feature.Pieces, where long records are not cut into segments. Call it before the first log entry.
func (s *Shard) UseLoan(loan *kv.Loan) {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	s.records.Borrowing.Loan = loan
}

// Store returns the key-value store that has the shard's records and checkpoint. Shard.Restore replaces it, and closes the old one.
func (s *Shard) Store() kv.Store {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.records.Store
}

// Err returns the error that has stopped the shard for good, or nil: a failed read from the store, or a bug that a search for deadlines or
// a checkpoint has met. After it the shard applies nothing. The methods that read instances then return too few, so their callers must
// check Err afterwards.
func (s *Shard) Err() error {
	select {
	case <-s.failed:
		return s.failure
	default:
		return nil
	}
}

// Failed returns a channel that is closed when an error has stopped the shard for good. Shard.Err returns that error.
func (s *Shard) Failed() <-chan struct{} { return s.failed }

// fail stops the shard for good: Shard.Err then returns the error, and the channel of Shard.Failed is closed. Only the first call counts.
// It needs no lock.
func (s *Shard) fail(err error) {
	s.failing.Do(func() {
		s.failure = err
		if !errors.Is(err, bug.Err) {
			s.failure = fmt.Errorf("the stored instances cannot be read: %w", err)
		}
		close(s.failed)
	})
}
