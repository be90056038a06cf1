package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
)

func newBucket(key bucketKey, number uint32) *indexBucket {
	key.spec.Namespace, key.spec.Name, key.state = strings.Clone(key.spec.Namespace), strings.Clone(key.spec.Name), strings.Clone(key.state)
	c := &indexBucket{bucketKey: key, number: number, floors: new([deadlineKinds]atomic.Int64)}
	c.lowerFloors(math.MinInt64)
	return c
}

// storeContents describes what the store of a shard has. A copy stays as it is.
type storeContents struct {
	buckets    map[uint32]*indexBucket
	nextBucket uint32
	// slots has the slots whose keys count. sweepFrom is the first key that may be of another slot; it is empty if none is.
	slots     Slots
	sweepFrom string
	// obsolete is set if the store has records that the next checkpoint must delete. There are no classes then.
	obsolete bool
	// hasSegments is set once the store has had a head.
	hasSegments bool
}

func (c *storeContents) pair() kv.Pair {
	b := []byte{formatWithoutSegments}
	if c.hasSegments {
		b[0] = storeFormat
	}
	for _, n := range []uint32{c.nextBucket, c.slots.First, c.slots.End} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return kv.Pair{Key: []byte{contentsKind}, Value: append(b, c.sweepFrom...)}
}

// load reads the contents of a store. value is that of pair.
func (c *storeContents) load(store kv.Reader, value string) (err error) {
	defer catchMalformed(&err, "the list of contents")
	u := recordDecoder{value}
	format := u.uvarint()
	c.hasSegments = format == storeFormat
	if !c.hasSegments && format != formatWithoutSegments {
		return fmt.Errorf("the instances are stored in format %d, and this build reads format %d: %w", format, storeFormat, feature.ErrNewer)
	}
	c.nextBucket, c.slots.First, c.slots.End = uint32(u.uvarint()), uint32(u.uvarint()), uint32(u.uvarint())
	c.sweepFrom, c.buckets = u.data, map[uint32]*indexBucket{}
	err = store.Scan([]byte{bucketKind}, []byte{bucketKind + 1}, false, func(key, value []byte) bool {
		wellFormed(len(key) == len(bucketStoreKey(0)))
		u := recordDecoder{string(value)}
		stored := newBucket(bucketKey{flags: bucketFlags(u.uvarint()), spec: u.spec(), state: u.text()}, binary.BigEndian.Uint32(key[1:]))
		if stored.flags.has(hasUncheckedReasons) {
			stored.unchecked = uncheckedReasons{unchecked: u.uvarint(), unreported: u.uvarint(), flags: u.uvarint()}
		}
		stored.bySlot = u.data
		c.buckets[stored.number] = stored
		return true
	})
	c.narrow(c.slots)
	return err
}

// narrow counts only the records of some slots from now on.
func (c *storeContents) narrow(slots Slots) {
	buckets := map[uint32]*indexBucket{}
	for number, old := range c.buckets {
		if next := old.recounted(nil, slots); next.count > 0 {
			buckets[number] = next
		}
	}
	c.buckets, c.slots = buckets, slots
}

// storeFormat is the version of the keys and values, among them the packed records. A change needs a new version, a reader for
// the old one, and a feature level.
const storeFormat = 2

// formatWithoutSegments is the version of a store until it gets its first head, which is at feature.Pieces or later.
const formatWithoutSegments = 1

func cutNamespace(b []byte) (namespace string, rest []byte) {
	name, rest, _ := bytes.Cut(b, []byte{0, 1})
	return strings.ReplaceAll(string(name), "\x00\x02", "\x00"), rest
}

func cutTime(b []byte) (at int64, rest []byte) {
	wellFormed(len(b) >= 8)
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63), b[8:]
}

func appendRecordKey(b []byte, key Key) []byte {
	return append(appendNamespace(append(b, recordKind), key.Namespace), key.ID...)
}

// segmentIDBytes is the length of what follows the id in the key of a piece.
const segmentIDBytes = 1 + 8

// keyAfterPrefix returns the first key after all that have a prefix. The last byte of the prefix must not be 0xff.
func keyAfterPrefix(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}

// identifierIn returns the identifier that a key is about; ok is false for the kinds that are about none.
func identifierIn(key []byte) (k Key, ok bool) {
	before, between := 1, 0
	switch key[0] {
	case recordKind:
	case segmentKind:
		key = key[:len(key)-segmentIDBytes]
	case createdKind:
		between = 8
	case affectedKind:
		before, between = 1+deviationDigits, 8
	case dueKind, updatedKind, sampleKind:
		before, between = 5, 8
	case expiryKind:
		before = 10
	default:
		return Key{}, false
	}
	namespace, rest := cutNamespace(key[before:])
	return Key{namespace, string(rest[between:])}, true
}

// scanIndex visits the instances of the shard whose times are from first through last.
func (c *storeContents) scanIndex(store kv.Reader, x timeIndex, first, last int64, backward bool, visit func(*indexEntry) bool) error {
	if first > last {
		return nil
	}
	prefix := x.appendPrefix(nil)
	end := keyAfterPrefix(prefix)
	if last != noDeadline {
		end = x.appendKey(nil, last+1, "")
	}
	var in indexEntry
	return store.Scan(x.appendKey(nil, first, ""), end, backward, func(key, value []byte) bool {
		at, id := cutTime(key[len(prefix):])
		if in = (indexEntry{id: string(id), at: at, createdAt: at}); !c.slots.Owns(Key{x.namespace, in.id}) {
			return true
		}
		if len(value) > 0 {
			u := recordDecoder{data: string(value)}
			in.incarnation, in.seq, in.createdAt = u.uvarint(), u.uvarint(), at-u.varint()
			in.state = u.data
		}
		return visit(&in)
	})
}

func storedRecordOf(value []byte) storedRecord {
	bucket, n := binary.Uvarint(value)
	wellFormed(n >= 0)
	return storedRecord{uint32(bucket), string(value[n:])}
}

// read returns the records of keys, which are in order. Those of other slots are absent.
func (c *storeContents) read(store kv.Reader, keys []Key) ([]storedRecord, error) {
	values := make([]storedRecord, len(keys))
	err := c.visit(store, keys, func(i int, value []byte) { values[i] = storedRecordOf(value) })
	if err != nil {
		return nil, err
	}
	return values, nil
}

// visit is like read, and keeps nothing. It may call found concurrently, and value is valid only during the call.
func (c *storeContents) visit(store kv.Reader, keys []Key, found func(i int, value []byte)) error {
	if len(c.buckets) == 0 {
		return nil
	}
	encoded, buf := make([][]byte, len(keys)), make([]byte, 0, 64*len(keys))
	for i, key := range keys {
		start := len(buf)
		buf = appendRecordKey(buf, key)
		encoded[i] = buf[start:]
	}
	err := store.Get(encoded, func(i int, value []byte) {
		if c.slots.Owns(keys[i]) {
			found(i, value)
		}
	})
	if err != nil {
		return fmt.Errorf("read an instance: %w", err)
	}
	return nil
}

// scanRecords visits the records of the shard from a key up to another. value is valid only during the call.
func (c *storeContents) scanRecords(store kv.Reader, from, to []byte, visit func(key Key, value []byte) bool) error {
	if len(c.buckets) == 0 {
		return nil
	}
	return store.Scan(from, to, false, func(encoded, value []byte) bool {
		key, _ := identifierIn(encoded)
		return !c.slots.Owns(key) || visit(key, value)
	})
}
