package transport

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// turnTime is how long a call keeps its place. A call that takes longer waits for a verdict or another
	// node, and must not hold up the calls behind it.
	turnTime = 100 * time.Millisecond
	// crowdedTime is for how long after the last message of another stream the calls take turns.
	crowdedTime = time.Second
)

// turnPlaces is how many calls of one stream are worked on at the same time while there are other streams.
// More of them would only wait for the processors, and the calls of others behind them.
var turnPlaces = max(32, 16*runtime.GOMAXPROCS(0))

// crowd knows whether the node has several busy streams. Reading and writing it costs a message, not a step,
// a few nanoseconds.
type crowd struct {
	last atomic.Pointer[callStream]
	// mixed is when the last message came from another stream than the one before, in Unix nanoseconds.
	mixed atomic.Int64
}

// arrived records a message of a stream.
func (c *crowd) arrived(t *callStream, now time.Time) {
	if c.last.Load() != t && c.last.Swap(t) != nil {
		c.mixed.Store(now.UnixNano())
	}
}

// busy reports whether several streams have sent messages lately.
func (c *crowd) busy(now time.Time) bool { return now.UnixNano()-c.mixed.Load() < int64(crowdedTime) }

// turns starts the calls of one stream, as many at a time as there are places. It is safe for concurrent use.
type turns struct {
	mu      sync.Mutex // guards the fields below
	running int
	waiting []func()
}

// start runs f on a goroutine of its own: at once, or when another call gives up its place. It counts f in
// open from now on.
func (t *turns) start(open *sync.WaitGroup, f func()) {
	open.Add(1)
	run := func() {
		go func() {
			defer open.Done()
			turn := time.AfterFunc(turnTime, t.next)
			defer func() {
				if turn.Stop() {
					t.next()
				}
			}()
			f()
		}()
	}
	t.mu.Lock()
	if t.running >= turnPlaces {
		t.waiting = append(t.waiting, run)
		t.mu.Unlock()
		return
	}
	t.running++
	t.mu.Unlock()
	run()
}

// next passes the place of a call on to the call that has waited longest.
func (t *turns) next() {
	t.mu.Lock()
	if len(t.waiting) == 0 {
		t.running--
		t.mu.Unlock()
		return
	}
	run := t.waiting[0]
	t.waiting[0] = nil
	t.waiting = t.waiting[1:]
	t.mu.Unlock()
	run()
}
