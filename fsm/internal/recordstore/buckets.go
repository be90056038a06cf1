package recordstore

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// IndexBucket describes the stored records that have one BucketKey (specification version, state and flags), and that lists and timers
// therefore treat alike. For example, the orders of version 3 that are in the state paid and can time out form one bucket. In the index by
// the time of the last step, the bucket's range begins with the order that will time out first, so the timers read only that end. To count
// the paid orders, a list reads nothing.
//
// Every stored record is in exactly one bucket. A bucket describes the store alone: a changed record stays in its old bucket until the next
// checkpoint. A bucket is immutable, apart from its hints for the timers (Floors).
type IndexBucket struct {
	BucketKey
	// number stands for the bucket in the keys of the indexes. Numbers begin at 1, belong to one replica, and are never used again.
	number uint32
	// Count is the number of the bucket's records in the slots that the shard owns.
	Count int
	// bySlot has the number of the bucket's records in each slot, so that a split of the shard need not count them. For each slot with
	// records, in order, it has two varints: the distance from the slot before, and the count.
	bySlot string
	// Floors has, for each kind of deadline, the time in the bucket's index at which the next scan for passed deadlines begins. The index
	// has nothing for the timers to find before it, so the scan need not step over the deleted keys there.
	Floors *[judge.DeadlineKinds]atomic.Int64
}

// newBucket returns an empty bucket. It copies the strings of key, which may be parts of a packed record.
func newBucket(key BucketKey, number uint32) *IndexBucket {
	key.Spec.Namespace, key.Spec.Name, key.State = strings.Clone(key.Spec.Namespace), strings.Clone(key.Spec.Name), strings.Clone(key.State)
	c := &IndexBucket{BucketKey: key, number: number, Floors: new([judge.DeadlineKinds]atomic.Int64)}
	c.lowerFloors(math.MinInt64)
	return c
}

// Index returns the key prefix of the bucket's instances in one index. kind selects the index: by the time of the last step (UpdatedKind),
// by deadline (DueKind), or by the hash for random samples (SampleKind).
func (c *IndexBucket) Index(kind byte) TimeIndexPrefix {
	return TimeIndexPrefix{kind, c.number, c.Spec.Namespace}
}

// lowerFloors makes the next scans of the bucket's indexes for passed deadlines begin no later than at the given time.
func (c *IndexBucket) lowerFloors(to int64) {
	for i := range c.Floors {
		c.Floors[i].Store(min(c.Floors[i].Load(), to))
	}
}

// recounted returns a copy of the bucket with new counts of its records. changes has what to add to the count of each slot. Records outside
// the parameter slots are left out of the counts.
func (c *IndexBucket) recounted(changes map[uint16]int, slots machine.Slots) *IndexBucket {
	next := &IndexBucket{BucketKey: c.BucketKey, number: c.number, Floors: c.Floors}
	var b []byte
	var last uint16
	emit := func(slot uint16, n int) {
		if n > 0 && slots.Has(slot) {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(slot-last)), uint64(n))
			last, next.Count = slot, next.Count+n
		}
	}
	changed := slices.Sorted(maps.Keys(changes))
	for d, slot := (RecordDecoder{c.bySlot}), uint16(0); d.Data != ""; {
		slot += uint16(d.uvarint())
		n := int(d.uvarint())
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

// pair returns the key and value under which the bucket is stored. For an empty bucket the value is nil, which deletes the key.
func (c *IndexBucket) pair() kv.Pair {
	p := kv.Pair{Key: bucketStoreKey(c.number)}
	if c.Count > 0 {
		p.Value = packText(packSpec(binary.AppendUvarint(nil, uint64(c.Flags)), c.Spec), c.State)
		if c.Flags.Has(HasUncheckedReasons) {
			for _, n := range []uint64{c.Unchecked.UncheckedRules, c.Unchecked.UnreportedRules, c.Unchecked.Flags} {
				p.Value = binary.AppendUvarint(p.Value, n)
			}
		}
		p.Value = append(p.Value, c.bySlot...)
	}
	return p
}

func bucketStoreKey(number uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{BucketKind}, number)
}

// BucketKey is what the records of a bucket have in common: the version of their specification, their state, their flags, and the reasons
// for which they are not fully checked. State is empty for tombstones and in a catch-all bucket.
type BucketKey struct {
	Spec      machine.SpecKey
	State     string
	Flags     BucketFlags
	Unchecked judge.UncheckedReasons
}

// VersionIsDropped reports whether the shard has dropped the version of the specification that a bucket belongs to. versions has the
// shard's versions. Such a bucket stays until the next checkpoint, but all its records have changed in the cache, so lists and timers can
// skip it. A version without a definition counts as dropped too: a late command that sets the mode of a dropped version's model brings the
// version back in that form.
func (c *BucketKey) VersionIsDropped(versions map[machine.SpecKey]*judge.SpecVersionState) bool {
	version := versions[c.Spec]
	return version == nil || version.Definition == nil
}

// BucketFlags are the properties by which lists and timers select records, besides specification, state and times. The values are stored.
type BucketFlags uint16

const (
	// IsLive is set for a bucket whose records have an instance, and isTombstone for a bucket of tombstones.
	IsLive BucketFlags = 1 << iota
	isTombstone
	// IsOffModel is set for a bucket whose instances have taken a deviating step, one that their model lacks.
	IsOffModel
	// IsOverdue is set for a bucket whose instances have missed a timeout or deadline, and still wait for the step.
	IsOverdue
	// hasTimeout, HasRuleDeadline and hasPruneDeadline say whether the instances of a bucket have a transition timeout, a deadline of a
	// rule, and a time at which they are pruned. The bits are in the order of judge.DeadlineKind. Whether the shard acts on such a deadline
	// in the instances' state is up to judge.Judge.DeadlineApplies.
	hasTimeout
	HasRuleDeadline
	hasPruneDeadline
	// IsCatchAll is set for a bucket that mixes the instances of many states. A shard makes such buckets once it has reached its limit on
	// the number of buckets (StoreLimits.Buckets).
	IsCatchAll
	// HasFindings is set for a bucket whose instances have findings, so that a list can select them without reading the others.
	HasFindings
	// HasUncheckedReasons is set for a bucket whose key says why its instances are not fully checked, if they are not
	// (BucketKey.Unchecked). Every instance that is stored at feature.Accounts or later gets the flag. An earlier release could not read
	// such a bucket.
	HasUncheckedReasons
)

// Has reports whether at least one of the flags in o is set.
func (f BucketFlags) Has(o BucketFlags) bool { return f&o != 0 }

// FlagOfDeadline returns the flag of the buckets whose instances have a deadline of the given kind.
func FlagOfDeadline(k judge.DeadlineKind) BucketFlags { return hasTimeout << k }

// IndexedRecordAttributes has all that the indexes hold about a record, so that lists and timers can consider a changed record without unpacking
// it. The number of its bucket is 0 until a checkpoint assigns one. Its flags are 0 if the identifier has no record.
type IndexedRecordAttributes struct {
	BucketKey
	recordIndexFields
	Incarnation, Seq uint64
}

// summarize returns what the indexes are to hold about the record r, which must have an instance, and a time before which that instance has
// no deadline. version is the instance's specification version, and level the feature level.
func summarize(version *judge.SpecVersionState, r *judge.InstanceRecord, level uint32) (s IndexedRecordAttributes, soonest int64) {
	in := r.Live
	s = IndexedRecordAttributes{BucketKey{Spec: in.Spec, State: in.State, Flags: IsLive}, indexedFieldsOf(r, 0), in.Incarnation, in.Seq}
	s.Flags |= BucketFlags(judge.FlagIf(in.OffModel, uint64(IsOffModel)) | judge.FlagIf(in.Overdue(), uint64(IsOverdue)) |
		judge.FlagIf(s.Due != machine.NoDeadline, uint64(HasRuleDeadline)))
	s.Flags |= BucketFlags(judge.FlagIf(in.HasFindings(), uint64(HasFindings)))
	if level >= feature.Accounts {
		s.Flags |= HasUncheckedReasons
		s.Unchecked = version.UncheckedReasonsOf(in)
	}
	soonest = s.Due
	for _, kind := range [...]judge.DeadlineKind{judge.TimeoutDeadline, judge.PruneDeadline} {
		if d, ok := version.TimeAllowed(kind, in); ok {
			s.Flags, soonest = s.Flags|FlagOfDeadline(kind), min(soonest, s.At+d)
		}
	}
	return s, soonest
}

// recordIndexFields has the values of a record that its keys in the indexes are made of. A checkpoint compares the values of the stored
// record with those of the changed record, to find the index keys that it must delete and add.
type recordIndexFields struct {
	// bucket is the number of the record's bucket, or 0 if the store does not have the record.
	bucket uint32
	// Live is set if the record has an instance. untimed is set for a tombstone that the shard must not forget early, as when it remembers
	// a request id without a time. Such tombstones have their own range in the index of tombstones.
	Live, untimed bool
	// At is the time of an instance's last step, or the time from which a tombstone's age counts. CreatedAt is when the instance began. Due
	// is its earliest deadline that cannot be computed from At, chiefly one of a rule, or machine.NoDeadline if it has none.
	At, CreatedAt, Due int64
	// Deviations lists the deviations that the instance has. Each gives it a key in the index of that deviation's instances.
	Deviations *statev1.Involvements
}

// indexedFieldsOf returns the values that the index keys of the record r are made of. bucket is the number of its bucket, or 0.
func indexedFieldsOf(r *judge.InstanceRecord, bucket uint32) recordIndexFields {
	in := r.Live
	if in == nil {
		e := ExpiryOf(r)
		return recordIndexFields{bucket: bucket, untimed: e.untimed, At: e.At}
	}
	f := recordIndexFields{bucket: bucket, Live: true, At: in.UpdatedAt(), CreatedAt: in.CreatedAt, Due: machine.NoDeadline, Deviations: in.Deviations}
	if due, ok := rules.Next(in.Rules); ok {
		f.Due = due
	}
	if due := in.Rules.GetIdleDue(); due != 0 && in.TimedOut != in.Latest() {
		f.Due = min(f.Due, due)
	}
	if at, due := in.PauseSearchAt(); due {
		f.Due = min(f.Due, at)
	}
	return f
}

// expiry returns the item by which a tombstone with these fields waits in a queue to be forgotten. key is its identifier.
func (f *recordIndexFields) expiry(key machine.Key) TombstoneExpiry {
	return TombstoneExpiry{untimed: f.untimed, At: f.At, Key: key}
}
