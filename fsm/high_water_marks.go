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
	// MaxSourceMarks bounds the high-water marks of a shard: the highest positions of sources that it keeps for forgotten identifiers.
	MaxSourceMarks = 16_384
	// identifierGroups is the number of groups into which identifiers are hashed. With so few, a group gives no erased identifier away.
	identifierGroups = 4096
	// anyGroup is the group into which the high-water marks of other groups are merged when the shard has too many. It counts for all
	// identifiers.
	anyGroup = identifierGroups + 1
)

// highWaterMarks has the high-water marks of a shard, by which it recognises old records of the identifiers that it has forgotten or
// erased. It keeps at most limit marks.
type highWaterMarks struct {
	tree sorted.Tree[*highWaterMark]
	// limit is MaxSourceMarks, except in tests.
	limit int
}

func newHighWaterMarks() highWaterMarks {
	return highWaterMarks{machine.NewTree((*highWaterMark).less), MaxSourceMarks}
}

// highWaterMark is the highest of the global positions in one source that no identifier keeps any longer. A shard has at most one for each
// namespace, source, group of identifiers and specification. It is immutable: a higher position replaces it.
//
// The mark of group 0 counts for all identifiers. It takes the positions of tombstones that have expired: whatever the source has before
// them was read long ago. Positions that must go sooner, as those of an erased instance, would hide records that are still on their way.
// They go into the mark of the identifier's group, and a record which that hides is counted as not checked.
//
// For example, the last record of an order lies at offset 900 of a file. Once its tombstone has expired, a record of any unknown order at
// offset 850 counts as read. Had the order been erased, that record would be dropped only if its identifier is in the same group.
//
// Each specification has its own marks, so that a caller cannot hide the records of one that it has no role for. A mark without a
// specification counts for all. Only a caller with a role for all can leave one.
type highWaterMark struct {
	namespace string
	// group is 0, anyGroup, or a result of groupOf.
	group uint32
	judge.SourcePosition
}

func (m *highWaterMark) less(o *highWaterMark) bool {
	return cmp.Or(cmp.Compare(m.namespace, o.namespace), cmp.Compare(m.Source, o.Source), cmp.Compare(m.group, o.group), cmp.Compare(m.Spec, o.Spec)) < 0
}

// record returns the high-water mark as a record of a snapshot.
func (m *highWaterMark) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Source{Source: &statev1.SourceRecord{
		Namespace: m.namespace, Group: m.group, Passed: m.SourcePosition.Record(),
	}}}
}

// find returns the high-water mark of a group that is at or after the position p, or nil. If p has no specification, the marks of all
// specifications count.
func (ms *highWaterMarks) find(namespace string, group uint32, p judge.SourcePosition) *highWaterMark {
	if ms.tree.Len() == 0 {
		return nil
	}
	m, ok := ms.tree.From(&highWaterMark{namespace: namespace, group: group, SourcePosition: judge.SourcePosition{SourceSpecKey: judge.SourceSpecKey{Source: p.Source}}})
	for ; ok && m.namespace == namespace && m.Source == p.Source && m.group == group; m, ok = ms.tree.After(m) {
		if (m.Spec == p.Spec || m.Spec == "" || p.Spec == "") && m.Covers(p) {
			return m
		}
	}
	return nil
}

// absorb raises the high-water marks of a group to the global positions in list, which an identifier is about to lose. Of how they were
// read, only the mapping is kept.
func (ms *highWaterMarks) absorb(key Key, group uint32, list []judge.SourcePosition, level uint32) {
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

// restore adds a high-water mark from a snapshot or a backup.
func (ms *highWaterMarks) restore(r *statev1.SourceRecord, level uint32) {
	ms.add(highWaterMark{namespace: r.GetNamespace(), group: r.GetGroup(), SourcePosition: restorePosition(r.GetPassed())}, level)
}

// add raises a high-water mark to m, and evicts old marks if there are too many then.
func (ms *highWaterMarks) add(m highWaterMark, level uint32) {
	if ms.raise(m); ms.tree.Len() > ms.limit {
		ms.evictOldest(uint32(judge.FlagIf(level >= feature.Readings, anyGroup)))
	}
}

// raise stores m, merged with the high-water mark that it replaces, if any. The result has the higher position and the later time, and
// remembers below which position another mapping has read the source.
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

// evictOldest removes high-water marks, the oldest first, until nine tenths of the limit are left. The marks of single groups go first, and
// pass into the group forAll, which counts for all identifiers and so loses nothing. Only if that is not enough, the shard forgets sources.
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

// groupOf returns the group into which an identifier is hashed, from 1 to identifierGroups.
func groupOf(key Key) uint32 {
	return 1 + uint32(requests.HashOf(requests.Observe, key.ID)%identifierGroups)
}

// High-water marks of global positions keep most old records of an erased instance away. From feature.ReadAgain on, two more kinds of marks
// cover the rest. They too know only the group of the identifier. Their time keeps them from hiding the new instances of that group.
//
//   - A position that is not global, such as the version of a row, hides the records up to its number that happened until its time.
//   - A mark of anySource has only the time of the erasure. It stands for positions that were forgotten before the erasure, and for
//     copies of records in other files. It counts only in a re-ingest.

// anySource is the source of a high-water mark that has only the time of an erasure. No real source has this name.
const anySource = ""

// addErased adds the high-water marks for an identifier that is being erased, apart from those of its global positions: one with the time
// of the erasure, and one for each local position. rec is nil if the shard has forgotten the identifier.
func (ms *highWaterMarks) addErased(key Key, rec *judge.InstanceRecord, now int64, level uint32) {
	if level < feature.ReadAgain || rec != nil && rec.Positions == nil {
		return
	}
	m := highWaterMark{namespace: key.Namespace, group: groupOf(key), SourcePosition: judge.SourcePosition{SourceSpecKey: judge.SourceSpecKey{Source: anySource}, Time: now}}
	ms.add(m, level)
	if rec == nil {
		return
	}
	for _, p := range rec.Positions.All() {
		if !p.Global && p.Read != nil {
			latest := min(p.Time+rules.Skew, now) // the clock of the source may be ahead
			m.SourcePosition = judge.SourcePosition{SourceSpecKey: p.SourceSpecKey, Major: p.Major, Minor: p.Minor, Time: latest}
			ms.add(m, level)
		}
	}
}

// mayBeErased reports whether a step of spex ingest may be an old record of an erased instance, as far as the high-water marks tell.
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
		erasure := ms.find(key.Namespace, group, judge.SourcePosition{SourceSpecKey: judge.SourceSpecKey{Source: anySource}})
		readLongAgo := at.Global && ms.find(key.Namespace, 0, at) != nil
		if erasure != nil && (readLongAgo || happenedBy(erasure)) {
			return true
		}
	}
	return false
}

// hidesRecord reports whether a step must be dropped as a possible old record of an erased instance. That needs a high-water mark that
// covers it, and an identifier that has had no instance, or was adopted after the step. rec may be nil.
func (ms *highWaterMarks) hidesRecord(key Key, rec *judge.InstanceRecord, c *statev1.Step, level uint32) bool {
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
