package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/sieve"
)

const (
	// maxFound bounds the instances that one search returns, so that it delays Apply only briefly.
	maxFound = 20_000
	// unlockedReads is how often a search reads the store without the lock. It must read again if a checkpoint has ended meanwhile.
	unlockedReads = 2
)

// searchOrder is the order of a search.
type searchOrder uint8

const (
	byID searchOrder = iota
	byLastStep
	byCreation
)

// instanceSearch asks for instances. An empty spec or state matches all.
type instanceSearch struct {
	namespace, spec, state string
	only                   Only
	order                  searchOrder
	// after is the place before the first instance. Its id is empty at the beginning.
	after listCursor
	limit int
	// unindexed selects only the instances whose classes do not know their doubts.
	unindexed bool
	// skips, unless it is nil, rules out classes.
	skips func(*bucketKey) bool
}

// searchHit is an instance that a search has found.
type searchHit struct {
	listCursor
	// cached is of the cache if the record has changed, and otherwise made for the search. It has the summary.
	*cacheEntry
}

func (q *instanceSearch) rankOf(id string, at, createdAt int64) listCursor {
	switch q.order {
	case byLastStep:
		return listCursor{at, id}
	case byCreation:
		return listCursor{createdAt, id}
	}
	return listCursor{id: id}
}

// takes reports whether the search selects an instance by its place and times.
func (q *instanceSearch) takes(r listCursor, at, createdAt int64) bool {
	since := at
	if q.only.Created {
		since = createdAt
	}
	return (q.after.id == "" || q.after.compare(r) < 0) && (q.only.Since.IsZero() || since > q.only.Since.UnixNano()) && (q.only.Until.IsZero() || at <= q.only.Until.UnixNano())
}

// selects reports whether a search selects the instances of a class, or some of them if the class is lumped.
func (s *Shard) selects(q *instanceSearch, c *bucketKey) bool {
	if q.unindexed && c.flags.has(hasUncheckedReasons) {
		return false
	}
	wanted := isLive | bucketFlags(flagIf(q.only.OffModel, uint64(isOffModel))|flagIf(q.only.Overdue, uint64(isOverdue))|flagIf(q.only.Findings, uint64(hasFindings)))
	if c.flags&wanted != wanted || c.spec.Namespace != q.namespace || q.spec != "" && c.spec.Name != q.spec {
		return false
	}
	if c.outlives(s.judge.specs) || q.skips != nil && q.skips(c) {
		return false
	}
	return c.flags.has(isCatchAll) || (q.state == "" || c.state == q.state) && (!q.only.Unfinished || s.judge.terminalStatusOf(s.judge.spec(c.spec), c.state) < unconfirmedEnd)
}

// find calls use with the first instances that a search selects, while it holds the lock for reading. It does a bounded amount of
// work: if more is set, the search can be continued after last.
func (s *Shard) find(q instanceSearch, use func([]searchHit)) (last listCursor, more bool) {
	defer endAtFailedRead()
	if q.limit < 0 || q.limit > maxFound {
		q.limit = maxFound
	}
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	s.records.changedOrder.sortIfDue(s.records.changed, s.machine.mu.RLocker())
	stored, err := s.searchStore(&q)
	if err != nil {
		s.fail(err)
		return listCursor{}, false
	}
	if stored.full {
		q.only.Sieve.NoteCut()
	}
	found := topList[searchHit]{limit: q.limit + 1, compare: func(a, b searchHit) int { return a.compare(b.listCursor) }}
	for _, h := range stored.hits {
		switch {
		case s.records.overrides(h.key):
		case h.packed == "":
			s.fail(fmt.Errorf("an index has the instance %q, which has no record", h.id))
		case s.selects(&q, &h.summary.bucketKey):
			found.add(h)
		}
	}
	offer := func(c *cacheEntry) (inReach bool) {
		in := &c.summary
		h := searchHit{q.rankOf(c.key.ID, in.at, in.createdAt), c}
		if stored.more && h.compare(stored.through) > 0 || !found.wants(h) {
			return false
		}
		if in.live && q.takes(h.listCursor, in.at, in.createdAt) && s.selects(&q, &in.bucketKey) {
			found.add(h)
		}
		return true
	}
	var sorted []*cacheEntry
	unsorted := s.records.changed
	if q.order == byID {
		sorted, unsorted = s.records.changedOrder.split(s.records.changed, Key{q.namespace, q.after.id})
	}
	for _, c := range sorted {
		if c.key.Namespace != q.namespace || !offer(c) {
			break
		}
	}
	for _, c := range unsorted {
		offer(c)
	}
	hits := found.sorted()
	cut := len(hits) > q.limit
	hits = hits[:min(len(hits), q.limit)]
	switch {
	case stored.more && !cut:
		last = stored.through
	case len(hits) > 0:
		last = hits[len(hits)-1].listCursor
	case cut:
		last = q.after
	}
	use(hits)
	return last, cut || stored.more
}

// searchStore runs a search on the store. The caller holds the lock for reading, which searchStore gives up meanwhile. The store may
// have the checkpoint under way or not: the cache overrides all that it changes.
func (s *Shard) searchStore(q *instanceSearch) (*storeSearch, error) {
	for reads := 0; ; reads++ {
		rs, writes := s.records, s.records.writes
		x := &storeSearch{instanceSearch: q, storeContents: rs.storeContents, store: rs.store, limits: rs.limits, selected: map[uint32]*indexBucket{}}
		for number, c := range rs.buckets {
			if x.all += c.count; s.selects(q, &c.bucketKey) {
				x.selected[number], x.some = c, x.some+c.count
			}
		}
		if len(x.selected) == 0 || reads == unlockedReads {
			return x, x.run()
		}
		err := x.runWithout(s.machine.mu.RLocker())
		if s.records == rs && rs.writes == writes {
			return x, err
		}
	}
}

// storeSearch is the part of a search that reads the store.
type storeSearch struct {
	*instanceSearch
	storeContents
	store    kv.Reader
	limits   storeLimits
	selected map[uint32]*indexBucket
	// some counts the records of the selected classes, all those of all.
	some, all int

	// hits has all selected instances, or if more is set, all up to through. A hit without a record is one that only an index has.
	hits    []searchHit
	through listCursor
	more    bool
	// full is set if storeLimits.bytes has ended the read.
	full bool
}

// runWithout gives up a lock while the search runs. It takes the lock again also after a panic, since the caller defers its release.
func (x *storeSearch) runWithout(held sync.Locker) error {
	held.Unlock()
	defer held.Lock()
	return x.run()
}

// run chooses the way. Only the order by last step has an index for each class. For the others, it is cheap to walk through all
// instances in that order if many are selected, and to sort the keys of the selected classes if few are.
func (x *storeSearch) run() (err error) {
	defer catchMalformed(&err, "an index or a record")
	if len(x.selected) == 0 {
		return nil
	}
	many := x.some > min(x.all/4, x.limits.most)
	if x.order != byLastStep && (many || x.some > x.limits.few) {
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

// check makes a hit of a record, if it is selected. An unknown class is one of the checkpoint under way.
func (x *storeSearch) check(key Key, r storedRecord) {
	c := x.selected[r.bucket]
	if c == nil {
		return
	}
	in := recordSummary{bucketKey: c.bucketKey}
	in.flags &^= isCatchAll
	in.state, in.createdAt, in.at = peekInstance(r.packed)
	if at := x.rankOf(key.ID, in.at, in.createdAt); x.takes(at, in.at, in.createdAt) && (x.state == "" || in.state == x.state) {
		x.hits = append(x.hits, searchHit{at, &cacheEntry{key: key, packed: r.packed, summary: in}})
	}
}

func (x *storeSearch) walkIDs() error {
	walked, bytes := 0, 0
	from, to := appendRecordKey(nil, Key{x.namespace, x.after.id}), keyAfterPrefix(appendRecordKey(nil, Key{Namespace: x.namespace}))
	return x.scanRecords(x.store, from, to, func(key Key, value []byte) bool {
		x.full = bytes >= x.limits.bytes
		x.more = x.full || len(x.hits) > x.limit || walked-len(x.hits) == x.limits.walked
		if x.more {
			return false
		}
		// The walk begins at the last record of the read before. If that could fill this read, the search would not get on.
		if bucket, _ := binary.Uvarint(value); x.selected[uint32(bucket)] != nil && key.ID != x.after.id {
			x.check(key, storedRecordOf(value))
			bytes += len(value)
		}
		walked, x.through = walked+1, listCursor{id: key.ID}
		return true
	})
}

func (x *storeSearch) walkCreations() error {
	first := topList[listCursor]{limit: x.limit + 1, compare: listCursor.compare}
	if x.some < x.all {
		first.limit += x.limits.fetched
	}
	from, to := x.span(byCreation)
	err := x.scanIndex(x.store, timeIndex{kind: createdKind, namespace: x.namespace}, from, to, true, func(in *indexEntry) bool {
		if r := (listCursor{in.at, in.id}); x.after.id == "" || x.after.compare(r) < 0 {
			first.add(r)
		}
		return !first.full || in.at >= first.bound.at
	})
	if err != nil {
		return err
	}
	return x.fetch(&first)
}

// span returns the times that a search must look at in the index of an order. No instance takes a step before its creation.
func (x *storeSearch) span(index searchOrder) (from, to int64) {
	from, to = math.MinInt64, math.MaxInt64
	if !x.only.Since.IsZero() && (x.only.Created || index == byLastStep) {
		from = x.only.Since.UnixNano()
	}
	if !x.only.Until.IsZero() {
		to = x.only.Until.UnixNano()
	}
	if x.after.id != "" && x.order == index {
		to = min(to, x.after.at)
	}
	return from, to
}

func (x *storeSearch) readBuckets() error {
	first := topList[listCursor]{limit: x.limit + 1, compare: listCursor.compare}
	from, to := x.span(byLastStep)
	for _, c := range x.selected {
		err := x.scanIndex(x.store, c.index(updatedKind), from, to, true, func(in *indexEntry) bool {
			r := x.rankOf(in.id, in.at, in.createdAt)
			if x.takes(r, in.at, in.createdAt) && (x.state == "" || !c.flags.has(isCatchAll) || in.state == x.state) {
				first.add(r)
			}
			return x.order == byID || !first.full || in.at >= first.bound.at
		})
		if err != nil {
			return err
		}
	}
	return x.fetch(&first)
}

// sift reports whether a sieve rules out a hit, and then notes the hit there. The sieve may be nil.
func (h searchHit) sift(by *sieve.Sieve) (ruledOut bool) {
	if by == nil {
		return false
	}
	fails, lacksKey := h.testMeta(by.Tests)
	ruledOut = fails || lacksKey && by.NeedsKeys
	if ruledOut {
		by.RuledOut = append(by.RuledOut, sieve.Place{At: h.at, ID: h.id, LacksKey: lacksKey})
	}
	return ruledOut
}

// The store reads keys fastest in their own order, and cannot stop halfway. So a search fetches its records in parts, which begin
// with firstPart records and grow by partGrowth while there is room.
const firstPart, partGrowth = 16, 8

// fetch reads the records of the first instances in an index, as far as storeLimits.bytes allows, and at least one.
func (x *storeSearch) fetch(first *topList[listCursor]) error {
	ranks := first.sorted()
	x.through, x.more = first.bound, first.full
	done, bytes := 0, 0
	for size := firstPart; done < len(ranks); {
		part := ranks[done:min(done+size, len(ranks))]
		n, used, err := x.fetchPart(part, x.limits.bytes-bytes)
		if err != nil {
			return err
		}
		done, bytes = done+n, bytes+used
		if bytes >= x.limits.bytes && done < len(ranks) {
			x.through, x.more, x.full = ranks[done-1], true, true
			return nil
		}
		size = min(size*partGrowth, 1+(x.limits.bytes-bytes)/(1+used/n))
	}
	return nil
}

// fetchPart reads records up to the first that fills a room, and returns their number and their bytes.
func (x *storeSearch) fetchPart(part []listCursor, room int) (n, bytes int, err error) {
	keys := x.keysOf(part)
	values, sizes := make([]storedRecord, len(keys)), make([]int, len(keys))
	var total atomic.Int64
	err = x.visit(x.store, keys, func(i int, value []byte) {
		sizes[i] = len(value)
		before := int(total.Add(int64(len(value)))) - len(value)
		if before < room {
			values[i] = storedRecordOf(value)
		}
	})
	n, bytes = len(part), int(total.Load())
	isLeftOut := false
	for i, size := range sizes {
		isLeftOut = isLeftOut || size > 0 && values[i].packed == ""
	}
	if err == nil && isLeftOut { // the sizes now tell which records fit
		for n, bytes = 0, 0; n < len(part) && bytes < room; n++ {
			i, _ := slices.BinarySearchFunc(keys, Key{x.namespace, part[n].id}, Key.Compare)
			bytes += sizes[i]
		}
		keys = x.keysOf(part[:n])
		values, err = x.read(x.store, keys)
	}
	if err != nil {
		return 0, 0, err
	}
	for i, r := range values {
		if r.packed == "" {
			x.hits = append(x.hits, searchHit{listCursor{id: keys[i].ID}, &cacheEntry{key: keys[i]}})
		}
		x.check(keys[i], r)
	}
	return n, bytes, nil
}

// keysOf returns the keys of instances in the order of the store.
func (x *storeSearch) keysOf(ranks []listCursor) []Key {
	keys := make([]Key, len(ranks))
	for i, r := range ranks {
		keys[i] = Key{x.namespace, r.id}
	}
	slices.SortFunc(keys, Key.Compare)
	return slices.Compact(keys) // a checkpoint may have moved an instance from one class to the next
}
