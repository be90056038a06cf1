package recordstore

import (
	"cmp"
	"encoding/binary"
	"strings"

	xxhash "github.com/cespare/xxhash/v2"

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

// appendNamespace keeps the order of Key.Compare: the two bytes at the end sort before every continuation.
func appendNamespace(b []byte, namespace string) []byte {
	return append(append(b, strings.ReplaceAll(namespace, "\x00", "\x00\x02")...), 0, 1)
}

func appendTime(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)^1<<63) }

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

// StoredRecord is the value of a key of RecordKind. It is zero if there is no record.
type StoredRecord struct {
	Bucket uint32
	Packed string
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
