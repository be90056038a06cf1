package recordstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"strings"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/ledger"
)

// The kinds of keys in the store of a shard. A key begins with the byte of its kind, and each comment lists the parts that follow in
// parentheses. Numbers and times are big endian, so that keys sort by them. No key has the slot, so that records stay in the order of their
// ids (see package diskstate). One more key, kv.Head, has a snapshot of the shard's state without its records.
const (
	// AffectedKind begins the keys (deviation, namespace, inverted time, id) of the index of each deviation's instances. They are ordered
	// by the time of the instance's first finding of that deviation, the newest first. This index and that for samples (SampleKind) exist
	// from feature.Impact on.
	AffectedKind = 'a'
	// BucketKind begins the key (number) under which a bucket is stored. The value has its specification version, state and flags, and the
	// number of its records in each slot.
	BucketKind = 'c'
	// DueKind begins the keys (bucket, namespace, time, id) of the index of instances by their earliest deadline that cannot be computed
	// from the time of their last step, chiefly one of a rule. The value has the instance's incarnation and sequence number, and in a
	// catch-all bucket its state, in the same form as for UpdatedKind.
	DueKind = 'd'
	// MetadataKind is the whole key under which the store describes itself (StoreMetadata). The value has the version of its format, the
	// number of the next bucket, the shard's slots, and how far the keys of other slots are deleted after a split.
	MetadataKind = 'm'
	// CreatedKind begins the keys (namespace, time, id) of the index of instances by the time of their creation.
	CreatedKind = 'n'
	// SegmentKind begins the key (namespace, id, history or request window, number) of a segment of a long record. Segments have their own
	// kind of key, so that a scan of the records need not step over them.
	SegmentKind = 'p'
	// RecordKind begins the key (namespace, id) of a record. The value is the number of its bucket, and the packed record or its head.
	RecordKind = 'r'
	// SampleKind begins the keys (bucket, namespace, hash of the id, id) of the index that gives a fair sample of the instances, to compare
	// with those that have a deviation. It has only the 1 in 64 instances with the lowest hashes.
	SampleKind = 's'
	// UpdatedKind begins the keys (bucket, namespace, time, id) of the index of instances by the time of their last step. The value has the
	// instance's incarnation, sequence number and age at that step, and in a catch-all bucket its state.
	UpdatedKind = 'u'
	// expiryKind begins the keys (flag, time, namespace, id) of the index of tombstones, in the order in which the shard forgets them. The
	// flag sets apart the tombstones that must not be forgotten early (TombstoneExpiry.untimed).
	expiryKind = 'x'
)

// AfterHead is a key that sorts after kv.Head, the store's first key, and before those of all records and indexes. After a split, the scan
// that deletes the keys of the other shard's slots begins there.
const AfterHead = kv.Head + "\x00"

// StoreFormat is the version of the format of a store's keys and values, among them the packed records. A change of the format needs a new
// version, code that still reads the old one, and a feature level.
const StoreFormat = 3

// The older versions of the store's format. A store gets FormatWithSegments when one of its records is cut into segments, which happens
// only from feature.Pieces on. It gets StoreFormat when it is written at feature.ArrivalTimes, whose steps may have plainEvidence.
const (
	FormatWithoutSegments = 1
	FormatWithSegments    = 2
)

// appendNamespace appends a namespace to a key of the store, so that the keys sort by namespace and then by what follows. It escapes zero
// bytes, and ends with two bytes that sort before every continuation of the name.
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

// segmentIDBytes is the length of the end of a segment's key: a byte that says history or request window, and the segment's number.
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

// TimeIndexPrefix names a range of index keys that differ only in their time and id: those of one index (Kind), bucket and namespace. The
// index by creation time has no buckets, and the index for samples has a hash of the id in place of the time.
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

// IndexEntry is what one key of an index, with its value, says about an instance. At is the time in the key. Only the indexes by last step
// and by deadline give Incarnation and Seq, and in a catch-all bucket State. CreatedAt is right only in the indexes by last step and by
// creation time.
type IndexEntry struct {
	ID               string
	At, CreatedAt    int64
	Incarnation, Seq uint64
	State            string
}

// appendIndexValue appends the value that an instance has in the indexes by last step and by deadline: its incarnation, its sequence
// number, its age at its last step and, if its bucket is a catch-all, its state.
func appendIndexValue(b []byte, s *IndexedRecordAttributes, catchAll bool) []byte {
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

// StoredRecordOf splits the value under which a record is stored into the number of its bucket and a copy of the packed record. It panics
// with ErrMalformed if that number overflows.
func StoredRecordOf(value []byte) StoredRecord {
	bucket, n := binary.Uvarint(value)
	wellFormed(n >= 0)
	return StoredRecord{uint32(bucket), string(value[n:])}
}

// ListCursor is the sort key of an instance in a list, and so also says where the next page begins. At is the time by which the list is
// ordered, or 0 in a list by id.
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

// Two indexes serve the diagnosis of a deviation. One lists its instances (AffectedKind). The other (SampleKind) gives a fair sample of all
// instances to compare them with, at a cost that does not grow with their number: a sample is the instances whose ids have the lowest
// hashes. A sample of the newest instances, or of the first by id, would mislead: by their age alone, they would come from other releases
// of the senders than the affected ones.

const (
	// SampleHashes is the number of values of the hash of instance ids by which fair samples of instances are drawn, the lowest first. Only
	// instances with a hash below IndexedSampleHashes are in the index for samples.
	SampleHashes        = 1 << 32
	IndexedSampleHashes = SampleHashes / 64
	// deviationDigits is the length of a deviation's id in hexadecimal digits, as it stands in the keys of the index of its instances.
	deviationDigits = 2 * ledger.IDBytes
)

// SampleHashOf returns the 32-bit hash of an instance's id by which fair samples of instances are drawn. A sample has the instances with
// the lowest hashes.
func SampleHashOf(id string) int64 { return int64(xxhash.Sum64String(id) >> 32) }

// AppendAffectedPrefix appends the prefix of all keys in the index of one deviation's instances. deviation is the deviation's id.
func AppendAffectedPrefix(b []byte, namespace, deviation string) []byte {
	var id [deviationDigits]byte
	copy(id[:], deviation)
	return appendNamespace(append(append(b, AffectedKind), id[:]...), namespace)
}

// AppendAffectedKey appends the key of an instance in the index of a deviation's instances. cursor has the instance's id and the time of
// its first finding of the deviation. The keys sort as lists do: later times first, then by id.
func AppendAffectedKey(b []byte, namespace, deviation string, cursor ListCursor) []byte {
	return append(appendTime(AppendAffectedPrefix(b, namespace, deviation), ^cursor.At), cursor.ID...)
}
