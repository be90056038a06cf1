package recordstore

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// IndexBucket is a set of stored records that lists and timers treat alike. It has a part of each index to itself. The numbers of
// classes belong to one replica, and are never used again. A class is immutable, apart from floors.
type IndexBucket struct {
	BucketKey
	number uint32
	Count  int
	// bySlot has for each slot with records, in order, its distance from the one before and the count, as varints. So a split need
	// not count.
	bySlot string
	// Floors has for each kind of deadline a time before which the index has nothing to find. A search from there need not
	// pass over the keys that were deleted.
	Floors *[judge.DeadlineKinds]atomic.Int64
}

func newBucket(key BucketKey, number uint32) *IndexBucket {
	key.Spec.Namespace, key.Spec.Name, key.State = strings.Clone(key.Spec.Namespace), strings.Clone(key.Spec.Name), strings.Clone(key.State)
	c := &IndexBucket{BucketKey: key, number: number, Floors: new([judge.DeadlineKinds]atomic.Int64)}
	c.lowerFloors(math.MinInt64)
	return c
}

func (c *IndexBucket) Index(kind byte) TimeIndex { return TimeIndex{kind, c.number, c.Spec.Namespace} }

func (c *IndexBucket) lowerFloors(to int64) {
	for i := range c.Floors {
		c.Floors[i].Store(min(c.Floors[i].Load(), to))
	}
}

// recounted returns the class with changes of its counts, and without the records of other slots.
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
	for u, slot := (RecordDecoder{c.bySlot}), uint16(0); u.Data != ""; {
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

// pair returns the class as the store has it. An empty class is deleted.
func (c *IndexBucket) pair() kv.Pair {
	p := kv.Pair{Key: bucketStoreKey(c.number)}
	if c.Count > 0 {
		p.Value = packText(packSpec(binary.AppendUvarint(nil, uint64(c.Flags)), c.Spec), c.State)
		if c.Flags.Has(HasUncheckedReasons) {
			for _, n := range []uint64{c.Unchecked.Unchecked, c.Unchecked.Unreported, c.Unchecked.Flags} {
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

// BucketKey is what the records of a class have in common.
type BucketKey struct {
	Spec      machine.SpecKey
	State     string
	Flags     BucketFlags
	Unchecked judge.UncheckedReasons
}

// Outlives reports whether the version of a class has been dropped. The class stays until the next checkpoint, but the cache
// overrides all its records, so a search has nothing to find there. A later mode of its model brings the version back without a
// definition.
func (c *BucketKey) Outlives(versions map[machine.SpecKey]*judge.SpecVersionState) bool {
	version := versions[c.Spec]
	return version == nil || version.Definition == nil
}

// BucketFlags are what lists and timers ask about a record, besides its specification, state and times. The values are stored.
type BucketFlags uint16

const (
	IsLive BucketFlags = 1 << iota
	isTombstone
	IsOffModel
	IsOverdue
	// hasTimeout, HasRuleDeadline and hasPruneDeadline are in the order of DeadlineKind. The deadline may not count.
	hasTimeout
	HasRuleDeadline
	hasPruneDeadline
	// IsCatchAll marks a class that has the instances of many states; see bounds.
	IsCatchAll
	HasFindings
	// HasUncheckedReasons is set from feature.Accounts on: an earlier release could not read the class.
	HasUncheckedReasons
)

func (t BucketFlags) Has(o BucketFlags) bool { return t&o != 0 }

func TraitOfDeadline(k judge.DeadlineKind) BucketFlags { return hasTimeout << k }

// RecordSummary has all that the indexes know about a record, but the number of its class. It has no traits if there is no record.
type RecordSummary struct {
	BucketKey
	indexTimes
	Incarnation, Seq uint64
}

// summarize returns the summary of a record that has an instance of p, and a time before which it has no deadline.
func summarize(version *judge.SpecVersionState, r *judge.InstanceRecord, level uint32) (s RecordSummary, soonest int64) {
	in := r.Live
	s = RecordSummary{BucketKey{Spec: in.Spec, State: in.State, Flags: IsLive}, filingOf(r, 0), in.Incarnation, in.Seq}
	s.Flags |= BucketFlags(judge.FlagIf(in.OffModel, uint64(IsOffModel)) | judge.FlagIf(in.Overdue(), uint64(IsOverdue)) | judge.FlagIf(s.Due != machine.NoDeadline, uint64(HasRuleDeadline)))
	s.Flags |= BucketFlags(judge.FlagIf(in.HasFindings(), uint64(HasFindings)))
	if level >= feature.Accounts {
		s.Flags |= HasUncheckedReasons
		s.Unchecked = version.UncheckedReasonsOf(in)
	}
	soonest = s.Due
	for _, kind := range [...]judge.DeadlineKind{judge.TimeoutDeadline, judge.PruneDeadline} {
		if d, ok := version.TimeAllowed(kind, in); ok {
			s.Flags, soonest = s.Flags|TraitOfDeadline(kind), min(soonest, s.At+d)
		}
	}
	return s, soonest
}

// indexTimes has the times by which the indexes have a record. class is 0 if the store does not have the record.
type indexTimes struct {
	bucket uint32
	// untimed is that of the expiry of a tombstone.
	Live, untimed bool
	// At is the time of the last step, or that of the expiry. due is the earliest deadline of the rules, or NoDeadline.
	At, CreatedAt, Due int64
	// Involved has the deviations of the instance.
	Involved *statev1.Involvements
}

func filingOf(r *judge.InstanceRecord, bucket uint32) indexTimes {
	in := r.Live
	if in == nil {
		e := ExpiryOf(r)
		return indexTimes{bucket: bucket, untimed: e.untimed, At: e.At}
	}
	f := indexTimes{bucket: bucket, Live: true, At: in.UpdatedAt(), CreatedAt: in.CreatedAt, Due: machine.NoDeadline, Involved: in.Deviations}
	if due, ok := rules.Next(in.Rules); ok {
		f.Due = due
	}
	if due := in.Rules.GetIdleDue(); due != 0 && in.TimedOut != in.Latest() {
		f.Due = min(f.Due, due)
	}
	if at, due := in.PauseEnds(); due {
		f.Due = min(f.Due, at)
	}
	return f
}

func (f *indexTimes) expiry(key machine.Key) TombstoneExpiry {
	return TombstoneExpiry{untimed: f.untimed, At: f.At, Key: key}
}
