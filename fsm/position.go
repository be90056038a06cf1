package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Sources are read twice: after a crash, from a backup, or by mistake. So an identifier keeps the last position of each
// source, and drops what is not after it. Identifiers are forgotten in the end. Their global positions then pass into marks,
// which count for the identifiers that have no position of their own.

// MaxSources bounds the sources of which an identifier keeps positions.
const MaxSources = 32

// stream stands for the records of a source that are about a specification. spec is empty if that is unknown.
type stream struct{ source, spec string }

// position is the last position of a source, and the time when it was read.
type position struct {
	stream
	major, minor uint64
	time         int64
	global       bool
	// eventTime and read are those of statev1.PositionRecord. read is immutable.
	eventTime int64
	read      *statev1.ReadRecord
}

func positionOf(p *typesv1.Position, spec string, time int64) position {
	return position{stream: stream{p.GetSource(), spec}, major: p.GetMajor(), minor: p.GetMinor(), global: p.GetGlobal(), time: time}
}

func (p position) proto() *typesv1.Position {
	return &typesv1.Position{Source: p.source, Major: p.major, Minor: p.minor, Global: p.global}
}

func (p position) record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.proto(), Time: p.time, Spec: p.spec, EventTime: p.eventTime, Read: p.read}
}

func restorePosition(r *statev1.PositionRecord) position {
	p := positionOf(r.GetPosition(), r.GetSpec(), r.GetTime())
	p.eventTime, p.read = r.GetEventTime(), r.GetRead()
	return p
}

// covers reports whether o is not after p.
func (p position) covers(o position) bool {
	return o.major < p.major || o.major == p.major && o.minor <= p.minor
}

// positions has the positions of an identifier, the one that moved last at the end. It is nil if there are none.
// A single position changes in place.
type positions struct{ list []position }

func (ps *positions) all() []position {
	if ps == nil {
		return nil
	}
	return ps.list
}

// clone returns positions for a reader that keeps them beyond the lock.
func (ps *positions) clone() *positions {
	if ps == nil {
		return nil
	}
	return &positions{slices.Clone(ps.list)}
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

// of returns the position of a source, if there is one.
func (ps *positions) of(source string) (p position, known bool) {
	if i := ps.index(source); i >= 0 {
		return ps.list[i], true
	}
	return position{}, false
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

// PositionTimes returns when each of the Positions was read.
func (v *InstanceView) PositionTimes() (list []time.Time) {
	for _, p := range v.positions.all() {
		list = append(list, time.Unix(0, p.time))
	}
	return list
}

// provesNew reports whether a position that was not read shows that its request is new, however old its id is.
func provesNew(rec *record, p *typesv1.Position) bool {
	return p.GetGlobal() || p != nil && rec != nil && rec.positions.index(p.GetSource()) >= 0
}

// readness is whether a position was read.
type readness uint8

const (
	unread readness = iota
	wasRead
	// maybeErased: it was read for an identifier that no longer has it, which may be another one.
	maybeErased
)

// hasRead reports whether a position of an observation was read, and returns the last position that tells. p and rec may be nil.
func (s *Shard) hasRead(key Key, rec *record, o *statev1.Observation, p *typesv1.Position) (last position, read readness) {
	if p == nil {
		return last, unread
	}
	at := positionOf(p, o.GetSpec(), 0)
	if rec != nil {
		if own, known := rec.positions.of(at.source); known && own.covers(at) {
			return own, wasRead
		} else if known {
			return own, unread
		}
		if rec.live != nil {
			at.spec = cmp.Or(at.spec, rec.spec.Name)
		}
	}
	if !at.global {
		return last, unread
	}
	if m := s.marks.find(key.Namespace, 0, at); m != nil && !readsAnew(rec, o.GetReading()) {
		return m.position, wasRead
	}
	if s.machine.level >= feature.ReadAgain && readsFromBeginning(rec, o.GetReading()) {
		return last, unread
	}
	if s.marks.find(key.Namespace, groupOf(key), at) != nil || s.marks.find(key.Namespace, anyGroup, at) != nil {
		return last, maybeErased
	}
	return last, unread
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

// movePosition notes that the position of a step was read. roomForSource must have accepted it.
func (s *Shard) movePosition(key Key, rec *record, c *statev1.Step, did sighted) {
	s.change(key, rec, func(rec *record) {
		o := c.GetObservation()
		old, next := rec.positions.all(), positionOf(placeOf(o), cmp.Or(o.GetSpec(), rec.spec.Name), s.machine.now)
		next.inherit(rec.positions, c, did)
		if limits := c.GetSpecs(); next.spec == "" && len(limits) > 0 {
			next.spec = limits[0]
		}
		i := rec.positions.index(next.source)
		if i < 0 && len(old) >= MaxSources {
			i = s.spareSource(rec.positions)
		}
		if i >= 0 {
			if old[i].stream != next.stream { // the mark of next will not stand for it
				s.marks.keep(key, groupOf(key), old[i:i+1], s.machine.level)
			}
			if len(old) == 1 { // the usual case needs no new memory
				old[0] = next
				return
			}
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.positions = positionsOf(old, next)
	})
}

func (ps *positions) records() (list []*statev1.PositionRecord) {
	for _, p := range ps.all() {
		list = append(list, p.record())
	}
	return list
}

func restorePositions(list []*statev1.PositionRecord) (ps *positions) {
	for _, r := range list {
		ps = positionsOf(ps.all(), restorePosition(r))
	}
	return ps
}

// Flags of a packed position.
const (
	packedGlobal = 1 << iota
	packedRead
)

// packObserved packs the positions of a record, and whether its instance was adopted. Times count from since.
func packObserved(b []byte, r *record, since int64) []byte {
	b = binary.AppendUvarint(b, uint64(len(r.positions.all()))<<1|flagIf(r.live != nil && r.live.adopted, 1))
	for _, at := range r.positions.all() {
		b = packText(packText(append(b, byte(flagIf(at.global, packedGlobal)|flagIf(at.read != nil, packedRead))), at.source), at.spec)
		b = binary.AppendVarint(binary.AppendUvarint(binary.AppendUvarint(b, at.major), at.minor), at.time-since)
		if at.read != nil {
			b = packMessage(binary.AppendVarint(b, at.eventTime), at.read)
		}
	}
	return b
}

func unpackObserved(u *unpacker, r *record, since int64) {
	count := u.uvarint()
	if count&1 != 0 {
		wellFormed(r.live != nil)
		r.live.adopted = true
	}
	for range count >> 1 {
		flags := u.uvarint()
		// The names are copies, since the mark of a source may keep them for good.
		at := position{global: flags&packedGlobal != 0, stream: stream{strings.Clone(u.text()), strings.Clone(u.text())}}
		at.major, at.minor, at.time = u.uvarint(), u.uvarint(), since+u.varint()
		if flags&packedRead != 0 {
			at.eventTime, at.read = u.varint(), unpackMessage(u, &statev1.ReadRecord{})
		}
		r.positions = positionsOf(r.positions.all(), at)
	}
}

// lastChangeTime returns the time of the last step of a record, or of its deletion.
func lastChangeTime(r *record) int64 {
	if r.live != nil {
		return r.live.updatedAt()
	}
	return r.deletedAt
}
