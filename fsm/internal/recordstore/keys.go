package recordstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"strings"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/ledger"
)

// The kinds of keys in the store of a shard. A key begins with its kind, and each comment lists the parts that follow. Numbers and times
// are big endian, so that keys sort by them. No key has the slot, so that records stay in the order of their ids (see package diskstate).
// Besides these there is the key kv.Head, with a snapshot of the shard without its records.
const (
	// AffectedKind (deviation, namespace, inverted time, id) is the index of each deviation's instances, by the time of their first finding
	// of it, the newest first. This kind and SampleKind begin at feature.Impact.
	AffectedKind = 'a'
	// BucketKind (number) is the key of a bucket. The value has its BucketKey and its counts.
	BucketKind = 'c'
	// DueKind (bucket, namespace, time, id) is the index of instances by the earliest deadline of their rules. The value is as for
	// UpdatedKind.
	DueKind = 'd'
	// ContentsKind is a whole key. Its value has the format of the store, and the StoreMetadata without the buckets.
	ContentsKind = 'm'
	// CreatedKind (namespace, time, id) is the index of instances by the time of their creation.
	CreatedKind = 'n'
	// SegmentKind (namespace, id, list, number) is the key of a segment of a long record. Segments have their own kind, so that a scan of
	// the records passes over none.
	SegmentKind = 'p'
	// RecordKind (namespace, id) is the key of a record. The value is the number of its bucket, and the packed record or its head.
	RecordKind = 'r'
	// SampleKind (bucket, namespace, sampling hash, id) is the index of the instances whose SampleHashOf is below IndexedSampleHashes.
	SampleKind = 's'
	// UpdatedKind (bucket, namespace, time, id) is the index of instances by the time of their last step. The value has the instance's
	// incarnation, sequence number and age at that step, and in a catch-all bucket its state.
	UpdatedKind = 'u'
	// expiryKind (untimed, time, namespace, id) is the index of tombstones, in the order in which the shard forgets them.
	expiryKind = 'x'
)

// AfterHead is a key that sorts after kv.Head, and before the keys of all kinds. The sweep after a split begins there.
const AfterHead = kv.Head + "\x00"

// StoreFormat is the version of the keys and values, among them the packed records. A change needs a new version, a reader for
// the old one, and a feature level.
const StoreFormat = 2

// FormatWithoutSegments is the version that a store has until a record in it is cut into segments, which is at feature.Pieces or later.
const FormatWithoutSegments = 1

// appendNamespace appends a namespace to a key, so that keys sort as by machine.Key.Compare. It escapes zero bytes, and ends with two bytes
// that sort before every continuation of the name.
func appendNamespace(b []byte, namespace string) []byte {
	return append(append(b, strings.ReplaceAll(namespace, "\x00", "\x00\x02")...), 0, 1)
}

func cutNamespace(b []byte) (namespace string, rest []byte) {
	name, rest, _ := bytes.Cut(b, []byte{0, 1})
	return strings.ReplaceAll(string(name), "\x00\x02", "\x00"), rest
}

// appendTime appends a time to a key, with its sign bit flipped so that negative times sort first.
func appendTime(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)^1<<63) }

// CutTime decodes the time with which a part of a key begins, and returns the bytes after it. The caller defers CatchMalformed.
func CutTime(b []byte) (at int64, rest []byte) {
	wellFormed(len(b) >= 8)
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63), b[8:]
}

// AppendRecordKey appends the key under which the record of an identifier is stored.
func AppendRecordKey(b []byte, key machine.Key) []byte {
	return append(appendNamespace(append(b, RecordKind), key.Namespace), key.ID...)
}

// segmentIDBytes is the length of the list and the number, which end the key of a segment.
const segmentIDBytes = 1 + 8

// AppendSegmentKey appends the key under which a segment of an identifier's record is stored.
func AppendSegmentKey(b []byte, key machine.Key, id SegmentID) []byte {
	b = append(appendNamespace(append(b, SegmentKind), key.Namespace), key.ID...)
	return binary.BigEndian.AppendUint64(append(b, byte(id.List)), uint64(id.Number))
}

func appendExpiryKey(b []byte, e TombstoneExpiry) []byte {
	b = appendTime(append(b, expiryKind, byte(judge.FlagIf(e.untimed, 1))), e.At)
	return append(appendNamespace(b, e.Key.Namespace), e.Key.ID...)
}

// KeyAfterPrefix returns the first key after all that have a prefix. The last byte of the prefix must not be 0xff.
func KeyAfterPrefix(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}

// IdentifierIn returns the identifier that a key of the store belongs to. ok is false for a key that has none, such as that of a bucket.
func IdentifierIn(key []byte) (k machine.Key, ok bool) {
	before, between := 1, 0
	switch key[0] {
	case RecordKind:
	case SegmentKind:
		key = key[:len(key)-segmentIDBytes]
	case CreatedKind:
		between = 8
	case AffectedKind:
		before, between = 1+deviationDigits, 8
	case DueKind, UpdatedKind, SampleKind:
		before, between = 5, 8
	case expiryKind:
		before = 10
	default:
		return machine.Key{}, false
	}
	namespace, rest := cutNamespace(key[before:])
	return machine.Key{Namespace: namespace, ID: string(rest[between:])}, true
}

// TimeIndexPrefix names a range of index keys that differ only in their time and id: those of one kind, bucket and namespace. The keys of
// CreatedKind have no bucket, and those of SampleKind have the sampling hash as their time.
type TimeIndexPrefix struct {
	Kind      byte
	bucket    uint32
	Namespace string
}

func (x TimeIndexPrefix) appendPrefix(b []byte) []byte {
	if b = append(b, x.Kind); x.Kind != CreatedKind {
		b = binary.BigEndian.AppendUint32(b, x.bucket)
	}
	return appendNamespace(b, x.Namespace)
}

func (x TimeIndexPrefix) appendKey(b []byte, at int64, id string) []byte {
	return append(appendTime(x.appendPrefix(b), at), id...)
}

// IndexEntry is what a key of an index and its value say about an instance. At is the time in the key. Only UpdatedKind and DueKind have a
// value, with Incarnation and Seq, and in a catch-all bucket State. CreatedAt is right only for UpdatedKind and CreatedKind.
type IndexEntry struct {
	ID               string
	At, CreatedAt    int64
	Incarnation, Seq uint64
	State            string
}

// appendIndexValue appends the value of an instance's keys of UpdatedKind and DueKind. It has the state only for a catch-all bucket.
func appendIndexValue(b []byte, s *RecordIndexSummary, catchAll bool) []byte {
	b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, s.Incarnation), s.Seq), s.At-s.CreatedAt)
	if catchAll {
		b = append(b, s.State...)
	}
	return b
}

// StoredRecord is a record as the store has it: the number of its bucket, and the packed record or its head. It is zero if there is none.
type StoredRecord struct {
	Bucket uint32
	Packed string
}

// StoredRecordOf decodes the value of a key of RecordKind into a copy. It panics with ErrMalformed if the bucket's number overflows.
func StoredRecordOf(value []byte) StoredRecord {
	bucket, n := binary.Uvarint(value)
	wellFormed(n >= 0)
	return StoredRecord{uint32(bucket), string(value[n:])}
}

// ListCursor is the sort key of an instance in a list, and so also says where the next page begins. In a list by id, At is 0.
type ListCursor struct {
	At int64
	ID string
}

// Compare orders cursors as lists do: later times first, then by id.
func (c ListCursor) Compare(o ListCursor) int {
	if c.At != o.At {
		return cmp.Compare(o.At, c.At)
	}
	return strings.Compare(c.ID, o.ID)
}

// Two indexes serve the diagnosis of a deviation. AffectedKind lists its instances. SampleKind gives a fair sample of all instances to
// compare them with, at a cost that does not grow with their number: each id has a sampling hash, and a sample is the instances with the
// lowest hashes. The newest instances, or the first by id, would differ from the affected ones in their senders' releases by age alone.

const (
	// SampleHashes is the number of values of the sampling hash. Only instances with a hash below IndexedSampleHashes are in its index.
	SampleHashes        = 1 << 32
	IndexedSampleHashes = SampleHashes / 64
	// deviationDigits is the length of the id of a deviation.
	deviationDigits = 2 * ledger.IDBytes
)

// SampleHashOf returns the sampling hash of an instance's id, which is below SampleHashes. A sample has the instances with the lowest ones.
func SampleHashOf(id string) int64 { return int64(xxhash.Sum64String(id) >> 32) }

// AppendAffectedPrefix appends the prefix of all keys in the index of one deviation's instances. deviation is the deviation's id.
func AppendAffectedPrefix(b []byte, namespace, deviation string) []byte {
	var id [deviationDigits]byte
	copy(id[:], deviation)
	return appendNamespace(append(append(b, AffectedKind), id[:]...), namespace)
}

// AppendAffectedKey appends the key of an instance in the index of a deviation's instances. The keys sort as by ListCursor.Compare.
func AppendAffectedKey(b []byte, namespace, deviation string, cursor ListCursor) []byte {
	return append(appendTime(AppendAffectedPrefix(b, namespace, deviation), ^cursor.At), cursor.ID...)
}
