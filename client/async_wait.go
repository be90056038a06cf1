package client

import (
	"errors"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// asyncPause is how often the queue repeats calls that must wait.
	asyncPause = time.Second
	// warnEvery is how often the queue logs that calls wait for an operator.
	warnEvery = time.Minute
)

// waitingRoom has the instances whose next call got no final response. The mutex of the queue guards it.
//
// Every asyncPause some of them try again, on at most a quarter of the workers, and each that gets through
// lets two more try. So a long outage costs little, a shard without a leader does not hold up the others, and all
// workers are busy soon after the outage has ended.
type waitingRoom struct {
	chains []*asyncChain
	// trying is how many instances have left for another attempt.
	trying int
	// ticking is set while retryWaiting runs.
	ticking bool
	// why is the last error that made a call wait, nil if none waits. inARow counts such errors since a call has ended.
	why    error
	inARow int
	// warned is the time of the last warning.
	warned time.Time
}

// setAside makes the first call of an instance wait after err, and returns the next instance for the worker.
func (q *asyncQueue) setAside(chain *asyncChain, err error) *asyncChain {
	q.mu.Lock()
	defer q.mu.Unlock()
	w, e := &q.waiting, fromRPC(err)
	if chain.waited {
		w.trying--
	}
	q.endTryLocked(chain.begin)
	chain.begin = nil // an outage also holds up the beginning, so the wait for it starts anew
	q.outage.noteFailure()
	chain.waited, chain.doubt = true, chain.doubt || !e.NotApplied
	w.chains, w.why = append(w.chains, chain), err
	if w.inARow++; w.inARow >= min(len(q.chains), q.opts.Workers) {
		q.outage.change(func() { q.outage.stuck = true })
	}
	if !w.ticking {
		w.ticking = true
		q.running.Go(q.retryWaiting)
	}
	var tls *TLSError
	if (!e.Temporary() || errors.As(err, &tls)) && q.ctx.Err() == nil && time.Since(w.warned) >= warnEvery {
		w.warned = time.Now()
		q.running.Go(func() { q.alarm.Warn("spex: steps wait until an operator has mended the cause", "cause", err) })
	}
	return q.nextLocked()
}

// gotThroughLocked records that the first call of an instance has ended.
func (q *asyncQueue) gotThroughLocked(chain *asyncChain) {
	w := &q.waiting
	if w.inARow > 0 {
		w.inARow = 0
		q.outage.change(func() { q.outage.stuck = false })
	}
	if chain.waited {
		chain.waited, chain.doubt = false, false
		w.trying--
		if q.retryLocked(2); w.trying == 0 {
			w.why = nil
		}
	}
}

// retryWaiting lets instances try again for as long as some wait.
func (q *asyncQueue) retryWaiting() {
	for w, more := &q.waiting, true; more; {
		_ = signal.Sleep(q.ctx, asyncPause)
		q.mu.Lock()
		if q.ctx.Err() == nil {
			q.retryLocked(max(1, q.opts.Workers/4) - w.trying)
		}
		more = len(w.chains) > 0 && q.ctx.Err() == nil
		w.ticking = more
		q.mu.Unlock()
	}
}

// retryLocked lets up to n instances try again.
func (q *asyncQueue) retryLocked(n int) {
	for w := &q.waiting; n > 0 && len(w.chains) > 0; n-- {
		chain := w.chains[0]
		w.chains = w.chains[1:]
		w.trying++
		if q.readyLocked(chain) {
			go q.work(chain, true)
		}
	}
}
