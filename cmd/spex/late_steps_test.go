package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const saleTransitions = `
transitions:
  - [unpaid, pay, paid]
  - [paid, refund, paid]
  - [paid, ship, shipped]
`

const saleRules = `data: {amount: number}
rules: [{name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}]
`

func TestCommandsShowLateSteps(t *testing.T) {
	s := presentSession(t)
	s.write("sale.yaml", "name: sale\nmodel: specification"+saleTransitions+saleRules)
	s.says("spec apply sale.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	began := serverEpoch.Add(-time.Minute)
	for _, id := range []string{"correct", "wrong", "close", "fixed"} {
		if _, err := c.Init(t.Context(), "sale", id, client.WithEventTime(began)); err != nil {
			t.Fatal(err)
		}
	}
	report := func(id, action string, after time.Duration, options ...client.StepOption) *spexv1.StepResponse {
		t.Helper()
		options = append(options, client.WithEventTime(began.Add(after)), client.WithData(map[string]string{"amount": "5"}))
		resp, err := c.Transition(t.Context(), id, action, "", options...)
		if _, deviates := errors.AsType[*client.DeviationError](err); err != nil && !deviates {
			t.Fatal(err)
		}
		return resp
	}

	if r := report("correct", "refund", 20*time.Second); !r.GetRevisable() || r.GetLate() {
		t.Errorf("the early step: %v", r)
	}
	if r := report("correct", "pay", 10*time.Second); !r.GetLate() || !slices.Equal(r.GetWithdrawnSeqs(), []uint64{2}) {
		t.Errorf("the late step: %v", r)
	}
	s.says("instance get correct", 0, "conformance ok", "pay paid ok amount=5 arrived late, at", `was forbidden as unpaid --[refund]-> unpaid, and broke rule "covered"`, "!moved")
	if out := s.sh.stdout.String(); strings.Index(out, " pay ") > strings.Index(out, " refund ") {
		t.Error("the history is in the order of arrival")
	}
	s.says("instance get correct --history 1 -o json", 0, `"place": 2, "late": true`)
	s.says("watch --from oldest --kind deviation,rule_broken,withdrawn --limit 4", 0, "takes back unpaid --[refund]-> unpaid", `takes back rule "covered" is broken`,
		`The deviation of step 2 "refund" of "correct" is withdrawn`, `breaks rule "covered" is withdrawn`)
	s.says("watch --from oldest --kind deviation --limit 1 -o json", 0, `"revisable":true`)
	s.says("watch --from oldest --kind withdrawn --limit 2 -o json", 0, `"revised":true`, `!"deviation_id":""`, `!"conformance":"forbidden"`)

	report("wrong", "pay", 20*time.Second)
	if r := report("wrong", "ship", 10*time.Second); !strings.Contains(r.GetExplanation(), "was moved before") {
		t.Errorf("the step that happened too early: %v", r)
	}
	s.says("instance get wrong", 0, "was moved before", "was moved behind", "check the clocks", "was ok as unpaid --[pay]-> paid")

	s.says("watch --from oldest --kind deviation --limit 3", 0, "was moved before", "was moved behind")

	report("close", "pay", 10*time.Second)
	report("close", "ship", 9900*time.Millisecond)
	s.says("instance get close", 0, "conformance unchecked", "order unknown, possible deviation: unpaid --[ship]-> ")
	s.says("instance list --where order_unknown", 0, "close", "unchecked order unknown", "!correct")

	report("fixed", "pay", 20*time.Second, client.WithExpectedSeq(2))
	if r := report("fixed", "pay", 10*time.Second); r.GetEffect() != client.EffectOutOfOrder || !strings.Contains(r.GetExplanation(), "not checked") {
		t.Errorf("the step that cannot take its place: %v", r)
	}
	s.says("deviations", 0, "steps arrived too late to be checked", "open 1 step", "!--read-again")
}
