package inproc

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/tally"
)

// Findings reach the receiver and the metrics, and an erasure takes their values out of the note of the sender.
func TestRulesReachReceiverAndMetrics(t *testing.T) { inBubble(t, testRulesReachReceiverAndMetrics) }

func testRulesReachReceiverAndMetrics(t *testing.T) {
	long.Only(t)
	var hook receiver
	c := Start(t, Options{Shards: 1, Configure: hook.configure})
	cl := c.Client()
	if _, err := cl.ApplyYAML(t.Context(), "order.yaml", []byte(`
name: order
model: specification
transitions: [{from: cart, action: pay, to: paid}, {from: paid, action: ship, to: sent}]
transition_timeout: 2s
on_error: {rule: accept}
data: {amount: number}
rules:
  - {name: small, description: Amounts are small. Ask sales., action: [pay, ship], require: data.amount <= 100}
  - {name: soon, action: pay, expect: [ship], within: 2s}
`)); err != nil {
		t.Fatal(err)
	}
	time.Sleep(5 * time.Second) // the sender begins with what happens from now on
	const id = `o"1`            // explanations have it in another form
	mustInit(t, cl, "order", id)
	paid := time.Now()
	step(t, cl, id, "pay", "paid", client.WithData(map[string]string{"amount": "987654"}))
	time.Sleep(5 * time.Second)
	if early := hook.received(); len(early) > 0 {
		t.Fatalf("messages about findings that have not settled: %+v", early)
	}
	time.Sleep(15 * time.Second)
	step(t, cl, id, "ship", "sent", client.WithEventTime(paid))
	time.Sleep(15 * time.Second) // the findings have to settle
	events := hook.received()
	for _, want := range []string{"987654 <= 100 is false", "overdue by rule soon", "small could not be checked", "order: timeout in paid", "soon is withdrawn", "paid is withdrawn"} {
		if len(events) != 6 || !slices.ContainsFunc(events, func(e receivedEvent) bool { return strings.Contains(e.Data.Title+e.Data.Text, want) }) {
			t.Fatalf("want %q among six messages, got %+v", want, events)
		}
	}
	for _, e := range events {
		if want := map[string]string{"small": "Amounts are small"}[e.Data.Rule]; e.Data.RuleTitle != want {
			t.Errorf("want the rule's title %q in %+v", want, e)
		}
	}
	leaders := 0
	for node := range 3 {
		n := c.Server(node).Node().Workflows()[tally.Spec{Namespace: "default", Name: "order"}]
		want := map[string]judge.RuleActivity{"small": {}, "soon": {}}
		if n.WithdrawnTimeouts == 1 {
			leaders, want = leaders+1, map[string]judge.RuleActivity{"small": {Broken: 1, Unchecked: 1}, "soon": {Passed: 1, Overdue: 1, Withdrawn: 1}}
		}
		if !maps.Equal(n.Rules, want) {
			t.Errorf("node %d has counted %+v, want %+v", node, n, want)
		}
	}
	noted := func(text string) bool { return bytes.Contains(c.Server(0).Node().Note("notifications"), []byte(text)) }
	if leaders != 1 || !noted("987654") {
		t.Fatalf("%d nodes have counted; the note has the amount: %t", leaders, noted("987654"))
	}
	if _, err := cl.Erase(t.Context(), client.EraseFilter{IDs: []string{id}}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(15 * time.Second)
	if noted("987654") || !noted("small") {
		t.Errorf("after the erasure: %q", c.Server(0).Node().Note("notifications"))
	}
}
