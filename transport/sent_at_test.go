package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestEveryEntranceCorrectsAWrongClock(t *testing.T) {
	t.Run("ahead", func(t *testing.T) { tryEveryEntrance(t, time.Hour, 0) })
	t.Run("in doubt", func(t *testing.T) { tryEveryEntrance(t, -20*time.Second, 20*time.Second) })
}

// tryEveryEntrance sends steps by a clock that is ahead by some time. They must be corrected, except for a doubt.
func tryEveryEntrance(t *testing.T, ahead, doubt time.Duration) {
	now := time.Unix(1_700_000_000, 0)
	theirs, backend := now.Add(ahead), &fakeBackend{}
	h := startAPI(t, backend, APIOptions{ClusterTime: func() (time.Time, bool) { return now, true }})
	ctx := metadata.AppendToOutgoingContext(apiContext(t), protocol.SentAtHeader, theirs.Format(time.RFC3339Nano))
	happened := timestamppb.New(theirs.Add(-time.Minute))
	step := &spexv1.TransitionRequest{Id: "i", Action: "a", EventTime: happened}
	begin := &spexv1.InitInstanceRequest{Id: "i", Spec: "s", EventTime: happened}
	batch := &spexv1.TransitionBatchRequest{Transitions: []*spexv1.TransitionRequest{step}}
	onStream := func(call *spexv1.Call) (any, error) {
		stream, err := h.instances.Calls(apiContext(t))
		if err != nil {
			return nil, err
		}
		call.Tag = 1
		if err := stream.Send(&spexv1.CallsRequest{Calls: []*spexv1.Call{call}, SentAt: theirs.UnixNano()}); err != nil {
			return nil, err
		}
		return recvAnswers(t, stream, 1), stream.CloseSend()
	}
	for name, send := range map[string]func() (any, error){
		"step":                  func() (any, error) { return h.instances.Transition(ctx, step) },
		"beginning":             func() (any, error) { return h.instances.InitInstance(ctx, begin) },
		"batch":                 func() (any, error) { return h.instances.TransitionBatch(ctx, batch) },
		"step on a stream":      func() (any, error) { return onStream(&spexv1.Call{Request: &spexv1.Call_Transition{Transition: step}}) },
		"beginning on a stream": func() (any, error) { return onStream(&spexv1.Call{Request: &spexv1.Call_Init{Init: begin}}) },
		"batch on a stream":     func() (any, error) { return onStream(&spexv1.Call{Request: &spexv1.Call_Batch{Batch: batch}}) },
	} {
		if _, err := send(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_, req := backend.saw()
		if steps, ok := req.([]*spexv1.TransitionRequest); ok {
			req = steps[0]
		}
		got := req.(interface{ GetEventTime() *timestamppb.Timestamp }).GetEventTime().AsTime()
		if want := now.Add(-time.Minute - doubt); !got.Equal(want) {
			t.Errorf("%s: the event time is off by %v", name, got.Sub(want))
		}
		if millis := req.(interface{ GetDoubtMillis() uint32 }).GetDoubtMillis(); int64(millis) != doubt.Milliseconds() {
			t.Errorf("%s: the doubt is %d ms", name, millis)
		}
	}

	if _, err := h.instances.Transition(ctx, &spexv1.TransitionRequest{Id: "i", Action: "a"}); err != nil {
		t.Fatal(err)
	}
	if _, req := backend.saw(); req.([]*spexv1.TransitionRequest)[0].EventTime != nil {
		t.Errorf("a step without a time has got one: %v", req)
	}
	_, err := h.instances.Transition(metadata.AppendToOutgoingContext(apiContext(t), protocol.SentAtHeader, "1700000000"), step)
	if reasonIn(err) != typesv1.Reason_REASON_INVALID_ARGUMENT {
		t.Errorf("a header that is no time: %v", err)
	}
}

func TestALagThatIsNotCorrectedIsADoubt(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	// A request arrives at a time, seems to have taken lag, and must get a correction and a doubt.
	type request struct{ at, lag, by, doubt time.Duration }
	for name, requests := range map[string][]request{
		"a right clock":    {{0, 900 * ms, 0, 0}},
		"a slow request":   {{0, 5 * s, 0, 5 * s}, {s, ms, 0, 0}},
		"a slow clock":     {{0, 20 * s, 0, 20 * s}, {5 * s, 20 * s, 0, 20 * s}, {10 * s, 20 * s, 20 * s, 0}, {11 * s, 23 * s, 20 * s, 3 * s}},
		"a shared address": {{0, 20 * s, 0, 20 * s}, {5 * s, 20 * s, 0, 20 * s}, {6 * s, ms, 0, 0}, {10 * s, 20 * s, 0, 20 * s}},
	} {
		start, backend := time.Unix(1_700_000_000, 0), &fakeBackend{}
		var elapsed atomic.Int64
		now := func() time.Time { return start.Add(time.Duration(elapsed.Load())) }
		h := startAPI(t, backend, APIOptions{ClusterTime: func() (time.Time, bool) { return now(), true }})
		for i, r := range requests {
			elapsed.Store(int64(r.at))
			sent := now().Add(-r.lag)
			ctx := metadata.AppendToOutgoingContext(apiContext(t), protocol.SentAtHeader, sent.Format(time.RFC3339Nano))
			if _, err := h.instances.Transition(ctx, &spexv1.TransitionRequest{Id: "i", Action: "a", EventTime: timestamppb.New(sent)}); err != nil {
				t.Fatal(err)
			}
			_, req := backend.saw()
			got := req.([]*spexv1.TransitionRequest)[0]
			by, doubt := got.EventTime.AsTime().Sub(sent), time.Duration(got.DoubtMillis)*ms
			if by != r.by || doubt != r.doubt {
				t.Errorf("%s: request %d is corrected by %v with a doubt of %v, want %v and %v", name, i, by, doubt, r.by, r.doubt)
			}
		}
	}
}
