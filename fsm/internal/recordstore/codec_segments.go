package recordstore

import (
	"encoding/binary"
	"math"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
)

// A long record is packed as a head and segments. The head is a packed record with only the newest steps and requests, and with a directory
// of the segments. A segment has a fixed number of older steps or requests, and refers to nothing outside itself.

// StepList and RequestList name the two lists of a record that can have segments: its history and its request window. ListCount is the
// number of lists. The values are part of the stored keys of segments.
const (
	StepList = iota
	RequestList
	ListCount
)

// SegmentID names a segment within its record. List says whether it is of the history (StepList) or of the request window (RequestList),
// and Number counts the segments of that list from 0.
type SegmentID struct{ List, Number int }

// segmentRanges says which segments a record has: one range of segment numbers for its history, and one for its request window.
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

// HasSegments reports whether some steps or requests of the open record r lie in segments. That is so if it was unpacked from the head of a
// long record, or has taken over its request window from such a record.
func HasSegments(r *judge.InstanceRecord) bool { return ExtentsOf(r) != segmentRanges{} }

// segmentDirectory is what the head of a long record stores about its segments, so that a step that is not late needs to read none of them.
type segmentDirectory struct {
	extents segmentRanges
	digest  judge.HistoryDigest
	// fingerprints has a short hash of each request id in the segments. So the shard can nearly always tell that a request is no retry
	// without reading a segment.
	fingerprints string
	// oldestRequests is a copy of the oldest packed segment of the request window. Each new request may make the window forget its oldest
	// one, and the copy saves a read of the store for that.
	oldestRequests string
}

// Cut packs r, a record with an instance, as a head and segments of the sizes in the parameter by. It returns the head and the ranges of
// its segments, and adds the new and the changed segments to the map packed. It reads nothing from the store.
func (c *RecordCodec) Cut(r *judge.InstanceRecord, by SegmentSizeLimits, packed map[SegmentID]string) (head string, _ segmentRanges) {
	rest, in := *r, *r.Live
	rest.Live = &in
	o := segmentDirectory{digest: in.NextDigest()}
	o.extents[StepList], in.History.Steps = in.History.Steps.Cut(by.Length, by.MinInHead, func(number int, segment *segments.ChunkList[judge.Step]) {
		packed[SegmentID{StepList, number}] = c.packSteps(r.Key, number, segment)
		o.digest.Add(segment, lastOfSegment(&r.Live.History, number, segment.Len()))
	})
	in.History.First += uint64(o.extents[StepList].Elements)
	o.extents[RequestList], o.fingerprints, rest.Window = r.Window.Cut(by.Length, by.MinInHead, func(number int, segment *segments.ChunkList[requests.Request]) {
		packed[SegmentID{RequestList, number}] = c.packRequests(r.Key, number, segment)
	})
	first := o.extents[RequestList].First()
	if list := r.Window.List(); list.Extent().Has(first) {
		o.oldestRequests = c.packRequests(r.Key, first, list.Segment(first)) // in memory: from the last head, or read by Window.Add
	} else if o.extents[RequestList].Has(first) {
		o.oldestRequests = packed[SegmentID{RequestList, first}]
	}
	c.buf = appendPacked(c.buf[:0], &rest, &o)
	return string(c.buf), o.extents
}

// join completes r, a record that was just unpacked from a head: it puts the segments in this directory before the steps and requests that
// the head had. The record reads them on demand, through the reader from.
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

// directoryFollows is the value that announces the directory of segments in the packed head of a long record. It stands where other records
// have the sequence number of their first step, which is never 0.
const directoryFollows = 0

func packDirectory(b []byte, o *segmentDirectory) []byte {
	b = append(b, directoryFollows)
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

// directory reads the directory of segments from the packed head of a long record. The caller has read the 0 that announces it.
func (d *RecordDecoder) directory() *segmentDirectory {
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

// segmentHistory wraps the steps of a segment in a history, for packing and unpacking. A forbidden step may refer to its origin, the
// earlier step that explains it, and a packed history leaves out the transition of an origin that it has itself. The sequence numbers of
// this history lie above all real ones, so it has no origin, and the segment spells out each such transition.
func segmentHistory(segment segments.ChunkList[judge.Step]) judge.StepHistory {
	return judge.StepHistory{First: math.MaxInt64, Steps: segments.Of(segment)}
}

func (c *RecordCodec) packSteps(key machine.Key, number int, segment *segments.ChunkList[judge.Step]) string {
	h := segmentHistory(*segment)
	c.buf = packHistory(c.buf[:0], &h, 0)
	return c.finishSegment(key, SegmentID{StepList, number})
}

func (c *RecordCodec) packRequests(key machine.Key, number int, segment *segments.ChunkList[requests.Request]) string {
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
