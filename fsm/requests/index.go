package requests

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/chunks"
)

// index finds the requests of a window by their ids, in a time that does not depend on their number. It is a
// hash table with open addressing. Unlike the window, it changes in place, so only the newest value of a window may
// use it.
type index struct {
	// next is the number of the next request, modulo 2^16. A window holds far fewer requests than that.
	next uint16
	// slots has, for each request, its number in the lower half, and a part of the hash of its id in the upper half. A
	// slot may belong to a request that the window has forgotten. 0 is an empty slot.
	slots []uint32
	// used counts the slots that are not empty.
	used int
}

// indexedFrom is the least number of requests for which a window has an index. Fewer are searched by their tags, of which it has eight.
const indexedFrom = 9

// tagOf returns the upper half of a slot for a hash. It is never 0.
func tagOf(hash uint64) uint32 { return (uint32(hash>>48) | 1) << 16 }

// newIndex returns an index of all requests of a window.
func newIndex(entries *chunks.List[Request]) *index {
	x := &index{slots: make([]uint32, 2<<bits.Len(uint(entries.Len())))}
	for i := range entries.Len() {
		x.add(entries.At(i).ID)
	}
	return x
}

// full reports whether the caller must replace the index before the window grows.
func (x *index) full() bool { return x.used >= len(x.slots)/4*3 }

// add adds the request that was appended to the window.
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

// find returns the position of the newest request with the id, -1 if there is none.
func (x *index) find(entries *chunks.List[Request], id string) int {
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
