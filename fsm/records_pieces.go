package fsm

import (
	"maps"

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

// fileSegments adds the new pieces of a record to the batch, and deletes those that it has no longer.
func (w *writeBack) fileSegments(c *recordWrite) {
	p := c.segments
	keyOf := func(id segmentID) []byte { return w.keep(appendSegmentKey(w.allocate(0), c.cached.key, id)) }
	for id, packed := range p.unwritten {
		w.batch.Pairs = append(w.batch.Pairs, kv.Pair{Key: keyOf(id), Value: []byte{}, Rest: packed, Removed: c.ended && p.stored.has(id)})
	}
	for list, stored := range p.stored {
		for number := stored.First(); number < stored.End; number++ {
			id := segmentID{list, number}
			if p.packed.has(id) {
				number = p.packed[list].End - 1
				continue
			}
			w.batch.Pairs = append(w.batch.Pairs, kv.Pair{Key: keyOf(id)})
		}
	}
	w.contents.hasSegments = true
}
