package judge

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SourcePosition is the last position of a source, and the time when it was read.
type SourcePosition struct {
	SourceStream
	Major, Minor uint64
	Time         int64
	Global       bool
	// EventTime and read are those of statev1.PositionRecord. read is immutable.
	EventTime int64
	Read      *statev1.ReadRecord
}

// SourceStream stands for the records of a source that are about a specification. spec is empty if that is unknown.
type SourceStream struct{ Source, Spec string }

func (p SourcePosition) Proto() *typesv1.Position {
	return &typesv1.Position{Source: p.Source, Major: p.Major, Minor: p.Minor, Global: p.Global}
}

func (p SourcePosition) Record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.Proto(), Time: p.Time, Spec: p.Spec, EventTime: p.EventTime, Read: p.Read}
}

// Covers reports whether o is not after p.
func (p SourcePosition) Covers(o SourcePosition) bool {
	return o.Major < p.Major || o.Major == p.Major && o.Minor <= p.Minor
}

// Inherit completes the position of a step, from the positions that its identifier had.
func (p *SourcePosition) Inherit(had *SourcePositions, c *statev1.Step, did PositionOutcome) {
	old, known := had.Of(p.Source)
	p.Read, p.EventTime = old.Read, old.EventTime
	r := c.GetObservation().GetReading()
	if r == nil {
		return
	}
	if r.GetLast() || r.GetFirst() && did.Repeated {
		p.Minor |= EntryBits
	}
	if did.Stored { // a time in the future must not put all later steps out of order
		p.EventTime = max(p.EventTime, min(c.GetEventTime(), p.Time))
	}
	switch {
	case !known:
		p.Read = &statev1.ReadRecord{Mapping: r.GetMapping(), First: p.Major, Opened: did.HadNoInstance, Shared: had == nil && !did.HadNoInstance}
	case old.Read.GetMapping() == 0: // it was read without a Reading, from an unknown place on
		p.EditRead(func(read *statev1.ReadRecord) { read.Mapping, read.Opened = r.GetMapping(), len(had.List) == 1 })
	case old.Read.GetMapping() != r.GetMapping():
		p.EditRead(func(read *statev1.ReadRecord) { read.Mapping, read.OtherBelow = r.GetMapping(), old.Major+1 })
	}
	if p.Read.GetAgain() < r.GetAgain() {
		p.EditRead(func(read *statev1.ReadRecord) {
			read.Again, read.Anew = r.GetAgain(), had == nil && did.HadNoInstance || had.Anew(r)
		})
	}
	if did.OutOfOrder {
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

// PositionOutcome is what became of a step with a position.
type PositionOutcome struct {
	// HadNoInstance is set if the identifier had no instance before the step, and stored if the step has added to a history.
	HadNoInstance, Stored bool
	// Repeated is set for a later copy of an event. Its other steps are copies too, whatever ids the mapping gives them now.
	Repeated   bool
	OutOfOrder bool
}

// The steps of spex ingest have a Reading. With it, a position stands for a whole record, whichever entries of the mapping match
// that, and it remembers how its source was read.

const (
	// EntryBits is the part of a minor that has the number of a mapping's entry.
	EntryBits = 0xff
	// MaxSkippedRanges bounds the runs of numbers that a position remembers as passed over. The oldest then count as read.
	MaxSkippedRanges = 128
)

// OtherMapping reports whether a record that p covers, or else the last one that p has, was read with another mapping than r's.
func (p SourcePosition) OtherMapping(r *typesv1.Reading, major uint64) bool {
	return r != nil && p.Read.GetMapping() != 0 && (p.Read.GetMapping() != r.GetMapping() || major < p.Read.GetOtherBelow())
}

// EditRead changes a copy of how the source was read.
func (p *SourcePosition) EditRead(edit func(*statev1.ReadRecord)) {
	if p.Read = proto.CloneOf(p.Read); p.Read == nil {
		p.Read = &statev1.ReadRecord{}
	}
	edit(p.Read)
}

func LastSkippedRanges(skippedRanges []uint64) []uint64 {
	return skippedRanges[max(len(skippedRanges)-2*MaxSkippedRanges, 0):]
}

// SkippedRangeOf returns the index of the run of numbers that has a major which was passed over, or -1.
func (p SourcePosition) SkippedRangeOf(major uint64) int {
	for i, skippedRanges := 0, p.Read.GetHoles(); i+1 < len(skippedRanges); i += 2 {
		if skippedRanges[i] <= major && major <= skippedRanges[i+1] {
			return i
		}
	}
	return -1
}

// SourcePositions has the positions of an identifier, the one that moved last at the end. It is nil if there are none.
// A single position changes in place.
type SourcePositions struct{ List []SourcePosition }

func (ps *SourcePositions) All() []SourcePosition {
	if ps == nil {
		return nil
	}
	return ps.List
}

// Clone returns positions for a reader that keeps them beyond the lock.
func (ps *SourcePositions) Clone() *SourcePositions {
	if ps == nil {
		return nil
	}
	return &SourcePositions{slices.Clone(ps.List)}
}

func (ps *SourcePositions) Index(source string) int {
	return slices.IndexFunc(ps.All(), func(p SourcePosition) bool { return p.Source == source })
}

// Of returns the position of a source, if there is one.
func (ps *SourcePositions) Of(source string) (p SourcePosition, known bool) {
	if i := ps.Index(source); i >= 0 {
		return ps.List[i], true
	}
	return SourcePosition{}, false
}

// AnyLocal reports whether a position is not global, so that no mark can stand for it.
func (ps *SourcePositions) AnyLocal() bool {
	return slices.ContainsFunc(ps.All(), func(p SourcePosition) bool { return !p.Global })
}

func (ps *SourcePositions) Records() (list []*statev1.PositionRecord) {
	for _, p := range ps.All() {
		list = append(list, p.Record())
	}
	return list
}

// A run that reads its source again replaces each instance at the first step that it has for it, so that all its records are judged
// anew. An instance stays as it is if the run cannot bring back all its steps. From feature.ReadAgain on, what the first reading has
// found is withdrawn; see reingestWithdrawal.

// Anew reports whether the identifier began anew with the run of a Reading.
func (ps *SourcePositions) Anew(r *typesv1.Reading) bool {
	return slices.ContainsFunc(ps.All(), func(p SourcePosition) bool { return p.Read.GetAnew() && p.Read.GetAgain() == r.GetAgain() })
}
