package drill

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestADrillCountsNoWithdrawnFinding(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	describe := func(r client.Report) (drill.Deviation, bool) { return drill.Deviation{Instance: r.GetInstance()}, true }
	d := newDrillWatch(func() time.Time { return now }, describe)
	d.since = func(time.Time) (time.Duration, bool) { return time.Minute, true }
	d.stop = func() {}
	fault := drill.Fault{Kind: drill.Kill, Begin: time.Second}
	d.windows.Tell(fault)
	var id uint64
	report := func(instance string, withdrawn bool) {
		id++
		r := &spexv1.Report{Id: id, Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Time: timestamppb.New(now), Instance: instance, Revisable: !withdrawn}
		if withdrawn {
			r.Kind, r.Finding = typesv1.ReportKind_REPORT_KIND_WITHDRAWN, &typesv1.Finding{Kind: r.Kind, Withdrawn: true}
		}
		d.addReport(client.Report{Report: r})
	}
	report("from before the drill", true)
	report("cleared", false)
	report("bug", false)
	d.young.end()
	report("cleared", true)
	report("after the drill", false)
	got := d.result(&drill.Report{Outages: []drill.Outage{{Fault: fault}}}).ByFault[0]
	if got.Count != 1 || got.First[0].Instance != "bug" {
		t.Errorf("the drill has found %+v", got)
	}
}

func TestADrillFailsForAStoppedRelayAndNotForItsFindings(t *testing.T) {
	key := specName{"shop", "plan"}
	for source, want := range map[string]string{"outbox.till": `"outbox.till" has not been read`, "log": "1 deviation during the drill"} {
		d := newDrillWatch(time.Now, nil)
		d.before, d.seen[drill.Deviation{}] = &standing{}, 1
		after := &standing{specs: []specName{key}, lists: map[specName]*spexv1.ListDeviationsResponse{key: {
			Checked: []*spexv1.Checked{{Steps: 9}}, BlindSpots: []*spexv1.BlindSpot{{Kind: "source_behind", Reason: "not_read", Source: source}},
		}}}
		g := d.decide(&drill.Deviations{ByFault: []drill.Found{{Count: 1}}}, after)
		if g.deviation == nil || !strings.Contains(g.deviation.Error(), want) || g.unchecked == nil {
			t.Errorf("without %s, the gates are %v and %v", source, g.deviation, g.unchecked)
		}
	}
}
