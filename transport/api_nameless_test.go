package transport

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestUnknownOutcomeWithoutRequestID: proxies repeat a call after UNAVAILABLE. That must not happen if the
// call may have been applied and has no request id.
func TestUnknownOutcomeWithoutRequestID(t *testing.T) {
	inDoubt := &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "the leader is gone" + api.SendAgain, Shard: 3}
	b := &fakeBackend{}
	h := startAPI(t, b, APIOptions{})
	step := func(id string) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Namespace: "default", Id: "i", Action: "go", ToState: "s", ExpectedSeq: 2, RequestId: id}
	}
	calls := map[string]func(ctx context.Context, id string) error{
		"init": func(ctx context.Context, id string) error {
			_, err := h.instances.InitInstance(ctx, &spexv1.InitInstanceRequest{Namespace: "default", Id: "i", Spec: "order", RequestId: id})
			return err
		},
		"mock": func(ctx context.Context, id string) error {
			_, err := h.instances.MockInstance(ctx, &spexv1.MockInstanceRequest{Namespace: "default", Id: "i", Spec: "order", State: "s", RequestId: id})
			return err
		},
		"transition": func(ctx context.Context, id string) error {
			_, err := h.instances.Transition(ctx, step(id))
			return err
		},
		"delete": func(ctx context.Context, id string) error {
			_, err := h.instances.DeleteInstance(ctx, &spexv1.DeleteInstanceRequest{Namespace: "default", Id: "i", RequestId: id, Incarnation: 7})
			return err
		},
		"batch": func(ctx context.Context, id string) error {
			r, err := h.instances.TransitionBatch(ctx, &spexv1.TransitionBatchRequest{Transitions: []*spexv1.TransitionRequest{step(id)}})
			if err != nil {
				return err
			}
			return statusOfDetail(r.GetResults()[0].GetError())
		},
		"stream": func(ctx context.Context, id string) error {
			stream, err := h.instances.TransitionStream(ctx)
			if err != nil {
				return err
			}
			if err := stream.Send(step(id)); err != nil {
				return err
			}
			r, err := stream.Recv()
			if err != nil {
				return err
			}
			return statusOfDetail(r.GetError())
		},
		"calls": func(ctx context.Context, id string) error {
			stream, err := h.instances.Calls(ctx)
			if err != nil {
				return err
			}
			if err := stream.Send(stepCalls(step(id))); err != nil {
				return err
			}
			r, err := stream.Recv()
			if err != nil {
				return err
			}
			return statusOfDetail(r.GetAnswers()[0].GetError())
		},
	}
	for name, call := range calls {
		for _, tc := range []struct {
			what, id string
			fail     error
			want     codes.Code
		}{
			{"without an id", "", inDoubt, codes.Aborted},
			{"with an id", "payment-1", inDoubt, codes.Unavailable},
			{"not applied", "", refusal.Errorf(typesv1.Reason_REASON_NO_LEADER, "no leader"), codes.Unavailable},
			{"refused", "", refusal.Errorf(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "no instance"), codes.NotFound},
		} {
			b.mu.Lock()
			b.fail = tc.fail
			b.mu.Unlock()
			err := call(apiContext(t), tc.id)
			e := ErrorFromStatus(err)
			if status.Code(err) != tc.want || tc.want == codes.Aborted && (e.Reason != typesv1.Reason_REASON_OUTCOME_UNKNOWN || e.NotApplied || e.Shard != 3) {
				t.Errorf("%s, %s: %v, want %s", name, tc.what, err, tc.want)
			}
			if tc.want == codes.Aborted && (!strings.Contains(e.Message, "the leader is gone") || strings.Contains(e.Message, "same request id")) {
				t.Errorf("%s, %s: the message is %q", name, tc.what, e.Message)
			}
		}
	}
}

func statusOfDetail(d *typesv1.ErrorDetail) error { return StatusFromError(refusal.FromDetail(d)) }
