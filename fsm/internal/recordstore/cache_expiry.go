package recordstore

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/sys/sorted"
)

// TombstoneExpiry is the place of a tombstone in the order in which the shard forgets tombstones.
type TombstoneExpiry struct {
	// untimed is set when the tombstone remembers a request whose id does not carry a time, or a position that is not
	// global. Only the tombstone keeps such a request from being applied again, so the shard never forgets this tombstone early.
	untimed bool
	// At is the time that InstanceRecord.lastRequest returns. It does not depend on the setting for how long tombstones are
	// kept.
	At  int64
	Key machine.Key
}

// compare orders the tombstones of one queue.
func (e TombstoneExpiry) compare(o TombstoneExpiry) int {
	if e.At != o.At {
		return cmp.Compare(e.At, o.At)
	}
	return e.Key.Compare(o.Key)
}

func (e TombstoneExpiry) less(o TombstoneExpiry) bool { return e.compare(o) < 0 }

// ExpiryOf returns the place of a tombstone in the queue.
func ExpiryOf(r *judge.InstanceRecord) TombstoneExpiry {
	return TombstoneExpiry{untimed: r.Window.Untimed() || r.Positions.AnyLocal(), At: LastRequestTime(r), Key: r.Key}
}

// LastRequestTime returns the time of the newest request that a tombstone remembers. If the clock of a client is fast,
// its request ids carry a time in the future, and it takes longer until the shard refuses them for their age.
// lastRequest allows for clocks that are fast by up to MaxFastClock.
func LastRequestTime(r *judge.InstanceRecord) int64 {
	return min(max(r.DeletedAt, r.NewestID()), r.DeletedAt+int64(MaxFastClock))
}

// MaxFastClock is how far the clock of a client may be ahead. If it is ahead by no more than this, a tombstone
// remembers the client's requests until the shard would refuse them for their age.
const MaxFastClock = 24 * time.Hour

// expiryQueue has the beginning of the index of tombstones in memory, since every log entry looks at the first. It may also have
// obsolete places, whose identifier was deleted again or has an instance again.
type expiryQueue struct {
	near sorted.Tree[TombstoneExpiry]
	// near has every tombstone up to horizon, or all if complete is set.
	horizon  TombstoneExpiry
	complete bool
}

// ForgetExpiring makes the queues begin anew with what the store has.
func (rc *RecordCache) ForgetExpiring() {
	for i := range rc.expiring {
		rc.expiring[i] = expiryQueue{near: machine.NewTree(TombstoneExpiry.less), horizon: TombstoneExpiry{untimed: i == 1, At: math.MinInt64}}
	}
}

func (rc *RecordCache) queueOf(untimed bool) *expiryQueue {
	return &rc.expiring[judge.FlagIf(untimed, 1)]
}

// expires notes the place of a changed tombstone.
func (rc *RecordCache) expires(e TombstoneExpiry) {
	q := rc.queueOf(e.untimed)
	if !q.complete && q.horizon.less(e) {
		return
	}
	if q.near.Set(e); q.near.Len() > 2*rc.Limits.Expiries {
		q.near.PopMax()
		q.horizon, _ = q.near.Max()
		q.complete = false
	}
}

// Expired removes a place that FirstExpiry has returned.
func (rc *RecordCache) Expired(e TombstoneExpiry) { rc.queueOf(e.untimed).near.Delete(e) }

// FirstExpiry returns the first place of a queue. It is for Apply alone, before the commands of an entry.
func (rc *RecordCache) FirstExpiry(untimed bool) (TombstoneExpiry, bool) {
	q := rc.queueOf(untimed)
	if q.near.Len() == 0 && !q.complete {
		rc.Must(rc.readAhead(q))
	}
	return q.near.Min()
}

// MayExpireThrough reports whether the first place of a queue is at a time or before, or is not known yet. It is for readers.
func (rc *RecordCache) MayExpireThrough(at int64) bool {
	for i := range rc.expiring {
		q := &rc.expiring[i]
		first, known := q.near.Min()
		if known && first.At <= at {
			return true
		}
		if !known && !q.complete {
			return true
		}
	}
	return false
}

func (rc *RecordCache) readAhead(q *expiryQueue) error {
	next, untimed := TopList[TombstoneExpiry]{Limit: rc.Limits.Expiries, Compare: TombstoneExpiry.compare}, q.horizon.untimed
	if len(rc.Buckets) > 0 {
		after, end := append(appendExpiryKey(nil, q.horizon), 0), []byte{expiryKind, byte(judge.FlagIf(untimed, 1)) + 1}
		err := rc.Store.Scan(after, end, false, func(encoded, _ []byte) bool {
			if key, _ := IdentifierIn(encoded); rc.Slots.Owns(key) && !rc.Overrides(key) {
				at, _ := CutTime(encoded[2:])
				next.Add(TombstoneExpiry{untimed, at, key})
			}
			return !next.Full
		})
		if err != nil {
			return fmt.Errorf("read the index of tombstones: %w", err)
		}
	}
	for _, c := range rc.Changed {
		if e := c.Summary.expiry(c.Key); c.Summary.Flags.Has(isTombstone) && e.untimed == untimed && q.horizon.less(e) {
			next.Add(e)
		}
	}
	for _, e := range next.Sorted() {
		q.near.Set(e)
		q.horizon = e
	}
	q.complete = !next.Full
	return nil
}
