package recordstore

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/sorted"
)

// TombstoneExpiry is the item by which a tombstone waits in a queue until the shard forgets it, the oldest first. There are two queues: the
// timed one, whose tombstones the shard may forget early, and the untimed one, whose tombstones it may not.
type TombstoneExpiry struct {
	// untimed is set if the tombstone remembers a request id that carries no time, or a local position in a source, such as a row's
	// version. Only the tombstone keeps such a request from being applied again, so the shard never forgets this tombstone early.
	untimed bool
	// At is the time from which the tombstone's age counts: when its instance was deleted, or a later time in one of its request ids. It
	// does not depend on how long tombstones are kept.
	At  int64
	Key machine.Key
}

// compare orders tombstones as the shard forgets them: the oldest first, and then by identifier.
func (e TombstoneExpiry) compare(o TombstoneExpiry) int {
	if e.At != o.At {
		return cmp.Compare(e.At, o.At)
	}
	return e.Key.Compare(o.Key)
}

func (e TombstoneExpiry) less(o TombstoneExpiry) bool { return e.compare(o) < 0 }

// ExpiryOf returns the item by which the tombstone r waits in a queue until the shard forgets it.
func ExpiryOf(r *judge.InstanceRecord) TombstoneExpiry {
	return TombstoneExpiry{untimed: r.Window.Untimed() || r.Positions.AnyLocal(), At: LastRequestTime(r), Key: r.Key}
}

// LastRequestTime returns the time from which the age of the tombstone r counts: when it became a tombstone, or the newest time in its
// request ids if that is later. A client with a fast clock makes ids with times in the future, and the shard must remember them until it
// would refuse them as too old. The result is at most a day (MaxFastClock) after the deletion.
func LastRequestTime(r *judge.InstanceRecord) int64 {
	return min(max(r.DeletedAt, r.NewestIDTime()), r.DeletedAt+int64(MaxFastClock))
}

// MaxFastClock is how far the clock of a client may be ahead without the risk that a retry is applied twice. Up to this skew, a tombstone
// is kept until the shard would refuse the client's request ids as too old.
const MaxFastClock = 24 * time.Hour

// tombstoneExpiryQueue keeps the oldest part of an index of tombstones in memory, since every log entry looks for tombstones to forget. It
// may also have obsolete items, whose identifier has an instance again, or has become a newer tombstone since.
type tombstoneExpiryQueue struct {
	// loaded is the part of the queue that is in memory. It has every tombstone up to and including loadedThrough, the point from which the
	// store is read next. If complete is set, it has the whole queue.
	loaded        sorted.Tree[TombstoneExpiry]
	loadedThrough TombstoneExpiry
	complete      bool
}

// ResetExpiryQueues empties the in-memory queues of the tombstones that are next to be forgotten. They are read from the store again when
// they are needed.
func (rc *RecordCache) ResetExpiryQueues() {
	for i := range rc.expiryQueues {
		rc.expiryQueues[i] = tombstoneExpiryQueue{
			loaded:        machine.NewTree(TombstoneExpiry.less),
			loadedThrough: TombstoneExpiry{untimed: i == 1, At: math.MinInt64},
		}
	}
}

func (rc *RecordCache) queueOf(untimed bool) *tombstoneExpiryQueue {
	return &rc.expiryQueues[judge.FlagIf(untimed, 1)]
}

// addExpiry adds a new or changed tombstone to the queue of those to be forgotten. It skips one that is newer than the part of the queue in
// memory, since a later read finds it.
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

// RemoveExpiry takes e out of the in-memory queue of tombstones to be forgotten, once the shard has dealt with it. It does not remove the
// tombstone itself.
func (rc *RecordCache) RemoveExpiry(e TombstoneExpiry) { rc.queueOf(e.untimed).loaded.Delete(e) }

// FirstExpiry returns the tombstone that is next to be forgotten, or false if there is none. untimed selects the queue of the tombstones
// that must not be forgotten early. The result may be obsolete, since the identifier's record may have changed. Only Apply may call it,
// before the commands of a log entry.
func (rc *RecordCache) FirstExpiry(untimed bool) (TombstoneExpiry, bool) {
	q := rc.queueOf(untimed)
	if q.loaded.Len() == 0 && !q.complete {
		rc.Must(rc.readAhead(q))
	}
	return q.loaded.Min()
}

// MayExpireThrough reports whether the shard may have a tombstone whose age counts from the given time or earlier. It is for readers, and
// does not read the store, so it also returns true if the oldest tombstones are not in memory.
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

// readAhead loads the next batch of tombstones into q, a queue of those to be forgotten. It takes the oldest that q lacks, from the store's
// index of tombstones and from the changed records.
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
