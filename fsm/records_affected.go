package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/impact"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Impacts reads which instances and releases the deviations of one specification concern. It holds the lock of its shard only briefly.
type Impacts struct {
	shard           *Shard
	namespace, spec string
}

// Impacts returns the reader for a specification.
func (s *Shard) Impacts(namespace, spec string) Impacts { return Impacts{s, namespace, spec} }

// Record returns what the shard has counted for a deviation, or nil. For an empty id it returns the releases of the specification.
func (x Impacts) Record(deviation string) (r *statev1.ImpactRecord) {
	x.shard.withReadLock(func() {
		r = x.shard.judge.impact.counts.Get(impact.Key{Namespace: x.namespace, Spec: x.spec, Deviation: deviation})
	})
	return r
}

// pin returns the store as it is while inspect looks at the cache. The caller must close the view.
func (x Impacts) pin(inspect func(*recordCache)) (view kv.View, c storeContents, err error) {
	x.shard.withReadLock(func() {
		rs := x.shard.records
		inspect(rs)
		c = rs.storeContents
		view, err = rs.store.Pin()
	})
	return view, c, err
}

// each visits the instances of a deviation after a place, the newest first, until visit returns false.
func (x Impacts) each(deviation string, after listCursor, visit func(listCursor) bool) error {
	var changed []listCursor
	overridden := map[string]bool{}
	view, stored, err := x.pin(func(rs *recordCache) {
		for _, c := range rs.changed {
			if c.key.Namespace != x.namespace {
				continue
			}
			overridden[c.key.ID] = true
			if in := impact.Find(c.summary.involved, deviation); in != nil {
				changed = append(changed, listCursor{impact.Since(in), c.key.ID})
			}
		}
	})
	if err != nil {
		return err
	}
	defer view.Close()
	slices.SortFunc(changed, listCursor.compare)
	wanted := true
	offer := func(r listCursor) {
		if wanted && after.compare(r) < 0 {
			wanted = visit(r)
		}
	}
	if len(stored.buckets) > 0 {
		prefix := appendAffectedPrefix(nil, x.namespace, deviation)
		err = view.Scan(appendAffectedKey(nil, x.namespace, deviation, after), keyAfterPrefix(prefix), false, func(key, _ []byte) bool {
			inverted, id := cutTime(key[len(prefix):])
			r := listCursor{^inverted, string(id)}
			for ; len(changed) > 0 && changed[0].compare(r) < 0; changed = changed[1:] {
				offer(changed[0])
			}
			if !overridden[r.id] && stored.slots.Owns(Key{x.namespace, r.id}) {
				offer(r)
			}
			return wanted
		})
	}
	for _, r := range changed {
		offer(r)
	}
	return err
}

// Affected lists up to limit instances of a deviation after a place, by the time of their first finding, the newest first.
func (x Impacts) Affected(deviation string, after Place, limit int) (list []Place, more bool, err error) {
	from := listCursor{at: math.MaxInt64}
	if after.ID != "" {
		from = listCursor{after.At.UnixNano(), after.ID}
	}
	err = x.each(deviation, from, func(r listCursor) bool {
		more = len(list) == limit
		if !more {
			list = append(list, Place{time.Unix(0, r.at), r.id})
		}
		return !more
	})
	return list, more, err
}

// Census is the result of Impacts.Count.
type Census struct {
	Instances int
	// Since is 0 unless the count has stopped at this time, in Unix nanoseconds.
	Since int64
	// Sample has the identifiers of a fair sample of the counted instances.
	Sample []string
}

// Count counts up to limit of the newest instances of a deviation, and draws up to sample of them.
func (x Impacts) Count(deviation string, limit, sample int) (c Census, err error) {
	drawn := topList[listCursor]{limit: sample, compare: listCursor.compare}
	err = x.each(deviation, listCursor{at: math.MaxInt64}, func(r listCursor) bool {
		if c.Instances == limit {
			c.Since = cmp.Or(r.at, 1)
			return false
		}
		c.Instances++
		if sample > 0 {
			drawn.add(listCursor{sampleHashOf(r.id), r.id})
		}
		return true
	})
	if sample > 0 {
		for _, r := range drawn.sorted() {
			c.Sample = append(c.Sample, r.id)
		}
	}
	return c, err
}

// Sample returns the identifiers of about size instances that have changed since feature.Impact, and whether there are more.
// Each beginning of the list is a fair sample too. An instance may be gone when the caller reads it.
func (x Impacts) Sample(size int) (ids []string, more bool, err error) {
	selected := func(c *bucketKey) bool {
		return c.flags.has(hasUncheckedReasons) && c.spec.Namespace == x.namespace && c.spec.Name == x.spec
	}
	var below int64
	drawn := map[string]bool{}
	draw := func(id string) bool {
		if sampleHashOf(id) < below {
			drawn[id] = true
		}
		return len(drawn) < 2*size // callers choose the identifiers, and so their lots
	}
	view, stored, err := x.pin(func(rs *recordCache) {
		total := 0
		rs.eachBucket(x.namespace, x.spec, func(c *bucketKey, n int) {
			if selected(c) {
				total += n
			}
		})
		more = total > size
		below = sampleHashes * int64(size) / int64(max(total, size, 1))
		for _, c := range rs.changed {
			if selected(&c.summary.bucketKey) && !draw(c.key.ID) {
				break
			}
		}
	})
	if err != nil {
		return nil, false, err
	}
	defer view.Close()
	kind, last := byte(sampleKind), below
	if below > indexedSampleHashes { // so there are few instances
		kind, last = updatedKind, math.MaxInt64
	}
	for _, c := range stored.buckets {
		if !selected(&c.bucketKey) {
			continue
		}
		if err := stored.scanIndex(view, c.index(kind), math.MinInt64, last, false, func(in *indexEntry) bool { return draw(in.id) }); err != nil {
			return nil, false, err
		}
	}
	byLot := func(a, b string) int { return listCursor{sampleHashOf(a), a}.compare(listCursor{sampleHashOf(b), b}) }
	return slices.SortedFunc(maps.Keys(drawn), byLot), more, nil
}
