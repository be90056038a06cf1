package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxSourceMarks bounds the marks of a shard; see highWaterMark.
	MaxSourceMarks = 16_384
	// identifierGroups is the number of groups into which identifiers fall. With so few, a group gives no erased identifier away.
	identifierGroups = 4096
	// anyGroup has the marks of groups for which there was no room. It counts for all identifiers.
	anyGroup = identifierGroups + 1
)

// highWaterMarks has the marks of a shard.
type highWaterMarks struct {
	tree sorted.Tree[*highWaterMark]
	// limit is MaxSourceMarks, except in tests.
	limit int
}

func newHighWaterMarks() highWaterMarks {
	return highWaterMarks{machine.NewTree((*highWaterMark).less), MaxSourceMarks}
}

// highWaterMark stands for global positions that no identifier keeps any longer: it has the highest. It is immutable.
//
// The mark of group 0 counts for all identifiers. It takes the positions of tombstones that have expired: whatever the source
// has before them was read long ago. Positions that must go sooner, as those of an erased instance, would hide records that
// are still on their way. They go into the mark of the identifier's group, and what that hides is counted.
//
// Each specification has its own marks, so that a caller cannot hide the records of one that it has no role for. A mark
// without a specification counts for all. Only a caller with a role for all can leave one.
type highWaterMark struct {
	namespace string
	group     uint32
	judge.SourcePosition
}

func (m *highWaterMark) less(o *highWaterMark) bool {
	return cmp.Or(cmp.Compare(m.namespace, o.namespace), cmp.Compare(m.Source, o.Source), cmp.Compare(m.group, o.group), cmp.Compare(m.Spec, o.Spec)) < 0
}

func (m *highWaterMark) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Source{Source: &statev1.SourceRecord{
		Namespace: m.namespace, Group: m.group, Passed: m.SourcePosition.Record(),
	}}}
}

// find returns the mark of a group that covers a position, or nil. For one without a specification, the marks of all count.
func (ms *highWaterMarks) find(namespace string, group uint32, p judge.SourcePosition) *highWaterMark {
	if ms.tree.Len() == 0 {
		return nil
	}
	m, ok := ms.tree.From(&highWaterMark{namespace: namespace, group: group, SourcePosition: judge.SourcePosition{SourceStream: judge.SourceStream{Source: p.Source}}})
	for ; ok && m.namespace == namespace && m.Source == p.Source && m.group == group; m, ok = ms.tree.After(m) {
		if (m.Spec == p.Spec || m.Spec == "" || p.Spec == "") && m.Covers(p) {
			return m
		}
	}
	return nil
}

// keep passes the global ones among the positions of an identifier into the marks of a group. Of how they were read, only the mapping stays.
func (ms *highWaterMarks) keep(key Key, group uint32, list []judge.SourcePosition, level uint32) {
	for _, p := range list {
		if !p.Global {
			continue
		}
		if p.EventTime = 0; p.Read != nil {
			p.Read = &statev1.ReadRecord{Mapping: p.Read.Mapping, OtherBelow: p.Read.OtherBelow}
		}
		ms.add(highWaterMark{namespace: key.Namespace, group: group, SourcePosition: p}, level)
	}
}

func (ms *highWaterMarks) restore(r *statev1.SourceRecord, level uint32) {
	ms.add(highWaterMark{namespace: r.GetNamespace(), group: r.GetGroup(), SourcePosition: restorePosition(r.GetPassed())}, level)
}

func (ms *highWaterMarks) add(m highWaterMark, level uint32) {
	if ms.raise(m); ms.tree.Len() > ms.limit {
		ms.evictOldest(uint32(judge.FlagIf(level >= feature.Readings, anyGroup)))
	}
}

func (ms *highWaterMarks) raise(m highWaterMark) {
	if old, ok := ms.tree.Get(&m); ok {
		lower := old.SourcePosition
		if old.Covers(m.SourcePosition) {
			m.SourcePosition, lower = old.SourcePosition, m.SourcePosition
		}
		m.Time = max(m.Time, lower.Time)
		below := lower.Read.GetOtherBelow()
		if mapping := lower.Read.GetMapping(); mapping != 0 && mapping != m.Read.GetMapping() {
			below = lower.Major + 1
		}
		if below > m.Read.GetOtherBelow() {
			m.EditRead(func(read *statev1.ReadRecord) { read.OtherBelow = below })
		}
	}
	ms.tree.Set(&m)
}

// evictOldest removes a tenth of the marks, the oldest first. Those of groups pass into a mark for all, which loses nothing.
// Only if that is not enough, the shard forgets sources.
func (ms *highWaterMarks) evictOldest(forAll uint32) {
	for _, ofGroups := range [...]bool{true, false} {
		all := ms.tree.Items()
		slices.SortStableFunc(all, func(a, b *highWaterMark) int { return cmp.Compare(a.Time, b.Time) })
		for _, m := range all {
			if ms.tree.Len() <= ms.limit*9/10 {
				return
			}
			if ofGroups != (m.group != 0 && m.group != anyGroup) {
				continue
			}
			if ms.tree.Delete(m); ofGroups {
				ms.raise(highWaterMark{namespace: m.namespace, group: forAll, SourcePosition: m.SourcePosition})
			}
		}
	}
}

func groupOf(key Key) uint32 {
	return 1 + uint32(requests.HashOf(requests.Observe, key.ID)%identifierGroups)
}

// The marks of global positions keep most old records of an erased instance away. From feature.ReadAgain on, two more kinds of marks
// cover the rest. They too know only the group of the identifier. Their time keeps them from hiding the new instances of that group.
//
//   - A position that is not global, such as the version of a row, hides the records up to its number that happened until its time.
//   - A mark of anySource has only the time of the erasure. It stands for positions that were forgotten before the erasure, and for
//     copies of records in other files. It counts only in a run that reads again.

// anySource is the name of no source.
const anySource = ""

// keepErased adds the marks of both kinds for an identifier that is being erased. rec is nil if the shard has forgotten it.
func (ms *highWaterMarks) keepErased(key Key, rec *judge.InstanceRecord, now int64, level uint32) {
	if level < feature.ReadAgain || rec != nil && rec.Positions == nil {
		return
	}
	m := highWaterMark{namespace: key.Namespace, group: groupOf(key), SourcePosition: judge.SourcePosition{SourceStream: judge.SourceStream{Source: anySource}, Time: now}}
	ms.add(m, level)
	if rec == nil {
		return
	}
	for _, p := range rec.Positions.All() {
		if !p.Global && p.Read != nil {
			latest := min(p.Time+rules.Skew, now) // the clock of the source may be ahead
			m.SourcePosition = judge.SourcePosition{SourceStream: p.SourceStream, Major: p.Major, Minor: p.Minor, Time: latest}
			ms.add(m, level)
		}
	}
}

// mayBeErased reports whether a step of spex ingest may be an old record of an erased instance, for all that the marks know.
func (ms *highWaterMarks) mayBeErased(key Key, c *statev1.Step) bool {
	o := c.GetObservation()
	if ms.tree.Len() == 0 || o.GetReading() == nil || o.GetPosition() == nil {
		return false
	}
	at := positionOf(dedupePosition(o), o.GetSpec(), 0)
	happenedBy := func(m *highWaterMark) bool { return c.GetEventTime() != 0 && c.GetEventTime() <= m.Time }
	for _, group := range [...]uint32{groupOf(key), anyGroup} {
		if m := ms.find(key.Namespace, group, at); m != nil && (at.Global || happenedBy(m)) {
			return true
		}
		if o.GetReading().GetAgain() == 0 {
			continue
		}
		erasure := ms.find(key.Namespace, group, judge.SourcePosition{SourceStream: judge.SourceStream{Source: anySource}})
		readLongAgo := at.Global && ms.find(key.Namespace, 0, at) != nil
		if erasure != nil && (readLongAgo || happenedBy(erasure)) {
			return true
		}
	}
	return false
}

// hides is mayBeErased for a step from before all that the shard knows of its identifier. rec may be nil.
func (ms *highWaterMarks) hides(key Key, rec *judge.InstanceRecord, c *statev1.Step, level uint32) bool {
	if level < feature.ReadAgain || ms.tree.Len() == 0 {
		return false
	}
	unknown := rec == nil || rec.Incarnation == 0 || wasAdoptedAfter(rec, c)
	return unknown && ms.mayBeErased(key, c)
}

// wasAdoptedAfter reports whether the instance of a record was adopted after a step happened, as when it comes back after an erasure.
func wasAdoptedAfter(r *judge.InstanceRecord, c *statev1.Step) bool {
	in := r.Live
	if in == nil || !in.Adopted || !in.History.Has(1) {
		return false
	}
	return c.GetEventTime() != 0 && c.GetEventTime() < in.History.At(1).EventTime
}
