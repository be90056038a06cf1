package fsm

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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

func (p sourcePosition) proto() *typesv1.Position {
	return &typesv1.Position{Source: p.source, Major: p.major, Minor: p.minor, Global: p.global}
}

func (p sourcePosition) record() *statev1.PositionRecord {
	return &statev1.PositionRecord{Position: p.proto(), Time: p.time, Spec: p.spec, EventTime: p.eventTime, Read: p.read}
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

func (ps *sourcePositions) records() (list []*statev1.PositionRecord) {
	for _, p := range ps.all() {
		list = append(list, p.record())
	}
	return list
}

// The steps of spex ingest have a Reading. With it, a position stands for a whole record, whichever entries of the mapping match
// that, and it remembers how its source was read.

const (
	// entryBits is the part of a minor that has the number of a mapping's entry.
	entryBits = 0xff
	// maxSkippedRanges bounds the runs of numbers that a position remembers as passed over. The oldest then count as read.
	maxSkippedRanges = 128
)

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

// A run that reads its source again replaces each instance at the first step that it has for it, so that all its records are judged
// anew. An instance stays as it is if the run cannot bring back all its steps. From feature.ReadAgain on, what the first reading has
// found is withdrawn; see reingestWithdrawal.

// anew reports whether the identifier began anew with the run of a Reading.
func (ps *sourcePositions) anew(r *typesv1.Reading) bool {
	return slices.ContainsFunc(ps.all(), func(p sourcePosition) bool { return p.read.GetAnew() && p.read.GetAgain() == r.GetAgain() })
}
