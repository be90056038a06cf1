package drill

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/watch"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestADrillNamesPossibleDeviationsAndFailsOnlyAsUnchecked(t *testing.T) {
	begin := time.Unix(1_700_000_000, 0)
	now := begin.Add(2 * time.Second)
	d := newDrillWatch(func() time.Time { return now }, watch.NewDeviationReader())
	d.since = func(t time.Time) (time.Duration, bool) { return t.Sub(begin), true }
	fault := drill.Fault{Kind: drill.Kill, Node: "billing", Service: true, Begin: time.Second, End: 3 * time.Second}
	d.windows.Tell(fault)
	race := &client.PossibleDeviation{Id: "race", Title: "closed --[bill]-> closed", Why: "Too close.", Remedy: "Send versions."}
	cleared := &client.PossibleDeviation{Id: "cleared", Title: "cleared by a late step"}
	for i, p := range []*client.PossibleDeviation{race, cleared, race} {
		d.addReport(client.Report{Report: &spexv1.Report{
			Id: uint64(i + 1), Time: timestamppb.New(now), Kind: client.ReportPossibleDeviation, Namespace: "shop", Spec: "plan", Instance: "p", Seq: 3, Possible: p,
		}})
	}
	key := specName{"shop", "plan"}
	list := func(steps uint64, spots ...*spexv1.BlindSpot) *standing {
		return &standing{specs: []specName{key}, lists: map[specName]*spexv1.ListDeviationsResponse{key: {
			Summary: &spexv1.DeviationSummary{}, BlindSpots: spots, Checked: []*spexv1.Checked{{Steps: steps}},
		}}}
	}
	d.before = list(1)
	report := &drill.Report{OK: true, Outages: []drill.Outage{{Fault: fault}}, Deviations: d.windows.Sorted([]drill.Fault{fault})}
	g := d.decide(report.Deviations, list(9, &spexv1.BlindSpot{Kind: triage.OrderUnknown, Id: "race", Count: 2, Text: "Its text.", Advice: race.Remedy, Possible: race}))
	if g.deviation != nil || g.unchecked == nil {
		t.Errorf("the gates: %+v", g)
	}
	var text strings.Builder
	writeResult(&text, report, g, g.failure(wholeGate, nil))
	for _, want := range []string{"no deviation, and 1 possible deviation\n", "p#3  possible deviation: closed --[bill]-> closed (2 instances)", "Too close.", "shop/plan: race: Its text. Send versions."} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q is not in\n%s", want, &text)
		}
	}
	found := drillReport(report).Faults[0].Deviations
	if found.Count != 0 || len(found.Possible) != 1 || found.Possible[0].ID != "race" || found.Possible[0].Instances != 2 {
		t.Errorf("JSON has %+v", found)
	}
}
