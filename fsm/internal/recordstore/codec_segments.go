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

// A long record is packed as a head and segments. The head is a packed record with only the newest steps and requests, and with an outline
// of the others. A segment has a fixed number of older steps or requests, and refers to nothing outside itself.

// The lists of a record that can have segments: its history and its request window. The numbers are part of the stored keys.
const (
	StepList = iota
	RequestList
	ListCount
)

// SegmentID names a segment within its record. List is StepList or RequestList, and Number counts the segments of that list from 0.
type SegmentID struct{ List, Number int }

// segmentRanges says which segments a record has, for each of its two lists.
type segmentRanges [ListCount]segments.Extent

func (e segmentRanges) has(id SegmentID) bool { return e[id.List].Has(id.Number) }

// ExtentsOf returns which segments the history and the request window of an open record have.
func ExtentsOf(r *judge.InstanceRecord) (e segmentRanges) {
	if r.Live != nil {
		e[StepList] = r.Live.History.Steps.Extent()
	}
	e[RequestList] = r.Window.List().Extent()
	return e
}

// HasSegments reports whether an open record was unpacked from a head, or has taken over its request window from such a record.
func HasSegments(r *judge.InstanceRecord) bool { return ExtentsOf(r) != segmentRanges{} }

// segmentDirectory is what the head of a long record stores about its segments, so that a step in order needs to read none of them.
type segmentDirectory struct {
	extents segmentRanges
	digest  judge.HistoryDigest
	// fingerprints has a short hash of each request id in the segments, so that a new id is nearly always known to be new without a read.
	fingerprints string
	// oldestRequests is a copy of the first packed segment of requests, since each new request may push one of these out of the window.
	oldestRequests string
}

// Cut packs a record with an instance as a head and segments. It returns the head and which segments that has, and adds the new and changed
// segments to packed. It reads nothing from the store.
func (c *RecordCodec) Cut(r *judge.InstanceRecord, by SegmentSizeLimits, packed map[SegmentID]string) (head string, _ segmentRanges) {
	rest, in := *r, *r.Live
	rest.Live = &in
	o := segmentDirectory{digest: in.NextDigest()}
	o.extents[StepList], in.History.Steps = in.History.Steps.Cut(by.Length, by.MinInHead, func(number int, segment *chunks.List[judge.Step]) {
		packed[SegmentID{StepList, number}] = c.packSteps(r.Key, number, segment)
		o.digest.Add(segment, lastOfSegment(&r.Live.History, number, segment.Len()))
	})
	in.History.First += uint64(o.extents[StepList].Elements)
	o.extents[RequestList], o.fingerprints, rest.Window = r.Window.Cut(by.Length, by.MinInHead, func(number int, segment *chunks.List[requests.Request]) {
		packed[SegmentID{RequestList, number}] = c.packRequests(r.Key, number, segment)
	})
	first := o.extents[RequestList].First()
	if list := r.Window.List(); list.Extent().Has(first) {
		o.oldestRequests = c.packRequests(r.Key, first, list.Segment(first)) // the last head had it, or Window.Add has read it
	} else if o.extents[RequestList].Has(first) {
		o.oldestRequests = packed[SegmentID{RequestList, first}]
	}
	c.buf = appendPacked(c.buf[:0], &rest, &o)
	return string(c.buf), o.extents
}

// join puts the segments before the steps and requests of a record that was unpacked from a head. The record reads them through from.
func (o *segmentDirectory) join(r *judge.InstanceRecord, from SegmentReader) {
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

// outlineFollows announces the outline in a head. It stands where other records have the sequence number of their first step, which is
// never 0.
const outlineFollows = 0

func packOutline(b []byte, o *segmentDirectory) []byte {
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

// outline reads the outline of a head. The caller has read outlineFollows.
func (d *RecordDecoder) outline() *segmentDirectory {
	o := &segmentDirectory{}
	for list := range o.extents {
		length, end, elements := d.uvarint(), d.uvarint(), d.uvarint()
		wellFormed(length > 0 && length <= math.MaxUint8)
		wellFormed(end <= math.MaxInt/length && elements <= min(end*length, math.MaxInt32))
		o.extents[list] = segments.Extent{Length: int(length), End: int(end), Elements: int(elements)}
	}
	for feature := range o.digest.Through {
		o.digest.Through[feature] = d.uvarint()
	}
	o.digest.Latest = d.varint()
	o.digest.StayedAfter = d.uvarint()
	o.fingerprints = d.text()
	o.oldestRequests = d.text()
	return o
}

// lastOfSegment returns the sequence number of the last step in a segment of a history, also if that segment is yet to be cut off. length
// is the number of steps in a segment.
func lastOfSegment(h *judge.StepHistory, number, length int) uint64 {
	e := h.Steps.Extent()
	return h.First + uint64(e.Elements+(number+1-e.End)*length) - 1
}

// segmentHistory wraps the steps of a segment in a history, for packing and unpacking. Its sequence numbers lie above all real ones, so no
// step finds its origin (judge.Step.Origin) in it, and each is packed with the origin's transition spelled out.
func segmentHistory(segment chunks.List[judge.Step]) judge.StepHistory {
	return judge.StepHistory{First: math.MaxInt64, Steps: segments.Of(segment)}
}

func (c *RecordCodec) packSteps(key machine.Key, number int, segment *chunks.List[judge.Step]) string {
	h := segmentHistory(*segment)
	c.buf = packHistory(c.buf[:0], &h, 0)
	return c.finishSegment(key, SegmentID{StepList, number})
}

func (c *RecordCodec) packRequests(key machine.Key, number int, segment *chunks.List[requests.Request]) string {
	list := segments.Of(*segment)
	c.buf = packRequests(c.buf[:0], &list, &judge.InstanceRecord{})
	return c.finishSegment(key, SegmentID{RequestList, number})
}

// checksumOf returns the checksum of a segment, from its key in the store and the hash of its content.
func checksumOf(key machine.Key, id SegmentID, content uint64) uint32 {
	return uint32(content ^ xxhash.Sum64(AppendSegmentKey(make([]byte, 0, 128), key, id)))
}

// finishSegment appends the checksum to the content of a segment, which is in the codec's buffer, and returns the packed segment.
func (c *RecordCodec) finishSegment(key machine.Key, id SegmentID) string {
	c.buf = binary.BigEndian.AppendUint32(c.buf, checksumOf(key, id, xxhash.Sum64(c.buf)))
	return string(c.buf)
}

// checksumBytes is the size of the checksum that ends a packed segment. It covers the segment's content and its key.
const checksumBytes = 4

// checkedContent verifies the checksum of a packed segment, and returns a decoder of its content. Its callers defer CatchMalformed.
func checkedContent(key machine.Key, id SegmentID, packed string) *RecordDecoder {
	d := RecordDecoder{Data: packed}
	content := d.take(len(packed) - checksumBytes)
	wellFormed(binary.BigEndian.Uint32([]byte(d.Data)) == checksumOf(key, id, xxhash.Sum64String(content)))
	return &RecordDecoder{Data: content}
}
