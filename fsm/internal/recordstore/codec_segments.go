package recordstore

import (
	"encoding/binary"
	"math"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/fsm/requests"
)

// A long record is packed as a head and pieces. The head is a packed record with only the last steps and requests, and with an outline
// of the others. A piece has some older steps or requests, and refers to nothing outside itself.

// The lists of a record that can have pieces. The numbers are part of the keys.
const (
	StepList = iota
	RequestList
	ListCount
)

// SegmentID names a piece of a record.
type SegmentID struct{ List, Number int }

// segmentExtents says which pieces a record has.
type segmentExtents [ListCount]segments.Extent

func (e segmentExtents) has(id SegmentID) bool { return e[id.List].Has(id.Number) }

func ExtentsOf(r *judge.InstanceRecord) (e segmentExtents) {
	if r.Live != nil {
		e[StepList] = r.Live.History.Steps.Extent()
	}
	e[RequestList] = r.Window.List().Extent()
	return e
}

// HasSegments reports whether an open record is that of a head, or has its window from one.
func HasSegments(r *judge.InstanceRecord) bool { return ExtentsOf(r) != segmentExtents{} }

// headOutline is what a head knows of its pieces.
type headOutline struct {
	extents segmentExtents
	digest  judge.HistoryDigest
	// fingerprints are those of the window.
	fingerprints string
	// oldestRequests is a copy of the first piece of requests, since each new request may push one of these out of the window.
	oldestRequests string
}

// Cut returns the head of a record with an instance, and adds its new and changed pieces to packed. It reads nothing from the store.
func (p *RecordCodec) Cut(r *judge.InstanceRecord, by SegmentBounds, packed map[SegmentID]string) (head string, _ segmentExtents) {
	rest, in := *r, *r.Live
	rest.Live = &in
	o := headOutline{digest: in.NextDigest()}
	o.extents[StepList], in.History.Steps = in.History.Steps.Cut(by.Length, by.Kept, func(number int, segment *chunks.List[judge.Step]) {
		packed[SegmentID{StepList, number}] = p.packSteps(r.Key, number, segment)
		o.digest.Add(segment, lastOfSegment(&r.Live.History, number, segment.Len()))
	})
	in.History.First += uint64(o.extents[StepList].Elements)
	o.extents[RequestList], o.fingerprints, rest.Window = r.Window.Cut(by.Length, by.Kept, func(number int, segment *chunks.List[requests.Request]) {
		packed[SegmentID{RequestList, number}] = p.packRequests(r.Key, number, segment)
	})
	first := o.extents[RequestList].First()
	if list := r.Window.List(); list.Extent().Has(first) {
		o.oldestRequests = p.packRequests(r.Key, first, list.Segment(first)) // the last head had it, or Window.Add has read it
	} else if o.extents[RequestList].Has(first) {
		o.oldestRequests = packed[SegmentID{RequestList, first}]
	}
	p.buf = appendPacked(p.buf[:0], &rest, &o)
	return string(p.buf), o.extents
}

// join gives the record of a head its pieces.
func (o *headOutline) join(r *judge.InstanceRecord, from SegmentReader) {
	from.Key, from.extents, from.oldestRequests = r.Key, o.extents, o.oldestRequests
	h, older := &r.Live.History, uint64(o.extents[StepList].Elements)
	wellFormed(older < h.First)
	wellFormed(older == 0 || h.Len() > 0)
	h.First -= older
	o.digest.State = r.Live.State
	h.Digest = &o.digest
	h.Steps.Join(o.extents[StepList], from.steps)
	wellFormed(r.Window.Join(o.extents[RequestList], o.fingerprints, from.requests))
}

// outlineFollows stands in a head where other records have their first sequence number, which is never 0.
const outlineFollows = 0

func packOutline(b []byte, o *headOutline) []byte {
	b = append(b, outlineFollows)
	for _, e := range o.extents {
		for _, n := range [...]int{e.Length, e.End, e.Elements} {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	for _, seq := range o.digest.Through {
		b = binary.AppendUvarint(b, seq)
	}
	b = binary.AppendVarint(b, o.digest.Latest)
	b = binary.AppendUvarint(b, o.digest.StayedAfter)
	return packText(packText(b, o.fingerprints), o.oldestRequests)
}

// outline reads what stands after outlineFollows.
func (u *RecordDecoder) outline() *headOutline {
	o := &headOutline{}
	for list := range o.extents {
		length, end, elements := u.uvarint(), u.uvarint(), u.uvarint()
		wellFormed(length > 0 && length <= math.MaxUint8)
		wellFormed(end <= math.MaxInt/length && elements <= min(end*length, math.MaxInt32))
		o.extents[list] = segments.Extent{Length: int(length), End: int(end), Elements: int(elements)}
	}
	for r := range o.digest.Through {
		o.digest.Through[r] = u.uvarint()
	}
	o.digest.Latest = u.varint()
	o.digest.StayedAfter = u.uvarint()
	o.fingerprints = u.text()
	o.oldestRequests = u.text()
	return o
}

// lastOfSegment returns the sequence number with which a piece ends, or will end once it is cut off.
func lastOfSegment(h *judge.StepHistory, number, length int) uint64 {
	e := h.Steps.Extent()
	return h.First + uint64(e.Elements+(number+1-e.End)*length) - 1
}

// segmentHistory returns the steps of a piece as a history. It begins after all true steps, so each origin in it is spelled.
func segmentHistory(segment chunks.List[judge.Step]) judge.StepHistory {
	return judge.StepHistory{First: math.MaxInt64, Steps: segments.Of(segment)}
}

func (p *RecordCodec) packSteps(key machine.Key, number int, segment *chunks.List[judge.Step]) string {
	h := segmentHistory(*segment)
	p.buf = packHistory(p.buf[:0], &h, 0)
	return p.finishSegment(key, SegmentID{StepList, number})
}

func (p *RecordCodec) packRequests(key machine.Key, number int, segment *chunks.List[requests.Request]) string {
	list := segments.Of(*segment)
	p.buf = packRequests(p.buf[:0], &list, &judge.InstanceRecord{})
	return p.finishSegment(key, SegmentID{RequestList, number})
}

func checksumOf(key machine.Key, id SegmentID, content uint64) uint32 {
	return uint32(content ^ xxhash.Sum64(AppendSegmentKey(make([]byte, 0, 128), key, id)))
}

// finishSegment returns the piece whose content is in the buffer.
func (p *RecordCodec) finishSegment(key machine.Key, id SegmentID) string {
	p.buf = binary.BigEndian.AppendUint32(p.buf, checksumOf(key, id, xxhash.Sum64(p.buf)))
	return string(p.buf)
}

// A packed piece ends with a checksum, which also covers its key.
const checksumBytes = 4

// contentOf checks a packed piece. Its callers defer CatchMalformed.
func contentOf(key machine.Key, id SegmentID, packed string) *RecordDecoder {
	u := RecordDecoder{Data: packed}
	content := u.take(len(packed) - checksumBytes)
	wellFormed(binary.BigEndian.Uint32([]byte(u.Data)) == checksumOf(key, id, xxhash.Sum64String(content)))
	return &RecordDecoder{Data: content}
}
