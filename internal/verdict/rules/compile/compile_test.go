package compile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const head = `name: s
transitions: [[open, pay, open], [open, refund, open], [open, mark-paid, done]]
data: {amount: number, who: text, due: time, ttl: duration, ok: bool}
`

func document(expression string) []byte {
	return fmt.Appendf(nil, "%srules:\n- name: r\n  action: pay\n  require: %q", head, expression)
}

func compiled(document []byte) (*typesv1.Specification, error) {
	s, err := Parse("s", document)
	if err != nil {
		return nil, err
	}
	return Specification(s.Proto())
}

// frozen has expressions with their programs, which are stored: see the comment of the package.
var frozen = map[string]string{
	`sum.refund.amount + data.amount <= meta["amount"]`:                    "sum,2,refund,amount data,2,amount + meta,2,amount <=",
	`count["mark-paid"] in [1, -2.50]`:                                     "count,2,mark-paid in,2,1,-2.50",
	`data.ok && true && !meta.ok && false || has(last.pay.who)`:            "data,5,ok const,5,true && meta,5,ok ! && const,5,false && last,1,pay,who has ||",
	`time - last.__initialisation__.time > -duration("1d")`:                "time,3 last_time,3,__initialisation__ - const,4,1d neg >",
	`timestamp("2026-03-14T09:00:00Z") != data.due`:                        "const,3,2026-03-14T09:00:00Z data,3,due !=",
	"'größe😀' < 'b' ||\n 99999999999999999999.000000000000000001 >= 1e-18": "const,1,größe😀 const,1,b < const,2,99999999999999999999.000000000000000001 const,2,1e-18 >= ||",
	`1 - (2 - -3) == -(.5) - 4`:                                            "const,2,1 const,2,2 const,2,-3 - - const,2,.5 neg const,2,4 - ==",
	`math.abs(last.amount * 2 - 1) < (has(last["who"]) ? abs(3) : 4)`:      "previous,2,amount const,2,2 * const,2,1 - abs previous,1,who has const,2,3 abs const,2,4 ?: <",
	`math.round(sum(pay, data.amount), 2) > floor(1)`:                      "sum,2,pay round,2,2 const,2,1 floor,2,0 >",
}

func TestProgramsAreFrozen(t *testing.T) {
	for expression, want := range frozen {
		m, err := compiled(document(expression))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, in := range m.Rules[0].Program {
			parts := slices.DeleteFunc([]string{in.Op, fmt.Sprint(int(in.Type)), in.Action, in.Field}, func(s string) bool { return s == "" || s == "0" })
			got = append(got, strings.Join(append(parts, in.Literals...), ","))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s\ngot  %s\nwant %s", expression, got, want)
		}
	}
}

var mistakes = map[string]string{
	`count.refnd == 0`:                                  `has the unknown action "refnd" (did you mean "refund"?)`,
	`count.mark-paid == 0`:                              `write ["mark-paid"] in place of .mark-paid`,
	`count.mark paid == 0`:                              `like count["mark paid"]`,
	`data.amuont > 0`:                                   `has the undeclared field "amuont" (did you mean "amount"?)`,
	`meta.colour == ""`:                                 "declare it under data",
	`amount > 0`:                                        "did you mean data.amount",
	`data.who == staff`:                                 "put a text in quotes",
	`data.amount > "5"`:                                 `applies > to data.amount, a number, and "5", a text (check the types under data, or remove the quotes)`,
	`data.who in ["a", 1]`:                              "put the value in quotes",
	`data.who in [meta.who]`:                            "needs a list of constants",
	`data.who in meta`:                                  "needs a list of constants",
	`time + 5 > data.due`:                               durationHint,
	`time + 5m > data.due`:                              durationHint,
	`data.ttl > duration("5")`:                          durationHint,
	`time > "2026-01-01"`:                               timeHint,
	`time + time > time`:                                "applies + to time, a time, and time, a time",
	`0 < data.amount < 5`:                               "a < b && b < c",
	`data.amount`:                                       "is a number, not a bool",
	`data.ok && data.amount`:                            "&& needs a bool",
	`-data.who == ""`:                                   "- needs a number",
	`sum.pay > 0`:                                       "write sum.ACTION.FIELD",
	`count(pay) > 0`:                                    "write count.ACTION",
	`sum.pay.who == ""`:                                 `sums "who", which is a text`,
	`last.__initialisation__.ok`:                        "use meta.ok",
	`has(count.pay)`:                                    "write has(data.FIELD)",
	`data.amount / 2 > 0`:                               "write a / 100 as a * 0.01",
	`data.ttl * data.ttl > data.ttl`:                    "multiply a number or a duration by a number",
	`data.amount == data.ok ? 1 : 2`:                    "applies == to data.amount",
	`data.amount > 0 ? 1 : data.ok`:                     "chooses between 1, a number, and data.ok, a bool",
	`(data.amount ? 1 : 2) > 0`:                         "? needs a bool",
	`math.round(data.amount, 19) > 0`:                   "digits from 0 to 18",
	`math.ceil(data.amount, data.amount) > 0`:           "or math.ceil(x, 2) for cents",
	`math.floor(data.ttl) > 0`:                          "math.floor needs a number",
	`sum(data.amount) > 0`:                              sumHint,
	`sum.amount > 0`:                                    "write sum.ACTION.FIELD",
	`sum(pya, data.amount) > 0`:                         `unknown action "pya"`,
	`sum(mark-paid, 1) > 0`:                             `like sum("add-line", data.price)`,
	`sum(pay, data.ok) > 0`:                             "sum needs a number",
	`sum(pay, amount * 2) > 0`:                          "did you mean data.amount",
	`sum(pay, data.amount - last.amount) > 0`:           "use only data, meta and time",
	"sum(pay, 1" + strings.Repeat(" + 1", 32) + ") > 0": "the limit is 64",
	`math.abs(data.who) == ""`:                          "math.abs needs a number",
	`data.amount.abs(1) > 0`:                            "write math.abs(a - b)",
	`last.amuont > 0`:                                   `has the undeclared field "amuont" (did you mean "amount"?)`,
	`last.pay > 0`:                                      "write last.ACTION.FIELD",
	`last.mark-paid.amount > 0`:                         `write ["mark-paid"] in place of .mark-paid`,
	`last.time < time`:                                  "write last.ACTION.time",
	`data.who.startsWith("a")`:                          `unknown function "startsWith"`,
	`data.who != null`:                                  "has() tests",
	`data.amount > 0x10`:                                "cannot use the number 0x10",
	`data.amount > 0.0000000000000000001`:               "18 after",
	`data.amount > 99999999999999999999`:                "with .0",
	`data.amount = 5`:                                   "compare with ==",
	`data.ok and meta.ok`:                               "write &&",
	`(data.amount >`:                                    "ends too early",
	strings.Repeat("-(", 1000) + "1" + strings.Repeat(")", 1000): "limit",
}

func TestErrors(t *testing.T) {
	for expression, want := range mistakes {
		_, err := Parse("s", document(expression))
		if got := fmt.Sprint(err); !strings.HasPrefix(got, `s:7:12: rules[0].require of "r" `) || !strings.Contains(got, want) {
			t.Errorf("%.80s\ngot  %s\nwant %s", expression, got, want)
		}
	}
	for rule, want := range map[string]string{
		"action: pay, expect: refund, within: data.due":       `s:4:56: rules[0].within of "r" is a time, not a duration`,
		"action: [pay, __initialisation__], require: data.ok": "use meta.ok",
	} {
		if _, err := Parse("s", []byte(head+"rules: [{name: r, "+rule+"}]")); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\ngot  %v\nwant %s", rule, err, want)
		}
	}
}

func TestLimitOfNodes(t *testing.T) {
	chain, list := strings.Repeat(" || data.ok", spec.MaxExpressionNodes/2-1), "data.amount in ["+strings.Repeat("1, ", spec.MaxExpressionNodes-2)
	for fits, larger := range map[string]string{"!data.ok" + chain: "!has(data.ok)" + chain, list + "]": list + "1]"} {
		m, err := compiled(document(fits))
		if err != nil {
			t.Fatal(err)
		}
		m.Rules[0].Require = larger // the program that comes with it does not count
		_, err = Specification(m)
		if e, ok := errors.AsType[*spec.FieldError](err); !ok || e.Kind != spec.Limit {
			t.Errorf("%s: %v", larger, err)
		}
	}
}

func TestLint(t *testing.T) {
	const base = "name: s\nmodel: learned\ntransitions: [[new, pay, paid], [paid, remind, paid], [paid, ship, sent], [paid, cancel, gone]]\n"
	rule := func(fields string) string { return base + "rules: [{name: r, " + fields + "}]\n" }
	for text, want := range map[string]string{
		rule("action: ship, require: time > last.pay.time"):                                    "",
		rule("action: ship, require: time > last.remind.time"):                                 "LAST_WITHOUT_STEP",
		rule("action: remind, require: time > last.remind.time"):                               "LAST_WITHOUT_STEP",
		rule("action: ship, require: count.remind == 0 || time > last.remind.time"):            "",
		rule("action: ship, require: has(last.remind.time)"):                                   "",
		rule("action: pay, require: sum.pay.n <= 9") + "data: {n: number}":                     "SUM_WITHOUT_OWN_STEP",
		rule("action: pay, require: sum.pay.n + data.n <= 9") + "data: {n: number}":            "",
		rule("action: remind, require: count.remind <= 1"):                                     "COUNT_ALLOWS_TWO",
		rule("action: ship, require: count.remind <= 1"):                                       "",
		rule("action: ship, require: 1 < 2"):                                                   "CONSTANT_RULE",
		rule("action: ship, per: k, require: data.k") + "data: {k: bool}":                      "PER_WITHOUT_TOTALS",
		rule("action: __initialisation__, expect: [ship, cancel], within: 1d"):                 "",
		rule("action: pay, expect: ship, within: 1d"):                                          "DEADLINE_STAYS_OPEN",
		rule("action: ship, expect: pay, within: 1d"):                                          "DEADLINE_NEVER_MET",
		rule("action: [pay, remind], expect: [remind, ship, cancel], within: 1d"):              "",
		rule("action: [pay, remind], expect: remind, within: 1d"):                              "DEADLINE_ENDLESS",
		rule("action: [pay, ship], expect: [ship, cancel], within: 1d"):                        "DEADLINE_ENDLESS",
		rule("action: [pay, ship], when: state != 'sent', expect: [ship, cancel], within: 1d"): "",
		rule("action: remind, when: count.remind < 3, expect: remind, within: 1d"):             "DEADLINE_STAYS_OPEN",
		rule("action: pay, when: time > last.remind.time, expect: [ship, cancel], within: 1d"): "LAST_WITHOUT_STEPRULE_NEVER_CHECKED",
		rule("action: [pay, ship], when: state == 'sent', require: time > last.pay.time"):      "",
		rule("action: [pay, ship], when: state == 'paid', require: time > last.pay.time"):      "LAST_WITHOUT_STEPRULE_NEVER_CHECKED",
		rule("action: ship, when: count.remind > 0, require: time > last.remind.time"):         "",
		rule("action: ship, when: state == 'paid', require: count.pay == 1"):                   "WHEN_NEVER_TRUE",
		rule("action: ship, when: 1 > 2, expect: pay, within: 1d"):                             "WHEN_NEVER_TRUE",
		rule("action: ship, when: state == 'snet', require: count.pay == 1"):                   "UNKNOWN_STATE",
		rule("action: ship, require: '\"snet\" != state'"):                                     "UNKNOWN_STATE",
		rule("action: ship, require: 'state in [\"sent\", \"lost\"]'"):                         "UNKNOWN_STATE",
		rule("action: ship, require: state == 'sent'"):                                         "",
		rule("action: ship, when: data.k, require: count.pay == 1") + "data: {k: bool}":        "",
		base + "data: {k: text}":                              "UNUSED_FIELD",
		base + "timeouts: {piad: 1m}":                         "UNKNOWN_STATE",
		base + "timeouts: {paid: 1m, sent: 1m, gone: none}":   "TIMEOUT_IN_FINAL_STATE",
		"name: s\ntransitions: [['*', reset, a], [a, go, b]]": "STAR_IS_A_STATE",
		"name: s\ntransitions: [[a, go, '*'], ['*', go, b]]":  "",
	} {
		s, err := Parse("s", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range Lint(s) {
			got += f.Code
		}
		if got != want {
			t.Errorf("%s\ngot %v, want %s", text, Lint(s), want)
		}
	}
}

func TestTheRemedyForAnEndlessDeadlineWorks(t *testing.T) {
	const text = `name: lease
transitions: [[new, sign, running], [running, bill, running], [running, quit, over], [over, bill, over]]
rules:
  - name: monthly
    action: [sign, bill]
    expect: [bill, quit]
    within: 32d
`
	lint := func(text string) []spec.Finding {
		s, err := Parse("s", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return slices.DeleteFunc(Lint(s), func(f spec.Finding) bool { return f.Severity != spec.Warning })
	}
	found := lint(text)
	if len(found) != 1 || found[0].Code != "DEADLINE_ENDLESS" || found[0].Hint != `add when: state != "over"` {
		t.Fatal(found)
	}
	if found = lint(text + "    " + strings.TrimPrefix(found[0].Hint, "add ")); len(found) > 0 {
		t.Error(found)
	}
}

// FuzzExpression checks that an expression is refused with its line, or gives a program that the evaluator runs.
func FuzzExpression(f *testing.F) {
	for _, seeds := range []map[string]string{frozen, mistakes} {
		for expression := range seeds {
			f.Add(expression)
		}
	}
	f.Fuzz(func(t *testing.T, expression string) {
		m, err := compiled(document(expression))
		if e, ok := errors.AsType[*spec.ParseError](err); ok && e.Line > 0 {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		set := rules.New(m)
		res := set.Check(nil, &rules.Step{Seq: 2, Action: "pay", Data: rules.DataOf(map[string]string{"amount": "1", "ok": "true"})})
		if int(res.Passed)+len(res.Findings) != 1 {
			t.Fatalf("%+v", res)
		}
		for _, found := range res.Findings {
			if found = set.Explain(found, "i"); found.Kind == rules.Unchecked && found.Reason == 0 {
				t.Fatal(found.Explanation)
			}
		}
	})
}
