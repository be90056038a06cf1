package ingest

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/outbox"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// oneInstance is a cluster that keeps the rule of a batch. It refuses an action that is the name of a reason.
type oneInstance struct {
	Cluster
	Relaying
	begun  bool
	events []string
}

func (*oneInstance) Version(context.Context) (*spexv1.GetVersionResponse, error) {
	return &spexv1.GetVersionResponse{ClusterId: "first"}, nil
}

func (c *oneInstance) TransitionBatch(_ context.Context, steps []*spexv1.TransitionRequest) (results []*spexv1.TransitionResult, _ error) {
	var reason typesv1.Reason
	for _, step := range steps {
		if reason == 0 {
			reason = c.apply(step)
		}
		result := &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Response{Response: &spexv1.StepResponse{}}}
		if reason != 0 {
			result.Outcome = &spexv1.TransitionResult_Error{Error: &typesv1.ErrorDetail{Reason: reason, Message: "no"}}
		}
		results = append(results, result)
	}
	return results, nil
}

func (c *oneInstance) apply(step *spexv1.TransitionRequest) typesv1.Reason {
	switch reason := typesv1.Reason_value["REASON_"+step.Action]; {
	case reason != 0:
		return typesv1.Reason(reason)
	case c.begun || step.Begins:
		c.begun, c.events = true, append(c.events, "stored")
	case slices.Contains(step.After, client.Begin):
		c.events = append(c.events, "held")
	default:
		return typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND
	}
	return 0
}

func (c *oneInstance) MarkMissing(_ context.Context, steps []*spexv1.MissingStep) error {
	for range steps {
		c.events = append(c.events, "marked")
	}
	return nil
}

// queueOfOne is the source.Turn of all steps of one instance.
type queueOfOne struct{ events *[]string }

func (q queueOfOne) Await() bool {
	blocked := slices.Contains(*q.events, "stays")
	if blocked {
		q.Postpone()
	}
	return !blocked
}

func (q queueOfOne) Postpone() { *q.events = append(*q.events, "stays") }

func TestWhatBecomesOfReadySteps(t *testing.T) {
	for _, tt := range []struct{ steps, want string }{ // + begins the instance, and ? is a step that another source has not passed
		{"+ REQUEST_ID_REUSED ship", "stored marked stored"},
		{"+ OUTCOME_UNKNOWN ship", "stored marked stored"},
		{"+ PERMISSION_DENIED ship", "stored marked stored"},
		{"+ DISK_SPACE ship", "stored waits"},
		{"pay? ship? deliver", "stays stays stays"},
		{"pay ship?", "held stays"},
		{"+ pay?", "stored stored"},
		{"pay + ship", "held stored stored"},
		{"+SPECIFICATION_NOT_FOUND pay ship", "marked marked marked"},
		{strings.Repeat("pay ", maxHolds+1), "marked" + strings.Repeat(" held", maxHolds)},
	} {
		cluster := &oneInstance{}
		p, err := New(Options{Mapping: mapping.OfOutbox(outbox.Config{}), Cluster: cluster, Relaying: cluster, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.meet(&spexv1.GetVersionResponse{ClusterId: "first"})
		var all []item
		for word := range strings.FieldsSeq(tt.steps) {
			action, begins := strings.CutPrefix(word, "+")
			step := &spexv1.TransitionRequest{Id: "a", Action: action, Begins: begins}
			if strings.HasSuffix(word, "?") {
				step.Reading = &typesv1.Reading{OtherSources: typesv1.OtherSources_OTHER_SOURCES_BEHIND}
			}
			all = append(all, item{step: step, ready: &source.Ready{Turn: queueOfOne{&cluster.events}}})
		}
		for open := slices.Clone(all); len(open) > 0 && err == nil; {
			open, err = p.attempt(t.Context(), open)
		}
		if err != nil {
			cluster.events = append(cluster.events, "waits")
		}
		aside := slices.DeleteFunc(all, func(it item) bool { return it.ready.Refusal == "" })
		if got := strings.Join(cluster.events, " "); got != tt.want || len(aside) != strings.Count(tt.want, "marked") {
			t.Errorf("%s: %s, with %d kept aside; want %s", tt.steps, got, len(aside), tt.want)
		}
	}
}

// A relay may be killed right after its first row of a specification, and Spex must then wait for it.
func TestTheFirstStepOfASpecificationIsToldAtOnce(t *testing.T) {
	for _, tt := range []struct {
		named []string
		want  *spexv1.DeliveredSpecs
	}{
		{nil, &spexv1.DeliveredSpecs{Specs: []string{"order", "refund"}}},
		{[]string{"order", "parcel"}, nil},
	} {
		var told []*spexv1.DeliveredSpecs
		set := func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
			told = append(told, req.GetDelivered())
			return &spexv1.SetWatermarkResponse{}, nil
		}
		p, err := New(Options{Mapping: mapping.OfOutbox(outbox.Config{Specs: tt.named}), SetWatermark: set, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.failed = t.Context()
		var results []*spexv1.TransitionResult
		for _, spec := range []string{"refund", "", "order", "refund"} { // a held step has none
			results = append(results, &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Response{Response: &spexv1.StepResponse{Spec: spec}}})
		}
		p.ready.sortOut(t.Context(), make([]item, len(results)), results, nil)
		if len(told) != 1 || !proto.Equal(told[0], tt.want) {
			t.Errorf("a relay for %q tells %v, want %v", tt.named, told, tt.want)
		}
	}
}
