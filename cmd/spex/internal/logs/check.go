package logs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// logCheck is one run of log check.
type logCheck struct {
	stepFlags
	out, picture string
	gates        view.Gates
	known        []string

	definition *typesv1.Specification
	reading    *logcheck.Reading
	clock      logClock
	values     seenValues
	// cases and findings count what is done, for the progress line.
	cases, findings atomic.Int64
}

func newLogCheckCommand(a *cli.App) *cobra.Command {
	c := logCheck{gates: view.Gates(triage.WholeGate())}
	cmd := &cobra.Command{
		Use:   "check LOG|MAPPING SPEC.yaml...",
		Short: "Check an event log against a specification",
		Long: `Check an event log against a specification: its transitions, rules and deadlines. No cluster
is needed, and the results are those of 'spex replay' in an empty cluster.

Each case of the log is an instance, and each event a step. The summary counts the instances
that conform, and has each kind of deviation with one example. It names what was skipped or
is in doubt; 'spex log info' shows how the file is read.

--out writes every deviation, and what was not checked.

The exit status is 1 for a deviation that on_error does not accept, for an entry under
NOT CHECKED that has an id, or if there is no step to check. --known accepts entries by their
ids, which are those of a cluster. The status is 2 if the file needs an option, and 3 if a
file could not be read or an event could not be checked.

The files of --out and --draw are written whole or not at all. That of --out is UTF-8, with
an apostrophe before a name that a spreadsheet would take for a formula. Its columns:

  case, line, time  the event; for a deadline, the event that opened it
  finding           forbidden, rule_broken, rule_overdue, timeout, rule_unchecked,
                    possible for a possible deviation,
                    rival_column if another column would change the result, or
                    not_checked for an event that ends the check of its case
  from, action, to  the step; the action is __unknown__ if none leads between the states,
                    and __missed__ for a wrong old state
  rule              the name of the rule
  depends_on_order  true for a possible deviation that another order may avoid
  reason            the explanation, in which step 1 is the beginning of the case

With model: learned, the command learns from the log, on one processor.
It finds the first action of each case that the specification does not allow after those
before it, and reads states only with --state.
` + stepsHelp + "\n" + mappingHelp + inputs.LogHelp,
		Example: "  spex log check orders.csv order.yaml\n" +
			"  spex log check history.csv order.yaml --sequence id --out deviations.csv --draw order.svg\n" +
			"  spex log check mapping.yaml order.yaml --out deviations.csv",
		Args: func(cmd *cobra.Command, args []string) error {
			if beginsWithMapping(args) {
				return nil
			}
			return cli.ExactArgs("LOG", "SPEC.yaml")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if beginsWithMapping(args) {
				return c.runMapping(cmd, a, args[0], args[1:])
			}
			return c.run(cmd, a, args[0], args[1])
		},
	}
	c.register(cmd)
	c.gates.Flags(cmd)
	cmd.Flags().StringSliceVar(&c.known, "known", nil, "the `ids` of deviations and of entries under NOT CHECKED that are known, and do not fail")
	cmd.Flags().StringVar(&c.out, "out", "", "CSV `file` with a row for each deviation, and for what was not checked")
	cmd.Flags().StringVar(&c.picture, "draw", "", "SVG `file` with the graph, its traffic and the forbidden steps")
	return cmd
}

func (c *logCheck) run(cmd *cobra.Command, a *cli.App, path, specFile string) error {
	defer debug.SetGCPercent(debug.SetGCPercent(2 * inputs.LogGCPercent))
	if err := c.checkFiles(path, specFile); err != nil {
		return err
	}
	specs, err := inputs.ParseSpecs(a, []string{specFile})
	if err != nil {
		return err
	}
	if c.definition, err = compile.Specification(specs[0].Proto()); err != nil {
		return err
	}
	if len(c.definition.GetTransitions()) == 0 {
		return fmt.Errorf("%s has no transitions to check the log against: 'spex spec discover' derives them from a log", specFile)
	}
	log, err := c.log.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	summary, err := c.read(cmd, a, log, path)
	if err != nil {
		inputs.PrintLogNotes(a, log)
		return asUsage(err)
	}
	list, forPeople := summary.List(c.known)
	name := c.definition.GetName()
	var unfinished error
	if n := summary.Findings[logcheck.Refused]; n > 0 {
		unfinished = fmt.Errorf("%s could not be checked to the end", cli.Plural(n, "instance"))
	}
	for _, l := range []*spexv1.ListDeviationsResponse{list, forPeople} {
		c.addUnchecked(l, slices.Concat(c.clock.spots(name), inputSpots(name, log, c.reading, summary.Repeats)))
		if unfinished != nil {
			b := triage.InputSpot(name, "unfinished", unfinished.Error(), "Correct these events, or leave them out with --where.")
			b.Id = "" // it is an error, which --known does not accept
			triage.AddInput(l, b)
		}
	}
	out := c.logReport(path, log, summary, list)
	out.headline = forPeople.GetSummary().GetHeadline()
	if err := a.Emit(out, out.draw); err != nil {
		return err
	}
	c.note(a, log)
	if summary.Findings[logcheck.Forbidden] > 0 {
		warnOfLabels(a, specs[0])
	}
	if c.picture != "" {
		if err := safefile.Write(c.picture, 0o644, func(w io.Writer) error { return summary.Draw(cmd.Context(), w) }); err != nil {
			return fmt.Errorf("--draw: %w", err)
		}
	}
	return cmp.Or(unfinished, c.gate(a, summary, list))
}

// otherPictures are the extensions of the formats that people may expect of --draw.
var otherPictures = strings.Fields(".png .jpg .jpeg .gif .webp .avif .heic .bmp .tif .tiff .ico .pdf .ps .eps .emf .wmf .svgz .dot .gv .mmd")

// checkFiles refuses command lines that cannot work, or that would replace a file that is read.
func (c *logCheck) checkFiles(path, specFile string) error {
	if path == inputs.Stdio && specFile == inputs.Stdio {
		return cli.Usagef("only one of LOG and SPEC.yaml can be standard input")
	}
	if inputs.NamesSpec(path) && !inputs.NamesSpec(specFile) {
		return cli.Usagef("the log comes first: spex log check %s %s", view.ShellWord(specFile), view.ShellWord(path))
	}
	if c.out != "" && c.picture != "" && filepath.Clean(c.out) == filepath.Clean(c.picture) {
		return cli.Usagef("--out and --draw name the same file")
	}
	if ext := filepath.Ext(c.picture); slices.Contains(otherPictures, strings.ToLower(ext)) {
		return cli.Usagef("--draw writes only SVG: name the file %s", view.ShellWord(strings.TrimSuffix(c.picture, ext)+".svg"))
	}
	return cmp.Or(c.checkTargets(path, specFile), c.check())
}

// checkTargets refuses a file of --out or --draw that cannot be written, or that is among the files that are read.
func (c *logCheck) checkTargets(files ...string) error {
	for _, o := range [][2]string{{"--out", c.out}, {"--draw", c.picture}} {
		flag, target := o[0], o[1]
		if target == "" {
			continue
		}
		info, err := os.Stat(target)
		if target == inputs.Stdio || err == nil && !info.Mode().IsRegular() {
			return cli.Usagef("%s %s: name a file, which is written whole or not at all", flag, target)
		}
		if dir, err := os.Stat(filepath.Dir(target)); err != nil || !dir.IsDir() {
			return cli.Usagef("%s %s: there is no directory %s", flag, target, filepath.Dir(target))
		}
		for _, input := range files {
			if read, _ := os.Stat(input); os.SameFile(info, read) {
				return cli.Usagef("%s would replace %s: name another file", flag, input)
			}
		}
	}
	return nil
}

// read judges the log, and writes the findings.
func (c *logCheck) read(cmd *cobra.Command, a *cli.App, log *eventlog.Log, path string) (summary *logcheck.Summary, err error) {
	ctx := cmd.Context()
	if c.reading, err = c.stepFlags.reading(cmd, c.definition, log); err != nil {
		return nil, err
	}
	defer a.StartProgress(func() string { return c.progress(log) }).Stop()
	c.clock.wanted = logcheck.HasDeadlines(c.definition)
	if err := c.clock.prepare(ctx, a, log, path, &c.stepFlags); err != nil {
		return nil, err
	}
	err = c.writeOut(false, func(each func(*logcheck.Result) error) (err error) {
		summary, err = c.judge(ctx, each)
		return err
	})
	return summary, err
}

// writeOut calls find, and writes the results that it passes to each into the file of --out, if there is one.
func (c *logCheck) writeOut(ofMapping bool, find func(each func(*logcheck.Result) error) error) error {
	if c.out == "" {
		return find(func(*logcheck.Result) error { return nil })
	}
	var findErr error
	err := safefile.Write(c.out, 0o644, func(w io.Writer) error {
		rows := logcheck.NewCSV(w, ofMapping)
		findErr = find(rows.Add)
		if findErr != nil {
			return findErr
		}
		return rows.Flush()
	})
	return cmp.Or(findErr, err)
}

// longCase is the number of events from which a case makes memory matter more than speed.
const longCase = 50_000

func (c *logCheck) judge(ctx context.Context, each func(*logcheck.Result) error) (*logcheck.Summary, error) {
	cases := func(yield func(eventlog.Case, error) bool) {
		first := true
		for one, err := range c.reading.Cases() {
			if err == nil {
				err = c.clock.see(one, first)
			}
			c.values.see(one)
			if len(one.Events) > longCase {
				debug.SetGCPercent(inputs.LogGCPercent)
			}
			if first = false; !yield(one, err) {
				return
			}
		}
	}
	count := func(res *logcheck.Result) error {
		c.cases.Add(1)
		c.findings.Add(int64(len(res.Findings)))
		return each(res)
	}
	return logcheck.Job{Reading: c.reading, Cases: cases, End: func() time.Time { return c.clock.end }, Each: count, Draws: c.picture != ""}.Run(ctx)
}

// progress returns the line that a terminal shows meanwhile. A table is read whole before its first case is checked.
func (c *logCheck) progress(log *eventlog.Log) string {
	line := "reading"
	if n := c.cases.Load(); n > 0 {
		line = fmt.Sprintf("checked %s, %s", cli.Plural(n, "instance"), cli.Plural(c.findings.Load(), "problem"))
	}
	if done, total := log.Progress(); done < total {
		return cli.ProgressBar(done, total) + " " + line
	}
	return line
}

// note writes what the reader of the summary must know besides.
func (c *logCheck) note(a *cli.App, log *eventlog.Log) {
	for _, doubt := range log.Doubts() {
		a.Notef("%s", doubt)
	}
	if note := c.reading.Note(); note != "" {
		a.Notef("%s", note)
	}
	if c.reading.Learned() && c.reading.Mode() != logcheck.StatesAlone {
		a.Notef("%s has 'model: learned', so states may have any names: only the order of actions is checked, up to the first forbidden one of an instance.", c.definition.GetName())
	}
	c.clock.note(a, "")
	c.values.warn(a, log, c.log, c.definition)
}

// warnOfLabels names the actions that look like lists, for which the steps of each listed action are forbidden.
func warnOfLabels(a *cli.App, s *spec.Specification) {
	for _, f := range s.Lint() {
		if f.Code == "SEVERAL_ACTIONS" {
			a.Warnf("%s: %s", f.Message, f.Hint)
		}
	}
}

// addUnchecked adds to a list what only the reader of the log knows to be unchecked.
func (c *logCheck) addUnchecked(list *spexv1.ListDeviationsResponse, spots []*spexv1.BlindSpot) {
	for _, b := range spots {
		b.Marks = []string{triage.Known}
		if slices.Contains(c.known, b.Id) {
			b.State = triage.Known
		}
		triage.AddInput(list, b)
	}
}

// gate returns an error if the exit status must be 1.
func (c *logCheck) gate(a *cli.App, s *logcheck.Summary, list *spexv1.ListDeviationsResponse) error {
	if ids := triage.Unmatched(c.known, list); len(ids) > 0 {
		a.Notef("This run has nothing that can be known under --known %s.", strings.Join(ids, ","))
	}
	reasons := triage.Decide(triage.Gates(c.gates), triage.Scope{}, list)
	switch {
	case len(reasons) == 0:
		return nil
	case reasons[0].Deviation != nil && s.Deviating > 0:
		return cli.AnswerNo("deviations in %d of %s", s.Deviating, cli.Plural(s.Cases, "instance"))
	}
	return cli.AnswerNo("%s", reasons.Text())
}
