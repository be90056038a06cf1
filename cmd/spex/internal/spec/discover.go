package spec

import (
	"cmp"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
)

func newSpecDiscoverCommand(a *cli.App) *cobra.Command {
	var f inputs.LogFlags
	var name, out string
	var watch cli.Duration
	var rules, allRules bool
	cmd := &cobra.Command{
		Use:   "discover LOG|MAPPING",
		Short: "Derive a specification from an event log, or from a running system",
		Long: `Derive a specification from an event log (CSV, .xlsx or XES) by the directly-follows
relation: the state is the last activity, unless --state names a column, and each
step that occurs in the log is a transition. With --state, an event __initialisation__
names the initial state.

Each transition has its count. One that at most 1 in 200 instances took is marked as rare,
with an example, since it may be a bug. In a small log, one or two instances are rare too.
From 50 instances on, a note says which share of instances the draft is expected to
flag. For that, each instance is judged by the transitions of all others. With --rules, a
random fifth of the instances, at most 2,000, is also judged by rules mined without them.

With --rules it also proposes the timeouts and rules that held in at least 30 instances:
what always follows and how soon, amounts and sums that are never exceeded, an amount that
is 0 in a state, once only, and the same value as before.
A rule may have 1 exception in 1,000 instances, and a close comparison of values one in any
case. With up to 5 in 100 it is a comment. Exceptions are named, since they may be faults.
What the transitions or another rule imply is left out. Totals and deadlines are also tried
per one field.

A rule must catch a plausible fault that the transitions and the other rules miss. So a rule
that only says that a column is present or unchanged is left out, and a note counts such
rules. --all-rules proposes them too. A column that the last step brings, such as an end time,
keeps its rule.

A time limit is three times the longest wait (six times with under 100 waits), and at least
a minute. Up to one wait in 200 that is far beyond the others counts as an exception.
30 instances must be older than the limit, so no limit is longer than the log. A younger
instance is an exception if it has ended without the step, or if five or more still wait
after the longest wait.

Every other column is a field, typed by its values. It is metadata if it has the prefix
case:, or one value in all events of each case. A column with values of over 60 bytes is
left out, with a note. The search samples up to 2,000 instances for each action, and their
first 1,000 steps. What it proposes is then checked against all instances.

The YAML goes to stdout, or to the file of --out. With -o json the specification is
printed as by 'spex spec get -o json'.
` + discoverMappingHelp + inputs.LogHelp,
		Example: "  spex spec discover orders.csv --name order --case order_id --activity status --timestamp at --out order.yaml\n" +
			"  spex spec discover orders.csv --name order --rules\n" +
			"  spex spec discover jobs.yaml --for 10m --out job.yaml",
		Args: cli.ExactArgs("LOG"),
		RunE: func(c *cobra.Command, args []string) error {
			o := mine.LogOptions{Name: name, Rules: rules || allRules, AllRules: allRules}
			if isMapping(args[0]) {
				return discoverByMapping(c, a, args[0], out, o, time.Duration(watch), mapping.Overrides{NumberIDs: f.NumberIDs})
			} else if watch > 0 {
				return cli.Usagef("--for is for a mapping, whose name ends in .yaml")
			}
			if name == "" {
				return cli.Usagef("--name is missing: name the specification")
			}
			if err := spec.CheckSpecName("--name", name); err != nil {
				return cli.Usagef("%v", err)
			}
			return discoverSpec(c, a, args[0], out, f, o)
		},
	}
	f.Register(cmd)
	cmd.Flags().StringVar(&name, "name", "", "name of the specification (required for an event log)")
	cmd.Flags().BoolVar(&rules, "rules", false, "also propose the rules and timeouts that held, and name their exceptions")
	cmd.Flags().BoolVar(&allRules, "all-rules", false, "like --rules, but also propose the rules that add little, such as that a column is present")
	cmd.Flags().Var(&watch, "for", "how long to watch the source of a mapping (default 1m, or to the end of a file)")
	cmd.Flags().StringVar(&out, "out", "", "write the YAML to this `file`")
	return cmd
}

func discoverSpec(c *cobra.Command, a *cli.App, path, out string, f inputs.LogFlags, o mine.LogOptions) error {
	defer debug.SetGCPercent(debug.SetGCPercent(inputs.LogGCPercent))
	if o.Rules {
		o.Now = a.Now()
		debug.SetGCPercent(2 * inputs.LogGCPercent)
	}
	log, err := f.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	o.Progress = &mine.Progress{}
	o.Reading = logcheck.Options{ActivityNamed: c.Flags().Changed("activity"), OldStateNamed: c.Flags().Changed("from-state")}
	var read atomic.Bool
	o.Read = func() { read.Store(true) }
	progress := a.StartProgress(func() string {
		if !read.Load() {
			return inputs.ProgressLine(log.Progress())
		}
		return miningProgress(o.Progress)
	})
	draft, err := mine.FromLog(c.Context(), log, o)
	progress.Stop()
	inputs.PrintLogNotes(a, log)
	if err != nil {
		return err
	}
	return writeDiscovered(a, draft, out)
}

// miningProgress returns the line that a terminal shows once all is read.
func miningProgress(p *mine.Progress) string {
	done, total := p.Done.Load(), p.Total.Load()
	if total == 0 {
		return "looking for rules"
	}
	return fmt.Sprintf("checking the rules %s %s", cli.ProgressBar(done, total), cli.Plural(done, "instance"))
}

// maxNoted bounds the rare transitions that the notes name, and again the rules that are only comments. The draft has all.
const maxNoted = 5

// noteDraft says what was discovered, how sure that is, and what may be a bug.
func noteDraft(a *cli.App, d *mine.Draft) {
	s, more := d.Spec, ""
	if d.Instances > 0 {
		more = fmt.Sprintf(", %s, %s", cli.Plural(len(d.Rules), "rule"), cli.Plural(len(d.Timeouts), "timeout"))
	}
	a.Notef("discovered %s: %s, %s%s", s.Name, cli.Plural(len(s.States()), "state"), cli.Plural(len(s.Transitions), "transition"), more)
	a.Notef("%s", d.HeldOut)
	if d.LeftOut > 0 {
		a.Notef("left out %s that would add little: --all-rules proposes all", cli.Plural(d.LeftOut, "rule"))
	}
	for _, note := range d.Notes {
		a.Notef("%s", note)
	}
	for _, r := range slices.Concat(d.Rules, d.Timeouts) {
		if r.Broken > 0 {
			a.Notef("%s has %s, first %s", r.Name, cli.Plural(r.Broken, "exception"), r.Exceptions[0].Where())
		}
	}
	refuted := slices.DeleteFunc(slices.Clone(d.Others), func(r mine.Rule) bool { return r.Broken == 0 })
	slices.SortStableFunc(refuted, func(x, y mine.Rule) int { return cmp.Compare(x.Broken*y.Support, y.Broken*x.Support) })
	for _, r := range refuted[:min(len(refuted), maxNoted)] {
		a.Notef("%s is only a comment, and has %s, first %s", r.Name, cli.Plural(r.Broken, "exception"), r.Exceptions[0].Where())
	}
	for _, rare := range d.Rare[:min(len(d.Rare), maxNoted)] {
		a.Notef("allowed, but so rare that it may be a bug: %s", rare)
	}
	if len(d.Rare) > maxNoted {
		a.Notef("the draft marks %s", cli.Plural(len(d.Rare)-maxNoted, "more rare transition"))
	}
}

// writeDiscovered writes a draft as the flags say.
func writeDiscovered(a *cli.App, d *mine.Draft, out string) (err error) {
	s, text := d.Spec, d.Text
	if out != "" {
		if err := safefile.WriteFile(out, text, 0o644); err != nil {
			return err
		}
	}
	noteDraft(a, d)
	switch {
	case a.Options.Output == cli.OutputJSON:
		return cli.WriteJSON(a.Stdout, specToJSON(s, 0))
	case out != "":
		cli.Println(a.Stdout, out)
	default:
		err = a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	return err
}
