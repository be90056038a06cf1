package drill

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/drill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestADrillCountsNoWithdrawnFinding(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	describe := func(r client.Report) (drill.Deviation, bool) { return drill.Deviation{Instance: r.GetInstance()}, true }
	d := newDrillWatch(func() time.Time { return now }, describe, 0)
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
