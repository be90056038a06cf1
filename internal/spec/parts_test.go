package spec

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// anyParts draws parts that share some actions, and may wait for each other forever.
func anyParts(t *rapid.T) []Part {
	state := rapid.SampledFrom([]string{"a", "b", "c d", "e,"})
	action := rapid.SampledFrom([]string{"x", "y", "z", "u", Internal})
	parts := make([]Part, rapid.IntRange(1, 4).Draw(t, "parts"))
	for i := range parts {
		parts[i] = Part{Name: fmt.Sprint("part ", i), InitialState: state.Draw(t, "initial"), Transitions: rapid.SliceOfNDistinct(rapid.Custom(func(t *rapid.T) Transition {
			return Transition{state.Draw(t, "from"), action.Draw(t, "action"), state.Draw(t, "to")}
		}), 1, 6, rapid.ID[Transition]).Draw(t, "transitions")}
	}
	return parts
}

// product computes the transitions of the parts by their definition: the steps of every
// combination of states, restricted to the reachable ones.
func product(parts []Part) (initial string, reached map[Transition]bool) {
	combine := func(choices [][]string) (all [][]string) {
		all = [][]string{nil}
		for _, some := range choices {
			var longer [][]string
			for _, begun := range all {
				for _, next := range some {
					longer = append(longer, append(slices.Clone(begun), next))
				}
			}
			all = longer
		}
		return all
	}
	// after returns the states in which a part may be after an action, and none if the part
	// does not allow it.
	after := func(p Part, state, action string) (to []string) {
		has := false
		for _, t := range p.Transitions {
			if has = has || t.Action == action; t.Action == action && t.From == state {
				to = append(to, t.To)
			}
		}
		if !has {
			return []string{state}
		}
		return to
	}
	var starts []string
	var states [][]string
	actions := map[string]bool{}
	for _, p := range parts {
		starts = append(starts, p.InitialState)
		states = append(states, (&Specification{InitialState: p.InitialState, Transitions: p.Transitions}).States())
		for _, t := range p.Transitions {
			actions[t.Action] = t.Action != Internal
		}
	}
	var steps []Transition
	for _, from := range combine(states) {
		add := func(action string, moving func(part int) bool) {
			to := make([][]string, len(parts))
			for i, p := range parts {
				if to[i] = []string{from[i]}; moving(i) {
					to[i] = after(p, from[i], action)
				}
			}
			for _, to := range combine(to) {
				steps = append(steps, Transition{strings.Join(from, ", "), action, strings.Join(to, ", ")})
			}
		}
		for action, visible := range actions {
			if visible {
				add(action, func(int) bool { return true })
			}
		}
		for i, p := range parts {
			if slices.ContainsFunc(p.Transitions, func(t Transition) bool { return t.Action == Internal }) {
				add(Internal, func(part int) bool { return part == i })
			}
		}
	}
	initial, reached = strings.Join(starts, ", "), map[Transition]bool{}
	at := map[string]bool{initial: true}
	for again := true; again; {
		again = false
		for _, t := range steps {
			if at[t.From] && !reached[t] {
				reached[t], at[t.To], again = true, true, true
			}
		}
	}
	return initial, reached
}

func TestPartsAreTheirProduct(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &Specification{Name: "S", Parts: anyParts(t)}
		s.Normalize()
		initial, want := product(s.Parts)
		err := s.Validate()
		if len(want) == 0 {
			if err == nil || !strings.HasPrefix(err.Error(), "parts can take no first step") {
				t.Fatalf("they cannot begin: %v", err)
			}
			return
		}
		got := make(map[Transition]bool, len(s.Transitions))
		for _, step := range s.Transitions {
			got[step] = true
		}
		if err != nil || s.InitialState != initial || len(got) != len(s.Transitions) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%v, from %s\ngot  %v\nwant %v", err, s.InitialState, s.Transitions, want)
		}
		// A specification that is written or stored is read back unchanged.
		text, err := s.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if back, err := Parse("s.yaml", text); err != nil || !reflect.DeepEqual(back, s) {
			t.Fatalf("%v\ngot  %+v\nwant %+v\n%s", err, back, s, text)
		}
		if back, err := FromRequest(s.Request()); err != nil || !reflect.DeepEqual(back, s) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, back, s)
		}
	})
}

// TestWithoutPartsNothingChanges: the previous release wrote the files, and a catalog compares
// an applied specification with the stored one.
func TestWithoutPartsNothingChanges(t *testing.T) {
	for _, name := range []string{"order", "cycle"} {
		stored, err := os.ReadFile("testdata/" + name + ".binpb")
		if err != nil {
			t.Fatal(err)
		}
		s, _ := load(t, name+".yaml")
		newest := &typesv1.Specification{}
		if err := proto.Unmarshal(stored, newest); err != nil {
			t.Fatal(err)
		}
		if got, err := (proto.MarshalOptions{Deterministic: true}).Marshal(s.Replacing(newest).Proto()); err != nil || !bytes.Equal(got, stored) {
			t.Errorf("%s: %v\ngot  %q\nwant %q", name, err, got, stored)
		}
	}
}

func TestPartsInYAML(t *testing.T) {
	s, _ := load(t, "parts.yaml")
	want := []Transition{
		{"unpaid, packed", "pay", "paid, packed"}, {"unpaid, packed", "ship", "unpaid, sent"},
		{"paid, packed", "ship", "paid, sent"},
		{"unpaid, sent", "pay", "paid, sent"}, {"unpaid, sent", Internal, "unpaid, lost"},
		{"paid, sent", "close", "closed, done"}, {"paid, sent", Internal, "paid, lost"},
		{"unpaid, lost", "pay", "paid, lost"}, {"unpaid, lost", "find", "unpaid, packed"},
		{"paid, lost", "find", "paid, packed"},
	}
	if s.InitialState != "unpaid, packed" || !slices.Equal(s.Transitions, want) || s.CauseTimeout != 30*time.Minute {
		t.Errorf("got %+v", s)
	}
}

func TestPartsErrors(t *testing.T) {
	const a, b = "  - {name: a, transitions: [[x, go, y]]}\n", "  - {name: b, transitions: [[u, come, v]]}\n"
	const head = "name: S\nparts:\n"
	ring := func(name string, n int) string {
		var steps []string
		for i := range n {
			steps = append(steps, fmt.Sprintf("[s%d, %s%d, s%d]", i, name, i, (i+1)%n))
		}
		return fmt.Sprintf("  - {name: %s, transitions: [%s]}\n", name, strings.Join(steps, ", "))
	}
	switches := ""
	for i := range 12 {
		switches += ring(fmt.Sprint("p", i), 2)
	}
	long := strings.Repeat("s", MaxNameBytes-1)
	for _, tc := range []struct{ name, text, want string }{
		{"no list", head + "  a: b", "s.yaml:3:3: parts must be a list (write parts as - {name: parcel, transitions: [...]})"},
		{"none", "name: S\nparts: []", "s.yaml:2:8: parts is an empty list"},
		{"too many", head + strings.Repeat("  - {}\n", MaxParts+1), "s.yaml:67:5: parts has 65 elements, the limit is 64"},
		{"not a part", head + "  - a", "s.yaml:3:5: a part must be a map with the fields name, initial_state, transitions"},
		{"unknown field", head + "  - nam: a", `s.yaml:3:5: a part has no field "nam" (did you mean name?)`},
		{"no name", head + a + "  - transitions: [[x, go, y]]", "s.yaml:4:5: parts[1].name is empty"},
		{"the same name", head + a + b + a, `s.yaml:5:12: parts[2].name "a" is also the name of parts[0]`},
		{"no transitions", head + a + "  - name: b", `s.yaml:4:5: parts[1] ("b") has no transitions`},
		{"reserved state", head + "  - {name: a, transitions: [[x, go, __internal__]]}", "s.yaml:3:37: to is the reserved name"},
		{"separator", head + a + "  - name: b\n    transitions:\n      - [u, come, v]\n      - {from: v, action: go, to: 'u, v'}", `s.yaml:4:5: parts[1] ("b") has the state "u, v", but ", " separates the states of the parts in a combined state (write`},
		{"separator in the initial state", head + a + "  - {name: b, initial_state: 'u, v', transitions: [[u, come, v]]}", `s.yaml:4:5: parts[1] ("b") has the state "u, v"`},
		{"repeated transition", head + "  - name: a\n    transitions:\n      - [x, go, y]\n      - [x, go, y]", "s.yaml:6:9: the transition x --[go]-> y is given twice, first in line 5"},
		{"no first step", head + "  - {name: a, transitions: [[x, go, y]]}\n  - {name: b, transitions: [[u, come, v], [v, go, u], [v, come, u]], initial_state: w}", "s.yaml:3:3: parts can take no first step"},
		{"two that multiply", head + ring("a", 80) + b + ring("c", 90), `s.yaml:3:3: parts give more than 10000 transitions when they run side by side, which is the limit: the numbers of their states multiply, "c" (90), "a" (80), "b" (2) (let them share`},
		{"many that multiply", head + switches, `s.yaml:3:3: parts give more than 10000 transitions when they run side by side, which is the limit: the numbers of their states multiply, "p0" (2), "p1" (2), "p2" (2), "p3" (2), "p4" (2), 7 more (`},
		{"long names together", head + "  - {name: a, transitions: [[" + long + ", go, y]]}\n" + b, `s.yaml:3:3: parts can together reach the state "sss`},
		{"another initial state", head + a + b + "initial_state: x", `s.yaml:5:16: initial_state is "x", but the parts begin in "x, u"`},
		{"more transitions", head + a + "transitions: [[x, go, y], [y, go, x]]", "s.yaml:4:14: transitions have y --[go]-> x, which the parts do not allow together"},
		{"fewer transitions", head + a + b + "transitions: [['x, u', go, 'y, u']]", "s.yaml:5:14: transitions lack x, u --[come]-> x, v, which the parts allow together"},
		{"cause_timeout without a unit", head + a + "cause_timeout: 10", `s.yaml:4:16: cause_timeout "10" has no unit (give the time`},
		{"no end", head + a + "cause_timeout: infinity", "s.yaml:4:16: cause_timeout is infinity (give the time"},
		{"no time", head + a + "cause_timeout: 0s", `s.yaml:4:16: cause_timeout "0s" is not a positive duration (give the time`},
		{"too long", head + a + "cause_timeout: 366d", "s.yaml:4:16: cause_timeout is 366d, the limit is 365d (give the time"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, err := Parse("s.yaml", []byte(tc.text))
			if err == nil {
				t.Fatalf("accepted as %+v", *s)
			}
			if p := (*ParseError)(nil); !errors.As(err, &p) || !strings.HasPrefix(err.Error(), tc.want) {
				t.Errorf("got  %v\nwant %s...", err, tc.want)
			}
		})
	}
}

// TestPartsOfRequests: a request has either the parts alone, or the parts and their
// transitions.
func TestPartsOfRequests(t *testing.T) {
	s, _ := load(t, "parts.yaml")
	for _, tc := range []struct {
		name   string
		change func(*typesv1.Specification)
		want   string
	}{
		{"both", func(*typesv1.Specification) {}, ""},
		{"parts alone", func(m *typesv1.Specification) { m.Transitions, m.InitialState = nil, "" }, ""},
		{"another order", func(m *typesv1.Specification) { slices.Reverse(m.Transitions) }, ""},
		{"the default written out", func(m *typesv1.Specification) { m.CauseTimeout = durationpb.New(30 * time.Minute) }, ""},
		{"a repeated transition", func(m *typesv1.Specification) { m.Transitions = append(m.Transitions, m.Transitions[0]) }, "transitions repeat some of the transitions"},
		{"a repeated transition of a part", func(m *typesv1.Specification) {
			m.Parts[1].Transitions = append(m.Parts[1].Transitions, m.Parts[1].Transitions[0])
		}, "parts[1].transitions[4] repeats transitions[0]"},
		{"too many parts", func(m *typesv1.Specification) { m.Parts = make([]*typesv1.SpecificationPart, MaxParts+1) }, "parts are 65, the limit is 64"},
		{"a null part", func(m *typesv1.Specification) { m.Parts[0] = nil }, "parts[0].name is empty"},
		{"too many transitions", func(m *typesv1.Specification) {
			m.Parts[0].Transitions = make([]*typesv1.Transition, MaxTransitions+1)
		}, "parts have more than 10000 transitions"},
		{"no time", func(m *typesv1.Specification) { m.CauseTimeout = &durationpb.Duration{} }, "cause_timeout is 0s and 0ns, which is not a positive duration below 292 years; leave it out for 10m"},
		{"too long", func(m *typesv1.Specification) { m.CauseTimeout = durationpb.New(MaxCauseTimeout + 1) }, "cause_timeout is 365d1ns, the limit is 365d"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := s.Request()
			tc.change(m)
			switch got, err := FromRequest(m); {
			case tc.want == "":
				if err != nil || !reflect.DeepEqual(got, s) {
					t.Errorf("%v\ngot  %+v\nwant %+v", err, got, s)
				}
			case err == nil || !strings.HasPrefix(err.Error(), tc.want):
				t.Errorf("got  %v\nwant %s...", err, tc.want)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	s, _ := load(t, "parts.yaml")
	for _, tc := range []struct{ state, action, want string }{
		{"unpaid, packed", "close", "[{invoice unpaid} {parcel packed}]"},
		{"paid, packed", "close", "[{parcel packed}]"},
		{"closed, packed", "close", "[{invoice closed} {parcel packed}]"}, // nothing leads there
		{"paid, sent", "close", "[]"},
		{"paid, sent", "find", "[]"}, // after an internal step
		{"paid, sent", "fly", "[]"},
		{"paid, sent", Internal, "[]"},
		{"paid, gone", "pay", "[{invoice paid}]"},
		{"paid, gone", "close", "[]"},
		{"paid", "pay", "[]"},
	} {
		if got := fmt.Sprint(s.Refusals(tc.state, tc.action)); got != tc.want {
			t.Errorf("%s in %s: got %s, want %s", tc.action, tc.state, got, tc.want)
		}
	}
}

func TestTakers(t *testing.T) {
	s, _ := load(t, "parts.yaml")
	for _, tc := range []struct {
		step Transition
		want string
	}{
		{Transition{"unpaid, packed", "pay", "paid, packed"}, "[invoice]"},
		{Transition{"closed, packed", "ship", "closed, sent"}, "[parcel]"}, // nothing leads there
		{Transition{"refunded, packed", "ship", "refunded, sent"}, "[parcel]"},
		{Transition{"refunded, packed", "ship", "paid, sent"}, "[]"},
		{Transition{"refunded, packed", "ship", "refunded, packed"}, "[]"},
		{Transition{"refunded, packed", "close", "closed, closed"}, "[]"},
		{Transition{"refunded, packed", "fly", "refunded, packed"}, "[]"},
		{Transition{"packed", "ship", "sent"}, "[]"},
	} {
		if got := fmt.Sprint(s.Takers(tc.step)); got != tc.want {
			t.Errorf("%v: got %s, want %s", tc.step, got, tc.want)
		}
	}
	for _, step := range s.Transitions {
		if len(s.Takers(step)) == 0 {
			t.Errorf("no part takes %v", step)
		}
	}
}

// TestTakersAreTheComposition: where the specification can be, the parts take exactly its transitions.
func TestTakersAreTheComposition(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := &Specification{Name: "s"}
		states := []string{"x", "y", "z"}
		for _, name := range []string{"a", "b", "c"}[:rapid.IntRange(1, 3).Draw(rt, "parts")] {
			p := Part{Name: name}
			for range rapid.IntRange(1, 4).Draw(rt, "transitions") {
				tr := Transition{From: rapid.SampledFrom(states).Draw(rt, "from"), Action: rapid.SampledFrom([]string{"p", "q", Internal}).Draw(rt, "action"), To: rapid.SampledFrom(states).Draw(rt, "to")}
				if !slices.Contains(p.Transitions, tr) {
					p.Transitions = append(p.Transitions, tr)
				}
			}
			s.Parts = append(s.Parts, p)
		}
		s.normalizeParts()
		reachable := map[string]bool{s.InitialState: true}
		for _, tr := range s.Transitions {
			reachable[tr.From], reachable[tr.To] = true, true
		}
		all := []string{""}
		for range s.Parts {
			var next []string
			for _, state := range all {
				for _, own := range states {
					next = append(next, strings.TrimPrefix(state+stateSeparator+own, stateSeparator))
				}
			}
			all = next
		}
		for from := range reachable {
			for _, to := range all {
				for _, action := range []string{"p", "q", "r", Internal} {
					step := Transition{From: from, Action: action, To: to}
					if takers := s.Takers(step); (len(takers) > 0) != slices.Contains(s.Transitions, step) {
						rt.Fatalf("%v: taken by %v\n%+v", step, takers, s)
					}
				}
			}
		}
	})
}

func TestLintOfParts(t *testing.T) {
	const invoice = "[{name: invoice, transitions: [[unpaid, pay, paid], [paid, close, closed]]}, "
	for _, tc := range []struct {
		name, parts string
		want        []string // code and a part of the rest
	}{
		{"nothing", invoice + "{name: parcel, transitions: [[packed, ship, sent], [sent, close, done]]}]", nil},
		{"combined names are no names", "[{name: a, transitions: [[open1, x, open2], [open2, x, open1]]}, {name: b, transitions: [[a, y, b], [b, z, c]]}]", nil},
		{"the same states", invoice + "{name: parcel, transitions: [[Paid, ship, sent], [sent, close, closed]]}]", nil},
		{"a deadlock", invoice + "{name: parcel, transitions: [[packed, ship, sent], [packed, lose, lost], [sent, close, done]]}]",
			[]string{`DEADLOCK in state "paid, lost" nothing can happen any more, and part "invoice" waits there for others to take "close" (`}},
		{"deadlocks", invoice + "{name: parcel, transitions: [[packed, burn, ash], [packed, lose, lost], [packed, close, done]]}]",
			[]string{`DEADLOCK in state "paid, ash" nothing can happen any more, and part "invoice" waits there for others to take "close"; there are 2 such states`}},
		{"an action that waits forever", invoice + "{name: parcel, transitions: [[packed, ship, sent], [sent, return, packed], [lost, close, done]]}]",
			[]string{`UNREACHABLE_STATE part "invoice" never reaches state "closed"`, `UNREACHABLE_STATE part "parcel" never reaches state "lost"`, `UNREACHABLE_STATE part "parcel" never reaches state "done"`}},
		{"within a part", "[{name: a, transitions: [[x, go, y], [x, go, X], [x, __internal__, x]]}]",
			[]string{`NONDETERMINISTIC in part "a": in state "x"`, `INTERNAL_LOOP in part "a": state "x"`, `SIMILAR_NAMES in part "a": states "x" and "X"`}},
		{"actions of different parts", invoice + "{name: parcel, transitions: [[packed, ship, sent], [sent, Close, 'done ']]}]",
			[]string{`SIMILAR_NAMES actions "close" and "Close"`, `SURROUNDING_SPACE the name "done "`}},
		{"rules", "[{name: a, transitions: [[x, go, y]]}]\nprune_timeout: 1d", []string{"PRUNES_NOTHING there is a prune_timeout"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, err := Parse("s.yaml", []byte("name: S\nparts: "+tc.parts))
			if err != nil {
				t.Fatal(err)
			}
			findings := s.Lint()
			for i, f := range findings {
				if i >= len(tc.want) || !strings.HasPrefix(fmt.Sprintf("%s %s (", f.Code, f.Message), tc.want[i]) {
					t.Errorf("unexpected: %s %s", f.Code, f.Message)
				}
			}
			if len(findings) < len(tc.want) {
				t.Errorf("got %v, want %v", findings, tc.want)
			}
		})
	}
}
