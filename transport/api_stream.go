package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/workers"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TransitionStream applies the steps that a client sends, for as long as the client likes. See
// stepStream for how.
func (s *apiServer) TransitionStream(stream grpc.BidiStreamingServer[spexv1.TransitionRequest, spexv1.TransitionResult]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	t := &stepStream{
		api:      s,
		ctx:      ctx,
		stream:   stream,
		window:   make(chan struct{}, s.opts.StreamWindow),
		arrived:  make(chan *batch.Step, s.opts.StreamWindow),
		finished: make(chan *stepCall, s.opts.StreamCalls),
		lanes:    make(map[machine.Key]*lane),
	}
	// When the server ends the stream, the receiver is still blocked in Recv. Only the return of
	// this handler unblocks it: see Lifecycle.Wait.
	s.opts.Lifecycle.helpers.Go(t.receive)
	defer func() {
		cancel()
		t.calls.Close()
		s.metrics.inFlight.Sub(float64(t.held))
	}()
	return t.run()
}

// stepStream is one TransitionStream.
//
// A receiver goroutine reads steps while fewer than StreamWindow steps are unanswered. Only the
// handler's goroutine sends, and only it touches the fields below `finished`. It queues the steps
// by instance in lanes. If fewer than StreamCalls calls are under way, it passes the steps of all
// lanes that are not busy to the backend at once, in one call. So a lone step never waits, and
// under load the next call has the steps that arrived during the earlier ones. A lane is busy while
// a call has steps from this lane, which keeps the order within an instance. When a step fails, the
// steps behind it in its lane are answered as skipped, as in a batch.
type stepStream struct {
	api      *apiServer
	ctx      context.Context
	stream   grpc.BidiStreamingServer[spexv1.TransitionRequest, spexv1.TransitionResult]
	window   chan struct{}    // has a token for each step, from before its Recv until after its answer
	arrived  chan *batch.Step // closed by the receiver; never full, since it is as large as the window
	finished chan *stepCall   // never full, since it has room for every call
	calls    workers.Pool
	rooms    sync.Map // the *room of each large *batch.Step, until its answer

	recvErr error // why the receiver ended; set before arrived is closed
	lanes   map[machine.Key]*lane
	ready   []*lane // lanes that have steps and are not busy, in order of arrival
	running int     // calls under way, <= StreamCalls
	held    int     // steps read and not answered, <= window
}

// lane holds the waiting steps of one instance, in their order.
type lane struct {
	key   machine.Key
	steps []*batch.Step
	busy  bool
}

// stepCall is one call of the backend. lanes[i] is the lane of steps[i].
type stepCall struct {
	steps []*batch.Step
	lanes []*lane
}

// receive reads steps until the client closes its side or the stream ends.
func (t *stepStream) receive() {
	defer close(t.arrived)
	defer panics.Recover(func(p *panics.Panic) {
		t.recvErr = t.api.panicked(spexv1.InstanceService_TransitionStream_FullMethodName, p)
	})
	in := intakeOf(t.ctx)
	sender := senderOf(t.ctx)
	for {
		select {
		case t.window <- struct{}{}:
		case <-t.ctx.Done():
			t.recvErr = t.ctx.Err()
			return
		}
		req, err := t.stream.Recv()
		if err != nil {
			t.recvErr = err
			return
		}
		req.Namespace = cmp.Or(req.Namespace, api.DefaultNamespace) // part of the key of its lane
		addSender(req, sender)
		step := &batch.Step{Request: req}
		if room := in.handOver(); room != nil {
			t.rooms.Store(step, room)
		}
		t.arrived <- step
	}
}

// run works until the client has closed its side and every step is answered, or until the stream
// fails.
func (t *stepStream) run() error {
	arrived, draining, caller := t.arrived, t.api.opts.Lifecycle.draining, admission(t.ctx)
	admitted := caller.Done()
	var end error
	// stop lets the calls under way finish. The client sends the other steps again.
	stop := func(why, refusal error) error {
		arrived, draining, admitted, end = nil, nil, nil, why
		t.queueArrived()
		return t.refuseQueued(detailFor(refusal))
	}
	for arrived != nil || t.running > 0 || len(t.ready) > 0 {
		select {
		case step, ok := <-arrived:
			if !ok {
				if lacksRoom(t.recvErr) {
					end = t.recvErr // after the answers to all earlier steps
				} else if !errors.Is(t.recvErr, io.EOF) {
					return t.recvErr
				}
				arrived = nil
				break
			}
			t.queue(step)
			t.queueArrived()
		case call := <-t.finished:
			if err := t.complete(call); err != nil {
				return err
			}
		case <-draining:
			stopping := refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE,
				"the node is stopping; send the steps that were not answered to another node, with the same request ids")
			if err := stop(stopping, stopping); err != nil {
				return err
			}
		case <-admitted:
			if err := stop(dismissal(caller)); err != nil {
				return err
			}
		case <-t.ctx.Done():
			return t.ctx.Err()
		}
		t.dispatch()
	}
	return end
}

// queueArrived queues the steps that have arrived, without waiting for more.
func (t *stepStream) queueArrived() {
	for {
		select {
		case step, ok := <-t.arrived:
			if !ok {
				return // run notices that arrived is closed
			}
			t.queue(step)
		default:
			return
		}
	}
}

func (t *stepStream) queue(step *batch.Step) {
	t.held++
	t.api.metrics.inFlight.Inc()
	key := step.Key()
	l := t.lanes[key]
	if l == nil {
		l = &lane{key: key}
		t.lanes[key] = l
	}
	l.steps = append(l.steps, step)
	if !l.busy && len(l.steps) == 1 {
		t.ready = append(t.ready, l)
	}
}

// dispatch passes the steps that are ready to the backend, as long as fewer than StreamCalls calls
// are under way.
func (t *stepStream) dispatch() {
	for t.running < t.api.opts.StreamCalls && len(t.ready) > 0 {
		call := new(stepCall)
		for len(t.ready) > 0 && len(call.steps) < spec.MaxBatch {
			l := t.ready[0]
			t.ready = t.ready[1:]
			for len(l.steps) > 0 && len(call.steps) < spec.MaxBatch {
				call.steps = append(call.steps, l.steps[0])
				call.lanes = append(call.lanes, l)
				l.steps = l.steps[1:]
			}
			l.busy = true
		}
		t.running++
		t.calls.Go(func() { t.call(call) })
	}
}

// call passes steps to the backend. The call has the default deadline, or the deadline of the
// stream if that is earlier.
func (t *stepStream) call(c *stepCall) {
	ctx, cancel := context.WithTimeout(t.ctx, t.api.opts.DefaultTimeout)
	defer cancel()
	const method = spexv1.InstanceService_TransitionStream_FullMethodName
	if p := panics.Catch(func() { t.api.takeSteps(ctx, method, c.steps, nil) }); p != nil {
		batch.Fail(c.steps, detailFor(t.api.panicked(method, p)))
	}
	t.finished <- c
}

// complete answers the steps of a call and frees their lanes.
func (t *stepStream) complete(c *stepCall) error {
	t.running--
	failed := make(map[*lane]*typesv1.ErrorDetail)
	for i, step := range c.steps {
		if failed[c.lanes[i]] == nil {
			failed[c.lanes[i]] = step.Err
		}
	}
	if err := t.answer(c.steps); err != nil {
		return err
	}
	for _, l := range c.lanes {
		if !l.busy {
			continue // the call had several steps of this lane
		}
		l.busy = false
		if d := failed[l]; d != nil {
			if err := t.refuse(l, batch.Skipped(d)); err != nil {
				return err
			}
		}
		if len(l.steps) == 0 {
			delete(t.lanes, l.key)
			continue
		}
		t.ready = append(t.ready, l)
	}
	return nil
}

// refuse answers the waiting steps of a lane with d.
func (t *stepStream) refuse(l *lane, d *typesv1.ErrorDetail) error {
	steps := l.steps
	l.steps = nil
	batch.Fail(steps, d)
	t.api.metrics.countSteps(steps)
	return t.answer(steps)
}

// refuseQueued answers with d every step that is not part of a call.
func (t *stepStream) refuseQueued(d *typesv1.ErrorDetail) error {
	t.ready = nil
	for _, l := range t.lanes {
		if err := t.refuse(l, d); err != nil {
			return err
		}
	}
	return nil
}

// answer sends results and makes room for the next steps. It blocks while the client does not
// read its answers. Then the window fills up, and the receiver stops reading.
func (t *stepStream) answer(steps []*batch.Step) error {
	for _, step := range steps {
		if err := t.stream.Send(step.Result()); err != nil {
			return err
		}
		t.api.metrics.inFlight.Dec()
		t.held--
		if r, large := t.rooms.LoadAndDelete(step); large {
			r.(*room).leave()
		}
		<-t.window
	}
	return nil
}
