package outbox

import (
	"math"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// A row waits in the table while it lacks what another source may still bring. Each poll tries the young ones again. The old ones lie
// below a floor, where they cost a poll nothing, and a sweep goes through them at its own pace. The relay remembers only their
// instances, whose later rows wait too.

// maxWaiters bounds the instances of waiters, to about 2 MB. The rows of further instances may pass each other, as late steps.
const maxWaiters = 100_000

// waiters describes rows that wait. The zero value has none.
type waiters struct {
	instances map[uint64]struct{}
	// oldest is the time of the oldest row, and adopting that of the oldest one that would adopt its instance, in Unix nanoseconds.
	oldest, adopting int64
}

func (ws *waiters) add(w *row) {
	if ws.instances == nil {
		*ws = waiters{map[uint64]struct{}{}, math.MaxInt64, math.MaxInt64}
	}
	if len(ws.instances) < maxWaiters {
		ws.instances[xxhash.Sum64String(w.Step.Id)] = struct{}{}
	}
	ws.oldest = min(ws.oldest, w.created.UnixNano())
	if w.Step.Adopt {
		ws.adopting = min(ws.adopting, w.created.UnixNano())
	}
}

func (ws *waiters) isEmpty() bool { return ws.instances == nil }

func (ws *waiters) has(w *row) bool {
	if ws.isEmpty() {
		return false
	}
	_, found := ws.instances[xxhash.Sum64String(w.Step.Id)]
	return found
}

// A waitingRoom knows which rows wait. It is safe for concurrent use, and the zero value is empty.
type waitingRoom struct {
	mu sync.Mutex // guards the fields below
	// floor is the number up to which rows are left to the sweep, and rising what it will be after this poll.
	floor, rising int64
	// young has the rows of this poll, unswept those below the floor when the sweep began or since, and swept those that it has left.
	young, unswept, swept waiters
}

// admits reports whether no earlier row of the same instance waits. If one does, the row waits too. A beginning ends the wait.
func (r *waitingRoom) admits(w *row) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	behind := r.swept.has(w) || w.n > r.floor && (r.young.has(w) || r.unswept.has(w))
	if !behind || w.begins() {
		return true
	}
	r.addLocked(w)
	return false
}

func (r *waitingRoom) add(w *row) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addLocked(w)
}

func (r *waitingRoom) addLocked(w *row) {
	switch {
	case w.n <= r.floor:
		r.swept.add(w)
	case w.n <= r.rising:
		r.unswept.add(w)
	default:
		r.young.add(w)
	}
}

// beginPoll says that all rows above the floor are about to be tried. No further row will get a number up to final.
func (r *waitingRoom) beginPoll(final int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rising, r.young = max(r.floor, final), waiters{}
}

// endPoll raises the floor, and reports whether rows wait above it.
func (r *waitingRoom) endPoll() (youngWait bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.unswept.isEmpty() {
		r.floor = r.rising
	}
	return !r.young.isEmpty()
}

// endSweep says that the sweep has reached the floor.
func (r *waitingRoom) endSweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unswept, r.swept = r.swept, waiters{}
	if r.unswept.isEmpty() {
		r.floor = 0
	}
}

// clear forgets all rows, so that the next poll tries them.
func (r *waitingRoom) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.floor, r.unswept, r.swept = 0, waiters{}, waiters{}
}

// isOccupied reports whether any row waits.
func (r *waitingRoom) isOccupied() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.young.isEmpty() || r.floor > 0
}

// below returns the floor, and the times of waiters for the rows up to it.
func (r *waitingRoom) below() (floor, oldest, adopting int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest, adopting = math.MaxInt64, math.MaxInt64
	for _, ws := range []*waiters{&r.unswept, &r.swept} {
		if !ws.isEmpty() {
			oldest, adopting = min(oldest, ws.oldest), min(adopting, ws.adopting)
		}
	}
	return r.floor, oldest, adopting
}

// Await implements source.Turn.
func (w *row) Await() bool {
	w.stays = w.round.announced.await() != nil || !w.round.room.admits(w)
	return !w.stays
}

// Postpone implements source.Turn.
func (w *row) Postpone() {
	w.stays = true
	w.round.room.add(w)
}
