package spec

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

func newSpecLintCommand(a *cli.App) *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use:   "lint FILE...",
		Short: "Check specification files without a cluster",
		Long: `Check specification files for errors and for probable mistakes, such as states that
cannot be reached. No cluster is needed. "-" reads standard input.

The exit status is 1 when a file is not a specification; with --strict also when
there is a warning. Notes do not change the exit status.`,
		Args: cli.SomeArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			out := []lintJSON{}
			for _, file := range args {
				one, err := lintSpec(a, file)
				if err != nil {
					return err
				}
				out = append(out, one)
			}
			if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawLint(w, p, out) }); err != nil {
				return err
			}
			return lintOutcome(out, strict)
		},
	}
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with status 1 also when there is a warning")
	return cmd
}

// severityError is the severity of findings that make a file invalid.
const severityError = "error"

// lintSpec checks one file. The error is about reading the file; the result has the problems of its
// content.
func lintSpec(a *cli.App, file string) (lintJSON, error) {
	out := lintJSON{File: file, Findings: []findingJSON{}}
	name, data, err := inputs.ReadSpecDocument(a, file)
	if err != nil {
		return out, err
	}
	s, notes, err := inputs.DecodeSpec(name, data)
	if err != nil {
		out.Findings = append(out.Findings, parseFinding(err))
		return out, nil
	}
	out.Name, out.Valid = s.Name, true
	for _, n := range notes {
		out.Findings = append(out.Findings, findingJSON{Severity: string(spec.Note), Code: "DIAGRAM", Line: n.Line, Message: n.Message, Hint: n.Hint})
	}
	for _, f := range compile.Lint(s) {
		out.Findings = append(out.Findings, findingJSON{Severity: string(f.Severity), Code: f.Code, Message: f.Message, Hint: f.Hint})
	}
	return out, nil
}

func parseFinding(err error) findingJSON {
	out := findingJSON{Severity: severityError, Code: "INVALID", Message: err.Error()}
	var parse *spec.ParseError
	if errors.As(err, &parse) {
		out.Line, out.Column, out.Message, out.Hint = parse.Line, parse.Column, parse.Message, parse.Hint
	}
	return out
}

func drawLint(w io.Writer, p cli.Painter, files []lintJSON) {
	styles := map[string]cli.Style{severityError: cli.Bad, string(spec.Warning): cli.Warn, string(spec.Note): cli.Faint}
	for _, f := range files {
		if len(f.Findings) == 0 {
			cli.Printf(w, "%s: %s\n", f.File, p.Paint(cli.Good, "ok"))
		}
		for _, finding := range f.Findings {
			where := f.File
			if finding.Line > 0 {
				where = fmt.Sprintf("%s:%d:%d", f.File, finding.Line, max(finding.Column, 1))
			}
			cli.Printf(w, "%s: %s: %s", where, p.Paint(styles[finding.Severity], finding.Severity), finding.Message)
			if finding.Hint != "" {
				cli.Printf(w, " (%s)", finding.Hint)
			}
			cli.Println(w, "")
		}
	}
}

// lintOutcome returns an error if the exit status must not be 0.
func lintOutcome(files []lintJSON, strict bool) error {
	invalid, warnings := 0, 0
	for _, f := range files {
		if !f.Valid {
			invalid++
		}
		for _, finding := range f.Findings {
			if finding.Severity == string(spec.Warning) {
				warnings++
			}
		}
	}
	switch {
	case invalid > 0:
		return cli.AnswerNo("%s not valid", cli.Plural(invalid, "specification"))
	case strict && warnings > 0:
		return cli.AnswerNo("%s", cli.Plural(warnings, "warning"))
	}
	return nil
}
