package client

import (
	"errors"
	"fmt"
	"strings"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// callHandler lets the Handler decide about a call, and passes the remaining error to OnError.
func (q *asyncQueue) callHandler(call stepCall, resp *spexv1.StepResponse, err error) error {
	e := call.event(resp)
	if err = q.handler.decide(q.ctx, e, err); err == nil || q.opts.OnError == nil {
		return err
	}
	e.Async, e.Err, e.Response = true, err, nil
	var d *DeviationError
	if errors.As(err, &d) {
		e.Response = d.Response
	}
	q.opts.OnError(&e)
	return err
}

// skipped returns the error of a call that waits behind a failed call of its instance.
func skipped(before error) error {
	e := &Error{NotApplied: true, Message: "not sent, since an earlier call for the same instance failed: " + before.Error(), causes: []error{before}}
	var b *Error
	if errors.As(before, &b) {
		e.Reason, e.Code, e.Message = b.Reason, b.Code, "not sent, since an earlier call for the same instance failed: "+b.Message
	}
	return e
}

func isDeviation(err error) bool {
	var d *DeviationError
	return errors.As(err, &d)
}

// notTaken is a call that the queue has no room for, or cannot store.
type notTaken struct {
	call stepCall
	err  error
}

// notTakenLocked returns err, the reason why a call was not queued. It also has a goroutine pass
// the call to the Handler, unless too many such calls already wait for the Handler.
func (q *asyncQueue) notTakenLocked(call stepCall, err error) error {
	if err == ErrFull {
		q.count.Full++
		q.dropped.add(call, true)
	}
	if q.closed || len(q.unheard) >= q.opts.Buffer {
		return err
	}
	q.unheard = append(q.unheard, notTaken{call, err})
	if !q.telling {
		q.telling = true
		q.running.Go(q.tellNotTaken)
	}
	return err
}

// tellNotTaken passes the calls that were not queued to the Handler. It runs on its own goroutine,
// since the caller of InitAsync or TransitionAsync may hold a lock that the Handler needs.
func (q *asyncQueue) tellNotTaken() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.unheard) > 0 {
		n := q.unheard[0]
		q.unheard = q.unheard[1:]
		q.mu.Unlock()
		_ = q.callHandler(n.call, nil, n.err) // the caller has the error already
		q.mu.Lock()
	}
	q.telling = false
}

// countDroppedLocked counts the fields that a queued call has lost, and logs them at most once in warnEvery.
func (q *asyncQueue) countDroppedLocked(id string, fields []string) {
	q.count.DroppedFields += uint64(len(fields))
	if len(fields) == 0 || time.Since(q.warnedOfFields) < warnEvery {
		return
	}
	q.warnedOfFields = time.Now()
	names := fmt.Sprintf("%.200s", strings.Join(fields, ", "))
	total := q.count.DroppedFields
	q.running.Go(func() {
		q.alarm.Warn("spex: a step is sent without fields that are malformed or over a limit; correct or shorten them",
			"id", id, "fields", names, "total", total)
	})
}
