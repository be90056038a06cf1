package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/storage/kv"
)

// StoredCopy is a replica with a store, tiny bounds, and the log that it needs after a crash.
type StoredCopy struct {
	*Shard
	id         uint32
	cacheBytes int64
	bounds     recordstore.StoreLimits
	log        []loggedEntry
}

type loggedEntry struct {
	index uint64
	data  []byte
}

// NewStoredCopy returns an empty replica of the shard with an id.
func NewStoredCopy(id uint32, cacheBytes int64) (*StoredCopy, error) {
	c := &StoredCopy{id: id, cacheBytes: cacheBytes, bounds: tinyBounds}
	return c, c.open(&faultyStore{Memory: kv.NewMemory()})
}

// KeepAllClasses lifts the one bound that readers notice: beyond it, counts by state and doubts are less exact.
func (c *StoredCopy) KeepAllClasses() {
	c.bounds.Buckets = recordstore.DefaultLimits.Buckets
	c.records.Limits = c.bounds
}

func (c *StoredCopy) store() *faultyStore { return c.Store().(*faultyStore) }

// open forgets what the copy has in memory, and applies the log after the checkpoint of a store.
func (c *StoredCopy) open(store *faultyStore) (err error) {
	c.Shard, err = OpenShard(store, c.cacheBytes)
	if err != nil {
		return err
	}
	c.records.Limits = c.bounds
	if err := c.Divide(c.id); err != nil { // a split begins with a checkpoint, so the log after it has none
		return err
	}
	for _, e := range c.log {
		if e.index <= c.Applied() {
			continue
		}
		if _, err := c.ApplyUnread(e.index, e.data); err != nil {
			return err
		}
	}
	return nil
}

// Apply logs an entry, and applies it.
func (c *StoredCopy) Apply(index uint64, data []byte) ([]Result, error) {
	c.log = append(c.log, loggedEntry{index, data})
	return c.Shard.Apply(index, data)
}

// SplitOff completes the split of the last entry as a node does, with a copy of the store. It returns the child.
func (c *StoredCopy) SplitOff() (*StoredCopy, error) {
	if _, err := c.Checkpoint(); err != nil {
		return nil, err
	}
	clone, err := c.store().Clone()
	if err != nil {
		return nil, err
	}
	child := &StoredCopy{id: c.Dividing().GetChild(), cacheBytes: c.cacheBytes, bounds: c.bounds}
	return child, errors.Join(child.open(&faultyStore{Memory: clone}), c.Divide(c.id))
}

// Disturbances is how many events Disturb knows. It does nothing for a higher number.
const Disturbances = 7

// Disturb takes a checkpoint, fails to, crashes, or sweeps. After a failed checkpoint a shard is as it is during one.
func (c *StoredCopy) Disturb(event int) error {
	switch store := c.store(); event {
	case 0, 1, 2:
		index, err := c.Checkpoint()
		if err != nil || index != c.Applied() || c.Unwritten() != 0 {
			return fmt.Errorf("the checkpoint is at %d of %d, and has left %d bytes: %v", index, c.Applied(), c.Unwritten(), err)
		}
		if c.CachedBytes() > c.cacheBytes {
			return fmt.Errorf("a cache of %d bytes has %d", c.cacheBytes, c.CachedBytes())
		}
		return checkSegments(c.Shard)
	case 3, 4:
		mustWrite := c.Checkpointed() != c.Applied()
		store.writesFail, store.writesLand = true, event == 3
		_, err := c.Checkpoint()
		store.writesFail = false
		if mustWrite && !errors.Is(err, errDisk) {
			return fmt.Errorf("a checkpoint that cannot be written returns %v", err)
		}
	case 5:
		return c.open(store)
	case 6:
		_, err := c.Sweep()
		return err
	}
	return nil
}

// NewShardWithoutPieces returns a shard in memory that keeps each record as one value.
func NewShardWithoutPieces() *Shard {
	s := NewShard()
	s.records.Limits.Segments.Whole = math.MaxInt
	return s
}

// storedSegments returns the keys of the pieces in the store of a shard, but for those that a sweep has yet to delete.
func storedSegments(s *Shard) (keys []string, err error) {
	err = s.Store().Scan([]byte{recordstore.SegmentKind}, []byte{recordstore.SegmentKind + 1}, false, func(encoded, _ []byte) bool {
		if key, _ := recordstore.IdentifierIn(encoded); s.records.Slots.Owns(key) || s.records.SweepFrom == "" {
			keys = append(keys, string(encoded))
		}
		return true
	})
	return keys, err
}

// checkSegments checks after a checkpoint that the store has exactly the pieces of its heads.
func checkSegments(s *Shard) error {
	var want []string
	scanned := s.records.ScanRecords(s.Store(), []byte{recordstore.RecordKind}, []byte{recordstore.RecordKind + 1}, func(key Key, value []byte) bool {
		r := s.records.RecordOf(&recordstore.CacheEntry{Key: key, Packed: recordstore.StoredRecordOf(value).Packed})
		for list, e := range recordstore.ExtentsOf(r) {
			for number := e.First(); number < e.End; number++ {
				want = append(want, string(recordstore.AppendSegmentKey(nil, key, recordstore.SegmentID{List: list, Number: number})))
			}
		}
		return true
	})
	slices.Sort(want)
	got, err := storedSegments(s)
	if !slices.Equal(got, want) {
		return fmt.Errorf("the store has the pieces %q, and its heads name %q", got, want)
	}
	return errors.Join(scanned, err)
}
