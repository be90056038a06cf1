package model

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

// sideBySide is an order whose invoice and parcel are on their way at the same time.
func sideBySide(t *testing.T) *spec.Specification {
	t.Helper()
	s, err := spec.Parse("order.yaml", []byte(`
name: order
parts:
  - name: invoice
    transitions: [[open, pay, paid], [paid, invoice, invoiced], [invoiced, close, closed]]
  - name: parcel
    transitions: [[packed, pay, ready], [ready, ship, sent], [sent, __internal__, received], [received, close, done]]
`))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func step(from, action, to string) Transition { return Transition{From: from, Action: action, To: to} }

func TestExplanationsNameThePartThatForbids(t *testing.T) {
	s := sideBySide(t)
	own := append([]Transition{Init(s.InitialState)}, s.Transitions...)
	// An implementation with names of its own.
	renamed := make([]Transition, len(own))
	for i, t := range own {
		renamed[i] = Transition{From: strings.ReplaceAll(t.From, ", ", "+"), Action: t.Action, To: strings.ReplaceAll(t.To, ", ", "+")}
	}
	for _, tt := range []struct {
		name  string
		model []Transition
		step  Transition
		want  string
	}{
		{"one part", own, step("paid, sent", "close", "closed, done"),
			`is not allowed: the part "invoice" is in state "paid", where "close" is not possible; in that state`},
		{"two parts", own, step("paid, ready", "close", "closed, done"),
			`is not allowed: the part "invoice" is in state "paid" and the part "parcel" is in state "ready", where "close" is not possible; in that state`},
		{"names of the implementation", renamed, step("invoiced+ready", "close", "closed+done"),
			`is not allowed: the part "parcel" is in state "ready", where "close" is not possible; in that state ("invoiced, ready" of the specification)`},
		{"the end", own, step("closed, done", "ship", "closed, sent"),
			`is not allowed: the part "parcel" is in state "done", where "ship" is not possible; in that state`},
		{"a combination that nothing leads to", own, step("closed, sent", "invoice", "invoiced, sent"),
			`is not allowed: the part "invoice" is in state "closed", where "invoice" is not possible.`},
		{"an unknown action is no part's fault", own, step("paid, ready", "fly", "up"),
			`is not allowed: the specification has no action "fly"; in that state specification "order" allows only`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			j := NewChecker(s, tt.model).Judge(tt.step, nil)
			if !strings.Contains(j.Explanation, tt.want) {
				t.Errorf("got  %s\nwant ...%s...", j.Explanation, tt.want)
			}
		})
	}
}

// TestOnePartGoesOnAfterAnother: after a forbidden step of one part, the steps of the others are judged by their own parts.
func TestOnePartGoesOnAfterAnother(t *testing.T) {
	s := sideBySide(t)
	own := append([]Transition{Init(s.InitialState)}, s.Transitions...)
	for _, tt := range []struct {
		name         string
		model        []Transition
		step         Transition
		reason, want string
		allowed      bool
	}{
		{"allowed", own, step("closed, ready", "ship", "closed, sent"), ReasonAllowed, `is allowed by the part "parcel"`, true},
		{"allowed, and the state of the other is unknown", own, step("refunded, ready", "ship", "refunded, sent"), ReasonAllowed, `never reaches state "refunded, ready"`, true},
		{"allowed in a model with a gap", own[:3], step("closed, ready", "ship", "closed, sent"), ReasonAllowed, `is allowed by the part "parcel"`, true},
		{"an internal step", own, step("closed, sent", spec.Internal, "closed, received"), ReasonAllowed, `is allowed by the part "parcel"`, true},
		{"forbidden", own, step("closed, ready", "invoice", "invoiced, ready"), ReasonActionNotEnabled, `the part "invoice" is in state "closed"`, false},
		{"a state without a meaning", own, step("somewhere", "ship", "else"), ReasonUnreachableSource, "cannot be compared", true},
	} {
		j := NewChecker(s, tt.model).Judge(tt.step, nil)
		if j.Reason != tt.reason || !strings.Contains(j.Explanation, tt.want) || Allowed(false, string(j.Grade), j.Reason) != tt.allowed {
			t.Errorf("%s: %+v, want %s, allowed=%t, %q", tt.name, j, tt.reason, tt.allowed, tt.want)
		}
	}
}

func TestRunsNameThePartThatForbids(t *testing.T) {
	f := NewFrontiers(sideBySide(t))
	got := f.Follow(f.Start(), []string{"pay", "invoice", "close"}).Sentence
	want := `After "pay", then "invoice" specification "order" does not allow "close": the part "parcel" is in state "ready", where "close" is not possible; it allows only "ship" there.`
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
