package triage

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// at returns an hour of one day. It is noon now.
func at(hour int) *timestamppb.Timestamp {
	return timestamppb.New(time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC))
}

// world has a specification with a rule and a timeout, of which 1,204 steps were checked.
type world struct {
	ListInput
	req      *spexv1.ListDeviationsRequest
	resp     *spexv1.ListDeviationsResponse
	def      *typesv1.Specification
	decision *statev1.Decision
}

func newWorld() *world {
	w := &world{req: &spexv1.ListDeviationsRequest{Namespace: "shop", Limit: 10}, resp: &spexv1.ListDeviationsResponse{}, def: &typesv1.Specification{
		Name: "order", InitialState: "new", Transitions: []*typesv1.Transition{{From: "new", Action: "pay", To: "paid"}}, FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Rules: []*typesv1.Rule{{Name: "once"}}, Timeouts: []*typesv1.StateTimeout{{State: "new"}}, ErrorPolicy: &typesv1.ErrorPolicy{},
	}}
	w.Specs = map[string]Spec{"order": {
		Versions: []*Version{{Number: 1, Definition: w.def, Applied: at(0).AsTime()}}, Decision: func(string) *statev1.Decision { return w.decision },
	}}
	w.Checked = []*spexv1.Checked{{Spec: "order", Steps: 1200, Instances: 300, Beginnings: new(uint64(300)), LastStepTime: at(11)}, {Spec: "order", Steps: 4, Instances: 10, Beginnings: new(uint64(10))}}
	w.Rules = []*spexv1.RuleInfo{{Spec: "order", SpecVersion: 1, Rule: w.def.Rules[0], Counts: &typesv1.RuleCounts{Passed: 22}}}
	return w
}

var (
	shipped  = ledger.Key{Spec: "order", Version: 1, Kind: ledger.Step, Transition: model.Transition{From: "new", Action: "ship", To: "paid"}}
	broken   = ledger.Key{Spec: "order", Version: 1, Kind: ledger.Broken, Rule: "once"}
	timedOut = ledger.Key{Spec: "order", Version: 1, Kind: ledger.Timeout, Transition: model.Transition{From: "new"}}
	lost     = ledger.Key{Spec: "order", Version: 1, Kind: ledger.Lost, Transition: model.Transition{Action: "pay"}}
)

// happens adds one occurrence on a shard of its own.
func (w *world) happens(k ledger.Key, hour int) *spexv1.DeviationInfo {
	d := Part(k)
	if d.Count, d.FirstTime, d.LastTime, d.LastStoredTime = 1, at(hour), at(hour), at(hour); d.Kind == Step {
		d.Conformance = "forbidden"
	}
	w.Parts = append(w.Parts, d)
	return d
}

// marks decides at an hour on the one occurrence of the hour before.
func (w *world) marks(state string, hour int) *statev1.Decision {
	w.decision = &statev1.Decision{State: state, Time: nanos(at(hour)), SeenCount: 1, SeenTime: nanos(at(hour - 1))}
	return w.decision
}

// relaxes applies a version that forbids none of the deviations.
func (w *world) relaxes(hour int) {
	def := &typesv1.Specification{InitialState: "new", FirstModel: w.def.FirstModel, Transitions: []*typesv1.Transition{{From: "new", Action: "ship", To: "paid"}}}
	s := w.Specs["order"]
	s.Versions = append([]*Version{{Number: uint64(len(s.Versions) + 1), Definition: def, Applied: at(hour).AsTime()}}, s.Versions...)
	w.Specs["order"] = s
}

func (w *world) list() *spexv1.ListDeviationsResponse {
	List(w.resp, w.req, w.ListInput, at(12).AsTime())
	return w.resp
}

func TestStates(t *testing.T) {
	for name, c := range map[string]struct {
		then func(w *world, k ledger.Key)
		want string
	}{
		"nobody decides":               {func(*world, ledger.Key) {}, Open},
		"fixed":                        {func(w *world, _ ledger.Key) { w.marks(Fixed, 3) }, Fixed},
		"it happens again":             {func(w *world, k ledger.Key) { w.marks(Fixed, 3); w.happens(k, 4) }, Back},
		"on a shard with a slow clock": {func(w *world, k ledger.Key) { w.marks(Fixed, 3); w.happens(k, 1) }, Back},
		"after others were removed":    {func(w *world, k ledger.Key) { w.marks(Fixed, 3).SeenCount = 9; w.happens(k, 4) }, Back},
		"known":                        {func(w *world, k ledger.Key) { w.marks(Known, 3).Until = nanos(at(13)); w.happens(k, 4) }, Known},
		"known no longer":              {func(w *world, _ ledger.Key) { w.marks(Known, 3).Until = nanos(at(12)) }, Open},
		"a version allows it":          {func(w *world, _ ledger.Key) { w.relaxes(5) }, Fixed},
		"an older instance does it":    {func(w *world, k ledger.Key) { w.relaxes(5); w.happens(k, 6) }, Back},
		"a further version is no fix":  {func(w *world, k ledger.Key) { w.relaxes(5); w.happens(k, 6); w.relaxes(7) }, Back},
		"known despite a version":      {func(w *world, k ledger.Key) { w.marks(Known, 3); w.relaxes(5); w.happens(k, 6) }, Known},
		"opened after a version":       {func(w *world, _ ledger.Key) { w.relaxes(5); w.marks(Open, 6) }, Open},
	} {
		for _, k := range []ledger.Key{shipped, broken, timedOut} {
			w := newWorld()
			w.happens(k, 2)
			c.then(w, k)
			resp := w.list()
			if d := resp.List[0]; len(resp.List) != 1 || d.State != c.want || (resp.Summary.Gate != "") != (c.want == Open || c.want == Back) {
				t.Errorf("%s, %s: %s with the gate %q, want %s", name, d.Kind, d.State, resp.Summary.Gate, c.want)
			}
		}
	}
}

func TestHeadlinesAndGates(t *testing.T) {
	const accept, checked = typesv1.ErrorAction_ERROR_ACTION_ACCEPT, " in 1,204 steps of 310 instances"
	withdrawal := func(w *world) {
		w.happens(timedOut, 4).Occurrences = []*spexv1.Occurrence{{Instance: "a", Time: at(4)}}
		d := w.happens(timedOut, 5)
		d.Count, d.Withdrawn, d.Occurrences = 0, 1, []*spexv1.Occurrence{{Instance: "a", Time: at(5), Withdrawn: true}}
	}
	for _, c := range []struct {
		when func(*world)
		// gates has d if the half of the gate for deviations fails, and u if the other half does.
		headline, gates string
	}{
		{func(*world) {}, "No deviations" + checked, ""},
		{func(w *world) { w.Rules[0].Counts.Unchecked = 3 }, "No deviations" + checked + "; 1 rule not fully checked", "u"},
		{func(w *world) { w.Rules[0].Counts = &typesv1.RuleCounts{Passed: 999, Unchecked: 1} }, "No deviations" + checked + "; 1 rule not fully checked", "u"},
		{func(w *world) { w.Rules[0].Rule = &typesv1.Rule{Name: "once", Require: "else"} }, "No deviations" + checked + "; 1 rule never ran", ""},
		{func(w *world) { w.Specs["plan"] = Spec{Versions: []*Version{{Number: 1}}} }, "No deviations" + checked + "; 1 specification without recent steps", ""},
		{func(w *world) { // neither is beside a checked one
			w.Specs["plan"], w.Checked[0].LastStepTime = Spec{Versions: []*Version{{Number: 1}}}, at(-20)
		}, "No deviations" + checked + "; 2 specifications without recent steps", "u"},
		{func(w *world) { w.Checked[0].LastStepTime = at(-20) }, "No deviations" + checked + "; 1 specification without recent steps", "u"},
		{func(w *world) { w.Specs["order"].Versions[0].Learning = true }, "No deviations" + checked + "; 1 specification still learning", "u"},
		{func(w *world) { w.Checked[1].Pending = 2 }, "No deviations" + checked + "; 2 steps not judged yet", "u"},
		{func(w *world) { w.resp.Failures = make([]*spexv1.ShardFailure, 1) }, "The list is not complete: no deviations" + checked + "; 1 shard did not respond", "du"},
		{func(w *world) { w.Checked = nil }, "Nothing was checked: no step has come yet", "du"},
		{func(w *world) { w.Checked, w.Specs, w.Rules = nil, nil, nil }, `Nothing was checked: the namespace "shop" has no specification: see 'spex namespaces'`, "du"},
		{func(w *world) { w.Checked, w.Specs, w.Others, w.req.Spec = nil, nil, []string{"order"}, "ordr" }, `Nothing was checked: the namespace "shop" has no specification "ordr": did you mean "order"?`, "du"},
		{func(w *world) {
			w.Checked[1].Overdue = map[string]uint64{"new": 5}
			w.doubts(ledger.Doubt{State: "new", Instances: 5, TimedOut: true})
		}, "1 deviation" + checked + "; 5 instances overdue now", "d"},
		{func(w *world) { // a migration by an earlier release has brought a rule whose deadline is over
			w.def.Rules[0].Expect, w.Checked[1].Overdue = []string{"ship"}, map[string]uint64{"paid": 1}
			w.doubts(ledger.Doubt{State: "paid", Instances: 1, Unreported: []string{"once"}})
		}, "1 deviation" + checked + "; 1 instance overdue now", "d"},
		{func(w *world) { w.Checked[0].Existing, w.Checked[1].Existing = 150, 160 }, "No deviations" + checked, ""}, // after a split
		{func(w *world) { w.happens(broken, 2); w.req.Kinds = []string{Timeout} }, "No deviations of the selected kinds" + checked, ""},
		{func(w *world) { w.happens(lost, 2); w.relaxes(5) }, "1 deviation" + checked, "d"},
		{func(w *world) { w.happens(broken, 2); w.def.ErrorPolicy.Rule = accept }, "1 deviation (1 accepted by on_error)" + checked, ""},
		{func(w *world) { w.happens(timedOut, 2); w.def.ErrorPolicy.Rule = accept }, "1 deviation" + checked, "d"},
		{func(w *world) { w.happens(shipped, 2).Conformance = "unclear" }, "1 deviation" + checked, "d"},
		{func(w *world) { w.happens(shipped, 2).Conformance = "new" }, "1 deviation (1 accepted by on_error)" + checked, ""},
		{func(w *world) { w.happens(broken, 2); w.req.States, w.req.Limit = []string{Known}, 0 }, "1 deviation" + checked, "d"},
		{func(w *world) { w.happens(broken, 2); w.req.Since = at(3) }, "No deviations in the 1,204 steps of this time", ""},
		{func(w *world) { w.happens(broken, 4); w.req.Until = at(3) }, "No deviations in the 1,204 steps of this time", ""},
		{withdrawal, "No deviations" + checked, ""},
		{func(w *world) { w.happens(timedOut, 2); w.marks(Fixed, 3); withdrawal(w) }, "No open deviations (1 fixed)" + checked, ""},
	} {
		w := newWorld()
		c.when(w)
		resp := w.list()
		s, proved := resp.Summary, Decide(Gates{Deviation: true}, Scope{}, resp)
		if s.Headline != c.headline || (s.Gate != "") != (c.gates != "") || (proved != nil) != strings.Contains(c.gates, "d") || (s.UncheckedGate != "") != strings.Contains(c.gates, "u") {
			t.Errorf("%v\nwant %q, and the gates %q", s, c.headline, c.gates)
		}
	}
}

func TestWhatIsBackStandsFirstAndWhatFailsIsNotCut(t *testing.T) {
	for order := range spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN { // the orders from there on go by one column
		w := newWorld()
		w.happens(shipped, 9).Count, w.def.ErrorPolicy.DeviationNotEquivalent = 100, typesv1.ErrorAction_ERROR_ACTION_ACCEPT
		w.happens(broken, 8).Count = 50
		w.happens(lost, 4).Rejection = &spexv1.Rejection{Time: at(3)}
		w.req.Order, w.req.Limit = order, 2
		if resp := w.list(); len(resp.List) != 2 || resp.List[0].Kind != Lost || resp.List[1].Kind != RuleBroken || !resp.ListTruncated {
			t.Errorf("%v: %v", w.req.Order, resp.List)
		}
	}
}

func TestPeriodsCoverTheirTime(t *testing.T) {
	for _, long := range []time.Duration{time.Second, 24 * time.Minute, 25 * time.Hour, 400 * 24 * time.Hour} {
		now := at(12).AsTime().Add(31 * time.Second)
		p := Periods(&spexv1.ListDeviationsRequest{Since: timestamppb.New(now.Add(-long))}, now)
		start, each := p.Start.AsTime(), p.Length.AsDuration()
		if start.After(now.Add(-long)) || !start.Add(time.Duration(p.Count)*each).After(now) || p.Count > histogramPeriods {
			t.Errorf("%s: %v", durationpb.New(long), p)
		}
	}
}

// TestIDsStay: people keep ids in tickets, and clusters in their decisions.
func TestIDsStay(t *testing.T) {
	k := ledger.Key{Namespace: "any", Spec: "sale", Version: 7, Kind: ledger.Step, Transition: model.Transition{From: "unpaid", Action: "ship", To: "shipped"}}
	if id := ID(k); id != "2ba45ef173" || !IsID(id) {
		t.Errorf("the id is %s", id)
	}
}
