package api

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/filled"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestFieldsOfAnObservationMustGoTogether(t *testing.T) {
	at := &typesv1.Position{Source: "log"}
	for says, r := range map[string]*spexv1.TransitionRequest{
		"and so is to_state":             {Adopt: true, Spec: "job"},
		"resync is set together":         {Snapshot: true, Resync: true, ToState: "on", Spec: "job"},
		"together with adopt":            {Adopt: true, SkipUnknown: true, ToState: "on", Spec: "job"},
		"empty although snapshot is set": {Snapshot: true, Spec: "job"},
		"together with expected_seq":     {ToState: "on", Position: at, ExpectedSeq: 2},
	} {
		r.Id, r.RequestId = "x", "r"
		if err := CheckTransition(r, nil); err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), ": ", " "), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}

// The test follows the schema: no field of an observation may get lost on its way to a shard.
func TestEveryFieldOfAnObservationReachesTheShard(t *testing.T) {
	fields := (&spexv1.TransitionRequest{}).ProtoReflect().Descriptor().Fields()
	for i := fields.ByName("from_state").Index(); i < fields.Len(); i++ {
		r := &spexv1.TransitionRequest{Action: "go", ToState: "on"}
		if name := fields.Get(i).Name(); name == "sender" || name == "trace_id" || name == "transaction" {
			continue // see TestProvenanceReachesTheShard
		}
		if name := fields.Get(i).Name(); name == "version" || name == "process" {
			continue // see TestVersionAndProcessReachTheShard
		}
		filled.Field(r, fields.Get(i), "text")
		if r.ExportRow != nil { // it is a field of the step itself
			if StepCommand(r, nil).GetStep().GetExportRow() == nil {
				t.Error("export_row is lost")
			}
			continue
		}
		if err := CheckStep(r); err != nil || StepCommand(r, nil).GetStep().GetObservation() == nil {
			t.Errorf("%s is lost: %v", fields.Get(i).Name(), err)
		}
	}
}

func TestProvenanceReachesTheShard(t *testing.T) {
	for _, r := range []*spexv1.TransitionRequest{{Sender: &typesv1.Sender{Release: "1"}}, {TraceId: "t"}, {Transaction: &typesv1.Transaction{Id: "7"}}} {
		r.Action, r.ToState = "go", "on"
		if StepCommand(r, nil).GetStep().GetStamp() == "" {
			t.Errorf("%v has no stamp", r)
		}
	}
}
