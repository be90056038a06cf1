package fsm

import (
	"cmp"
	"fmt"

	"github.com/spexio/spex/fsm/chunks"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/storage/kv"
)

// pieceReader reads the pieces of one record, for one goroutine. A checkpoint replaces and deletes pieces, so it must have a view of
// the store, or read under the lock of the shard. If it cannot read a piece, it calls fail, and panics with a readFailure.
type pieceReader struct {
	store kv.Reader
	fail  func(error)
	names *sharedNames
	// cached may be nil. Its unwritten pieces override the store.
	cached *cachedPieces
	// noteRead, unless nil, hears the size of each packed piece.
	noteRead func(bytes int)

	key     Key
	extents extents
	// oldestRequests is that of the outline, or empty.
	oldestRequests string
	// fetched has the pieces that readAll has found.
	fetched map[pieceID]string
}

// pieceReader returns a reader for those who leave the cache as it is.
func (rs *records) pieceReader(c *cached) pieceReader {
	return pieceReader{store: rs.store, fail: rs.fail, cached: c.pieces}
}

// cachingReader returns the reader for a record that is open in the cache. Its pieces count as memory at once, since a retry reads some
// and changes nothing.
func (rs *records) cachingReader(c *cached) pieceReader {
	if c.pieces == nil {
		c.pieces = &cachedPieces{}
	}
	x := rs.pieceReader(c)
	x.names = rs.names
	x.noteRead = func(bytes int) {
		c.openSize += openPerPacked * bytes
		rs.openSize += openPerPacked * bytes
	}
	return x
}

// readersCopy returns a copy of an open record that reads its pieces by itself, since several readers may hold the lock.
func (rs *records) readersCopy(c *cached) *record {
	if c.open.live == nil { // only an entry that has failed leaves a tombstone open
		return nil
	}
	r, reader := c.open.copy(), rs.pieceReader(c)
	reader.serve(r)
	return r
}

// readAll reads all pieces of some lists of a record from peek or recordOf.
func (rs *records) readAll(r *record, lists ...int) {
	if hasPieces(r) {
		rs.pieceReader(cmp.Or(rs.cache[r.key], &cached{})).readAll(r, lists...)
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

func (x *pieceReader) must(err error) {
	if err != nil {
		x.fail(err)
		panic(readFailure{err})
	}
}

// serve lets a record that no other goroutine has read its pieces through x.
func (x *pieceReader) serve(r *record) {
	x.key, x.extents = r.key, extentsOf(r)
	r.live.history.steps.ReadWith(x.steps)
	r.window.List().ReadWith(x.requests)
}

// readAll reads all pieces of some lists of a record at once, which is much faster than one after the other.
func (x pieceReader) readAll(r *record, lists ...int) {
	x.serve(r)
	var ids []pieceID
	for _, list := range lists {
		for number := x.extents[list].First(); number < x.extents[list].End; number++ {
			ids = append(ids, pieceID{list, number})
		}
	}
	x.fetched = make(map[pieceID]string, len(ids))
	for i, packed := range x.get(ids...) {
		x.fetched[ids[i]] = packed
	}
	for _, id := range ids {
		if id.list == stepList {
			r.live.history.steps.Piece(id.number)
		} else {
			r.window.List().Piece(id.number)
		}
	}
}

// get returns what the store has for pieces, which are in order.
func (x *pieceReader) get(ids ...pieceID) []string {
	keys, values := make([][]byte, len(ids)), make([]string, len(ids))
	for i, id := range ids {
		keys[i] = appendPieceKey(make([]byte, 0, 64), x.key, id)
	}
	if err := x.store.Get(keys, func(i int, value []byte) { values[i] = string(value) }); err != nil {
		x.must(fmt.Errorf("read a piece of an instance: %w", err))
	}
	return values
}

// packed returns a packed piece, which is empty if it is missing.
func (x *pieceReader) packed(id pieceID) string {
	switch {
	case x.oldestRequests != "" && id == pieceID{requestList, x.extents[requestList].First()}:
		return x.oldestRequests
	case x.cached != nil && x.cached.unwritten[id] != "":
		return x.cached.unwritten[id]
	case x.fetched[id] != "":
		return x.fetched[id]
	}
	return x.get(id)[0]
}

// unpack passes the content of a piece to read, which returns the number of its elements.
func (x *pieceReader) unpack(id pieceID, read func(*unpacker) int) (err error) {
	packed := x.packed(id)
	if packed == "" {
		return fmt.Errorf("a piece of an instance is missing: %w", errMalformed)
	}
	defer catchMalformed(&err, "a piece of an instance")
	wellFormed(read(contentOf(x.key, id, packed)) == x.extents[id.list].Length)
	if x.noteRead != nil {
		x.noteRead(len(packed))
	}
	return nil
}

func (x *pieceReader) steps(number int) chunks.List[step] {
	p, h := packer{names: x.names}, pieceHistory(chunks.List[step]{})
	x.must(x.unpack(pieceID{stepList, number}, func(u *unpacker) int {
		p.unpackHistory(u, &h, 0)
		return h.len()
	}))
	return *h.steps.Recent()
}

func (x *pieceReader) requests(number int) (piece chunks.List[requests.Request]) {
	x.must(x.unpack(pieceID{requestList, number}, func(u *unpacker) int {
		n := u.count()
		piece.Grow(n)
		u.requests(n, &record{}, piece.Append)
		return n
	}))
	return piece
}
