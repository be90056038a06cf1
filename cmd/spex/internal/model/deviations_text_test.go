package model

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDeviationsFitATerminal: the step comes first, and no line is longer than the terminal, except
// one with a step that is longer itself.
func TestDeviationsFitATerminal(t *testing.T) {
	long := strings.Repeat("a_state_with_a_long_name_", 4)
	at := view.JSONTime(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	list := []deviationJSON{
		{Spec: "order", Transition: view.TransitionJSON{From: "注文済み", Action: "支払う", To: "支払い済み"}, Conformance: "forbidden", Count: 12, FirstInstance: "o-1", FirstTime: at, LastInstance: "o-2", LastTime: at,
			Explanation: `Action "支払う" from state "注文済み" to "支払い済み" is not allowed: in that state specification "order" allows only "refund" and "ship".`},
		{Spec: "order", Transition: view.TransitionJSON{From: long, Action: "go", To: "b"}, Conformance: "forbidden", Count: 1, LastInstance: "o-3"},
		{Spec: "order", Transition: view.TransitionJSON{From: "a\nforged row", Action: "b\x1b[31m", To: "c"}, Conformance: "new", Count: 1, LastInstance: "o-4"},
	}
	late := deviationJSON{Spec: "order", Transition: view.TransitionJSON{From: "a", Action: "late", To: "b"}, Conformance: "forbidden", Count: 1, LastInstance: "o-5", LastTime: at,
		LastEventTime: view.JSONTime(time.Date(2026, 1, 1, 20, 30, 0, 0, time.UTC))}
	list = append(list, late)
	var b strings.Builder
	drawDeviations(&b, cli.Painter{Width: 80}, list, true, true)
	t.Log("\n" + b.String())
	begins := -1
	for i, line := range strings.Split(strings.TrimSpace(b.String()), "\n") {
		if cli.Columns(line) > 80 && !strings.HasPrefix(line, long) {
			t.Errorf("line %d takes %d columns: %s", i+1, cli.Columns(line), line)
		}
		if place := strings.Index(line, "order  "); place >= 0 && !strings.Contains(line, "STEP") {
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
	d := &spexv1.DeviationInfo{Joint: joint}
	protocol.FillConformance(d)
	var b strings.Builder
	if drawDeviations(&b, cli.Painter{}, []deviationJSON{deviationToJSON(d)}, true, false); !strings.Contains(b.String(), "not with a, b.") {
		t.Error(b.String())
	}
	if j := view.JointToJSON(joint); len(j.With) != 1 || j.Verdict != "deviation_not_equivalent" {
		t.Errorf("%+v", j)
	}
}
