package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/conformance/fill"
	"github.com/spexio/spex/internal/frames"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The fields of a Call and of an Answer in spex.v1.
const (
	callTransition protowire.Number = 2
	callInit       protowire.Number = 3
	callBatch      protowire.Number = 4

	answerStep   protowire.Number = 2
	answerFailed protowire.Number = 3
	answerBatch  protowire.Number = 4
)

// linkedCall is an Init or a Transition. Its first attempt goes over the link to the leader of the
// instance's shard. If there is no link, or the attempt fails, ordinary calls follow.
type linkedCall struct {
	progress
	c  *Client
	in instanceKey
	// field is that of the request in a Call.
	field protowire.Number
	req   proto.Message
	// begun is when the call began.
	begun time.Time
	// ordinary makes an ordinary call.
	ordinary func(context.Context, *endpoint) (*spexv1.StepResponse, bool, error)
}

func (c *Client) linkedInit(req *spexv1.InitInstanceRequest) *linkedCall {
	return &linkedCall{
		progress: progress{call: call{name: "InitInstance", write: true, requestID: req.RequestId}},
		c:        c, in: keyOf(req), field: callInit, req: req, begun: time.Now(),
		ordinary: unaryAttempt(req, func(ep *endpoint) rpc[spexv1.InitInstanceRequest, spexv1.StepResponse] {
			return spexv1.NewInstanceServiceClient(ep.conn).InitInstance
		}),
	}
}

func (c *Client) linkedStep(req *spexv1.TransitionRequest) *linkedCall {
	return &linkedCall{
		progress: progress{call: call{name: "Transition", write: true, requestID: req.RequestId}},
		c:        c, in: keyOf(req), field: callTransition, req: req, begun: time.Now(),
		ordinary: unaryAttempt(req, func(ep *endpoint) rpc[spexv1.TransitionRequest, spexv1.StepResponse] {
			return spexv1.NewInstanceServiceClient(ep.conn).Transition
		}),
	}
}

// do performs the call and waits for its answer.
func (l *linkedCall) do(ctx context.Context) (*spexv1.StepResponse, error) {
	if err := l.c.startCall(); err != nil {
		return nil, err
	}
	defer l.c.calls.Done()
	if _, ok := ctx.Deadline(); !ok && (l.c.opts.AttemptTimeout <= 0 || l.c.opts.Timeout < l.c.opts.AttemptTimeout) {
		// The link would wait for longer than the call may take.
		var cancel context.CancelFunc
		ctx, cancel = l.c.callContext(ctx, l.begun)
		defer cancel()
	}
	if link := l.link(ctx); link != nil {
		answer, sent, err := link.call(ctx, l.field, l.req)
		if resp, done, err := l.answered(ctx, link, answer, sent, err); done {
			return resp, err
		}
	}
	return l.repeat(ctx)
}

// start performs the call for a stream, and returns at once. finish receives the result, and must not
// block.
func (l *linkedCall) start(ctx context.Context, finish func(*spexv1.StepResponse, error)) {
	if err := l.c.register(); err != nil {
		finish(nil, err)
		return
	}
	end := func(resp *spexv1.StepResponse, err error) {
		finish(resp, err)
		l.c.calls.Done()
	}
	if link := l.link(ctx); link != nil && link.isOpen() {
		// No caller waits, so the link must end the attempt in time for the deadline of the call.
		limit := max(l.c.opts.Timeout-time.Since(l.begun), 1)
		if t := l.c.opts.AttemptTimeout; t > 0 {
			limit = min(limit, t)
		}
		_, err := link.start(l.field, l.req, limit, func(answer frames.Frame, err error) {
			if err == nil && answer.Field == answerStep {
				resp, _, err := l.answered(ctx, link, answer, true, nil)
				end(resp, err)
				return
			}
			go func() { // the next attempt may have to wait
				resp, done, err := l.answered(ctx, link, answer, true, err)
				if !done {
					resp, err = l.repeat(ctx)
				}
				end(resp, err)
			}()
		})
		if err == nil {
			return
		}
	}
	go func() { end(l.repeat(ctx)) }()
}

// link returns the link for the call, nil if it must be an ordinary call. A call with headers must
// be one, since its headers would be lost.
func (l *linkedCall) link(ctx context.Context) *callLink {
	if !l.c.linkable(ctx) {
		return nil
	}
	return l.c.links.find(l.in)
}

func (c *Client) linkable(ctx context.Context) bool {
	_, headers := metadata.FromOutgoingContext(ctx)
	return !headers && !c.opts.SeparateCalls && ctx.Err() == nil
}

// answered handles the result of the attempt over a link. done reports whether resp and err are the
// result of the call.
func (l *linkedCall) answered(ctx context.Context, link *callLink, answer frames.Frame, sent bool, err error) (resp *spexv1.StepResponse, done bool, _ error) {
	if refused, _ := link.state(); err != nil && refused {
		return nil, false, nil // the server has not seen the call
	}
	if err == nil {
		resp, err = l.decode(answer)
	}
	l.c.countAttempt(&l.progress)
	again, err := l.c.afterAttempt(ctx, &l.progress, link.ep, sent, err)
	if again {
		return nil, false, nil
	}
	return resp, true, l.c.failedCall(err)
}

// repeat makes ordinary calls until one succeeds or fails for good.
func (l *linkedCall) repeat(ctx context.Context) (resp *spexv1.StepResponse, err error) {
	ctx, cancel := l.c.callContext(ctx, l.begun)
	defer cancel()
	err = l.c.attempts(ctx, &l.progress, func(ctx context.Context, ep *endpoint) (sent bool, err error) {
		resp, sent, err = l.ordinary(ctx, ep)
		return sent, err
	})
	return resp, err
}

// decode returns the response in an answer, or the error that the answer has.
func (l *linkedCall) decode(answer frames.Frame) (*spexv1.StepResponse, error) {
	if answer.Field != answerStep {
		return nil, answerError(answer)
	}
	resp := &spexv1.StepResponse{}
	if err := proto.Unmarshal(answer.Message, resp); err != nil {
		return nil, status.Errorf(codes.Internal, "the answer cannot be decoded: %v", err)
	}
	if step, ok := l.req.(*spexv1.TransitionRequest); ok { // the server leaves out what the request has
		resp.Namespace, resp.Id, resp.Action = l.in.namespace, l.in.id, step.Action
		resp.State = cmp.Or(resp.State, step.ToState)
	}
	fill.Message(resp)
	return resp, nil
}

// answerError returns the error that an answer has.
func answerError(answer frames.Frame) error {
	if answer.Field != answerFailed {
		return status.Errorf(codes.Internal, "the server sent an answer of an unknown kind")
	}
	detail := &typesv1.ErrorDetail{}
	if err := proto.Unmarshal(answer.Message, detail); err != nil {
		return status.Errorf(codes.Internal, "the error of the server cannot be decoded: %v", err)
	}
	return fromDetail(detail)
}
