package fsm

import (
	"encoding/binary"
	"math"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/fsm/requests"
)

// A long record is packed as a head and pieces. The head is a packed record with only the last steps and requests, and with an outline
// of the others. A piece has some older steps or requests, and refers to nothing outside itself.

// The lists of a record that can have pieces. The numbers are part of the keys.
const (
	stepList = iota
	requestList
	listCount
)

// segmentID names a piece of a record.
type segmentID struct{ list, number int }

// segmentExtents says which pieces a record has.
type segmentExtents [listCount]segments.Extent

func (e segmentExtents) has(id segmentID) bool { return e[id.list].Has(id.number) }

func extentsOf(r *instanceRecord) (e segmentExtents) {
	if r.live != nil {
		e[stepList] = r.live.history.steps.Extent()
	}
	e[requestList] = r.window.List().Extent()
	return e
}

// hasSegments reports whether an open record is that of a head, or has its window from one.
func hasSegments(r *instanceRecord) bool { return extentsOf(r) != segmentExtents{} }

// headOutline is what a head knows of its pieces.
type headOutline struct {
	extents segmentExtents
	digest  historyDigest
	// fingerprints are those of the window.
	fingerprints string
	// oldestRequests is a copy of the first piece of requests, since each new request may push one of these out of the window.
	oldestRequests string
}

// outline reads what stands after outlineFollows.
func (u *recordDecoder) outline() *headOutline {
	o := &headOutline{}
	for list := range o.extents {
		length, end, elements := u.uvarint(), u.uvarint(), u.uvarint()
		wellFormed(length > 0 && length <= math.MaxUint8)
		wellFormed(end <= math.MaxInt/length && elements <= min(end*length, math.MaxInt32))
		o.extents[list] = segments.Extent{Length: int(length), End: int(end), Elements: int(elements)}
	}
	for r := range o.digest.through {
		o.digest.through[r] = u.uvarint()
	}
	o.digest.latest = u.varint()
	o.digest.stayedAfter = u.uvarint()
	o.fingerprints = u.text()
	o.oldestRequests = u.text()
	return o
}

// cut returns the head of a record with an instance, and adds its new and changed pieces to packed. It reads nothing from the store.
func (p *recordCodec) cut(r *instanceRecord, by segmentBounds, packed map[segmentID]string) (head string, _ segmentExtents) {
	rest, in := *r, *r.live
	rest.live = &in
	o := headOutline{digest: in.nextDigest()}
	o.extents[stepList], in.history.steps = in.history.steps.Cut(by.length, by.kept, func(number int, segment *chunks.List[step]) {
		packed[segmentID{stepList, number}] = p.packSteps(r.key, number, segment)
		o.digest.add(segment, lastOfSegment(&r.live.history, number, segment.Len()))
	})
	in.history.first += uint64(o.extents[stepList].Elements)
	o.extents[requestList], o.fingerprints, rest.window = r.window.Cut(by.length, by.kept, func(number int, segment *chunks.List[requests.Request]) {
		packed[segmentID{requestList, number}] = p.packRequests(r.key, number, segment)
	})
	first := o.extents[requestList].First()
	if list := r.window.List(); list.Extent().Has(first) {
		o.oldestRequests = p.packRequests(r.key, first, list.Segment(first)) // the last head had it, or Window.Add has read it
	} else if o.extents[requestList].Has(first) {
		o.oldestRequests = packed[segmentID{requestList, first}]
	}
	p.buf = appendPacked(p.buf[:0], &rest, &o)
	return string(p.buf), o.extents
}

// join gives the record of a head its pieces.
func (o *headOutline) join(r *instanceRecord, from segmentReader) {
	from.key, from.extents, from.oldestRequests = r.key, o.extents, o.oldestRequests
	h, older := &r.live.history, uint64(o.extents[stepList].Elements)
	wellFormed(older < h.first)
	wellFormed(older == 0 || h.len() > 0)
	h.first -= older
	o.digest.state = r.live.state
	h.digest = &o.digest
	h.steps.Join(o.extents[stepList], from.steps)
	wellFormed(r.window.Join(o.extents[requestList], o.fingerprints, from.requests))
}

// lastOfSegment returns the sequence number with which a piece ends, or will end once it is cut off.
func lastOfSegment(h *stepHistory, number, length int) uint64 {
	e := h.steps.Extent()
	return h.first + uint64(e.Elements+(number+1-e.End)*length) - 1
}

// segmentHistory returns the steps of a piece as a history. It begins after all true steps, so each origin in it is spelled.
func segmentHistory(segment chunks.List[step]) stepHistory {
	return stepHistory{first: math.MaxInt64, steps: segments.Of(segment)}
}

func (p *recordCodec) packSteps(key Key, number int, segment *chunks.List[step]) string {
	h := segmentHistory(*segment)
	p.buf = packHistory(p.buf[:0], &h, 0)
	return p.finishSegment(key, segmentID{stepList, number})
}

func (p *recordCodec) packRequests(key Key, number int, segment *chunks.List[requests.Request]) string {
	list := segments.Of(*segment)
	p.buf = packRequests(p.buf[:0], &list, &instanceRecord{})
	return p.finishSegment(key, segmentID{requestList, number})
}

func checksumOf(key Key, id segmentID, content uint64) uint32 {
	return uint32(content ^ xxhash.Sum64(appendSegmentKey(make([]byte, 0, 128), key, id)))
}

// finishSegment returns the piece whose content is in the buffer.
func (p *recordCodec) finishSegment(key Key, id segmentID) string {
	p.buf = binary.BigEndian.AppendUint32(p.buf, checksumOf(key, id, xxhash.Sum64(p.buf)))
	return string(p.buf)
}

func appendSegmentKey(b []byte, key Key, id segmentID) []byte {
	b = append(appendNamespace(append(b, segmentKind), key.Namespace), key.ID...)
	return binary.BigEndian.AppendUint64(append(b, byte(id.list)), uint64(id.number))
}
