package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/storage/kv"
)

// narrow makes the shard ignore the records of all other slots, in a time that does not depend on their number. The caller holds
// the locks writing and mu, and the last checkpoint has every record. The next one makes the change durable.
func (s *Shard) narrow(slots Slots) {
	rs := s.records
	if len(rs.changed) > 0 {
		panic("a shard is narrowed although its store lacks records")
	}
	rs.dropCache()
	rs.forgetExpiring()
	rs.narrow(slots)
	rs.sweepFrom = afterHead
	rs.writes++
	s.recount()
	s.headIsStale = true
}

// Unswept reports whether the store may have keys that a split has left.
func (s *Shard) Unswept() bool {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.records.sweepFrom != ""
}

// Sweep deletes some of the keys that a split has left in the store, and reports whether more may be left. They only take space.
func (s *Shard) Sweep() (more bool, err error) {
	if more, err = s.prepareSweep(); !more || err != nil {
		return more, err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.machine.mu.RLock()
	rs, c, waits := s.records, s.records.storeContents, s.headIsStale || s.unfinished != nil
	s.machine.mu.RUnlock()
	if c.sweepFrom == "" || waits {
		return waits, nil
	}
	from, looked, swept := []byte(c.sweepFrom), 0, 0
	var batch kv.Batch
	c.sweepFrom = ""
	err = rs.store.Scan(from, []byte{0xff}, false, func(encoded, value []byte) bool {
		if looked++; looked > rs.limits.swept {
			c.sweepFrom = string(encoded)
			return false
		}
		if key, ok := identifierIn(encoded); ok && !c.slots.Owns(key) || encoded[0] == bucketKind && c.buckets[binary.BigEndian.Uint32(encoded[1:])] == nil {
			batch.Pairs = append(batch.Pairs, kv.Pair{Key: bytes.Clone(encoded)})
			swept += len(encoded) + len(value)
		}
		return true
	})
	if err != nil {
		s.fail(err)
		return true, s.Err()
	}
	at, _ := slices.BinarySearchFunc(batch.Pairs, byte(contentsKind), func(p kv.Pair, kind byte) int { return int(p.Key[0]) - int(kind) })
	batch.Pairs = slices.Insert(batch.Pairs, at, c.pair())
	batch.Pairs[at].Removed = true // its earlier values name instances
	tellRemovedBytes(rs.store, swept)
	if err := rs.store.Write(batch); err != nil {
		return true, fmt.Errorf("delete the instances of other shards: %w", err)
	}
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	rs.sweepFrom = c.sweepFrom
	return c.sweepFrom != "", nil
}

// prepareSweep reports whether there is something to sweep. Nothing may be deleted before a checkpoint has the narrowed shard.
func (s *Shard) prepareSweep() (needed bool, err error) {
	s.machine.mu.RLock()
	needed, stale := s.records.sweepFrom != "", s.headIsStale || s.unfinished != nil
	s.machine.mu.RUnlock()
	if needed && stale {
		_, err = s.Checkpoint()
	}
	return needed, err
}
