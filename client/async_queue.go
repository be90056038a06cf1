package client

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/client/internal/spool"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// asyncBackend sends the calls of a queue. It does not call the Handler.
type asyncBackend interface {
	sendStep(context.Context, stepCall) (*spexv1.StepResponse, error)
	// launchStep sends a call without a goroutine that waits for it, or returns false. Another goroutine calls landed,
	// which must not block.
	launchStep(ctx context.Context, sc stepCall, landed func(*spexv1.StepResponse, error)) bool
	History(ctx context.Context, id string, opts ...ReadOption) iter.Seq2[*spexv1.Step, error]
	Get(ctx context.Context, id string, opts ...ReadOption) (*spexv1.GetInstanceResponse, error)
	// anyServerAlive reports whether a server gives a sign of life within a second.
	anyServerAlive(context.Context) bool
}

// asyncQueue sends calls in the background. It sends the calls of one instance one after another,
// in the order in which they were queued, and the calls of different instances concurrently.
// A worker is the right to have one call under way. It has a goroutine only while it may have to block.
type asyncQueue struct {
	opts    Async
	handler Handler // nil when there is none
	backend asyncBackend
	// alarm receives what an operator must hear.
	alarm *slog.Logger
	// impatient is set if no call waits: an engine in this process has no operator.
	impatient bool
	// flushPatience is how long a flush without a deadline waits for calls that get nowhere; 0 means for ever.
	flushPatience time.Duration
	// ctx ends with the manager.
	ctx context.Context
	// room has one element for each call without an answer, when there is no spool.
	room    chan struct{}
	spool   *spool.Spool  // nil without a directory
	refused *refusedFile  // nil without a directory
	dropped *droppedCalls // nil for an engine in this process
	outage  outage
	// behindDeferred counts the calls with caughtUp.
	behindDeferred atomic.Int64

	mu     sync.Mutex // guards the fields below
	closed bool
	// chains has the calls without an answer, by instance. An instance keeps its entry while its
	// last call is under way.
	chains map[instanceKey]*asyncChain
	// ready has the instances whose next call may begin, in order.
	ready   []*asyncChain
	waiting waitingRoom
	unbegun unbegun
	workers int
	handed  uint64 // calls that were queued
	left    int    // queued calls that have no answer
	flushes []*flush
	// permitted is set if an instance may have a permit.
	permitted bool
	count     AsyncStats
	// warnedOfFields is the time of the last warning about dropped fields.
	warnedOfFields time.Time
	// unheard has the calls that were not queued and that the Handler has yet to receive. telling
	// is set while a goroutine passes these calls to the Handler.
	unheard []notTaken
	telling bool
	running sync.WaitGroup
	// ended is closed when all goroutines of the queue have ended.
	ended chan struct{}
}

// asyncCall is one call of InitAsync or TransitionAsync.
type asyncCall struct {
	// seq numbers the calls of the queue in the order in which they were queued.
	seq uint64
	// A queue with a directory has the call in entry, where it needs less memory.
	call  *stepCall
	entry *spool.Entry
	// next is the call behind this one. The mutex of the queue guards it.
	next *asyncCall
	// begins is set if the call is the beginning of its instance, and outside once it takes no room in the buffer.
	begins, outside bool
	// caughtUp is nil unless the call was queued behind a deferred one. It is closed when the call has ended.
	caughtUp chan struct{}
}

// asyncChain has the calls of one instance without an answer, in order. The mutex of the queue guards last; all
// else belongs to the worker that has the instance.
type asyncChain struct {
	key         instanceKey
	first, last *asyncCall
	// seq is the sequence number of the last step that was answered; 0 when there is none.
	seq uint64
	// waited is set once the first call had to wait, and doubt if it may have been applied before that.
	waited, doubt bool
	// The calls up to skipThrough were queued behind one that failed with this error. They are not sent: a step must
	// not be stored when the step before it is missing.
	failed      error
	skipThrough uint64
	// begin is nil unless the cluster has said that the instance has not begun. The mutex of the queue guards it.
	begin    *beginWait
	deferral chainDeferral
	// caughtUp is that of the last call that has one. The mutex of the queue guards it.
	caughtUp chan struct{}
}

// flush is a call of Flush that waits for the queued calls with a seq of at most upTo.
type flush struct {
	upTo uint64
	left int           // how many of these calls have no answer
	done chan struct{} // closed when left is 0
}

// newAsyncQueue returns a new queue. The caller must end ctx before it calls close.
func newAsyncQueue(ctx context.Context, opts Async, handler Handler, backend asyncBackend, alarm *slog.Logger) *asyncQueue {
	q := &asyncQueue{
		opts: opts, handler: handler, backend: backend, alarm: alarm, ctx: context.WithValue(ctx, asyncMark{}, opts.Dir != ""),
		room: make(chan struct{}, opts.Buffer), chains: map[instanceKey]*asyncChain{}, ended: make(chan struct{}),
	}
	q.outage.begun = make(chan struct{})
	return q
}

// add queues a call. If the buffer is full, add waits for room until ctx ends, unless no server
// answers. It never waits for the disk.
func (q *asyncQueue) add(ctx context.Context, sc stepCall) error {
	droppedFields := sc.fit()
	if slices.Contains(droppedFields, "event_time") {
		WithEventTime(time.Now()).applyStep(&sc)
	}
	chainOf(ctx).linkStep(sc.step)
	chain, err := q.take(ctx, sc, droppedFields)
	if chain != nil {
		q.work(chain, false)
	}
	return err
}

// take does the work of add, and returns what putLocked does.
func (q *asyncQueue) take(ctx context.Context, sc stepCall, droppedFields []string) (_ *asyncChain, err error) {
	var data []byte
	if q.spool != nil {
		data, err = sc.encode()
	} else {
		err = q.enter(ctx)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	call := &asyncCall{begins: sc.isBeginning()}
	switch {
	case q.closed:
		return nil, ErrClosed
	case err == ErrFull && q.opts.FailWhenFull && !q.outage.now():
		q.count.Full++ // the program asked for this error with FailWhenFull, and may try again
		return nil, err
	case err == ErrFull, err != nil && q.spool != nil:
		return nil, q.notTakenLocked(sc, err)
	case err != nil:
		return nil, err
	case q.spool == nil:
		call.call = new(sc)
	default:
		if call.entry, err = q.spool.Add(data); err != nil {
			return nil, q.notTakenLocked(sc, err)
		}
	}
	q.count.HandedOver++
	q.countDroppedLocked(sc.request().GetId(), droppedFields)
	q.dropped.queued(sc)
	sc.chain(ctx)
	return q.putLocked(sc.key(), call), nil
}

// enter reserves a place in the buffer.
func (q *asyncQueue) enter(ctx context.Context) error {
	if len(q.room) >= cap(q.room)/8 {
		q.startOutageProbe() // so that the probe has a result by the time the buffer is full
	}
	select {
	case q.room <- struct{}{}:
		return nil
	default:
	}
	if q.opts.FailWhenFull {
		return ErrFull
	}
	select {
	case q.room <- struct{}{}:
		return nil
	case <-q.outage.wait():
		return ErrFull
	case <-ctx.Done():
		return fmt.Errorf("client: the buffer of asynchronous calls stayed full: %w", context.Cause(ctx))
	case <-q.ctx.Done():
		return ErrClosed
	}
}

// putLocked adds a call to the chain of its instance. If it returns the chain, the caller must call work.
func (q *asyncQueue) putLocked(key instanceKey, call *asyncCall) *asyncChain {
	q.handed++
	q.left++
	call.seq = q.handed
	if q.hasBacklogLocked() {
		q.revokeAllLocked()
	}
	if chain := q.chains[key]; chain != nil {
		q.followLocked(chain, call)
		chain.last.next, chain.last = call, call
		if chain.begin != nil {
			chain.begin.next = time.Time{} // the call may be the beginning, or follow from it
			q.leaveBufferLocked(call)
		}
		return nil
	}
	chain := &asyncChain{key: key, first: call, last: call}
	q.permitLocked(chain)
	if q.chains[key] = chain; q.readyLocked(chain) {
		return chain
	}
	return nil
}

// doneLocked records that a call has ended.
func (q *asyncQueue) doneLocked(call *asyncCall, stored bool) {
	if q.left--; stored {
		q.count.Stored++
	} else {
		q.count.Failed++
	}
	if call.caughtUp != nil {
		close(call.caughtUp)
		q.behindDeferred.Add(-1)
	}
	switch {
	case call.entry != nil:
		q.spool.Done(call.entry)
	case call.outside:
		q.unbegun.outside--
	default:
		<-q.room
	}
	q.flushes = slices.DeleteFunc(q.flushes, func(f *flush) bool {
		if call.seq <= f.upTo {
			if f.left--; f.left == 0 {
				close(f.done)
			}
		}
		return f.left == 0
	})
}

// flush waits until every call that was queued before flush began has its answer.
func (q *asyncQueue) flush(ctx context.Context) error {
	q.mu.Lock()
	if q.left == 0 {
		q.mu.Unlock()
		return nil
	}
	f := &flush{upTo: q.handed, left: q.left, done: make(chan struct{})}
	q.flushes = append(q.flushes, f)
	q.revokeAllLocked()
	q.mu.Unlock()
	err := q.await(ctx, f)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushes = slices.DeleteFunc(q.flushes, func(other *flush) bool { return other == f })
	switch {
	case f.left == 0:
		return nil
	case err == ErrClosed:
		return err // the calls without an answer wait in the directory
	case q.waiting.why != nil:
		return fmt.Errorf("client: flush: %w; calls wait because of: %w", err, q.waiting.why)
	case len(q.unbegun.chains) > 0:
		return fmt.Errorf("client: flush: %w; steps wait for the beginnings of their instances, such as %q", err, q.unbegun.chains[0].key.id)
	}
	return fmt.Errorf("client: flush: %w", err)
}

// await waits for the end of a flush.
func (q *asyncQueue) await(ctx context.Context, f *flush) error {
	var tick <-chan time.Time
	if _, ok := ctx.Deadline(); !ok {
		tick = time.Tick(q.flushPatience)
	}
	for before := -1; ; {
		q.mu.Lock()
		stuck := f.left == before && q.waiting.why != nil
		before = f.left
		q.mu.Unlock()
		if stuck {
			return context.DeadlineExceeded
		}
		select {
		case <-tick:
		case <-f.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-q.ended:
			return ErrClosed
		}
	}
}

func (q *asyncQueue) stats() AsyncStats {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.count
	s.NotBegun = len(q.unbegun.chains) + q.unbegun.trying
	if s.Waiting = q.left; q.waiting.why != nil {
		s.WaitingFor = q.waiting.why.Error()
	}
	if q.spool != nil {
		d := q.spool.Stats()
		s.OnDisk, s.DirBytes = d.Written, d.Bytes
	}
	return s
}

// close makes the queue refuse new calls, and waits for the workers, which end at once since ctx has
// ended. Calls in a directory stay there.
func (q *asyncQueue) close() error {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		<-q.ended
		return nil
	}
	q.closed = true
	q.mu.Unlock()
	q.running.Wait()
	defer close(q.ended)
	if q.spool == nil {
		for _, chain := range q.waiting.chains {
			for call := chain.first; call != nil; call = call.next {
				q.lose(call, call == chain.first && chain.doubt)
			}
		}
		q.refuseUnbegun()
		return nil
	}
	lost, err := q.spool.Close()
	for _, e := range lost {
		q.lose(&asyncCall{entry: e, seq: math.MaxUint64}, true) // no flush may take it for done
	}
	return err
}

// lose ends a call that is only in memory when the queue is closed. doubt is set if it may have been applied.
func (q *asyncQueue) lose(call *asyncCall, doubt bool) {
	q.endAtClose(call, named(GivenUp(ErrClosed, !doubt), call.whole().request().GetRequestId()))
}

// endAtClose ends a call with an error, once the workers have ended.
func (q *asyncQueue) endAtClose(call *asyncCall, err error) {
	_ = q.callHandler(call.whole(), nil, err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.doneLocked(call, false)
}
