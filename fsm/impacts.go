package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/impact"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Impacts reads from one shard which instances, and which releases of a service, are affected by the deviations of one specification. It
// holds the shard's lock only briefly, and reads the indexes without it.
type Impacts struct {
	shard           *Shard
	namespace, spec string
}

// Impacts returns a reader of the instances and releases that the deviations of a specification affect.
func (s *Shard) Impacts(namespace, spec string) Impacts { return Impacts{s, namespace, spec} }

// Record returns what the shard has counted for the deviation with this id, such as its findings by release of a service, or nil. For an
// empty id, the result lists all releases that were seen for the specification.
func (x Impacts) Record(deviation string) (r *statev1.ImpactRecord) {
	x.shard.withReadLock(func() {
		r = x.shard.judge.Impact.Counts.Get(impact.Key{Namespace: x.namespace, Spec: x.spec, Deviation: deviation})
	})
	return r
}

// Affected lists up to limit instances that have a deviation, by the time of their first finding of it, the newest first. The parameter
// after is the cursor behind which the list begins. If more is set, the caller passes the last element as the next cursor.
func (x Impacts) Affected(deviation string, after Place, limit int) (list []Place, more bool, err error) {
	from := recordstore.ListCursor{At: math.MaxInt64}
	if after.ID != "" {
		from = recordstore.ListCursor{At: after.At.UnixNano(), ID: after.ID}
	}
	err = x.eachAffected(deviation, from, func(r recordstore.ListCursor) bool {
		more = len(list) == limit
		if !more {
			list = append(list, Place{time.Unix(0, r.At), r.ID})
		}
		return !more
	})
	return list, more, err
}

// Census is the number of a shard's instances that have one deviation, with a sample of them.
type Census struct {
	Instances int
	// Since is 0 if all instances with the deviation were counted. Otherwise only the newest were, by their first finding of it. Since is
	// then the time of that finding in the newest instance that was left out, in Unix nanoseconds.
	Since int64
	// Sample has the identifiers of a fair sample of the counted instances.
	Sample []string
}

// Count counts up to limit instances that have a deviation, the newest first. It also draws a fair sample of them, whose size is at most
// the parameter sample.
func (x Impacts) Count(deviation string, limit, sample int) (c Census, err error) {
	drawn := recordstore.FirstNCollector[recordstore.ListCursor]{Limit: sample, Compare: recordstore.ListCursor.Compare}
	err = x.eachAffected(deviation, recordstore.ListCursor{At: math.MaxInt64}, func(r recordstore.ListCursor) bool {
		if c.Instances == limit {
			c.Since = cmp.Or(r.At, 1)
			return false
		}
		c.Instances++
		if sample > 0 {
			drawn.Add(recordstore.ListCursor{At: recordstore.SampleHashOf(r.ID), ID: r.ID})
		}
		return true
	})
	if sample > 0 {
		for _, r := range drawn.Sorted() {
			c.Sample = append(c.Sample, r.ID)
		}
	}
	return c, err
}

// Sample returns the ids of a fair sample of about size instances of the specification, with or without deviations, and whether there are
// more. It draws only from instances that were stored at feature.Accounts or later. The sample has the ids with the lowest hashes, in that
// order, so each prefix of the list is a fair sample too. An instance may be gone when the caller reads it.
func (x Impacts) Sample(size int) (ids []string, more bool, err error) {
	selected := func(c *recordstore.BucketKey) bool {
		return c.Flags.Has(recordstore.HasUncheckedReasons) && c.Spec.Namespace == x.namespace && c.Spec.Name == x.spec
	}
	var below int64
	drawn := map[string]bool{}
	draw := func(id string) bool {
		if recordstore.SampleHashOf(id) < below {
			drawn[id] = true
		}
		return len(drawn) < 2*size // bounds the sample: clients choose ids, and could pick many with low hashes
	}
	view, stored, err := x.pinStore(func(rs *recordstore.RecordCache) {
		total := 0
		rs.EachBucket(x.namespace, x.spec, func(c *recordstore.BucketKey, n int) {
			if selected(c) {
				total += n
			}
		})
		more = total > size
		below = recordstore.SampleHashes * int64(size) / int64(max(total, size, 1))
		for _, c := range rs.Changed {
			if selected(&c.Summary.BucketKey) && !draw(c.Key.ID) {
				break
			}
		}
	})
	if err != nil {
		return nil, false, err
	}
	defer view.Close()
	kind, last := byte(recordstore.SampleKind), below
	if below > recordstore.IndexedSampleHashes { // the index by hash has only low hashes, but instances are few: scan them all
		kind, last = recordstore.UpdatedKind, math.MaxInt64
	}
	for _, c := range stored.Buckets {
		if !selected(&c.BucketKey) {
			continue
		}
		if err := stored.ScanIndex(view, c.Index(kind), math.MinInt64, last, false, func(in *recordstore.IndexEntry) bool { return draw(in.ID) }); err != nil {
			return nil, false, err
		}
	}
	byHash := func(a, b string) int {
		return recordstore.ListCursor{At: recordstore.SampleHashOf(a), ID: a}.Compare(recordstore.ListCursor{At: recordstore.SampleHashOf(b), ID: b})
	}
	return slices.SortedFunc(maps.Keys(drawn), byHash), more, nil
}

// eachAffected visits the instances that have a deviation, by their first finding of it and the newest first, until visit returns false.
// The parameter after is the cursor behind which it begins. It merges the store's index with the changed records of the cache.
func (x Impacts) eachAffected(deviation string, after recordstore.ListCursor, visit func(recordstore.ListCursor) bool) error {
	var changed []recordstore.ListCursor
	overridden := map[string]bool{}
	view, stored, err := x.pinStore(func(rs *recordstore.RecordCache) {
		for _, c := range rs.Changed {
			if c.Key.Namespace != x.namespace {
				continue
			}
			overridden[c.Key.ID] = true
			if in := impact.Find(c.Summary.Deviations, deviation); in != nil {
				changed = append(changed, recordstore.ListCursor{At: impact.Since(in), ID: c.Key.ID})
			}
		}
	})
	if err != nil {
		return err
	}
	defer view.Close()
	slices.SortFunc(changed, recordstore.ListCursor.Compare)
	wanted := true
	offer := func(r recordstore.ListCursor) {
		if wanted && after.Compare(r) < 0 {
			wanted = visit(r)
		}
	}
	if len(stored.Buckets) > 0 {
		prefix := recordstore.AppendAffectedPrefix(nil, x.namespace, deviation)
		err = view.Scan(recordstore.AppendAffectedKey(nil, x.namespace, deviation, after), recordstore.KeyAfterPrefix(prefix), false, func(key, _ []byte) bool {
			inverted, id := recordstore.CutTime(key[len(prefix):])
			r := recordstore.ListCursor{At: ^inverted, ID: string(id)}
			for ; len(changed) > 0 && changed[0].Compare(r) < 0; changed = changed[1:] {
				offer(changed[0])
			}
			if !overridden[r.ID] && stored.Slots.Owns(machine.Key{Namespace: x.namespace, ID: r.ID}) {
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

// pinStore returns a fixed view of the shard's store, with its metadata such as its buckets. It calls inspect with the record cache of the
// same moment, under the read lock. The caller must close the view.
func (x Impacts) pinStore(inspect func(*recordstore.RecordCache)) (view kv.View, c recordstore.StoreMetadata, err error) {
	x.shard.withReadLock(func() {
		rs := x.shard.records
		inspect(rs)
		c = rs.StoreMetadata
		view, err = rs.Store.Pin()
	})
	return view, c, err
}
