package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/storage/kv"
)

// This file takes the pieces of long records to the store, and removes them from it. They are written with their head, in one batch.

// segmentBounds say how records are cut. A head has the length of its pieces, so a release may change them.
type segmentBounds struct {
	// whole is the most steps, and the most requests, of a record that stays one value.
	whole int
	// length is that of a piece. A head has at least kept steps and requests, which must be 1 or more.
	length, kept int
}

// cachedSegments is what the cache knows of the pieces of an identifier.
type cachedSegments struct {
	// stored says which pieces the store has, and packed which the last packed record has.
	stored, packed segmentExtents
	// unwritten has the packed pieces that the store lacks, or has in an older form. bytes is their memory.
	unwritten map[segmentID]string
	bytes     int
	// removable is about the size of all pieces when the record was opened.
	removable int
}

// unwrittenBytes is about the memory of an unwritten piece besides its content.
const unwrittenBytes = 64

// dropUnwritten forgets the unwritten pieces that are not needed any more.
func (p *cachedSegments) dropUnwritten(needless func(segmentID, string) bool) {
	maps.DeleteFunc(p.unwritten, needless)
	p.bytes = 0
	for _, packed := range p.unwritten {
		p.bytes += unwrittenBytes + len(packed)
	}
	if len(p.unwritten) == 0 {
		p.unwritten = nil
	}
}

// setPacked notes which pieces a newly packed record has. p may be nil if it has none.
func (p *cachedSegments) setPacked(e segmentExtents) {
	if p != nil {
		p.packed = e
		p.dropUnwritten(func(id segmentID, _ string) bool { return !e.has(id) })
	}
}

// frozen returns a copy that later changes do not affect. p may be nil.
func (p *cachedSegments) frozen() *cachedSegments {
	if p == nil {
		return nil
	}
	return &cachedSegments{stored: p.stored, packed: p.packed, unwritten: maps.Clone(p.unwritten)}
}

// setWritten notes that the store has a frozen copy.
func (p *cachedSegments) setWritten(frozen *cachedSegments) {
	p.stored = frozen.packed
	p.dropUnwritten(func(id segmentID, packed string) bool { return frozen.unwritten[id] == packed })
}

// mustCut reports whether an open record is to be packed as a head and pieces. One that the store has as it is keeps its form.
func (rc *recordCache) mustCut(c *cacheEntry) bool {
	r := c.open
	if r.live == nil || !c.changedAgain {
		return false
	}
	isLong := max(r.live.history.len(), r.window.Len()) > rc.limits.segments.whole
	return hasSegments(r) || rc.cuts && isLong
}

// cut packs an open record as a head and pieces. That closes it, since its lists do not know the new pieces.
func (rc *recordCache) cut(c *cacheEntry) {
	if c.segments == nil {
		c.segments = &cachedSegments{}
	}
	if c.segments.unwritten == nil {
		c.segments.unwritten = map[segmentID]string{}
	}
	head, extents := rc.recordCodec.cut(c.open, rc.limits.segments, c.segments.unwritten)
	c.segments.setPacked(extents)
	c.packed, c.open = head, nil
	rc.weigh(c)
}

// segmentReader reads the pieces of one record, for one goroutine. A checkpoint replaces and deletes pieces, so it must have a view of
// the store, or read under the lock of the shard. If it cannot read a piece, it calls fail, and panics with a readFailure.
type segmentReader struct {
	store kv.Reader
	fail  func(error)
	names *sharedNames
	// cached may be nil. Its unwritten pieces override the store.
	cached *cachedSegments
	// onRead, unless nil, hears the size of each packed piece.
	onRead func(bytes int)

	key     Key
	extents segmentExtents
	// oldestRequests is that of the outline, or empty.
	oldestRequests string
	// fetched has the pieces that readAll has found.
	fetched map[segmentID]string
}

// segmentReader returns a reader for those who leave the cache as it is.
func (rc *recordCache) segmentReader(c *cacheEntry) segmentReader {
	return segmentReader{store: rc.store, fail: rc.fail, cached: c.segments}
}

// cachingReader returns the reader for a record that is open in the cache. Its pieces count as memory at once, since a retry reads some
// and changes nothing.
func (rc *recordCache) cachingReader(c *cacheEntry) segmentReader {
	if c.segments == nil {
		c.segments = &cachedSegments{}
	}
	x := rc.segmentReader(c)
	x.names = rc.names
	x.onRead = func(bytes int) {
		c.openSize += openPerPacked * bytes
		rc.openSize += openPerPacked * bytes
	}
	return x
}

// readersCopy returns a copy of an open record that reads its pieces by itself, since several readers may hold the lock.
func (rc *recordCache) readersCopy(c *cacheEntry) *instanceRecord {
	if c.open.live == nil { // only an entry that has failed leaves a tombstone open
		return nil
	}
	r, reader := c.open.copy(), rc.segmentReader(c)
	reader.serve(r)
	return r
}

// readAll reads all pieces of some lists of a record from peek or recordOf.
func (rc *recordCache) readAll(r *instanceRecord, lists ...int) {
	if hasSegments(r) {
		rc.segmentReader(cmp.Or(rc.cache[r.key], &cacheEntry{})).readAll(r, lists...)
	}
}

// endAtFailedRead is deferred by a method of Shard that may read pieces outside of Apply. Shard.Err tells its caller of the failure.
func endAtFailedRead() {
	switch p := recover().(type) {
	case nil, readFailure:
	default:
		panic(p)
	}
}

func (x *segmentReader) must(err error) {
	if err != nil {
		x.fail(err)
		panic(readFailure{err})
	}
}

// serve lets a record that no other goroutine has read its pieces through x.
func (x *segmentReader) serve(r *instanceRecord) {
	x.key, x.extents = r.key, extentsOf(r)
	r.live.history.steps.ReadWith(x.steps)
	r.window.List().ReadWith(x.requests)
}

// readAll reads all pieces of some lists of a record at once, which is much faster than one after the other.
func (x segmentReader) readAll(r *instanceRecord, lists ...int) {
	x.serve(r)
	var ids []segmentID
	for _, list := range lists {
		for number := x.extents[list].First(); number < x.extents[list].End; number++ {
			ids = append(ids, segmentID{list, number})
		}
	}
	x.fetched = make(map[segmentID]string, len(ids))
	for i, packed := range x.get(ids...) {
		x.fetched[ids[i]] = packed
	}
	for _, id := range ids {
		if id.list == stepList {
			r.live.history.steps.Segment(id.number)
		} else {
			r.window.List().Segment(id.number)
		}
	}
}

// get returns what the store has for pieces, which are in order.
func (x *segmentReader) get(ids ...segmentID) []string {
	keys, values := make([][]byte, len(ids)), make([]string, len(ids))
	for i, id := range ids {
		keys[i] = appendSegmentKey(make([]byte, 0, 64), x.key, id)
	}
	if err := x.store.Get(keys, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		x.must(fmt.Errorf("read a piece of an instance: %w", err))
	}
	return values
}

// packed returns a packed piece, which is empty if it is missing.
func (x *segmentReader) packed(id segmentID) string {
	switch {
	case x.oldestRequests != "" && id == segmentID{requestList, x.extents[requestList].First()}:
		return x.oldestRequests
	case x.cached != nil && x.cached.unwritten[id] != "":
		return x.cached.unwritten[id]
	case x.fetched[id] != "":
		return x.fetched[id]
	}
	return x.get(id)[0]
}

// unpack passes the content of a piece to read, which returns the number of its elements.
func (x *segmentReader) unpack(id segmentID, read func(*recordDecoder) int) (err error) {
	packed := x.packed(id)
	if packed == "" {
		return fmt.Errorf("a piece of an instance is missing: %w", errMalformed)
	}
	defer catchMalformed(&err, "a piece of an instance")
	wellFormed(read(contentOf(x.key, id, packed)) == x.extents[id.list].Length)
	if x.onRead != nil {
		x.onRead(len(packed))
	}
	return nil
}

func (x *segmentReader) steps(number int) chunks.List[step] {
	p, h := recordCodec{names: x.names}, segmentHistory(chunks.List[step]{})
	x.must(x.unpack(segmentID{stepList, number}, func(u *recordDecoder) int {
		p.unpackHistory(u, &h, 0)
		return h.len()
	}))
	return *h.steps.Recent()
}

func (x *segmentReader) requests(number int) (segment chunks.List[requests.Request]) {
	x.must(x.unpack(segmentID{requestList, number}, func(u *recordDecoder) int {
		n := u.count()
		segment.Grow(n)
		u.requests(n, &instanceRecord{}, segment.Append)
		return n
	}))
	return segment
}

// A packed piece ends with a checksum, which also covers its key.
const checksumBytes = 4

// contentOf checks a packed piece. Its callers defer catchMalformed.
func contentOf(key Key, id segmentID, packed string) *recordDecoder {
	u := recordDecoder{data: packed}
	content := u.take(len(packed) - checksumBytes)
	wellFormed(binary.BigEndian.Uint32([]byte(u.data)) == checksumOf(key, id, xxhash.Sum64String(content)))
	return &recordDecoder{data: content}
}
