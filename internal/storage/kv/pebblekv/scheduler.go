package pebblekv

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// scheduler bounds the compactions that run at once in all databases, and lets the databases take turns. Pebble's own
// scheduler knows one database, and wakes up ten times a second.
type scheduler struct {
	mu      sync.Mutex // guards the fields below, and those of each turn
	free    int
	waiting []*turn
}

// turn is the part of one database in the scheduler. It implements pebble.CompactionScheduler, and is the handle of
// each compaction that it grants.
type turn struct {
	*scheduler
	db pebble.DBForCompaction
	// done is called after each compaction, without any lock.
	done func()
	// spare is Options.Spare.
	spare func() uint64
	// offers counts the goroutines that are about to call db.
	offers sync.WaitGroup

	running int
	stopped bool
	// pause is set for a while after a failure, since Pebble would try again at once.
	pause *time.Timer
	// patience is the length of the last pause, or 0 if a compaction has succeeded since.
	patience time.Duration
}

// NewScheduler returns the scheduler for one Pebble database that is no Store. It runs one compaction at a time. A database needs it
// if its Compact is called with a context that can end, since Pebble's own scheduler may then panic: see schedule.
func NewScheduler() pebble.CompactionScheduler {
	return &turn{scheduler: &scheduler{free: 1}, done: func() {}}
}

func (t *turn) Register(_ int, db pebble.DBForCompaction) { t.db = db }

func (t *turn) Unregister() {
	t.stop()
	t.offers.Wait()
}

// stop ends the granting of compactions.
func (t *turn) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.pause != nil {
		t.pause.Stop()
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(w *turn) bool { return w == t })
}

// backOff grants nothing for a while. A compaction that does not fit writes all the spare room before it gives up. So where
// that room is known, each pause is twice as long as the last, but ends when the room has grown.
func (t *turn) backOff() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pause != nil || t.stopped {
		return
	}
	t.patience = min(max(2*t.patience, retryPause), longestPause)
	end, least := time.Now().Add(t.patience), uint64(math.MaxUint64)
	var pause *time.Timer
	pause = time.AfterFunc(retryPause, func() {
		var room uint64
		if t.spare != nil {
			room = t.spare()
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if least = min(least, room); t.pause != pause || t.stopped {
			return
		}
		if t.spare != nil && time.Now().Before(end) && room-least <= least/4+spareMargin {
			pause.Reset(retryPause)
			return
		}
		t.pause = nil
		t.grantLocked()
	})
	t.pause = pause
}

// succeeded makes the next pause a short one.
func (t *turn) succeeded() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.patience = 0
}

// resume ends a pause.
func (t *turn) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pause != nil {
		t.pause.Stop()
		t.pause = nil
		t.grantLocked()
	}
}

func (t *turn) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.free == 0 || !t.readyLocked() {
		t.waitLocked()
		return false, nil
	}
	t.free--
	t.running++
	return true, t
}

func (t *turn) readyLocked() bool {
	return !t.stopped && t.pause == nil && t.running < max(1, t.db.GetAllowedWithoutPermission())
}

func (t *turn) waitLocked() {
	if !t.stopped && !slices.Contains(t.waiting, t) {
		t.waiting = append(t.waiting, t)
	}
}

// grantLocked offers the free places to the databases that have waited longest.
func (s *scheduler) grantLocked() {
	for s.free > 0 {
		i := slices.IndexFunc(s.waiting, (*turn).readyLocked)
		if i < 0 {
			return
		}
		t := s.waiting[i]
		s.waiting = slices.Delete(s.waiting, i, i+1)
		s.free--
		t.running++
		t.offers.Go(t.offer) // it takes the locks of the database
	}
}

func (t *turn) offer() {
	if !t.schedule() {
		t.release()
		return
	}
	// A database that has waited once asks no more until it has declined an offer.
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waitLocked()
	t.grantLocked()
}

// schedule lets the database start a compaction, and reports whether it has. Pebble 2.1 remembers the compaction that waits for a place,
// even if the context of its Compact call ends meanwhile, and then panics in Schedule. At that point it has only forgotten its choice,
// and it releases its locks, so the next call chooses anew.
func (t *turn) schedule() (started bool) {
	defer func() {
		switch cause := recover(); {
		case cause == nil:
		case strings.HasPrefix(fmt.Sprint(cause), "did not find manual compaction"):
			started = t.schedule()
		default:
			panic(cause)
		}
	}()
	return t.db.Schedule(t)
}

func (t *turn) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free++
	t.running--
	t.grantLocked()
}

func (t *turn) Done() {
	t.release()
	t.done()
}

func (*turn) UpdateGetAllowedWithoutPermission()                {}
func (*turn) Started()                                          {}
func (*turn) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*turn) CumulativeStats(pebble.CompactionGrantHandleStats) {}
