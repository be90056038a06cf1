package watch

import (
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Both the text and the JSON of a joint deviation have its step, and the other steps with which it
// deviates.
func TestJointDeviationsAreShown(t *testing.T) {
	e := reportToEvent(client.Report{Report: &spexv1.Report{
		Id: 5, Kind: typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION, Spec: "b2", Instance: "i", Seq: 3, State: "3",
		Transition: &typesv1.Transition{From: "1x", Action: "c", To: "3"},
		Joint: &typesv1.JointJudgement{
			Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, Joint: true,
			With: []*typesv1.Transition{{From: "1", Action: "c", To: "3"}}, Explanation: "not together with 1 --[c]-> 3",
		},
		Conformance: "forbidden", Explanation: "not together with 1 --[c]-> 3",
	}})
	if e.Kind != "joint_deviation" || e.Shard != 0 || e.Joint == nil || len(e.Joint.With) != 1 || e.Joint.With[0].From != "1" {
		t.Errorf("the JSON is %+v", e)
	}
	var out strings.Builder
	drawEvent(&out, cli.Painter{}, e)
	text := out.String()
	for _, want := range []string{"0/5", "joint_deviation", "i#3", "forbidden: 1x --[c]-> 3 together with others", "not together with 1 --[c]-> 3"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

func TestWatchShowsRunViolations(t *testing.T) {
	v := &typesv1.RunViolation{Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: 3, FoundSeq: 3, Explanation: "it does not allow \"evil\"."}
	report := &spexv1.Report{Kind: client.ReportRunViolation, Transition: &typesv1.Transition{}, RunViolation: v, Conformance: "forbidden", Explanation: v.Explanation}
	var b strings.Builder
	if drawEvent(&b, cli.Painter{}, reportToEvent(client.Report{Report: report})); !strings.Contains(b.String(), "run_violation  ") {
		t.Error(b.String())
	}
}
