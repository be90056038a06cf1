package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxDropped bounds the dropped calls that a client remembers. Further ones share one name, without an instance.
	maxDropped = 100_000
	// droppedAfter is how long a program has to repeat a call for which the queue had no room.
	droppedAfter = 2 * time.Second
)

// droppedCalls tells the cluster of the calls that the queue has given up, so that the cluster marks their instances. It is safe for
// concurrent use. A nil value does nothing.
type droppedCalls struct {
	client *Client
	run    uint64
	wake   signal.Wake
	// any spares a queued call the lock while nothing is dropped.
	any atomic.Bool

	mu    sync.Mutex // guards the fields below
	calls map[callName]*droppedCall
	// count has the calls without room that the cluster has been told of, or that calls had no room for.
	count uint64
}

// callName is what a repeated call has in common with the first.
type callName struct {
	id, action, state string
	data              uint32
	version           uint64
}

type droppedCall struct {
	step *spexv1.MissingStep
	// at is when the call was last made, and unchecked is that of stepCall.
	at, unchecked time.Time
	// counts is set if the queue had no room. The cluster has counted the refusal that the other calls were behind.
	counts bool
}

func newDroppedCalls(c *Client) *droppedCalls {
	return &droppedCalls{client: c, run: rand.Uint64(), wake: signal.NewWake(), calls: map[callName]*droppedCall{}}
}

func nameOfCall(sc stepCall) callName {
	if sc.isBeginning() {
		return callName{id: sc.key().id, action: spec.Initialisation}
	}
	return callName{sc.step.Id, sc.step.Action, sc.step.ToState, crc32.ChecksumIEEE(fmt.Append(nil, sc.step.Data)), sc.step.GetVersion()}
}

// addSkipped notes a call that was behind a refused one, unless the refusal says that the calls were for another instance or for none.
func (d *droppedCalls) addSkipped(sc stepCall, why typesv1.Reason) {
	switch why {
	case typesv1.Reason_REASON_INVALID_ARGUMENT, typesv1.Reason_REASON_LIMIT_EXCEEDED, typesv1.Reason_REASON_REQUEST_ID_REUSED,
		typesv1.Reason_REASON_OUTCOME_UNKNOWN, typesv1.Reason_REASON_MODEL_LIMIT:
		d.add(sc, false)
	}
}

func (d *droppedCalls) add(sc stepCall, counts bool) {
	if d == nil {
		return
	}
	name := nameOfCall(sc)
	if spec.CheckIdentifier("id", name.id) != nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.calls[name] == nil && len(d.calls) >= maxDropped {
		name = callName{}
		d.count++
	}
	switch first := d.calls[name]; {
	case first != nil && name == callName{}:
	case first != nil:
		first.at = time.Now()
	case name == callName{}: // it stands for any steps from its time until the cluster hears of it
		step := &spexv1.MissingStep{EventTime: cmp.Or(sc.step.GetEventTime(), timestamppb.Now())}
		d.calls[name] = &droppedCall{step: step, at: time.Now(), unchecked: sc.unchecked}
	default:
		step := protocol.NameLostStep(sc.step)
		step.Id, step.Action, step.RequestId = name.id, name.action, sc.request().GetRequestId()
		d.calls[name] = &droppedCall{step: step, at: time.Now(), unchecked: sc.unchecked, counts: counts}
	}
	d.any.Store(true)
	d.wake.Set()
}

// queued forgets a call without room that the program has repeated.
func (d *droppedCalls) queued(sc stepCall) {
	if d == nil || !d.any.Load() {
		return
	}
	name := nameOfCall(sc)
	d.mu.Lock()
	defer d.mu.Unlock()
	if first := d.calls[name]; first != nil && first.counts && time.Since(first.at) < droppedAfter {
		delete(d.calls, name)
	}
}

// tellAll runs until ctx ends.
func (d *droppedCalls) tellAll(ctx context.Context) {
	for {
		select {
		case <-d.wake:
		case <-ctx.Done():
			return
		}
		for d.any.Load() && signal.Sleep(ctx, droppedAfter/2) == nil {
			d.tell(ctx, time.Now().Add(-droppedAfter))
		}
	}
}

// tell sends the calls that were dropped by a time. They stay if the cluster cannot be reached.
func (d *droppedCalls) tell(ctx context.Context, by time.Time) {
	for most := MaxBatch; d.any.Load(); {
		names, dropped := d.next(by, most)
		if len(names) == 0 {
			return
		}
		err := d.client.sendDropped(ctx, dropped)
		if len(names) > 1 && mayBeTooLarge(err) {
			most = len(names) / 2
			continue
		}
		if err != nil && needsRetry(err) && fromRPC(err).Reason != typesv1.Reason_REASON_FEATURE_LEVEL {
			return
		}
		d.mu.Lock()
		for _, name := range names {
			delete(d.calls, name)
		}
		d.mu.Unlock()
	}
}

// mayBeTooLarge reports whether a proxy may have refused a request for its size. gRPC turns the HTTP status 413 into Unknown.
func mayBeTooLarge(err error) bool {
	return errors.Is(err, ErrLimitExceeded) || err != nil && fromRPC(err).Code == codes.Unknown
}

// next returns a batch of the calls that were dropped by a time. From then on they count, even if the program repeats them.
func (d *droppedCalls) next(by time.Time, most int) (names []callName, dropped *spexv1.DroppedSteps) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.any.Store(len(d.calls) > 0)
	dropped = &spexv1.DroppedSteps{Namespace: d.client.opts.Namespace, Run: d.run}
	for name, one := range d.calls {
		if len(names) == most {
			break
		}
		if one.at.After(by) {
			continue
		}
		if one.counts {
			one.counts = false
			d.count++
		}
		if clock := d.client.clock.last.Load(); clock != nil && !one.unchecked.IsZero() {
			one.step.EventTime = timestamppb.New(one.unchecked.Add(clock.correction))
		}
		one.unchecked = time.Time{}
		names, dropped.Steps = append(names, name), append(dropped.Steps, one.step)
	}
	dropped.Count = d.count
	return names, dropped
}
