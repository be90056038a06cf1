package instance

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestHistoryLeavesOutWhatIsSetAside(t *testing.T) {
	history := cli.MapSlice([]*spexv1.Step{
		{Seq: 2, Action: "__missed__", Kind: typesv1.StepKind_STEP_KIND_SET_ASIDE},
		{Seq: 3, Action: "ship", ToldTwice: true},
	}, stepToJSON)
	var out strings.Builder
	drawInstance(&out, cli.Painter{}, InstanceHistoryJSON{History: history}, 0)
	text := out.String()
	if strings.Contains(text, "missed") || !strings.Contains(text, "Left out: step 2,") || !strings.Contains(text, "by a program and by a source") {
		t.Error(text)
	}
}

func TestARevisedStepNamesTheRulesThatItBroke(t *testing.T) {
	refund := &typesv1.Transition{From: "paid", Action: "refund", To: "paid"}
	for want, broken := range map[string][]string{"": nil, `, and broke rule "a"`: {"a"}, `, and broke rules "a" and "b"`: {"a", "b"}} {
		step := stepToJSON(&spexv1.Step{Revision: &typesv1.Revision{Conformance: "forbidden", Transition: refund, BrokenRules: broken}})
		if notes := step.orderNotes(); !strings.HasSuffix(notes[0], "was forbidden as paid --[refund]-> paid"+want) {
			t.Errorf("got %q, want %s", notes, want)
		}
	}
}
