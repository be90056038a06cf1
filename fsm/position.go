package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tidwall/btree"

	"github.com/spexio/spex/fsm/requests"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Sources are read twice: after a crash, from a backup, or by mistake. So an identifier keeps the last position of each
// source, and drops what is not after it. Identifiers are forgotten in the end. Their global positions then pass into marks,
// which count for the identifiers that have no position of their own.

const (
	// MaxSources bounds the sources of which an identifier keeps positions.
	MaxSources = 32
	// MaxSourceMarks bounds the marks of a shard.
	MaxSourceMarks = 16_384
	// markGroups is the number of groups into which identifiers fall. With so few, a group gives no erased identifier away.
	markGroups = 4096
)

// position is the last position of a source, and the time when it was read.
type position struct {
	source       string
	major, minor uint64
	time         int64
	global       bool
}

func positionOf(p *typesv1.Position, time int64) position {
	return position{source: p.GetSource(), major: p.GetMajor(), minor: p.GetMinor(), global: p.GetGlobal(), time: time}
}

func (p position) proto() *typesv1.Position {
	return &typesv1.Position{Source: p.source, Major: p.major, Minor: p.minor, Global: p.global}
}

func (p position) record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.proto(), Time: p.time}
}

// covers reports whether o is not after p.
func (p position) covers(o position) bool {
	return o.major < p.major || o.major == p.major && o.minor <= p.minor
}

// positions has the positions of an identifier, the one that moved last at the end. It is immutable, and nil if there are none.
type positions struct{ list []position }

func (ps *positions) all() []position {
	if ps == nil {
		return nil
	}
	return ps.list
}

// positionsOf copies a list. Most identifiers have one source, and need one allocation.
func positionsOf(older []position, last position) *positions {
	if len(older) > 0 {
		return &positions{append(slices.Clip(older), last)}
	}
	one := &struct {
		positions
		room [1]position
	}{room: [1]position{last}}
	one.list = one.room[:]
	return &one.positions
}

func (ps *positions) index(source string) int {
	return slices.IndexFunc(ps.all(), func(p position) bool { return p.source == source })
}

// anyLocal reports whether a position is not global, so that no mark can stand for it.
func (ps *positions) anyLocal() bool {
	return slices.ContainsFunc(ps.all(), func(p position) bool { return !p.global })
}

// Positions returns the last position of each source, the newest at the end.
func (v *InstanceView) Positions() (list []*typesv1.Position) {
	for _, p := range v.positions.all() {
		list = append(list, p.proto())
	}
	return list
}

// provesNew reports whether a position that was not read shows that its request is new, however old its id is.
func provesNew(rec *record, p *typesv1.Position) bool {
	return p.GetGlobal() || p != nil && rec != nil && rec.positions.index(p.GetSource()) >= 0
}

// hasRead reports whether a position, which may be nil, was read before. rec may be nil. spec is that of the request.
func (s *Shard) hasRead(key Key, rec *record, spec string, p *typesv1.Position) bool {
	if p == nil {
		return false
	}
	at := positionOf(p, 0)
	if rec != nil {
		if i := rec.positions.index(at.source); i >= 0 {
			return rec.positions.list[i].covers(at)
		}
		if rec.live != nil {
			spec = rec.spec.Name
		}
	}
	return at.global && s.marks.cover(key, spec, at)
}

// spareSource returns the index of the oldest position that an identifier can do without, -1 if there is none.
func (s *Shard) spareSource(ps *positions) int {
	return slices.IndexFunc(ps.list, func(p position) bool { return p.global || s.tooOld(expiry{at: p.time}) })
}

// roomForSource refuses a position for which its identifier has no room.
func (s *Shard) roomForSource(rec *record, p *typesv1.Position) *Error {
	if p == nil || rec == nil || len(rec.positions.all()) < MaxSources || rec.positions.index(p.GetSource()) >= 0 || s.spareSource(rec.positions) >= 0 {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
		"position.source %q is one too many: the instance %q has had %d sources within the request window. Give a source the same name each time it is read", p.GetSource(), rec.key.ID, MaxSources)
}

// movePosition notes that a position was read. roomForSource must have accepted it.
func (s *Shard) movePosition(key Key, p *typesv1.Position) {
	s.change(key, s.record(key), func(rec *record) {
		old, next := rec.positions.all(), positionOf(p, s.now)
		i := rec.positions.index(next.source)
		if i < 0 && len(old) >= MaxSources {
			i = s.spareSource(rec.positions)
			s.marks.keep(key, rec.spec.Name, groupOf(key), old[i:i+1])
		}
		if i >= 0 {
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.positions = positionsOf(old, next)
	})
}

// sourceMark stands for global positions that no identifier keeps any longer: it has the highest. It is immutable.
//
// The mark of group 0 counts for all identifiers. It takes the positions of tombstones that have expired: whatever the source
// has before them was read long ago. Positions that must go sooner, as those of an erased instance, would hide records that
// are still on their way. They go into the mark of the identifier's group.
//
// Each specification has its own marks, so that a caller cannot hide the records of one that it has no role for.
type sourceMark struct {
	namespace, spec string
	group           uint32
	position
}

func (m *sourceMark) less(o *sourceMark) bool {
	return cmp.Or(cmp.Compare(m.namespace, o.namespace), cmp.Compare(m.source, o.source), cmp.Compare(m.group, o.group), cmp.Compare(m.spec, o.spec)) < 0
}

func (m *sourceMark) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Source{Source: &statev1.SourceRecord{
		Namespace: m.namespace, Source: m.source, Spec: m.spec, Group: m.group, Passed: m.position.record(),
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

// cover reports whether a mark for an identifier covers a position. Without a spec, the marks of all specifications count.
func (ms *sourceMarks) cover(key Key, spec string, p position) (covered bool) {
	if ms.tree.Len() == 0 {
		return false
	}
	for _, group := range [...]uint32{0, groupOf(key)} {
		ms.tree.Ascend(&sourceMark{namespace: key.Namespace, spec: spec, group: group, position: p}, func(m *sourceMark) bool {
			counts := m.namespace == key.Namespace && m.source == p.source && m.group == group && (spec == "" || m.spec == spec)
			covered = covered || counts && m.covers(p)
			return counts && !covered
		})
	}
	return covered
}

// keep passes the global ones among the positions of an identifier into the marks of a group.
func (ms *sourceMarks) keep(key Key, spec string, group uint32, list []position) {
	for _, p := range list {
		if p.global {
			ms.add(sourceMark{namespace: key.Namespace, spec: spec, group: group, position: p})
		}
	}
}

func (ms *sourceMarks) restore(r *statev1.SourceRecord) {
	m := sourceMark{namespace: r.GetNamespace(), spec: r.GetSpec(), group: r.GetGroup(), position: positionOf(r.GetPassed().GetPosition(), r.GetPassed().GetTime())}
	m.source = r.GetSource()
	ms.add(m)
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
				ms.raise(sourceMark{namespace: m.namespace, spec: m.spec, position: m.position})
			}
		}
	}
}

func (ps *positions) records() (list []*statev1.PositionRecord) {
	for _, p := range ps.all() {
		list = append(list, p.record())
	}
	return list
}

func restorePositions(list []*statev1.PositionRecord) (ps *positions) {
	for _, r := range list {
		ps = positionsOf(ps.all(), positionOf(r.GetPosition(), r.GetTime()))
	}
	return ps
}

// packObserved packs the positions of a record, and whether its instance was adopted. Times count from since.
func (p *packer) packObserved(b []byte, r *record, since int64) []byte {
	b = binary.AppendUvarint(b, uint64(len(r.positions.all()))<<1|flagIf(r.live != nil && r.live.adopted, 1))
	for _, at := range r.positions.all() {
		if n, ok := p.sources.number(&at.source, maxNumbered); ok {
			b = binary.AppendUvarint(b, (n+1)<<1|flagIf(at.global, 1))
		} else {
			b = packText(append(b, byte(flagIf(at.global, 1))), at.source)
		}
		b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, at.major), at.minor), at.time-since)
	}
	return b
}

func (p *packer) unpackObserved(u *unpacker, r *record, since int64) {
	count := u.uvarint()
	if count&1 != 0 {
		r.live.adopted = true
	}
	for range count >> 1 {
		n := u.uvarint()
		at := position{global: n&1 != 0}
		if n >>= 1; n > 0 {
			at.source = *p.sources.values[n-1]
		} else {
			at.source = u.text()
		}
		at.major, at.minor, at.time = u.uvarint(), u.uvarint(), since+u.varint()
		r.positions = positionsOf(r.positions.all(), at)
	}
}

// lastChange returns the time of the last step of a record, or of its deletion.
func (r *record) lastChange() int64 {
	if r.live != nil {
		return r.live.updatedAt()
	}
	return r.deletedAt
}
