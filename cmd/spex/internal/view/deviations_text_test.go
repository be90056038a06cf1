package view

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDeviationsFitATerminal: no line is longer than the terminal, except
// one with a step that is longer itself.
func TestDeviationsFitATerminal(t *testing.T) {
	long := strings.Repeat("a_state_with_a_long_name_", 4)
	at := timestamppb.New(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	step := func(from, action, to, conformance string) *spexv1.DeviationInfo {
		return &spexv1.DeviationInfo{
			Id: "0123456789", State: "open", Kind: "step", Spec: "order", Transition: &typesv1.Transition{From: from, Action: action, To: to}, Conformance: conformance, Count: 12,
			FirstInstance: "o-1", FirstTime: at, LastInstance: "o-2", LastTime: at,
		}
	}
	list := []*spexv1.DeviationInfo{step("注文済み", "支払う", "支払い済み", "forbidden"), step(long, "go", "b", "forbidden"), step("a\nforged row", "b\x1b[31m", "c", "new"), step("a", "late", "b", "forbidden")}
	list[0].Explanation = `Action "支払う" from state "注文済み" to "支払い済み" is not allowed: in that state specification "order" allows only "refund" and "ship".`
	list[3].LastEventTime = timestamppb.New(time.Date(2026, 1, 1, 20, 30, 0, 0, time.UTC))
	var b strings.Builder
	DrawDeviations(&b, cli.Painter{Width: 80}, &spexv1.ListDeviationsResponse{List: list}, ListStyle{ShowSpec: true})
	t.Log("\n" + b.String())
	begins := -1
	for i, line := range strings.Split(strings.TrimSpace(b.String()), "\n") {
		if cli.Columns(line) > 80 && !strings.HasPrefix(line, "forbidden: "+long) {
			t.Errorf("line %d takes %d columns: %s", i+1, cli.Columns(line), line)
		}
		if place := strings.Index(line, "order  "); place >= 0 && !strings.Contains(line, "STATE") {
			if place = cli.Columns(line[:place]); begins >= 0 && place != begins {
				t.Errorf("the columns of line %d begin elsewhere: %s", i+1, line)
			}
			begins = place
		}
	}
	for _, want := range []string{`a\nforged row --[b\x1b[31m]-> c`, "forbidden: ", "new: ", "2026-01-01 20:30:00Z", "the cluster received it at 2026-01-02 03:04:05Z"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is not shown", want)
		}
	}
}

func TestDeviationsShowTheJointJudgement(t *testing.T) {
	joint := &typesv1.JointJudgement{Joint: true, Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, Explanation: "not with a, b.", With: []*typesv1.Transition{{From: "s"}}}
	d := &spexv1.DeviationInfo{Joint: joint, State: "open", Conformance: "forbidden", Explanation: joint.Explanation}
	var b strings.Builder
	DrawDeviations(&b, cli.Painter{}, &spexv1.ListDeviationsResponse{List: []*spexv1.DeviationInfo{d}}, ListStyle{ShowSpec: true})
	if !strings.Contains(b.String(), "not with a, b.") {
		t.Error(b.String())
	}
	if j := JointToJSON(joint); len(j.With) != 1 || j.Verdict != "deviation_not_equivalent" {
		t.Errorf("%+v", j)
	}
}
