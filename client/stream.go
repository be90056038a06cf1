package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// DefaultWindow is how many steps a Stream holds without WithWindow.
const DefaultWindow = 256

// maxWindow bounds WithWindow.
const maxWindow = 10_000

// StreamOption is an option of Client.Stream.
type StreamOption func(*Stream)

// WithWindow sets the window: how many steps may be between Send and Recv, 1 to 10,000.
func WithWindow(n int) StreamOption {
	return func(s *Stream) { s.window = n }
}

// Stream records steps without waiting for each answer.
//
// The cluster applies the steps of one instance in the order of Send: the stream sends a step
// once the step before it has its final result. Steps of different instances do not wait for
// each other, and results arrive in the order of completion. The stream sends a step again, with
// its request id, after a failure that may pass. It gives up a step that has no final result
// within Options.Timeout of its Send. It also gives up the steps of the same instance that wait
// behind it; these are certain not to have been applied.
//
// Send and Recv may be called concurrently, and each from many goroutines. A program that sends
// more steps than the window holds must call Recv meanwhile.
type Stream struct {
	c      *Client
	window int

	// ctx ends with the stream.
	ctx    context.Context
	cancel context.CancelFunc
	// slots has an element for each step between Send and Recv.
	slots chan struct{}
	// out holds the results. Sending to it never blocks, since it is as large as slots.
	out chan *spexv1.TransitionResult

	// mu guards the fields below it.
	mu sync.Mutex
	// queues has the unanswered steps of each instance. Only the first of them is sent.
	queues map[instanceKey][]streamStep
	// unanswered has the request ids of all steps without a final result.
	unanswered map[string]struct{}
	sendClosed bool
	// complete is set if the stream has ended because every step was answered.
	complete bool
}

// streamStep is a step between Send and its final result.
type streamStep struct {
	req *spexv1.TransitionRequest
	// sent is the time of Send.
	sent time.Time
}

// Stream opens a stream. The stream ends with ctx, with Close, or when every step is answered
// after CloseSend.
func (c *Client) Stream(ctx context.Context, opts ...StreamOption) (*Stream, error) {
	s := &Stream{
		c: c, window: DefaultWindow,
		queues: make(map[instanceKey][]streamStep), unanswered: make(map[string]struct{}),
	}
	for _, o := range opts {
		o(s)
	}
	if s.window < 1 || s.window > maxWindow {
		return nil, fmt.Errorf("client: the window of a stream is %d, it must be 1 to %d", s.window, maxWindow)
	}
	s.slots = make(chan struct{}, s.window)
	s.out = make(chan *spexv1.TransitionResult, s.window)
	ctx, done, err := c.startUnboundedCall(ctx)
	if err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	context.AfterFunc(s.ctx, done)
	return s, nil
}

// Send queues a step and returns its request id, which its result will have. It waits while the
// window is full. It does not change step: it fills in an empty namespace or request id in a
// copy. It refuses a request id that is still unanswered in this stream.
func (s *Stream) Send(ctx context.Context, step *spexv1.TransitionRequest) (string, error) {
	if step == nil {
		return "", errors.New("client: Send of a nil step")
	}
	req := s.c.prepare(ctx, step)
	select {
	case s.slots <- struct{}{}:
	case <-s.ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		return "", s.endErrLocked()
	case <-ctx.Done():
		return "", fmt.Errorf("client: send: %w", ctx.Err())
	}
	if err := s.enqueue(req); err != nil {
		<-s.slots
		return "", err
	}
	return req.RequestId, nil
}

// enqueue adds a step behind those of its instance, and sends it if there are none.
func (s *Stream) enqueue(req *spexv1.TransitionRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sendClosed {
		return fmt.Errorf("client: Send after CloseSend: %w", ErrClosed)
	} else if s.ctx.Err() != nil {
		return s.endErrLocked()
	}
	if _, ok := s.unanswered[req.RequestId]; ok {
		return &Error{
			Reason: typesv1.Reason_REASON_REQUEST_ID_REUSED, Code: codes.InvalidArgument, RequestID: req.RequestId,
			NotApplied: true, Message: fmt.Sprintf("the request id %q is still unanswered in this stream", req.RequestId),
		}
	}
	s.unanswered[req.RequestId] = struct{}{}
	key, st := keyOf(req), streamStep{req: req, sent: time.Now()}
	if s.queues[key] = append(s.queues[key], st); len(s.queues[key]) == 1 {
		s.start(st)
	}
	return nil
}

// start sends the first step of an instance.
func (s *Stream) start(st streamStep) {
	if s.c.register() != nil {
		return // the stream ends with the client
	}
	f := s.c.stepFlight(s.ctx, stepCall{step: st.req})
	f.begun, f.landed = st.sent, func(resp *spexv1.StepResponse, err error) { s.finish(st, resp, err) }
	f.start()
}

// finish delivers the result of the first step of an instance, and sends the step behind it.
func (s *Stream) finish(st streamStep, resp *spexv1.StepResponse, err error) {
	defer s.c.calls.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || s.c.ctx.Err() != nil {
		return // a step without a result may or may not be stored
	}
	key := keyOf(st.req)
	rest := s.queues[key][1:]
	switch {
	case err == nil:
		s.deliverLocked(&spexv1.TransitionResult{RequestId: st.req.RequestId, Outcome: &spexv1.TransitionResult_Response{Response: resp}})
	case errors.Is(err, context.DeadlineExceeded):
		d := fromRPC(err).toDetail()
		reason := cmp.Or(d.Reason, typesv1.Reason_REASON_UNAVAILABLE)
		d.Reason = reason
		s.deliverLocked(failedResult(st.req, d))
		for _, behind := range rest {
			s.deliverLocked(failedResult(behind.req, &typesv1.ErrorDetail{
				Reason: reason, NotApplied: true, Message: fmt.Sprintf("not sent, since the step %s before it was given up", st.req.RequestId),
			}))
		}
		rest = nil
	default:
		s.deliverLocked(failedResult(st.req, fromRPC(err).toDetail()))
	}
	if len(rest) == 0 {
		delete(s.queues, key)
		s.endIfAnsweredLocked()
		return
	}
	s.queues[key] = rest
	s.start(rest[0])
}

// deliverLocked passes a final result to Recv.
func (s *Stream) deliverLocked(r *spexv1.TransitionResult) {
	delete(s.unanswered, r.RequestId)
	s.out <- r
}

// endIfAnsweredLocked ends the stream if the program has called CloseSend and every step has its
// final result.
func (s *Stream) endIfAnsweredLocked() {
	if s.sendClosed && len(s.unanswered) == 0 && s.ctx.Err() == nil {
		s.complete = true
		s.cancel()
	}
}

// Recv returns the next result. After CloseSend it returns io.EOF once the program has received
// all results. When the stream ended early, Recv returns the results that had arrived, and then
// the reason. A step without a result may or may not be stored.
func (s *Stream) Recv(ctx context.Context) (*spexv1.TransitionResult, error) {
	select {
	case r := <-s.out:
		<-s.slots
		return r, nil
	default:
	}
	select {
	case r := <-s.out:
		<-s.slots
		return r, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("client: receive: %w", ctx.Err())
	case <-s.ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Results that arrived before the end come first.
	select {
	case r := <-s.out:
		<-s.slots
		return r, nil
	default:
		return nil, s.endErrLocked()
	}
}

// CloseSend states that no more steps follow. The stream still sends the steps that it has, and
// receives their results.
func (s *Stream) CloseSend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendClosed = true
	s.endIfAnsweredLocked()
}

// Close ends the stream at once. Steps without a result may or may not be stored.
func (s *Stream) Close() error {
	s.cancel()
	return nil
}

// endErrLocked returns the error of Send and Recv after the end.
func (s *Stream) endErrLocked() error {
	switch {
	case s.complete:
		return io.EOF
	case s.c.ctx.Err() != nil:
		return fmt.Errorf("client: stream: %w", ErrClosed)
	}
	return fmt.Errorf("client: stream: %w", s.ctx.Err())
}
