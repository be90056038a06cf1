package spec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const rulesHead = "name: S\ntransitions: [[open, charge, paid], [paid, refund, closed]]\n"

func mustParse(t *testing.T, text string) *Specification {
	t.Helper()
	s, err := Parse("s", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// numbered joins n copies of a format with their numbers.
func numbered(format string, n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf(format, i)
	}
	return strings.Join(list, ", ")
}

func TestErrorsInRules(t *testing.T) {
	const rule = "data: {period: text}\nrules:\n- name: r\n  action: charge\n  "
	for text, want := range map[string]string{
		rule + "expect: [charge, refnd]\n  within: 1m":                                             `7:20: rules[0].expect[1] is the unknown action "refnd" (did you mean "refund"?)`,
		rule + "expect: __initialisation__\n  within: 1m":                                          `7:11: rules[0].expect is the unknown action "__initialisation__" (use "charge" or "refund")`,
		rule + "per: peroid\n  require: x":                                                         `7:8: rules[0].per is the undeclared field "peroid" (did you mean "period"?)`,
		rule + "per: [period, period]\n  require: x":                                               `7:17: rules[0].per[1] repeats`,
		rule + "for_every: peroid\n  require: x":                                                   `rules[0].for_every is the undeclared field "peroid"`,
		rule + "for_every: period\n  per: period\n  require: x":                                    "7:14: rules[0].for_every has a field that is also in per",
		rule + "for_every: period\n  expect: refund\n  within: 1m":                                 "write per, which gives each key its own deadline",
		rule + "require: a == (b ? c : d)":                                                         "YAML takes the colon of ?: for its own",
		"parts: [{name: p, transitions: [[a, [x, y, x], b]]}]":                                     "is given twice",
		"parts: [{name: p, transitions: [[a, [], b]]}]":                                            "action is an empty list",
		rule + "across: [period]":                                                                  `docs/recipes.md#unique-across-instances`,
		rule:                                                                                       "5:3: rules[0] has neither",
		rule + "expect: refund":                                                                    "expect without within",
		rule + "require: x\n  within: 1m":                                                          "write two rules",
		rule + "expect: refund\n  within: 5 minutes":                                               `8:11: rules[0].within "5 minutes" is not a positive duration`,
		rule + "require: x\n- {name: r, action: charge, require: x}":                               `8:10: rules[1].name "r" is also`,
		rule + "require: ! data.paid":                                                              negationHint,
		rule + "require: &a ! data.paid":                                                           negationHint,
		rule + "require: !has(data.a) || data.b":                                                   negationHint,
		"rules: [{name: ü, action: charge,\r\n description: ü, require: ! x}]":                     negationHint,
		"rules: [{name: r, action: charge, require: a == math.round(b, 2)}]":                       "YAML ends a value at a comma",
		"rules: [{name: r, action: init, require: x}]":                                             "write __initialisation__",
		"rules: [{name: r, require: x}]":                                                           "has no action",
		"rules: [{name: r, action: __initialization__, require: x}]":                               "write __initialisation__",
		"data: {amount: money}":                                                                    `3:16: data.amount cannot be "money" (use text or number`,
		"\ntimeouts:\n  open: 1h\n  piad: 1m":                                                      `6:9: timeouts.piad is not a state of the specification, which only model: learned allows (did you mean "paid"?)`,
		"timeouts: {open: 15}":                                                                     `3:18: timeouts.open "15" has no unit`,
		"timeouts: &a {<<: *a}":                                                                    "merges itself",
		"x-a: [" + numbered("a%d", markEvery) + ", &a ! x]\n" + rule + "within: 1m\n  require: *a": negationHint,
		"final_states: [closed]":                                                                   finalHint,
		"parts:\n- transitions: [{from: *, action: a, to: b}]":                                     "put the star in quotes",
		"parts: [{initial_state: a, transitions: [['*', go, b]]}]":                                 "stands for no state",
		"---\n---\nname: T":                                                                        "a second document",
	} {
		if _, err := Parse("s", []byte(rulesHead+text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot  %v\nwant %s", text, err, want)
		}
	}
}

func TestLimitsOfRules(t *testing.T) {
	for _, tc := range []struct {
		limit int
		text  func(n int) string
	}{
		{MaxRules, func(n int) string {
			return rulesHead + "rules: [" + numbered("{name: r%d, action: charge, require: x}", n) + "]"
		}},
		{MaxDeclaredFields, func(n int) string { return rulesHead + "data: {" + numbered("f%d: text", n) + "}" }},
		{MaxKeyFields, func(n int) string {
			return rulesHead + "data: {" + numbered("f%d: text", n) + "}\nrules: [{name: r, action: charge, require: x, per: [" + numbered("f%d", n) + "]}]"
		}},
		{MaxRuleActions, func(n int) string {
			return "name: S\ntransitions: [" + numbered("[s, a%d, s]", n) + "]\nrules: [{name: r, require: x, action: [" + numbered("a%d", n) + "]}]"
		}},
		{MaxTextBytes, func(n int) string {
			return rulesHead + "rules: [{name: r, action: charge, require: " + strings.Repeat("x", n) + "}]"
		}},
		{MaxTextBytes, func(n int) string {
			return rulesHead + strings.Repeat("#", smallDocument) + "\ndescription: " + strings.Repeat("x", n)
		}},
		{MaxTransitions, func(n int) string { return rulesHead + "model: learned\ntimeouts: {" + numbered("s%d: 1m", n) + "}" }},
		{MaxTransitions, func(n int) string {
			return "name: S\ntransitions: [[[" + numbered("s%d", (n+1)/2) + "], a, t], ['*', b, t]]"
		}},
		{maxMerged, func(n int) string { return rulesHead + "data: {<<: [" + numbered("{f%d: text}", n) + "]}" }},
	} {
		mustParse(t, tc.text(tc.limit))
		if _, err := Parse("s", []byte(tc.text(tc.limit+1))); err == nil || !strings.Contains(err.Error(), fmt.Sprint(" ", tc.limit)) {
			t.Errorf("%.200s: %v", tc.text(1), err)
		}
	}
}

func TestBadRulesInMessages(t *testing.T) {
	for want, m := range map[string]*typesv1.Specification{
		"rules has 65 elements":       {Rules: make([]*typesv1.Rule, MaxRules+1)},
		"data.a has the unknown type": {Data: []*typesv1.DataField{{Name: "a"}}},
		"data repeats":                {Data: []*typesv1.DataField{{Name: "a"}, {Name: "a"}}},
		"timeouts repeats":            {Timeouts: []*typesv1.StateTimeout{{State: "a"}, {State: "a"}}},
	} {
		m.Name = "S"
		if _, err := FromProto(m); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestShorterForms(t *testing.T) {
	for text, want := range map[string]string{
		"transitions: [{from: [a, b], action: x, to: c}]\n---\n# end":                                   "axc bxc",
		"transitions: [[[a, b], [x, y], c], {from: c, action: [x, z], to: d}]":                          "axc bxc ayc byc cxd czd",
		"transitions: [[a, x, b], [b, y, c], ['*', [y, z], d]]":                                         "axb byc ayd azd bzd",
		"transitions: [[a, x, b], ['*', y, d], [b, x, c]]":                                              "axb ayd byd bxc",
		"transitions: [[a, x, b], [b, y, c], ['*', y, d]]":                                              "axb byc ayd",
		"transitions: [['*', y, d], [a, x, b]]\ninitial_state: a":                                       "ayd axb",
		"parts: [{name: p, transitions: [[a, x, b], ['*', y, b]]}]":                                     "axb ayb",
		"transitions: [['*', x, a], [a, y, b]]":                                                         "*xa ayb",
		"transitions: [[a, x, '*'], ['*', y, b]]":                                                       "ax* *yb",
		"transitions: [[a, x, b], [['*'], y, b]]":                                                       "axb *yb",
		"x-a: &a {from: a, to: b}\ntransitions: [&b {<<: *a, action: x}, {<<: [*b, {from: z}], to: c}]": "axb axc",
	} {
		var got []string
		for _, tr := range mustParse(t, "name: S\n"+text).Transitions {
			got = append(got, tr.From+tr.Action+tr.To)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s\ngot %s, want %s", text, got, want)
		}
		readsWhatItWrites(t, []byte("name: S\n"+text))
	}
}

// An unchanged document must not become a new version.
func TestDefaultsOfRulesAreNotInTheMessage(t *testing.T) {
	m := mustParse(t, rulesHead+"description: ''\ndata: {}\nrules: []\ntimeouts: {}\non_error: {rule: reject}").Proto()
	if m.ErrorPolicy.Rule != 0 || len(m.Description)+len(m.Data)+len(m.Rules)+len(m.Timeouts) > 0 {
		t.Error(m)
	}
}

func TestRulesRoundTrip(t *testing.T) {
	base, _ := load(t, "rules.yaml")
	rapid.Check(t, func(t *rapid.T) {
		s, name := *base, anyName().Draw(t, "name")
		s.Description = rapid.OneOf(anyName(), rapid.String()).Draw(t, "description")
		s.Data = map[string]typesv1.DataType{"period": 1, name: 2}
		s.Rules = append([]Rule{{Name: name, Actions: []string{"charge"}, Per: []string{name}, ForEvery: []string{"period"}, Require: "x" + s.Description}}, s.Rules...)
		s.Normalize()
		text, _ := s.YAML()
		if got, err := Parse("s", text); err != nil || !reflect.DeepEqual(*got, s) {
			t.Fatalf("%v\n%+v\n%s", err, got, text)
		}
		if got, err := FromRequest(s.Request()); err != nil || !reflect.DeepEqual(*got, s) {
			t.Fatalf("%v\n%+v\n%s", err, got, text)
		}
	})
}
