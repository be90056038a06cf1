package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// tripwire panics at one of the points at which a call uses an option of the server. It is also the server's log.
type tripwire struct {
	slog.Handler
	*guard.Guard
	// left counts the points down. The one that reaches zero panics.
	left   atomic.Int32
	logged atomic.Int32
	// where is the stack of the last panic.
	where atomic.Value
}

func (w *tripwire) pass() {
	if w.left.Add(-1) == 0 {
		w.where.Store(string(debug.Stack()))
		panic("secret")
	}
}

func (w *tripwire) Enabled(context.Context, slog.Level) bool { return true }

func (w *tripwire) Handle(_ context.Context, r slog.Record) error {
	if r.Message == panics.Message {
		w.logged.Add(1)
	} else {
		w.pass()
	}
	return nil
}

func (w *tripwire) Identify(ctx context.Context, method string) (*guard.Caller, error) {
	w.pass()
	return w.Guard.Identify(ctx, method)
}

func (w *tripwire) options() APIOptions {
	var clock atomic.Int64
	return APIOptions{
		Logger: slog.New(w), Authenticator: w,
		Now: func() time.Time {
			w.pass()
			return time.Unix(clock.Add(2), 0) // every call is slow, and is logged
		},
		Trace: func(ctx context.Context) context.Context {
			w.pass()
			return ctx
		},
		NewRequestID: func() (string, error) {
			w.pass()
			return newUUIDv7()
		},
		Interceptors: []grpc.UnaryServerInterceptor{func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			w.pass()
			defer w.pass()
			return next(ctx, req)
		}},
	}
}

// oneStep sends a message on a stream, and returns the first error of the stream or of a response.
func oneStep[Req, Resp any](stream grpc.BidiStreamingClient[Req, Resp], req *Req, failure func(*Resp) *typesv1.ErrorDetail) error {
	_ = stream.Send(req) // Recv returns the reason of a failure
	_ = stream.CloseSend()
	var first error
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return first
		}
		if err != nil {
			return cmp.Or(first, err)
		}
		if d := failure(resp); d != nil && first == nil {
			first = refusal.FromDetail(d)
		}
	}
}

// TestPanicAnywhereOnTheWayOfACall lets each kind of call panic at the first point at which it uses the clock, the log, tracing,
// the authenticator or an interceptor, then at the second point, and so on. The server survives, and logs each panic once.
func TestPanicAnywhereOnTheWayOfACall(t *testing.T) {
	step := &spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "s"}
	onCalls := func(call *spexv1.Call) func(context.Context, *apiHarness) error {
		return func(ctx context.Context, h *apiHarness) error {
			stream, err := h.instances.Calls(ctx)
			if err != nil {
				return err
			}
			return oneStep(stream, &spexv1.CallsRequest{Calls: []*spexv1.Call{call}}, func(r *spexv1.CallsResponse) *typesv1.ErrorDetail {
				return r.GetAnswers()[0].GetError()
			})
		}
	}
	for name, call := range map[string]func(context.Context, *apiHarness) error{
		"unary": func(ctx context.Context, h *apiHarness) error {
			_, err := h.instances.Transition(ctx, step)
			return err
		},
		"a stream of steps": func(ctx context.Context, h *apiHarness) error {
			stream, err := h.instances.TransitionStream(ctx)
			if err != nil {
				return err
			}
			return oneStep(stream, step, (*spexv1.TransitionResult).GetError)
		},
		"a step among calls":  onCalls(&spexv1.Call{Tag: 1, Request: &spexv1.Call_Transition{Transition: step}}),
		"another among calls": onCalls(&spexv1.Call{Tag: 1, Request: &spexv1.Call_Init{Init: &spexv1.InitInstanceRequest{Spec: "s", Id: "i"}}}),
	} {
		t.Run(name, func(t *testing.T) {
			for point := int32(1); ; point++ {
				wire := &tripwire{Handler: slog.DiscardHandler}
				wire.left.Store(point)
				h := startAPI(t, &fakeBackend{}, wire.options())
				err := call(apiContext(t), h)
				h.server.GracefulStop()
				h.lifecycle.Wait()
				if wire.left.Load() > 0 {
					if err != nil || point < 5 {
						t.Errorf("without a panic, the call has %d points and ends with %v", point-1, err)
					}
					return
				}
				if wire.logged.Load() != 1 {
					t.Errorf("point %d: %d panics are in the log:\n%s", point, wire.logged.Load(), wire.where.Load())
				}
				// A stream may have sent its answer before the panic.
				if e := ErrorFromStatus(err); e != nil && (e.NotApplied || strings.Contains(e.Message, "secret")) {
					t.Errorf("point %d: %+v", point, e)
				}
				if name == "unary" && reasonIn(err) != typesv1.Reason_REASON_INTERNAL {
					t.Errorf("point %d: %v", point, err)
				}
			}
		})
	}
}

func TestPanicOfTheCodecIsAnError(t *testing.T) {
	want := errors.New("panicked")
	codec := guardedCodec{CodecV2: nil, panicked: func(string, *panics.Panic) error { return want }}
	if _, err := codec.Marshal(&spexv1.Call{}); err != want {
		t.Errorf("Marshal: %v", err)
	}
	if err := codec.Unmarshal(mem.BufferSlice{}, &spexv1.Call{}); err != want {
		t.Errorf("Unmarshal: %v", err)
	}
}
