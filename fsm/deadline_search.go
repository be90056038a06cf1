package fsm

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/spexio/spex/internal/sys/bug"
)

// lookAgain is how soon a deadline that waits for a horizon is worth another search.
const lookAgain = int64(250 * time.Millisecond)

// indexedDeadline is a deadline of the instance whose last step is ref. at is the last instant at which the next step is still in time, or
// at which the instance is still too young to be pruned. The deadline has passed only after that instant.
type indexedDeadline struct {
	kind deadlineKind
	spec SpecKey
	// state is empty for ruleDeadline.
	state string
	at    int64
	ref   StepRef
}

func (d indexedDeadline) compare(o indexedDeadline) int {
	return cmp.Or(cmp.Compare(d.kind, o.kind), d.spec.Compare(o.spec), strings.Compare(d.state, o.state), cmp.Compare(d.at, o.at), d.ref.Compare(o.ref))
}

// deadlineSearch finds the deadlines that have passed, or else the next one. The shard acts only on deadlines that count (see
// Shard.counts). That depends on the specification, its model and the state, but not on the instance. So the search decides it once
// for each class, and a change of a model need not update any instance.
type deadlineSearch struct {
	judge   *judge
	records *recordCache
	now     int64
	horizon Horizon
	// before is the first kind that the search leaves out.
	before deadlineKind
	passed topList[indexedDeadline]
	// soonest is the earliest deadline that is still to come. It is exact only if none has passed.
	soonest int64
}

// run returns a bug as an error, which halts the replica. The timers call it, and a panic there would end the whole node.
func (d *deadlineSearch) run() (err error) {
	defer bug.Catch(&err, "the search for deadlines")
	defer catchMalformed(&err, "the index of deadlines")
	for _, c := range d.records.changed {
		if !d.matters(c.soonest) {
			continue
		}
		in, version := &c.summary, d.judge.spec(c.summary.spec)
		for kind := range d.before {
			from := in.at
			if kind == ruleDeadline {
				from = in.due
			}
			if at := d.judge.deadlineFrom(version, kind, from); in.flags.has(traitOfDeadline(kind)) && d.matters(at) && d.judge.deadlineCounts(version, kind, in.state) {
				d.add(indexedDeadline{kind, in.spec, in.state, at, StepRef{c.key, in.incarnation, in.seq}})
			}
		}
	}
	for kind := range d.before {
		for _, c := range d.records.buckets {
			if !c.flags.has(traitOfDeadline(kind)) || c.outlives(d.judge.specs) {
				continue
			}
			if err := d.readBucket(c, kind); err != nil {
				return err
			}
		}
	}
	return nil
}

// until returns the time before which the deadlines of a version have passed.
func (d *deadlineSearch) until(key SpecKey) int64 { return min(d.now, d.horizon.Of(key)) }

// matters reports whether a deadline at a time would change the result.
func (d *deadlineSearch) matters(at int64) bool {
	return at < d.now || at < d.soonest && len(d.passed.items) == 0
}

// deadlineFrom returns the deadline of an instance that has a time in the index of a kind.
func (j *judge) deadlineFrom(version *specVersionState, kind deadlineKind, indexed int64) int64 {
	switch {
	case kind == ruleDeadline || indexed == noDeadline:
		return indexed
	case kind == timeoutDeadline:
		return max(indexed, j.lastRestore.ended) + version.ageLimits.timeout
	}
	return max(indexed, j.lastRestore.ended) + version.ageLimits.prune
}

func (d *deadlineSearch) add(found indexedDeadline) {
	if found.at >= d.now {
		d.soonest = min(d.soonest, found.at)
		return
	}
	if found.at >= d.until(found.spec) { // nobody knows when its source will have come so far
		d.soonest = min(d.soonest, d.now+lookAgain)
		return
	}
	if found.kind == ruleDeadline {
		found.state = ""
	}
	d.passed.add(found)
}

func (d *deadlineSearch) readBucket(c *indexBucket, kind deadlineKind) error {
	version, floor, catchAll := d.judge.spec(c.spec), &c.floors[kind], c.flags.has(isCatchAll)
	index, earliest := c.index(updatedKind), indexedDeadline{kind: kind, spec: c.spec, state: c.state, at: d.judge.deadlineFrom(version, kind, floor.Load())}
	if kind == ruleDeadline {
		index.kind, earliest.state = dueKind, ""
	}
	if !d.matters(earliest.at) || !d.passed.wants(earliest) || !catchAll && !d.judge.deadlineCounts(version, kind, c.state) {
		return nil
	}
	first, found := int64(noDeadline), 0
	err := d.records.scanIndex(d.records.store, index, floor.Load(), noDeadline, false, func(in *indexEntry) bool {
		key, state := Key{c.spec.Namespace, in.id}, cmp.Or(in.state, c.state)
		if d.records.overrides(key) || catchAll && !d.judge.deadlineCounts(version, kind, state) {
			return true
		}
		at := d.judge.deadlineFrom(version, kind, in.at)
		d.add(indexedDeadline{kind, c.spec, state, at, StepRef{key, in.incarnation, in.seq}})
		first, found = min(first, in.at), found+1
		return at < d.until(c.spec) && found < d.passed.limit
	})
	if err == nil {
		floor.Store(first) // the next checkpoint lowers it for the records that were passed over as changed
	}
	return err
}

// rescanCatchAllBuckets makes searches look again at the deadlines in lumped classes that they have passed over, because these did not
// count.
func (rc *recordCache) rescanCatchAllBuckets() {
	for _, c := range rc.buckets {
		if c.flags.has(isCatchAll) {
			c.lowerFloors(math.MinInt64)
		}
	}
}
