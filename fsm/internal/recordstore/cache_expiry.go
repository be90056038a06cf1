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

// TombstoneExpiry is the entry of a tombstone in one of the two queues, timed and untimed, from which the shard forgets the oldest first.
type TombstoneExpiry struct {
	// untimed is set when the tombstone remembers a request whose id does not carry a time, or a position that is not
	// global. Only the tombstone keeps such a request from being applied again, so the shard never forgets this tombstone early.
	untimed bool
	// At is the time from which the tombstone's age counts (LastRequestTime). It does not depend on how long tombstones are kept.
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

// ExpiryOf returns the entry that the tombstone r has in its expiry queue.
func ExpiryOf(r *judge.InstanceRecord) TombstoneExpiry {
	return TombstoneExpiry{untimed: r.Window.Untimed() || r.Positions.AnyLocal(), At: LastRequestTime(r), Key: r.Key}
}

// LastRequestTime returns the time of the newest request that a tombstone remembers. If the clock of a client is fast,
// its request ids carry a time in the future, and it takes longer until the shard refuses them for their age.
// LastRequestTime allows for clocks that are fast by up to MaxFastClock.
func LastRequestTime(r *judge.InstanceRecord) int64 {
	return min(max(r.DeletedAt, r.NewestIDTime()), r.DeletedAt+int64(MaxFastClock))
}

// MaxFastClock is how far the clock of a client may be ahead. If it is ahead by no more than this, a tombstone
// remembers the client's requests until the shard would refuse them for their age.
const MaxFastClock = 24 * time.Hour

// tombstoneExpiryQueue keeps the oldest part of an index of tombstones in memory, since every log entry looks for tombstones to forget. It may also
// have obsolete entries, whose identifier was deleted again or has an instance again.
type tombstoneExpiryQueue struct {
	// loaded has every tombstone of the queue up to loadedThrough, or all if complete is set.
	loaded        sorted.Tree[TombstoneExpiry]
	loadedThrough TombstoneExpiry
	complete      bool
}

// ResetExpiryQueues drops what the queues of tombstones have in memory. They are read from the store again when they are needed.
func (rc *RecordCache) ResetExpiryQueues() {
	for i := range rc.expiryQueues {
		rc.expiryQueues[i] = tombstoneExpiryQueue{loaded: machine.NewTree(TombstoneExpiry.less), loadedThrough: TombstoneExpiry{untimed: i == 1, At: math.MinInt64}}
	}
}

func (rc *RecordCache) queueOf(untimed bool) *tombstoneExpiryQueue {
	return &rc.expiryQueues[judge.FlagIf(untimed, 1)]
}

// addExpiry adds a changed tombstone to its queue, unless it lies beyond the part that is in memory.
func (rc *RecordCache) addExpiry(e TombstoneExpiry) {
	q := rc.queueOf(e.untimed)
	if !q.complete && q.loadedThrough.less(e) {
		return
	}
	if q.loaded.Set(e); q.loaded.Len() > 2*rc.Limits.Expiries {
		q.loaded.PopMax()
		q.loadedThrough, _ = q.loaded.Max()
		q.complete = false
	}
}

// RemoveExpiry takes an entry that FirstExpiry has returned out of its queue. It does not remove the tombstone.
func (rc *RecordCache) RemoveExpiry(e TombstoneExpiry) { rc.queueOf(e.untimed).loaded.Delete(e) }

// FirstExpiry returns the oldest entry in the queue of the timed or the untimed tombstones, or false if that is empty. The entry may be
// obsolete. It is for Apply alone, before the commands of a log entry.
func (rc *RecordCache) FirstExpiry(untimed bool) (TombstoneExpiry, bool) {
	q := rc.queueOf(untimed)
	if q.loaded.Len() == 0 && !q.complete {
		rc.Must(rc.readAhead(q))
	}
	return q.loaded.Min()
}

// MayExpireThrough reports whether there may be a tombstone whose age counts from at or earlier. It is for readers, and does not read the
// store, so it also returns true if the oldest entry of a queue is not in memory.
func (rc *RecordCache) MayExpireThrough(at int64) bool {
	for i := range rc.expiryQueues {
		q := &rc.expiryQueues[i]
		first, known := q.loaded.Min()
		if known && first.At <= at {
			return true
		}
		if !known && !q.complete {
			return true
		}
	}
	return false
}

// readAhead loads the next StoreLimits.Expiries tombstones of a queue, from the index and from the changed records.
func (rc *RecordCache) readAhead(q *tombstoneExpiryQueue) error {
	next, untimed := FirstNCollector[TombstoneExpiry]{Limit: rc.Limits.Expiries, Compare: TombstoneExpiry.compare}, q.loadedThrough.untimed
	if len(rc.Buckets) > 0 {
		after, end := append(appendExpiryKey(nil, q.loadedThrough), 0), []byte{expiryKind, byte(judge.FlagIf(untimed, 1)) + 1}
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
		if e := c.Summary.expiry(c.Key); c.Summary.Flags.Has(isTombstone) && e.untimed == untimed && q.loadedThrough.less(e) {
			next.Add(e)
		}
	}
	for _, e := range next.Sorted() {
		q.loaded.Set(e)
		q.loadedThrough = e
	}
	q.complete = !next.Full
	return nil
}
