package requests

import (
	"cmp"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
)

// MaxAhead is the most ids from clients with fast clocks that a window still recognises, by their hashes, after it has forgotten their
// requests. Beyond that, it gives up the earliest of them, and all unknown ids up to the time in that id are refused.
const MaxAhead = 4096

// Ahead is a request from a client with a fast clock that a window has forgotten. The time in its id (UUIDv7) was later than that of the
// Raft log when the request was applied.
//
// Unknown ids up to the newest time in a forgotten id are refused (Window.EvictedThrough). An id from a fast clock must not raise that
// time, or the new requests of all clients whose clocks are right would be refused. But a late retry of the request looks like a new
// request of such a client. So the window keeps a hash of each such id, until it forgets a request that was applied after the time in the
// id.
type Ahead struct {
	// Time is the time in the id, in Unix milliseconds.
	Time int64
	// Hash is the hash of the request id, by which a late retry is recognised.
	Hash uint64
}

func compareAhead(a, b Ahead) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Hash, b.Hash))
}

// Ahead returns the time and hash of each forgotten request id that came from a client with a fast clock, ordered by time and hash. The
// caller must not change them.
func (w *Window) Ahead() []Ahead { return w.ahead }

// SetAhead sets the window's list of forgotten request ids from clients with fast clocks, when the window is loaded from its stored form.
// The list must be ordered by time and hash.
func (w *Window) SetAhead(list []Ahead) { w.ahead = list }

// forget records that the window is dropping e, its oldest request, so that a late retry of it is refused and not applied again. Usually
// all unknown ids up to the time in e's id are refused from then on. But if fair is set and that time was in the future when e was applied,
// the window keeps a hash of this one id instead, so that a fast clock does not lock out other clients.
func (w *Window) forget(e *Request, fair bool) {
	applied := e.At / int64(time.Millisecond)
	if ms, ok := TimeOf(e.ID); ok {
		if !fair || ms <= applied {
			w.EvictedThrough = max(w.EvictedThrough, ms)
		} else {
			w.addAhead(Ahead{Time: ms, Hash: xxhash.Sum64String(e.ID)})
		}
	}
	passed := 0
	for passed < len(w.ahead) && (w.ahead[passed].Time <= applied || len(w.ahead)-passed > MaxAhead) {
		passed++
	}
	if passed > 0 {
		w.EvictedThrough = max(w.EvictedThrough, w.ahead[passed-1].Time)
		w.ahead = w.ahead[passed:]
	}
}

// addAhead inserts a into the window's sorted list of forgotten ids from clients with fast clocks. Readers of earlier copies of the window
// do not see the change.
func (w *Window) addAhead(a Ahead) {
	if n := len(w.ahead); n == 0 || compareAhead(w.ahead[n-1], a) < 0 {
		w.ahead = append(w.ahead, a)
		return
	}
	if i, found := slices.BinarySearchFunc(w.ahead, a, compareAhead); !found {
		w.ahead = slices.Insert(slices.Clone(w.ahead), i, a)
	}
}

// MayHaveForgotten reports whether a request that the window does not hold may have been applied and forgotten since. ms is the time in its
// id, in Unix milliseconds.
func (w *Window) MayHaveForgotten(id string, ms int64) bool {
	if ms <= w.EvictedThrough {
		return true
	}
	if n := len(w.ahead); n == 0 || ms > w.ahead[n-1].Time {
		return false
	}
	_, found := slices.BinarySearchFunc(w.ahead, Ahead{Time: ms, Hash: xxhash.Sum64String(id)}, compareAhead)
	return found
}
