package fsm

import (
	"maps"

	"github.com/spexio/spex/internal/storage/kv"
)

// This file takes the pieces of long records to the store, and removes them from it. They are written with their head, in one batch.

// pieceBounds say how records are cut. A head has the length of its pieces, so a release may change them.
type pieceBounds struct {
	// whole is the most steps, and the most requests, of a record that stays one value.
	whole int
	// length is that of a piece. A head has at least kept steps and requests, which must be 1 or more.
	length, kept int
}

// cachedPieces is what the cache knows of the pieces of an identifier.
type cachedPieces struct {
	// stored says which pieces the store has, and packed which the last packed record has.
	stored, packed extents
	// unwritten has the packed pieces that the store lacks, or has in an older form. bytes is their memory.
	unwritten map[pieceID]string
	bytes     int
	// removable is about the size of all pieces when the record was opened.
	removable int
}

// unwrittenBytes is about the memory of an unwritten piece besides its content.
const unwrittenBytes = 64

// dropUnwritten forgets the unwritten pieces that are not needed any more.
func (p *cachedPieces) dropUnwritten(needless func(pieceID, string) bool) {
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
func (p *cachedPieces) setPacked(e extents) {
	if p != nil {
		p.packed = e
		p.dropUnwritten(func(id pieceID, _ string) bool { return !e.has(id) })
	}
}

// frozen returns a copy that later changes do not affect. p may be nil.
func (p *cachedPieces) frozen() *cachedPieces {
	if p == nil {
		return nil
	}
	return &cachedPieces{stored: p.stored, packed: p.packed, unwritten: maps.Clone(p.unwritten)}
}

// noteWritten notes that the store has a frozen copy.
func (p *cachedPieces) noteWritten(frozen *cachedPieces) {
	p.stored = frozen.packed
	p.dropUnwritten(func(id pieceID, packed string) bool { return frozen.unwritten[id] == packed })
}

// mustCut reports whether an open record is to be packed as a head and pieces. One that the store has as it is keeps its form.
func (rs *records) mustCut(c *cached) bool {
	r := c.open
	if r.live == nil || !c.changedAgain {
		return false
	}
	isLong := max(r.live.history.len(), r.window.Len()) > rs.bounds.pieces.whole
	return hasPieces(r) || rs.cuts && isLong
}

// cut packs an open record as a head and pieces. That closes it, since its lists do not know the new pieces.
func (rs *records) cut(c *cached) {
	if c.pieces == nil {
		c.pieces = &cachedPieces{}
	}
	if c.pieces.unwritten == nil {
		c.pieces.unwritten = map[pieceID]string{}
	}
	head, extents := rs.packer.cut(c.open, rs.bounds.pieces, c.pieces.unwritten)
	c.pieces.setPacked(extents)
	c.packed, c.open = head, nil
	rs.weigh(c)
}

// filePieces adds the new pieces of a record to the batch, and deletes those that it has no longer.
func (w *writeBack) filePieces(c *change) {
	p := c.pieces
	keyOf := func(id pieceID) []byte { return w.keep(appendPieceKey(w.room(0), c.cached.key, id)) }
	for id, packed := range p.unwritten {
		w.batch.Pairs = append(w.batch.Pairs, kv.Pair{Key: keyOf(id), Value: []byte{}, Rest: packed, Removed: c.ended && p.stored.has(id)})
	}
	for list, stored := range p.stored {
		for number := stored.First(); number < stored.End; number++ {
			id := pieceID{list, number}
			if p.packed.has(id) {
				number = p.packed[list].End - 1
				continue
			}
			w.batch.Pairs = append(w.batch.Pairs, kv.Pair{Key: keyOf(id)})
		}
	}
	w.contents.hasPieces = true
}
