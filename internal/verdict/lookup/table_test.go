package lookup

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	claim = `
name: claim
transitions:
  - {from: filed, action: note, to: filed}
  - {from: filed, action: __internal__, to: checked}
  - {from: checked, action: grant, to: granted}
  - {from: checked, action: refuse, to: refused}
  - {from: granted, action: __internal__, to: settled}
`
	trip = `
name: trip
parts:
  - name: room
    transitions:
      - {from: asked, action: book, to: booked}
      - {from: booked, action: leave, to: left}
  - name: seat
    transitions:
      - {from: free, action: __internal__, to: kept}
      - {from: kept, action: leave, to: flown}
`
)

func tableOf(t *testing.T, text string) *Table {
	t.Helper()
	s, err := spec.Parse("test.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return New(s.Proto())
}

func stepOf(text string) model.Transition {
	names := strings.Split(text, "/")
	return model.Transition{From: names[0], Action: names[1], To: names[2]}
}

// TestFind expects the states on the path of an allowed step, and the explanation of a forbidden one.
func TestFind(t *testing.T) {
	for _, c := range []struct{ spec, step, want string }{
		{claim, "checked/grant/granted", "granted"},
		{claim, "filed/grant/settled", "checked/granted/settled"},
		{claim, "refused/__internal__/refused", ""},
		{claim, "/__initialisation__/checked", "checked/filed"},
		{claim, "/__initialisation__/FILED", `Instances of specification "claim" begin in state "filed", not in "FILED". Did you mean "filed"?`},
		{claim, "checked/refuse/settled", `Action "refuse" leads from "checked" to "refused", not to "settled".`},
		{claim, "filed/refuse/refuzed", `Action "refuse" leads from "filed" to "refused", not to "refuzed". Did you mean "refused"?`},
		{claim, "filed/__internal__/settled", `An internal step leads from "filed" to "checked", not to "settled".`},
		{claim, "checked/note/checked", `Action "note" from state "checked" to "checked" is not allowed: in that state specification "claim" allows only "grant" and "refuse".`},
		{claim, "limbo/grant/granted", `Action "grant" from state "limbo" to "granted" is not allowed: specification "claim" has no state "limbo".`},
		{claim, "refused/grnat/granted", `Action "grnat" from state "refused" to "granted" is not allowed: the specification has no action "grnat"; in that state specification "claim" allows no further step. Did you mean "grant"?`},
		{trip, "booked, free/leave/left, flown", "booked, kept/left, flown"},
		{trip, "asked, flown/book/booked, flown", "booked, flown"},
		{trip, "asked, kept/book/booked, flown", `Action "book" leads from "asked, kept" to "booked, kept", not to "booked, flown".`},
		{trip, "asked, kept/leave/left, flown", `Action "leave" from state "asked, kept" to "left, flown" is not allowed: the part "room" is in state "asked", where "leave" is not possible; in that state specification "trip" allows only "book".`},
	} {
		table, step := tableOf(t, c.spec), stepOf(c.step)
		path, reason := table.Find(step)
		var states []string
		for _, p := range path {
			states = append(states, p.To)
		}
		got := strings.Join(states, "/")
		if reason != "" {
			got = table.Explain(step, reason)
		}
		if got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", step, got, c.want)
		}
	}
}

func TestMatch(t *testing.T) {
	wrong := stepOf("open/refuse/settled")
	m, ok := tableOf(t, claim).Match([]model.Transition{model.Init("open"), stepOf("open/grant/paid"), stepOf("open/burn/ash"), stepOf("open/grant/settled"), wrong})
	if got, want := fmt.Sprint(m.StandsFor["paid"], m.StandsFor["ash"], m.Misnamed[wrong], len(m.Misnamed), ok), "[granted settled] [] [refused] 1 true"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestMatchIsBounded(t *testing.T) {
	s, own := &typesv1.Specification{InitialState: "0"}, []model.Transition{model.Init("own")}
	for i := range 800 {
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: "0", Action: "a", To: strconv.Itoa(i)})
		own = append(own, model.Transition{From: "own", Action: "a", To: strconv.Itoa(i)})
	}
	if _, ok := New(s).Match(own); ok {
		t.Error("640,000 states were visited")
	}
}

func TestForbiddenTarget(t *testing.T) {
	const (
		order  = "name: order\ntransitions: [[unpaid, pay, paid], [paid, ship, shipped], [shipped, deliver, delivered], [unpaid, cancel, cancelled]"
		plan   = "name: plan\ntransitions: [[trial, charge, active], [active, charge, active], [active, cancel, cancelled]"
		closed = "]"
	)
	for _, c := range []struct{ what, spec, usual, want string }{
		{"a skipped step", order + closed, "unpaid/ship/shipped", "shipped"},
		{"two skipped steps", order + closed, "unpaid/deliver/delivered", "delivered"},
		{"a repeated step", order + closed, "shipped/pay/paid", "shipped"},
		{"a final state", order + closed, "cancelled/ship/shipped", "cancelled"},
		{"another branch", order + closed, "paid/cancel/cancelled", "paid"},
		{"branches that join", order + ", [paid, refund, cancelled]]", "paid/cancel/cancelled", "cancelled"},
		{"a way back to the target", order + ", [shipped, return, paid]]", "shipped/pay/paid", "shipped"},
		{"a way back to the action", order + ", [shipped, reopen, unpaid]]", "shipped/pay/paid", "paid"},
		{"a cancelled plan", plan + closed, "cancelled/charge/active", "cancelled"},
		{"a plan that can be resumed", plan + ", [cancelled, resume, active]]", "cancelled/charge/active", "cancelled"},
		{"a loop", claim, "checked/note/filed", "checked"},
		{"an unknown state", order + closed, "lost/pay/paid", "lost"},
		{"parts that have skipped steps", trip, "asked, free/leave/left, flown", "left, flown"},
		{"a part that is past the action", trip, "left, kept/book/booked, kept", "left, kept"},
	} {
		if got := tableOf(t, c.spec).ForbiddenTarget(stepOf(c.usual)); got != c.want {
			t.Errorf("%s: %s leads to %q, want %q", c.what, c.usual, got, c.want)
		}
	}
}
