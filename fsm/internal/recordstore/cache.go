package recordstore

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// RecordCache gives a shard the record of every identifier. It is a write-back cache in front of a kv.Store. The shard's lock guards it.
//
// Invariant: a changed record stays in the cache until a checkpoint has written it, and every reader prefers it to what the store and its
// indexes say. So no result depends on what is cached, and a step changes no index.
//
// For example, when an order is paid, Apply takes its record from Get, changes it, and passes it to Put. At the end of the log entry,
// FinishLogEntry adds it to Changed, where a list of the paid orders finds it, although the indexes still say unpaid. The next checkpoint
// writes the record and its index keys (WriteBack). Shrink may pack the record after any entry, but evict it only once it is written.
type RecordCache struct {
	StoreMetadata
	Store kv.Store
	// fail is called with the error of every read that has failed.
	fail func(error)
	// Entries has the identifiers that are in the cache.
	Entries map[machine.Key]*CacheEntry
	RecordCodec
	// Touched has the records that the current log entry has changed. Changed has those that the store lacks, as of the last log entry that
	// has ended.
	Touched, Changed []*CacheEntry
	// ChangedOrder has Changed in the order of the keys, for readers.
	ChangedOrder *sortedChangedRecords
	// Opened has the open records, and Queued the packed, unchanged ones, which may be evicted. Both have the oldest first, and may still
	// list a record that has ceased to be of that kind.
	Opened, Queued []*CacheEntry
	// evictedInLists is no less than the number of evicted entries that Opened and Queued still list.
	evictedInLists int
	// Limit bounds Size plus OpenSize, as far as changed records allow. Size is the memory of all entries if their records were packed,
	// ChangedSize the part of the changed ones, and OpenSize what the open ones take in addition. All are estimates in bytes.
	Limit, Size, ChangedSize, OpenSize int
	// Count is the number of the shard's records, cached or not.
	Count  int
	Limits StoreLimits
	// OpenLimit bounds OpenSize. newlyOpened counts the records that were opened since the last Shrink.
	OpenLimit, newlyOpened int
	// Now is the time of the current log entry.
	Now int64
	// expiryQueues has the queue of the timed tombstones, and then that of the untimed ones (TombstoneExpiry.untimed).
	expiryQueues [2]tombstoneExpiryQueue
	// Writes counts the write-backs that have finished. A reader that gave up the lock sees by it whether the store has moved on.
	Writes    uint64
	Borrowing oversizedOpenRecords
	// CutsLongRecords is set from feature.Pieces on, when long records are packed as a head and segments.
	CutsLongRecords bool
}

// NewRecordCache returns an empty cache of limit bytes. It takes the store for empty until StoreMetadata.Load is called. fail is called
// with the error of every read that fails.
func NewRecordCache(store kv.Store, limit int, fail func(error)) *RecordCache {
	rc := &RecordCache{Store: store, Limit: limit, OpenLimit: limit / 2, Limits: DefaultLimits, fail: fail, Entries: map[machine.Key]*CacheEntry{}, StoreMetadata: StoreMetadata{Slots: machine.AllSlots(), nextBucket: 1}}
	rc.Names = &NameInterner{}
	rc.ChangedOrder = &sortedChangedRecords{}
	rc.ResetExpiryQueues()
	return rc
}

// TakeSettingsFrom gives a cache the limits, the handler of failures and the loan of memory of the cache that it replaces.
func (rc *RecordCache) TakeSettingsFrom(old *RecordCache) {
	rc.Limit, rc.OpenLimit, rc.Limits, rc.fail = old.Limit, old.OpenLimit, old.Limits, old.fail
	rc.CutsLongRecords = old.CutsLongRecords
	old.Borrowing.releaseAll()
	rc.Borrowing.Loan, old.Borrowing.Loan = old.Borrowing.Loan, nil
}

// Len returns the number of the shard's records: instances and tombstones, cached or not.
func (rc *RecordCache) Len() int { return rc.Count }

// CacheEntry is what the cache knows of one identifier. If Open is nil and Packed is empty, it knows that there is no record. If both are
// set, they are the same record. An entry is never evicted while it is changed or open.
//
// An open record takes a step at once. A packed one is a string, without pointers for the garbage collector to follow. Open records may
// fill half of the cache. Beyond that, those that were not used lately are closed, which leaves only the packed form. The entry of an order
// typically goes:
//
//	open --[step]-> open, changed --[Shrink]-> packed, changed --[checkpoint]-> packed --[Shrink]-> evicted
type CacheEntry struct {
	// SoonestDeadline is no later than any deadline of the instance. It and Summary are valid only while changed is set.
	SoonestDeadline int64
	Summary         RecordIndexSummary
	Key             machine.Key
	Open            *judge.InstanceRecord
	// Packed is the packed record or its head. It is empty while the open record is newer.
	Packed string
	// stored says under which keys the indexes of the store have the record.
	stored recordIndexFields
	// segments is nil unless the record has had segments.
	segments *CachedSegments
	// size and openSize are the entry's shares of RecordCache.Size and RecordCache.OpenSize.
	size, openSize int
	// borrowed is the bytes that the open record has from the shard's loan (oversizedOpenRecords). size and openSize leave these out.
	borrowed int
	// changed is set while the store lacks a change of the record. changedAgain is set if the checkpoint under way lacks one too.
	changed, changedAgain bool
	// ended is set if an instance of the identifier was removed since the store got the record. The next write then tells the store that an
	// erasure must clear the older values from its files (kv.Pair.Removed).
	ended bool
	// finished is set if the last step has led into a terminal state. No more steps are expected, so the record is packed at once, and
	// leaves the cache when the store has it.
	finished bool
	// touched, opened and queued are set while the entry is in RecordCache.Touched, Opened and Queued, respectively.
	touched, opened, queued bool
	// evicted is set once the cache has dropped the entry. RecordCache.Opened and Queued may still list it.
	evicted bool
	// mayClose is set when Shrink passes over the open record, and cleared by each use. If Shrink finds it set, it may close the record.
	mayClose bool
	// usedAt is the time of the last log entry that has used the record.
	usedAt int64
}

func (c *CacheEntry) exists() bool { return c.Open != nil || c.Packed != "" }

// Get returns the open record of an identifier, or nil if there is none. It is for Apply alone. A caller that changes the record must pass
// it to Put, and must not change its specification.
func (rc *RecordCache) Get(key machine.Key) *judge.InstanceRecord { return rc.openEntry(key).Open }

// openEntry returns the entry of an identifier, with its record open if it has one. It reads the store if necessary, and counts as a use.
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

// reopen unpacks the packed record of an entry.
func (rc *RecordCache) reopen(c *CacheEntry) {
	r, err := rc.Unpack(c.Key, c.Packed, func() SegmentReader { return rc.cachingReader(c) })
	rc.Must(err)
	if c.segments != nil {
		c.segments.removable = bytesInSegments(r)
	}
	rc.setOpen(c, r)
	rc.updateSizes(c)
}

// setOpen makes r the open record of an entry, and lists the entry in Opened.
func (rc *RecordCache) setOpen(c *CacheEntry, r *judge.InstanceRecord) {
	if c.Open, r.CacheEntry = r, c; !c.opened {
		c.opened, rc.Opened = true, append(rc.Opened, c)
		rc.newlyOpened++
	}
}

// Fetch reads the records of identifiers that the cache lacks into the cache, in one read of the store. It is for Apply, and reorders keys.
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
// it returns nil, and fsm.Shard.Err is set. Steps and requests may lie in segments that are read on demand, so a caller that looks at them
// must hold the lock meanwhile, and defer EndAtFailedRead.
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

// RecordOf returns the record of an entry that a reader has found, or nil if there is none. The conditions of Peek apply.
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

// PutFromSnapshot adds a record that was read from a snapshot. The identifier must have no record yet. version is the specification
// version of its instance, and level the feature level. The record is packed at once, so the caller may reuse the memory of its lists.
func (rc *RecordCache) PutFromSnapshot(r *judge.InstanceRecord, version *judge.SpecVersionState, level uint32) {
	c := &CacheEntry{Key: r.Key, Open: r, changedAgain: true}
	rc.Entries[r.Key] = c
	rc.Count++
	rc.CutsLongRecords = level >= feature.Pieces
	rc.finishChange(c, version, level)
	rc.close(c)
}

// SetEnded tells the cache that the instance of a record from Get has ended, although a new instance replaces it at once. The store needs
// to know, so that an erasure clears the old instance from its files.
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

// touch records that the current log entry has changed an entry. If no instance is left, it tells the store how much space that frees.
func (rc *RecordCache) touch(c *CacheEntry) {
	if c.Open == nil || c.Open.Live == nil {
		c.ended = true
		size := 1 // only the log has a record that was never stored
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

// TellRemovedBytes tells a store on disk how much space it could give back. That changes no result.
func TellRemovedBytes(store kv.Store, bytes int) {
	if r, ok := store.(kv.Reclaimer); ok {
		r.NoteRemoved(bytes)
	}
}

// FinishLogEntry brings the records that the current log entry has changed into Changed, with new summaries. It returns a time before which
// none of them has a deadline. spec looks up a version of a specification, and level is the feature level.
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

// finishChange lists an entry in Changed, and computes its summary for readers. version is the specification version of its instance. It
// closes a tombstone, and an instance that has just finished unless that is large.
func (rc *RecordCache) finishChange(c *CacheEntry, version *judge.SpecVersionState, level uint32) {
	if !c.changed {
		c.changed, rc.Changed = true, append(rc.Changed, c)
		rc.ChangedSize += c.size
	}
	c.Summary, c.SoonestDeadline, c.finished = RecordIndexSummary{}, machine.NoDeadline, false
	if r := c.Open; r != nil && r.Live != nil {
		c.Summary, c.SoonestDeadline = summarize(version, r, level)
		if c.finished = c.openSize+c.borrowed <= largeBytes && version.HasJustFinished(r.Live); c.finished {
			rc.close(c)
		}
	} else if r != nil {
		c.Summary = RecordIndexSummary{BucketKey: BucketKey{Spec: r.Spec, Flags: isTombstone}, recordIndexFields: indexedFieldsOf(r, 0)}
		rc.addExpiry(c.Summary.expiry(c.Key))
		rc.close(c) // the open record may share its memory with the instance that it had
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
	// Buckets bounds the buckets of a shard, in case a program puts ids into the names of its states. Beyond it, new states share the
	// catch-all buckets of their specification.
	Buckets int
	// Expiries is how many tombstones an tombstoneExpiryQueue reads at a time.
	Expiries int
	// MaxWalked and MaxFetched bound the records that a search reads without selecting them: in a scan, and by their keys.
	MaxWalked, MaxFetched int
	// A search can sort the index keys of the buckets that it selects, or walk through all instances in its order. Sorting is cheaper for
	// up to FewInstances selected instances, and would take too long for more than ManyInstances.
	FewInstances, ManyInstances int
	// MaxSwept bounds the keys that one call of fsm.Shard.Sweep looks at.
	MaxSwept int
	// Bytes bounds the records that a search reads at a time, and what it unpacks. The last record may exceed it.
	Bytes    int
	Segments SegmentSizeLimits
}

// DefaultLimits has the limits of every shard outside of tests.
var DefaultLimits = StoreLimits{
	Buckets: 4096, Expiries: 512, MaxWalked: 5_000, MaxFetched: 256, FewInstances: 20_000, ManyInstances: 1_000_000, MaxSwept: 50_000, Bytes: sieve.MaxBytes,
	Segments: SegmentSizeLimits{MaxUncut: 64, Length: 16, MinInHead: 4},
}

// ReadFailure is the value of the panic that ends Apply, or a reader, when a record or a segment cannot be read.
type ReadFailure struct{ err error }

// Must does nothing if err is nil. Otherwise it fails the shard and panics with a ReadFailure, which ends Apply: no command may take a
// record that could not be read for absent.
func (rc *RecordCache) Must(err error) {
	if err != nil {
		rc.fail(err)
		panic(ReadFailure{err})
	}
}

// EndAtFailedRead recovers from a ReadFailure, and from no other panic. A method of fsm.Shard that may read segments outside of Apply
// defers it, and so returns early. Its caller learns of the failure from fsm.Shard.Err.
func EndAtFailedRead() {
	switch p := recover().(type) {
	case nil, ReadFailure:
	default:
		panic(p)
	}
}
