package recordstore

import (
	"encoding/binary"
	"fmt"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
)

// StoreMetadata describes what the store of a shard holds: its buckets, and the slots whose records belong to the shard. Its methods read
// the store, and skip the records of other slots. Its map of buckets is replaced, never changed, so a reader may keep a copy of the struct
// without the lock.
type StoreMetadata struct {
	// Buckets has the buckets that are not empty, by number. nextBucket is the number that the next new bucket gets.
	Buckets    map[uint32]*IndexBucket
	nextBucket uint32
	// Slots has the slots that the shard owns. After a split, the store has keys of other slots too, until a scan in the background, the
	// sweep, has deleted them. SweepFrom is the key at which that scan goes on. It is empty if there is nothing to delete.
	Slots     machine.Slots
	SweepFrom string
	// Obsolete is set if all records in the store are out of date, as when a restore begins, so that the next checkpoint must clear the
	// store. There are no buckets then.
	Obsolete bool
	// Format is the lowest version of the store's format that can hold what was written so far, or 0 for the oldest. Releases that do not
	// know that version refuse the store.
	Format byte
}

// Pair returns the key and value under which this metadata is stored, with the version of the store's format. The buckets are left out,
// since each has its own key.
func (c *StoreMetadata) Pair() kv.Pair {
	b := []byte{max(c.Format, FormatWithoutSegments)}
	for _, n := range []uint32{c.nextBucket, c.Slots.First, c.Slots.End} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return kv.Pair{Key: []byte{MetadataKind}, Value: append(b, c.SweepFrom...)}
}

// Load fills c from value, the stored form of the metadata (under the key MetadataKind), and reads the buckets from store. If the store has
// a format that this release does not know, the error wraps feature.ErrNewer.
func (c *StoreMetadata) Load(store kv.Reader, value string) (err error) {
	defer CatchMalformed(&err, "the list of contents")
	d := RecordDecoder{value}
	format := d.uvarint()
	if format < FormatWithoutSegments || format > StoreFormat {
		return fmt.Errorf("the instances are stored in format %d, and this build reads format %d: %w", format, StoreFormat, feature.ErrNewer)
	}
	c.Format = byte(format)
	c.nextBucket, c.Slots.First, c.Slots.End = uint32(d.uvarint()), uint32(d.uvarint()), uint32(d.uvarint())
	c.SweepFrom, c.Buckets = d.Data, map[uint32]*IndexBucket{}
	err = store.Scan([]byte{BucketKind}, []byte{BucketKind + 1}, false, func(key, value []byte) bool {
		wellFormed(len(key) == len(bucketStoreKey(0)))
		d := RecordDecoder{string(value)}
		stored := newBucket(BucketKey{Flags: BucketFlags(d.uvarint()), Spec: d.spec(), State: d.text()}, binary.BigEndian.Uint32(key[1:]))
		if stored.Flags.Has(HasUncheckedReasons) {
			stored.Unchecked = judge.UncheckedReasons{UncheckedRules: d.uvarint(), UnreportedRules: d.uvarint(), Flags: d.uvarint()}
		}
		stored.bySlot = d.Data
		c.Buckets[stored.number] = stored
		return true
	})
	c.Narrow(c.Slots)
	return err
}

// Narrow reduces the slots that the shard owns to the given ones, as after a split, and counts the buckets again. The records of other
// slots stay in the store, but are neither counted nor read any more.
func (c *StoreMetadata) Narrow(slots machine.Slots) {
	buckets := map[uint32]*IndexBucket{}
	for number, old := range c.Buckets {
		if next := old.recounted(nil, slots); next.Count > 0 {
			buckets[number] = next
		}
	}
	c.Buckets, c.Slots = buckets, slots
}

// ScanIndex calls visit for each of the shard's instances in x, a range of an index, until visit returns false. The parameters first and
// last bound the times in the keys, inclusively, and backward begins with the latest. The argument of visit is valid only during the call.
// The caller defers CatchMalformed, since a malformed key or value panics.
func (c *StoreMetadata) ScanIndex(store kv.Reader, x TimeIndexPrefix, first, last int64, backward bool, visit func(*IndexEntry) bool) error {
	if first > last {
		return nil
	}
	prefix := x.appendPrefix(nil)
	end := KeyAfterPrefix(prefix)
	if last != machine.NoDeadline {
		end = x.appendKey(nil, last+1, "")
	}
	var in IndexEntry
	return store.Scan(x.appendKey(nil, first, ""), end, backward, func(key, value []byte) bool {
		at, id := CutTime(key[len(prefix):])
		if in = (IndexEntry{ID: string(id), At: at, CreatedAt: at}); !c.Slots.Owns(machine.Key{Namespace: x.Namespace, ID: in.ID}) {
			return true
		}
		if len(value) > 0 {
			d := RecordDecoder{Data: string(value)}
			in.Incarnation, in.Seq, in.CreatedAt = d.uvarint(), d.uvarint(), at-d.varint()
			in.State = d.Data
		}
		return visit(&in)
	})
}

// Read returns the stored record of each identifier in keys, which must be sorted. A result is zero if the identifier has no record, or
// lies in a slot that the shard does not own.
func (c *StoreMetadata) Read(store kv.Reader, keys []machine.Key) ([]StoredRecord, error) {
	values := make([]StoredRecord, len(keys))
	err := c.Visit(store, keys, func(i int, value []byte) { values[i] = StoredRecordOf(value) })
	if err != nil {
		return nil, err
	}
	return values, nil
}

// Visit reads the stored records of the identifiers in keys, which must be sorted. For each that has a record in the shard's slots, it
// calls found with the position in keys and the stored value. It may call found concurrently, and value is valid only during the call.
func (c *StoreMetadata) Visit(store kv.Reader, keys []machine.Key, found func(i int, value []byte)) error {
	if len(c.Buckets) == 0 {
		return nil
	}
	encoded, buf := make([][]byte, len(keys)), make([]byte, 0, 64*len(keys))
	for i, key := range keys {
		start := len(buf)
		buf = AppendRecordKey(buf, key)
		encoded[i] = buf[start:]
	}
	err := store.Get(encoded, func(i int, value []byte) {
		if c.Slots.Owns(keys[i]) {
			found(i, value)
		}
	})
	if err != nil {
		return fmt.Errorf("read an instance: %w", err)
	}
	return nil
}

// ScanRecords calls visit for the shard's stored records with keys in [from, to), until it returns false. value is valid only during the
// call.
func (c *StoreMetadata) ScanRecords(store kv.Reader, from, to []byte, visit func(key machine.Key, value []byte) bool) error {
	if len(c.Buckets) == 0 {
		return nil
	}
	return store.Scan(from, to, false, func(encoded, value []byte) bool {
		key, _ := IdentifierIn(encoded)
		return !c.Slots.Owns(key) || visit(key, value)
	})
}
