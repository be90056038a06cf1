package drill

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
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
		k, counted := ledger.KeyOf(&statev1.ReportRecord{Kind: kind})
		accuses := counted && k.Kind != ledger.Unchecked && kind != typesv1.ReportKind_REPORT_KIND_LOST_STEP // a lost step is not checked
		if accuses && !slices.Contains(drillKinds, kind) {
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
		watch := &drillWatch{seen: map[drill.Deviation]int{one: 200}}
		if n := watch.failing(list); n > 0 != c.fails {
			t.Errorf("%s: %d fail", name, n)
		}
	}
}

// A window lists only its first deviations, and the gate must still know which of the others are known.
func TestKnownDeviationsFailNoDrill(t *testing.T) {
	list := &standing{lists: map[specName]*spexv1.ListDeviationsResponse{{"shop", "order"}: {
		Summary: &spexv1.DeviationSummary{}, List: []*spexv1.DeviationInfo{{Id: "open", Fails: true}, {Id: "known"}},
	}}}
	d := watchWithFaults(drill.Fault{Begin: 10 * time.Second, End: 11 * time.Second})
	add := func(id string, at int) {
		d.count(client.Report{Report: &spexv1.Report{DeviationId: id, Time: second(at)}})
	}
	for range 2 * drill.MaxDeviations {
		add("known", 12)
	}
	before := d.failing(list)
	add("open", 9)
	add("open", 3600)
	after := d.failing(list)
	if before != 0 || after != 2 {
		t.Errorf("%d fail, and %d with one before the fault and one long after it; want 0 and 2", before, after)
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

var wholeGate = view.Gates(triage.WholeGate())

// orderWith returns the standing of shop/order with a number of steps.
func orderWith(steps uint64, spots ...*spexv1.BlindSpot) *standing {
	list := &spexv1.ListDeviationsResponse{Summary: &spexv1.DeviationSummary{}, Checked: []*spexv1.Checked{{Steps: steps}}}
	for _, b := range spots {
		if b.State == triage.Known {
			list.MarkedBlindSpots = append(list.MarkedBlindSpots, b)
		} else {
			list.BlindSpots = append(list.BlindSpots, b)
		}
	}
	return &standing{specs: []specName{order}, lists: map[specName]*spexv1.ListDeviationsResponse{order: list}}
}

func TestWhatADrillHasNotChecked(t *testing.T) {
	lost, held := &spexv1.BlindSpot{Kind: triage.LostCommit}, &spexv1.BlindSpot{Kind: triage.Held}
	refused := orderWith(1, &spexv1.BlindSpot{Kind: triage.Refused, Count: 1})
	refused.lists[order].Accounts = []*spexv1.Account{{Received: 1}}
	open := func(limit triage.TimeLimit) deadlineResult {
		return deadlineResult{entries: map[specName][]*spexv1.BlindSpot{order: {limit.NotAwaited("order")}}}
	}
	ships := triage.TimeLimit{Rule: "ships"}
	known := ships.NotAwaited("order")
	known.State = triage.Known
	for name, c := range map[string]struct {
		after *standing
		// onlyNodes is set if no service was broken, and quiet if no step was held at some moment after the faults.
		onlyNodes, quiet bool
		deadlines        deadlineResult
		unsettled        int
		missing          string
		// want is in the report, which has failed if it begins with "NOT".
		want           string
		deviationFails bool
	}{
		"all is checked":          {after: orderWith(2), want: "\nPASSED"},
		"a note":                  {after: orderWith(2, &spexv1.BlindSpot{Kind: triage.RuleNeverRan, Note: true}), want: "\nPASSED"},
		"a lost commit":           {after: orderWith(2, lost), want: "NOT PASSED: shop/order: not everything was checked"},
		"a step that stays held":  {after: orderWith(2, held), want: "NOT CHECKED: shop/order"},
		"a step held since":       {after: orderWith(2, held), quiet: true, want: "\nPASSED"},
		"no step":                 {after: orderWith(1), want: "NOT PASSED: nothing was checked", deviationFails: true},
		"reports are gone":        {after: orderWith(2), missing: "a gap", want: "NOT PASSED: no deviation was seen", deviationFails: true},
		"no list":                 {missing: "it is down", want: "NOT PASSED: no deviation was seen", deviationFails: true},
		"a late finding":          {after: orderWith(2), unsettled: 1, want: "NOT CHECKED: shop/order: 1 finding came as the drill ended"},
		"an open deadline":        {after: orderWith(2), deadlines: open(ships), want: "NOT CHECKED: shop/order: " + known.Id},
		"a known one":             {after: orderWith(2, known), deadlines: open(ships), want: "that are marked known"},
		"that of another rule":    {after: orderWith(2, known), deadlines: open(triage.TimeLimit{Rule: "arrives"}), want: "NOT PASSED"},
		"nodes, without traffic":  {after: orderWith(1, lost), onlyNodes: true, deadlines: open(ships), missing: "a gap", want: "only about Spex"},
		"nodes, with traffic":     {after: orderWith(2, lost), onlyNodes: true, want: "NOT PASSED"},
		"nodes, all is refused":   {after: refused, onlyNodes: true, want: "NOT PASSED"},
		"nodes, and all is right": {after: orderWith(2), onlyNodes: true, want: "\nPASSED"},
	} {
		d := &drillWatch{before: orderWith(1), demandsSteps: !c.onlyNodes, deadlines: c.deadlines, unsettled: map[specName]int{order: c.unsettled}}
		if c.quiet {
			d.notes = waitingKinds
		}
		report := &drill.Report{OK: true, Verdict: &drill.Verdict{}, Deviations: &drill.Deviations{Missing: c.missing}}
		g := d.decide(report.Deviations, c.after)
		fails := strings.HasPrefix(c.want, "NOT")
		for asked, want := range map[view.Gates]bool{wholeGate: fails, {Deviation: true}: c.deviationFails, {}: false} {
			failure := g.failure(asked, nil)
			var text strings.Builder
			writeResult(&text, report, g, failure)
			saysPassed := strings.Contains(text.String(), "\nPASSED")
			if (failure != nil) != want || fails && saysPassed || asked == wholeGate && !strings.Contains(text.String(), c.want) {
				t.Errorf("%s, with %+v: %v\n%s", name, asked, failure, &text)
			}
			if g.failure(asked, errInterrupted) == nil {
				t.Errorf("%s, with %+v: it passes after an interrupt", name, asked)
			}
		}
	}
}
