package fsm

import (
	"slices"
	"sync"
	"sync/atomic"
)

// walksPerSort is about how many walks through the changed records take as long as sorting them.
const walksPerSort = 8

// sortedChanges spares a long search by id a walk through all changed records at each of its reads. Readers keep it, so steps pay
// nothing. It holds while recordCache.changed only grows: whatever removes from that list replaces its changedOrder.
type sortedChanges struct {
	// sorted has a beginning of recordCache.changed in the order of the keys. The list is immutable.
	sorted atomic.Pointer[[]*cacheEntry]
	// walked counts the unsorted records that searches have looked at since the last sort.
	walked atomic.Int64
}

// sortIfDue sorts the changed records once the walks have cost as much, so a single short list does not pay for it. It gives up the
// caller's lock meanwhile: the key of a cached record never changes.
func (o *sortedChanges) sortIfDue(changed []*cacheEntry, held sync.Locker) {
	if o.walked.Load() <= walksPerSort*int64(len(changed)) {
		return
	}
	o.walked.Store(0)
	sorted := slices.Clone(changed)
	held.Unlock()
	defer held.Lock()
	slices.SortFunc(sorted, func(a, b *cacheEntry) int { return a.key.Compare(b.key) })
	o.sorted.Store(&sorted)
}

// split returns the sorted records from a key on, and all records that are not sorted.
func (o *sortedChanges) split(changed []*cacheEntry, from Key) (sorted, unsorted []*cacheEntry) {
	if known := o.sorted.Load(); known != nil {
		sorted = *known
	}
	unsorted = changed[len(sorted):]
	o.walked.Add(int64(len(unsorted)))
	first, _ := slices.BinarySearchFunc(sorted, from, func(c *cacheEntry, key Key) int { return c.key.Compare(key) })
	return sorted[first:], unsorted
}
