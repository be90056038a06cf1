package drill

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/drill"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/triage"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDrillWatch: each deviation counts once, at its time in the drill. Deviations of the instances of
// the drill do not count.
func TestDrillWatch(t *testing.T) {
	begin := time.Unix(1_700_000_000, 0)
	now := begin
	describe := func(r client.Report) (drill.Deviation, bool) {
		return drill.Deviation{Instance: r.GetInstance(), Seq: r.GetSeq()}, !r.GetAllowed()
	}
	d := newDrillWatch(func() time.Time { return now }, describe, 0)
	d.since = func(t time.Time) (time.Duration, bool) { return t.Sub(begin), !t.Before(begin) }
	fault := drill.Fault{Kind: drill.Kill, Node: "payment", Service: true, Begin: 10 * time.Second}
	d.windows.Tell(fault)

	id := uint64(0)
	// report returns a report with a time of the drill by the clock of the servers, which is an hour
	// behind. The report arrives after the time way.
	report := func(at, way time.Duration, change func(*spexv1.Report)) client.Report {
		id++
		r := &spexv1.Report{Shard: 1, Id: id, Time: timestamppb.New(begin.Add(at - time.Hour)), Spec: "order", Instance: "o-1", Seq: id}
		if change != nil {
			change(r)
		}
		now = begin.Add(at + way)
		return client.Report{Report: r}
	}
	// The first report, about an instance of the drill, shows how much the clocks differ.
	d.addReport(report(time.Second, 0, func(r *spexv1.Report) { r.Spec = drill.DefaultSpec }))
	d.addReport(report(9*time.Second, 3*time.Second, nil)) // before the fault, and reported during it
	twice := report(11*time.Second, 0, nil)
	d.addReport(twice)
	d.addReport(twice)
	d.addReport(report(12*time.Second, 0, func(r *spexv1.Report) { r.Allowed = true }))

	got := d.windows.Sorted([]drill.Fault{fault})
	if in := got.ByFault[0]; in.Count != 1 || in.First[0].At != 11*time.Second || in.First[0].Seq != twice.GetSeq() {
		t.Errorf("in the window: %+v", in)
	}
	if got.Outside.Count != 1 || got.Outside.First[0].At != 9*time.Second {
		t.Errorf("outside: %+v", got.Outside)
	}
}

func TestADrillWatchesEveryKindOfDeviation(t *testing.T) {
	for number := range typesv1.ReportKind_name {
		kind := typesv1.ReportKind(number)
		if k, counted := ledger.KeyOf(&statev1.ReportRecord{Kind: kind}); counted && k.Kind != ledger.Unchecked && !slices.Contains(drillKinds, kind) {
			t.Errorf("drillKinds lacks %v", kind)
		}
	}
}

func TestWhatFailsADrill(t *testing.T) {
	list := &standing{lists: map[specName]*spexv1.ListDeviationsResponse{{"shop", "order"}: {
		Summary: &spexv1.DeviationSummary{}, List: []*spexv1.DeviationInfo{{Id: "open", Fails: true}, {Id: "known"}},
	}}}
	for name, c := range map[string]struct {
		id, kind, spec string
		fails          bool
	}{
		"open":                       {"open", "rule_broken", "order", true},
		"known":                      {"known", "deviation", "order", false},
		"withdrawn":                  {"gone", "timeout", "order", false},
		"a step without room":        {"gone", "deviation", "order", true},
		"of a deleted specification": {"known", "timeout", "other", true},
		"from an earlier release":    {"", "timeout", "order", true},
	} {
		one := drill.Deviation{Namespace: "shop", Spec: c.spec, ID: c.id, Kind: c.kind}
		watch := &drillWatch{kinds: map[drill.Deviation]bool{one: true}}
		if n := watch.failing(&drill.Deviations{ByFault: []drill.Found{{Count: 200, First: []drill.Deviation{one}}}}, list); n > 0 != c.fails {
			t.Errorf("%s: %d fail", name, n)
		}
	}
}

func TestWhatADrillHasNotChecked(t *testing.T) {
	key := specName{"shop", "order"}
	after := func(steps uint64, spots ...*spexv1.BlindSpot) *standing {
		return &standing{specs: []specName{key}, lists: map[specName]*spexv1.ListDeviationsResponse{key: {
			Summary: &spexv1.DeviationSummary{}, BlindSpots: spots, Checked: []*spexv1.Checked{{Steps: steps}},
		}}}
	}
	for name, c := range map[string]struct {
		after          *standing
		missing, want  string
		deviationFails bool
	}{
		"all is checked":   {after: after(2)},
		"a blind spot":     {after: after(2, &spexv1.BlindSpot{Kind: triage.RuleNeverRan}), want: "shop/order: not everything was checked: 1 rule never ran"},
		"no step":          {after: after(1), want: "nothing was checked", deviationFails: true},
		"reports are gone": {after: after(2), missing: "a gap", want: "a gap", deviationFails: true},
		"an older release": {want: "older release"},
	} {
		g := (&drillWatch{before: after(1)}).decide(&drill.Deviations{Missing: c.missing}, c.after)
		for _, service := range []bool{false, true} {
			var text strings.Builder
			writeResult(&text, &drill.Report{OK: true, Verdict: &drill.Verdict{}, Outages: []drill.Outage{{Fault: drill.Fault{Service: service}}}}, g)
			if _, end, _ := strings.Cut(text.String(), "Every promise was kept"); strings.Contains(end, "NONE OF YOUR STEPS WAS CHECKED") != (service && name == "no step") {
				t.Errorf("%s, service %v:\n%s", name, service, &text)
			}
		}
		report := &drill.Report{OK: true}
		if err := (&drillFlags{}).answer(report, g); err != nil {
			t.Errorf("%s, without a gate: %v", name, err)
		}
		if err := (&drillFlags{failOnDeviation: true}).answer(report, g); (err != nil) != c.deviationFails {
			t.Errorf("%s, with --fail-on-deviation: %v", name, err)
		}
		for _, f := range []*drillFlags{{failOnUnchecked: true}, {failOnUnchecked: true, failOnDeviation: true}} {
			if err := f.answer(report, g); (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
		}
	}
}
