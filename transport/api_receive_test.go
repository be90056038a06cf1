package transport

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func nested(field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), content)
}

func emptyElements(field protowire.Number, n int) []byte { return bytes.Repeat(nested(field, nil), n) }

// exchange sends one encoded message to a method of any kind, and returns the first refusal.
func exchange(t *testing.T, h *apiHarness, method string, data []byte) error {
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := h.conn.NewStream(apiContext(t), desc, method, grpc.ForceCodecV2(frames.Codec))
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.SendMsg(&frames.Raw{Data: data}) // RecvMsg has the reason
	_ = stream.CloseSend()
	var answer spexv1.CallsResponse
	if err := stream.RecvMsg(&answer); err != nil {
		return err
	}
	for _, a := range answer.GetAnswers() {
		if d := a.GetError(); d != nil {
			return status.Error(api.CodeOf(d.GetReason()), d.GetMessage())
		}
	}
	return errors.New("the request was taken")
}

// Decoded, each of these requests would take fifty times its size or more.
func TestRequestsWithTooManyElementsAreNotDecoded(t *testing.T) {
	const n = 1_000_000
	const past, pastSteps, transitions = 620, 3, 4
	batch := emptyElements(1, n)
	step := nested(past, emptyElements(pastSteps, n))
	servers := map[string]struct {
		opts APIOptions
		want codes.Code
	}{
		"embedded":       {APIOptions{}, codes.InvalidArgument},
		"known caller":   {APIOptions{AdmitFirst: true}, codes.InvalidArgument},
		"unknown caller": {APIOptions{AdmitFirst: true, Authenticator: denyAll{}}, codes.Unauthenticated},
	}
	for _, c := range []struct {
		name, method string
		data         []byte
	}{
		{"a batch", spexv1.InstanceService_TransitionBatch_FullMethodName, batch},
		{"a batch under its second name", spexv1.InstanceService_TransitionBatch_FullMethodName + protocol.StrictSuffix, batch},
		{"a list within a batch", spexv1.InstanceService_TransitionBatch_FullMethodName, nested(1, step)},
		{"a step", spexv1.InstanceService_Transition_FullMethodName, step},
		{"a review", spexv1.ModelService_AcceptDeviations_FullMethodName, emptyElements(transitions, n)},
		{"a stream of steps", spexv1.InstanceService_TransitionStream_FullMethodName, step},
		{"an upload", spexv1.ModelService_ImportModel_FullMethodName, emptyElements(transitions, n)},
		{"a batch on a stream of calls", spexv1.InstanceService_Calls_FullMethodName, nested(1, nested(callBatch, batch))},
		{"a step on a stream of calls", spexv1.InstanceService_Calls_FullMethodName, nested(1, nested(callTransition, step))},
	} {
		for name, server := range servers {
			t.Run(c.name+"/"+name, func(t *testing.T) {
				h := startAPI(t, &fakeBackend{}, server.opts)
				var err error
				used := allocated.By(func() { err = exchange(t, h, c.method, slices.Clone(c.data)) })
				if status.Code(err) != server.want {
					t.Errorf("the error is %v", err)
				}
				if used > 10*len(c.data) {
					t.Errorf("a request of %d bytes has allocated %d", len(c.data), used)
				}
			})
		}
	}
}

func TestAnUnknownCallerIsRefusedBeforeItsRequestIsRead(t *testing.T) {
	h := startAPI(t, &fakeBackend{}, APIOptions{AdmitFirst: true, Authenticator: denyAll{}})
	stream, err := h.conn.NewStream(apiContext(t), &grpc.StreamDesc{ClientStreams: true}, spexv1.InstanceService_TransitionBatch_FullMethodName)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.RecvMsg(new(spexv1.TransitionBatchResponse)); reasonIn(err) != typesv1.Reason_REASON_UNAUTHENTICATED {
		t.Errorf("a call that never sends its request: %v", err)
	}
}

func TestTheOutermostInterceptorOfAnEmbedderSeesTheRequest(t *testing.T) {
	echo := func(_ context.Context, req any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		return &spexv1.StepResponse{Id: req.(*spexv1.TransitionRequest).GetId()}, nil
	}
	h := startAPI(t, &fakeBackend{}, APIOptions{ServerOptions: []grpc.ServerOption{grpc.UnaryInterceptor(echo)}})
	resp, err := h.instances.Transition(apiContext(t), &spexv1.TransitionRequest{Id: "order-7"})
	if resp.GetId() != "order-7" {
		t.Errorf("the interceptor saw the identifier %q: %v", resp.GetId(), err)
	}
}

func TestTheLimitsOfElementsAreExact(t *testing.T) {
	const links = 622
	for extra := range 2 {
		for name, c := range map[string]struct {
			req  proto.Message
			data []byte
		}{
			"steps":               {&spexv1.TransitionBatchRequest{}, bytes.Repeat(nested(1, nested(2, []byte("id"))), spec.MaxBatch+extra)},
			"elements of a batch": {&spexv1.TransitionBatchRequest{}, nested(1, emptyElements(links, protocol.MaxBatchElements-1+extra))},
			"entries of a map":    {&spexv1.InitInstanceRequest{}, emptyElements(6, protocol.MaxRequestElements+extra)},
		} {
			if err := checkElements(c.data, c.req); (err != nil) != (extra > 0) {
				t.Errorf("%s, %d past the limit: %v", name, extra, err)
			}
		}
	}
}

// One message may have far more calls than a stream takes at once. They wait in their encoded form, and all get an answer.
func TestAStreamBeginsNoMoreCallsThanItHasRoomFor(t *testing.T) {
	const calls = 2 * MaxStreamCalls
	synctest.Test(t, func(t *testing.T) {
		b := &leadingBackend{judged: make(chan struct{})}
		s := &apiServer{backend: b, opts: APIOptions{}.withDefaults(), metrics: newAPIMetrics(nil), slow: &slowRequests{}}
		stream := newCallStream(s, &contextStream{ctx: t.Context()})
		defer stream.workers.Close()
		defer stream.fail()
		var data []byte
		for i := range calls {
			step := &spexv1.TransitionRequest{Id: "x" + string(rune(0x100+i%spec.MaxBatch)), Action: "odd", RequestId: "r"}
			data = append(data, nested(1, nested(callTransition, mustMarshal(step)))...)
		}
		go func() { _ = stream.beginMessage(data) }()
		synctest.Wait()
		if n := stream.open(); n < MaxStreamCalls || n > MaxStreamCalls+spec.MaxBatch {
			t.Errorf("%d calls are under way", n)
		}
		close(b.judged)
		synctest.Wait()
		if n := takeAnswers(stream); n != calls {
			t.Errorf("%d of %d calls have an answer", n, calls)
		}
	})
}

func TestAStreamStopsForAClientThatReadsNoAnswers(t *testing.T) {
	long.InGate(t)
	const calls = 200_000
	synctest.Test(t, func(t *testing.T) {
		s := &apiServer{opts: APIOptions{}.withDefaults()}
		stream := newCallStream(s, &contextStream{ctx: t.Context()})
		defer stream.fail()
		stream.takeNoMore(status.Error(codes.Unavailable, text(100)))
		go func() { _ = stream.beginMessage(emptyElements(1, calls)) }()
		synctest.Wait()
		if n := stream.answers.Backlog(); n < maxUnsentBytes || n > maxUnsentBytes+1<<20 {
			t.Errorf("%d bytes of answers wait", n)
		}
		answers := 0
		for n := takeAnswers(stream); n > 0; n = takeAnswers(stream) {
			answers += n
			synctest.Wait()
		}
		if answers != calls {
			t.Errorf("%d of %d calls have an answer", answers, calls)
		}
	})
}

func takeAnswers(stream *callStream) (n int) {
	for m := stream.answers.Take(); m != nil; m = stream.answers.Take() {
		_ = frames.Split(m.Data, func(frames.Frame) error {
			n++
			return nil
		})
	}
	return n
}
