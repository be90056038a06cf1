package recordstore

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
)

// CachedSegments tracks which segments of one record the store has, and holds those that it still lacks. A checkpoint writes and deletes
// them in the same batch as their head.
type CachedSegments struct {
	// stored says which segments the store has, and packed which ones the record had when it was last packed.
	stored, packed segmentRanges
	// Unwritten has the packed segments that the store lacks, or has in an older form, until a checkpoint writes them. bytes is their
	// memory.
	Unwritten map[SegmentID]string
	bytes     int
	// removable is about the packed size of all the record's segments when it was last opened. If the instance is removed, the store is
	// told that it can reclaim that many bytes.
	removable int
}

// unwrittenBytes is about the memory, besides its content, of a segment that the cache holds until a checkpoint writes it.
const unwrittenBytes = 64

// dropUnwritten discards those of the segments awaiting a checkpoint for which needless returns true, and sums up the memory of the rest.
func (s *CachedSegments) dropUnwritten(needless func(SegmentID, string) bool) {
	maps.DeleteFunc(s.Unwritten, needless)
	s.bytes = 0
	for _, packed := range s.Unwritten {
		s.bytes += unwrittenBytes + len(packed)
	}
	if len(s.Unwritten) == 0 {
		s.Unwritten = nil
	}
}

// setPacked records that the record was just packed with the segments e, and discards the unwritten segments that are not among them. The
// receiver may be nil, for a record that never had segments.
func (s *CachedSegments) setPacked(e segmentRanges) {
	if s != nil {
		s.packed = e
		s.dropUnwritten(func(id SegmentID, _ string) bool { return !e.has(id) })
	}
}

// frozen returns a copy for a checkpoint or a snapshot of the shard, which later changes of the record do not affect. It is nil if s is.
func (s *CachedSegments) frozen() *CachedSegments {
	if s == nil {
		return nil
	}
	return &CachedSegments{stored: s.stored, packed: s.packed, Unwritten: maps.Clone(s.Unwritten)}
}

// setWritten records that a checkpoint has written the record's segments. The parameter frozen is the copy of s that the checkpoint took
// when it began. Segments that have changed since stay unwritten.
func (s *CachedSegments) setWritten(frozen *CachedSegments) {
	s.stored = frozen.packed
	s.dropUnwritten(func(id SegmentID, packed string) bool { return frozen.Unwritten[id] == packed })
}

// SegmentSizeLimits says when and how a long record is cut into a head and segments. A head stores the length of its segments, so a new
// release may change these limits and still read the stored records.
type SegmentSizeLimits struct {
	// MaxUncut is the most steps, and the most remembered requests, that a record can have without being cut into a head and segments.
	MaxUncut int
	// Length is the number of steps or requests in a segment. MinInHead is how many of the newest steps, and of the newest requests, a cut
	// leaves in the head at least. It must be 1 or more.
	Length, MinInHead int
}

// mustCut reports whether an open record is to be packed as a head and segments. A record that has not changed since the last checkpoint
// began keeps the form in which it is stored.
func (rc *RecordCache) mustCut(c *CacheEntry) bool {
	r := c.Open
	if r.Live == nil || !c.changedAgain {
		return false
	}
	isLong := max(r.Live.History.Len(), r.Window.Len()) > rc.Limits.Segments.MaxUncut
	return HasSegments(r) || rc.cutsLongRecords() && isLong
}

// cutsLongRecords reports whether long records are packed as a head and segments.
func (rc *RecordCache) cutsLongRecords() bool { return rc.Level >= feature.Pieces }

// cut packs the open record of c as a head and segments, and holds the new segments for the next checkpoint. It frees the open form, whose
// history and request window do not know the new segments.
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
	rc.updateSizes(c)
}

// SegmentReader reads the segments of one record, for one goroutine. A checkpoint replaces and deletes segments, so the reader needs either
// a pinned view of the store or the shard's lock. If it cannot read a segment, it reports the error to its callback fail, and panics with a
// ReadFailure.
type SegmentReader struct {
	Store kv.Reader
	fail  func(error)
	names *NameInterner
	// Cached has the record's segments that no checkpoint has written yet. They override those in the store. It may be nil.
	Cached *CachedSegments
	// onRead, unless nil, is called with the packed size of each segment that is unpacked, so that the cache can count the memory.
	onRead func(bytes int)

	Key     machine.Key
	extents segmentRanges
	// oldestRequests is the oldest packed segment of the request window, or empty. The record's head has a copy of it, which saves a read
	// of the store when the window forgets a request.
	oldestRequests string
	// fetched has packed segments that were read from the store ahead of their use, all in one read.
	fetched map[SegmentID]string
}

// segmentReader returns a reader of the segments of the record in c. Reading through it leaves the cache as it is.
func (rc *RecordCache) segmentReader(c *CacheEntry) SegmentReader {
	return SegmentReader{Store: rc.Store, fail: rc.fail, Cached: c.segments}
}

// cachingReader returns a reader of segments for a record that is open in the cache. Each segment that it reads counts against the cache's
// memory budget at once. Nothing else would count it, since the answer to a retry reads segments without changing the record.
func (rc *RecordCache) cachingReader(c *CacheEntry) SegmentReader {
	if c.segments == nil {
		c.segments = &CachedSegments{}
	}
	reader := rc.segmentReader(c)
	reader.names = rc.Names
	reader.onRead = func(bytes int) {
		c.openSize += openPerPacked * bytes
		rc.OpenSize += openPerPacked * bytes
	}
	return reader
}

// readersCopy returns a copy of the open, long record of c, with its own reader of segments. Reading a segment adds it to the record's
// memory, so the readers, several of which may hold the lock, cannot share the cached record.
func (rc *RecordCache) readersCopy(c *CacheEntry) *judge.InstanceRecord {
	if c.Open.Live == nil { // only a log entry that has failed leaves a tombstone open
		return nil
	}
	r, reader := c.Open.Copy(), rc.segmentReader(c)
	reader.attachTo(r)
	return r
}

// ReadAll brings segments of the record r into memory, with one read of the store. lists says which: all of the history (StepList), all of
// the request window (RequestList), or both. r must be a reader's record, as Peek and RecordOf return it.
func (rc *RecordCache) ReadAll(r *judge.InstanceRecord, lists ...int) {
	if HasSegments(r) {
		rc.segmentReader(cmp.Or(rc.Entries[r.Key], &CacheEntry{})).readAll(r, lists...)
	}
}

func (sr *SegmentReader) must(err error) {
	if err != nil {
		sr.fail(err)
		panic(ReadFailure{err})
	}
}

// attachTo makes the history and the request window of r read their segments through this reader. No other goroutine may have the record.
func (sr *SegmentReader) attachTo(r *judge.InstanceRecord) {
	sr.Key, sr.extents = r.Key, ExtentsOf(r)
	r.Live.History.Steps.ReadWith(sr.steps)
	r.Window.List().ReadWith(sr.requests)
}

// readAll brings segments of the record r into memory with one read of the store, which is much faster than one read for each. lists says
// which: all of the history (StepList), all of the request window (RequestList), or both.
func (sr SegmentReader) readAll(r *judge.InstanceRecord, lists ...int) {
	sr.attachTo(r)
	var ids []SegmentID
	for _, list := range lists {
		for number := sr.extents[list].First(); number < sr.extents[list].End; number++ {
			ids = append(ids, SegmentID{list, number})
		}
	}
	sr.fetched = make(map[SegmentID]string, len(ids))
	for i, packed := range sr.Get(ids...) {
		sr.fetched[ids[i]] = packed
	}
	for _, id := range ids {
		if id.List == StepList {
			r.Live.History.Steps.Segment(id.Number)
		} else {
			r.Window.List().Segment(id.Number)
		}
	}
}

// Get reads packed segments from the store alone. The ids must be in order. The value of a segment that the store lacks is empty.
func (sr *SegmentReader) Get(ids ...SegmentID) []string {
	keys, values := make([][]byte, len(ids)), make([]string, len(ids))
	for i, id := range ids {
		keys[i] = AppendSegmentKey(make([]byte, 0, 64), sr.Key, id)
	}
	if err := sr.Store.Get(keys, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		sr.must(fmt.Errorf("read a piece of an instance: %w", err))
	}
	return values
}

// packed returns the packed segment with the given id, from memory if possible and otherwise from the store. It is empty if neither has it.
func (sr *SegmentReader) packed(id SegmentID) string {
	switch {
	case sr.oldestRequests != "" && id == SegmentID{RequestList, sr.extents[RequestList].First()}:
		return sr.oldestRequests
	case sr.Cached != nil && sr.Cached.Unwritten[id] != "":
		return sr.Cached.Unwritten[id]
	case sr.fetched[id] != "":
		return sr.fetched[id]
	}
	return sr.Get(id)[0]
}

// unpack verifies the checksum of the segment with the given id, and passes its content to the function read. That must decode it, and
// return the number of its steps or requests, which unpack verifies too.
func (sr *SegmentReader) unpack(id SegmentID, read func(*RecordDecoder) int) (err error) {
	packed := sr.packed(id)
	if packed == "" {
		return fmt.Errorf("a piece of an instance is missing: %w", ErrMalformed)
	}
	defer CatchMalformed(&err, "a piece of an instance")
	wellFormed(read(checkedContent(sr.Key, id, packed)) == sr.extents[id.List].Length)
	if sr.onRead != nil {
		sr.onRead(len(packed))
	}
	return nil
}

// steps reads and unpacks the segment of the record's history that has the given number.
func (sr *SegmentReader) steps(number int) segments.ChunkList[judge.Step] {
	codec, h := RecordCodec{Names: sr.names}, segmentHistory(segments.ChunkList[judge.Step]{})
	sr.must(sr.unpack(SegmentID{StepList, number}, func(d *RecordDecoder) int {
		codec.unpackHistory(d, &h, 0)
		return h.Len()
	}))
	return *h.Steps.Recent()
}

// requests reads and unpacks the segment of the record's request window that has the given number.
func (sr *SegmentReader) requests(number int) (segment segments.ChunkList[requests.Request]) {
	sr.must(sr.unpack(SegmentID{RequestList, number}, func(d *RecordDecoder) int {
		n := d.count()
		segment.Grow(n)
		d.requests(n, &judge.InstanceRecord{}, segment.Append)
		return n
	}))
	return segment
}
