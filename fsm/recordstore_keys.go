package fsm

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

// appendNamespace keeps the order of Key.Compare: the two bytes at the end sort before every continuation.
func appendNamespace(b []byte, namespace string) []byte {
	return append(append(b, strings.ReplaceAll(namespace, "\x00", "\x00\x02")...), 0, 1)
}

func appendTime(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)^1<<63) }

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

// indexEntry is an instance as an index of its class has it.
type indexEntry struct {
	id               string
	at, createdAt    int64
	incarnation, seq uint64
	state            string
}

// storedRecord is the value of a key of recordKind. It is zero if there is no record.
type storedRecord struct {
	bucket uint32
	packed string
}

// listCursor is a place in the order of a search: later times first, then by id. For byID the time is 0.
type listCursor struct {
	at int64
	id string
}

func (r listCursor) compare(o listCursor) int {
	if r.at != o.at {
		return cmp.Compare(o.at, r.at)
	}
	return strings.Compare(r.id, o.id)
}

// Two indexes serve the diagnosis of a deviation. One lists its instances. The other gives a fair sample of all instances at a cost
// that does not grow with their number: each identifier has a lot, and a sample is the instances with the lowest lots. The newest
// instances, or the first by id, would differ from the affected ones in their releases by age alone.

const (
	// sampleHashes is the number of lots. The store has a key for the instances whose lots are below indexedSampleHashes.
	sampleHashes        = 1 << 32
	indexedSampleHashes = sampleHashes / 64
	// deviationDigits is the length of the id of a deviation.
	deviationDigits = 2 * ledger.IDBytes
)

func sampleHashOf(id string) int64 { return int64(xxhash.Sum64String(id) >> 32) }

func appendAffectedPrefix(b []byte, namespace, deviation string) []byte {
	var id [deviationDigits]byte
	copy(id[:], deviation)
	return appendNamespace(append(append(b, affectedKind), id[:]...), namespace)
}

// appendAffectedKey keeps the order of listCursor.compare.
func appendAffectedKey(b []byte, namespace, deviation string, r listCursor) []byte {
	return append(appendTime(appendAffectedPrefix(b, namespace, deviation), ^r.at), r.id...)
}
