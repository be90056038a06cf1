package suite

import (
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestEachPossibleDeviationIsAFindingWithItsOwnName(t *testing.T) {
	line := func(kind, reason, title string) *spexv1.BlindSpot {
		return &spexv1.BlindSpot{
			Kind: kind, Spec: "plan", Text: "About " + title + ".", Example: &spexv1.Occurrence{Instance: "p-7"},
			Possible: &client.PossibleDeviation{Title: title, Reason: reason, Remedy: "Send versions."},
		}
	}
	all := []standing{{namespace: "default", list: &spexv1.ListDeviationsResponse{
		Summary: &spexv1.DeviationSummary{Possible: 3}, Checked: []*spexv1.Checked{{Spec: "plan", Steps: 9}},
		BlindSpots: []*spexv1.BlindSpot{
			line(triage.OrderUnknown, "close_steps", "bill"), line(triage.OrderUnknown, "clocks", "bill"), line(triage.LacksStep, "dropped", "bill"),
		},
	}}}
	for _, spot := range all[0].list.BlindSpots {
		triage.Describe(spot)
	}
	names := []string{"possible deviation: bill (close_steps)", "possible deviation: bill (clocks)", "possible deviation: bill (lacks_step)"}
	for _, strict := range []bool{false, true} {
		o := Options{gates: view.Gates{Deviation: true, Unchecked: strict}}
		result := resultJSON{Findings: o.findings(all, triage.Decide(triage.Gates(o.gates), scope, all[0].list))}
		if err := result.verdict(); (err != nil) != strict {
			t.Errorf("strict %t: %v", strict, err)
		}
		for i, name := range names {
			f := result.Findings[i]
			if f.Name != name || f.Fails != strict || !strings.HasSuffix(f.Text, `"p-7". Send versions.`) {
				t.Errorf("strict %t: %+v, want %s", strict, f, name)
			}
		}
		var text strings.Builder
		o.drawing(all)(&text, cli.Painter{})
		got := text.String()
		rows := strings.Count(got, "\npossible deviation: bill ")
		if rows != len(names) {
			t.Errorf("strict %t:\n%s", strict, got)
		}
	}
}
