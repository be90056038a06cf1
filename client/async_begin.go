package client

import (
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// A step may reach the cluster before the beginning of its instance, which another program still has to send. The queue then repeats
// the step for a while. The cluster could hold the step instead, but then no Handler would hear that the beginning never came, and
// the step would be listed as lost.

const (
	// beginTick is how often the queue looks for steps to repeat. beginPause is the longest pause between two attempts of a step: well
	// below the time for which a notification waits, since the later steps of other programs may be accused meanwhile.
	beginTick, beginPause = 100 * time.Millisecond, 2 * time.Second
	// While Flush waits for a step, the step gives up flushBeginWait after its first refusal. But it waits until afterOutage has
	// passed since the last failure, since other programs are catching up too.
	flushBeginWait, afterOutage = time.Second, 15 * time.Second
	// unbegunBuffers is how many times Async.Buffer calls may wait for beginnings without taking room in the buffer.
	unbegunBuffers = 64
)

// unbegun has the instances whose next step waits for their beginning. The mutex of the queue guards it.
//
// As in the waitingRoom, they try again on at most a quarter of the workers, and each that ends its wait lets two more try.
type unbegun struct {
	chains []*asyncChain
	// trying is how many instances have left for another attempt.
	trying int
	// ticking is set while retryUnbegun runs.
	ticking bool
	// outside is how many calls have left the buffer.
	outside int
	// alone is set if no other program can begin an instance, so that Flush need not wait for one.
	alone bool
}

// beginWait is the wait of one instance for its beginning. The mutex of the queue guards it.
type beginWait struct {
	// since is the time of the first refusal, and next that of the next attempt.
	since, next time.Time
	refusal     error
	// trying is set while the instance counts in unbegun.trying.
	trying bool
}

// mayAwaitBeginning reports whether a call that has failed with err could succeed after the beginning of its instance.
func mayAwaitBeginning(chain *asyncChain, sc stepCall, err error) bool {
	hasBegun := chain.seq != 0 || sc.step.GetIncarnation() != 0 || len(sc.step.GetAfter()) > 0 // the cluster holds a step with causes itself
	return sc.step.GetEventTime() != nil && !hasBegun && errors.Is(err, ErrInstanceNotFound)
}

// awaitBeginning makes the first call of an instance wait after a refusal, unless its time is over. If the call waits, next is the
// next instance for the worker.
func (q *asyncQueue) awaitBeginning(chain *asyncChain, refusal error) (next *asyncChain, waits bool) {
	if q.opts.BeginWait < 0 {
		return nil, false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now, u := time.Now(), &q.unbegun
	if chain.begin == nil {
		chain.begin = &beginWait{since: now}
	}
	q.gotThroughLocked(chain)
	if chain.putBeginningFirst() {
		return chain, true
	}
	if !now.Before(q.giveUpAtLocked(chain)) {
		return nil, false
	}
	w := chain.begin
	q.endTryLocked(w)
	w.refusal, w.next = refusal, now.Add(min(now.Sub(w.since)/2, beginPause))
	for call := chain.first; call != nil; call = call.next {
		q.leaveBufferLocked(call)
	}
	u.chains = append(u.chains, chain)
	if !u.ticking {
		u.ticking = true
		q.running.Go(q.retryUnbegun)
	}
	return q.nextLocked(), true
}

// putBeginningFirst moves a beginning that was queued behind the steps of its instance to the front, and reports whether there is one.
func (c *asyncChain) putBeginningFirst() bool {
	for before := c.first; before.next != nil; before = before.next {
		call := before.next
		if !call.begins {
			continue
		}
		if c.last == call {
			c.last = before
		}
		before.next = call.next
		call.next, c.first = c.first, call
		return true
	}
	return false
}

// giveUpAtLocked returns the time from which on a refusal of the first call of an instance is final.
func (q *asyncQueue) giveUpAtLocked(chain *asyncChain) time.Time {
	since := chain.begin.since
	if q.opts.BeginWait > 0 {
		return since.Add(q.opts.BeginWait)
	}
	if !slices.ContainsFunc(q.flushes, func(f *flush) bool { return chain.first.seq <= f.upTo }) {
		return since.Add(DefaultBeginWait)
	}
	if q.unbegun.alone {
		return since
	}
	wait := flushBeginWait
	if failed := q.outage.lastFailure.Load(); failed != nil {
		wait = max(wait, failed.Add(afterOutage).Sub(since))
	}
	return since.Add(min(wait, DefaultBeginWait))
}

// leaveBufferLocked frees the room of a call that waits for a beginning. Otherwise two programs could fill their buffers with steps
// that wait for the beginnings which the other has no room for.
func (q *asyncQueue) leaveBufferLocked(call *asyncCall) {
	if call.entry != nil || call.outside || q.unbegun.outside/unbegunBuffers >= q.opts.Buffer {
		return
	}
	call.outside = true
	q.unbegun.outside++
	<-q.room
}

// endTryLocked records that an instance is no longer under way for another attempt, and reports whether it was. w may be nil.
func (q *asyncQueue) endTryLocked(w *beginWait) bool {
	if w == nil || !w.trying {
		return false
	}
	w.trying = false
	q.unbegun.trying--
	return true
}

// endBeginWaitLocked records that the first call of an instance has ended. Unless that was stored, the time of the instance runs on.
func (q *asyncQueue) endBeginWaitLocked(chain *asyncChain, stored bool) {
	if q.endTryLocked(chain.begin) && q.ctx.Err() == nil {
		u := &q.unbegun
		for range min(2, len(u.chains)) {
			first := u.chains[0]
			u.chains = u.chains[1:]
			q.tryAgainLocked(first)
		}
	}
	if stored {
		chain.begin = nil
	}
}

// retryUnbegun lets the instances try again whose turn has come, for as long as some wait.
func (q *asyncQueue) retryUnbegun() {
	for u, more := &q.unbegun, true; more; {
		_ = signal.Sleep(q.ctx, beginTick)
		q.mu.Lock()
		now, most, closed := time.Now(), max(1, q.opts.Workers/4), q.ctx.Err() != nil
		u.chains = slices.DeleteFunc(u.chains, func(chain *asyncChain) bool {
			if closed || u.trying >= most {
				return false
			}
			if now.Before(chain.begin.next) && now.Before(q.giveUpAtLocked(chain)) {
				return false
			}
			q.tryAgainLocked(chain)
			return true
		})
		more = len(u.chains) > 0 && !closed
		u.ticking = more
		q.mu.Unlock()
	}
}

func (q *asyncQueue) tryAgainLocked(chain *asyncChain) {
	chain.begin.trying = true
	q.unbegun.trying++
	if q.readyLocked(chain) {
		go q.work(chain, true)
	}
}

// refuseUnbegun ends the calls that wait for beginnings when a queue without a directory is closed.
func (q *asyncQueue) refuseUnbegun() {
	for _, chain := range q.unbegun.chains {
		err := chain.begin.refusal
		for call := chain.first; call != nil; call = call.next {
			q.endAtClose(call, err)
			err = skipped(chain.begin.refusal)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unbegun.chains = nil
}
