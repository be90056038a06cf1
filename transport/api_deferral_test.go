package transport

import (
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestABatchIsDeferrableIfCallerAndServerAllowIt(t *testing.T) {
	for _, c := range []struct {
		server bool
		header string
		want   bool
	}{{true, "1", true}, {true, "", false}, {true, "0", false}, {false, "1", false}} {
		b := &fakeBackend{}
		h := startAPI(t, b, APIOptions{DeferSteps: c.server})
		ctx := metadata.AppendToOutgoingContext(apiContext(t), protocol.DeferralHeader, c.header)
		req := &spexv1.TransitionBatchRequest{Brief: true, Transitions: []*spexv1.TransitionRequest{{Id: "i", Action: "go"}}}
		if _, err := h.instances.TransitionBatch(ctx, req); err != nil {
			t.Fatal(err)
		}
		if saw, _ := b.saw(); callctx.Deferrable(saw) != c.want {
			t.Errorf("%+v: deferrable is %t", c, !c.want)
		}
	}
}

func TestAFlushHasALimit(t *testing.T) {
	h := startAPI(t, &fakeBackend{}, APIOptions{})
	req := &spexv1.FlushStepsRequest{Ids: make([]string, spec.MaxBatch+1)}
	_, err := spexv1.NewFlushServiceClient(h.conn).FlushSteps(apiContext(t), req)
	if err == nil || ErrorFromStatus(err).Reason != typesv1.Reason_REASON_LIMIT_EXCEEDED {
		t.Errorf("got %v", err)
	}
}
