package spec

import (
	"slices"
	"strings"
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// arrows reads transitions written as "a -x> b", one for each argument.
func arrows(t *testing.T, lines ...string) []*typesv1.Transition {
	t.Helper()
	var out []*typesv1.Transition
	for _, line := range lines {
		from, rest, ok := strings.Cut(line, " -")
		action, to, ok2 := strings.Cut(rest, "> ")
		if !ok || !ok2 {
			t.Fatalf("%q is not a transition", line)
		}
		out = append(out, &typesv1.Transition{From: from, Action: action, To: to})
	}
	return out
}

func TestMapLeads(t *testing.T) {
	one := &typesv1.Specification{InitialState: "new", Transitions: arrows(t,
		"open -pay> paid", "paid -ship> sent", "open -cancel> gone", "paid -cancel> refunded",
		"open -check> open", "open -check> held", "open -check> held", "held -__internal__> open")}
	parts := &typesv1.Specification{
		InitialState: "unbilled, packed, idle",
		Transitions: arrows(t, "unbilled, packed, idle -invoice> billed, packed, idle", "unbilled, packed, idle -ship> unbilled, sent, idle",
			"unbilled, sent, idle -invoice> billed, sent, idle", "billed, packed, idle -ship> billed, sent, idle", "billed, sent, idle -close> closed, done, idle"),
		Parts: []*typesv1.SpecificationPart{
			{Name: "invoice", InitialState: "unbilled", Transitions: arrows(t, "unbilled -invoice> billed", "billed -close> closed", "closed -__internal__> closed", "billed -remind> billed", "closed -remind> closed")},
			{Name: "parcel", InitialState: "packed", Transitions: arrows(t, "packed -ship> sent", "sent -close> done", "sent -scan> sent", "done -scan> done", "sent -lose> packed", "sent -lose> done")},
			{Name: "audit", InitialState: "idle", Transitions: arrows(t, "off -__internal__> idle", "off -remind> idle")},
		},
	}
	for _, tt := range []struct {
		name          string
		spec          *typesv1.Specification
		state, action string
		to            string // joined with " | "
		allowed       bool
	}{
		{"allowed", one, "open", "pay", "paid", true},
		{"allowed, several targets", one, "open", "check", "held | open", true},
		{"allowed internal step", one, "held", Internal, "open", true},
		{"forbidden, one target", one, "open", "ship", "sent", false},
		{"forbidden from the initial state without transitions", one, "new", "ship", "sent", false},
		{"forbidden, several targets", one, "sent", "cancel", "", false},
		{"unknown action", one, "open", "fly", "", false},
		{"unknown state", one, "nowhere", "pay", "", false},
		{"no names", one, "", "", "", false},

		{"parts: allowed", parts, "unbilled, packed, idle", "ship", "unbilled, sent, idle", true},
		{"parts: one part forbids", parts, "unbilled, sent, idle", "close", "unbilled, done, idle", false},
		{"parts: the only part with the action", parts, "unbilled, sent, idle", "ship", "unbilled, sent, idle", false},
		{"parts: the target from the part's own state counts", parts, "billed, packed, idle", "remind", "billed, packed, idle", false},
		{"parts: several targets", parts, "unbilled, packed, idle", "scan", "", false},
		{"parts: several targets from the part's own state", parts, "unbilled, sent, idle", "lose", "", false},
		{"parts: a combination that cannot be reached", parts, "closed, packed, idle", "ship", "closed, sent, idle", false},
		{"parts: no part allows it", parts, "closed, packed, idle", "close", "closed, done, idle", false},
		{"parts: an internal step of one part", parts, "closed, done, idle", Internal, "closed, done, idle", false},
		{"parts: internal steps of two parts", parts, "unbilled, packed, idle", Internal, "", false},
		{"parts: unknown action", parts, "unbilled, packed, idle", "fly", "", false},
		{"parts: unknown state of a part", parts, "unbilled, packed, busy", "ship", "", false},
		{"parts: too few states", parts, "unbilled, packed", "ship", "", false},

		{"no transitions", &typesv1.Specification{InitialState: "a"}, "a", "x", "", false},
		{"no specification", nil, "a", "x", "", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := NewMap(tt.spec)
			for range 2 { // asking changes nothing
				to, allowed := m.Leads(tt.state, tt.action)
				if got := strings.Join(to, " | "); got != tt.to || allowed != tt.allowed {
					t.Errorf("got %q, %t; want %q, %t", got, allowed, tt.to, tt.allowed)
				}
			}
		})
	}
	if to, allowed := (*Map)(nil).Leads("a", "x"); to != nil || allowed {
		t.Errorf("a nil map gave %q, %t", to, allowed)
	}
}

// TestMapKeepsTheSpecificationAsItIs also checks that Leads does not allocate.
func TestMapKeepsTheSpecificationAsItIs(t *testing.T) {
	transitions := arrows(t, "a -x> c", "a -x> b", "c -y> a")
	before := slices.Clone(transitions)
	m := NewMap(&typesv1.Specification{InitialState: "a", Transitions: transitions})
	if !slices.Equal(transitions, before) {
		t.Error("the transitions were reordered")
	}
	if n := testing.AllocsPerRun(100, func() { m.Leads("c", "y"); m.Leads("a", "x"); m.Leads("a", "y") }); n != 0 {
		t.Errorf("3 answers allocate %v times", n)
	}
}
