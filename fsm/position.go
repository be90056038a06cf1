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

// sourceStream stands for the records of a source that are about a specification. spec is empty if that is unknown.
type sourceStream struct{ source, spec string }

// sourcePosition is the last position of a source, and the time when it was read.
type sourcePosition struct {
	sourceStream
	major, minor uint64
	time         int64
	global       bool
	// eventTime and read are those of statev1.PositionRecord. read is immutable.
	eventTime int64
	read      *statev1.ReadRecord
}

func positionOf(p *typesv1.Position, spec string, time int64) sourcePosition {
	return sourcePosition{sourceStream: sourceStream{p.GetSource(), spec}, major: p.GetMajor(), minor: p.GetMinor(), global: p.GetGlobal(), time: time}
}

func (p sourcePosition) proto() *typesv1.Position {
	return &typesv1.Position{Source: p.source, Major: p.major, Minor: p.minor, Global: p.global}
}

func (p sourcePosition) record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.proto(), Time: p.time, Spec: p.spec, EventTime: p.eventTime, Read: p.read}
}

func restorePosition(r *statev1.PositionRecord) sourcePosition {
	p := positionOf(r.GetPosition(), r.GetSpec(), r.GetTime())
	p.eventTime, p.read = r.GetEventTime(), r.GetRead()
	return p
}

// covers reports whether o is not after p.
func (p sourcePosition) covers(o sourcePosition) bool {
	return o.major < p.major || o.major == p.major && o.minor <= p.minor
}

// sourcePositions has the positions of an identifier, the one that moved last at the end. It is nil if there are none.
// A single position changes in place.
type sourcePositions struct{ list []sourcePosition }

func (ps *sourcePositions) all() []sourcePosition {
	if ps == nil {
		return nil
	}
	return ps.list
}

// clone returns positions for a reader that keeps them beyond the lock.
func (ps *sourcePositions) clone() *sourcePositions {
	if ps == nil {
		return nil
	}
	return &sourcePositions{slices.Clone(ps.list)}
}

// appendPosition copies a list. Most identifiers have one source, and need one allocation.
func appendPosition(older []sourcePosition, last sourcePosition) *sourcePositions {
	if len(older) > 0 {
		return &sourcePositions{append(slices.Clip(older), last)}
	}
	one := &struct {
		sourcePositions
		room [1]sourcePosition
	}{room: [1]sourcePosition{last}}
	one.list = one.room[:]
	return &one.sourcePositions
}

func (ps *sourcePositions) index(source string) int {
	return slices.IndexFunc(ps.all(), func(p sourcePosition) bool { return p.source == source })
}

// of returns the position of a source, if there is one.
func (ps *sourcePositions) of(source string) (p sourcePosition, known bool) {
	if i := ps.index(source); i >= 0 {
		return ps.list[i], true
	}
	return sourcePosition{}, false
}

// anyLocal reports whether a position is not global, so that no mark can stand for it.
func (ps *sourcePositions) anyLocal() bool {
	return slices.ContainsFunc(ps.all(), func(p sourcePosition) bool { return !p.global })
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

// positionProvesNew reports whether a position that was not read shows that its request is new, however old its id is.
func positionProvesNew(rec *instanceRecord, p *typesv1.Position) bool {
	return p.GetGlobal() || p != nil && rec != nil && rec.positions.index(p.GetSource()) >= 0
}

// positionStatus is whether a position was read.
type positionStatus uint8

const (
	positionUnread positionStatus = iota
	positionRead
	// positionMaybeErased: it was read for an identifier that no longer has it, which may be another one.
	positionMaybeErased
)

// hasRead reports whether a position of an observation was read, and returns the last position that tells. p and rec may be nil.
func (s *Shard) hasRead(key Key, rec *instanceRecord, o *statev1.Observation, p *typesv1.Position) (last sourcePosition, read positionStatus) {
	if p == nil {
		return last, positionUnread
	}
	at := positionOf(p, o.GetSpec(), 0)
	if rec != nil {
		if own, known := rec.positions.of(at.source); known && own.covers(at) {
			return own, positionRead
		} else if known {
			return own, positionUnread
		}
		if rec.live != nil {
			at.spec = cmp.Or(at.spec, rec.spec.Name)
		}
	}
	if !at.global {
		return last, positionUnread
	}
	if m := s.highWaterMarks.find(key.Namespace, 0, at); m != nil && !isReingestedAnew(rec, o.GetReading()) {
		return m.sourcePosition, positionRead
	}
	if s.machine.level >= feature.ReadAgain && isReingestedFromBeginning(rec, o.GetReading()) {
		return last, positionUnread
	}
	if s.highWaterMarks.find(key.Namespace, groupOf(key), at) != nil || s.highWaterMarks.find(key.Namespace, anyGroup, at) != nil {
		return last, positionMaybeErased
	}
	return last, positionUnread
}

// spareSource returns the index of the oldest position that an identifier can do without, -1 if there is none.
func (s *Shard) spareSource(ps *sourcePositions) int {
	return slices.IndexFunc(ps.list, func(p sourcePosition) bool { return p.global || s.tooOld(tombstoneExpiry{at: p.time}) })
}

// checkSourceLimit refuses a position for which its identifier has no room.
func (s *Shard) checkSourceLimit(rec *instanceRecord, p *typesv1.Position) *Error {
	if p == nil || rec == nil || len(rec.positions.all()) < MaxSources || rec.positions.index(p.GetSource()) >= 0 || s.spareSource(rec.positions) >= 0 {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
		"position.source %q is one too many: the instance %q has had %d sources within the request window. Give a source the same name each time it is read", p.GetSource(), rec.key.ID, MaxSources)
}

// movePosition notes that the position of a step was read. checkSourceLimit must have accepted it.
func (s *Shard) movePosition(key Key, rec *instanceRecord, c *statev1.Step, did positionOutcome) {
	s.editRecord(key, rec, func(rec *instanceRecord) {
		o := c.GetObservation()
		old, next := rec.positions.all(), positionOf(dedupePosition(o), cmp.Or(o.GetSpec(), rec.spec.Name), s.machine.now)
		next.inherit(rec.positions, c, did)
		if limits := c.GetSpecs(); next.spec == "" && len(limits) > 0 {
			next.spec = limits[0]
		}
		i := rec.positions.index(next.source)
		if i < 0 && len(old) >= MaxSources {
			i = s.spareSource(rec.positions)
		}
		if i >= 0 {
			if old[i].sourceStream != next.sourceStream { // the mark of next will not stand for it
				s.highWaterMarks.keep(key, groupOf(key), old[i:i+1], s.machine.level)
			}
			if len(old) == 1 { // the usual case needs no new memory
				old[0] = next
				return
			}
			old = slices.Concat(old[:i], old[i+1:])
		}
		rec.positions = appendPosition(old, next)
	})
}

func (ps *sourcePositions) records() (list []*statev1.PositionRecord) {
	for _, p := range ps.all() {
		list = append(list, p.record())
	}
	return list
}

func restorePositions(list []*statev1.PositionRecord) (ps *sourcePositions) {
	for _, r := range list {
		ps = appendPosition(ps.all(), restorePosition(r))
	}
	return ps
}

// Flags of a packed position.
const (
	packedGlobal = 1 << iota
	packedRead
)

// packObserved packs the positions of a record, and whether its instance was adopted. Times count from since.
func packObserved(b []byte, r *instanceRecord, since int64) []byte {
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

func unpackObserved(u *recordDecoder, r *instanceRecord, since int64) {
	count := u.uvarint()
	if count&1 != 0 {
		wellFormed(r.live != nil)
		r.live.adopted = true
	}
	for range count >> 1 {
		flags := u.uvarint()
		// The names are copies, since the mark of a source may keep them for good.
		at := sourcePosition{global: flags&packedGlobal != 0, sourceStream: sourceStream{strings.Clone(u.text()), strings.Clone(u.text())}}
		at.major, at.minor, at.time = u.uvarint(), u.uvarint(), since+u.varint()
		if flags&packedRead != 0 {
			at.eventTime, at.read = u.varint(), unpackMessage(u, &statev1.ReadRecord{})
		}
		r.positions = appendPosition(r.positions.all(), at)
	}
}

// lastChangeTime returns the time of the last step of a record, or of its deletion.
func lastChangeTime(r *instanceRecord) int64 {
	if r.live != nil {
		return r.live.updatedAt()
	}
	return r.deletedAt
}
