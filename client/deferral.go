package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// callFlush is the field of a Call with a FlushStepsRequest.
const callFlush protowire.Number = 6

// deferredShare is the part of the buffer and of the workers, one in deferredShare, that deferred calls may take. More calls are
// a backlog.
const deferredShare = 4

// chainDeferral is about the first call of an instance. The mutex of the queue guards all fields but ctx.
type chainDeferral struct {
	// ctx is that of the call, which may be deferred until permit is revoked.
	ctx    context.Context
	permit protocol.DeferralPermit
	// A response before sparesUntil would have come before the next call, had the call not been deferred.
	sparesUntil time.Time
}

// followLocked notes that a call was queued behind others of its instance.
func (q *asyncQueue) followLocked(chain *asyncChain, call *asyncCall) {
	deferred := chain.deferral.permit.Revoke()
	if deferred == 0 {
		return
	}
	chain.deferral.sparesUntil = time.Now().Add(deferred)
	call.caughtUp = make(chan struct{})
	chain.caughtUp = call.caughtUp
	q.behindDeferred.Add(1)
}

// awaitCaughtUp keeps a synchronous call from overtaking a queued call of its instance that would be on its way, had the call before it
// not been deferred.
func (q *asyncQueue) awaitCaughtUp(ctx context.Context, key instanceKey) {
	if q.behindDeferred.Load() == 0 || isAsync(ctx) {
		return
	}
	var caughtUp chan struct{}
	q.mu.Lock()
	if chain := q.chains[key]; chain != nil {
		caughtUp = chain.caughtUp
	}
	q.mu.Unlock()
	if caughtUp == nil {
		return
	}
	select {
	case <-caughtUp:
	case <-time.After(protocol.DeferralTick): // the queue has other trouble
	case <-ctx.Done():
	}
}

// sparesLaterCalls reports whether the later calls wait only because the call was deferred. They must not fail with it then.
func (d *chainDeferral) sparesLaterCalls() bool { return time.Now().Before(d.sparesUntil) }

// hasBacklogLocked reports whether so many calls wait that none may be deferred.
func (q *asyncQueue) hasBacklogLocked() bool {
	return q.left > min(q.opts.Buffer, q.opts.Workers)/deferredShare
}

// permitLocked lets the first call of an instance be deferred, unless something waits for it. A call behind it does: that
// call must reach the leader before the steps that other programs take afterwards.
func (q *asyncQueue) permitLocked(chain *asyncChain) {
	chain.deferral = chainDeferral{ctx: q.ctx}
	isAwaited := chain.first.next != nil || chain.first.caughtUp != nil
	if !isAwaited && len(q.flushes) == 0 && !q.hasBacklogLocked() {
		chain.deferral.ctx = chain.deferral.permit.Grant(q.ctx)
		q.permitted = true
	}
}

// revokeAllLocked has all deferred calls stored at once.
func (q *asyncQueue) revokeAllLocked() {
	if !q.permitted {
		return
	}
	q.permitted = false
	for _, chain := range q.chains {
		chain.deferral.permit.Revoke()
	}
}

// permitOf returns the permit under which a flight is deferred, or nil. limit is that of callLink.start.
func (l *callLink) permitOf(f *flight, limit time.Duration) context.Context {
	hasTime := limit <= 0 || limit >= protocol.ShortestDeferralTimeout
	if !hasTime || !l.defers.Load() {
		return nil
	}
	return protocol.UseDeferralPermit(f.ctx)
}

// flush has the steps of a call stored at once, if it still waits.
func (l *callLink) flush(tag uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.waiting[tag].flight
	if f == nil {
		return
	}
	for namespace, ids := range f.instances() {
		req := &spexv1.FlushStepsRequest{Namespace: namespace, Ids: ids}
		l.tag++
		// Nothing waits for this tag. Without the flush, the steps are stored at the next tick.
		_ = l.out.Add(l.tag, callFlush, func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, req) })
	}
}

// instances returns the identifiers in the request of a flight, by their namespaces.
func (f *flight) instances() map[string][]string {
	if f.part == nil {
		key := f.timed().key()
		return map[string][]string{key.namespace: {key.id}}
	}
	ids := map[string][]string{}
	for _, step := range f.part.req.Transitions {
		ids[step.Namespace] = append(ids[step.Namespace], step.Id)
	}
	return ids
}
