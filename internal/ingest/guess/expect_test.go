package guess

import (
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/spec"
)

func TestAStateForbidsOnlyWithAReason(t *testing.T) {
	p, err := planOf(rails, Options{})
	if err != nil {
		t.Fatal(err)
	}
	voided := Seen{Transitions: []spec.Transition{{From: "completed", To: "void"}}}
	for _, c := range []struct {
		action, want   string
		entered, times map[string]int64
		payments       Seen
	}{
		{action: ChangeAmount, want: "cart review paid 7 cancelled"},
		{action: EditAmount, want: "cart review"}, // 7 is final
		{action: EditAmount, entered: map[string]int64{"cart": 30, "review": 29}, times: map[string]int64{"paid": 1}, want: "review paid"},
		{action: EditWithState, entered: map[string]int64{"paid": 4}, want: "cart review paid 7 cancelled"},
		{action: EditWithState, entered: map[string]int64{"review": 29, "paid": 5, "7": 5, "cancelled": 29}, want: "cart review cancelled"},
		{action: EditWithState, entered: map[string]int64{"review": 30, "paid": 30, "cancelled": 30}, times: map[string]int64{"paid": 1}, want: "cart paid 7"},
		{action: "remove_line_item", want: "cart review cancelled"},
		{action: "add_line_item", entered: map[string]int64{"review": 10}, times: map[string]int64{"cart": 30}, want: "cart"},
		{action: "add_line_item", entered: map[string]int64{"cart": 99}, want: "cart review"},
		{action: "add_payment", times: map[string]int64{"review": 29}, want: "cart review paid 7"},
		{action: "add_payment", times: map[string]int64{"review": 29, "cancelled": 1}, want: "review cancelled"},
		{action: "correct_payment", want: "cart review"},
		{action: "correct_payment", payments: voided, want: "cart review paid 7 cancelled"},
	} {
		seen := Seen{States: strings.Fields("cart review paid 7 cancelled"), Entered: c.entered, Stays: map[string]map[string]int64{c.action: c.times}}
		for pair := range slices.Chunk(strings.Fields("cart review review paid paid 7 paid cancelled"), 2) {
			seen.Transitions = append(seen.Transitions, spec.Transition{From: pair[0], To: pair[1]})
		}
		stays := p.Stays(p.Nodes[0])
		stay := stays[slices.IndexFunc(stays, func(s Stay) bool { return s.Action == c.action })]
		if got := strings.Join(p.Allowed(stay, seen, c.payments), " "); got != c.want {
			t.Errorf("%+v: allowed in %s", c, got)
		}
	}
}

func TestRefundsOfAnOrderAreBoundByItsPayments(t *testing.T) {
	p, err := planOf("orders: *id status:text total\npayments: *id order_id amount\nrefunds: *id order_id amount", Options{})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, r := range p.Rules(p.Nodes[0], nil) {
		got[r.Name] = r.Require
	}
	for name, want := range map[string]string{
		"payment-covered": "sum.add_payment.amount - sum.correct_payment.amount + data.amount <= sum.change_amount.amount + sum.add_refund.amount",
		"refund-covered":  "sum.add_refund.amount - sum.correct_refund.amount + data.amount <= sum.add_payment.amount",
	} {
		if got[name] != want {
			t.Errorf("%s requires %s", name, got[name])
		}
	}
}

func TestATotalIsComparedWithItsLines(t *testing.T) {
	const total, lines = "sum.change_amount.amount", "sum.add_line.amount - sum.remove_line.amount"
	for columns, want := range map[[2]string]string{
		{"", "quantity price"}:                 total + " == " + lines,
		{"tax_amount", "quantity price"}:       total + " >= " + lines,
		{"", "quantity:decimal price:decimal"}: total + " + 0.05 >= " + lines + " && " + total + " - 0.05 <= " + lines,
		{"discount", "quantity price"}:         "",
		{"", "quantity"}:                       "",
	} {
		p, err := planOf("orders: *id status:text total "+columns[0]+"\nlines: *id order_id "+columns[1], Options{})
		if err != nil {
			t.Fatal(err)
		}
		if r, ok := p.LinesRule(p.Nodes[0], []string{"paid", "cancelled"}); ok != (want != "") || ok && (r.Require != want || !slices.Equal(r.Actions, []string{"paid"})) {
			t.Errorf("%q: %t, %s at %s", columns, ok, r.Require, r.Actions)
		}
	}
}
