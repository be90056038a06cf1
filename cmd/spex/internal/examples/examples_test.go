package examples

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const lockerSpec = `name: locker
model: specification
transitions:
  - [free, rent, taken]
  - [taken, [top_up, mark paid], taken]
  - [taken, leave, left]
  - [taken, inspect, taken]
  - [taken, inspect, left]
data: {credit: number, coins: number, limit: number, note: text}
timeouts: {free: 1d}
rules:
  - {name: adds-up, action: top_up, require: data.credit == last.credit + data.coins}
  - {name: within limit, action: rent, require: '!has(meta.limit) || data.credit <= meta.limit'}
  - {name: plain, action: mark paid, require: 'data.note != "a | b # c"'}
  - {name: ends, action: rent, expect: leave, within: 2d}
`

func locker(t testing.TB) *spec.Specification {
	s, err := compile.Parse("locker.yaml", []byte(lockerSpec))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// played has runs, in which ; ends a line, with the problem and the findings of each run.
var played = map[string]string{
	"correct; rent credit=5; top_up coins=2 credit=7; leave":                            "",
	"faulty: adds-up; rent credit=5; top_up coins=2 credit=8; leave":                    "3 rule_broken adds-up",
	"faulty; rent credit=5; top_up coins=2 credit=7; leave":                             "Spex finds nothing wrong",
	"correct; rent credit=5; top_up coins=2 credit=8; leave":                            "Spex finds a deviation, 3 rule_broken adds-up",
	"faulty: ends; rent credit=5; top_up coins=2 credit=8; leave":                       `it does not break "ends", 3 rule_broken adds-up`,
	"faulty: adds-up, ends; rent credit=5; top_up coins=2 credit=8":                     "2 rule_overdue ends, 3 rule_broken adds-up",
	"correct; rent credit=5; top_up credit=7; leave":                                    "a rule was not checked, 3 rule_unchecked adds-up",
	"faulty; rent credit=5; top_up credit=7; leave; leave":                              "a rule was not checked, 3 rule_unchecked adds-up, 5 forbidden",
	`faulty: "within limit"; init limit=4; rent credit=5; leave`:                        "3 rule_broken within limit",
	`faulty: plain; rent; "mark paid" note="a | b # c" # no column; leave`:              "3 rule_broken plain",
	`faulty; rent; "teleport"; leave`:                                                   "3 forbidden",
	"faulty; rent -> left; +0s":                                                         "2 forbidden",
	"correct; rent; inspect":                                                            "Spex refuses a step, 3 not_checked",
	"correct; init; 2020-01-01T00:00:00Z rent; +1d leave":                               "",
	"correct; init; 2031-01-01T00:00:00Z rent; +1d leave":                               "",
	"correct; init lmiit=4; rent credit=5; leave":                                       `line 2 has the undeclared field "lmiit": did you mean "limit"? Otherwise put the name in quotes`,
	`correct; init "lmiit"=4; rent credit=5; leave`:                                     "",
	"correct; rent credit=5 limits=1; leave":                                            "",
	"faulty: adds-up; rent credit=1; -> taken credit=5; top_up coins=2 credit=3; leave": "4 rule_broken adds-up",
	"correct; rent; 08:00 leave":                                                        "",
	`faulty; rent "cerdit"=1 colour=red -> "stuck"; +0s`:                                "2 forbidden",
	"correct; rent; +2d leave":                                                          "",
	"faulty: ends; rent; +47h top_up credit=1 coins=0; +61m leave":                      "a rule was not checked, 2 rule_overdue ends, 3 rule_unchecked adds-up",
	"faulty: ends; 08:00 rent; 2026-03-16T09:00:01+01:00 leave":                         "2 rule_overdue ends",
	"correct; rent":       "it ends while a deadline is open: add the steps that follow, or end it with the line +0s, 2 rule_overdue ends",
	"correct; rent; +2d":  "",
	"correct; rent; +49h": "Spex finds a deviation, 2 rule_overdue ends",
	"faulty; init; +25h":  "2 timeout",
	"faulty; rent":        "only at the end, 2 rule_overdue ends",
	"correct; rent credit=1; -> taken credit=5; top_up coins=2 credit=7; leave":                             "",
	"faulty; rent credit=1; -> taken; leave; -> taken; +0s":                                                 "5 forbidden",
	"faulty; __missed__ -> left":                                                                            "2 forbidden",
	"correct; ... -> taken; top_up coins=1 credit=3; leave -> left":                                         "a rule was not checked, 3 rule_unchecked adds-up",
	"correct | faulty: adds-up; rent credit=1 | rent credit=1; leave |; | top_up coins=1 credit=1; | leave": " / 4 rule_broken adds-up",
}

func TestPlay(t *testing.T) {
	s := locker(t)
	player, err := NewPlayer(s)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range played {
		runs, err := Parse("f", 1, strings.ReplaceAll(text, ";", "\r\n"), s)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		}
		var results []string
		for _, r := range runs {
			results = append(results, describe(player.Play(r)))
		}
		if got := strings.Join(results, " / "); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", text, got, want)
		}
	}
}

func describe(res Result) string {
	var parts []string
	if res.Problem != "" {
		parts = append(parts, res.Problem)
	}
	if res.Note != "" {
		parts = append(parts, "only at the end")
	}
	for _, f := range res.Findings {
		parts = append(parts, strings.TrimSpace(fmt.Sprint(f.Line, " ", f.Kind, " ", f.Rule)))
	}
	return strings.Join(parts, ", ")
}

var malformed = map[string]string{
	"rent":                                      `f:1: "rent" is no heading`,
	"correct; rent;; leave":                     `f:4: "leave" is no heading`,
	"correct | wrong; rent | rent":              "f:1: \"correct | wrong\" is no heading",
	"correct: ends; rent":                       "is no heading",
	"faulty: add-up; rent":                      `f:1: the specification has no rule "add-up" (did you mean "adds-up"?)`,
	"faulty: ends adds-up; rent":                "put commas between them",
	"faulty: ends,; rent":                       "put commas between them",
	"# a comment; correct;; faulty; rent":       `f:2: the run "correct" has no step`,
	"correct | faulty; rent":                    `f:1: the run "faulty" has no step`,
	"faulty; rent;faulty: ends; rent":           "f:3: a heading stands among the steps",
	"faulty; rent; laeve":                       `f:3: the specification has no action "laeve" (did you mean "leave"?`,
	"faulty; mark paid":                         `has no action "mark"`,
	"correct; rent note=a|b":                    "f:2: the line has 2 columns, and its heading 1",
	"correct | faulty;rent | rent;         a=1": "f:3: the line stands below a later run",
	`correct; rent note="a`:                     "f:2: a text in quotes does not end",
	`correct; rent note="a"b"`:                  "goes on after its quotes",
	"correct; rent note=a b":                    `"b" is neither a field nor a state`,
	"correct; rent credit=1 credit=2":           `"credit" is given twice`,
	"correct; credit=1":                         "names neither an action nor a state",
	"correct; rent ->":                          "-> needs one state",
	"correct; rent -> taken -> left":            "-> needs one state",
	"correct; ...":                              "names neither an action nor a state",
	"correct; rent; init":                       "f:3: the instance has begun already",
	"correct; 25:00 rent":                       `"25:00" is no time`,
	"correct; +2 rent":                          `"+2" is no time`,
	"correct; 2026-03-14 09:00 rent":            `"2026-03-14" is no time`,
	"correct; 9999-01-01T00:00:00Z rent":        "out of range",
	"correct; 09:00 rent; 08:00 leave":          "f:3: 08:00 is before the line above, at 2026-03-14T09:00:00Z",
	"faulty; rent -> takn":                      `the specification has no state "takn" (did you mean "taken"?`,
	"correct; 2026-01-01T00:00:00Z rent; 2025-01-02T00:00:00Z leave": "is before the line above",
	"correct; rent note='a'":                                       "use straight double quotes",
	"correct; rent note=a, credit=1":                               "only spaces between fields",
	"correct; +1h rent; 2020-01-01T00:00:00Z leave":                "is before the line above",
	"correct; +1h":                                                 "ends before it has a step",
	"correct; rent; +1h; leave":                                    "f:4: a step follows the time at which its run ends",
	"correct; rent note=\xff":                                      "f:2: the line is not valid UTF-8",
	"correct; rent note=" + strings.Repeat("x", spec.MaxDataBytes): "the limit is 1024",
}

func TestMalformedExamples(t *testing.T) {
	s := locker(t)
	for text, want := range malformed {
		if _, err := Parse("f", 1, strings.ReplaceAll(text, ";", "\n"), s); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80s\ngot  %v\nwant %s", text, err, want)
		}
	}
}

func TestSections(t *testing.T) {
	page := "```trace\na\n```\ntext\n```yaml\nunused\n```\n~~~yaml\nb\n~~~\n````md\n```trace\nquoted\n```\n````\n  ```trace\nc\n```\n```trace\nd\n```"
	got, err := Sections("p", page)
	if want := "[{{0 } [{2 a\n}]} {{9 b\n} [{17 c\n} {20 d\n}]}]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := Sections("p", "\n```trace\ncorrect\n"); !strings.HasPrefix(fmt.Sprint(err), "p:2: the block of code does not end") {
		t.Error(err)
	}
}

func TestWrittenStepsAreReadBack(t *testing.T) {
	s := locker(t)
	special := rapid.SampledFrom([]string{"init", "correct", "faulty:", "...", "->", "+1d", "09:00", "a=b", "a b", "|", "#", `"`, "\\", "rent", "mark paid", "cerdit", "a,", "'a"})
	name := rapid.OneOf(special, rapid.StringMatching(`[^\pC]{1,6}`))
	rapid.Check(t, func(t *rapid.T) {
		at := time.Unix(1_700_000_000, rapid.Int64Range(0, 1e12).Draw(t, "time")).UTC()
		fields := rapid.MapOfN(name, rapid.OneOf(special, rapid.StringN(0, 8, 32)), 0, 3)
		in := &spexv1.Instance{Id: name.Draw(t, "id"), Meta: fields.Draw(t, "meta")}
		first := &spexv1.Step{Seq: 1, Action: spec.Initialisation, State: "free", Time: timestamppb.New(time.Unix(1_700_000_500, 0))}
		second := &spexv1.Step{Seq: 2, Action: name.Draw(t, "action"), State: name.Draw(t, "state"), Data: fields.Draw(t, "data"), EventTime: timestamppb.New(at)}
		text := Write(in, []*spexv1.Step{first, second}, s)
		runs, err := Parse("f", 1, text, s)
		if err != nil {
			t.Fatalf("%s%v", text, err)
		}
		got := fmt.Sprintf("%q", []any{runs[0].steps[0].fields, runs[0].steps[1].at, runs[0].steps[1].action, runs[0].steps[1].state, runs[0].steps[1].fields})
		if want := fmt.Sprintf("%q", []any{in.Meta, at, second.Action, second.State, second.Data}); got != want {
			t.Fatalf("%sgot  %s\nwant %s", text, got, want)
		}
	})
}

// FuzzParse checks that a text is refused with its line, or has runs that can be played.
func FuzzParse(f *testing.F) {
	for _, seeds := range []map[string]string{played, malformed} {
		for text := range seeds {
			f.Add(strings.ReplaceAll(text, ";", "\n"))
		}
	}
	s, placed := locker(f), regexp.MustCompile(`^f:[1-9]\d*: `)
	player, err := NewPlayer(s)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, pageErr := Sections("f", text)
		runs, err := Parse("f", 1, text, s)
		for _, err := range []error{pageErr, err} {
			if err != nil && !placed.MatchString(err.Error()) {
				t.Fatal(err)
			}
		}
		for _, r := range runs {
			for _, found := range player.Play(r).Findings {
				if found.Line <= r.Line || found.Explanation == "" {
					t.Fatalf("%+v", found)
				}
			}
		}
	})
}
