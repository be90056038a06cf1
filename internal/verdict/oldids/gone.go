// Package oldids has what a shard knows about request ids that no window holds. State machines store its results.
package oldids

import (
	"math"
	"slices"
	"time"
)

const (
	// MaxGone bounds Gone.Listed.
	MaxGone = 1 << 16
	// GoneFor is the age of its newest request id up to which an identifier stays in Gone.Listed.
	GoneFor = 7 * 24 * time.Hour
)

// Gone stands for the windows that a shard has dropped. It tells most old ids that the shard never saw from those that it has
// forgotten. Times are Unix nanoseconds. A copy does not change for its readers.
type Gone struct {
	// Through is the highest time in the request ids of the windows that are not listed.
	Through int64
	// Listed has the other windows, in the order in which they were dropped. The upper half of each number is a hash of the
	// identifier. The lower half is the Unix second after its newest request id.
	Listed []uint64
}

func newestOf(listed uint64) int64 { return int64(uint32(listed)) * int64(time.Second) }

// Add notes a dropped window. newest is the highest time in its ids, or 0 if none has a time.
func (g *Gone) Add(identifier uint32, newest, now int64) {
	second := newest/int64(time.Second) + 1
	if newest <= max(g.Through, now-int64(GoneFor)) || second > math.MaxUint32 {
		g.Through = max(g.Through, newest)
		return
	}
	g.Listed = append(g.Listed, uint64(identifier)<<32|uint64(second))
	g.Trim(now)
}

// Trim lets Through stand for the first windows of the list, while they are too old or too many.
func (g *Gone) Trim(now int64) {
	for len(g.Listed) > 0 {
		newest := newestOf(g.Listed[0])
		if len(g.Listed) <= MaxGone && newest > now-int64(GoneFor) {
			return
		}
		g.Through = max(g.Through, newest)
		g.Listed = g.Listed[1:]
	}
	g.Listed = nil
}

// Lists reports whether a listed window with one of two hashes may have had an id with a time. It reads the whole list.
func (g *Gone) Lists(identifier, group uint32, at int64) bool {
	return slices.ContainsFunc(g.Listed, func(listed uint64) bool {
		hash := uint32(listed >> 32)
		return (hash == identifier || hash == group) && at < newestOf(listed)
	})
}
