package transport

import (
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/provenance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestTheHeaderNamesTheProcessOfStepsThatTimesOrder(t *testing.T) {
	at := timestamppb.Now()
	steps := []*spexv1.TransitionRequest{
		{EventTime: at}, {EventTime: at, Sender: &typesv1.Sender{Replica: "host"}}, {EventTime: at, Process: "own"},
		{EventTime: at, Position: &typesv1.Position{}}, {EventTime: at, ExpectedSeq: 2}, nil,
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("spex-process", "p"))
	addProvenance(ctx, &spexv1.TransitionBatchRequest{Transitions: steps})
	for i, want := range []string{"p", "p", "own", "", provenance.Numbered, ""} {
		if got := steps[i].GetProcess(); got != want {
			t.Errorf("step %d has the process %q, not %q", i, got, want)
		}
	}
}

func TestStepsWithoutTimesAreInTurnOnlyWithinTheirBatch(t *testing.T) {
	batch := func(header string) []*spexv1.TransitionRequest {
		steps := []*spexv1.TransitionRequest{{}, {}, {Process: "own#1"}, {EventTime: timestamppb.Now()}}
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("spex-process", header))
		addProvenance(ctx, &spexv1.TransitionBatchRequest{Transitions: steps})
		return steps
	}
	first, second := batch("p"), batch("p")
	if thread := first[0].Process; !provenance.NamesThread(thread) || thread != first[1].Process || thread == second[0].Process {
		t.Errorf("the batches have %v and %v", first, second)
	}
	if first[2].Process != "own#1" || first[3].Process != "p" {
		t.Errorf("steps with evidence of their own became %v", first[2:])
	}
	if got := batch("p#1")[0].Process; got != "p#1" {
		t.Errorf("the thread of the header became %q", got)
	}
}
