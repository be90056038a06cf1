package recordstore

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/judge"
)

// This file keeps the cache of records within its memory budget. Records stay open while the budget allows it, so that an instance is not
// packed and unpacked for each of its steps. Then those that were not used lately are closed: only their packed form stays.

const (
	// A record is large if it takes more than largeBytes when it is open. It is costly to unpack, so the cache's search for unused records
	// packs it only when memory is tight, and only after largeUnusedTime without use.
	largeBytes      = 16 << 10
	largeUnusedTime = int64(10 * time.Second)
	// cacheEntryBytes is about the memory of a cache entry without its record. Each entry counts that much more against the cache's budget.
	cacheEntryBytes = 376
	// deviationBytes is about the memory that a cached instance takes for each of its deviations. It counts against the cache's budget.
	deviationBytes = 300
	// openPerPacked and packedRequestBytes serve the estimates of the cache's memory. The first is about how many times more memory a
	// segment takes decoded than packed. The second is about the size of one packed request of a request window.
	openPerPacked, packedRequestBytes = 4, 30
	// The cache estimates the memory of a history from a sample of its steps: one step, and one more for every stepsPerSample steps, but at
	// most maxSamples.
	stepsPerSample, maxSamples = 1024, 16
)

// Shrink brings the cache within its memory budget, as far as changed records allow, which cannot be evicted. It packs open records, and
// evicts the oldest unchanged ones. No log entry may be under way.
func (rc *RecordCache) Shrink() {
	for _, c := range rc.Borrowing.recordsToClose(rc.cutsLongRecords()) {
		rc.close(c)
	}
	// If more records are in use than may be open, pack those that were opened last, so that the others stay open. If all took turns, each
	// would be packed before its next use.
	for len(rc.Opened) > 0 && rc.OpenSize > rc.OpenLimit {
		rc.closeNewest()
	}
	// Give a bounded number of the oldest open records a second chance: flag them first, and pack them if they are still unused next time.
	for range 16 + 4*rc.newlyOpened {
		if rc.OpenSize <= closingThreshold(rc.Limit/2) || len(rc.Opened) == 0 {
			break
		}
		tight := rc.OpenSize > closingThreshold(rc.OpenLimit)
		switch c := popFirst(&rc.Opened); {
		case c.Open == nil, c.borrowed > 0:
			c.opened = false
		case c.openSize <= largeBytes && c.mayClose, tight && rc.Now-c.usedAt > largeUnusedTime:
			c.opened = false
			rc.close(c)
		default:
			c.mayClose, rc.Opened = true, append(rc.Opened, c)
		}
	}
	rc.newlyOpened = 0
	rc.evictOldest()
	// An instance's list of deviations counts towards its packed size, not its open size. So open records that are within their own limit
	// can still exceed the whole budget, and must then be packed and evicted.
	for len(rc.Opened) > 0 && rc.OpenLimit <= rc.Limit && rc.Size-rc.ChangedSize+rc.OpenSize > rc.Limit {
		rc.closeNewest()
		rc.evictOldest()
	}
	rc.dropEvictedFromLists()
}

// closingThreshold returns the memory of open records above which the cache begins to pack unused ones: 7/8 of limit, the most bytes that
// open records may take. The rest is for the records that the next log entries open.
func closingThreshold(limit int) int { return limit / 8 * 7 }

// closeNewest takes the record that was opened last off the list of open records, packs it, and frees its open form. An oversized record
// whose memory is borrowed from the node stays open, since it takes none of the cache's budget.
func (rc *RecordCache) closeNewest() {
	n := len(rc.Opened) - 1
	c := rc.Opened[n]
	rc.Opened[n], rc.Opened = nil, rc.Opened[:n]
	c.opened = false
	if c.Open != nil && c.borrowed == 0 {
		rc.close(c)
	}
}

// evictOldest evicts packed, unchanged records, the oldest first, until the cache is within its memory budget or has no more of them.
func (rc *RecordCache) evictOldest() {
	for len(rc.Queued) > 0 && rc.Size+rc.OpenSize > rc.Limit {
		c := popFirst(&rc.Queued)
		if c.queued = false; !c.changed && c.Open == nil {
			rc.evict(c)
		}
	}
}

// evict removes c from the cache. Its record must be packed and unchanged.
func (rc *RecordCache) evict(c *CacheEntry) {
	if rc.Entries[c.Key] == c {
		delete(rc.Entries, c.Key)
		rc.Size, c.Packed, c.evicted = rc.Size-c.size, "", true
		if c.opened || c.queued {
			rc.evictedInLists++
		}
	}
}

// dropEvictedFromLists cleans the cache's lists of records to pack (Opened) and to evict (Queued) of those that were evicted already, once
// these may be an eighth of the lists. Instances in a terminal state are evicted before the cache is full, and nothing else would clean the
// lists until then.
func (rc *RecordCache) dropEvictedFromLists() {
	if rc.evictedInLists <= (len(rc.Opened)+len(rc.Queued))/8 {
		return
	}
	evicted := func(c *CacheEntry) bool { return c.evicted }
	rc.Opened = slices.DeleteFunc(rc.Opened, evicted)
	rc.Queued = slices.DeleteFunc(rc.Queued, evicted)
	rc.evictedInLists = 0
}

func popFirst(list *[]*CacheEntry) *CacheEntry {
	first := (*list)[0]
	(*list)[0], *list = nil, (*list)[1:]
	return first
}

// close packs the record of the cache entry c, and frees its open form. An unchanged record may be evicted from then on.
func (rc *RecordCache) close(c *CacheEntry) {
	c.Packed = rc.packedForm(c)
	c.Open = nil
	rc.updateSizes(c)
	rc.enqueue(c)
}

// enqueue adds the cache entry c to the queue for eviction, if its record is neither open nor changed.
func (rc *RecordCache) enqueue(c *CacheEntry) {
	if !c.queued && !c.changed && c.Open == nil {
		c.queued, rc.Queued = true, append(rc.Queued, c)
	}
}

// packedForm returns the packed record of the cache entry c, or the head of a long one, and packs it if necessary. The result is empty if
// there is no record. A record that has to be cut into segments loses its open form. The caller must hold the lock for writing.
func (rc *RecordCache) packedForm(c *CacheEntry) string {
	switch {
	case c.Open == nil, c.Packed != "":
	case rc.mustCut(c):
		rc.cut(c)
	case c.borrowed > 0: // an oversized record has borrowed memory for its open form only, so do not cache the packed one
		return string(packWithPrefix(c.Open)[maxBucketNumberBytes:])
	default:
		c.Packed = rc.Pack(c.Open)
		c.segments.setPacked(segmentRanges{})
	}
	return c.Packed
}

// packWithPrefix packs a record into a new buffer, and leaves maxBucketNumberBytes free at the front. A checkpoint puts the number of the
// record's bucket there, so the store can take the buffer as the record's value without a copy.
func packWithPrefix(r *judge.InstanceRecord) []byte {
	size, _ := recordSizes(r)
	return appendPacked(make([]byte, maxBucketNumberBytes, maxBucketNumberBytes+size+size/8), r, nil)
}

// maxBucketNumberBytes is the longest encoding of a bucket's number, with which the value of a record begins in the store.
const maxBucketNumberBytes = binary.MaxVarintLen32

// updateSizes estimates the memory of the cache entry c again, and corrects the cache's totals. If the open record is too large for the
// cache, it tries to borrow the memory from a reserve of the node instead.
func (rc *RecordCache) updateSizes(c *CacheEntry) {
	size, openSize := len(c.Packed), 0
	if c.Open != nil {
		size, openSize = recordSizes(c.Open)
	}
	if rc.borrow(c, openSize) {
		size, openSize = 0, 0
	}
	size += cacheEntryBytes + len(c.Key.ID)
	if c.segments != nil {
		size += c.segments.bytes
	}
	if c.changed {
		rc.ChangedSize += size - c.size
	}
	rc.Size, rc.OpenSize = rc.Size+size-c.size, rc.OpenSize+openSize-c.openSize
	c.size, c.openSize = size, openSize
}

// recordSizes estimates the memory of a record when it is packed, and what it takes in addition while it is open.
func recordSizes(r *judge.InstanceRecord) (packed, open int) {
	window := r.Window.List()
	packed, open = 64+packedRequestBytes*window.Held(), 600+88*window.Room()+48*window.Held()
	packed += 2 * window.Extent().Elements // the short hashes of the request ids that lie in segments
	if in := r.Live; in != nil {
		packed, open = packed+in.Rows.Size(), open+2*in.Rows.Size()
		packed, open = packed+len(in.Rounds), open+len(in.Rounds)
		packed, open = packed+len(in.Meta), open+len(in.Meta)   // after a checkpoint, the open and the packed form each have a copy
		packed += deviationBytes * len(in.Deviations.GetList()) // the cache entry keeps the deviations decoded, for the index keys
		steps := &in.History.Steps
		packedStep, texts := stepSizes(&in.History)
		packed += steps.Held() * packedStep
		open += 104*steps.Room() + steps.Held()*texts
	}
	return packed, open
}

// stepSizes estimates the average bytes of a packed step of a history, and of the strings of an open step. It samples a few steps from the
// last one back, so that the cost of a new step does not grow with the history.
func stepSizes(h *judge.StepHistory) (packed, texts int) {
	recent := h.Recent()
	n := recent.Len()
	if n == 0 {
		return 0, 0
	}
	samples := min(1+n/stepsPerSample, maxSamples)
	for i := range samples {
		at := n - 1 - i*(n/samples)
		st := recent.Steps.At(at)
		packed += 8 + len(st.T.Action) + len(st.T.To) + len(st.Judgement.GetExplanation()) + len(st.Data)
		texts += len(st.Data) + len(st.Stamp)
		if st.Stamp != "" {
			packed += packedStampSize(&recent, at)
		}
	}
	return packed / samples, texts / samples
}

// bytesInSegments estimates the packed size of all segments of a record.
func bytesInSegments(r *judge.InstanceRecord) int {
	if !HasSegments(r) {
		return 0
	}
	packedStep, _ := stepSizes(&r.Live.History)
	e := ExtentsOf(r)
	return e[StepList].Elements*packedStep + e[RequestList].Elements*packedRequestBytes
}

// ViewBytes estimates the memory that a reader's copy of the instance in r keeps alive, including the packed record that its strings are
// part of. It adds up every step that is in memory, whereas the cache's own estimates only sample the steps.
func ViewBytes(r *judge.InstanceRecord) int {
	in := r.Live
	bytes := 600 + packedRequestBytes*r.Window.List().Held() + 2*(in.Rows.Size()+len(in.Meta)+ExtentsOf(r)[RequestList].Elements)
	for st := range in.History.Steps.InMemory() {
		bytes += 112 + len(st.T.Action) + len(st.T.To) + len(st.Data) + len(st.Stamp) + len(st.Judgement.GetExplanation())
	}
	return bytes
}
