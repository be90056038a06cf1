package shard

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/effort"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
)

// call is one call of Propose or ProposeAll. The queue's mutex guards all fields
// from arrival on, except done. After done is closed, the fields no longer change.
type call struct {
	// caller takes turns with others; it is empty for the node itself.
	caller string
	// deferrable is set if the commands may wait for the tick.
	deferrable bool
	// efforts describes each command. It is nil in a group without a meter.
	efforts []effort.Command
	// proposed counts the commands that were in an entry. Like met, it belongs to the goroutine that proposes.
	proposed int
	met      metLinks
	// arrival numbers the calls of a queue.
	arrival uint64

	done    chan struct{}
	results []Applied
	// left counts the commands without an outcome.
	left int
	// taken is set when a batch has taken a command of the call.
	taken bool
	// abandoned is set when the caller has gone; its commands that are still queued are
	// dropped.
	abandoned bool
	// err is the first failure.
	err *refusal.Error
}

// item is one command of a call, as long as it has no outcome.
type item struct {
	call *call
	pos  int
	// data is the command in wire form.
	data []byte
}

// queue holds the commands that arrive while a batch is in flight. Invariant: waiting <= limit.
type queue struct {
	limit int
	// wake is set when commands are due or the queue was closed.
	wake signal.Wake
	// budget belongs to the goroutine that proposes.
	budget *effort.Budget

	mu sync.Mutex // guards the fields below and the calls
	// lanes has the lane of each caller that has commands, and turns has them in the order of their turns.
	lanes map[string]*lane
	turns []*lane
	// spare is an empty lane for the next caller.
	spare *lane
	// postponed has the commands that wait for the turn of their instance.
	postponed postponed
	// waiting is the number of commands, including postponed and abandoned ones.
	waiting int
	// reached, unless it is nil, is closed once waiting is at least wanted.
	reached chan struct{}
	wanted  int
	// crowded is for how many more entries no caller may fill a whole one.
	crowded int
	// arrivals counts the calls.
	arrivals uint64
	// tick is nil unless all commands are deferred, and flushed is the time of the last flush.
	tick    *time.Timer
	flushed time.Time
	// err is the reason why the queue is closed, nil while it is open.
	err *refusal.Error
}

func newQueue(limit int, budget *effort.Budget) *queue {
	return &queue{limit: limit, budget: budget, wake: signal.NewWake(), lanes: map[string]*lane{}}
}

// add queues the commands of a call, all or none. It reports whether there was room,
// and returns the reason if the queue is closed.
func (q *queue) add(c *call, commands [][]byte) (room bool, closed *refusal.Error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil {
		return true, q.err
	}
	if !q.fits(c.caller, len(commands)) || q.postponed.refuses(c, q.limit) {
		return false, nil
	}
	wasEmpty := q.waiting == 0
	q.arrivals++
	c.arrival = q.arrivals
	q.laneOf(c.caller).push(c, commands)
	q.waiting += len(commands)
	q.noteLengthLocked()
	q.scheduleLocked(c, wasEmpty)
	return true, nil
}

// length returns the number of queued commands, including abandoned ones.
func (q *queue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting
}

// take removes the commands of the next entry, and drops abandoned ones.
func (q *queue) take(maxCommands, maxBytes int) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	room := share{q.budget.Begin(maxCommands), maxBytes - entryOverhead}
	var kept share // for postponed commands
	if q.postponed.commands > 0 {
		kept = share{room.commands / 2, room.bytes / 2}
	}
	fresh, left := q.takeFromLanesLocked(share{room.commands - kept.commands, room.bytes - kept.bytes})
	// Turns decide who is in the entry, but not the order: several callers may have steps of one instance.
	byArrival := func(a, b item) int { return cmp.Compare(a.call.arrival, b.call.arrival) }
	if !slices.IsSortedFunc(fresh, byArrival) {
		slices.SortStableFunc(fresh, byArrival)
	}
	before := q.postponed.commands
	batch := q.postponed.exchange(fresh, share{left.commands + kept.commands, left.bytes + kept.bytes}, q.budget)
	q.waiting += q.postponed.commands - before
	return batch
}

// resolve gives each item its outcome: outcomes has one element for each item, in the
// same order. The caller must not hold the mutex.
func (q *queue) resolve(batch []item, outcomes []Applied) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, it := range batch {
		it.call.settle(it.pos, outcomes[i])
	}
}

// fail passes one error to all items of a batch. The caller must not hold the mutex.
func (q *queue) fail(batch []item, err *refusal.Error) {
	outcomes := make([]Applied, len(batch))
	for i := range outcomes {
		outcomes[i] = Applied{Result: machine.Result{Err: err}}
	}
	q.resolve(batch, outcomes)
}

// settle stores the outcome of a command of Propose or ProposeAll. The caller holds the
// queue's mutex.
func (c *call) settle(pos int, outcome Applied) {
	// A command without an index has not been applied as part of an entry.
	if err := outcome.Result.Err; err != nil && outcome.Index == 0 && c.err == nil {
		c.err = err
	}
	c.results[pos] = outcome
	c.left--
	if c.left == 0 {
		close(c.done)
	}
}

// failAll fails all queued commands.
func (q *queue) failAll(err *refusal.Error) {
	q.mu.Lock()
	batch := q.removeAllLocked()
	q.mu.Unlock()
	q.fail(batch, err)
}

// close fails all queued commands, and makes the queue refuse later ones. If the queue is
// closed already, it keeps the first reason.
func (q *queue) close(err *refusal.Error) {
	q.mu.Lock()
	var batch []item
	if q.err == nil {
		q.err = err
		batch = q.removeAllLocked()
	}
	q.mu.Unlock()
	q.fail(batch, err)
	q.release()
}

// isClosed reports whether the queue was closed.
func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err != nil
}

// abandon drops a call whose caller gives up. It reports whether the call had finished
// already, and otherwise whether any of its commands may be in the log.
func (q *queue) abandon(c *call) (finished, taken bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.left == 0 {
		return true, c.taken
	}
	if c.deferrable { // a program that ends must not lose steps that would be stored by now
		q.releaseLocked()
		return false, true
	}
	c.abandoned = true
	return false, c.taken
}
