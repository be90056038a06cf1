package main

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const planSpec = `name: plan
model: specification
transitions: [[active, [bill, renew], active], [active, close, closed], [active, review, good], [active, review, bad]]
`

// planDesk reports the steps of plans, dated from a minute before the server began.
type planDesk struct {
	session
	c *client.Client
}

func newPlanDesk(t *testing.T, more string) planDesk {
	s := presentSession(t)
	s.write("plan.yaml", planSpec+more)
	s.says("spec apply plan.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return planDesk{s, c}
}

func (d planDesk) at(after time.Duration) client.StepOrInitOption {
	return client.WithEventTime(serverEpoch.Add(after - time.Minute))
}

func (d planDesk) begin(id string) {
	d.Helper()
	if _, err := d.c.Init(d.Context(), "plan", id, d.at(0)); err != nil {
		d.Fatal(err)
	}
}

func (d planDesk) step(id, action string, options ...client.StepOption) {
	d.Helper()
	if _, err := d.c.Transition(d.Context(), id, action, "", options...); err != nil {
		d.Fatal(err)
	}
}

// race begins a plan that takes an action just after it was closed, if the times are right.
func (d planDesk) race(id, action string) {
	d.Helper()
	d.begin(id)
	d.step(id, action, d.at(10*time.Second))
	d.step(id, "close", d.at(9990*time.Millisecond))
}

func TestCommandsShowPossibleDeviations(t *testing.T) {
	d := newPlanDesk(t, "")
	d.race("billed-1", "bill")
	d.race("billed-2", "bill")
	d.race("renewed", "renew")
	d.begin("healthy")
	d.step("healthy", "bill", d.at(time.Second))
	got, err := d.c.Get(t.Context(), "billed-1")
	if err != nil || len(got.GetInstance().GetPossibleDeviations()) != 1 {
		t.Fatal(got, err)
	}
	p := got.GetInstance().GetPossibleDeviations()[0]
	id := p.GetId()
	const bill, renew = "closed --[bill]-> closed", "closed --[renew]-> closed"

	d.says("deviations --fail-on-deviation", 1, "NOT CHECKED: Change what you report WHAT ID STATE HOW MANY SPEC SINCE",
		"possible deviation: "+bill+" "+id+" open 2 instances plan 20", p.GetRemedy(), renew, "2 possible deviations")
	d.says("deviations --fail-on-unchecked", 1, "not everything was checked: 2 possible deviations")
	d.says("deviations -o json", 0, "[]", "leaves out 2 possible deviations")
	d.says("deviations --summary -o json", 0, `"possible": 2`, `"title": "`+bill, `"kind": "order_unknown"`, "!leaves out")
	d.says("deviations "+id, 0, bill, "billed-1 2", "billed-2 2", "spex instance get billed-2", "mark known "+id, "!renewed")
	d.says("deviations "+id, 0, p.GetWhy(), "Change what you report "+p.GetRemedy(), "See clocks in docs/verdicts.md#not-checked")
	d.says("deviations instances "+id, 0, "billed-1 closed 2 ", "billed-2 closed 2 ", "2 instances with", "!renewed", "!healthy")
	d.says("deviations instances --limit 1 -o json "+id, 0, `"instances": 2`, `"id": "billed-2"`, `"seq": 2`, "!billed-1")
	d.says("deviations instances --csv "+id, 2, "use -o json")
	d.says("spec amend plan.yaml --accept "+id, 1, "only a possible deviation")

	d.says("instance list --prefix renewed", 0, "unchecked order unknown, possible deviation: "+renew)
	const forbidden = `Action "bill" from state "closed" to "closed" is not allowed: ` +
		`in that state specification "plan" allows no further step.`
	atStep := "bill active unchecked possible deviation: " + bill + " " + forbidden + " " + p.GetWhy() + " " + p.GetRemedy()
	d.says("instance get billed-1", 0, atStep, "close closed ok")
	d.says("watch --from oldest --kind possible_deviation --limit 3", 0, forbidden)
	d.says("instance get billed-1 -o json", 0, `"not_checked": [ { "kind": "possible_deviation"`, `"possible_deviations": [ { "id": "`+id)
	d.says("instance get billed-1 --example", 0, "is not fully checked")
	d.says("instance get healthy -o json", 0, `"not_checked": [], "possible_deviations": []`)
	d.says("watch --from oldest --kind possible_deviation --limit 3", 0, "possible_deviation plan renewed#2 "+renew, p.GetRemedy())
	d.says("watch --from oldest --kind possible_deviation --limit 3 -o json", 0, `"possible":{"id":"`+id)

	d.says("deviations mark known "+id+" --owner desk --note handover", 0, id+" is known")
	d.says("deviations --spec plan", 0, "WHAT ID STATE HOW MANY SINCE possible deviation: "+renew)
	d.says("deviations --fail-on-unchecked", 1, renew, "open 1 instance plan", id+" known 2 instances plan", "for desk: handover",
		"checked: 1 possible deviation")
}

// The command, the web UI and both clients are tested with this table.
func TestTheTableOfReasonsHasEveryKindOfTheServer(t *testing.T) {
	var table struct {
		Cases []struct{ Reason struct{ Kind, Label string } }
	}
	data, err := os.ReadFile("../../sdk/testdata/not_checked.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	labels := map[string]string{}
	for _, c := range table.Cases {
		labels[c.Reason.Kind] = c.Reason.Label
	}
	protocol, err := os.ReadFile("../../proto/spex/v1/spex.proto")
	if err != nil {
		t.Fatal(err)
	}
	_, doubt, _ := strings.Cut(string(protocol), "\nmessage Doubt {")
	comment, _, _ := strings.Cut(doubt, "string kind")
	var kinds []string
	for _, match := range regexp.MustCompile(`"(\w+)"`).FindAllStringSubmatch(comment, -1) {
		kinds = append(kinds, match[1])
		if labels[match[1]] == "" {
			t.Errorf("the table lacks the kind %s of the protocol", match[1])
		}
	}

	d := newPlanDesk(t, "data: {amount: number}\nrules: [{name: covered, action: renew, require: data.amount > 0}, {name: soon, action: bill, expect: [close], within: 1d}]")
	// Only earlier releases count an unknown order without a name, and a step is pending for too short a time to be read.
	kinds = slices.DeleteFunc(kinds, func(kind string) bool { return kind == "order_unknown" || kind == "pending" })
	d.race("possible_deviation", "bill")
	for _, id := range []string{"lacks_step", "rule_unchecked", "impossible_time", "gap", "held", "lost"} {
		d.begin(id)
	}
	if err := d.c.MarkMissing(t.Context(), []*spexv1.MissingStep{{Id: "lacks_step", Action: "bill"}}); err != nil {
		t.Fatal(err)
	}
	d.step("rule_unchecked", "renew")
	d.step("impossible_time", "bill", d.at(time.Second))
	d.step("impossible_time", "close", d.at(-2*time.Hour))
	if _, err := d.c.Transition(t.Context(), "gap", "", "closed", client.WithResync("plan")); err != nil {
		t.Fatal(err)
	}
	d.step("held", "close", client.WithAfter("never"))
	d.step("lost", "review", client.WithAfter("first")) // it has two targets, and names none
	d.step("lost", "bill", client.WithRequestID("first"))
	for _, kind := range kinds {
		got, err := d.c.Get(t.Context(), kind)
		if err != nil {
			t.Fatalf("no instance is in doubt for the reason %s: %v", kind, err)
		}
		reasons := got.GetInstance().GetNotChecked().GetReasons()
		if !slices.ContainsFunc(reasons, func(r *spexv1.Doubt) bool { return r.GetKind() == kind }) {
			t.Errorf("%s has the reasons %v", kind, reasons)
		}
		for _, r := range reasons {
			if r.GetKind() != "rule_unchecked" && r.GetLabel() != labels[r.GetKind()] {
				t.Errorf("the table lacks the reason %v", r)
			}
		}
		d.says("instance list --prefix "+kind, 0, labels[kind], "!Z ok "+labels[kind])
	}
}

// The Go client names equal calls once, however many it has dropped.
func TestADroppedStepOfTheGoClientMayBeSeveral(t *testing.T) {
	d := newPlanDesk(t, "rules: [{name: billed, action: close, require: count.bill == 3}]")
	d.begin("a")
	if err := d.c.MarkMissing(t.Context(), []*spexv1.MissingStep{{Id: "a", Action: "bill"}}); err != nil {
		t.Fatal(err)
	}
	d.step("a", "close")
	d.says("deviations --fail-on-deviation", 1, "1 possible deviation")
}

func TestADroppedStepIsNamedWithItsVersionAndSign(t *testing.T) {
	const rules = `on_error: {rule: accept}
data: {amount: number}
rules:
  - {name: capped, action: bill, require: sum.bill.amount + data.amount <= 10}
  - {name: renewed, action: close, require: count.renew > 0}`
	bill := func(amount string) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Action: "bill", Data: map[string]string{"amount": amount}}
	}
	renewByFastClock := func(version uint64) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Action: "renew", Version: &version, EventTime: timestamppb.New(serverEpoch)}
	}
	d := newPlanDesk(t, rules)
	for id, tt := range map[string]struct {
		dropped *spexv1.TransitionRequest
		next    string
		accused bool
	}{
		"negative": {bill("-5"), "bill", false},
		"positive": {bill("5"), "bill", true},
		"earlier":  {renewByFastClock(1), "close", false},
		"later":    {renewByFastClock(3), "close", true},
	} {
		d.begin(id)
		tt.dropped.Id = id
		if err := d.c.MarkMissing(t.Context(), []*spexv1.MissingStep{protocol.NameLostStep(tt.dropped)}); err != nil {
			t.Fatal(err)
		}
		d.step(id, tt.next, d.at(time.Second), client.WithVersion(2), client.WithData(map[string]string{"amount": "12"}))
		got, err := d.c.Get(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		accused, possible := len(got.GetInstance().GetBrokenRules()) > 0, len(got.GetInstance().GetPossibleDeviations()) > 0
		if accused != tt.accused || possible == tt.accused {
			t.Errorf("%s: accused %v, possible %v", id, accused, possible)
		}
	}
}

func TestTextsNameTheOneCauseOfAnUncheckedRule(t *testing.T) {
	d := newPlanDesk(t, "data: {month: number}\nrules: [{name: monthly, action: bill, per: [month], require: count.bill == 0}]")
	adoption := &spexv1.TransitionRequest{Spec: "plan", Id: "a", ToState: "active", Snapshot: true}
	if _, err := d.c.TransitionBatch(t.Context(), []*spexv1.TransitionRequest{adoption}); err != nil {
		t.Fatal(err)
	}
	cure := missingstep.Cure(missingstep.Adoption)
	d.says("instance transition a bill --data month=3", 0, cure, "!mocked")
	d.says("instance get a", 0, cure, "!mocked")
	d.says("deviations", 0, "NOT CHECKED: Accept the unknown past, once", "instances were adopted", "!mocked")
}

func TestTheTextFiltersDoubtsAndLeavesOutWhatIsFixed(t *testing.T) {
	d := newPlanDesk(t, "data: {month: number}\nrules: [{name: monthly, action: bill, require: data.month > 0}]")
	d.says("instance init plan a", 0)
	d.says("instance transition a bill", 0)
	d.says("instance transition a bill --data month=0", 1)
	d.says("instance transition nobody bill", 3)
	list, err := d.c.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil || len(list.GetList()) != 1 || len(list.GetBlindSpots()) != 2 {
		t.Fatal(list, err)
	}
	broken, refused, unchecked := list.List[0].Id, list.BlindSpots[0].Id, list.BlindSpots[1].Id

	d.says("deviations", 0, broken, refused+" open 1 step", unchecked+" open 1 time", `has no "month"`, "!Not shown", "!evaluation")
	d.says("deviations "+unchecked, 0, "Change what you report", "1 of 2 evaluations", "See rule_unchecked in", "1 time in plan since 20")
	d.says("deviations --search refused", 0, refused, "!"+unchecked, "!"+broken, "!No deviation matches")
	d.says("deviations --search nothing", 0, "!NOT CHECKED", "No deviation matches")
	d.says("deviations --kind rule_broken", 0, broken, "!NOT CHECKED")
	d.says("deviations --search refund --fail-on-unchecked", 1, "not everything was checked: 1 step refused; 1 rule not fully checked")
	d.says("deviations assign desk "+refused, 0)
	d.says("deviations --owner desk", 0, refused, "!"+unchecked)
	d.says("deviations --unassigned", 0, unchecked, "!"+refused)

	d.says("deviations mark fixed "+broken+" "+unchecked, 0, unchecked+` is fixed: rule "monthly" could not be checked`)
	d.says("deviations", 0, refused, "!"+broken, "!"+unchecked, "Not shown: 2 fixed. To see what is fixed, add --state fixed.")
	d.says("deviations --search refused", 0, "!Not shown")
	d.says("deviations --state open", 0, refused, "!"+unchecked, "!Not shown")
	d.says("deviations --state fixed", 0, broken+" fixed", unchecked+" fixed", "!"+refused, "!Not shown")
	d.says("deviations "+unchecked, 0, unchecked+" fixed")
	d.says("deviations "+broken, 0, broken+" fixed")
	d.says("deviations --summary -o json", 0, broken, unchecked, `"task": "report"`, `"advice": "Send what`, `"first_time": "20`)
	d.says("deviations --summary -o json --search nothing", 0, refused, unchecked)
}
