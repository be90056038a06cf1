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

// The kinds of keys in the store of a shard. Numbers and times are big endian, so that keys sort by them. No key has the slot:
// package diskstate says why. Besides them there is kv.Head, with a snapshot of the shard without its records.
const (
	// AffectedKind, deviation, namespace, inverted time, id: an instance by its first finding of a deviation. This kind and SampleKind
	// begin at feature.Impact.
	AffectedKind = 'a'
	// BucketKind, number: a class, with its counts.
	BucketKind = 'c'
	// DueKind, class, namespace, time, id: an instance by the earliest deadline of its rules. The value is as for UpdatedKind.
	DueKind = 'd'
	// ContentsKind: StoreFormat, and the rest of contents.
	ContentsKind = 'm'
	// CreatedKind, namespace, time, id: an instance by its creation.
	CreatedKind = 'n'
	// SegmentKind, namespace, id, list, number: a piece of a long record. Pieces have their own kind, so that lists pass over none.
	SegmentKind = 'p'
	// RecordKind, namespace, id: the number of the class, and the packed record or its head.
	RecordKind = 'r'
	// SampleKind, class, namespace, lot, id: an instance whose lot is below IndexedSampleHashes.
	SampleKind = 's'
	// UpdatedKind, class, namespace, time, id: an instance by its last step. The value has its incarnation, sequence number and
	// age, and its state if the class is lumped.
	UpdatedKind = 'u'
	// expiryKind, untimed, time, namespace, id: a tombstone, in the order of expiry.
	expiryKind = 'x'
)

// AfterHead sorts after kv.Head, and before the keys of all kinds.
const AfterHead = kv.Head + "\x00"

// StoreFormat is the version of the keys and values, among them the packed records. A change needs a new version, a reader for
// the old one, and a feature level.
const StoreFormat = 2

// FormatWithoutSegments is the version of a store until it gets its first head, which is at feature.Pieces or later.
const FormatWithoutSegments = 1

// appendNamespace keeps the order of Key.Compare: the two bytes at the end sort before every continuation.
func appendNamespace(b []byte, namespace string) []byte {
	return append(append(b, strings.ReplaceAll(namespace, "\x00", "\x00\x02")...), 0, 1)
}

func cutNamespace(b []byte) (namespace string, rest []byte) {
	name, rest, _ := bytes.Cut(b, []byte{0, 1})
	return strings.ReplaceAll(string(name), "\x00\x02", "\x00"), rest
}

func appendTime(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)^1<<63) }

func CutTime(b []byte) (at int64, rest []byte) {
	wellFormed(len(b) >= 8)
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63), b[8:]
}

func AppendRecordKey(b []byte, key machine.Key) []byte {
	return append(appendNamespace(append(b, RecordKind), key.Namespace), key.ID...)
}

// segmentIDBytes is the length of what follows the id in the key of a piece.
const segmentIDBytes = 1 + 8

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

// IdentifierIn returns the identifier that a key is about; ok is false for the kinds that are about none.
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

// TimeIndex is a part of an index whose keys end with a time and an id. CreatedKind has no class.
type TimeIndex struct {
	Kind      byte
	bucket    uint32
	Namespace string
}

func (x TimeIndex) appendPrefix(b []byte) []byte {
	if b = append(b, x.Kind); x.Kind != CreatedKind {
		b = binary.BigEndian.AppendUint32(b, x.bucket)
	}
	return appendNamespace(b, x.Namespace)
}

func (x TimeIndex) appendKey(b []byte, at int64, id string) []byte {
	return append(appendTime(x.appendPrefix(b), at), id...)
}

// IndexEntry is an instance as an index of its class has it.
type IndexEntry struct {
	ID               string
	At, CreatedAt    int64
	Incarnation, Seq uint64
	State            string
}

func appendIndexed(b []byte, s *RecordSummary, catchAll bool) []byte {
	b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, s.Incarnation), s.Seq), s.At-s.CreatedAt)
	if catchAll {
		b = append(b, s.State...)
	}
	return b
}

// StoredRecord is the value of a key of RecordKind. It is zero if there is no record.
type StoredRecord struct {
	Bucket uint32
	Packed string
}

func StoredRecordOf(value []byte) StoredRecord {
	bucket, n := binary.Uvarint(value)
	wellFormed(n >= 0)
	return StoredRecord{uint32(bucket), string(value[n:])}
}

// ListCursor is a place in the order of a search: later times first, then by id. For byID the time is 0.
type ListCursor struct {
	At int64
	ID string
}

func (r ListCursor) Compare(o ListCursor) int {
	if r.At != o.At {
		return cmp.Compare(o.At, r.At)
	}
	return strings.Compare(r.ID, o.ID)
}

// Two indexes serve the diagnosis of a deviation. One lists its instances. The other gives a fair sample of all instances at a cost
// that does not grow with their number: each identifier has a lot, and a sample is the instances with the lowest lots. The newest
// instances, or the first by id, would differ from the affected ones in their releases by age alone.

const (
	// SampleHashes is the number of lots. The store has a key for the instances whose lots are below IndexedSampleHashes.
	SampleHashes        = 1 << 32
	IndexedSampleHashes = SampleHashes / 64
	// deviationDigits is the length of the id of a deviation.
	deviationDigits = 2 * ledger.IDBytes
)

func SampleHashOf(id string) int64 { return int64(xxhash.Sum64String(id) >> 32) }

func AppendAffectedPrefix(b []byte, namespace, deviation string) []byte {
	var id [deviationDigits]byte
	copy(id[:], deviation)
	return appendNamespace(append(append(b, AffectedKind), id[:]...), namespace)
}

// AppendAffectedKey keeps the order of ListCursor.Compare.
func AppendAffectedKey(b []byte, namespace, deviation string, r ListCursor) []byte {
	return append(appendTime(AppendAffectedPrefix(b, namespace, deviation), ^r.At), r.ID...)
}
