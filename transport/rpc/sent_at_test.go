package rpc

import (
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestEveryEntranceCorrectsAWrongClock(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	theirs, backend := now.Add(time.Hour), &fakeBackend{}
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
		if want := now.Add(-time.Minute); !got.Equal(want) {
			t.Errorf("%s: the event time is off by %v", name, got.Sub(want))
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
