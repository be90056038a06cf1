package drill

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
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
	d := newDrillWatch(func() time.Time { return now }, describe)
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
		watch := &drillWatch{inFaults: map[drill.Deviation]int{one: 200}}
		if n := watch.failing(list); n > 0 != c.fails {
			t.Errorf("%s: %d fail", name, n)
		}
	}
}

// A window lists only its first deviations, and the gate must still know which of the others are known.
func TestKnownAndEarlierDeviationsFailNoDrill(t *testing.T) {
	list := &standing{lists: map[specName]*spexv1.ListDeviationsResponse{{"shop", "order"}: {
		Summary: &spexv1.DeviationSummary{}, List: []*spexv1.DeviationInfo{{Id: "open", Fails: true}, {Id: "known"}},
	}}}
	d := watchWithFaults(drill.Fault{Begin: 10 * time.Second, End: 11 * time.Second})
	add := func(id string, at int) {
		d.count(client.Report{Report: &spexv1.Report{DeviationId: id, Time: second(at)}})
	}
	add("open", 9)
	for range 2 * drill.MaxDeviations {
		add("known", 12)
	}
	before := d.failing(list)
	add("open", 3600)
	after := d.failing(list)
	if before != 0 || after != 1 {
		t.Errorf("%d fail, and %d with a new one long after the fault; want 0 and 1", before, after)
	}
}

// watchWithFaults returns a watch of a drill that began at second(0), and of the specification shop/order with orderLimits.
func watchWithFaults(faults ...drill.Fault) *drillWatch {
	d := newDrillWatch(time.Now, func(r client.Report) (drill.Deviation, bool) {
		return drill.Deviation{Namespace: "shop", Spec: "order", ID: r.GetDeviationId()}, true
	})
	d.since = func(t time.Time) (time.Duration, bool) { return t.Sub(second(0).AsTime()), true }
	d.limits.known[specVersion{specName: order}] = orderLimits
	for _, f := range faults {
		d.windows.Tell(f)
	}
	return d
}

func TestTheWaitOfAReport(t *testing.T) {
	const overdue = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	computed := &typesv1.Finding{Rule: "computed", Within: durationpb.New(7 * time.Second)}
	for name, c := range map[string]struct {
		report     *spexv1.Report
		begin, due time.Duration
	}{
		"a rule":               {&spexv1.Report{Kind: overdue, Deadline: second(98), Finding: computed}, 91, 98},
		"a transition timeout": {&spexv1.Report{Kind: client.ReportTimeout, Deadline: second(98), State: "paid"}, 68, 98},
		"a possible deadline":  {&spexv1.Report{Possible: &typesv1.PossibleDeviation{Kind: overdue, Rule: "ships"}}, 80, 100},
		"a possible timeout": {&spexv1.Report{Possible: &typesv1.PossibleDeviation{
			Kind: client.ReportTimeout, Transition: &typesv1.Transition{From: "cart"},
		}}, 90, 100},
		"a step that was lost": {&spexv1.Report{Kind: client.ReportLostStep, Deadline: second(98)}, 0, 0},
	} {
		c.report.Namespace, c.report.Spec, c.report.Time = "shop", "order", second(100)
		got := watchWithFaults().waitOf(client.Report{Report: c.report})
		if got != (drill.Wait{Begin: c.begin * time.Second, Due: c.due * time.Second}) {
			t.Errorf("%s: %+v, want from %d to %d s", name, got, c.begin, c.due)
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
		"no list":          {missing: "it is down", want: "it is down", deviationFails: true},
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
