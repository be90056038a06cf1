package join

import (
	"container/list"
	"sync"
	"time"
)

const (
	// LinkPatience is how long a row may meet the condition of once and lead to no instance.
	LinkPatience = time.Minute
	// maxUnlinked bounds the rows that wait. Beyond it, the oldest are late at once.
	maxUnlinked = 100_000
)

// Unlinked has the rows that meet the condition of once, and lead to no instance yet. Programs fill keys in later transactions, so
// that is no fault at first. Only this process knows of them, so their changes are not confirmed while they wait: the next run must
// meet them again. It is safe for concurrent use.
type Unlinked struct {
	// pass is Output.Mark.
	pass func(stored func())

	mu sync.Mutex // guards the fields below
	// waiting has a *Waiting for each row, the oldest first, and byKey its element.
	waiting list.List
	byKey   map[uint64]*list.Element
	// last is the newest mark of the source.
	last func()
}

// Waiting is a row of Unlinked.
type Waiting struct {
	Place string
	Why   error

	key   uint64
	since time.Time
	// before is the last mark that does not cover its change. It may be nil.
	before func()
}

// note returns the oldest row if that must make room.
func (u *Unlinked) note(key uint64, place string, why error) (late *Waiting) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byKey[key] != nil {
		return nil
	} else if len(u.byKey) >= maxUnlinked {
		late = u.remove(u.waiting.Front())
	}
	u.byKey[key] = u.waiting.PushBack(&Waiting{place, why, key, time.Now(), u.last})
	return late
}

func (u *Unlinked) remove(e *list.Element) *Waiting {
	w := u.waiting.Remove(e).(*Waiting)
	delete(u.byKey, w.key)
	return w
}

func (u *Unlinked) forget(key uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.byKey[key]; e != nil {
		u.remove(e)
	}
}

// reset forgets all rows, whose changes will be read again.
func (u *Unlinked) reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.waiting.Init()
	u.byKey, u.last = map[uint64]*list.Element{}, nil
}

// mark takes one of the source.
func (u *Unlinked) mark(stored func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last = stored
	u.release()
}

// release passes on the newest mark that covers no row that waits.
func (u *Unlinked) release() {
	stored := u.last
	if oldest := u.waiting.Front(); oldest != nil {
		stored = oldest.Value.(*Waiting).before
	}
	if stored != nil {
		u.pass(stored)
	}
}

// Expire calls late with the rows that have waited since before a time, and then lets their changes be confirmed.
func (u *Unlinked) Expire(before time.Time, late func(*Waiting)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n := u.waiting.Len()
	for e := u.waiting.Front(); e != nil && e.Value.(*Waiting).since.Before(before); e = u.waiting.Front() {
		late(u.remove(e))
	}
	if u.waiting.Len() < n {
		u.release()
	}
}
