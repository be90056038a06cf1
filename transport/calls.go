package transport

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/sys/workers"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The fields of a Call and of an Answer in spex.v1.
const (
	callTransition = 2
	callInit       = 3
	callBatch      = 4
	callDelete     = 5
	callFlush      = 6

	answerStep   = 2
	answerError  = 3
	answerBatch  = 4
	answerDelete = 5
	answerFlush  = 6
)

// fieldSentAt is CallsRequest.sent_at.
const fieldSentAt = 2

// callStream is one stream of the method Calls.
//
// A receiver goroutine reads the calls while fewer than MaxStreamCalls are unanswered. It hands the steps
// of a message to a worker together, and any other call by itself. The handler's goroutine alone sends.
type callStream struct {
	api *apiServer
	ctx context.Context
	// fail ends the stream.
	fail    context.CancelFunc
	caller  *guard.Caller
	causes  causeHeaders
	sender  callSender
	stream  grpc.ServerStream
	answers *frames.Outbox
	// freed is set when calls were answered while the receiver waited for room.
	freed signal.Wake
	// stray is set when a step arrived whose shard this node does not lead: the client needs new
	// routes.
	stray signal.Wake
	// turns starts the calls other than single steps while other streams are busy too.
	turns   turns
	workers workers.Pool
	// room is that of the message whose calls the receiver begins.
	room *room

	// quiet is set when the stream takes no more calls, and has answered every one.
	quiet signal.Wake

	mu sync.Mutex // guards the fields below
	// unanswered counts the calls without an answer, and the message that the receiver is reading.
	unanswered int
	// over is why the stream takes no more calls, nil while it does.
	over error
}

// MaxStreamCalls is how many calls of one stream may be unanswered before the server stops reading.
const MaxStreamCalls = 16384

// Calls answers the calls of one stream. See callStream.
func (s *apiServer) Calls(stream grpc.BidiStreamingServer[spexv1.CallsRequest, spexv1.CallsResponse]) error {
	header := metadata.Pairs(protocol.StrictHeader, "1")
	if s.opts.DeferSteps {
		header.Set(protocol.DeferralHeader, "1")
	}
	if err := stream.SetHeader(header); err != nil {
		return context.Canceled // the client has ended the stream already, for which gRPC returns an internal error
	}
	t := newCallStream(s, stream)
	defer t.fail()
	received := make(chan error, 1)
	// When the server ends the stream, the receiver is still blocked in RecvMsg. Only the return
	// of this handler unblocks it: see Lifecycle.Wait.
	s.opts.Lifecycle.helpers.Go(func() {
		received <- s.guarded(spexv1.InstanceService_Calls_FullMethodName, t.receive)
		t.workers.Close()
	})
	return t.send(received)
}

func newCallStream(s *apiServer, stream grpc.ServerStream) *callStream {
	ctx, cancel := context.WithCancel(callctx.WithCaller(stream.Context(), callctx.Caller(stream.Context())))
	return &callStream{
		api: s, ctx: ctx, fail: cancel, caller: guard.From(ctx), causes: causesOf(ctx), sender: senderOf(ctx), stream: stream,
		answers: frames.NewOutbox(MaxResponseBytes), freed: signal.NewWake(), stray: signal.NewWake(), quiet: signal.NewWake(),
	}
}

// send sends the answers and the routes. It returns once the client has closed its side, the node drains
// or the caller is no longer admitted, and every call is answered; or when the stream fails. The server
// has not seen a call that has no answer by then, so the client can repeat it without a doubt.
func (t *callStream) send(received <-chan error) error {
	var (
		routes   *spexv1.Routes
		end      error
		ended    bool
		draining = t.api.opts.Lifecycle.draining
		caller   = admission(t.ctx)
		admitted = caller.Done()
	)
	for {
		changed := t.api.backend.RoutesChanged()
		if now := t.api.backend.Routes(); now != nil && !proto.Equal(now, routes) {
			if err := t.stream.SendMsg(&spexv1.CallsResponse{Routes: now}); err != nil {
				return err
			}
			routes = now
		}
		for idle := false; !idle; {
			// An answer is in the outbox before its call counts as answered: so this comes before the outbox is emptied.
			last := ended && t.open() == 0
			for m := t.answers.Take(); m != nil; m = t.answers.Take() {
				if err := t.stream.SendMsg(m); err != nil {
					return err
				}
			}
			if last {
				return end
			}
			select {
			case <-t.answers.Ready:
			case <-changed:
				idle = true
			case <-t.stray:
				idle = true
			case <-t.quiet:
			case err := <-received:
				if lacksRoom(err) {
					end = err
				} else if !errors.Is(err, io.EOF) {
					return err
				}
				ended, received = true, nil
				t.takeNoMore(err) // nothing comes any more: this makes the last answer wake the loop
			case <-draining:
				ended, draining = true, nil
				end = t.stopping()
				t.takeNoMore(end)
			case <-admitted:
				ended, admitted = true, nil
				var refusal error
				end, refusal = dismissal(caller)
				t.takeNoMore(refusal)
			case <-t.ctx.Done():
				return t.ctx.Err()
			}
		}
	}
}

// stopping is the error for the calls that a node no longer takes.
func (t *callStream) stopping() error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the node is stopping: send the call to another node, with the same request id")
}

// open returns how many calls are unanswered.
func (t *callStream) open() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.unanswered
}

// answer adds the answer to a call, which is m in the given field of the Answer.
func (t *callStream) answer(add frames.Adder, tag uint64, field protowire.Number, m proto.Message) {
	if err := add(tag, field, m); err != nil {
		t.api.opts.Logger.Error("an answer cannot be encoded", "error", err)
		_ = add(tag, answerError, &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_INTERNAL, Message: "internal error: the answer cannot be encoded"})
	}
}

// answerOne answers one call.
func (t *callStream) answerOne(tag uint64, field protowire.Number, m proto.Message) {
	t.answers.Together(func(add frames.Adder) { t.answer(add, tag, field, m) })
	t.answered(1)
}

// answered records that n calls have their answers in the outbox, or, if n is negative, that -n calls
// have arrived.
func (t *callStream) answered(n int) {
	t.mu.Lock()
	full := t.unanswered >= MaxStreamCalls
	t.unanswered -= n
	full = full && t.unanswered < MaxStreamCalls
	quiet := t.over != nil && t.unanswered == 0
	t.mu.Unlock()
	if full {
		t.freed.Set()
	}
	if quiet {
		t.quiet.Set()
	}
}

// takeNoMore makes the stream refuse the calls that it has not begun.
func (t *callStream) takeNoMore(why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.over = why
}

// beginMessage begins the calls of a message, or refuses them if the stream takes no more.
func (t *callStream) beginMessage(data []byte) error {
	t.mu.Lock()
	t.unanswered++ // for the message itself, so that the stream does not end between two of its calls
	over := t.over
	t.mu.Unlock()
	defer t.answered(1)
	if over == nil {
		return t.begin(data)
	}
	return t.eachCall(data, func() {}, func(f frames.Frame) { t.refuse(f.Tag, over) })
}

// refuse answers a call with an error.
func (t *callStream) refuse(tag uint64, err error) {
	t.answerOne(tag, answerError, detailFor(err))
}

// maxUnsentBytes is how many bytes of answers may wait for a client that does not read, before the server stops reading too.
const maxUnsentBytes = 8 << 20

// hasRoom reports whether the stream may begin more calls.
func (t *callStream) hasRoom() bool {
	return t.open() < MaxStreamCalls && t.answers.Backlog() < maxUnsentBytes
}

// awaitRoom waits until the stream may begin more calls, or has ended.
func (t *callStream) awaitRoom() error {
	for !t.hasRoom() {
		select {
		case <-t.freed:
		case <-t.answers.Shrunk:
		case <-t.ctx.Done():
			return t.ctx.Err()
		}
	}
	return nil
}

// receive reads calls until the client closes its side or the stream ends.
func (t *callStream) receive() error {
	in := intakeOf(t.ctx)
	for {
		if err := t.awaitRoom(); err != nil {
			return err
		}
		var m frames.Raw
		if err := t.stream.RecvMsg(&m); err != nil {
			return err
		}
		t.room = in.handOver()
		err := t.beginMessage(m.Data)
		t.room.leave()
		if err != nil {
			if t.ctx.Err() != nil {
				return t.ctx.Err()
			}
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a message of the stream cannot be decoded: %v", err)
		}
	}
}
