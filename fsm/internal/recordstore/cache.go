package recordstore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// RescanCatchAllBuckets makes searches look again at the deadlines in lumped classes that they have passed over, because these did not
// count.
func (rc *RecordCache) RescanCatchAllBuckets() {
	for _, c := range rc.Buckets {
		if c.Flags.Has(IsCatchAll) {
			c.lowerFloors(math.MinInt64)
		}
	}
}

// Reports and held steps outlive their instance, and have values of its metadata and data. Once the instance is gone, nothing tells
// whether an expression would have selected it. So an erasure by an expression removes the values of all instances that have ended.
// A prune or a deletion does not: it stays cheap, and findings keep their values for as long as nobody erases.
// To keep the metadata for a later match would defeat pruning.

// lookupsAtOnce bounds the records that are in memory together while an erasure asks which instances exist.
const lookupsAtOnce = 256

// Incarnations returns the incarnation of each of the identifiers that has an instance. It is for Apply alone, leaves the cache as it
// is, and reorders keys.
func (rc *RecordCache) Incarnations(keys []machine.Key) map[machine.Key]uint64 {
	live := map[machine.Key]uint64{}
	note := func(key machine.Key, packed string) {
		incarnation, err := peekIncarnation(packed)
		rc.Must(err)
		live[key] = incarnation
	}
	keys = slices.DeleteFunc(keys, func(key machine.Key) bool {
		c := rc.Cache[key]
		if c != nil && c.Open == nil {
			note(key, c.Packed)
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

// ErrMalformed is the panic of wellFormed.
var ErrMalformed = errors.New("the stored bytes are malformed")

// CatchMalformed turns the panic of wellFormed into an error, which counts as damage: the node deletes the replica and rebuilds it.
// Any other panic is a bug, and continues.
func CatchMalformed(err *error, what string) {
	switch p := recover(); p {
	case nil:
	case ErrMalformed:
		*err = fmt.Errorf("%s: %w", what, ErrMalformed)
	default:
		panic(p)
	}
}

// peekMeta returns a value of the metadata in a packed record that has an instance.
func peekMeta(packed, key string) (value string, present bool) {
	u := RecordDecoder{Data: packed}
	u.throughState()
	u.uvarint() // awaiting
	u.uvarint() // timedOut
	if packed[0]&packedInit == 0 {
		u.text()
		u.fixed()
	}
	for range u.count() {
		name, text := u.text(), u.text()
		if name == key {
			value, present = text, true
		}
	}
	return value, present
}

// peekIncarnation returns the incarnation of the instance in a packed record, 0 for a tombstone or no record.
func peekIncarnation(packed string) (_ uint64, err error) {
	defer CatchMalformed(&err, "the record of an instance")
	if packed == "" || packed[0]&packedLive == 0 {
		return 0, nil
	}
	u := RecordDecoder{Data: packed[1:]}
	u.spec()
	return u.uvarint(), nil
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

// ReadFailure is the panic that ends Apply when a record cannot be read.
type ReadFailure struct{ err error }

// Must ends Apply after a failed read: no command may take the record for absent.
func (rc *RecordCache) Must(err error) {
	if err != nil {
		rc.fail(err)
		panic(ReadFailure{err})
	}
}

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

// Overrides reports whether the cache has something newer than the store and its indexes.
func (rc *RecordCache) Overrides(key machine.Key) bool {
	c := rc.Cache[key]
	return c != nil && c.changed
}

// EachBucket passes the counts of the instances of a namespace to add. A class may come more than once. An empty spec matches all.
func (rc *RecordCache) EachBucket(namespace, spec string, add func(of *BucketKey, n int)) {
	selected := func(of *BucketKey) bool {
		return of.Flags.Has(IsLive) && of.Spec.Namespace == namespace && cmp.Or(spec, of.Spec.Name) == of.Spec.Name
	}
	left := map[uint32]int{}
	for _, c := range rc.Changed {
		left[c.stored.bucket]++
		if selected(&c.Summary.BucketKey) {
			add(&c.Summary.BucketKey, 1)
		}
	}
	for number, c := range rc.Buckets {
		if selected(&c.BucketKey) {
			add(&c.BucketKey, c.Count-left[number])
		}
	}
}

// bytesInSegments estimates the size of the packed pieces of a record.
func bytesInSegments(r *judge.InstanceRecord) int {
	if !HasSegments(r) {
		return 0
	}
	packedStep, _ := stepSizes(&r.Live.History)
	e := ExtentsOf(r)
	return e[StepList].Elements*packedStep + e[RequestList].Elements*packedRequestBytes
}

// KeysAfter returns the identifiers of the first records after a key. It is for Apply: the cache does not change the result.
func (rc *RecordCache) KeysAfter(after machine.Key, limit int) []machine.Key {
	first := TopList[machine.Key]{Limit: limit, Compare: machine.Key.Compare}
	for _, c := range slices.Concat(rc.Changed, rc.touchedOnly()) {
		if c.exists() && c.Key.Compare(after) > 0 {
			first.Add(c.Key)
		}
	}
	rc.Must(rc.ScanRecords(rc.Store, AppendRecordKey(nil, after), []byte{RecordKind + 1}, func(key machine.Key, _ []byte) bool {
		c := rc.Cache[key]
		overridden := c != nil && (c.changed || c.touched)
		if key != after && !overridden {
			first.Add(key)
		}
		return first.Wants(key)
	}))
	return first.Sorted()
}

// touchedOnly returns what the current entry has changed, and the list changed does not have yet.
func (rc *RecordCache) touchedOnly() []*CacheEntry {
	return slices.DeleteFunc(slices.Clone(rc.Touched), func(c *CacheEntry) bool { return c.changed })
}

// TestMeta reports whether the metadata of a record with an instance fails a test, or else lacks the key of one. A malformed record does
// neither, so that unpack reports it.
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

// WalksPerSort is about how many walks through the changed records take as long as sorting them.
const WalksPerSort = 8

// sortedChanges spares a long search by id a walk through all changed records at each of its reads. Readers keep it, so steps pay
// nothing. It holds while RecordCache.Changed only grows: whatever removes from that list replaces its ChangedOrder.
type sortedChanges struct {
	// sorted has a beginning of RecordCache.Changed in the order of the keys. The list is immutable.
	sorted atomic.Pointer[[]*CacheEntry]
	// Walked counts the unsorted records that searches have looked at since the last sort.
	Walked atomic.Int64
}

// SortIfDue sorts the changed records once the walks have cost as much, so a single short list does not pay for it. It gives up the
// caller's lock meanwhile: the key of a cached record never changes.
func (o *sortedChanges) SortIfDue(changed []*CacheEntry, held sync.Locker) {
	if o.Walked.Load() <= WalksPerSort*int64(len(changed)) {
		return
	}
	o.Walked.Store(0)
	sorted := slices.Clone(changed)
	held.Unlock()
	defer held.Lock()
	slices.SortFunc(sorted, func(a, b *CacheEntry) int { return a.Key.Compare(b.Key) })
	o.sorted.Store(&sorted)
}

// Split returns the sorted records from a key on, and all records that are not sorted.
func (o *sortedChanges) Split(changed []*CacheEntry, from machine.Key) (sorted, unsorted []*CacheEntry) {
	if known := o.sorted.Load(); known != nil {
		sorted = *known
	}
	unsorted = changed[len(sorted):]
	o.Walked.Add(int64(len(unsorted)))
	first, _ := slices.BinarySearchFunc(sorted, from, func(c *CacheEntry, key machine.Key) int { return c.Key.Compare(key) })
	return sorted[first:], unsorted
}
