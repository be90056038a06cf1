package transport

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/internal/wire/frames"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// budgetMemory leaves 512 KiB to large requests.
const budgetMemory = capacity.Share * 512 << 10

func encoded(t *testing.T, m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// batchOfKiB returns a valid batch with a little more than so many KiB.
func batchOfKiB(n int) *spexv1.TransitionBatchRequest {
	batch := &spexv1.TransitionBatchRequest{}
	for range n {
		batch.Transitions = append(batch.Transitions, &spexv1.TransitionRequest{Id: strings.Repeat("i", 300), Action: "a", Data: map[string]string{"k": strings.Repeat("x", 724)}})
	}
	return batch
}

// sendAll sends encoded messages to a method of any kind. It returns the number of responses, and how the call ended.
func sendAll(ctx context.Context, h *apiHarness, method string, messages [][]byte, opts ...grpc.CallOption) (responses int, err error) {
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := h.conn.NewStream(ctx, desc, method, append(opts, grpc.ForceCodecV2(frames.Codec))...)
	if err != nil {
		return 0, err
	}
	for _, m := range messages {
		_ = stream.SendMsg(&frames.Raw{Data: append([]byte(nil), m...)}) // RecvMsg has the reason
	}
	_ = stream.CloseSend()
	for {
		err := stream.RecvMsg(new(frames.Raw))
		if errors.Is(err, io.EOF) {
			return responses, nil
		}
		if err != nil {
			return responses, err
		}
		responses++
	}
}

func TestLargeRequestsShareABudget(t *testing.T) {
	small := encoded(t, batchOfKiB(1).Transitions[0])
	large := encoded(t, batchOfKiB(300))
	largeStep := encoded(t, &spexv1.TransitionRequest{Id: strings.Repeat("i", 300<<10)})
	piece := encoded(t, &spexv1.ApplySpecificationRequest{Data: make([]byte, 100<<10)})
	for _, c := range []struct {
		name, method string
		messages     [][]byte
		opts         []grpc.CallOption
		// answered is the number of responses before the refusal.
		answered int
	}{
		{"a call", spexv1.InstanceService_TransitionBatch_FullMethodName, [][]byte{large}, nil, 0},
		{"a compressed call", spexv1.InstanceService_TransitionBatch_FullMethodName, [][]byte{large}, []grpc.CallOption{grpc.UseCompressor(gzip.Name)}, 0},
		{"a stream of calls", spexv1.InstanceService_Calls_FullMethodName, [][]byte{nested(1, nested(callTransition, small)), nested(1, nested(callBatch, large))}, nil, 1},
		{"a stream of steps", spexv1.InstanceService_TransitionStream_FullMethodName, [][]byte{small, largeStep}, nil, 1},
		{"an upload in pieces", spexv1.SpecificationService_ApplySpecification_FullMethodName, [][]byte{piece, piece, piece}, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// A step takes longer than a request waits, so a stream must answer it after the refusal of the next message.
				backend := &fakeBackend{onCall: func(context.Context) error {
					time.Sleep(2 * capacity.Patience)
					return nil
				}}
				budget := capacity.NewBudget(budgetMemory)
				h := startAPI(t, backend, APIOptions{AdmitFirst: true, Budget: budget})
				other, release := context.WithCancel(t.Context())
				defer release()
				if err := budget.Take(other, 300<<10); err != nil {
					t.Fatal(err)
				}

				answered, err := sendAll(apiContext(t), h, c.method, c.messages, c.opts...)
				if e := ErrorFromStatus(err); e == nil || e.Reason != typesv1.Reason_REASON_QUEUE_FULL || !e.NotApplied || answered != c.answered {
					t.Errorf("without room: %d responses, then %v", answered, err)
				}
				if _, err := h.instances.TransitionBatch(apiContext(t), batchOfKiB(100)); err != nil {
					t.Errorf("a medium request: %v", err)
				}

				time.AfterFunc(capacity.Patience/2, release)
				_, err = sendAll(apiContext(t), h, c.method, c.messages, c.opts...)
				if err != nil && reasonIn(err) != typesv1.Reason_REASON_DESERIALISATION_FAILED { // the upload is no specification
					t.Errorf("with room after a second: %v", err)
				}
				if err := budget.Take(t.Context(), budgetMemory); err != nil {
					t.Errorf("the room was not given back: %v", err)
				}
			})
		})
	}
}

func TestAMessageOfAStreamHasItsRoomUntilItIsAnswered(t *testing.T) {
	const work = 3 * capacity.Patience
	batch := batchOfKiB(20)
	var steps []byte
	for _, step := range batch.Transitions {
		steps = append(steps, nested(1, nested(callTransition, encoded(t, step)))...)
	}
	meta := map[string]string{"k": strings.Repeat("x", 5<<10)}
	for name, c := range map[string]struct {
		method string
		data   []byte
	}{
		"steps":   {spexv1.InstanceService_Calls_FullMethodName, steps},
		"a batch": {spexv1.InstanceService_Calls_FullMethodName, nested(1, nested(callBatch, encoded(t, batch)))},
		"a step":  {spexv1.InstanceService_TransitionStream_FullMethodName, encoded(t, &spexv1.TransitionRequest{Id: "i", Spec: "s", Begins: true, Action: "a", Meta: meta})},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backend := &fakeBackend{onCall: func(context.Context) error {
					time.Sleep(work)
					return nil
				}}
				budget := capacity.NewBudget(capacity.Share * capacity.MediumRequest)
				h := startAPI(t, backend, APIOptions{AdmitFirst: true, Budget: budget})
				desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
				stream, err := h.conn.NewStream(apiContext(t), desc, c.method, grpc.ForceCodecV2(frames.Codec))
				if err != nil {
					t.Fatal(err)
				}
				if err := stream.SendMsg(&frames.Raw{Data: c.data}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				if err := budget.Take(t.Context(), capacity.MediumRequest); !errors.Is(err, capacity.ErrFull) {
					t.Errorf("while the backend works: %v", err)
				}
				time.Sleep(work)
				if err := budget.Take(t.Context(), capacity.MediumRequest); err != nil {
					t.Errorf("after the response: %v", err)
				}
			})
		})
	}
}

func TestAClientThatReadsNothingLosesItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := capacity.NewBudget(budgetMemory)
		h := startAPI(t, &fakeBackend{}, APIOptions{AdmitFirst: true, Budget: budget})
		stream, err := h.instances.TransitionStream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			step := &spexv1.TransitionRequest{Id: strings.Repeat("i", 300), Action: strings.Repeat("a", 200), Spec: "s", Begins: true, Meta: map[string]string{"k": strings.Repeat("x", 5<<10)}}
			for stream.Send(step) == nil {
			}
		}()
		synctest.Wait()
		if err := budget.Take(t.Context(), capacity.MediumRequest); !errors.Is(err, capacity.ErrFull) {
			t.Fatalf("the stream does not hold the room: %v", err)
		}
		time.Sleep(maxHold)
		if err := budget.Take(t.Context(), capacity.MediumRequest); err != nil {
			t.Errorf("the stream still holds the room: %v", err)
		}
		for err == nil {
			_, err = stream.Recv()
		}
		<-ended
	})
}

func TestARequestBeyondTheLimitIsRefusedForGood(t *testing.T) {
	h := startAPI(t, &fakeBackend{}, APIOptions{AdmitFirst: true, Budget: capacity.NewBudget(budgetMemory)})
	for _, opts := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		_, err := sendAll(apiContext(t), h, spexv1.InstanceService_TransitionBatch_FullMethodName, [][]byte{make([]byte, MaxRequestBytes+1)}, opts...)
		if reasonIn(err) != typesv1.Reason_REASON_LIMIT_EXCEEDED {
			t.Errorf("the error is %v", err)
		}
	}
}
