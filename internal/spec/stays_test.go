package spec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

const orderMoves = `  - {from: cart, action: pay, to: paid}
  - {from: paid, action: ship, to: sent}
`

func withLines(lines ...string) string {
	return "name: order\ntransitions:\n" + orderMoves + "  - " + strings.Join(lines, "\n  - ") + "\n"
}

func TestStays(t *testing.T) {
	for _, c := range []struct{ name, text, initial, loops, final string }{
		{"listed states", withLines("{action: refund, in: [paid, sent]}"), "cart", "paid:refund sent:refund", "[sent]"},
		{"one state", withLines("{action: refund, in: sent}"), "cart", "sent:refund", "[sent]"},
		{"any state", withLines("{action: [a, b], in: any}"), "cart", "cart:a paid:a sent:a cart:b paid:b sent:b", "[sent]"},
		{"a state called any", withLines("[sent, x, any]", "{action: a, in: [any]}"), "cart", "any:a", "[any]"},
		{"first in the list", "name: o\ntransitions:\n  - {action: a, in: [sent]}\n" + orderMoves, "cart", "sent:a", "[sent]"},
		{"an own transition has priority", withLines("{action: pay, in: any}"), "cart", "paid:pay sent:pay", "[sent]"},
		{"any gets what the star leaves", withLines(`["*", drop, gone]`, "{action: drop, in: any}"), "cart", "sent:drop gone:drop", "[sent gone]"},
		{"a listed state has priority over the star", withLines(`["*", drop, gone]`, "{action: drop, in: [paid]}"), "cart", "paid:drop", "[sent gone]"},
		{"a written loop is no stay", withLines("[sent, track, sent]", "{action: a, in: [sent]}"), "cart", "sent:a", "[]"},
		{"nothing else", "name: o\ninitial_state: open\ntransitions: [{action: a, in: any}]", "open", "open:a", "[open]"},
		{"parts", `name: o
parts:
  - {name: bill, transitions: [[due, pay, paid], {action: [note, scan], in: any}]}
  - {name: box, transitions: [[here, scan, away]]}`, "due, here", "due, here:note paid, here:note due, away:note paid, away:note", "[paid, away]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := Parse("f", []byte(c.text))
			if err != nil {
				t.Fatal(err)
			}
			var loops []string
			m := NewMap(s.Proto())
			for _, tr := range s.Transitions {
				if m.Stays(tr.From, tr.Action) {
					loops = append(loops, tr.From+":"+tr.Action)
				}
			}
			if got := strings.Join(loops, " "); got != c.loops || s.InitialState != c.initial || fmt.Sprint(s.Terminal()) != c.final {
				t.Errorf("loops %q, initial state %q, final states %v", got, s.InitialState, s.Terminal())
			}
			if found := s.Lint(); len(found) > 0 {
				t.Errorf("lint: %v", found)
			}
			text, _ := s.YAML()
			if again, err := Parse("f", text); err != nil || !reflect.DeepEqual(again, s) {
				t.Errorf("%v, or another specification from\n%s", err, text)
			}
			short := s.Request()
			if len(s.Parts) == 0 {
				short.Transitions = toTransitions(s.Moves())
			}
			if again, err := FromRequest(short); err != nil || !reflect.DeepEqual(again, s) {
				t.Errorf("the message without loops gives %+v, %v", again, err)
			}
		})
	}
}

func TestStaysAreWrittenAsTheyWereRead(t *testing.T) {
	text := withLines("{action: [note, tag], in: any}", "{action: refund, in: [paid, sent]}")
	s, err := Parse("f", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := s.YAML(); string(got) != text {
		t.Errorf("got\n%s", got)
	}
}

func TestMistakesInStays(t *testing.T) {
	var many []string
	for n := range MaxTransitions / 2 {
		many = append(many, fmt.Sprint("a", n))
	}
	for text, want := range map[string]string{
		withLines("{action: a, in: [payd]}"):                                                         `f:5:5: in has the state "payd", which no transition leaves or leads to (did you mean paid?)`,
		withLines(`{action: a, in: "*"}`):                                                            `(for every state write in: any, without brackets)`,
		withLines(`{action: a, in: [any]}`):                                                          `(for every state write in: any, without brackets)`,
		withLines("{action: a, in: []}"):                                                             `f:5:21: in is an empty list`,
		withLines("{in: any}"):                                                                       `f:5:5: action is missing`,
		withLines("{from: paid, action: a, in: any}"):                                                `f:5:6: a transition with in keeps the state, so it has no from (write either from and to, or in)`,
		withLines("{action: a, in: any, to: paid}"):                                                  `so it has no to`,
		withLines("{from: paid, action: a}"):                                                         `or - {action: b, in: any})`,
		withLines("{action: a, in: any}", "{action: ship, in: [paid]}"):                              `f:6:5: the action "ship" keeps the state "paid", and also leads from there to "sent" (remove the state here`,
		withLines("{action: a, in: any}", "{action: a, in: [paid]}"):                                 `f:6:5: the action "a" is given twice for the state "paid"`,
		withLines("{action: a, in: any}", "[paid, a, paid]"):                                         `f:6:5: the transition paid --[a]-> paid is given twice, also by a line with in`,
		withLines("{action: __internal__, in: any}"):                                                 `f:5:5: an internal step that keeps the state is always allowed`,
		withLines("{action: __initialisation__, in: any}"):                                           `reserved name`,
		withLines("{action: [" + strings.Join(many, ", ") + "], in: any}"):                           `f:5:5: with one transition for each action and state there are too many`,
		"name: o\ntransitions: [[a, x, b], [b, x, a], {action: x, in: any}]":                         `any stands for no state`,
		"name: o\ntransitions: [{action: x, in: [open]}]":                                            `f:2:15: nothing says in which state instances begin (add initial_state`,
		"name: o\ntransitions: [{action: x, in: any}]\nparts: [{name: p, transitions: [[a, y, b]]}]": `f:2:15: a line with in stands outside of the parts (move it`,
	} {
		if _, err := Parse("f", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s\ngives %v, want %s", text, err, want)
		}
	}
	s := &Specification{Name: "o", Transitions: []Transition{{"a", "x", "b"}}, Stays: []Stay{{Actions: []string{"y"}, States: []string{"c"}}}}
	if _, err := FromProto(s.Proto()); err == nil || !strings.HasPrefix(err.Error(), `stays[0]: in has the state "c"`) {
		t.Errorf("a message gives %v", err)
	}
}

func TestLintSeesThroughStays(t *testing.T) {
	for text, want := range map[string]string{
		withLines("[paid, hold, waiting]", "[waitting, go, sent]", "{action: a, in: any}"): "SIMILAR_NAMES",
		withLines("{action: a, in: any}") + "initial_state: card\n":                        "INITIAL_STATE_WITHOUT_TRANSITIONS",
		withLines("{action: a, in: any}") + "timeouts: {sent: 1h}\n":                       "TIMEOUT_IN_FINAL_STATE",
	} {
		s, err := Parse("f", []byte(text))
		if err != nil || !strings.Contains(fmt.Sprint(s.Lint()), want) {
			t.Errorf("%s\nlacks %s: %v", text, want, err)
		}
	}
}
