// Package oldids has what a shard knows about request ids that it has forgotten. A window is the set of request ids that a shard remembers
// for one instance identifier, to recognise retries. State machines store the results of this package.
package oldids

import (
	"math"
	"slices"
	"time"
)

const (
	// MaxListed bounds the windows in DroppedWindows.Listed.
	MaxListed = 1 << 16
	// ListedFor is how long a window stays in DroppedWindows.Listed, counted from the time in its newest request id.
	ListedFor = 7 * 24 * time.Hour
)

// DroppedWindows summarises the windows of request ids that a shard has dropped. It tells most old ids that the shard never saw from ids
// that it may have forgotten, and errs only towards the second. If the window of an order was dropped with a newest id from noon, a request
// for that order with an id from the morning may be a retry, and one from the evening is new.
//
// Times are Unix nanoseconds. A copy does not change for its readers.
type DroppedWindows struct {
	// Through is the highest time in the request ids of the windows that are not listed.
	Through int64
	// Listed has the windows that were dropped last, in the order in which they were dropped. The upper half of each number is a hash of
	// the instance identifier. The lower half is the Unix second after the window's newest request id.
	Listed []uint64
}

// newestOf returns the time in an element of Listed, in Unix nanoseconds. All request ids of that window are older.
func newestOf(listed uint64) int64 { return int64(uint32(listed)) * int64(time.Second) }

// Add records a dropped window under the hash of its identifier. newest is the highest time in its request ids, or 0 if none has a time.
func (g *DroppedWindows) Add(identifier uint32, newest, now int64) {
	second := newest/int64(time.Second) + 1
	if newest <= max(g.Through, now-int64(ListedFor)) || second > math.MaxUint32 {
		g.Through = max(g.Through, newest)
		return
	}
	g.Listed = append(g.Listed, uint64(identifier)<<32|uint64(second))
	g.Trim(now)
}

// Trim removes windows from the front of Listed while they are too old or too many, and raises Through to cover them.
func (g *DroppedWindows) Trim(now int64) {
	for len(g.Listed) > 0 {
		newest := newestOf(g.Listed[0])
		if len(g.Listed) <= MaxListed && newest > now-int64(ListedFor) {
			return
		}
		g.Through = max(g.Through, newest)
		g.Listed = g.Listed[1:]
	}
	g.Listed = nil
}

// Lists reports whether a listed window may have had a request id with the time at. The window may be listed under the hash of its
// identifier or, after an erasure, under the hash of the identifier's group. Lists scans the whole list.
func (g *DroppedWindows) Lists(identifier, group uint32, at int64) bool {
	return slices.ContainsFunc(g.Listed, func(listed uint64) bool {
		hash := uint32(listed >> 32)
		return (hash == identifier || hash == group) && at < newestOf(listed)
	})
}
