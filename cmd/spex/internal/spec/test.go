package spec

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/examples"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newSpecTestCommand(a *cli.App) *cobra.Command {
	var report string
	var strict bool
	cmd := &cobra.Command{
		Use:   "test FILE...",
		Short: "Play correct and faulty runs against a specification, without a cluster",
		Long: `Play examples against specifications. No cluster is needed. The examples of order.yaml are in
order.trace, unless you name other files after one specification. "-" reads examples from
standard input. In a Markdown page, each trace block tests the yaml block above it.

  correct             | faulty: covered
  load amount=0.30    | load amount=50
  spend amount=0.30   | +2d spend amount=50.01 -> active

Each line is a step: its time, its action, its data and its state. Only the action is needed.
A first line "init limit=5" gives metadata. After the last line, all open deadlines pass,
unless that line has only a time, such as +0s. An empty line ends the runs.

  faulty: RULE, RULE   a heading that names several rules; a missed deadline counts too
  # Loaded twice       a comment; above a heading, also the title of its runs
  -> paid              a record that names only its state
  ... -> paid          a gap; as the first line, it adopts the instance
  __initialisation__   the beginning, if the specification has its own action init

A time is written as +2d, 09:30 or 2026-03-14T09:30:00Z. A line without one has the time of
the line above. A run starts at 09:00 UTC on 2026-03-14, unless its first time is earlier or
has a date. Steps are checked in the order of their lines.

Put double quotes around a name or value with a space or |; a backslash escapes as in Go.
An action or state that the specification lacks needs quotes too, so that a typing error
cannot pass for a fault.

A correct run must have no deviation. A faulty run must have one, and must break the rules
that it names. An unchecked rule fails either run. The command also names the rules that no
example breaks. 'spex instance get ID --example' prints a stored instance as a run.

The exit status is 1 if a run fails, and 3 if a file is malformed or has no run.`,
		Example: "  spex spec test order.yaml\n  spex spec test order.yaml incidents.trace --junit spex.xml\n  spex spec test specs/*.yaml",
		Args:    cli.SomeArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			if report == inputs.Stdio || isInput(report) || slices.Contains(args, report) {
				return cli.Usagef("--junit would overwrite %s: name a file such as spex.xml", report)
			}
			out, err := playFiles(a, args)
			if err != nil { // the report of an earlier run must not pass for this one
				unread := cli.JUnitCase{Class: "spex", Name: "the examples can be read", Result: cli.JUnitFailed, Message: err.Error()}
				return errors.Join(err, cli.WriteJUnit(report, []cli.JUnitCase{unread}))
			}
			shown := a.Emit(out, func(w io.Writer, p cli.Painter) { drawTested(w, p, out) })
			if err := errors.Join(shown, cli.WriteJUnit(report, junitCases(out))); err != nil {
				return err
			}
			return testOutcome(out, strict)
		},
	}
	cmd.Flags().StringVar(&report, "junit", "", "also write the result to this `file`, as JUnit XML")
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with status 1 also if no example breaks some rule")
	return cmd
}

// testOutcome returns an error if the exit status must not be 0.
func testOutcome(all []testedJSON, strict bool) error {
	if runs, failed := countRuns(all...); failed > 0 {
		return cli.AnswerNo("%d of %s failed", failed, cli.Plural(runs, "run"))
	}
	unbroken := 0
	for _, t := range all {
		unbroken += len(t.UnbrokenRules)
	}
	if strict && unbroken > 0 {
		return cli.AnswerNo("no example breaks %s", cli.Plural(unbroken, "rule"))
	}
	return nil
}

// testedJSON is the result of the examples of one specification.
type testedJSON struct {
	Spec          string    `json:"spec"`           // its name
	Runs          []runJSON `json:"runs"`           // in the order of the files
	UnbrokenRules []string  `json:"unbroken_rules"` // the rules that no faulty run has broken, if that run has passed

	hasRules bool
}

// runJSON is the result of one example.
type runJSON struct {
	File     string           `json:"file"`     // the file of examples
	Line     int              `json:"line"`     // the line of the heading
	Column   int              `json:"column"`   // the place of the run in that line, from 1
	Heading  string           `json:"heading"`  // such as `correct` or `faulty: covered`
	Title    string           `json:"title"`    // the comment above the heading, or empty
	Passed   bool             `json:"passed"`   // Spex has found what the heading says
	Problem  string           `json:"problem"`  // why the run has failed, or empty
	Note     string           `json:"note"`     // why a run that has passed may prove less than it seems, or empty
	Findings []runFindingJSON `json:"findings"` // all that Spex has found
}

// runFindingJSON is what Spex says about a step of an example.
type runFindingJSON struct {
	Line        int    `json:"line"`        // the line of the step
	Kind        string `json:"kind"`        // `forbidden`, `rule_broken`, `rule_overdue`, `timeout`, `rule_unchecked`, or `not_checked` for a refused step
	Rule        string `json:"rule"`        // empty for transitions and timeouts
	Explanation string `json:"explanation"` // human-readable

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one
}

func playFiles(a *cli.App, files []string) (out []testedJSON, err error) {
	suites, err := readSuites(a, files)
	if err != nil {
		return nil, err
	}
	for _, s := range suites {
		one, err := s.play()
		if err != nil {
			return nil, err
		}
		out = append(out, one)
	}
	return out, nil
}

func (s *suite) play() (testedJSON, error) {
	out := testedJSON{Spec: s.spec.Name, UnbrokenRules: []string{}, hasRules: len(s.spec.Rules) > 0}
	player, err := examples.NewPlayer(s.spec)
	if err != nil {
		return out, fmt.Errorf("the specification %q: %w", s.spec.Name, err)
	}
	var broken []string
	for _, r := range s.runs {
		res := player.Play(r.Run)
		out.Runs = append(out.Runs, runJSON{
			File: r.file, Line: r.Line, Column: r.Column, Heading: r.Heading(), Title: r.Title, Passed: res.Problem == "", Problem: res.Problem, Note: res.Note,
			Findings: cli.MapSlice(res.Findings, func(f examples.Finding) runFindingJSON { return runFindingJSON(f) }),
		})
		if res.Problem == "" {
			broken = append(broken, res.Broken()...)
		}
	}
	for _, rule := range s.spec.Rules {
		if !slices.Contains(broken, rule.Name) {
			out.UnbrokenRules = append(out.UnbrokenRules, rule.Name)
		}
	}
	return out, nil
}

func countRuns(all ...testedJSON) (runs, failed int) {
	for _, t := range all {
		runs += len(t.Runs)
		for _, r := range t.Runs {
			if !r.Passed {
				failed++
			}
		}
	}
	return runs, failed
}

// name tells a run from the others.
func (r runJSON) name() string {
	name := fmt.Sprintf("%s:%d:%d: %s", r.File, r.Line, r.Column, r.Heading)
	if r.Title != "" {
		name += " (" + r.Title + ")"
	}
	return name
}

func (f runFindingJSON) String() string { return fmt.Sprintf("line %d: %s", f.Line, f.Explanation) }

func (f runFindingJSON) draw(w io.Writer) {
	if f.RuleTitle == "" || f.Kind == examples.Unchecked {
		cli.Printf(w, "      %s\n", f.String())
		return
	}
	title := triage.Caption(&spexv1.DeviationInfo{Kind: f.Kind, RuleTitle: f.RuleTitle})
	cli.Printf(w, "      line %d: %s\n        %s\n", f.Line, title, f.Explanation)
}

func drawTested(w io.Writer, p cli.Painter, all []testedJSON) {
	for i, t := range all {
		if i > 0 {
			cli.Println(w, "")
		}
		for _, r := range t.Runs {
			if r.Passed {
				cli.Printf(w, "%s    %s\n", p.Paint(cli.Good, "ok"), r.name())
			} else {
				cli.Printf(w, "%s  %s: %s\n", p.Paint(cli.Bad, "FAIL"), r.name(), r.Problem)
			}
			for _, f := range r.Findings {
				f.draw(w)
			}
			if r.Note != "" {
				cli.Printf(w, "      %s %s\n", p.Paint(cli.Warn, "note:"), r.Note)
			}
		}
		cli.Printf(w, "%s\n", t.summary(p))
	}
}

func (t testedJSON) summary(p cli.Painter) cli.Painted {
	runs, failed := countRuns(t)
	text := cli.Sprintf("%s passed", cli.Plural(runs-failed, "run"))
	if failed > 0 {
		text += cli.Sprintf(", %d failed", failed)
	}
	switch {
	case len(t.UnbrokenRules) > 0:
		return cli.Sprintf("%s. %s", text, p.Paint(cli.Warn, "No example breaks: "+strings.Join(t.UnbrokenRules, ", ")+"."))
	case t.hasRules:
		return text + ". Each rule is broken by an example."
	}
	return text + "."
}

// junitCases has a case for each run, and a skipped one for each rule that no example breaks.
func junitCases(all []testedJSON) (cases []cli.JUnitCase) {
	for _, t := range all {
		class := "spex." + t.Spec
		for _, r := range t.Runs {
			c := cli.JUnitCase{Class: class, Name: r.name(), Message: r.Problem}
			if !r.Passed {
				c.Result = cli.JUnitFailed
			}
			for _, f := range r.Findings {
				c.Message += "\n" + f.String()
			}
			cases = append(cases, c)
		}
		for _, rule := range t.UnbrokenRules {
			name := fmt.Sprintf("an example breaks rule %q", rule)
			cases = append(cases, cli.JUnitCase{Class: class, Name: name, Result: cli.JUnitSkipped, Message: "no example breaks this rule"})
		}
	}
	return cases
}
