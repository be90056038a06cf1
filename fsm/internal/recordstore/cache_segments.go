package recordstore

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/storage/kv"
)

// CachedSegments is what the cache knows of the pieces of an identifier.
type CachedSegments struct {
	// stored says which pieces the store has, and packed which the last packed record has.
	stored, packed segmentExtents
	// Unwritten has the packed pieces that the store lacks, or has in an older form. bytes is their memory.
	Unwritten map[SegmentID]string
	bytes     int
	// removable is about the size of all pieces when the record was opened.
	removable int
}

// unwrittenBytes is about the memory of an unwritten piece besides its content.
const unwrittenBytes = 64

// dropUnwritten forgets the unwritten pieces that are not needed any more.
func (p *CachedSegments) dropUnwritten(needless func(SegmentID, string) bool) {
	maps.DeleteFunc(p.Unwritten, needless)
	p.bytes = 0
	for _, packed := range p.Unwritten {
		p.bytes += unwrittenBytes + len(packed)
	}
	if len(p.Unwritten) == 0 {
		p.Unwritten = nil
	}
}

// setPacked notes which pieces a newly packed record has. p may be nil if it has none.
func (p *CachedSegments) setPacked(e segmentExtents) {
	if p != nil {
		p.packed = e
		p.dropUnwritten(func(id SegmentID, _ string) bool { return !e.has(id) })
	}
}

// frozen returns a copy that later changes do not affect. p may be nil.
func (p *CachedSegments) frozen() *CachedSegments {
	if p == nil {
		return nil
	}
	return &CachedSegments{stored: p.stored, packed: p.packed, Unwritten: maps.Clone(p.Unwritten)}
}

// setWritten notes that the store has a frozen copy.
func (p *CachedSegments) setWritten(frozen *CachedSegments) {
	p.stored = frozen.packed
	p.dropUnwritten(func(id SegmentID, packed string) bool { return frozen.Unwritten[id] == packed })
}

// This file takes the pieces of long records to the store, and removes them from it. They are written with their head, in one batch.

// SegmentBounds say how records are cut. A head has the length of its pieces, so a release may change them.
type SegmentBounds struct {
	// Whole is the most steps, and the most requests, of a record that stays one value.
	Whole int
	// Length is that of a piece. A head has at least kept steps and requests, which must be 1 or more.
	Length, Kept int
}

// mustCut reports whether an open record is to be packed as a head and pieces. One that the store has as it is keeps its form.
func (rc *RecordCache) mustCut(c *CacheEntry) bool {
	r := c.Open
	if r.Live == nil || !c.changedAgain {
		return false
	}
	isLong := max(r.Live.History.Len(), r.Window.Len()) > rc.Limits.Segments.Whole
	return HasSegments(r) || rc.Cuts && isLong
}

// cut packs an open record as a head and pieces. That closes it, since its lists do not know the new pieces.
func (rc *RecordCache) cut(c *CacheEntry) {
	if c.segments == nil {
		c.segments = &CachedSegments{}
	}
	if c.segments.Unwritten == nil {
		c.segments.Unwritten = map[SegmentID]string{}
	}
	head, extents := rc.RecordCodec.Cut(c.Open, rc.Limits.Segments, c.segments.Unwritten)
	c.segments.setPacked(extents)
	c.Packed, c.Open = head, nil
	rc.weigh(c)
}

// SegmentReader reads the pieces of one record, for one goroutine. A checkpoint replaces and deletes pieces, so it must have a view of
// the store, or read under the lock of the shard. If it cannot read a piece, it calls fail, and panics with a ReadFailure.
type SegmentReader struct {
	Store kv.Reader
	fail  func(error)
	names *SharedNames
	// Cached may be nil. Its unwritten pieces override the store.
	Cached *CachedSegments
	// onRead, unless nil, hears the size of each packed piece.
	onRead func(bytes int)

	Key     machine.Key
	extents segmentExtents
	// oldestRequests is that of the outline, or empty.
	oldestRequests string
	// fetched has the pieces that readAll has found.
	fetched map[SegmentID]string
}

// segmentReader returns a reader for those who leave the cache as it is.
func (rc *RecordCache) segmentReader(c *CacheEntry) SegmentReader {
	return SegmentReader{Store: rc.Store, fail: rc.fail, Cached: c.segments}
}

// cachingReader returns the reader for a record that is open in the cache. Its pieces count as memory at once, since a retry reads some
// and changes nothing.
func (rc *RecordCache) cachingReader(c *CacheEntry) SegmentReader {
	if c.segments == nil {
		c.segments = &CachedSegments{}
	}
	x := rc.segmentReader(c)
	x.names = rc.Names
	x.onRead = func(bytes int) {
		c.openSize += openPerPacked * bytes
		rc.OpenSize += openPerPacked * bytes
	}
	return x
}

// readersCopy returns a copy of an open record that reads its pieces by itself, since several readers may hold the lock.
func (rc *RecordCache) readersCopy(c *CacheEntry) *judge.InstanceRecord {
	if c.Open.Live == nil { // only an entry that has failed leaves a tombstone open
		return nil
	}
	r, reader := c.Open.Copy(), rc.segmentReader(c)
	reader.serve(r)
	return r
}

// ReadAll reads all pieces of some lists of a record from peek or RecordOf.
func (rc *RecordCache) ReadAll(r *judge.InstanceRecord, lists ...int) {
	if HasSegments(r) {
		rc.segmentReader(cmp.Or(rc.Cache[r.Key], &CacheEntry{})).readAll(r, lists...)
	}
}

func (x *SegmentReader) must(err error) {
	if err != nil {
		x.fail(err)
		panic(ReadFailure{err})
	}
}

// serve lets a record that no other goroutine has read its pieces through x.
func (x *SegmentReader) serve(r *judge.InstanceRecord) {
	x.Key, x.extents = r.Key, ExtentsOf(r)
	r.Live.History.Steps.ReadWith(x.steps)
	r.Window.List().ReadWith(x.requests)
}

// readAll reads all pieces of some lists of a record at once, which is much faster than one after the other.
func (x SegmentReader) readAll(r *judge.InstanceRecord, lists ...int) {
	x.serve(r)
	var ids []SegmentID
	for _, list := range lists {
		for number := x.extents[list].First(); number < x.extents[list].End; number++ {
			ids = append(ids, SegmentID{list, number})
		}
	}
	x.fetched = make(map[SegmentID]string, len(ids))
	for i, packed := range x.Get(ids...) {
		x.fetched[ids[i]] = packed
	}
	for _, id := range ids {
		if id.List == StepList {
			r.Live.History.Steps.Segment(id.Number)
		} else {
			r.Window.List().Segment(id.Number)
		}
	}
}

// Get returns what the store has for pieces, which are in order.
func (x *SegmentReader) Get(ids ...SegmentID) []string {
	keys, values := make([][]byte, len(ids)), make([]string, len(ids))
	for i, id := range ids {
		keys[i] = AppendSegmentKey(make([]byte, 0, 64), x.Key, id)
	}
	if err := x.Store.Get(keys, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		x.must(fmt.Errorf("read a piece of an instance: %w", err))
	}
	return values
}

// packed returns a packed piece, which is empty if it is missing.
func (x *SegmentReader) packed(id SegmentID) string {
	switch {
	case x.oldestRequests != "" && id == SegmentID{RequestList, x.extents[RequestList].First()}:
		return x.oldestRequests
	case x.Cached != nil && x.Cached.Unwritten[id] != "":
		return x.Cached.Unwritten[id]
	case x.fetched[id] != "":
		return x.fetched[id]
	}
	return x.Get(id)[0]
}

// unpack passes the content of a piece to read, which returns the number of its elements.
func (x *SegmentReader) unpack(id SegmentID, read func(*RecordDecoder) int) (err error) {
	packed := x.packed(id)
	if packed == "" {
		return fmt.Errorf("a piece of an instance is missing: %w", ErrMalformed)
	}
	defer CatchMalformed(&err, "a piece of an instance")
	wellFormed(read(contentOf(x.Key, id, packed)) == x.extents[id.List].Length)
	if x.onRead != nil {
		x.onRead(len(packed))
	}
	return nil
}

func (x *SegmentReader) steps(number int) chunks.List[judge.Step] {
	p, h := RecordCodec{Names: x.names}, segmentHistory(chunks.List[judge.Step]{})
	x.must(x.unpack(SegmentID{StepList, number}, func(u *RecordDecoder) int {
		p.unpackHistory(u, &h, 0)
		return h.Len()
	}))
	return *h.Steps.Recent()
}

func (x *SegmentReader) requests(number int) (segment chunks.List[requests.Request]) {
	x.must(x.unpack(SegmentID{RequestList, number}, func(u *RecordDecoder) int {
		n := u.count()
		segment.Grow(n)
		u.requests(n, &judge.InstanceRecord{}, segment.Append)
		return n
	}))
	return segment
}
