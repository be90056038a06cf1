package view

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// drawDoubts draws a list of blind spots. One is of a later release.
func drawDoubts(width int, style ListStyle) string {
	at := timestamppb.New(time.Date(2026, 3, 2, 9, 30, 15, 0, time.UTC))
	refund := &client.PossibleDeviation{Title: `rule "covered" is broken`, Reason: "refused", Why: "It is lost.", Remedy: "Send it."}
	resp := &spexv1.ListDeviationsResponse{
		Summary: &spexv1.DeviationSummary{Headline: "The headline"},
		BlindSpots: []*spexv1.BlindSpot{
			{Id: "00000000a1", State: triage.Open, Kind: "later", Title: "something new", Task: "later", Advice: "Do this."},
			{Id: "00000000a2", State: triage.Open, Kind: triage.Dropped, Spec: "order", Count: 1204, LastTime: at, Text: "Queue full."},
			{
				Id: "00000000a3", State: triage.Open, Kind: triage.LacksStep, Spec: "order", Count: 2, FirstTime: at, Possible: refund,
				Example: &spexv1.Occurrence{Explanation: "5023 <= 4017 is false."},
			},
		},
		MarkedBlindSpots: []*spexv1.BlindSpot{{
			Id: "00000000a4", State: triage.Known, Kind: triage.NoSteps, Spec: "order",
			Triage: &spexv1.Triage{State: triage.Known, Time: at},
		}},
	}
	for _, spot := range slices.Concat(resp.BlindSpots[1:], resp.MarkedBlindSpots) {
		triage.Describe(spot)
	}
	var text strings.Builder
	DrawDeviations(&text, cli.Painter{Width: width}, resp, style)
	return text.String()
}

func TestDoubtsAreRowsUnderTheirTasks(t *testing.T) {
	const want = `NOT CHECKED: Wait, or mend the cluster or source
WHAT                                          ID          STATE  HOW MANY     SPEC   SINCE
no steps are arriving                         00000000a4  known  -            order  -
    marked known at 2026-03-02 09:30:15Z

NOT CHECKED: Send the missing steps
WHAT                                          ID          STATE  HOW MANY     SPEC   SINCE
possible deviation: rule "covered" is broken  00000000a3  open   2 instances  order  2026-03-02 09:30Z
    5023 <= 4017 is false.
    Send it.
clients dropped steps                         00000000a2  open   1,204 steps  order  before 2026-03-02 09:31Z
    Find the dropped steps in the logs of your services, and send them again.

NOT CHECKED
WHAT                                          ID          STATE  HOW MANY     SPEC   SINCE
something new                                 00000000a1  open   -            -      -
    Do this.

'spex deviations ID' has the details of an entry, and says how to mark it.

The headline.
`
	if got := drawDoubts(120, ListStyle{ShowSpec: true}); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for line := range strings.SplitSeq(drawDoubts(80, ListStyle{ShowSpec: true}), "\n") {
		if len(line) > 80 {
			t.Errorf("%q is wider than the terminal", line)
		}
	}
}

func TestAFinalListHasTheDetails(t *testing.T) {
	got := drawDoubts(120, ListStyle{Final: true})
	if !strings.Contains(got, "Queue full.") || !strings.Contains(got, "It is lost.") || strings.Contains(got, "spex deviations") {
		t.Error(got)
	}
}
