package client

import (
	"cmp"
	"errors"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// readyLocked lets the next call of an instance begin. If it returns true, a worker was free, and the caller must call work.
func (q *asyncQueue) readyLocked(chain *asyncChain) bool {
	if q.workers == q.opts.Workers {
		q.ready = append(q.ready, chain)
		return false
	}
	q.workers++
	q.running.Add(1)
	return true
}

// nextLocked returns the next instance for a worker. If there is none, the worker is free.
func (q *asyncQueue) nextLocked() (chain *asyncChain) {
	if len(q.ready) == 0 {
		q.workers--
		q.running.Done()
		return nil
	}
	chain, q.ready = q.ready[0], q.ready[1:]
	return chain
}

// work sends the first call of an instance, and goes on with other instances until none is ready.
func (q *asyncQueue) work(chain *asyncChain, mayBlock bool) {
	for chain != nil {
		sc, skip := chain.first.whole(), chain.first.seq <= chain.skipThrough
		if !skip && q.ctx.Err() == nil && q.launch(chain, sc) {
			return
		}
		switch {
		case !mayBlock:
			go q.work(chain, true)
			return
		case skip:
			chain = q.settle(chain, sc, nil, skipped(chain.failed))
		case q.ctx.Err() != nil:
			chain = q.settle(chain, sc, nil, GivenUp(ErrClosed, true))
		default:
			q.outage.underWay.Add(1)
			resp, err := q.backend.sendStep(chain.deferral.ctx, sc)
			q.outage.underWay.Add(-1)
			chain = q.settle(chain, sc, resp, err)
		}
	}
}

// launch hands a call, and with it the worker, to the backend, if that can send the call without a goroutine.
func (q *asyncQueue) launch(chain *asyncChain, sc stepCall) bool {
	q.outage.underWay.Add(1)
	launched := q.backend.launchStep(chain.deferral.ctx, sc, func(resp *spexv1.StepResponse, err error) {
		q.outage.underWay.Add(-1)
		if err := cmp.Or(err, rejection(resp)); err != nil || q.handler != nil && (deviates(resp) || dropped(resp)) {
			go func() { q.work(q.settle(chain, sc, resp, err), true) }()
			return
		}
		q.work(q.advance(chain, resp, nil), false)
	})
	if !launched {
		q.outage.underWay.Add(-1)
	}
	return launched
}

// settle decides what becomes of the first call of an instance: it waits, or it ends and the Handler hears of it. It
// returns the next instance for the worker.
func (q *asyncQueue) settle(chain *asyncChain, sc stepCall, resp *spexv1.StepResponse, err error) *asyncChain {
	skip := chain.first.seq <= chain.skipThrough
	if !skip && errors.Is(err, ErrOutcomeUnknown) && (q.spool != nil || chain.waited) {
		resp, err = sendLate(q.ctx, q.backend, sc, chain.seq, err)
	}
	if resp == nil && !isDeviation(err) {
		if !skip && !q.impatient && needsRetry(err) {
			return q.setAside(chain, err)
		}
		if !skip && mayAwaitBeginning(chain, sc, err) {
			if next, waits := q.awaitBeginning(chain, err); waits {
				return next
			}
		}
		e := fromRPC(err)
		if chain.doubt && !skip {
			e.NotApplied = false
		}
		// The call leaves the queue only once the other file has it.
		if err := q.keepRefused(chain, e); err != nil {
			return q.setAside(chain, err)
		}
		if skip {
			q.dropped.addSkipped(sc, e.Reason)
		}
	}
	if err = q.callHandler(sc, resp, err); skip || err != nil && isDeviation(err) {
		err = nil
	}
	return q.advance(chain, resp, err)
}

// advance removes the first call of an instance, and returns the next instance for the worker. If failed is set, the
// calls behind it are not sent.
func (q *asyncQueue) advance(chain *asyncChain, resp *spexv1.StepResponse, failed error) *asyncChain {
	q.mu.Lock()
	defer q.mu.Unlock()
	if resp != nil {
		chain.seq = resp.GetSeq()
	}
	if failed != nil && !chain.deferral.sparesLaterCalls() {
		chain.failed, chain.skipThrough = failed, chain.last.seq
	}
	q.gotThroughLocked(chain)
	q.endBeginWaitLocked(chain, resp != nil)
	q.doneLocked(chain.first, resp != nil)
	chain.first = chain.first.next
	if chain.first == nil {
		delete(q.chains, chain.key)
		return q.nextLocked()
	}
	q.permitLocked(chain)
	if len(q.ready) == 0 || chain.first.seq <= chain.skipThrough {
		return chain
	}
	q.ready = append(q.ready, chain)
	return q.nextLocked()
}
