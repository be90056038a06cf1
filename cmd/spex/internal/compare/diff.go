package compare

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/spec"
)

// equivalenceValue is a flag for an equivalence.
type equivalenceValue lts.Equivalence

// String implements pflag.Value.
func (v *equivalenceValue) String() string { return lts.Equivalence(*v).String() }

// Set implements pflag.Value.
func (v *equivalenceValue) Set(s string) error {
	e, err := lts.ParseEquivalence(s)
	*v = equivalenceValue(e)
	return err
}

// Type implements pflag.Value.
func (v *equivalenceValue) Type() string { return "equivalence" }

// choiceValue is a flag that takes one of a few words.
type choiceValue struct {
	value   string
	choices []string
}

// String implements pflag.Value.
func (v *choiceValue) String() string { return v.value }

// Set implements pflag.Value.
func (v *choiceValue) Set(s string) error {
	for _, c := range v.choices {
		if strings.EqualFold(c, s) {
			v.value = c
			return nil
		}
	}
	return fmt.Errorf("must be one of %s", strings.Join(v.choices, ", "))
}

// Type implements pflag.Value.
func (v *choiceValue) Type() string { return strings.Join(v.choices, "|") }

const (
	explainAuto = "auto"
	explainNone = "none"
	explainFull = "full"
)

// reportFlags are the flags of commands that show an explain.Report.
type reportFlags struct {
	format  choiceValue
	formula choiceValue
}

// reportFormat returns the format of a report: the value of --format, or, if it is not given, json with
// --output json and text otherwise.
func (f *reportFlags) reportFormat(a *cli.App) string {
	if f.format.value == "" && a.Options.Output == cli.OutputJSON {
		return formatJSON
	}
	if f.format.value == "" {
		return formatText
	}
	return f.format.value
}

const (
	formatText     = "text"
	formatJSON     = "json"
	formatMarkdown = "markdown"
)

// reportFlagsOf adds the flags to a command.
func reportFlagsOf(cmd *cobra.Command) *reportFlags {
	f := &reportFlags{
		format:  choiceValue{choices: []string{formatText, formatJSON, formatMarkdown}},
		formula: choiceValue{value: "none", choices: []string{"none", "hml", "mcf"}},
	}
	cmd.Flags().Var(&f.format, "format", "form of the report (default text, or json with -o json)")
	cmd.Flags().Var(&f.formula, "formula", "also print the distinguishing formula: hml for Hennessy-Milner logic, mcf for the mCRL2 toolset; JSON always has both")
	return f
}

// NewDiffCommand returns the command spex diff.
func NewDiffCommand(a *cli.App) *cobra.Command {
	e := equivalenceValue(lts.Branching)
	how := choiceValue{value: explainAuto, choices: []string{explainAuto, explainNone, explainFull}}
	var systems systemOptions
	cmd := &cobra.Command{
		Use:   "diff A B",
		Short: "Compare two transition systems and say how they differ",
		Long: `Compare two transition systems. A and B are files of any kind: ` + systemFormats + `
(a specification). No cluster is needed.

Equivalences, strongest first: ` + equivalenceList() + `.
mCRL2's names (bisim, branching-bisim, dpbranching-bisim, weak-bisim) work too.

  strong           each system matches every step of the other, internal steps included
  dpbranching      as branching, and neither can take internal steps forever where the
                   other cannot
  branching        each matches every step of the other, ignoring internal steps that take
                   no choice away
  weak             the same, but choices that exist only between internal steps do not count
  weak-simulation  each can follow the other step by step, though not with one
                   correspondence for both directions
  trace            they have the same sequences of actions, internal ones included
  weak-trace       they have the same sequences of visible actions

Each implies those below it, except that only strong implies trace.

For systems that differ, the report has the grade (the strongest equivalence that holds),
a shortest trace that only one of them has, a formula in words that tells them apart, and
the transitions of A that B does not show. --explain none omits all of that; auto does so
for systems of more than 200,000 transitions together.

A formula is true of A and false of B, and has the least possible depth. Spex evaluates it on
both before it prints it. <tau*>(<a>F && G) says: after internal steps, up to a point where G
holds, a is possible and leads to where F holds.

Only transitions are compared. The rules, timeouts and settings in which two specifications
differ are listed under "Not compared", and do not change the exit status.

The exit status is 0 when the systems are equivalent, 1 when they are not, 2 for a wrong
command line, and 3 when a file cannot be read or the result is not found within the limits.`,
		Example: "  spex diff order.yaml order.spex\n  spex diff -e weak old.aut new.aut --formula mcf",
		Args:    cli.ExactArgs("A", "B"),
	}
	flags := reportFlagsOf(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		left, right, err := loadPair(a, args[0], args[1], systems)
		if err != nil {
			return err
		}
		o := explain.Options{Equivalence: lts.Equivalence(e), Internal: left.internal, VerdictOnly: how.value == explainNone}
		o.Left, o.Right = shortFileNames(args[0], args[1])
		if how.value == explainFull {
			o.MaxExplained = -1
		}
		r, err := compareFiles(left, right, o)
		if err != nil {
			return err
		}
		doc := reportDocument(args[0], args[1], r, o)
		if left.checks != nil && right.checks != nil {
			doc.NotCompared = spec.Differences(left.checks, right.checks)
		}
		err = writeReport(a, flags, doc, func(w io.Writer, p cli.Painter, d drawing) { drawReport(w, p, d, doc, o) })
		if err != nil {
			return err
		}
		switch r.Holds {
		case lts.Yes:
			return nil
		case lts.No:
			return cli.AnswerNo("%s and %s are not equivalent (%s)", args[0], args[1], o.Equivalence)
		}
		return fmt.Errorf("could not decide within the limits of the search whether %s and %s are equivalent", args[0], args[1])
	}
	cmd.Flags().VarP(&e, "equivalence", "e", "the equivalence to check")
	cmd.Flags().Var(&how, "explain", "how much to explain")
	systemFlags(cmd, &systems)
	return cmd
}

// compareFiles compares two systems. It uses two processors for large ones.
func compareFiles(left, right *systemFile, o explain.Options) (*explain.Report, error) {
	size := left.LTS.Transitions() + right.LTS.Transitions()
	if size <= explain.DefaultMaxExplained || o.MaxExplained < 0 || o.Equivalence > lts.Branching {
		return explain.Compare(left.System, right.System, o)
	}
	holds := lts.No
	if sameLarge(left, right, o.Equivalence) {
		holds = lts.Yes
	}
	return explain.Unexplained(holds, size, o), nil
}

func systemFlags(cmd *cobra.Command, o *systemOptions) {
	cmd.Flags().StringArrayVar(&o.tau, "tau", nil, "`name` of the internal action in .aut, .dot, .mmd and .json files, repeatable (default i and tau)")
	cmd.Flags().BoolVar(&o.visible, "no-tau", false, "treat all actions in .aut, .dot, .mmd and .json files as visible")
	cmd.MarkFlagsMutuallyExclusive("tau", "no-tau")
}

func equivalenceList() string {
	var names []string
	for _, e := range lts.Equivalences() {
		names = append(names, e.String())
	}
	return strings.Join(names, ", ")
}

// shortFileNames returns short names of two files for use in sentences.
func shortFileNames(a, b string) (left, right string) {
	left, right = filepath.Base(a), filepath.Base(b)
	if left == right {
		return a, b
	}
	return left, right
}
