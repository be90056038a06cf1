// Package positions says how far the sources were read for one identifier, so that a record which is read twice counts once. The shard
// decides what becomes of a record; the judge and the store of records only keep the positions with the instance.
package positions

import (
	"math"
	"slices"
	"strings"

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
	// Major and Minor locate, in the source, the last record that was read for the identifier. Positions are ordered by Major, then by
	// Minor.
	Major, Minor uint64
	// Time is when the source's last record for the identifier was read.
	Time int64
	// Global is set if all identifiers share the scale, as with an offset in a file, and not if each has its own, as with a row's version.
	Global bool
	// EventTime is the latest event time among the identifier's steps from this source. It is kept only for steps from spex ingest.
	EventTime int64
	// Read says how the source was read: with which mapping, from where on, and which row versions were skipped. It is immutable, and may
	// be nil.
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

// Inherit completes p, the position of the new step c, with what the identifier's previous position in that source remembers. If the step
// comes from spex ingest, Inherit then updates how the source was read: the mapping, the latest event time, the skipped row versions and
// the rest of p.Read. The parameter before has the positions that the identifier had, and may be nil. outcome says what became of the step.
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
	case old.Read.GetMapping() == 0: // the source was read before, but its mapping and start are unknown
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

// SourceRecordOutcome says what the shard did with a step from a source, as far as the identifier's position in that source has to remember
// it.
type SourceRecordOutcome struct {
	// HadNoInstance is set if the identifier had no instance before the step, and Stored if the step was added to a history.
	HadNoInstance, Stored bool
	// Repeated is set if the source's record from which the step was made is a second copy of an event. The other steps of that record are
	// then copies too, whatever ids the mapping gives them now.
	Repeated bool
	// OutOfOrder is set if the step was dropped because it came too late to get its rank.
	OutOfOrder bool
}

// The steps of spex ingest have source info (typesv1.Reading), which says how they were made from a source's record. One record yields a
// step for each entry of the mapping that matches it. With source info, a position can stand for all these steps, and remembers how its
// source was read.

const (
	// EntryBits masks the bits of a position's minor number that tell apart the steps made from one record of a source: they say which
	// entry of the mapping file has made the step. With all of them set, the position covers the whole record.
	EntryBits = 0xff
	// MaxSkippedRanges bounds how many ranges of row versions (major numbers) a position remembers as not read yet, so that their records
	// are still taken if they come later. Beyond it, the oldest ranges count as read.
	MaxSkippedRanges = 128
)

// HadOtherMapping reports whether the source was read earlier with another mapping file than the present one, which r names. It looks at
// the source's last record that was read, and at the record with the given major number if p covers that. r says how spex ingest has made a
// step, and may be nil.
func (p SourcePosition) HadOtherMapping(r *typesv1.Reading, major uint64) bool {
	return r != nil && p.Read.GetMapping() != 0 && (p.Read.GetMapping() != r.GetMapping() || major < p.Read.GetOtherBelow())
}

// EditRead replaces p.Read, the immutable description of how the source was read, by a copy that the function edit has changed.
func (p *SourcePosition) EditRead(edit func(*statev1.ReadRecord)) {
	if p.Read = proto.CloneOf(p.Read); p.Read == nil {
		p.Read = &statev1.ReadRecord{}
	}
	edit(p.Read)
}

// LastSkippedRanges returns the last MaxSkippedRanges ranges of a list of row versions (major numbers of positions) that were not read. The
// list has two numbers for each range: its first and its last.
func LastSkippedRanges(skippedRanges []uint64) []uint64 {
	return skippedRanges[max(len(skippedRanges)-2*MaxSkippedRanges, 0):]
}

// SkippedRangeOf looks for a row version (a major number) among the ranges that were skipped when the source was read. It returns the index
// in p.Read.Holes of the first of the range's two bounds, or -1 if that number was not skipped.
func (p SourcePosition) SkippedRangeOf(major uint64) int {
	for i, skippedRanges := 0, p.Read.GetHoles(); i+1 < len(skippedRanges); i += 2 {
		if skippedRanges[i] <= major && major <= skippedRanges[i+1] {
			return i
		}
	}
	return -1
}

// SourcePositions says how far each source was read for one identifier: one position for each source, with the one that advanced last at
// the end. A nil pointer stands for none, and all methods take it. A list with a single position changes in place.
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

// AnyLocal reports whether one of the positions is local, that is, on a scale of the identifier's own, like the version of a row. When the
// identifier's tombstone expires, the shard's one high-water mark for the source cannot stand for such a position.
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

// BeganAnewWith reports whether the identifier's instance was begun anew by the re-ingest that r belongs to. A re-ingest is a run of spex
// ingest that reads a source again, and r says how it has made a step.
//
// A re-ingest replaces each instance at the first step that it has for it, so that all the source's records about it are judged anew. An
// instance stays as it is if the re-ingest cannot bring back all its steps. From feature.ReadAgain on, the findings of the replaced
// instance are withdrawn (reingestWithdrawal).
func (ps *SourcePositions) BeganAnewWith(r *typesv1.Reading) bool {
	return slices.ContainsFunc(ps.All(), func(p SourcePosition) bool { return p.Read.GetAnew() && p.Read.GetAgain() == r.GetAgain() })
}

// Of converts a position of the API into the stored form. spec is the specification that the source's record is about, and time is
// when it was read.
func Of(p *typesv1.Position, spec string, time int64) SourcePosition {
	return SourcePosition{
		SourceSpecKey: SourceSpecKey{Source: p.GetSource(), Spec: spec},
		Major:         p.GetMajor(),
		Minor:         p.GetMinor(),
		Global:        p.GetGlobal(),
		Time:          time,
	}
}

// ForDedupe returns the position that decides whether an observation is new, or nil if it has none. One record of a source may match
// several entries of a mapping, and the position of each resulting step has the entry's number. For the record's first step, ForDedupe
// clears that number, so that the record as a whole counts.
func ForDedupe(o *statev1.Observation) *typesv1.Position {
	p := o.GetPosition()
	if p.GetMinor()&EntryBits == 0 || !o.GetReading().GetFirst() {
		return p
	}
	return &typesv1.Position{Source: p.Source, Major: p.Major, Minor: p.Minor &^ EntryBits, Global: p.Global}
}

// OfObservation is Of for the position that ForDedupe returns.
func OfObservation(o *statev1.Observation, spec string, time int64) SourcePosition {
	return Of(ForDedupe(o), spec, time)
}

// Restore is the opposite of Record.
func Restore(r *statev1.PositionRecord) SourcePosition {
	p := Of(r.GetPosition(), r.GetSpec(), r.GetTime())
	p.EventTime, p.Read = r.GetEventTime(), r.GetRead()
	return p
}

// RestoreAll converts an identifier's last positions in its sources from their form in a snapshot. It returns nil for none.
func RestoreAll(list []*statev1.PositionRecord) (ps *SourcePositions) {
	for _, r := range list {
		ps = Append(ps.All(), Restore(r))
	}
	return ps
}

// Append returns a new list of an identifier's positions in its sources: those in the slice older, which it does not change, and
// then the position last. Most identifiers have one source, and for them it allocates only once.
func Append(older []SourcePosition, last SourcePosition) *SourcePositions {
	if len(older) > 0 {
		return &SourcePositions{List: append(slices.Clip(older), last)}
	}
	one := &struct {
		SourcePositions
		room [1]SourcePosition
	}{room: [1]SourcePosition{last}}
	one.List = one.room[:]
	return &one.SourcePositions
}

// RemoveFromSkipped takes a major number out of the ranges of positions that a source has passed over. skippedRanges has the first and the
// last number of each range, and is changed in place. The range with the number begins at index i, and may be split in two.
func RemoveFromSkipped(skippedRanges []uint64, i int, major uint64) []uint64 {
	var rest []uint64
	if skippedRanges[i] < major {
		rest = append(rest, skippedRanges[i], major-1)
	}
	if major < skippedRanges[i+1] {
		rest = append(rest, major+1, skippedRanges[i+1])
	}
	return LastSkippedRanges(slices.Replace(skippedRanges, i, i+2, rest...))
}

// SameMapping reports whether two sources belong to one mapping, which is the part of their names before the first slash.
func SameMapping(a, b string) bool {
	a, _, _ = strings.Cut(a, "/")
	b, _, _ = strings.Cut(b, "/")
	return a == b
}

// LatestEventTime returns the latest event time that the identifier has seen in a record of any source with the same mapping as the given
// source. It is 0 if there is none.
func (ps *SourcePositions) LatestEventTime(source string) (at int64) {
	for _, p := range ps.All() {
		if p.EventTime > at && SameMapping(p.Source, source) {
			at = p.EventTime
		}
	}
	return at
}
