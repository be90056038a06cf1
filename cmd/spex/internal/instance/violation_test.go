package instance

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The text output also has run violations.
func TestRunViolationsAreShown(t *testing.T) {
	v := &typesv1.RunViolation{Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: 3, FoundSeq: 3, Explanation: "it does not allow \"evil\"."}
	step := &spexv1.StepResponse{Id: "o1", Seq: 3, RunViolation: v, Conformance: "forbidden", Explanation: v.Explanation}
	instance := &spexv1.Instance{RunViolation: v, Conformance: "forbidden"}
	var b strings.Builder
	if drawStepResult(&b, cli.Painter{}, stepResultToJSON(step)); !strings.Contains(b.String(), "why   it does not") {
		t.Error(b.String())
	}
	b.Reset()
	if drawInstance(&b, cli.Painter{}, InstanceHistoryJSON{InstanceJSON: InstanceToJSON(instance)}, 0); !strings.Contains(b.String(), "conformance  forbidden") {
		t.Error(b.String())
	}
	if j := view.RunViolationToJSON(v); j.Kind != "FORBIDDEN" {
		t.Errorf("%+v", j)
	}
}
