package main

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const refundedPayment = `name: payment
model: specification
data: {amount: number}
transitions:
  - {from: new, action: settle, to: settled}
  - {from: settled, action: refund, to: settled}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= meta.amount}
`

func TestCommandsShowWhatRowsTell(t *testing.T) {
	s := presentSession(t)
	s.write("payment.yaml", refundedPayment)
	s.says("spec apply payment.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	sixty := map[string]string{"amount": "60"}
	refunds := &typesv1.Past{Actions: []string{"refund"}, Steps: []*typesv1.PastStep{{Action: "refund", Data: sixty}, {Action: "refund", Data: sixty}}}
	// In one batch, a request that is skipped without a trace does not make the next one fail.
	requests := []*spexv1.TransitionRequest{
		{Id: "p1", SkipUnknown: true, Links: []string{"lost"}},
		{Id: "p1", SkipUnknown: true, Past: refunds},
		{Id: "p1", Snapshot: true, ToState: "settled", Meta: map[string]string{"amount": "100"}, Past: refunds, Links: []string{"order-1"}},
		{Id: "p1", SkipUnknown: true, Links: []string{"order-2"}},
		{Id: "p1", Action: "refund", Data: sixty},
		{Id: "p2", Adopt: true, Action: "refund", Data: sixty, Once: &typesv1.Once{Key: 1}},
	}
	for i, r := range requests {
		r.Spec, r.Position = "payment", &typesv1.Position{Source: "db", Major: uint64(i + 1), Global: true}
	}
	results, err := c.TransitionBatch(t.Context(), requests)
	var effects []client.Effect
	for _, r := range results {
		effects = append(effects, r.GetResponse().GetEffect())
	}
	if want := "[EFFECT_SKIPPED EFFECT_SKIPPED EFFECT_ADOPTED EFFECT_UNCHANGED EFFECT_UNSPECIFIED EFFECT_MAYBE_REPEATED]"; err != nil || fmt.Sprint(effects) != want {
		t.Fatalf("got %v, %v", results, err)
	}
	s.says("instance get p1", 0, "broken covered", "links order-1, order-2", `Existing rows of "p1" for "refund" break rule "covered"`, "60 + 60 <= 100 is false")
	s.says("instance get p1 -o json", 0, `"links": [ "order-1", "order-2" ]`, `"existing_rows": true`)
	s.says("deviations --fail-on-deviation", 1, `existing rows break rule "covered"`, "60 + 60 <= 100", `rule "covered" is broken`, "120 + 60 <= 100",
		"1 step dropped as perhaps repeated", "REPLICA IDENTITY FULL")
	s.says("watch --from oldest --kind rule_broken --limit 1", 0, `existing rows break rule "covered"`)
}
