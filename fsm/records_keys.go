package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/storage/kv"
)

// The kinds of keys in the store of a shard. Numbers and times are big endian, so that keys sort by them. No key has the slot:
// package diskstate says why. Besides them there is kv.Head, with a snapshot of the shard without its records.
const (
	// affectedKind, deviation, namespace, inverted time, id: an instance by its first finding of a deviation. This kind and sampleKind
	// begin at feature.Impact.
	affectedKind = 'a'
	// bucketKind, number: a class, with its counts.
	bucketKind = 'c'
	// dueKind, class, namespace, time, id: an instance by the earliest deadline of its rules. The value is as for updatedKind.
	dueKind = 'd'
	// contentsKind: storeFormat, and the rest of contents.
	contentsKind = 'm'
	// createdKind, namespace, time, id: an instance by its creation.
	createdKind = 'n'
	// segmentKind, namespace, id, list, number: a piece of a long record. Pieces have their own kind, so that lists pass over none.
	segmentKind = 'p'
	// recordKind, namespace, id: the number of the class, and the packed record or its head.
	recordKind = 'r'
	// sampleKind, class, namespace, lot, id: an instance whose lot is below indexedSampleHashes.
	sampleKind = 's'
	// updatedKind, class, namespace, time, id: an instance by its last step. The value has its incarnation, sequence number and
	// age, and its state if the class is lumped.
	updatedKind = 'u'
	// expiryKind, untimed, time, namespace, id: a tombstone, in the order of expiry.
	expiryKind = 'x'
)

// afterHead sorts after kv.Head, and before the keys of all kinds.
const afterHead = kv.Head + "\x00"

// storeFormat is the version of the keys and values, among them the packed records. A change needs a new version, a reader for
// the old one, and a feature level.
const storeFormat = 2

// formatWithoutSegments is the version of a store until it gets its first head, which is at feature.Pieces or later.
const formatWithoutSegments = 1

// appendNamespace keeps the order of Key.Compare: the two bytes at the end sort before every continuation.
func appendNamespace(b []byte, namespace string) []byte {
	return append(append(b, strings.ReplaceAll(namespace, "\x00", "\x00\x02")...), 0, 1)
}

func cutNamespace(b []byte) (namespace string, rest []byte) {
	name, rest, _ := bytes.Cut(b, []byte{0, 1})
	return strings.ReplaceAll(string(name), "\x00\x02", "\x00"), rest
}

func appendTime(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)^1<<63) }

func cutTime(b []byte) (at int64, rest []byte) {
	wellFormed(len(b) >= 8)
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63), b[8:]
}

func appendRecordKey(b []byte, key Key) []byte {
	return append(appendNamespace(append(b, recordKind), key.Namespace), key.ID...)
}

// segmentIDBytes is the length of what follows the id in the key of a piece.
const segmentIDBytes = 1 + 8

func appendSegmentKey(b []byte, key Key, id segmentID) []byte {
	b = append(appendNamespace(append(b, segmentKind), key.Namespace), key.ID...)
	return binary.BigEndian.AppendUint64(append(b, byte(id.list)), uint64(id.number))
}

func appendExpiryKey(b []byte, e tombstoneExpiry) []byte {
	b = appendTime(append(b, expiryKind, byte(flagIf(e.untimed, 1))), e.at)
	return append(appendNamespace(b, e.key.Namespace), e.key.ID...)
}

// timeIndex is a part of an index whose keys end with a time and an id. createdKind has no class.
type timeIndex struct {
	kind      byte
	bucket    uint32
	namespace string
}

func (x timeIndex) appendPrefix(b []byte) []byte {
	if b = append(b, x.kind); x.kind != createdKind {
		b = binary.BigEndian.AppendUint32(b, x.bucket)
	}
	return appendNamespace(b, x.namespace)
}

func (x timeIndex) appendKey(b []byte, at int64, id string) []byte {
	return append(appendTime(x.appendPrefix(b), at), id...)
}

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

// indexEntry is an instance as an index of its class has it.
type indexEntry struct {
	id               string
	at, createdAt    int64
	incarnation, seq uint64
	state            string
}

func appendIndexed(b []byte, s *recordSummary, catchAll bool) []byte {
	b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, s.incarnation), s.seq), s.at-s.createdAt)
	if catchAll {
		b = append(b, s.state...)
	}
	return b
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

// storedRecord is the value of a key of recordKind. It is zero if there is no record.
type storedRecord struct {
	bucket uint32
	packed string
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
