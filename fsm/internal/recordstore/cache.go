package recordstore

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// RecordCache has the record of every identifier. The lock of the shard guards it.
type RecordCache struct {
	StoreContents
	Store kv.Store
	// fail is told of every read that has failed.
	fail  func(error)
	Cache map[machine.Key]*CacheEntry
	RecordCodec
	// Touched has what the current log entry has changed, and changed all that the store lacks.
	Touched, Changed []*CacheEntry
	ChangedOrder     *sortedChanges
	// Opened has the open records, and queued those that may leave the cache, the oldest first.
	Opened, Queued []*CacheEntry
	// leftovers is no less than the number of evicted identifiers in opened and queued.
	leftovers int
	// Limit bounds size plus openSize, as far as changed records allow. size is the memory of all records if they were packed,
	// ChangedSize the part of the changed ones, and openSize what the open ones take in addition.
	Limit, Size, ChangedSize, OpenSize int
	Count                              int
	Limits                             StoreLimits
	// OpenLimit bounds openSize. fresh counts the records that were opened since shrink, and now is the time of the log.
	OpenLimit, fresh int
	Now              int64
	// expiring has the tombstones whose requests have times, and the others.
	expiring [2]expiryQueue
	// Writes counts the checkpoints that have ended.
	Writes    uint64
	Borrowing borrowedMemory
	// Cuts is set from feature.Pieces on.
	Cuts bool
}

func NewRecordCache(store kv.Store, limit int, fail func(error)) *RecordCache {
	rs := &RecordCache{Store: store, Limit: limit, OpenLimit: limit / 2, Limits: DefaultLimits, fail: fail, Cache: map[machine.Key]*CacheEntry{}, StoreContents: StoreContents{Slots: machine.AllSlots(), nextBucket: 1}}
	rs.Names = &SharedNames{}
	rs.ChangedOrder = &sortedChanges{}
	rs.ForgetExpiring()
	return rs
}

// SetLike gives new records the settings of those that they replace.
func (rc *RecordCache) SetLike(old *RecordCache) {
	rc.Limit, rc.OpenLimit, rc.Limits, rc.fail = old.Limit, old.OpenLimit, old.Limits, old.fail
	rc.Cuts = old.Cuts
	old.Borrowing.forget()
	rc.Borrowing.Loan, old.Borrowing.Loan = old.Borrowing.Loan, nil
}

func (rc *RecordCache) Len() int { return rc.Count }

// CacheEntry is what the cache knows of an identifier. If open is nil and packed is empty, it knows that there is no record.
//
// An open (decoded) record takes a step at once. A packed one is a string, without pointers for the garbage collector to
// follow. Open records may fill half of the cache. Beyond that, those that were not used lately are packed.
type CacheEntry struct {
	// Soonest is no later than the deadlines of the instance. Like summary, it is set while changed is.
	Soonest int64
	Summary RecordSummary
	Key     machine.Key
	Open    *judge.InstanceRecord
	// Packed is empty while the open record is newer.
	Packed string
	// stored is where the store has the record.
	stored indexTimes
	// segments is nil unless the record has had pieces.
	segments *CachedSegments
	// size and openSize are the parts of RecordCache.Size, and of RecordCache.OpenSize.
	size, openSize int
	// borrowed is the memory of the open record if it is borrowed. Then size and openSize lack it.
	borrowed int
	// changed is set while the store lacks something. changedAgain is set if the checkpoint under way lacks it too.
	changed, changedAgain bool
	// ended is set if an instance has ended since the store got the record.
	ended bool
	// finished is set if the last step has led into a final state. No more are expected, so the record is packed at once, and leaves
	// the cache when the store has it.
	finished bool
	// touched, opened and queued are set while the lists of these names have the identifier.
	touched, opened, queued bool
	// evicted is set once the cache has dropped the identifier. The lists opened and queued may still have it.
	evicted bool
	// idle is set when the record may be packed, unless it is used before.
	idle bool
	// usedAt is the time of the last log entry that has used the record.
	usedAt int64
}

func (c *CacheEntry) exists() bool { return c.Open != nil || c.Packed != "" }

// Get returns the record of an identifier, nil if there is none. It is for Apply alone. A caller that changes the record must
// pass it to put, and must not change its specification.
func (rc *RecordCache) Get(key machine.Key) *judge.InstanceRecord { return rc.use(key).Open }

// use returns the cached identifier, with its record open.
func (rc *RecordCache) use(key machine.Key) *CacheEntry {
	c := rc.Cache[key]
	if c == nil {
		rc.Fetch([]machine.Key{key})
		c = rc.Cache[key]
	}
	if c.idle, c.usedAt = false, rc.Now; c.Open == nil && c.Packed != "" {
		rc.reopen(c)
	}
	return c
}

func (rc *RecordCache) reopen(c *CacheEntry) {
	r, err := rc.Unpack(c.Key, c.Packed, func() SegmentReader { return rc.cachingReader(c) })
	rc.Must(err)
	if c.segments != nil {
		c.segments.removable = bytesInSegments(r)
	}
	rc.setOpen(c, r)
	rc.weigh(c)
}

func (rc *RecordCache) setOpen(c *CacheEntry, r *judge.InstanceRecord) {
	if c.Open, r.CacheEntry = r, c; !c.opened {
		c.opened, rc.Opened = true, append(rc.Opened, c)
		rc.fresh++
	}
}

// Fetch reads identifiers that the cache lacks, all at once. It reorders keys.
func (rc *RecordCache) Fetch(keys []machine.Key) {
	slices.SortFunc(keys, machine.Key.Compare)
	keys = slices.Compact(keys)
	values, err := rc.Read(rc.Store, keys)
	rc.Must(err)
	for i, key := range keys {
		c := &CacheEntry{Key: key, Packed: values[i].Packed}
		if rc.Cache[key] = c; c.exists() {
			rc.reopen(c)
			c.stored = filingOf(c.Open, values[i].Bucket)
			if c.segments != nil {
				c.segments.stored = ExtentsOf(c.Open)
			}
			continue
		}
		rc.weigh(c)
		rc.enqueue(c)
	}
}

// Peek is get for readers: it leaves the cache as it is. After a failed read it returns nil, and Shard.Err is set. A caller that
// looks at steps or requests defers EndAtFailedRead, and does so under the lock.
func (rc *RecordCache) Peek(key machine.Key) *judge.InstanceRecord {
	c := rc.Cache[key]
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

// RecordOf is peek for an identifier that the caller has found.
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

// Put stores a record. It returns the specification of the record that it replaces.
func (rc *RecordCache) Put(r *judge.InstanceRecord) (replaced machine.SpecKey, ok bool) {
	c, _ := r.CacheEntry.(*CacheEntry)
	if c == nil { // a new instance or tombstone
		c = rc.use(r.Key)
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

// Load is put for an identifier that is known to have no record. It keeps nothing of r's lists.
func (rc *RecordCache) Load(r *judge.InstanceRecord, version *judge.SpecVersionState, level uint32) {
	c := &CacheEntry{Key: r.Key, Open: r, changedAgain: true}
	rc.Cache[r.Key] = c
	rc.Count++
	rc.Cuts = level >= feature.Pieces
	rc.settle(c, version, level)
	rc.close(c)
}

// SetEnded tells the cache that the instance of a record from get has ended, although another one takes its place at once.
func (rc *RecordCache) SetEnded(r *judge.InstanceRecord) { r.CacheEntry.(*CacheEntry).ended = true }

func (rc *RecordCache) Remove(r *judge.InstanceRecord) bool {
	c := rc.use(r.Key)
	if c.Open == nil {
		return false
	}
	c.Open = nil
	rc.Count--
	rc.touch(c)
	return true
}

func (rc *RecordCache) touch(c *CacheEntry) {
	if c.Open == nil || c.Open.Live == nil {
		c.ended = true
		size := 1 // only the log has a record that was never stored
		if c.stored.bucket != 0 {
			size = max(c.size+c.borrowed-cachedBytes, 1)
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

// SettleAll ends the changes of a log entry. It returns the earliest deadline of the records that have changed.
func (rc *RecordCache) SettleAll(spec func(machine.SpecKey) *judge.SpecVersionState, level uint32) (soonest int64) {
	soonest = machine.NoDeadline
	for _, c := range rc.Touched {
		var version *judge.SpecVersionState
		if c.touched = false; c.Open != nil {
			version = spec(c.Open.Spec)
		}
		rc.settle(c, version, level)
		soonest = min(soonest, c.Soonest)
	}
	clear(rc.Touched)
	rc.Touched = rc.Touched[:0]
	return soonest
}

// settle notes what readers must know about a changed record, whose specification is p.
func (rc *RecordCache) settle(c *CacheEntry, version *judge.SpecVersionState, level uint32) {
	if !c.changed {
		c.changed, rc.Changed = true, append(rc.Changed, c)
		rc.ChangedSize += c.size
	}
	c.Summary, c.Soonest, c.finished = RecordSummary{}, machine.NoDeadline, false
	if r := c.Open; r != nil && r.Live != nil {
		c.Summary, c.Soonest = summarize(version, r, level)
		if c.finished = c.openSize+c.borrowed <= longBytes && version.HasJustFinished(r.Live); c.finished {
			rc.close(c)
		}
	} else if r != nil {
		c.Summary = RecordSummary{BucketKey: BucketKey{Spec: r.Spec, Flags: isTombstone}, indexTimes: filingOf(r, 0)}
		rc.expires(c.Summary.expiry(c.Key))
		rc.close(c) // the open record may share its memory with the instance that it had
	} else {
		c.segments.setPacked(segmentExtents{})
	}
	rc.weigh(c)
}

// DropCache empties the cache. Changes that no checkpoint has written are lost.
func (rc *RecordCache) DropCache() {
	clear(rc.Cache)
	rc.Borrowing.forget()
	rc.Touched, rc.Changed, rc.Opened, rc.Queued = rc.Touched[:0], rc.Changed[:0], rc.Opened[:0], rc.Queued[:0]
	rc.ChangedOrder = &sortedChanges{}
	rc.Size, rc.ChangedSize, rc.OpenSize = 0, 0, 0
}

// The records of a shard are in a kv.Store, behind the write-back cache of this file. A record that has changed stays in the
// cache until a checkpoint has written it (records_write.go), and every reader prefers it to what the store and its indexes
// say. So the cache decides no result, and a step changes no index.

// StoreLimits limit the memory and the work for the indexes. They change no result. Tests lower them.
type StoreLimits struct {
	// Buckets bounds the classes of a shard, for when a program puts ids into the names of its states. Beyond it, new states share
	// the lumped classes of their specification.
	Buckets int
	// Expiries is how many tombstones an expiryQueue reads at a time.
	Expiries int
	// Walked and Fetched bound the records that a search reads in vain: one after the other, and one by one.
	Walked, Fetched int
	// Few is the number of instances up to which it is cheaper to read all their keys in an index than to walk.
	// Above most, that would take too long for one search.
	Few, Most int
	// Swept bounds the keys that one call of Sweep looks at.
	Swept int
	// Bytes bounds the records that a search reads at a time, and what it unpacks. The last record may exceed it.
	Bytes    int
	Segments SegmentBounds
}

var DefaultLimits = StoreLimits{
	Buckets: 4096, Expiries: 512, Walked: 5_000, Fetched: 256, Few: 20_000, Most: 1_000_000, Swept: 50_000, Bytes: sieve.MaxBytes,
	Segments: SegmentBounds{Whole: 64, Length: 16, Kept: 4},
}

// ReadFailure is the panic that ends Apply when a record cannot be read.
type ReadFailure struct{ err error }

// Must ends Apply after a failed read: no command may take the record for absent.
func (rc *RecordCache) Must(err error) {
	if err != nil {
		rc.fail(err)
		panic(ReadFailure{err})
	}
}

// EndAtFailedRead is deferred by a method of Shard that may read pieces outside of Apply. Shard.Err tells its caller of the failure.
func EndAtFailedRead() {
	switch p := recover().(type) {
	case nil, ReadFailure:
	default:
		panic(p)
	}
}
