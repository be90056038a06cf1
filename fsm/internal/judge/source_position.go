package judge

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SourcePosition says how far one source was read for one identifier, so that a record which is read twice counts once.
//
// Invariant: all records of the source up to Major and Minor count as read, except those in the skipped ranges that Read lists.
//
// For example, an order's row was read in its versions 3 and 6. The position is local, has Major 6, and lists 4 to 5 as skipped. If version
// 3 comes again it was already read, but version 5 was not.
type SourcePosition struct {
	SourceSpecKey
	// Major and Minor locate the last record in its source. Positions are ordered by Major, then by Minor.
	Major, Minor uint64
	// Time is when that record was read.
	Time int64
	// Global is set if all identifiers share the scale, as with an offset in a file, and not if each has its own, as with a row's version.
	Global bool
	// EventTime is the latest event time among the steps that the source has stored. It is kept only for steps with source info.
	EventTime int64
	// Read says how the source was read: with which mapping, from where on, and which ranges were skipped. It is immutable, and may be nil.
	Read *statev1.ReadRecord
}

// SourceSpecKey names the records of one source that are about one specification. Spec is empty if the specification is unknown.
type SourceSpecKey struct{ Source, Spec string }

// Proto returns the position as the API has it, without what the shard remembers about how it was read.
func (p SourcePosition) Proto() *typesv1.Position {
	return &typesv1.Position{Source: p.Source, Major: p.Major, Minor: p.Minor, Global: p.Global}
}

// Record returns the position in the form in which it is stored.
func (p SourcePosition) Record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.Proto(), Time: p.Time, Spec: p.Spec, EventTime: p.EventTime, Read: p.Read}
}

// Covers reports whether o lies at or before p. It does not compare their sources.
func (p SourcePosition) Covers(o SourcePosition) bool {
	return o.Major < p.Major || o.Major == p.Major && o.Minor <= p.Minor
}

// Inherit completes p, the new position of the step c, with what the identifier's old position in that source remembers. If the step has
// source info, Inherit then updates the mapping, the latest event time, the skipped ranges and the rest of Read. before has the positions
// that the identifier had, and may be nil. outcome says what became of the step.
func (p *SourcePosition) Inherit(before *SourcePositions, c *statev1.Step, outcome SourceRecordOutcome) {
	old, known := before.Find(p.Source)
	p.Read, p.EventTime = old.Read, old.EventTime
	r := c.GetObservation().GetReading()
	if r == nil {
		return
	}
	if r.GetLast() || r.GetFirst() && outcome.Repeated {
		p.Minor |= EntryBits
	}
	if outcome.Stored { // a time in the future must not put all later steps out of order
		p.EventTime = max(p.EventTime, min(c.GetEventTime(), p.Time))
	}
	switch {
	case !known:
		p.Read = &statev1.ReadRecord{Mapping: r.GetMapping(), First: p.Major, Opened: outcome.HadNoInstance, Shared: before == nil && !outcome.HadNoInstance}
	case old.Read.GetMapping() == 0: // the source was read without source info, from an unknown position on
		p.EditRead(func(read *statev1.ReadRecord) { read.Mapping, read.Opened = r.GetMapping(), len(before.List) == 1 })
	case old.Read.GetMapping() != r.GetMapping():
		p.EditRead(func(read *statev1.ReadRecord) { read.Mapping, read.OtherBelow = r.GetMapping(), old.Major+1 })
	}
	if p.Read.GetAgain() < r.GetAgain() {
		p.EditRead(func(read *statev1.ReadRecord) {
			read.Again, read.Anew = r.GetAgain(), before == nil && outcome.HadNoInstance || before.BeganAnewWith(r)
		})
	}
	if outcome.OutOfOrder {
		p.EditRead(func(read *statev1.ReadRecord) { read.OutOfOrder++ })
	}
	var next uint64
	if known {
		next = old.Major + 1
	}
	if !p.Global && p.Major > next && old.Major < math.MaxUint64 {
		p.EditRead(func(read *statev1.ReadRecord) { read.Holes = LastSkippedRanges(append(read.Holes, next, p.Major-1)) })
	}
}

// SourceRecordOutcome says what became of a step with a position, as far as the new position has to remember it.
type SourceRecordOutcome struct {
	// HadNoInstance is set if the identifier had no instance before the step, and Stored if the step was added to a history.
	HadNoInstance, Stored bool
	// Repeated is set if the step's record is a later copy of an event. The other steps of that record are then copies too, whatever ids
	// the mapping gives them now.
	Repeated bool
	// OutOfOrder is set if the step was dropped because it came too late to get its rank.
	OutOfOrder bool
}

// The steps of spex ingest have source info (typesv1.Reading). With it, a position stands for a whole record, whichever entries of the
// mapping match that record, and remembers how its source was read.

const (
	// EntryBits masks the bits of a position's minor number that say which entry of the mapping has made the step. With all of them set,
	// the position covers the whole record.
	EntryBits = 0xff
	// MaxSkippedRanges bounds the ranges of major numbers that a position remembers as skipped. Beyond it, the oldest count as read.
	MaxSkippedRanges = 128
)

// HadOtherMapping reports whether the source was read with another mapping than the one that the source info r names. It looks at the last
// record that was read, and at the record with the number major if p covers that. r may be nil.
func (p SourcePosition) HadOtherMapping(r *typesv1.Reading, major uint64) bool {
	return r != nil && p.Read.GetMapping() != 0 && (p.Read.GetMapping() != r.GetMapping() || major < p.Read.GetOtherBelow())
}

// EditRead replaces p.Read, which is immutable, by a copy that edit has changed.
func (p *SourcePosition) EditRead(edit func(*statev1.ReadRecord)) {
	if p.Read = proto.CloneOf(p.Read); p.Read == nil {
		p.Read = &statev1.ReadRecord{}
	}
	edit(p.Read)
}

// LastSkippedRanges returns the last MaxSkippedRanges ranges of a list that has two numbers for each: its first and its last major.
func LastSkippedRanges(skippedRanges []uint64) []uint64 {
	return skippedRanges[max(len(skippedRanges)-2*MaxSkippedRanges, 0):]
}

// SkippedRangeOf returns the index in p.Read.Holes at which the skipped range with a major number begins, or -1 if that number was not
// skipped.
func (p SourcePosition) SkippedRangeOf(major uint64) int {
	for i, skippedRanges := 0, p.Read.GetHoles(); i+1 < len(skippedRanges); i += 2 {
		if skippedRanges[i] <= major && major <= skippedRanges[i+1] {
			return i
		}
	}
	return -1
}

// SourcePositions has the positions of an identifier, one for each source, with the one that moved last at the end. A nil pointer stands
// for none, and all methods take it. A list with a single position changes in place.
type SourcePositions struct{ List []SourcePosition }

// All returns the positions, without a copy.
func (ps *SourcePositions) All() []SourcePosition {
	if ps == nil {
		return nil
	}
	return ps.List
}

// Clone returns a copy of the positions, for a reader that keeps them after it has released the shard's lock.
func (ps *SourcePositions) Clone() *SourcePositions {
	if ps == nil {
		return nil
	}
	return &SourcePositions{slices.Clone(ps.List)}
}

// Index returns the index in List of the position of a source, or -1 if there is none.
func (ps *SourcePositions) Index(source string) int {
	return slices.IndexFunc(ps.All(), func(p SourcePosition) bool { return p.Source == source })
}

// Find returns the position of a source, and whether there is one.
func (ps *SourcePositions) Find(source string) (p SourcePosition, known bool) {
	if i := ps.Index(source); i >= 0 {
		return ps.List[i], true
	}
	return SourcePosition{}, false
}

// AnyLocal reports whether one of the positions is local. No high-water mark can stand for such a position once its record is dropped.
func (ps *SourcePositions) AnyLocal() bool {
	return slices.ContainsFunc(ps.All(), func(p SourcePosition) bool { return !p.Global })
}

// Records returns the positions in the form in which they are stored.
func (ps *SourcePositions) Records() (list []*statev1.PositionRecord) {
	for _, p := range ps.All() {
		list = append(list, p.Record())
	}
	return list
}

// BeganAnewWith reports whether the identifier began anew with the re-ingest that the source info r belongs to.
//
// A re-ingest replaces each instance at the first step that it has for it, so that all its records are judged anew. An instance stays as it
// is if the re-ingest cannot bring back all its steps. From feature.ReadAgain on, the findings of the replaced instance are withdrawn
// (reingestWithdrawal).
func (ps *SourcePositions) BeganAnewWith(r *typesv1.Reading) bool {
	return slices.ContainsFunc(ps.All(), func(p SourcePosition) bool { return p.Read.GetAnew() && p.Read.GetAgain() == r.GetAgain() })
}
