package fsm

import (
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The steps of spex ingest have a Reading. With it, a position stands for a whole record, whichever entries of the mapping match
// that, and it remembers how its source was read.

const (
	// entryBits is the part of a minor that has the number of a mapping's entry.
	entryBits = 0xff
	// maxSkippedRanges bounds the runs of numbers that a position remembers as passed over. The oldest then count as read.
	maxSkippedRanges = 128
)

// dedupePosition returns the position by which a step is new or not. It is nil if the step has none.
func dedupePosition(o *statev1.Observation) *typesv1.Position {
	p := o.GetPosition()
	if p.GetMinor()&entryBits == 0 || !o.GetReading().GetFirst() {
		return p
	}
	return &typesv1.Position{Source: p.Source, Major: p.Major, Minor: p.Minor &^ entryBits, Global: p.Global}
}

// sameMapping reports whether two sources belong to one mapping.
func sameMapping(a, b string) bool {
	a, _, _ = strings.Cut(a, "/")
	b, _, _ = strings.Cut(b, "/")
	return a == b
}

// otherMapping reports whether a record that p covers, or else the last one that p has, was read with another mapping than r's.
func (p sourcePosition) otherMapping(r *typesv1.Reading, major uint64) bool {
	return r != nil && p.read.GetMapping() != 0 && (p.read.GetMapping() != r.GetMapping() || major < p.read.GetOtherBelow())
}

// editRead changes a copy of how the source was read.
func (p *sourcePosition) editRead(edit func(*statev1.ReadRecord)) {
	if p.read = proto.CloneOf(p.read); p.read == nil {
		p.read = &statev1.ReadRecord{}
	}
	edit(p.read)
}

// positionOutcome is what became of a step with a position.
type positionOutcome struct {
	// hadNoInstance is set if the identifier had no instance before the step, and stored if the step has added to a history.
	hadNoInstance, stored bool
	// repeated is set for a later copy of an event. Its other steps are copies too, whatever ids the mapping gives them now.
	repeated   bool
	outOfOrder bool
}

// inherit completes the position of a step, from the positions that its identifier had.
func (p *sourcePosition) inherit(had *sourcePositions, c *statev1.Step, did positionOutcome) {
	old, known := had.of(p.source)
	p.read, p.eventTime = old.read, old.eventTime
	r := c.GetObservation().GetReading()
	if r == nil {
		return
	}
	if r.GetLast() || r.GetFirst() && did.repeated {
		p.minor |= entryBits
	}
	if did.stored { // a time in the future must not put all later steps out of order
		p.eventTime = max(p.eventTime, min(c.GetEventTime(), p.time))
	}
	switch {
	case !known:
		p.read = &statev1.ReadRecord{Mapping: r.GetMapping(), First: p.major, Opened: did.hadNoInstance, Shared: had == nil && !did.hadNoInstance}
	case old.read.GetMapping() == 0: // it was read without a Reading, from an unknown place on
		p.editRead(func(read *statev1.ReadRecord) { read.Mapping, read.Opened = r.GetMapping(), len(had.list) == 1 })
	case old.read.GetMapping() != r.GetMapping():
		p.editRead(func(read *statev1.ReadRecord) { read.Mapping, read.OtherBelow = r.GetMapping(), old.major+1 })
	}
	if p.read.GetAgain() < r.GetAgain() {
		p.editRead(func(read *statev1.ReadRecord) {
			read.Again, read.Anew = r.GetAgain(), had == nil && did.hadNoInstance || had.anew(r)
		})
	}
	if did.outOfOrder {
		p.editRead(func(read *statev1.ReadRecord) { read.OutOfOrder++ })
	}
	var next uint64
	if known {
		next = old.major + 1
	}
	if !p.global && p.major > next && old.major < math.MaxUint64 {
		p.editRead(func(read *statev1.ReadRecord) { read.Holes = lastSkippedRanges(append(read.Holes, next, p.major-1)) })
	}
}

func lastSkippedRanges(skippedRanges []uint64) []uint64 {
	return skippedRanges[max(len(skippedRanges)-2*maxSkippedRanges, 0):]
}

// skippedRangeOf returns the index of the run of numbers that has a major which was passed over, or -1.
func (p sourcePosition) skippedRangeOf(major uint64) int {
	for i, skippedRanges := 0, p.read.GetHoles(); i+1 < len(skippedRanges); i += 2 {
		if skippedRanges[i] <= major && major <= skippedRanges[i+1] {
			return i
		}
	}
	return -1
}

// removeFromSkipped takes a major out of the run that has it.
func removeFromSkipped(skippedRanges []uint64, i int, major uint64) []uint64 {
	var rest []uint64
	if skippedRanges[i] < major {
		rest = append(rest, skippedRanges[i], major-1)
	}
	if major < skippedRanges[i+1] {
		rest = append(rest, major+1, skippedRanges[i+1])
	}
	return lastSkippedRanges(slices.Replace(skippedRanges, i, i+2, rest...))
}

// editPosition changes how the source with an index was read for an identifier.
func (s *Shard) editPosition(rec *instanceRecord, i int, edit func(*statev1.ReadRecord)) {
	s.editRecord(rec.key, rec, func(rec *instanceRecord) {
		list := slices.Clone(rec.positions.list)
		list[i].editRead(edit)
		rec.positions = &sourcePositions{list}
	})
}
