package requests

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/segments"
)

// index finds the requests of a window by their ids, in a time that does not depend on their number. It is a hash table with open
// addressing, and covers only the requests that lie in no stored segment. Copies of a window share it, and it changes in place, so only the
// newest copy may use it.
type index struct {
	// next is the serial number that the next added request gets, modulo 2^16. A window holds far fewer requests than that, so a request's
	// number tells its position.
	next uint16
	// slots is the hash table. A slot has a request's serial number in its lower 16 bits, and a part of the hash of its id in the upper 16.
	// It may belong to a request that the window has forgotten. 0 is an empty slot.
	slots []uint32
	// used counts the slots of the hash table that are not empty, to tell when the table must be rebuilt.
	used int
}

// indexedFrom is the least number of requests for which a window builds a hash table of their ids. With fewer, it compares a one-byte hash
// of each id, and eight of those fit into one word (Window.tags).
const indexedFrom = 9

// tagOf returns the upper 16 bits of a request's slot in the hash table, taken from the hash of its id. It is never 0, which means empty.
func tagOf(hash uint64) uint32 { return (uint32(hash>>48) | 1) << 16 }

// newIndex returns a hash table of the ids in entries, which are the requests of a window that lie in no stored segment.
func newIndex(entries *segments.ChunkList[Request]) *index {
	x := &index{slots: make([]uint32, 2<<bits.Len(uint(entries.Len())))}
	for i := range entries.Len() {
		x.add(entries.At(i).ID)
	}
	return x
}

// full reports whether three quarters of the hash table are used, so that the caller must build a new one for the next request.
func (x *index) full() bool { return x.used >= len(x.slots)/4*3 }

// add enters the id of the request that was just appended to the window into the hash table.
func (x *index) add(id string) {
	hash := xxhash.Sum64String(id)
	i := int(hash) & (len(x.slots) - 1)
	for x.slots[i] != 0 {
		i = (i + 1) & (len(x.slots) - 1)
	}
	x.slots[i] = tagOf(hash) | uint32(x.next)
	x.next++
	x.used++
}

// find returns the position in entries, the indexed requests of a window, of the newest request with the id, or -1 if there is none.
func (x *index) find(entries *segments.ChunkList[Request], id string) int {
	hash := xxhash.Sum64String(id)
	found, n := -1, entries.Len()
	for i := int(hash) & (len(x.slots) - 1); x.slots[i] != 0; i = (i + 1) & (len(x.slots) - 1) {
		if x.slots[i]&^0xffff != tagOf(hash) {
			continue
		}
		// The last request of the window has the number next-1. A request that the window has forgotten gets a
		// negative position.
		if at := n - 1 - int(x.next-1-uint16(x.slots[i])); at > found && entries.At(at).ID == id {
			found = at
		}
	}
	return found
}
