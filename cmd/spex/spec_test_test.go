package main

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// Each recipe of the manual passes, has no warning, and quotes what Spex says about its faulty run.
func TestRecipes(t *testing.T) {
	for _, page := range []string{"rules.md", "recipes.md"} {
		t.Run(page, func(t *testing.T) { checkRecipes(t, "../../docs/"+page) })
	}
}

func checkRecipes(t *testing.T, file string) {
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	sh := newShell(nil)
	sh.mustRun(t, cli.ExitOK, "spec", "test", file, "-o", "json")
	var tested []struct {
		Spec string
		Runs []struct {
			Findings []struct{ Explanation string }
		}
	}
	if err := json.Unmarshal(sh.stdout.Bytes(), &tested); err != nil || sh.stderr.String() != "" {
		t.Fatal(err, sh.stderr.String())
	}
	quotes := quotesOfRecipes(string(page))
	if len(quotes) != len(tested) || len(quotes) != strings.Count(string(page), "```trace") {
		t.Fatalf("%d quotes for %d recipes", len(quotes), len(tested))
	}
	for i, recipe := range tested {
		want := quotes[i]
		if found := recipe.Runs[1].Findings; len(found) != 1 || found[0].Explanation != want {
			t.Errorf("%s\ngot  %v\nwant %s", recipe.Spec, found, want)
		}
	}
}

// quotesOfRecipes returns what a page quotes below each of its blocks of runs.
func quotesOfRecipes(page string) (quotes []string) {
	for _, m := range regexp.MustCompile("(?s)```trace\n.*?```\n\n> (.*?)(?:\n\n|\n$)").FindAllStringSubmatch(page, -1) {
		quotes = append(quotes, strings.ReplaceAll(m[1], "\n> ", " "))
	}
	return quotes
}

func TestRulesPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/rules.md")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir("../..")
	for _, file := range []string{"docs/examples/gift-card.yaml", "docs/examples/gift-card.trace"} {
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(page), string(text)) {
			t.Errorf("%s is not what the page shows: %v", file, err)
		}
	}
	got := newShell(nil).mustRun(t, cli.ExitOK, "spec", "test", "docs/examples/gift-card.yaml")
	if !strings.Contains(string(page), "$ spex spec test docs/examples/gift-card.yaml\n"+got+"```") {
		t.Errorf("the page lacks:\n%s", got)
	}
}

const stockSpec = `name: stock
model: specification
transitions:
  - [new, count, open]
  - [open, [pick, shelve], open]
  - [open, audit, closed]
data: {item: text, quantity: number, left: number}
timeouts: {new: 1h}
rules:
  - {name: picked, action: pick, per: [item], require: data.left == last.left - data.quantity}
  - {name: empty, action: audit, for_every: [item], require: last.left == 0}
`

const stockRuns = `# One wrong pick
correct                          | faulty: picked
count item=a left=5              | count item=a left=5
pick item=a quantity=5 left=0    | pick item=a quantity=2 left=5
audit                            | pick item=a quantity=5 left=0
`

func TestSpecTest(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.write("stock.yaml", stockSpec)
	s.says("spec test stock.yaml", cli.ExitFailed, "stock.trace: there is no such file")
	s.write("stock.trace", "# nothing yet\n")
	s.says("spec test stock.yaml", cli.ExitFailed, "stock.trace:1: there is no run")
	s.write("stock.trace", "\ufeff"+strings.ReplaceAll(stockRuns, "\n", "\r\n"))
	s.says("spec test stock.yaml", 0, "ok stock.trace:2:2: faulty: picked (One wrong pick) line 4: Step 3", "!line 5", "2 runs passed. No example breaks: empty.")
	s.says("spec test stock.yaml --strict", cli.ExitNo, "no example breaks 1 rule")
	s.says("spec test stock.trace", cli.ExitUsage, "needs its specification")

	s.write("more.txt", "faulty: empty\ncount item=a left=1\nshelve item=b left=2\naudit\n\ncorrect\ncount item=a left=1\npick item=a left=1\n")
	s.says("spec test more.txt stock.yaml --junit out/spex.xml", cli.ExitNo, "!stock.trace", `breaks rule "empty" for item "a" and item "b", which requires last.left == 0: for item "a", 1 == 0 is false.`,
		`FAIL more.txt:6:1: correct: a rule was not checked line 8: Rule "picked" was not checked`, "1 run passed, 1 failed. No example breaks: picked.", "1 of 2 runs failed")
	report, err := os.ReadFile("out/spex.xml")
	for _, want := range []string{`tests="3" failures="1" skipped="1"`, `<testcase classname="spex.stock" name="more.txt:6:1: correct">`, `<failure message="a rule was not checked&#xA;line 8: `} {
		if !strings.Contains(string(report), want) {
			t.Errorf("want %s in %s, %v", want, report, err)
		}
	}

	s.write("bad.trace", "correct\ncount\npikc\n")
	s.says("spec test stock.yaml stock.trace bad.trace", cli.ExitFailed, `bad.trace:3: the specification has no action "pikc"`, "!ok")
	s.says("spec test stock.yaml bad.trace --junit out/spex.xml", cli.ExitFailed)
	if report, err := os.ReadFile("out/spex.xml"); !strings.Contains(string(report), `<failure message="bad.trace:3: `) {
		t.Errorf("the report of the run before stands: %s, %v", report, err)
	}
	s.says("spec test --junit other.yaml stock.yaml", cli.ExitUsage, "--junit would overwrite")

	s.write("learns.yaml", "name: learns\nmodel: learned\ntransitions: [[a, go, b]]\n")
	s.write("learns.trace", "correct | faulty\ngo | go\n| go\n")
	s.says("spec test learns.trace learns.yaml stock.trace stock.yaml", 0, "ok learns.trace:1:2: faulty line 3:", "ok stock.trace:2:1: correct")

	s.write("page.md", "# Stock\n\n```trace\n"+stockRuns+"```\n")
	s.says("spec test page.md", cli.ExitFailed, "page.md:4: no specification stands above")
	s.says("spec test stock.yaml page.md", 0, "ok page.md:5:1: correct", "!stock.trace")
	s.write("page.md", "# Stock\n\n```yaml\n"+strings.Replace(stockSpec, "last.left ==", "last.lft ==", 1)+"```\n\n```trace\n"+stockRuns+"```\n")
	s.says("spec test page.md", cli.ExitFailed, "page.md:14:", `undeclared field "lft"`)
}

func TestAnIncidentBecomesATest(t *testing.T) {
	s := presentSession(t)
	s.write("stock.yaml", stockSpec)
	s.says("spec apply stock.yaml", 0)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	began := serverEpoch.Add(-time.Minute)
	for _, id := range []string{"wrong", "waiting"} {
		if _, err := c.Init(t.Context(), "stock", id, client.WithEventTime(began), client.WithMeta(map[string]string{"site": "New York"})); err != nil {
			t.Fatal(err)
		}
	}
	report := func(action string, second time.Duration, quantity, left string) {
		data := map[string]string{"item": "a|b", "quantity": quantity, "left": left}
		_, err := c.Transition(t.Context(), "wrong", action, "", client.WithEventTime(began.Add(second*time.Second)), client.WithData(data))
		if _, deviates := errors.AsType[*client.DeviationError](err); err != nil && !deviates {
			t.Fatal(err)
		}
	}
	report("count", 10, "0", "9")
	report("pick", 30, "1", "7")
	report("pick", 20, "1", "8")
	report("pick", 40, "1", "7")
	report("steal", 50, "1", "6")

	var examples string
	keep := func(id string, texts ...string) {
		s.says("instance get --example "+id, 0, texts...)
		examples += s.sh.stdout.String()
	}
	keep("wrong", "# Instance wrong faulty: picked", `init site="New York" -> new`, `pick item="a|b" left=8 quantity=1 -> open`, `"steal"`, "!warning")
	keep("waiting", "correct", "-> new +0s", "!warning")
	s.write("stock.trace", examples)
	s.says("spec test stock.yaml", 0, `line 8: Step 5 "pick" of "stock-1" breaks rule "picked"`, "!line 7", `line 9: Action "steal"`, "2 runs passed")

	s.says("instance adopt stock old open", 0)
	s.says("instance transition old pick --data item=a --data quantity=1 --data left=3", 0)
	s.says("instance get old --example", 0, "... -> open", "warning: the example fails as it stands: a rule was not checked")
	s.says("instance get old --example -o json", 0, `"problem": "a rule was not checked"`)

	s.says("instance transition wrong audit -o json", cli.ExitNo, `"failed_keys": [ [ "a|b" ] ]`)
}

func TestDiffNamesWhatItLeavesOut(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.write("a.yaml", stockSpec)
	s.write("b.yaml", strings.NewReplacer("new: 1h", "new: 2h", "for_every", "per").Replace(stockSpec))
	s.says("diff a.yaml a.yaml", 0, "are equivalent (branching)", "!rule", "!Not compared")
	s.says("diff a.yaml b.yaml", 0, "are equivalent (branching) in their transitions, but their rules, timeouts or settings differ", "Not compared: - only in a.yaml, + only in b.yaml",
		`- rule "empty": audit, for every item, requires last.left == 0 + rule "empty": audit, per item,`, `- timeout in "new": 1h + timeout in "new": 2h`, "!picked")
	s.says("diff a.yaml b.yaml -o json", 0, `"holds": true`, `"not_compared": [ "- rule`)
	s.write("loop.yaml", "name: s\ntransition_timeout: 1d\ntransitions: [[a, go, b], [a, wait, a]]\n")
	s.write("stay.yaml", "name: s\ntransition_timeout: 1d\ntransitions: [[a, go, b], {action: wait, in: [a]}]\n")
	s.says("diff loop.yaml stay.yaml", 0, `+ action "wait": keeps the state in a`)
	s.write("c.yaml", "name: stock\nmodel: learned\ntransitions: [[new, count, open]]\n")
	s.says("diff a.yaml c.yaml --explain none", cli.ExitNo, "are not equivalent", `- rule "picked"`, "- model: specification + model: learned")
}

// A history of states has rows that repeat the state. They are no steps, but they change who is in charge.
func TestARowThatIsNoStepGivesAPreviousValue(t *testing.T) {
	s := presentSession(t)
	s.write("case.yaml", `name: case
model: specification
transitions: [[open, review, in_review], [in_review, approve, approved]]
data: {assignee: text, user: text}
rules: [{name: by-assignee, action: approve, require: data.user == last.assignee}]
`)
	s.write("log.csv", `case,status,assignee,user
right,open,,
right,in_review,a,
right,in_review,b,
right,approved,,b
wrong,open,a,
wrong,in_review,,
wrong,in_review,b,
wrong,approved,,a
`)
	s.says("spec apply case.yaml", 0)
	for _, command := range []string{"log check log.csv case.yaml", "replay log.csv --spec case", "replay log.csv --spec case"} {
		s.sh.run(t, fields(command+" --case case --activity status")...)
		if out := s.sh.stdout.String(); !strings.Contains(out, `"a" == "b" is false`) || strings.Contains(out, `of "right"`) {
			t.Errorf("%s:\n%s%s", command, out, s.sh.stderr.String())
		}
	}
	s.says("instance get right", 0, "conformance ok")
	s.says("deviations", 0, "!refused")
}
