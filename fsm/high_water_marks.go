package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxSourceMarks bounds the high-water marks of a shard. Each is the highest position in a source that was read for identifiers which
	// the shard has forgotten, so that their old records are not judged again.
	MaxSourceMarks = 16_384
	// identifierGroups is the number of groups into which identifiers are hashed. The high-water mark of an erased instance names only its
	// group. With so few groups, that does not reveal the erased identifier.
	identifierGroups = 4096
	// anyGroup is a special number of a group of identifiers. When a shard has too many high-water marks, those of single groups are merged
	// into this one, which counts for all identifiers.
	anyGroup = identifierGroups + 1
)

// highWaterMarks has the high-water marks of a shard. By them it recognises the records of a source that were read before, for identifiers
// that it has since forgotten or erased. Their number is bounded.
type highWaterMarks struct {
	tree sorted.Tree[*highWaterMark]
	// limit is the most high-water marks that the shard keeps: MaxSourceMarks, except in tests.
	limit int
}

func newHighWaterMarks() highWaterMarks {
	return highWaterMarks{machine.NewTree((*highWaterMark).less), MaxSourceMarks}
}

// highWaterMark is the highest of the global positions in one source that no identifier keeps any longer. A shard has at most one for each
// namespace, source, group of identifiers and specification. It is immutable: a higher position replaces it.
//
// Identifiers are hashed into groups from 1 on, and the mark of group 0 counts for all of them. It takes the positions of tombstones that
// have expired: whatever the source has before them was read long ago. Positions that must go sooner, as those of an erased instance, would
// hide records that are still on their way. They go into the mark of the identifier's own group. A record of the source that such a mark
// hides is counted as not checked.
//
// For example, the last record of an order lies at offset 900 of a file. Once its tombstone has expired, a record of any unknown order at
// offset 850 counts as read. Had the order been erased, that record would be dropped only if its identifier is in the same group.
//
// Each specification has its own marks, so that a caller cannot hide the records of a specification that it may not write. A mark without a
// specification counts for all. Only a caller that may write all specifications can cause such a mark.
type highWaterMark struct {
	namespace string
	// group says for which identifiers the mark counts: for those that hash to this number (groupOf), or for all if it is 0 or anyGroup.
	group uint32
	positions.SourcePosition
}

func (m *highWaterMark) less(o *highWaterMark) bool {
	return cmp.Or(cmp.Compare(m.namespace, o.namespace), cmp.Compare(m.Source, o.Source), cmp.Compare(m.group, o.group), cmp.Compare(m.Spec, o.Spec)) < 0
}

// record returns the high-water mark in the form in which a shard's snapshot stores it.
func (m *highWaterMark) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Source{Source: &statev1.SourceRecord{
		Namespace: m.namespace, Group: m.group, Passed: m.SourcePosition.Record(),
	}}}
}

// find returns a high-water mark of a group of identifiers that lies at or after the position p in the same source, or nil. If p has no
// specification, the marks of all specifications count.
func (ms *highWaterMarks) find(namespace string, group uint32, p positions.SourcePosition) *highWaterMark {
	if ms.tree.Len() == 0 {
		return nil
	}
	m, ok := ms.tree.From(&highWaterMark{
		namespace:      namespace,
		group:          group,
		SourcePosition: positions.SourcePosition{SourceSpecKey: positions.SourceSpecKey{Source: p.Source}},
	})
	for ; ok && m.namespace == namespace && m.Source == p.Source && m.group == group; m, ok = ms.tree.After(m) {
		if (m.Spec == p.Spec || m.Spec == "" || p.Spec == "") && m.Covers(p) {
			return m
		}
	}
	return nil
}

// absorb raises the high-water marks of a group of identifiers to the global positions in list, which the identifier key is about to lose.
// Of the details of how each position was read, the marks keep only which mapping has read it.
func (ms *highWaterMarks) absorb(key machine.Key, group uint32, list []positions.SourcePosition, level uint32) {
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

// restore adds a high-water mark that was stored in a shard's snapshot or in a backup.
func (ms *highWaterMarks) restore(r *statev1.SourceRecord, level uint32) {
	ms.add(highWaterMark{namespace: r.GetNamespace(), group: r.GetGroup(), SourcePosition: positions.Restore(r.GetPassed())}, level)
}

// add stores the high-water mark m, or raises the existing one to it. If the shard then has too many marks, it evicts the oldest.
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

// evictOldest removes high-water marks, the oldest first, until they fill only nine tenths of their limit. The marks of single groups of
// identifiers go first. They are merged into the group with the number forAll, which counts for all identifiers, so no position is lost.
// Only if that is not enough, the shard forgets how far some sources were read.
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

// groupOf returns the group into which an identifier is hashed, from 1 to identifierGroups. The high-water mark of an erased instance names
// this group in place of the identifier.
func groupOf(key machine.Key) uint32 {
	return 1 + uint32(requests.HashOf(requests.Observe, key.ID)%identifierGroups)
}

// When a source is read again, the old records of an erased instance must not bring it back. High-water marks of global positions hide most
// of them. From feature.ReadAgain on, two more kinds of marks cover the rest. They too name only the group into which the identifier is
// hashed. Each also has a time, which keeps it from hiding the records of newer instances in that group.
//
//   - A position that is not global, such as the version of a row, hides the records up to its number that happened by the mark's time.
//   - A mark for any source has only the time of the erasure. It stands for positions that were forgotten before the erasure, and for
//     copies of records in other files. It counts only in a re-ingest.

// anySource is the source name of a high-water mark that has no position, but only the time at which an instance was erased. In a re-ingest
// it hides that instance's older records in all sources. No real source has this name.
const anySource = ""

// addErased adds the high-water marks for an identifier that is being erased, apart from those of its global positions: one with the time
// of the erasure, and one for each local position. rec is nil if the shard has forgotten the identifier.
func (ms *highWaterMarks) addErased(key machine.Key, rec *judge.InstanceRecord, now int64, level uint32) {
	if level < feature.ReadAgain || rec != nil && rec.Positions == nil {
		return
	}
	m := highWaterMark{
		namespace:      key.Namespace,
		group:          groupOf(key),
		SourcePosition: positions.SourcePosition{SourceSpecKey: positions.SourceSpecKey{Source: anySource}, Time: now},
	}
	ms.add(m, level)
	if rec == nil {
		return
	}
	for _, p := range rec.Positions.All() {
		if !p.Global && p.Read != nil {
			latest := min(p.Time+rules.Skew, now) // the clock of the source may be ahead
			m.SourcePosition = positions.SourcePosition{SourceSpecKey: p.SourceSpecKey, Major: p.Major, Minor: p.Minor, Time: latest}
			ms.add(m, level)
		}
	}
}

// mayBeErased reports whether a step of spex ingest may be an old record of an erased instance, as far as the high-water marks tell.
func (ms *highWaterMarks) mayBeErased(key machine.Key, c *statev1.Step) bool {
	o := c.GetObservation()
	if ms.tree.Len() == 0 || o.GetReading() == nil || o.GetPosition() == nil {
		return false
	}
	at := positions.OfObservation(o, o.GetSpec(), 0)
	happenedBy := func(m *highWaterMark) bool { return c.GetEventTime() != 0 && c.GetEventTime() <= m.Time }
	for _, group := range [...]uint32{groupOf(key), anyGroup} {
		if m := ms.find(key.Namespace, group, at); m != nil && (at.Global || happenedBy(m)) {
			return true
		}
		if o.GetReading().GetAgain() == 0 {
			continue
		}
		erasure := ms.find(key.Namespace, group, positions.SourcePosition{SourceSpecKey: positions.SourceSpecKey{Source: anySource}})
		readLongAgo := at.Global && ms.find(key.Namespace, 0, at) != nil
		if erasure != nil && (readLongAgo || happenedBy(erasure)) {
			return true
		}
	}
	return false
}

// hidesRecord reports whether the step c must be dropped, since it may come from an old source record of an erased instance. That is so if
// a high-water mark covers it, and its identifier has had no instance, or has one that was adopted after the step. rec may be nil.
func (ms *highWaterMarks) hidesRecord(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, level uint32) bool {
	if level < feature.ReadAgain || ms.tree.Len() == 0 {
		return false
	}
	unknown := rec == nil || rec.Incarnation == 0 || wasAdoptedAfter(rec, c)
	return unknown && ms.mayBeErased(key, c)
}

// wasAdoptedAfter reports whether the live instance in r was adopted after the step c happened, as when it comes back after an erasure.
func wasAdoptedAfter(r *judge.InstanceRecord, c *statev1.Step) bool {
	in := r.Live
	if in == nil || !in.Adopted || !in.History.Has(1) {
		return false
	}
	return c.GetEventTime() != 0 && c.GetEventTime() < in.History.At(1).EventTime
}
