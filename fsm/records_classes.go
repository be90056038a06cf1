package fsm

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// bucketFlags are what lists and timers ask about a record, besides its specification, state and times. The values are stored.
type bucketFlags uint16

const (
	isLive bucketFlags = 1 << iota
	isTombstone
	isOffModel
	isOverdue
	// hasTimeout, hasRuleDeadline and hasPruneDeadline are in the order of deadlineKind. The deadline may not count.
	hasTimeout
	hasRuleDeadline
	hasPruneDeadline
	// isCatchAll marks a class that has the instances of many states; see bounds.
	isCatchAll
	hasFindings
	// hasUncheckedReasons is set from feature.Accounts on: an earlier release could not read the class.
	hasUncheckedReasons
)

func (t bucketFlags) has(o bucketFlags) bool { return t&o != 0 }

// bucketKey is what the records of a class have in common.
type bucketKey struct {
	spec      SpecKey
	state     string
	flags     bucketFlags
	unchecked uncheckedReasons
}

// outlives reports whether the version of a class has been dropped. The class stays until the next checkpoint, but the cache
// overrides all its records, so a search has nothing to find there. A later mode of its model brings the version back without a
// definition.
func (c *bucketKey) outlives(versions map[SpecKey]*specVersionState) bool {
	version := versions[c.spec]
	return version == nil || version.definition == nil
}

// indexTimes has the times by which the indexes have a record. class is 0 if the store does not have the record.
type indexTimes struct {
	bucket uint32
	// untimed is that of the expiry of a tombstone.
	live, untimed bool
	// at is the time of the last step, or that of the expiry. due is the earliest deadline of the rules, or noDeadline.
	at, createdAt, due int64
	// involved has the deviations of the instance.
	involved *statev1.Involvements
}

func filingOf(r *instanceRecord, bucket uint32) indexTimes {
	in := r.live
	if in == nil {
		e := expiryOf(r)
		return indexTimes{bucket: bucket, untimed: e.untimed, at: e.at}
	}
	f := indexTimes{bucket: bucket, live: true, at: in.updatedAt(), createdAt: in.createdAt, due: noDeadline, involved: in.deviations}
	if due, ok := rules.Next(in.rules); ok {
		f.due = due
	}
	if due := in.rules.GetIdleDue(); due != 0 && in.timedOut != in.latest() {
		f.due = min(f.due, due)
	}
	if at, due := in.pauseEnds(); due {
		f.due = min(f.due, at)
	}
	return f
}

func (f *indexTimes) expiry(key Key) tombstoneExpiry {
	return tombstoneExpiry{untimed: f.untimed, at: f.at, key: key}
}

// recordSummary has all that the indexes know about a record, but the number of its class. It has no traits if there is no record.
type recordSummary struct {
	bucketKey
	indexTimes
	incarnation, seq uint64
}

// summarize returns the summary of a record that has an instance of p, and a time before which it has no deadline.
func summarize(version *specVersionState, r *instanceRecord, level uint32) (s recordSummary, soonest int64) {
	in := r.live
	s = recordSummary{bucketKey{spec: in.spec, state: in.state, flags: isLive}, filingOf(r, 0), in.incarnation, in.seq}
	s.flags |= bucketFlags(flagIf(in.offModel, uint64(isOffModel)) | flagIf(in.overdue(), uint64(isOverdue)) | flagIf(s.due != noDeadline, uint64(hasRuleDeadline)))
	s.flags |= bucketFlags(flagIf(in.hasFindings(), uint64(hasFindings)))
	if level >= feature.Accounts {
		s.flags |= hasUncheckedReasons
		s.unchecked = version.uncheckedReasonsOf(in)
	}
	soonest = s.due
	for _, kind := range [...]deadlineKind{timeoutDeadline, pruneDeadline} {
		if d, ok := version.timeAllowed(kind, in); ok {
			s.flags, soonest = s.flags|traitOfDeadline(kind), min(soonest, s.at+d)
		}
	}
	return s, soonest
}

// indexBucket is a set of stored records that lists and timers treat alike. It has a part of each index to itself. The numbers of
// classes belong to one replica, and are never used again. A class is immutable, apart from floors.
type indexBucket struct {
	bucketKey
	number uint32
	count  int
	// bySlot has for each slot with records, in order, its distance from the one before and the count, as varints. So a split need
	// not count.
	bySlot string
	// floors has for each kind of deadline a time before which the index has nothing to find. A search from there need not
	// pass over the keys that were deleted.
	floors *[deadlineKinds]atomic.Int64
}

func (c *indexBucket) lowerFloors(to int64) {
	for i := range c.floors {
		c.floors[i].Store(min(c.floors[i].Load(), to))
	}
}

func (c *indexBucket) index(kind byte) timeIndex { return timeIndex{kind, c.number, c.spec.Namespace} }

// recounted returns the class with changes of its counts, and without the records of other slots.
func (c *indexBucket) recounted(changes map[uint16]int, slots Slots) *indexBucket {
	next := &indexBucket{bucketKey: c.bucketKey, number: c.number, floors: c.floors}
	var b []byte
	var last uint16
	emit := func(slot uint16, n int) {
		if n > 0 && slots.Has(slot) {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(slot-last)), uint64(n))
			last, next.count = slot, next.count+n
		}
	}
	changed := slices.Sorted(maps.Keys(changes))
	for u, slot := (recordDecoder{c.bySlot}), uint16(0); u.data != ""; {
		slot += uint16(u.uvarint())
		n := int(u.uvarint())
		for ; len(changed) > 0 && changed[0] <= slot; changed = changed[1:] {
			if changed[0] == slot {
				n += changes[slot]
			} else {
				emit(changed[0], changes[changed[0]])
			}
		}
		emit(slot, n)
	}
	for _, slot := range changed {
		emit(slot, changes[slot])
	}
	next.bySlot = string(b)
	return next
}

func bucketStoreKey(number uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{bucketKind}, number)
}

// pair returns the class as the store has it. An empty class is deleted.
func (c *indexBucket) pair() kv.Pair {
	p := kv.Pair{Key: bucketStoreKey(c.number)}
	if c.count > 0 {
		p.Value = packText(packSpec(binary.AppendUvarint(nil, uint64(c.flags)), c.spec), c.state)
		if c.flags.has(hasUncheckedReasons) {
			for _, n := range []uint64{c.unchecked.unchecked, c.unchecked.unreported, c.unchecked.flags} {
				p.Value = binary.AppendUvarint(p.Value, n)
			}
		}
		p.Value = append(p.Value, c.bySlot...)
	}
	return p
}

func traitOfDeadline(k deadlineKind) bucketFlags { return hasTimeout << k }
