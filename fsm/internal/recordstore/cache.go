package recordstore

import (
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// RecordCache gives a shard the record of every identifier. It is a write-back cache in front of a kv.Store. The shard's lock guards it.
//
// Invariant: a changed record stays in the cache until a checkpoint has written it, and every reader prefers it to what the store and its
// indexes say. So no result depends on what is cached, and a step changes no index.
//
// For example, when an order is paid, Apply takes its record from Get, changes it, and passes it to Put. At the end of the log entry,
// FinishLogEntry adds it to the changed records, where a list of the paid orders finds it, although the indexes still say unpaid. The next
// checkpoint writes the record and its index keys (WriteBack). To save memory, the cache may pack the record after any log entry, but it
// may evict the record only once it is written.
type RecordCache struct {
	StoreMetadata
	Store kv.Store
	// fail is called with the error of every failed read of the store, so that the shard refuses everything from then on.
	fail func(error)
	// Entries has the cached record of each identifier that is in the cache, or the knowledge that the identifier has no record.
	Entries map[machine.Key]*CacheEntry
	RecordCodec
	// Touched has the records that the log entry being applied has changed so far. Changed has the records that finished log entries have
	// changed, and that no checkpoint has written yet.
	Touched, Changed []*CacheEntry
	// ChangedOrder has the changed records sorted by identifier, so that a list by id need not look through all of them for each page.
	ChangedOrder *sortedChangedRecords
	// Opened lists the open records, from which the cache picks some to pack when memory is short. Queued lists the packed, unchanged
	// records, which it may evict. Both have the oldest first, and may still list a record that has ceased to be of that kind.
	Opened, Queued []*CacheEntry
	// evictedInLists is an upper bound on the evicted records that linger in the cache's lists of records to pack (Opened) and to evict
	// (Queued). When it gets large, those lists are cleaned.
	evictedInLists int
	// Limit is the cache's memory budget, which Size plus OpenSize exceed only if changed records cannot be evicted. Size is the memory of
	// all cached records if they were packed, ChangedSize the changed records' part of that, and OpenSize what the open records take in
	// addition. All are estimates in bytes.
	Limit, Size, ChangedSize, OpenSize int
	// Count is the number of the shard's records, cached or not.
	Count  int
	Limits StoreLimits
	// OpenLimit is the most bytes that open records may take beyond their packed size. newlyOpened counts the records that were opened
	// since the cache last shrank itself; the more there are, the more unused ones it tries to pack next time.
	OpenLimit, newlyOpened int
	// Now is the time of the current log entry.
	Now int64
	// expiryQueues has the tombstones that are next to be forgotten, in two queues: first those that the shard may forget early, and then
	// the untimed ones, which it may not.
	expiryQueues [2]tombstoneExpiryQueue
	// Writes counts the finished writes of changed records to the store, and the splits of the shard. A reader that has read the store
	// without the lock compares it before and after, to see whether the store has changed meanwhile.
	Writes    uint64
	Borrowing oversizedOpenRecords
	// Level is the shard's feature level, which decides in what forms records may be packed.
	Level uint32
	// Sifted has what searches by metadata have learned about the stored records since the last write (Writes).
	Sifted *SiftedStores
}

// NewRecordCache returns an empty cache in front of store, with a memory budget of limit bytes. It assumes that the store is empty until
// the caller loads the store's metadata (StoreMetadata.Load). fail is called with the error of every read that fails.
func NewRecordCache(store kv.Store, limit int, fail func(error)) *RecordCache {
	rc := &RecordCache{
		Store:         store,
		Limit:         limit,
		OpenLimit:     limit / 2,
		Limits:        DefaultLimits,
		fail:          fail,
		Entries:       map[machine.Key]*CacheEntry{},
		StoreMetadata: StoreMetadata{Slots: machine.AllSlots(), nextBucket: 1},
	}
	rc.Names = &NameInterner{}
	rc.ChangedOrder = &sortedChangedRecords{}
	rc.Sifted = &SiftedStores{}
	rc.ResetExpiryQueues()
	return rc
}

// NoteWrite records that the shard's stored records have changed. The caller holds the lock for writing.
func (rc *RecordCache) NoteWrite() {
	rc.Writes++
	rc.Sifted = &SiftedStores{}
}

// TakeSettingsFrom prepares a new cache to replace the cache old, as when the shard loads a snapshot. It takes over the limits on memory
// and work, the callback for failed reads, and the right to borrow memory from the node for oversized records.
func (rc *RecordCache) TakeSettingsFrom(old *RecordCache) {
	rc.Limit, rc.OpenLimit, rc.Limits, rc.fail = old.Limit, old.OpenLimit, old.Limits, old.fail
	rc.Level = old.Level
	old.Borrowing.releaseAll()
	rc.Borrowing.Loan, old.Borrowing.Loan = old.Borrowing.Loan, nil
}

// Len returns the number of the shard's records: instances and tombstones, cached or not.
func (rc *RecordCache) Len() int { return rc.Count }

// CacheEntry is what the cache knows of one identifier: its record in the open form (Open), the packed form (Packed), or both. With
// neither, it knows that there is no record. A cache entry is never evicted while its record is changed or open.
//
// An open record takes a step at once. A packed one is a string, without pointers for the garbage collector to follow. Open records may
// fill half of the cache. Beyond that, RecordCache.Shrink packs those that were not used lately, and frees their open form. The entry of an
// order typically goes:
//
//	open --[step]-> open, changed --[Shrink]-> packed, changed --[checkpoint]-> packed --[Shrink]-> evicted
type CacheEntry struct {
	// SoonestDeadline is a time before which the instance has no deadline, so that timers can skip the record. It and Summary, which has
	// what the indexes will hold about the record, are valid only while the record is changed.
	SoonestDeadline int64
	Summary         IndexedRecordAttributes
	Key             machine.Key
	Open            *judge.InstanceRecord
	// Packed is the packed record, or the head of a long one. It is empty if there is no record, or if the record has changed since it was
	// last packed.
	Packed string
	// stored has the values under which the store's indexes list the record at present, so that a checkpoint can delete those keys.
	stored recordIndexFields
	// segments tracks which segments of a long record the store has, and holds the unwritten ones. It is nil if the record never had any.
	segments *CachedSegments
	// size estimates the bytes of this cache entry with its record packed, and openSize the further bytes that it takes while the record is
	// open. The cache sums both up to stay within its budget.
	size, openSize int
	// borrowed is the bytes that the open record takes from a reserve of the node, because it is too large for the cache. It is 0 for most
	// records. These bytes do not count against the cache's budget.
	borrowed int
	// changed is set while the store lacks a change of the record. changedAgain is set if the record has changed since the last checkpoint
	// began, so that it stays changed when that checkpoint finishes.
	changed, changedAgain bool
	// ended is set if an instance of the identifier was removed since the record was last written. The next write then flags the record's
	// older values, so that an erasure clears them from the store's files too (kv.Pair.Removed).
	ended bool
	// finished is set if the instance's last step has led into a terminal state, and the record is not large. No more steps are expected,
	// so the record is packed at once, and leaves the cache when the store has it.
	finished bool
	// touched, opened and queued keep the cache from listing this entry twice. They are set while it is in the list of the records that the
	// current log entry has changed, of the open records, and of the records to evict, respectively.
	touched, opened, queued bool
	// evicted is set once the cache has dropped this entry, so that the cache's lists of records to pack and to evict can drop it later.
	evicted bool
	// mayClose is the second-chance flag of an open record. The cache sets it when it looks for records to pack, and each use clears it. If
	// it is still set at the next look, the cache may pack the record and free its open form.
	mayClose bool
	// usedAt is the time of the last log entry that has used the record.
	usedAt int64
}

func (c *CacheEntry) exists() bool { return c.Open != nil || c.Packed != "" }

// Get returns the open record of an identifier, or nil if there is none. Only Apply may call it. A caller that changes the record must pass
// it to Put, and must not change the record's specification version.
func (rc *RecordCache) Get(key machine.Key) *judge.InstanceRecord { return rc.openEntry(key).Open }

// openEntry returns the cache entry of an identifier, with its record open if it has one. It reads the store if necessary, and flags the
// record as recently used, so that it stays open.
func (rc *RecordCache) openEntry(key machine.Key) *CacheEntry {
	c := rc.Entries[key]
	if c == nil {
		rc.Fetch([]machine.Key{key})
		c = rc.Entries[key]
	}
	if c.mayClose, c.usedAt = false, rc.Now; c.Open == nil && c.Packed != "" {
		rc.reopen(c)
	}
	return c
}

// reopen decodes the packed record of the cache entry c, so that the record is open and can take a step.
func (rc *RecordCache) reopen(c *CacheEntry) {
	r, err := rc.Unpack(c.Key, c.Packed, func() SegmentReader { return rc.cachingReader(c) })
	rc.Must(err)
	if c.segments != nil {
		c.segments.removable = bytesInSegments(r)
	}
	rc.setOpen(c, r)
	rc.updateSizes(c)
}

// setOpen makes r the open record of the cache entry c, and adds c to the list of open records, which are packed when memory is short.
func (rc *RecordCache) setOpen(c *CacheEntry, r *judge.InstanceRecord) {
	if c.Open, r.CacheEntry = r, c; !c.opened {
		c.opened, rc.Opened = true, append(rc.Opened, c)
		rc.newlyOpened++
	}
}

// Fetch loads the records of the given identifiers into the cache, in one read of the store. None of them may be cached yet. Only Apply may
// call it. It reorders the slice keys.
func (rc *RecordCache) Fetch(keys []machine.Key) {
	slices.SortFunc(keys, machine.Key.Compare)
	keys = slices.Compact(keys)
	values, err := rc.Read(rc.Store, keys)
	rc.Must(err)
	for i, key := range keys {
		c := &CacheEntry{Key: key, Packed: values[i].Packed}
		if rc.Entries[key] = c; c.exists() {
			rc.reopen(c)
			c.stored = indexedFieldsOf(c.Open, values[i].Bucket)
			if c.segments != nil {
				c.segments.stored = ExtentsOf(c.Open)
			}
			continue
		}
		rc.updateSizes(c)
		rc.enqueue(c)
	}
}

// Peek returns the record of an identifier, or nil if there is none. It is for readers, and leaves the cache as it is. After a failed read
// it returns nil, and the shard has failed (fsm.Shard.Err). The record's steps and requests may lie in segments that are read on demand. So
// a caller that looks at them must hold the lock meanwhile, and defer EndAtFailedRead, which recovers from the panic of a failed read.
func (rc *RecordCache) Peek(key machine.Key) *judge.InstanceRecord {
	c := rc.Entries[key]
	if c == nil {
		values, err := rc.Read(rc.Store, []machine.Key{key})
		if err != nil {
			rc.fail(err)
			return nil
		}
		c = &CacheEntry{Key: key, Packed: values[0].Packed}
	}
	return rc.RecordOf(c)
}

// RecordOf returns the record of the cache entry c to a reader, or nil if there is none or it cannot be decoded. It leaves the cache as it
// is. A caller that looks at the record's steps or requests may cause reads of segments. It must hold the lock meanwhile, and defer
// EndAtFailedRead, which recovers from the panic of a failed read.
func (rc *RecordCache) RecordOf(c *CacheEntry) *judge.InstanceRecord {
	if c.Open != nil && HasSegments(c.Open) {
		return rc.readersCopy(c)
	}
	if c.Open != nil || c.Packed == "" {
		return c.Open
	}
	r, err := new(RecordCodec).Unpack(c.Key, c.Packed, func() SegmentReader { return rc.segmentReader(c) })
	if err != nil {
		rc.fail(err)
	}
	return r
}

// Put stores a new or changed record in the cache. If the identifier had a record, ok is set, and replaced is that record's specification.
func (rc *RecordCache) Put(r *judge.InstanceRecord) (replaced machine.SpecKey, ok bool) {
	c, _ := r.CacheEntry.(*CacheEntry)
	if c == nil { // a new instance or tombstone
		c = rc.openEntry(r.Key)
	}
	if ok = c.Open != nil; ok {
		replaced = c.Open.Spec
	} else {
		rc.Count++
	}
	rc.setOpen(c, r)
	rc.touch(c)
	return replaced, ok
}

// PutFromSnapshot adds a record while the shard loads a snapshot of its state. The identifier must have no record yet. version is the
// specification version of its instance, and level the feature level. The record is packed at once, so the caller may reuse the memory of
// its history and request window.
func (rc *RecordCache) PutFromSnapshot(r *judge.InstanceRecord, version *judge.SpecVersionState, level uint32) {
	c := &CacheEntry{Key: r.Key, Open: r, changedAgain: true}
	rc.Entries[r.Key] = c
	rc.Count++
	rc.Level = level
	rc.finishChange(c, version, level)
	rc.close(c)
}

// SetEnded tells the cache that the instance in r has ended, although a new instance replaces it at once and leaves no tombstone. The store
// needs to know, so that an erasure clears the old instance from its files. r must be the cache's own record, as Get returns it.
func (rc *RecordCache) SetEnded(r *judge.InstanceRecord) { r.CacheEntry.(*CacheEntry).ended = true }

// Remove deletes the record of r's identifier without leaving a tombstone, and reports whether there was one.
func (rc *RecordCache) Remove(r *judge.InstanceRecord) bool {
	c := rc.openEntry(r.Key)
	if c.Open == nil {
		return false
	}
	c.Open = nil
	rc.Count--
	rc.touch(c)
	return true
}

// touch records that the current log entry has changed the record of c. If that has no instance any more, touch also tells the store about
// how many bytes on disk it can reclaim.
func (rc *RecordCache) touch(c *CacheEntry) {
	if c.Open == nil || c.Open.Live == nil {
		c.ended = true
		size := 1 // a record that was never stored takes space only in the Raft log
		if c.stored.bucket != 0 {
			size = max(c.size+c.borrowed-cacheEntryBytes, 1)
		}
		if c.segments != nil {
			size += c.segments.removable
			c.segments.removable = 0
		}
		TellRemovedBytes(rc.Store, size)
	}
	if c.Packed, c.changedAgain = "", true; !c.touched {
		c.touched, rc.Touched = true, append(rc.Touched, c)
	}
}

// TellRemovedBytes tells a store on disk about how many bytes of its data were removed, so that it can decide when to reclaim the space.
// That changes no result.
func TellRemovedBytes(store kv.Store, bytes int) {
	if r, ok := store.(kv.Reclaimer); ok {
		r.NoteRemoved(bytes)
	}
}

// FinishLogEntry ends a log entry: it adds the records that the entry has changed to those that await a checkpoint, where lists and timers
// find them. It returns a time before which none of these records has a deadline. spec looks up a version of a specification, and level is
// the feature level.
func (rc *RecordCache) FinishLogEntry(spec func(machine.SpecKey) *judge.SpecVersionState, level uint32) (soonest int64) {
	soonest = machine.NoDeadline
	for _, c := range rc.Touched {
		var version *judge.SpecVersionState
		if c.touched = false; c.Open != nil {
			version = spec(c.Open.Spec)
		}
		rc.finishChange(c, version, level)
		soonest = min(soonest, c.SoonestDeadline)
	}
	clear(rc.Touched)
	rc.Touched = rc.Touched[:0]
	return soonest
}

// finishChange adds the record of c to those that await a checkpoint, and computes what lists and timers need to know of it. version is the
// specification version of its instance, and level the feature level. It packs a tombstone at once, and also an instance that has just
// reached a terminal state, unless that is large.
func (rc *RecordCache) finishChange(c *CacheEntry, version *judge.SpecVersionState, level uint32) {
	if !c.changed {
		c.changed, rc.Changed = true, append(rc.Changed, c)
		rc.ChangedSize += c.size
	}
	c.Summary, c.SoonestDeadline, c.finished = IndexedRecordAttributes{}, machine.NoDeadline, false
	if r := c.Open; r != nil && r.Live != nil {
		c.Summary, c.SoonestDeadline = summarize(version, r, level)
		if c.finished = c.openSize+c.borrowed <= largeBytes && version.HasJustFinished(r.Live); c.finished {
			rc.close(c)
		}
	} else if r != nil {
		c.Summary = IndexedRecordAttributes{BucketKey: BucketKey{Spec: r.Spec, Flags: isTombstone}, recordIndexFields: indexedFieldsOf(r, 0)}
		rc.addExpiry(c.Summary.expiry(c.Key))
		rc.close(c) // an open tombstone may keep the memory of its former instance alive
	} else {
		c.segments.setPacked(segmentRanges{})
	}
	rc.updateSizes(c)
}

// DropCache empties the cache. Changes that no checkpoint has written are lost.
func (rc *RecordCache) DropCache() {
	clear(rc.Entries)
	rc.Borrowing.releaseAll()
	rc.Touched, rc.Changed, rc.Opened, rc.Queued = rc.Touched[:0], rc.Changed[:0], rc.Opened[:0], rc.Queued[:0]
	rc.ChangedOrder = &sortedChangedRecords{}
	rc.Size, rc.ChangedSize, rc.OpenSize = 0, 0, 0
}

// StoreLimits bounds the memory and the work that a shard spends on its store and indexes. The limits change no result. Tests lower them.
type StoreLimits struct {
	// Buckets bounds the number of a shard's buckets, in case a program puts ids into the names of its states. Beyond it, new states share
	// the catch-all buckets of their specification.
	Buckets int
	// Expiries is how many of the oldest tombstones the shard reads into memory at a time, to find those that it can forget.
	Expiries int
	// MaxWalked and MaxFetched bound the work for one page of a list of instances. They are the most records that it reads in vain, because
	// its filter rejects them: in a scan by id, and in look-ups from the index by creation time, respectively.
	MaxWalked, MaxFetched int
	// MinSifted is the least number of look-ups from an index by time for which a search by metadata considers a walk through the store
	// (SiftedStore). SiftedBytes is how many bytes of records it may walk through for each look-up.
	MinSifted, SiftedBytes int
	// FewInstances and ManyInstances choose how a list of instances by id or creation time is read. It can sort the index keys of the
	// buckets that its filter selects, or walk through all instances in the wanted order. Sorting is cheaper for up to FewInstances
	// selected instances, and would take too long for more than ManyInstances.
	FewInstances, ManyInstances int
	// MaxSwept bounds the keys that one call of fsm.Shard.Sweep looks at. After a split, such calls delete the keys of the slots that went
	// to the other shard.
	MaxSwept int
	// Bytes bounds the memory of one read of many instances, such as a page of a list or a batch of a dry run. The read ends with the
	// record that reaches this many bytes, so it may exceed them by one record.
	Bytes    int
	Segments SegmentSizeLimits
}

// DefaultLimits has the limits of every shard outside of tests.
var DefaultLimits = StoreLimits{
	Buckets: 4096, Expiries: 512, MaxWalked: 5_000, MaxFetched: 256, FewInstances: 20_000, ManyInstances: 1_000_000, MaxSwept: 50_000, Bytes: sieve.MaxBytes,
	MinSifted: 256, SiftedBytes: 16 << 10,
	Segments: SegmentSizeLimits{MaxUncut: 64, Length: 16, MinInHead: 4},
}

// ReadFailure is the value of the panic that ends Apply, or a read of the shard, when a record or a segment cannot be read from the store.
type ReadFailure struct{ err error }

// Must checks the error of a read of the store. Unless err is nil, it fails the shard and panics with a ReadFailure, which ends Apply: no
// command may mistake a record that could not be read for one that does not exist.
func (rc *RecordCache) Must(err error) {
	if err != nil {
		rc.fail(err)
		panic(ReadFailure{err})
	}
}

// EndAtFailedRead recovers from the panic of a failed read of the store (ReadFailure), and from no other panic. A method of fsm.Shard that
// may read segments outside of Apply defers it, and so returns early. That method's caller learns of the failure from fsm.Shard.Err.
func EndAtFailedRead() {
	switch p := recover().(type) {
	case nil, ReadFailure:
	default:
		panic(p)
	}
}
