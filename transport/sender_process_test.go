package transport

import (
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestTheHeaderNamesTheProcessOfStepsThatTimesOrder(t *testing.T) {
	at := timestamppb.Now()
	steps := []*spexv1.TransitionRequest{
		{EventTime: at}, {EventTime: at, Sender: &typesv1.Sender{Replica: "host"}}, {EventTime: at, Process: "own"},
		{EventTime: at, Position: &typesv1.Position{}}, {EventTime: at, ExpectedSeq: 2}, {}, nil,
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("spex-process", "p"))
	addProvenance(ctx, &spexv1.TransitionBatchRequest{Transitions: steps})
	for i, want := range []string{"p", "p", "own", "", "", "", ""} {
		if got := steps[i].GetProcess(); got != want {
			t.Errorf("step %d has the process %q, not %q", i, got, want)
		}
	}
}
