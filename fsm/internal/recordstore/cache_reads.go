package recordstore

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// Overrides reports whether the record of an identifier is changed, so that what the store and its indexes say about it is out of date.
func (rc *RecordCache) Overrides(key machine.Key) bool {
	c := rc.Entries[key]
	return c != nil && c.changed
}

// EachBucket counts the instances of a specification by bucket, changed records included, and calls add with each bucket's key and count. A
// key may come more than once, and its counts then add up. An empty spec matches all specifications of the namespace.
func (rc *RecordCache) EachBucket(namespace, spec string, add func(of *BucketKey, n int)) {
	selected := func(of *BucketKey) bool {
		return of.Flags.Has(IsLive) && of.Spec.Namespace == namespace && cmp.Or(spec, of.Spec.Name) == of.Spec.Name
	}
	overridden := map[uint32]int{}
	for _, c := range rc.Changed {
		overridden[c.stored.bucket]++
		if selected(&c.Summary.BucketKey) {
			add(&c.Summary.BucketKey, 1)
		}
	}
	for number, c := range rc.Buckets {
		if selected(&c.BucketKey) {
			add(&c.BucketKey, c.Count-overridden[number])
		}
	}
}

// RescanCatchAllBuckets makes the timers scan the catch-all buckets from their beginning again. Such a bucket mixes states, and earlier
// scans have skipped the instances in whose state a deadline was not in force. Call it when the deadlines that are in force may have
// changed.
func (rc *RecordCache) RescanCatchAllBuckets() {
	for _, c := range rc.Buckets {
		if c.Flags.Has(IsCatchAll) {
			c.lowerFloors(math.MinInt64)
		}
	}
}

// KeysAfter returns, in order, the identifiers with a record that sort after the parameter after, and at most limit of them. It is for
// Apply: the result includes the changes of the current log entry, and does not depend on what is cached.
func (rc *RecordCache) KeysAfter(after machine.Key, limit int) []machine.Key {
	first := FirstNCollector[machine.Key]{Limit: limit, Compare: machine.Key.Compare}
	for _, c := range slices.Concat(rc.Changed, rc.touchedOnly()) {
		if c.exists() && c.Key.Compare(after) > 0 {
			first.Add(c.Key)
		}
	}
	rc.Must(rc.ScanRecords(rc.Store, AppendRecordKey(nil, after), []byte{RecordKind + 1}, func(key machine.Key, _ []byte) bool {
		c := rc.Entries[key]
		overridden := c != nil && (c.changed || c.touched)
		if key != after && !overridden {
			first.Add(key)
		}
		return first.Wants(key)
	}))
	return first.Sorted()
}

// touchedOnly returns the records that the current log entry has changed, except those that awaited a checkpoint already.
func (rc *RecordCache) touchedOnly() []*CacheEntry {
	return slices.DeleteFunc(slices.Clone(rc.Touched), func(c *CacheEntry) bool { return c.changed })
}

// lookupsAtOnce is how many records are read from the store at a time when an erasure asks which instances still exist. It bounds the
// memory of that read.
const lookupsAtOnce = 256

// Incarnations returns the incarnation of each of the given identifiers that has an instance, and 0 or nothing for the others. Only Apply
// may call it. It leaves the cache as it is, and reorders the slice keys.
//
// An erasure calls it to learn which instances have ended. Reports and held steps outlive their instance, and have values of its metadata
// and data. Once the instance is gone, nothing tells whether the erasure's filter expression would have selected it. So an erasure by an
// expression removes these values for all instances that have ended. A prune or a deletion leaves them: it stays cheap, and findings keep
// their values for as long as nobody erases. To keep the metadata for a later match would defeat pruning.
func (rc *RecordCache) Incarnations(keys []machine.Key) map[machine.Key]uint64 {
	live := map[machine.Key]uint64{}
	add := func(key machine.Key, packed string) {
		incarnation, err := peekIncarnation(packed)
		rc.Must(err)
		live[key] = incarnation
	}
	keys = slices.DeleteFunc(keys, func(key machine.Key) bool {
		c := rc.Entries[key]
		if c != nil && c.Open == nil {
			add(key, c.Packed)
		} else if c != nil && c.Open.Live != nil {
			live[key] = c.Open.Incarnation
		}
		return c != nil
	})
	slices.SortFunc(keys, machine.Key.Compare)
	for part := range slices.Chunk(slices.Compact(keys), lookupsAtOnce) {
		found, errs := make([]uint64, len(part)), make([]error, len(part))
		rc.Must(rc.Visit(rc.Store, part, func(i int, value []byte) {
			found[i], errs[i] = peekIncarnation(StoredRecordOf(value).Packed)
		}))
		for i, key := range part {
			rc.Must(errs[i])
			live[key] = found[i]
		}
	}
	return live
}

// TestMeta checks the metadata of the cached instance against tests, the conditions of a list's filter, without unpacking the record. fails
// is set if a condition is not met. Otherwise lacksKey is set if the metadata lacks a key that a condition asks about. A malformed record
// sets neither, so that the caller goes on to unpack it, and gets the error then.
func (c *CacheEntry) TestMeta(tests []sieve.Test) (fails, lacksKey bool) {
	defer CatchMalformed(new(error), "")
	for _, t := range tests {
		value, present := c.metaValue(t.Key)
		if !t.Passes(value, present) {
			return true, false
		}
		lacksKey = lacksKey || !present
	}
	return false, lacksKey
}

func (c *CacheEntry) metaValue(key string) (value string, present bool) {
	if c.Open == nil {
		return peekMeta(c.Packed, key)
	}
	for name, text := range c.Open.Live.Meta.All() {
		if name == key {
			value, present = text, true
		}
	}
	return value, present
}

// WalksPerSort is about how many passes over the changed records take as long as sorting them. Lists by id sort these records only after
// they have made that many passes.
const WalksPerSort = 8

// sortedChangedRecords keeps the changed records sorted by identifier, so that a long list of instances by id need not look through all of
// them for each page. Readers maintain it, so steps pay nothing. It is valid only while the cache's list of changed records grows: whatever
// removes from that list must give the cache a new sortedChangedRecords.
type sortedChangedRecords struct {
	// sorted has the records that were changed at the time of the last sort, by identifier. They are the first ones of the cache's list of
	// changed records. The slice is immutable.
	sorted atomic.Pointer[[]*CacheEntry]
	// Walked counts the unsorted changed records that lists of instances have looked at since the last sort. It tells when a new sort pays.
	Walked atomic.Int64
}

// SortIfDue sorts the changed records by identifier once lists have spent as much time looking through them as a sort takes, so a single
// short list does not pay for one. The parameter held is the lock that the caller holds, which is released during the sort. That is safe
// since the identifier of a cache entry never changes.
func (s *sortedChangedRecords) SortIfDue(changed []*CacheEntry, held sync.Locker) {
	if s.Walked.Load() <= WalksPerSort*int64(len(changed)) {
		return
	}
	s.Walked.Store(0)
	sorted := slices.Clone(changed)
	held.Unlock()
	defer held.Lock()
	slices.SortFunc(sorted, func(a, b *CacheEntry) int { return a.Key.Compare(b.Key) })
	s.sorted.Store(&sorted)
}

// Split divides the changed records for a list by id that begins at the identifier from. The result sorted has the records that the last
// sort covered, from that identifier on. unsorted has all that were changed since, whatever their identifiers. The caller must look through
// those, which counts towards the next sort.
func (s *sortedChangedRecords) Split(changed []*CacheEntry, from machine.Key) (sorted, unsorted []*CacheEntry) {
	if known := s.sorted.Load(); known != nil {
		sorted = *known
	}
	unsorted = changed[len(sorted):]
	s.Walked.Add(int64(len(unsorted)))
	first, _ := slices.BinarySearchFunc(sorted, from, func(c *CacheEntry, key machine.Key) int { return c.Key.Compare(key) })
	return sorted[first:], unsorted
}
