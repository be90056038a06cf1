package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// method is one of the calls that carry steps.
type method struct {
	name, path string
	// request and response are its fields in a Call and in an Answer of spex.v1.
	request, response protowire.Number
}

var (
	methodTransition = &method{"Transition", spexv1.InstanceService_Transition_FullMethodName, 2, 2}
	methodInit       = &method{"InitInstance", spexv1.InstanceService_InitInstance_FullMethodName, 3, 2}
	methodBatch      = &method{"TransitionBatch", spexv1.InstanceService_TransitionBatch_FullMethodName, 4, 4}
)

// answerFailed is the field of an Answer with an error.
const answerFailed protowire.Number = 3

// flight is a request with steps on its way to the cluster. Blocking and asynchronous calls, batches and streams all
// send their steps as flights.
//
// The first attempt goes over the link to the leader, and needs no goroutine. If there is no link, or the attempt
// fails, ordinary calls follow by the rule of Client.afterAttempt.
type flight struct {
	progress
	c      *Client
	ctx    context.Context
	method *method
	req    proto.Message
	// resp receives the response.
	resp proto.Message
	// begun is when Options.Timeout began.
	begun time.Time
	// unchecked is the event time of a single step, as in stepCall.
	unchecked time.Time
	// part is set for a batch.
	part *batchPart
	// link is nil if the request must be an ordinary call. tag names the request on it.
	link *callLink
	tag  uint64
	// stopFlush is set if the attempt over the link is deferrable. It ends the watch over its permit.
	stopFlush func() bool

	// The flight ends with one call of landed, which must not block, or else by sending to ended.
	landed func(*spexv1.StepResponse, error)
	ended  chan error
}

// stepFlight returns the flight of an Init or a Transition.
func (c *Client) stepFlight(ctx context.Context, sc stepCall) *flight {
	m := methodTransition
	if sc.init != nil {
		m = methodInit
	}
	f := c.newFlight(ctx, m, sc.request(), &spexv1.StepResponse{}, c.links.find(ctx, sc.key()))
	f.requestID, f.unchecked = sc.request().GetRequestId(), sc.unchecked
	return f
}

// timed returns the request and its unchecked time, for ownClock.
func (f *flight) timed() stepCall {
	sc := stepCall{unchecked: f.unchecked}
	sc.init, _ = f.req.(*spexv1.InitInstanceRequest)
	sc.step, _ = f.req.(*spexv1.TransitionRequest)
	return sc
}

func (c *Client) newFlight(ctx context.Context, m *method, req, resp proto.Message, link *callLink) *flight {
	return &flight{progress: progress{call: call{name: m.name, write: true}}, c: c, ctx: ctx, method: m, req: req, resp: resp, link: link, begun: time.Now()}
}

// exchangeStep sends a step and waits for its response.
func (c *Client) exchangeStep(ctx context.Context, sc stepCall) (*spexv1.StepResponse, error) {
	if err := c.completeInit(ctx, sc); err != nil {
		return nil, err
	}
	if err := c.startCall(); err != nil {
		return nil, err
	}
	defer c.calls.Done()
	c.async.awaitCaughtUp(ctx, sc.key())
	f := c.stepFlight(ctx, sc)
	f.ended = c.endings.Get().(chan error)
	defer c.endings.Put(f.ended)
	if !f.board() {
		return f.result(f.repeat())
	}
	return f.result(f.wait())
}

// launchStep implements asyncBackend.
func (c *Client) launchStep(ctx context.Context, sc stepCall, landed func(*spexv1.StepResponse, error)) bool {
	if spec, _ := sc.begins(); spec != "" || sc.wait.on { // these may need several requests
		return false
	}
	c.stats.calls.Add(1)
	f := c.stepFlight(ctx, sc)
	f.landed = landed
	f.start()
	return true
}

// start begins the flight and returns at once. The flight ends on another goroutine.
func (f *flight) start() {
	if !f.board() {
		go func() { f.end(f.repeat()) }()
	}
}

// board hands the request to its link, and reports whether that has taken it.
func (f *flight) board() bool {
	if f.link == nil {
		return false
	}
	// A request must not wait in a link that is still opening: it would leave even if its caller has given up by then.
	if !f.link.opened.Load() || isAsync(f.ctx) && !f.link.atHome.Load() {
		f.next = f.link.ep
		return false
	}
	if !f.c.clock.correctAtOnce(f.timed()) {
		f.next = f.link.ep
		return false
	}
	f.renewCatalogIndex()
	limit := f.c.opts.AttemptTimeout
	if _, ok := f.ctx.Deadline(); !ok {
		if left := max(f.c.opts.Timeout-time.Since(f.begun), 1); limit <= 0 || left < limit {
			limit = left
		}
	}
	return f.link.start(f, limit)
}

// renewCatalogIndex comes after the check of the cluster: a new cluster may never reach the index of the former one.
func (f *flight) renewCatalogIndex() {
	if begin, ok := f.req.(*spexv1.InitInstanceRequest); ok {
		begin.MinCatalogIndex = f.c.CatalogIndex()
	}
}

// wait returns the error of the flight once it has ended.
func (f *flight) wait() error {
	ctx := f.ctx
	if o := &f.c.opts; o.AttemptTimeout <= 0 || o.Timeout < o.AttemptTimeout { // the clock of a link is too coarse for a deadline
		var cancel context.CancelFunc
		ctx, cancel = f.c.callContext(ctx, f.begun)
		defer cancel()
	}
	select {
	case err := <-f.ended:
		return err
	case <-ctx.Done():
	}
	if f.link != nil && f.link.take(f.tag) != nil {
		f.answered(frames.Frame{}, ctx.Err())
	}
	return <-f.ended
}

// answered takes the result of the attempt over the link. It does not block: the link serves other flights too.
func (f *flight) answered(answer frames.Frame, failure error) {
	if f.stopFlush != nil {
		f.stopFlush()
	}
	if failure != nil && f.link.wasRefused() { // the server has not seen the request
		go func() { f.end(f.repeat()) }()
		return
	}
	if isAsync(f.ctx) && status.Code(failure) == codes.ResourceExhausted {
		// A message of the link has many calls, and may be too large for a proxy although none of them is. An ordinary call decides.
		failure = status.Error(codes.Unavailable, status.Convert(failure).Message())
	}
	if failure == nil {
		failure = f.decode(answer)
	}
	err := f.settle(true, failure)
	f.c.countAttempt(&f.progress)
	if err == nil {
		f.c.async.outage.noteAttempt(nil, false)
		f.end(nil)
		return
	}
	f.checkRoute(f.link.ep, err)
	go func() {
		ctx, cancel := f.c.callContext(f.ctx, f.begun)
		defer cancel()
		if again, err := f.c.afterAttempt(ctx, &f.progress, f.link.ep, true, err); again {
			f.end(f.repeat())
		} else {
			f.end(f.c.failedCall(err))
		}
	}()
}

// repeat makes ordinary calls until one succeeds or fails for good.
func (f *flight) repeat() error {
	ctx, cancel := f.c.callContext(f.ctx, f.begun)
	defer cancel()
	return f.c.attempts(ctx, &f.progress, func(ctx context.Context, ep *endpoint) (sent bool, err error) {
		if isAsync(ctx) {
			if err := f.c.home.admitSteps(ctx, ep, f.link); err != nil {
				return false, err
			}
		}
		if err := f.c.clock.correct(ctx, ep, f.timed()); err != nil {
			return false, err
		}
		f.renewCatalogIndex()
		sent, err = f.invoke(ctx, ep)
		err = f.settle(sent, err)
		f.checkRoute(ep, err)
		return sent, err
	})
}

// checkRoute keeps later steps from the link of this flight, if an attempt shows that its node cannot serve them.
func (f *flight) checkRoute(ep *endpoint, err error) {
	if err == nil || f.link == nil || f.link.ep != ep {
		return
	}
	if e := fromRPC(err); !e.unserved() && !e.unanswered() {
		return
	}
	if f.part == nil {
		f.c.links.distrust(f.link, f.timed().key())
		return
	}
	for _, step := range f.part.req.Transitions {
		f.c.links.distrust(f.link, keyOf(step))
	}
}

// invoke makes one ordinary call.
func (f *flight) invoke(ctx context.Context, ep *endpoint) (sent bool, err error) {
	return invoke(f.req, func(to grpc.CallOption) error {
		return ep.conn.Invoke(ctx, f.method.path, f.req, f.resp, grpc.StaticMethod(), to)
	})
}

// settle notes the outcome of an attempt, and returns the failure that decides about another one.
func (f *flight) settle(sent bool, err error) error {
	if err == nil {
		f.c.home.noteUsed()
	}
	if f.part != nil {
		return f.part.settle(sent, err)
	}
	return err
}

func (f *flight) end(err error) {
	if f.landed != nil {
		f.landed(f.result(err))
	} else {
		f.ended <- err
	}
}

// result returns the result of a single step.
func (f *flight) result(err error) (*spexv1.StepResponse, error) {
	if err != nil {
		return nil, err
	}
	return f.resp.(*spexv1.StepResponse), nil
}

// decode reads the response in an answer, or returns the error that the answer has.
func (f *flight) decode(answer frames.Frame) error {
	into := f.resp
	if answer.Field == answerFailed {
		into = &typesv1.ErrorDetail{}
	} else if answer.Field != f.method.response {
		return status.Error(codes.Internal, "the server sent a response of an unknown kind")
	}
	if err := codec.Unmarshal(answer.Message, into); err != nil {
		return status.Errorf(codes.Internal, "the response cannot be decoded: %v", err)
	}
	switch resp := into.(type) {
	case *typesv1.ErrorDetail:
		return fromDetail(resp)
	case *spexv1.StepResponse:
		if step, ok := f.req.(*spexv1.TransitionRequest); ok { // the server leaves out what the request has
			if resp.Namespace, resp.Id = keyOf(step).namespace, step.Id; !protocol.Observed(step) {
				resp.Action, resp.State = step.Action, cmp.Or(resp.State, step.ToState)
			}
		}
	}
	return nil
}
