package recordstore

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/wire/slot"
)

// WriteBack takes the records that were changed at one point in time to the store, in one atomic batch with their index keys, their
// segments and the counts of their buckets. So the indexes always agree with the stored records. A shard has only one under way at a time.
//
// The caller calls RecordCache.Freeze and Prepare, writes Batch to the store, and calls Finish. Only Freeze and Finish need the shard's
// lock, so log entries are applied in between. For example, if an order was paid before Freeze, the batch replaces its record, and moves
// its keys from the bucket of unpaid to that of paid. If it is shipped before Finish, it stays changed, and the next WriteBack writes it
// again.
type WriteBack struct {
	// Cache is the cache whose records are written.
	Cache   *RecordCache
	changes []recordWrite
	// metadata is the store's metadata, with its buckets: at first as it is before this write, and once the batch is prepared, as it will
	// be afterwards.
	metadata StoreMetadata
	// deltas says, by bucket number, how this write changes each bucket that gains or loses records.
	deltas map[uint32]*bucketDelta
	// bucketNumbers finds the number of the bucket with a given specification version, state and flags, to put each written record into it.
	bucketNumbers map[BucketKey]uint32
	// Batch has all keys and values of this write. Prepare fills it, and the caller writes it to the store.
	Batch kv.Batch
	// free is the unused rest of a block of memory from which the batch's keys and values are cut, to save an allocation for each.
	free []byte
}

// recordWrite is one changed record that a checkpoint writes, as it was when the checkpoint began. If it has no packed form (packed and
// prefixed are both empty), the record is to be deleted.
type recordWrite struct {
	cached *CacheEntry
	packed string
	// prefixed is the packed record after some free bytes for the number of its bucket, so that the store can take it without a copy. It is
	// used in place of the field packed, and only for a record that is too large for the cache.
	prefixed []byte
	segments *CachedSegments
	// summary has the values under which the indexes are to list the record after this write; its bucket is chosen when the batch is
	// prepared. before has the values under which they list it so far.
	summary IndexedRecordAttributes
	before  recordIndexFields
	// ended is set if an instance of the identifier was removed since the record was last written. An erasure must then clear the record's
	// older values from the store's files too.
	ended bool
}

// bucketDelta is how the records that a checkpoint writes change one bucket.
type bucketDelta struct {
	// bySlot has the change in the number of the bucket's records for each slot.
	bySlot map[uint16]int
	// earliest is the earliest time in the index keys that this write adds for the bucket. After the write, the timers' scans of the bucket
	// must begin no later than that.
	earliest int64
}

// Freeze begins to write the records that are changed at this moment: it packs them into a new WriteBack, which later changes do not
// affect. The previous WriteBack must have finished. The caller holds the lock for writing.
func (rc *RecordCache) Freeze() *WriteBack {
	w := &WriteBack{Cache: rc, metadata: rc.StoreMetadata, changes: make([]recordWrite, len(rc.Changed))}
	if rc.Level >= feature.ArrivalTimes {
		w.metadata.Format = StoreFormat
	}
	for i, c := range rc.Changed {
		w.changes[i] = recordWrite{cached: c, summary: c.Summary, before: c.stored, ended: c.ended}
		if c.borrowed > 0 && c.Open != nil {
			w.changes[i].prefixed = packWithPrefix(c.Open)
		} else {
			w.changes[i].packed = rc.packedForm(c)
		}
		w.changes[i].segments = c.segments.frozen()
		c.changedAgain = false
	}
	return w
}

// Prepare fills the batch (Batch) that the caller then writes to the store: the changed records, the changes to the indexes and buckets,
// and any further pairs that the caller passes. It needs no lock.
func (w *WriteBack) Prepare(more ...kv.Pair) {
	w.Batch = kv.Batch{Clear: w.metadata.Obsolete, Pairs: append(make([]kv.Pair, 0, 4*len(w.changes)+8), more...)}
	buckets := make(map[uint32]*IndexBucket, len(w.metadata.Buckets))
	maps.Copy(buckets, w.metadata.Buckets)
	w.metadata.Buckets, w.metadata.Obsolete = buckets, false
	w.deltas, w.bucketNumbers = map[uint32]*bucketDelta{}, make(map[BucketKey]uint32, len(buckets))
	for number, c := range buckets {
		w.bucketNumbers[c.BucketKey] = number
	}
	for i := range w.changes {
		w.addRecord(&w.changes[i])
	}
	for number, delta := range w.deltas {
		c := buckets[number].recounted(delta.bySlot, w.metadata.Slots)
		if buckets[number] = c; c.Count == 0 {
			delete(buckets, number)
		}
		w.Batch.Pairs = append(w.Batch.Pairs, c.pair())
	}
	w.Batch.Pairs = append(w.Batch.Pairs, w.metadata.Pair())
	slices.SortFunc(w.Batch.Pairs, func(a, b kv.Pair) int { return bytes.Compare(a.Key, b.Key) })
}

// Finish tells the cache that the store has written the batch. The records that have not changed again since the WriteBack began may be
// evicted from now on. The caller holds the lock for writing.
func (w *WriteBack) Finish() {
	rc := w.Cache
	rc.StoreMetadata = w.metadata
	rc.NoteWrite()
	for number, delta := range w.deltas {
		if c := rc.Buckets[number]; c != nil {
			c.lowerFloors(delta.earliest)
		}
	}
	for i := range w.changes {
		c := w.changes[i].cached
		if written := w.changes[i].segments; written != nil {
			c.segments.setWritten(written)
			rc.updateSizes(c)
		}
		if c.stored = w.changes[i].summary.recordIndexFields; !c.changedAgain {
			c.changed, c.ended, c.Summary = false, false, IndexedRecordAttributes{}
			rc.ChangedSize -= c.size
			if c.finished && c.Open == nil {
				rc.evict(c)
			} else {
				rc.enqueue(c)
			}
		}
	}
	rc.Changed = slices.DeleteFunc(rc.Changed, func(c *CacheEntry) bool { return !c.changed })
	rc.ChangedOrder = &sortedChangedRecords{}
	rc.Shrink()
}

// Flush writes all changed records to the store at once, while the caller holds the lock. It leaves out the shard's other state, so this is
// no checkpoint: the shard cannot begin there after a crash.
func (rc *RecordCache) Flush() error {
	w := rc.Freeze()
	w.Prepare()
	if err := rc.Store.Write(w.Batch); err != nil {
		return err
	}
	w.Finish()
	return nil
}

// addRecord adds the write or the deletion of a record to the batch, with the changes to its segments and index keys.
func (w *WriteBack) addRecord(c *recordWrite) {
	key, old, now := c.cached.Key, &c.before, &c.summary
	inSlot := slot.Of(key.Namespace, key.ID)
	if old.bucket != 0 {
		w.deltaOf(old.bucket).bySlot[inSlot]--
	}
	var value, indexValue []byte
	if c.packed != "" || c.prefixed != nil {
		now.bucket = w.bucketOf(now.BucketKey)
		delta := w.deltaOf(now.bucket)
		delta.bySlot[inSlot]++
		value = w.keep(binary.AppendUvarint(w.allocate(0), uint64(now.bucket)))
		if c.prefixed != nil {
			start := maxBucketNumberBytes - len(value)
			copy(c.prefixed[start:], value)
			value = c.prefixed[start:]
		}
		if now.Live {
			delta.earliest = min(delta.earliest, now.At, now.Due)
			indexValue = w.keep(appendIndexValue(w.allocate(len(now.State)), now, w.metadata.Buckets[now.bucket].Flags.Has(IsCatchAll)))
		}
	}
	if value != nil || old.bucket != 0 {
		w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{
			Key:     w.keep(AppendRecordKey(w.allocate(0), key)),
			Value:   value,
			Rest:    c.packed,
			Removed: c.ended && old.bucket != 0,
		})
	}
	if c.segments != nil {
		w.addSegments(c)
	}
	w.addAffectedKeys(key, old, &now.recordIndexFields)
	for _, kind := range [...]byte{UpdatedKind, DueKind, CreatedKind, expiryKind, SampleKind} {
		was, is := w.indexKey(kind, key, old), w.indexKey(kind, key, &now.recordIndexFields)
		moves := !bytes.Equal(was, is)
		if was != nil && moves {
			w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: was})
		}
		switch {
		case is == nil:
		case kind == UpdatedKind || kind == DueKind:
			w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: is, Value: indexValue})
		case moves:
			w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: is, Value: []byte{}})
		}
	}
}

// addSegments adds to the batch the segments of a long record that the store lacks, and deletions of the stored segments that the record no
// longer has.
func (w *WriteBack) addSegments(c *recordWrite) {
	segments := c.segments
	keyOf := func(id SegmentID) []byte { return w.keep(AppendSegmentKey(w.allocate(0), c.cached.Key, id)) }
	for id, packed := range segments.Unwritten {
		w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: keyOf(id), Value: []byte{}, Rest: packed, Removed: c.ended && segments.stored.has(id)})
	}
	for list, stored := range segments.stored {
		for number := stored.First(); number < stored.End; number++ {
			id := SegmentID{list, number}
			if segments.packed.has(id) {
				number = segments.packed[list].End - 1
				continue
			}
			w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: keyOf(id)})
		}
	}
	w.metadata.Format = max(w.metadata.Format, FormatWithSegments)
}

// addAffectedKeys adds to the batch the changes of one instance's keys in the index of each deviation's instances. The parameter old has
// the instance's deviations as they are stored, and the parameter now as they are to be written.
func (w *WriteBack) addAffectedKeys(key machine.Key, old, now *recordIndexFields) {
	if old.Deviations == now.Deviations {
		return
	}
	addUnshared := func(of, other *recordIndexFields, value []byte) {
		for _, in := range of.Deviations.GetList() {
			same := impact.Find(other.Deviations, in.Deviation)
			if same == nil || impact.Since(same) != impact.Since(in) {
				encoded := AppendAffectedKey(w.allocate(0), key.Namespace, in.Deviation, ListCursor{impact.Since(in), key.ID})
				w.Batch.Pairs = append(w.Batch.Pairs, kv.Pair{Key: w.keep(encoded), Value: value})
			}
		}
	}
	addUnshared(old, now, nil)
	addUnshared(now, old, []byte{})
}

// indexKey returns the key that a record has in the index that kind names, or nil if that index does not list the record. key is the
// record's identifier, and f has its indexed values.
func (w *WriteBack) indexKey(kind byte, key machine.Key, f *recordIndexFields) []byte {
	at := f.At
	switch {
	case f.bucket == 0 || f.Live == (kind == expiryKind) || kind == DueKind && f.Due == machine.NoDeadline:
		return nil
	case kind == expiryKind:
		return w.keep(appendExpiryKey(w.allocate(0), f.expiry(key)))
	case kind == DueKind:
		at = f.Due
	case kind == CreatedKind:
		at = f.CreatedAt
	case kind == SampleKind:
		at = SampleHashOf(key.ID)
		if at >= IndexedSampleHashes || !w.metadata.Buckets[f.bucket].Flags.Has(HasUncheckedReasons) {
			return nil
		}
	}
	return w.keep(TimeIndexPrefix{kind, f.bucket, key.Namespace}.appendKey(w.allocate(0), at, key.ID))
}

// allocate returns an empty slice for a key or value of the batch, from a shared block of memory, with capacity for n bytes and a usual
// key. The caller appends to it, and passes the result to the method keep, which reserves those bytes.
func (w *WriteBack) allocate(n int) []byte {
	if n += 512; cap(w.free) < n {
		w.free = make([]byte, 0, max(n, min(256<<10, 256*len(w.changes))))
	}
	return w.free
}

// keep reserves the bytes of b, a key or value that was built in the batch's shared block of memory (allocate), so that the next one does
// not overwrite them. It returns b without spare capacity.
func (w *WriteBack) keep(b []byte) []byte {
	if len(b) <= cap(w.free) {
		w.free = w.free[len(b):len(b)]
	}
	return slices.Clip(b)
}

// deltaOf returns what this write changes so far in the bucket with the given number, for the caller to add to.
func (w *WriteBack) deltaOf(bucket uint32) *bucketDelta {
	delta := w.deltas[bucket]
	if delta == nil {
		delta = &bucketDelta{bySlot: map[uint16]int{}, earliest: math.MaxInt64}
		w.deltas[bucket] = delta
	}
	return delta
}

// bucketOf returns the number of the bucket with a key, and makes the bucket if it is new. If the shard has too many buckets for that, an
// instance gets a catch-all bucket instead.
func (w *WriteBack) bucketOf(key BucketKey) uint32 {
	number, ok := w.bucketNumbers[key]
	if !ok && len(w.bucketNumbers) >= w.Cache.Limits.Buckets && key.Flags.Has(IsLive) {
		key.State, key.Flags, key.Unchecked = "", key.Flags|IsCatchAll, key.Unchecked.CatchAll()
		number, ok = w.bucketNumbers[key]
	}
	if !ok {
		number = w.metadata.nextBucket
		w.metadata.nextBucket++
		w.bucketNumbers[key], w.metadata.Buckets[number] = number, newBucket(key, number)
	}
	return number
}
