package compare

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model/picture"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// defaultModelDir is where the Elixir library keeps its models.
const defaultModelDir = "spex_impl_models"

// NewCheckCommand returns the command spex check.
func NewCheckCommand(a *cli.App) *cobra.Command {
	var specDirs []string
	var strict bool
	var name, pictures string
	cmd := &cobra.Command{
		Use:   "check [PATH]",
		Short: "Check offline whether models are equivalent to their specifications",
		Long: `Check whether implementation models are branching bisimilar to their
specifications. No cluster is needed. To check an event log, see 'spex log check'.

PATH is a .spex file or a directory of them, ./` + defaultModelDir + ` when it is not
given. --specs names the YAML files of the specifications, or directories of them.

The first line of a .spex file names its specification, with or without the "Elixir."
of a module. --spec names the specification of a single file, whatever its first line
says, for example when the module of the Elixir library has another name.

The exit status is 0 when every model is equivalent, 1 when one is not, and 3 when
one could not be checked. For a model that is not equivalent, the report has the kind of
difference, a shortest run that shows it, and what was never seen. The kinds are
EXTRA_BEHAVIOUR (the model does something forbidden), COVERAGE_GAP (the model does nothing
forbidden, but lacks parts of the specification) and BRANCHING_MISMATCH (choices are made
at different points).

Unless the model is learned, the command checks what instances did, which an export writes
to .NAME.happened beside the model, and also compares states by name. Without that file, a
model that only repeats its specification cannot be checked. The command does not check
rules and timeouts: 'spex deviations' does.

The command warns about models that are still learning and about specifications without
a model. With --strict each of them makes the exit status 1.`,
		Example: "  spex check models/ --specs specs/\n  spex check Elixir.Shop.Order.spex --specs specs/ --spec order",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && namesLog(args[0]) {
				return cli.Usagef("%s seems to be an event log, and this command checks models (.spex files): run 'spex log check %[1]s SPEC.yaml'", args[0])
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
	}
	flags := reportFlagsOf(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(specDirs) == 0 {
			return cli.Usagef("--specs is missing: name the directory with the YAML files of the specifications")
		}
		path := defaultModelDir
		if len(args) == 1 {
			path = args[0]
		}
		specs, err := loadSpecs(specDirs)
		if err != nil {
			return err
		}
		out, err := checkModels(path, specs, name)
		if err != nil {
			return err
		}
		if err := drawPictures(cmd.Context(), pictures, specs, out); err != nil {
			return err
		}
		if err := writeReport(a, flags, out, func(w io.Writer, p cli.Painter, d drawing) { drawCheck(w, p, d, out) }); err != nil {
			return err
		}
		warnAboutModels(a, out)
		noteOtherGate(a, specs, out)
		return checkOutcome(out, strict)
	}
	cmd.Flags().StringArrayVar(&specDirs, "specs", nil, "YAML `file` or directory of specifications, repeatable")
	cmd.Flags().StringVar(&name, "spec", "", "check the one .spex file at PATH against this specification, whatever specification its first line names")
	cmd.Flags().StringVar(&pictures, "draw", "", "`directory` for pictures (SVG) of the models: what is forbidden, and what never happened, is marked")
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with status 1 also for learning models and for specifications without a model")
	return cmd
}

// namesLog reports whether a path has the ending of an event log, and is neither a directory nor a model.
func namesLog(path string) bool {
	ending := strings.ToLower(filepath.Ext(path))
	if !slices.Contains([]string{".csv", ".tsv", ".txt", ".log", ".xes", ".xlsx", ".json", ".jsonl", ".ndjson", ".gz", ".zip"}, ending) {
		return false
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return false
	}
	_, err := decodeFile(path)
	return err != nil
}

// drawPictures draws the models that could be checked, if dir is not empty.
func drawPictures(ctx context.Context, dir string, specs map[string]loadedSpec, out checkJSON) error {
	for _, m := range out.Models {
		if dir == "" || m.Error != "" {
			continue
		}
		s, ok := specs[m.Spec]
		if !ok {
			s = specs[strings.TrimPrefix(m.Spec, elixirPrefix)]
		}
		if _, err := picture.WriteFile(ctx, dir, s.spec, m.compared); err != nil {
			return err
		}
	}
	return nil
}

// warnAboutModels warns about learning models, and specifications without a model.
func warnAboutModels(a *cli.App, out checkJSON) {
	for _, m := range out.Models {
		if m.Learning {
			a.Warnf("%s is in learning mode: in production it would accept every step; set 'Learning mode: false'", m.File)
		}
	}
	for _, name := range out.SpecsWithoutModel {
		a.Warnf("the specification %s has no model", name)
	}
}

// noteOtherGate says what to do if a specification that is its own model has failed the check.
func noteOtherGate(a *cli.App, specs map[string]loadedSpec, out checkJSON) {
	for _, m := range out.Models {
		if s, ok := specs[m.Spec]; ok && m.Equivalent != nil && !*m.Equivalent && lookup.Judges(s.spec.Proto()) {
			a.Notef("%s passes only if instances took every transition of %s, and no other. To fail only for what went wrong, rules and timeouts included, "+
				"run 'spex deviations --spec %s --fail-on-deviation' instead.", m.File, m.Spec, view.ShellWord(m.Spec))
			if s.spec.ModelByDefault {
				a.Notef("If the program has its own names for states, add 'model: learned' to %s.", s.file)
			}
		}
	}
}

// checkOutcome returns an error if the exit status must not be 0.
func checkOutcome(out checkJSON, strict bool) error {
	switch {
	case out.Failed > 0:
		return fmt.Errorf("%s could not be checked", cli.Plural(out.Failed, "model"))
	case out.NotEquivalent > 0:
		return cli.AnswerNo("%d of %s not equivalent", out.NotEquivalent, cli.Plural(len(out.Models), "model"))
	case strict && out.Learning > 0:
		return cli.AnswerNo("%s in learning mode", cli.Plural(out.Learning, "model"))
	case strict && len(out.SpecsWithoutModel) > 0:
		return cli.AnswerNo("%s without a model", cli.Plural(len(out.SpecsWithoutModel), "specification"))
	}
	return nil
}

func drawCheck(w io.Writer, p cli.Painter, d drawing, out checkJSON) {
	t := cli.NewTable("MODEL", "SPEC", "TRANSITIONS", "RESULT", "SHOWN", "FLAGS")
	for _, m := range out.Models {
		flags := cli.Cell{}
		if m.Learning {
			flags = cli.Cell{Text: "learning", Style: cli.Warn}
		}
		result := cli.Cell{Text: "equivalent", Style: cli.Good}
		switch {
		case m.Error != "":
			result = cli.Cell{Text: "failed", Style: cli.Bad}
		case !*m.Equivalent:
			result = cli.Cell{Text: "not equivalent", Style: cli.Bad}
		}
		t.Row(m.File, m.Spec, m.Transitions, result, showCoverage(m.Report), flags)
		if m.Error != "" {
			t.Note(m.Error)
		} else if m.Report == nil {
			t.Note(showWhy(m.Reason, m.Explanation))
		}
	}
	t.Write(w, p)
	for _, m := range out.Models {
		if m.Report != nil && m.Equivalent != nil && !*m.Equivalent {
			drawDifference(w, p, d, m)
		}
	}
	cli.Printf(w, "\n%s: %d equivalent, %d not equivalent, %d failed\n",
		cli.Plural(len(out.Models), "model"), out.Equivalent, out.NotEquivalent, out.Failed)
}

// showCoverage returns how many transitions of its specification a model has shown, for example "3 of 5".
func showCoverage(r *reportJSON) string {
	if r == nil || r.Coverage == nil {
		return ""
	}
	return fmt.Sprintf("%d of %d", r.Coverage.Shown, r.Coverage.Total)
}

// drawDifference writes how a model differs from its specification.
func drawDifference(w io.Writer, p cli.Painter, d drawing, m checkedModelJSON) {
	r := &reportWriter{w: w, p: p, d: d}
	if p.Markdown {
		cli.Printf(w, "\n### %s\n\n", r.text(m.File))
	} else {
		cli.Printf(w, "\n%s\n", p.Paint(cli.Header, m.File))
		r.d.indent = "  "
	}
	drawReasons(r, m.Report, checkNames)
	r.heading("Reason code, and the first step that it is about")
	r.item(showWhy(m.Reason, m.Explanation))
}

// sortedKeys lists the keys of a map in order.
func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// showWhy joins the stable code of a reason with its sentence.
func showWhy(reason, explanation string) string {
	if reason == "" || explanation == "" {
		return reason + explanation
	}
	return reason + ": " + explanation
}
