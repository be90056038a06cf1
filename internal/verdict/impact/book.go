// Package impact knows which instances and which releases a deviation concerns.
//
// An instance keeps its own deviations, so that they follow it through splits, migrations and restores, and outlast a history that
// is cut. The Counters of a shard keep what must outlast the instances: the findings by release, when each release was first seen, and
// how many affected instances are gone. Like the ledger, the counters have a meaning only in the sum of all shards.
//
// All of this is replicated state, so a change of any result raises the feature level.
package impact

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// MaxDeviations bounds the deviations of one specification that Counters keep. Beyond it, the rarest are evicted.
const MaxDeviations = 2000

// Key identifies a record of Counters. Deviation is the id of a deviation, or is empty for the record of all releases that have taken steps
// of the specification.
type Key struct{ Namespace, Spec, Deviation string }

func keyOf(r *statev1.ImpactRecord) Key { return Key{r.Namespace, r.Spec, r.Deviation} }

// record returns an empty record with this key.
func (k Key) record() *statev1.ImpactRecord {
	return &statev1.ImpactRecord{Namespace: k.Namespace, Spec: k.Spec, Deviation: k.Deviation}
}

// ofSpec returns the key without its deviation.
func (k Key) ofSpec() Key { return Key{Namespace: k.Namespace, Spec: k.Spec} }

// Counters has the records in which a shard counts the impact of each deviation: its findings by release, and its instances that are gone.
// One further record for each specification says when each release was seen. The caller must guard the counters with a lock.
//
// If release v2 of a service ships three unpaid orders, the record of that deviation has three findings for v2, also after the orders are
// pruned. A count may be negative if another shard has counted a finding that was withdrawn here, so readers add up all shards.
type Counters struct {
	records sorted.Tree[*statev1.ImpactRecord]
	// unshared has the records that no snapshot refers to, and that may change in place.
	unshared map[Key]*statev1.ImpactRecord
	// deviations counts the deviations of each specification. It is computed from records.
	deviations map[Key]int
}

// NewCounters returns empty counters.
func NewCounters() Counters {
	less := func(a, b *statev1.ImpactRecord) bool {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Spec, b.Spec), strings.Compare(a.Deviation, b.Deviation)) < 0
	}
	return Counters{sorted.New(less), map[Key]*statev1.ImpactRecord{}, map[Key]int{}}
}

// Get returns a copy of a record, or nil. It is the only method that may be called under a read lock.
func (b Counters) Get(k Key) *statev1.ImpactRecord {
	r, _ := b.records.Get(k.record())
	return proto.CloneOf(r)
}

// Set stores r, and replaces the record with the same key. The counters never change r itself.
func (b Counters) Set(r *statev1.ImpactRecord) {
	delete(b.unshared, keyOf(r))
	if _, replaced := b.records.Set(r); !replaced && r.Deviation != "" {
		b.deviations[keyOf(r).ofSpec()]++
	}
}

// edit returns a record for the caller to change. It adds the record if there is none.
func (b Counters) edit(k Key) *statev1.ImpactRecord {
	if r := b.unshared[k]; r != nil {
		return r
	}
	r := b.Get(k)
	if r == nil {
		if k.Deviation != "" && b.deviations[k.ofSpec()] >= MaxDeviations {
			b.evictRarest(k.ofSpec())
		}
		r = Key{strings.Clone(k.Namespace), strings.Clone(k.Spec), k.Deviation}.record()
	}
	b.Set(r)
	b.unshared[keyOf(r)] = r
	return r
}

// recordsOf lists the records of a specification, in the order of their keys.
func (b Counters) recordsOf(spec Key) (list []*statev1.ImpactRecord) {
	b.records.Ascend(spec.record(), func(r *statev1.ImpactRecord) bool {
		if keyOf(r).ofSpec() != spec {
			return false
		}
		list = append(list, r)
		return true
	})
	return list
}

// evictRarest removes the tenth of a specification's deviations that has the fewest findings.
func (b Counters) evictRarest(spec Key) {
	const kept = MaxDeviations * 9 / 10
	all := slices.DeleteFunc(b.recordsOf(spec), func(r *statev1.ImpactRecord) bool { return r.Deviation == "" })
	slices.SortStableFunc(all, func(x, y *statev1.ImpactRecord) int { return cmp.Compare(y.Noted, x.Noted) })
	b.remove(all[kept:])
	b.deviations[spec] = kept
}

func (b Counters) remove(list []*statev1.ImpactRecord) {
	for _, r := range list {
		b.records.Delete(r)
		delete(b.unshared, keyOf(r))
	}
}

// Forget removes the records of a specification.
func (b Counters) Forget(namespace, name string) {
	spec := Key{Namespace: namespace, Spec: name}
	b.remove(b.recordsOf(spec))
	delete(b.deviations, spec)
}

// Pinned returns a snapshot of the records, in the order of their keys, for use without the lock.
func (b Counters) Pinned() iter.Seq[*statev1.ImpactRecord] {
	clear(b.unshared)
	return b.records.Copy().Scan
}

// Add adds the counts of another shard's record to the record with the same key.
func (b Counters) Add(r *statev1.ImpactRecord) {
	sum := b.edit(keyOf(r))
	sum.Noted += r.Noted
	sum.Pruned += r.Pruned
	sum.Deleted += r.Deleted
	sum.Erased += r.Erased
	sum.ForgottenThrough = max(sum.ForgottenThrough, r.ForgottenThrough)
	for _, release := range r.Releases {
		addRelease(sum, release)
	}
}

// RecordRelease records that a release of a service has taken a step of a specification, at a time in Unix nanoseconds.
func (b Counters) RecordRelease(namespace, spec string, release provenance.Release, at int64) {
	r := b.edit(Key{Namespace: namespace, Spec: spec})
	seen := useRelease(r, string(release))
	seen.LastTime = max(seen.LastTime, at)
	if seen.FirstTime != 0 {
		return
	}
	// The steps of one log entry have the same time, and their releases still need an order.
	for slices.ContainsFunc(r.Releases, func(o *statev1.ReleaseRecord) bool { return o.FirstTime == at }) {
		at++
	}
	seen.FirstTime = at
}

// Ending says how an instance was removed from its shard.
type Ending uint8

// The values of Ending.
const (
	Pruned Ending = iota
	Deleted
	Erased
)

// CountEnd counts a removed instance in the record of each of its deviations. involved has these deviations, and may be nil.
func (b Counters) CountEnd(namespace, spec string, involved *statev1.Involvements, how Ending) {
	for _, in := range involved.GetList() {
		r := b.edit(Key{namespace, spec, in.Deviation})
		switch how {
		case Pruned:
			r.Pruned++
		case Deleted:
			r.Deleted++
		case Erased:
			r.Erased++
		}
	}
}
