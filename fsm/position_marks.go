package fsm

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"

	"github.com/spexio/spex/fsm/requests"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxSourceMarks bounds the marks of a shard; see sourceMark.
	MaxSourceMarks = 16_384
	// markGroups is the number of groups into which identifiers fall. With so few, a group gives no erased identifier away.
	markGroups = 4096
)

// sourceMark stands for global positions that no identifier keeps any longer: it has the highest. It is immutable.
//
// The mark of group 0 counts for all identifiers. It takes the positions of tombstones that have expired: whatever the source
// has before them was read long ago. Positions that must go sooner, as those of an erased instance, would hide records that
// are still on their way. They go into the mark of the identifier's group.
//
// Each specification has its own marks, so that a caller cannot hide the records of one that it has no role for. A mark
// without a specification counts for all. Only a caller with a role for all can leave one.
type sourceMark struct {
	namespace string
	group     uint32
	position
}

func (m *sourceMark) less(o *sourceMark) bool {
	return cmp.Or(cmp.Compare(m.namespace, o.namespace), cmp.Compare(m.source, o.source), cmp.Compare(m.group, o.group), cmp.Compare(m.spec, o.spec)) < 0
}

func (m *sourceMark) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Source{Source: &statev1.SourceRecord{
		Namespace: m.namespace, Group: m.group, Passed: m.position.record(),
	}}}
}

func groupOf(key Key) uint32 {
	return 1 + uint32(requests.HashOf(requests.Observe, key.ID)%markGroups)
}

// sourceMarks has the marks of a shard.
type sourceMarks struct {
	tree *btree.BTreeG[*sourceMark]
	// limit is MaxSourceMarks, except in tests.
	limit int
}

func newSourceMarks() sourceMarks { return sourceMarks{newTree((*sourceMark).less), MaxSourceMarks} }

// cover reports whether the mark of a group covers a position. For one without a specification, the marks of all count.
func (ms *sourceMarks) cover(namespace string, group uint32, p position) (covered bool) {
	if ms.tree.Len() == 0 {
		return false
	}
	ms.tree.Ascend(&sourceMark{namespace: namespace, group: group, position: position{stream: stream{source: p.source}}}, func(m *sourceMark) bool {
		counts := m.namespace == namespace && m.source == p.source && m.group == group
		covered = counts && (m.spec == p.spec || m.spec == "" || p.spec == "") && m.covers(p)
		return counts && !covered
	})
	return covered
}

// keep passes the global ones among the positions of an identifier into the marks of a group.
func (ms *sourceMarks) keep(key Key, group uint32, list []position) {
	for _, p := range list {
		if p.global {
			ms.add(sourceMark{namespace: key.Namespace, group: group, position: p})
		}
	}
}

func (ms *sourceMarks) restore(r *statev1.SourceRecord) {
	ms.add(sourceMark{namespace: r.GetNamespace(), group: r.GetGroup(), position: restorePosition(r.GetPassed())})
}

func (ms *sourceMarks) add(m sourceMark) {
	if ms.raise(m); ms.tree.Len() > ms.limit {
		ms.makeRoom()
	}
}

func (ms *sourceMarks) raise(m sourceMark) {
	if old, ok := ms.tree.Get(&m); ok {
		if m.time = max(m.time, old.time); old.covers(m.position) {
			m.major, m.minor = old.major, old.minor
		}
	}
	ms.tree.Set(&m)
}

// makeRoom removes a tenth of the marks, the oldest first. Those of groups pass into the mark for all, which loses nothing.
// Only if that is not enough, the shard forgets sources.
func (ms *sourceMarks) makeRoom() {
	for _, ofGroups := range [...]bool{true, false} {
		all := ms.tree.Items()
		slices.SortStableFunc(all, func(a, b *sourceMark) int { return cmp.Compare(a.time, b.time) })
		for _, m := range all {
			if ms.tree.Len() <= ms.limit*9/10 {
				return
			}
			if ofGroups != (m.group != 0) {
				continue
			}
			if ms.tree.Delete(m); ofGroups {
				ms.raise(sourceMark{namespace: m.namespace, position: m.position})
			}
		}
	}
}
