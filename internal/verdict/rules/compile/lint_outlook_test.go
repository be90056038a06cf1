package compile

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
)

const ticketSpec = `name: s
transitions:
  - [new, open, open]
  - [open, [note, ask, answer], open]
  - [open, solve, solved]
  - [solved, __internal__, archived]
  - [open, drop, dropped]
  - [limbo, rescue, open]
data: {n: number, k: text, ok: bool}
rules: [{name: r, %s}]
`

// codesOfRule returns the codes of what lint says about the one rule of ticketSpec.
func codesOfRule(t interface{ Fatal(...any) }, rule string) (*spec.Specification, string) {
	s, err := Parse("s", fmt.Appendf(nil, ticketSpec, rule))
	if err != nil {
		t.Fatal(err)
	}
	var codes []string
	for _, f := range Lint(s) {
		if strings.Contains(f.Message, `rule "r"`) {
			codes = append(codes, f.Code)
		}
	}
	return s, strings.Join(codes, " ")
}

func TestLintFindsRulesThatCannotWork(t *testing.T) {
	const never, unchecked, constant = "RULE_NEVER_HOLDS", "RULE_NEVER_CHECKED", "CONSTANT_RULE"
	for rule, want := range map[string]string{
		`action: drop, require: state == "open"`:                                 never,
		`action: drop, require: state == "dropped"`:                              "",
		`action: [note, drop], require: 'state == "open" && data.n > 0'`:         never,
		`action: [note, drop], when: state == "open", require: data.n > 0`:       "",
		`action: solve, require: state == "archived"`:                            "",
		`action: drop, require: count.open == 0`:                                 never,
		`action: drop, require: count.open == 2`:                                 never,
		`action: drop, require: count.note == 2`:                                 "",
		`action: drop, per: k, require: count.open + data.n == 0`:                "",
		`action: drop, for_every: k, require: count.open == 0`:                   "",
		`action: note, require: count.drop > 0`:                                  never,
		`action: note, require: sum.drop.n > 0`:                                  never + " TOTAL_OF_LATER_STEP",
		`action: note, require: data.n <= sum.drop.n`:                            "TOTAL_OF_LATER_STEP",
		`action: note, require: has(last.drop.n)`:                                never,
		`action: note, require: count.note == 1`:                                 never,
		`action: note, require: count.note < 2`:                                  "",
		`action: note, when: count.note > 0, require: count.note == 1`:           "",
		`action: note, require: count.ask > 1 && count.ask < 2`:                  never,
		`action: note, require: data.n > 1 && data.n < 2`:                        "",
		`action: note, require: data.n > 5 && 3 > data.n`:                        never,
		`action: note, require: data.n >= 5 && data.n <= 5`:                      "",
		`action: note, require: 'data.k == "a" && data.k in ["b", "c"]'`:         never,
		`action: note, require: data.n < meta.n && meta.n <= data.n`:             never,
		`action: note, require: math.abs(data.n) < 0`:                            never,
		`action: note, require: 'sum(drop, data.n * 2) > 0'`:                     never + " TOTAL_OF_LATER_STEP",
		`action: note, require: 'sum(note, data.n * 2) < 9'`:                     "SUM_WITHOUT_OWN_STEP",
		`action: drop, require: 'sum(note, data.n * 2) < sum(note, data.n * 3)'`: "",
		`action: drop, when: sum.note.n > 0, require: last.note.n > 1`:           "",
		`action: note, require: data.ok && !data.ok`:                             never,
		`action: note, require: data.k != data.k`:                                never,
		`action: note, require: 'data.ok ? count.drop > 0 : state == "new"'`:     never,
		`action: note, when: data.n > 9, require: data.n < 9`:                    never,
		`action: note, when: data.n > 9, require: 'false'`:                       "",
		`action: open, expect: [solve, drop], within: duration("-1h")`:           never,
		`action: note, require: 'count.open > 0 && time > last.drop.time'`:       "LAST_WITHOUT_STEP " + unchecked,
		`action: note, require: 'count.drop == 0 && time > last.drop.time'`:      unchecked,
		`action: open, require: data.n > last.n`:                                 "LAST_WITHOUT_STEP " + unchecked,
		`action: [open, note], require: '!has(last.n) || data.n > last.n'`:       "",
		`action: note, require: data.n > last.n`:                                 "",
		`action: note, when: count.open == 0, require: data.ok`:                  unchecked,
		`action: rescue, require: data.ok`:                                       unchecked,
		`action: open, expect: [solve, drop], within: time - last.solve.time`:    unchecked,
		`action: note, require: 'data.k != "a" || data.k != "b"'`:                constant,
		`action: note, require: count.ask >= 0`:                                  constant,
		`action: open, require: count.open == 0`:                                 "",
		`action: solve, per: k, require: count.answer >= count.ask`:              "PER_AT_ONE_STEP",
		`action: note, per: k, require: count.answer >= count.ask`:               "",
		`action: solve, for_every: k, require: count.answer >= count.ask`:        "",
		`action: answer, for_every: k, require: count.answer <= count.ask`:       "EVERY_WITHOUT_OWN_STEP",
		`action: solve, for_every: k, require: data.ok`:                          "PER_WITHOUT_TOTALS",
	} {
		if _, got := codesOfRule(t, rule); got != want {
			t.Errorf("%s\ngot %q, want %q", rule, got, want)
		}
	}
}

// Lint must not warn of a sound rule. So no allowed run may have a result that a warning has ruled out.
func TestLintRulesOutOnlyWhatCannotHappen(t *testing.T) {
	long.InGate(t)
	operand := rapid.SampledFrom([]string{"data.n", "last.n", "count.open", "count.note", "count.drop", "sum.note.n", "last.note.n", "last.drop.n", "data.n + 1", "0", "1", "1.5", "2"})
	condition := rapid.OneOf(
		rapid.SampledFrom([]string{`state == "open"`, "has(last.n)", "!has(last.note.n)", "data.n in [1, 2]"}),
		rapid.Custom(func(t *rapid.T) string {
			return operand.Draw(t, "a") + rapid.SampledFrom([]string{" < ", " <= ", " == ", " != "}).Draw(t, "op") + operand.Draw(t, "b")
		}))
	shapes := rapid.SampledFrom([]string{"%s && %s && %s", "(%s || %s) && %s", "%s ? %s : %s", "%s || %s || %s"})
	warned := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			action := rapid.SampledFrom([]string{"open", "note", "drop"}).Draw(t, "action")
			require := fmt.Sprintf(shapes.Draw(t, "shape"), condition.Draw(t, "c"), condition.Draw(t, "c"), condition.Draw(t, "c"))
			s, codes := codesOfRule(t, fmt.Sprintf("action: %s, require: '%s'", action, require))
			firstPasses, checked, broken := resultsOfAllRuns(t, s, action)
			for code, happens := range map[string]bool{"RULE_NEVER_HOLDS": firstPasses, "RULE_NEVER_CHECKED": checked} {
				if strings.Contains(codes, code) {
					warned[code]++
					if happens {
						t.Fatalf("%s at %s: %s", require, action, codes)
					}
				}
			}
			if broken && strings.Contains(codes, "CONSTANT_RULE") && strings.ContainsAny(require, "a") {
				t.Fatalf("%s at %s can be broken", require, action)
			}
		}
	})
	if len(warned) != 2 {
		t.Errorf("not both warnings came up: %v", warned)
	}
}

// resultsOfAllRuns plays open, up to two notes and drop, with all combinations of a few values.
func resultsOfAllRuns(t *rapid.T, s *spec.Specification, action string) (firstPasses, checked, broken bool) {
	def, err := Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	set, values := rules.New(def), []string{"0", "1", "1.5"}
	for _, run := range [][]string{{"open", "drop"}, {"open", "note", "drop"}, {"open", "note", "note", "drop"}} {
		for combination := range 81 {
			var res rules.Result
			isFirst := true
			for i, taken := range run {
				st := rules.Step{Seq: uint64(i + 2), Action: taken, To: "open", Data: rules.DataOf(map[string]string{"n": values[combination%3]})}
				if taken == "drop" {
					st.To = "dropped"
				}
				res, combination = set.Check(res.State, &st), combination/3
				if taken != action {
					continue
				}
				isBroken := len(res.Findings) > 0 && res.Findings[0].Kind == rules.Broken
				firstPasses = firstPasses || isFirst && res.Passed != 0
				checked, broken, isFirst = checked || isBroken || res.Passed != 0, broken || isBroken, false
			}
		}
	}
	return firstPasses, checked, broken
}
