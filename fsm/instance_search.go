package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// instanceSearch is a query for one page of a shard's live instances: a filter, an order, a cursor and a limit. Shard.findInstances runs
// it. The result shows the shard at one applied index, and does not depend on which records are cached.
//
// To list the paid orders of the namespace shop, the most recently active first, a caller asks for
//
//	instanceSearch{namespace: "shop", spec: "order", state: "paid", order: byLastStep, limit: 50}
//
// and for the next page sets after to the cursor that it got. A page may be short or empty although more instances follow, since the work
// for one page is bounded.
type instanceSearch struct {
	// The instances must have this namespace, specification and state. An empty spec or state matches all.
	namespace, spec, state string
	only                   Only
	order                  instanceListOrder
	// after is the cursor behind which the page of instances begins. Its id is empty for the first page.
	after recordstore.ListCursor
	limit int
	// onlyLegacyBuckets selects only the instances that were last stored below feature.Accounts. Their index buckets do not say whether
	// they are fully checked.
	onlyLegacyBuckets bool
	// skipsBucket reports whether the search leaves out all instances of an index bucket. It may be nil.
	skipsBucket func(*recordstore.BucketKey) bool
}

// instanceListOrder is the order in which a list of a shard's instances is sorted.
type instanceListOrder uint8

const (
	byID       instanceListOrder = iota // by the instance's id, ascending
	byLastStep                          // the most recent last step first
	byCreation                          // the newest instance first
)

// listedInstanceRecord is an instance that a query for a list of instances has found: its cursor in the order of that list, and its record.
type listedInstanceRecord struct {
	recordstore.ListCursor
	// CacheEntry has the instance's record, and the summary by which it is indexed. If the record has changed since the last checkpoint,
	// this is the cache's own entry. Otherwise it was made from the store for this query.
	*recordstore.CacheEntry
	// ruledOut is set in place of CacheEntry if the query's filter on metadata is known to rule out the stored instance.
	ruledOut recordstore.SiftOutcome
}

// sift reports whether a sieve, which is a filter on metadata, rules out the found instance. If so, it adds the instance to the sieve's
// list RuledOut. The sieve may be nil.
func (h listedInstanceRecord) sift(by *sieve.Sieve) (ruledOut bool) {
	if by == nil {
		return false
	}
	fails, lacksKey := h.ruledOut == recordstore.FailsTest, h.ruledOut == recordstore.LacksKey
	if h.ruledOut == 0 {
		fails, lacksKey = h.TestMeta(by.Tests)
	}
	ruledOut = fails || lacksKey && by.NeedsKeys
	if ruledOut {
		by.RuledOut = append(by.RuledOut, sieve.Place{At: h.At, ID: h.ID, LacksKey: lacksKey})
	}
	return ruledOut
}

const (
	// maxSearchHits bounds the instances on one page of a list, so that the query, which holds the shard's lock, delays Apply only briefly.
	maxSearchHits = 20_000
	// maxUnlockedReads is how often a query for instances tries to read the store without the shard's lock. A checkpoint that ends
	// meanwhile spoils such a try. After so many tries, the query reads under the lock.
	maxUnlockedReads = 2
)

// findInstances finds one page of the instances that q selects, and passes them to the function use, in order and under the read lock. It
// does a bounded amount of work: if more is set, the result last is the cursor from which to go on. After a failed read, Shard.Err is set.
func (s *Shard) findInstances(q instanceSearch, use func([]listedInstanceRecord)) (last recordstore.ListCursor, more bool) {
	defer recordstore.EndAtFailedRead()
	if q.limit < 0 || q.limit > maxSearchHits {
		q.limit = maxSearchHits
	}
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	s.records.ChangedOrder.SortIfDue(s.records.Changed, s.machine.Mu.RLocker())
	stored, err := s.searchStore(&q)
	if err != nil {
		s.fail(err)
		return recordstore.ListCursor{}, false
	}
	if stored.atByteLimit {
		q.only.Sieve.NoteCut()
	}
	found := recordstore.FirstNCollector[listedInstanceRecord]{Limit: q.limit + 1, Compare: func(a, b listedInstanceRecord) int { return a.Compare(b.ListCursor) }}
	for _, h := range stored.hits {
		switch {
		case s.records.Overrides(machine.Key{Namespace: q.namespace, ID: h.ID}):
		case h.ruledOut != 0:
			found.Add(h)
		case h.Packed == "":
			s.fail(fmt.Errorf("an index has the instance %q, which has no record", h.ID))
		case s.selectsBucket(&q, &h.Summary.BucketKey):
			found.Add(h)
		}
	}
	offer := func(c *recordstore.CacheEntry) (inReach bool) {
		in := &c.Summary
		h := listedInstanceRecord{ListCursor: q.cursorOf(c.Key.ID, in.At, in.CreatedAt), CacheEntry: c}
		if stored.more && h.Compare(stored.through) > 0 || !found.Wants(h) {
			return false
		}
		if in.Live && q.inRange(h.ListCursor, in.At, in.CreatedAt) && s.selectsBucket(&q, &in.BucketKey) {
			found.Add(h)
		}
		return true
	}
	var sorted []*recordstore.CacheEntry
	unsorted := s.records.Changed
	if q.order == byID {
		sorted, unsorted = s.records.ChangedOrder.Split(s.records.Changed, machine.Key{Namespace: q.namespace, ID: q.after.ID})
	}
	for _, c := range sorted {
		if c.Key.Namespace != q.namespace || !offer(c) {
			break
		}
	}
	for _, c := range unsorted {
		offer(c)
	}
	hits := found.Sorted()
	cut := len(hits) > q.limit
	hits = hits[:min(len(hits), q.limit)]
	switch {
	case stored.more && !cut:
		last = stored.through
	case len(hits) > 0:
		last = hits[len(hits)-1].ListCursor
	case cut:
		last = q.after
	}
	use(hits)
	return last, cut || stored.more
}

// selectsBucket reports whether the query q selects the instances of an index bucket, apart from their times. A catch-all bucket mixes
// states, so the filters on the state are ignored for it.
func (s *Shard) selectsBucket(q *instanceSearch, c *recordstore.BucketKey) bool {
	if q.onlyLegacyBuckets && c.Flags.Has(recordstore.HasUncheckedReasons) {
		return false
	}
	wanted := recordstore.IsLive | recordstore.BucketFlags(judge.FlagIf(q.only.OffModel, uint64(recordstore.IsOffModel))|
		judge.FlagIf(q.only.Overdue, uint64(recordstore.IsOverdue))|judge.FlagIf(q.only.Findings, uint64(recordstore.HasFindings)))
	if c.Flags&wanted != wanted || c.Spec.Namespace != q.namespace || q.spec != "" && c.Spec.Name != q.spec {
		return false
	}
	if c.VersionIsDropped(s.judge.Specs) || q.skipsBucket != nil && q.skipsBucket(c) {
		return false
	}
	return c.Flags.Has(recordstore.IsCatchAll) ||
		(q.state == "" || c.State == q.state) &&
			(!q.only.Unfinished || s.judge.TerminalStatusOf(s.judge.Spec(c.Spec), c.State) < judge.UnconfirmedEnd)
}

// inRange reports whether an instance comes after the cursor of the query, and lies within the query's bounds on time. r is the cursor of
// the instance, and the parameter at is the time of its last step.
func (q *instanceSearch) inRange(r recordstore.ListCursor, at, createdAt int64) bool {
	since := at
	if q.only.Created {
		since = createdAt
	}
	return (q.after.ID == "" || q.after.Compare(r) < 0) &&
		(q.only.Since.IsZero() || since > q.only.Since.UnixNano()) &&
		(q.only.Until.IsZero() || at <= q.only.Until.UnixNano())
}

// cursorOf returns the cursor of an instance in the order in which the query lists instances. The parameter at is the time of its last
// step.
func (q *instanceSearch) cursorOf(id string, at, createdAt int64) recordstore.ListCursor {
	switch q.order {
	case byLastStep:
		return recordstore.ListCursor{At: at, ID: id}
	case byCreation:
		return recordstore.ListCursor{At: createdAt, ID: id}
	}
	return recordstore.ListCursor{ID: id}
}

// searchStore runs a query for instances on the store alone, without the cache. The caller holds the read lock, which searchStore may
// release while it reads. It does not matter whether the store already has a checkpoint that is being written: the cache overrides all
// records that this checkpoint changes.
func (s *Shard) searchStore(q *instanceSearch) (*storedInstanceSearch, error) {
	for reads := 0; ; reads++ {
		rs, writes := s.records, s.records.Writes
		x := &storedInstanceSearch{
			instanceSearch: q,
			StoreMetadata:  rs.StoreMetadata,
			store:          rs.Store,
			limits:         rs.Limits,
			selected:       map[uint32]*recordstore.IndexBucket{},
		}
		for number, c := range rs.Buckets {
			if x.totalCount += c.Count; s.selectsBucket(q, &c.BucketKey) {
				x.selected[number], x.selectedCount = c, x.selectedCount+c.Count
			}
		}
		if len(x.selected) == 0 || reads == maxUnlockedReads {
			return x, x.run()
		}
		x.sifted = rs.Sifted
		err := x.runUnlocked(s.machine.Mu.RLocker())
		if s.records == rs && rs.Writes == writes {
			return x, err
		}
	}
}

// storedInstanceSearch is the part of a query for instances that reads the store and not the cache. It has the inputs, which are copied so
// that it needs no lock, and the results.
type storedInstanceSearch struct {
	*instanceSearch
	recordstore.StoreMetadata
	store  kv.Reader
	limits recordstore.StoreLimits
	// selected has the index buckets whose instances match the query, by the number of the bucket.
	selected map[uint32]*recordstore.IndexBucket
	// selectedCount is the number of records in the index buckets that match the query, and totalCount the number in all buckets.
	selectedCount, totalCount int
	// sifted has what earlier queries have learned about the stored records. It is nil while the query holds the shard's lock, since a walk
	// through the store would delay Apply.
	sifted *recordstore.SiftedStores

	// hits has the stored instances that match the query. If more is set, further ones may follow, and hits is complete only up to the
	// cursor in the field through. An element without a record stands for an index entry whose record is absent.
	hits    []listedInstanceRecord
	through recordstore.ListCursor
	more    bool
	// atByteLimit is set if the search has stopped early, because it has read as many bytes of records as one page may (StoreLimits.Bytes).
	atByteLimit bool
}

// runUnlocked releases the given lock, searches the store, and takes the lock again. It takes it after a panic too, since the caller has
// deferred an unlock.
func (x *storedInstanceSearch) runUnlocked(held sync.Locker) error {
	held.Unlock()
	defer held.Lock()
	return x.run()
}

// run finds the matching instances in the store in the cheapest way, and puts them into x.hits. Only the order by last step has an index
// for each bucket. For the other orders, it walks through all instances in that order if many match, and sorts the keys of the matching
// buckets if few do.
func (x *storedInstanceSearch) run() (err error) {
	defer recordstore.CatchMalformed(&err, "an index or a record")
	if len(x.selected) == 0 {
		return nil
	}
	many := x.selectedCount > min(x.totalCount/4, x.limits.ManyInstances)
	if x.order != byLastStep && (many || x.selectedCount > x.limits.FewInstances) {
		walk := x.walkIDs
		if x.order == byCreation {
			walk = x.walkCreations
		}
		if err := walk(); err != nil || many || len(x.hits) > 0 || !x.more {
			return err
		}
	}
	return x.readBuckets()
}

// walkIDs reads the stored instances of the namespace in the order of their ids, and keeps those that match the query. It stops when the
// page is full, or when it has read too many records or bytes.
func (x *storedInstanceSearch) walkIDs() error {
	walked, bytes := 0, 0
	from, to := recordstore.AppendRecordKey(nil, machine.Key{Namespace: x.namespace, ID: x.after.ID}),
		recordstore.KeyAfterPrefix(recordstore.AppendRecordKey(nil, machine.Key{Namespace: x.namespace}))
	return x.ScanRecords(x.store, from, to, func(key machine.Key, value []byte) bool {
		x.atByteLimit = bytes >= x.limits.Bytes
		x.more = x.atByteLimit || len(x.hits) > x.limit || walked-len(x.hits) == x.limits.MaxWalked
		if x.more {
			return false
		}
		// The scan begins at the last record of the previous page, which is skipped. If its bytes counted again, paging might never
		// advance.
		if bucket, _ := binary.Uvarint(value); x.selected[uint32(bucket)] != nil && key.ID != x.after.ID {
			x.addIfSelected(key, recordstore.StoredRecordOf(value))
			bytes += len(value)
		}
		walked, x.through = walked+1, recordstore.ListCursor{ID: key.ID}
		return true
	})
}

// walkCreations reads the newest instances of the namespace through the index by time of creation, and keeps those that match the query.
func (x *storedInstanceSearch) walkCreations() error {
	first := recordstore.FirstNCollector[recordstore.ListCursor]{Limit: x.limit + 1, Compare: recordstore.ListCursor.Compare}
	if x.selectedCount < x.totalCount {
		first.Limit += x.limits.MaxFetched
	}
	from, to := x.timeRange(byCreation)
	err := x.ScanIndex(x.store, recordstore.TimeIndexPrefix{Kind: recordstore.CreatedKind, Namespace: x.namespace},
		from, to, true, func(in *recordstore.IndexEntry) bool {
			if r := (recordstore.ListCursor{At: in.At, ID: in.ID}); x.after.ID == "" || x.after.Compare(r) < 0 {
				first.Add(r)
			}
			return !first.Full || in.At >= first.Bound.At
		})
	if err != nil {
		return err
	}
	return x.fetch(&first)
}

// readBuckets scans the index of each bucket that matches the query, picks the instances that come first in the query's order, and reads
// their records.
func (x *storedInstanceSearch) readBuckets() error {
	first := recordstore.FirstNCollector[recordstore.ListCursor]{Limit: x.limit + 1, Compare: recordstore.ListCursor.Compare}
	from, to := x.timeRange(byLastStep)
	for _, c := range x.selected {
		err := x.ScanIndex(x.store, c.Index(recordstore.UpdatedKind), from, to, true, func(in *recordstore.IndexEntry) bool {
			r := x.cursorOf(in.ID, in.At, in.CreatedAt)
			if x.inRange(r, in.At, in.CreatedAt) && (x.state == "" || !c.Flags.Has(recordstore.IsCatchAll) || in.State == x.state) {
				first.Add(r)
			}
			return x.order == byID || !first.Full || in.At >= first.Bound.At
		})
		if err != nil {
			return err
		}
	}
	return x.fetch(&first)
}

// timeRange returns the first and the last time that the query must scan in an index: that by last step or that by creation. The filter's
// upper bound on the last step (Only.Until) holds for both, since no instance takes a step before its creation.
func (x *storedInstanceSearch) timeRange(index instanceListOrder) (from, to int64) {
	from, to = math.MinInt64, math.MaxInt64
	if !x.only.Since.IsZero() && (x.only.Created || index == byLastStep) {
		from = x.only.Since.UnixNano()
	}
	if !x.only.Until.IsZero() {
		to = x.only.Until.UnixNano()
	}
	if x.after.ID != "" && x.order == index {
		to = min(to, x.after.At)
	}
	return from, to
}

// A query for instances fetches their records in batches, since the store reads keys fastest in their own order, and cannot stop halfway.
// The first batch has firstPart records. Each further one is up to partGrowth times as large, as far as the page's budget of bytes allows.
const firstPart, partGrowth = 16, 8

// fetch reads the records of the instances that an index scan has collected in the parameter first, and adds those that match the query to
// x.hits. It stops at the page's budget of bytes (StoreLimits.Bytes), but reads at least one record.
func (x *storedInstanceSearch) fetch(first *recordstore.FirstNCollector[recordstore.ListCursor]) error {
	cursors, ruledOut, err := x.setAsideRuledOut(first.Sorted())
	if err != nil {
		return err
	}
	x.through, x.more = first.Bound, first.Full
	done, bytes := 0, 0
	for size := firstPart; done < len(cursors); {
		part := cursors[done:min(done+size, len(cursors))]
		n, used, err := x.fetchPart(part, x.limits.Bytes-bytes)
		if err != nil {
			return err
		}
		done, bytes = done+n, bytes+used
		if bytes >= x.limits.Bytes && done < len(cursors) {
			x.through, x.more, x.atByteLimit = cursors[done-1], true, true
			ruledOut = slices.DeleteFunc(ruledOut, func(h listedInstanceRecord) bool { return h.Compare(x.through) > 0 })
			break
		}
		size = min(size*partGrowth, 1+(x.limits.Bytes-bytes)/(1+used/n))
	}
	x.hits = append(ruledOut, x.hits...)
	return nil
}

// setAsideRuledOut divides the instances that an index scan has found into those whose records must be read, and those that the query's
// filter on metadata is known to rule out. It drops the instances that the query is known not to select. Both results keep the order.
func (x *storedInstanceSearch) setAsideRuledOut(cursors []recordstore.ListCursor) (
	unread []recordstore.ListCursor, ruledOut []listedInstanceRecord, err error,
) {
	known, err := x.siftStore(cursors)
	if known == nil || err != nil {
		return cursors, nil, err
	}
	ruledOut = make([]listedInstanceRecord, 0, len(cursors))
	for i, outcome := range known.Outcomes(cursors) {
		switch c := cursors[i]; {
		case outcome == 0, outcome == recordstore.LacksKey && !x.only.Sieve.NeedsKeys:
			unread = append(unread, c)
		case outcome != recordstore.Unselected && x.inRange(c, c.At, c.At):
			ruledOut = append(ruledOut, listedInstanceRecord{ListCursor: c, ruledOut: outcome})
		}
	}
	return unread, ruledOut, nil
}

// siftStore returns what is known about the stored records that the query's filter on metadata rules out, or nil. If that pays, it
// first walks on through the store, for about as long as it would take to look up the instances at the cursors.
func (x *storedInstanceSearch) siftStore(cursors []recordstore.ListCursor) (*recordstore.SiftedStore, error) {
	hasTests := x.only.Sieve != nil && len(x.only.Sieve.Tests) > 0
	cursorTellsRange := x.order == byLastStep || x.order == byCreation && x.only.Until.IsZero()
	if x.sifted == nil || !hasTests || !cursorTellsRange {
		return nil, nil
	}
	known := x.sifted.For(x.selected, x.only.Sieve.Tests, false)
	if len(cursors) < x.limits.MinSifted || known != nil && known.Complete() {
		return known, nil
	}
	pays, err := x.walkPays(cursors)
	if !pays || err != nil {
		return known, err
	}
	known = x.sifted.For(x.selected, x.only.Sieve.Tests, true)
	return known, known.Walk(&x.StoreMetadata, x.store, x.namespace, len(cursors)*x.limits.SiftedBytes)
}

// walkPays reports whether a walk through the store is likely to save time, by a sample of the instances at some cursors. At most one in
// eight may pass the query's filter on metadata, and their records must be small: a walk reads a large one no faster than a look-up does.
func (x *storedInstanceSearch) walkPays(cursors []recordstore.ListCursor) (bool, error) {
	var sample []recordstore.ListCursor
	for part := range slices.Chunk(cursors, 1+len(cursors)/firstPart) {
		sample = append(sample, part[0])
	}
	var passed, bytes atomic.Int64
	err := x.Visit(x.store, x.keysOf(sample), func(_ int, value []byte) {
		bytes.Add(int64(len(value)))
		record := recordstore.StoredRecordOf(value)
		entry := recordstore.CacheEntry{Packed: record.Packed}
		fails, lacksKey := entry.TestMeta(x.only.Sieve.Tests)
		ruledOut := fails || lacksKey && x.only.Sieve.NeedsKeys
		if x.selected[record.Bucket] != nil && !ruledOut {
			passed.Add(1)
		}
	})
	rare, small := 8*int(passed.Load()) <= len(sample), int(bytes.Load()) <= len(sample)*x.limits.SiftedBytes
	return rare && small, err
}

// fetchPart reads the records of the instances in part, up to and including the one that exhausts a budget of bytes. It adds those that
// match the query to x.hits, and returns how many elements of part it has dealt with, and their bytes.
func (x *storedInstanceSearch) fetchPart(part []recordstore.ListCursor, budget int) (n, bytes int, err error) {
	keys := x.keysOf(part)
	values, sizes := make([]recordstore.StoredRecord, len(keys)), make([]int, len(keys))
	var total atomic.Int64
	err = x.Visit(x.store, keys, func(i int, value []byte) {
		sizes[i] = len(value)
		before := int(total.Add(int64(len(value)))) - len(value)
		if before < budget {
			values[i] = recordstore.StoredRecordOf(value)
		}
	})
	n, bytes = len(part), int(total.Load())
	isLeftOut := false
	for i, size := range sizes {
		isLeftOut = isLeftOut || size > 0 && values[i].Packed == ""
	}
	if err == nil && isLeftOut { // over budget: find by the sizes which records fit, and read those again
		for n, bytes = 0, 0; n < len(part) && bytes < budget; n++ {
			i, _ := slices.BinarySearchFunc(keys, machine.Key{Namespace: x.namespace, ID: part[n].ID}, machine.Key.Compare)
			bytes += sizes[i]
		}
		keys = x.keysOf(part[:n])
		values, err = x.Read(x.store, keys)
	}
	if err != nil {
		return 0, 0, err
	}
	for i, r := range values {
		if r.Packed == "" {
			absent := &recordstore.CacheEntry{Key: keys[i]}
			x.hits = append(x.hits, listedInstanceRecord{ListCursor: recordstore.ListCursor{ID: keys[i].ID}, CacheEntry: absent})
		}
		x.addIfSelected(keys[i], r)
	}
	return n, bytes, nil
}

// keysOf returns the keys of the instances at some cursors, sorted as in the store and without duplicates.
func (x *storedInstanceSearch) keysOf(cursors []recordstore.ListCursor) []machine.Key {
	keys := make([]machine.Key, len(cursors))
	for i, r := range cursors {
		keys[i] = machine.Key{Namespace: x.namespace, ID: r.ID}
	}
	slices.SortFunc(keys, machine.Key.Compare)
	return slices.Compact(keys) // an instance is found twice if a checkpoint moves it to another bucket during the scan
}

// addIfSelected adds a stored instance to x.hits if it matches the query. A record in an index bucket that was unknown when the query began
// comes from the checkpoint that is being written, and is skipped: the cache has it.
func (x *storedInstanceSearch) addIfSelected(key machine.Key, r recordstore.StoredRecord) {
	c := x.selected[r.Bucket]
	if c == nil {
		return
	}
	in := recordstore.IndexedRecordAttributes{BucketKey: c.BucketKey}
	in.Flags &^= recordstore.IsCatchAll
	in.State, in.CreatedAt, in.At = recordstore.PeekInstance(r.Packed)
	if at := x.cursorOf(key.ID, in.At, in.CreatedAt); x.inRange(at, in.At, in.CreatedAt) && (x.state == "" || in.State == x.state) {
		entry := &recordstore.CacheEntry{Key: key, Packed: r.Packed, Summary: in}
		x.hits = append(x.hits, listedInstanceRecord{ListCursor: at, CacheEntry: entry})
	}
}
