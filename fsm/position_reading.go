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
	// maxHoles bounds the runs of numbers that a position remembers as passed over. The oldest then count as read.
	maxHoles = 128
)

// placeOf returns the position by which a step is new or not. It is nil if the step has none.
func placeOf(o *statev1.Observation) *typesv1.Position {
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
func (p position) otherMapping(r *typesv1.Reading, major uint64) bool {
	return r != nil && p.read.GetMapping() != 0 && (p.read.GetMapping() != r.GetMapping() || major < p.read.GetOtherBelow())
}

// editRead changes a copy of how the source was read.
func (p *position) editRead(edit func(*statev1.ReadRecord)) {
	if p.read = proto.CloneOf(p.read); p.read == nil {
		p.read = &statev1.ReadRecord{}
	}
	edit(p.read)
}

// sighted is what became of a step with a position.
type sighted struct {
	// unborn is set if the identifier had no instance before the step, and stored if the step has added to a history.
	unborn, stored bool
	// repeated is set for a later copy of an event. Its other steps are copies too, whatever ids the mapping gives them now.
	repeated   bool
	outOfOrder bool
}

// inherit completes the position of a step, from the positions that its identifier had.
func (p *position) inherit(had *positions, c *statev1.Step, did sighted) {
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
		p.read = &statev1.ReadRecord{Mapping: r.GetMapping(), First: p.major, Opened: did.unborn, Shared: had == nil && !did.unborn}
	case old.read.GetMapping() == 0: // it was read without a Reading, from an unknown place on
		p.editRead(func(read *statev1.ReadRecord) { read.Mapping, read.Opened = r.GetMapping(), len(had.list) == 1 })
	case old.read.GetMapping() != r.GetMapping():
		p.editRead(func(read *statev1.ReadRecord) { read.Mapping, read.OtherBelow = r.GetMapping(), old.major+1 })
	}
	if p.read.GetAgain() < r.GetAgain() {
		p.editRead(func(read *statev1.ReadRecord) {
			read.Again, read.Anew = r.GetAgain(), had == nil && did.unborn || had.anew(r)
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
		p.editRead(func(read *statev1.ReadRecord) { read.Holes = lastHoles(append(read.Holes, next, p.major-1)) })
	}
}

func lastHoles(holes []uint64) []uint64 { return holes[max(len(holes)-2*maxHoles, 0):] }

// hole returns the index of the run of numbers that has a major which was passed over, or -1.
func (p position) hole(major uint64) int {
	for i, holes := 0, p.read.GetHoles(); i+1 < len(holes); i += 2 {
		if holes[i] <= major && major <= holes[i+1] {
			return i
		}
	}
	return -1
}

// fillHole takes a major out of the run that has it.
func fillHole(holes []uint64, i int, major uint64) []uint64 {
	var rest []uint64
	if holes[i] < major {
		rest = append(rest, holes[i], major-1)
	}
	if major < holes[i+1] {
		rest = append(rest, major+1, holes[i+1])
	}
	return lastHoles(slices.Replace(holes, i, i+2, rest...))
}

// editPosition changes how the source with an index was read for an identifier.
func (s *Shard) editPosition(rec *record, i int, edit func(*statev1.ReadRecord)) {
	s.change(rec.key, rec, func(rec *record) {
		list := slices.Clone(rec.positions.list)
		list[i].editRead(edit)
		rec.positions = &positions{list}
	})
}
