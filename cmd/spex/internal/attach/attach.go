// Package attach has the command spex attach.
package attach

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	ingestcmd "github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/ingest/schema"
)

type options struct {
	out                                          string
	watch                                        time.Duration
	amend, replace, allRules                     bool
	status, amount, time, counts, history, child []string
	without                                      []string
}

// NewCommand returns the command spex attach.
func NewCommand(a *cli.App) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "attach TABLE --out DIR",
		Short: "Write a mapping and specifications for a table of PostgreSQL",
		Long: `Write all that 'spex ingest' needs to check a table whose rows go through states, such as
orders or jobs. The database is the one in DATABASE_URL. The command changes nothing there,
and needs no server of Spex.

If the database is not ready for replication, the command writes DIR/prepare.sql and fails.
That SQL says what it costs and how to undo it. If your role lacks a right, the SQL makes a
role for Spex.

Otherwise the command reads a sample of the rows, and watches their changes for the time of
--for, or until you press Ctrl-C. Let the application work meanwhile, for some hundred rows:
a change that neither the watch, a history table nor an existing row shows will count as a
deviation.

The draft forbids nothing that the sample shows. The ways into a state that only existing rows
have stay open, and a rule that one of them breaks is written as a comment. Spex cannot tell a
rare way from a bug, so it names the rows: if they are bugs, switch the rule on.

The command writes DIR/mapping.yaml and DIR/specs/*.yaml. It answers questions such as "Is it
paid before it ships?", and prints what is not guarded, and the next two commands. Beside the
answers, it keeps a selection of the rules that held; --all-rules keeps all. DIR/report.txt has
every rule and every reason. If tables were prepared that no rule needs, DIR/trim.sql takes
that back; 'spex ingest' works with or without it.

When the application changes, run the command again with --amend. It then keeps the files, and
shows what it changes. It adds the new transitions, tables, columns and rules, and switches off a
rule whose column is gone, or that most watched rows break. Acceptances, edits by hand and the
earlier options stay; DIR/drafted.json remembers what was proposed. Files that nobody has edited
are still replaced if their watch was too short, or if a table has got another meaning.

Without --amend, a second run replaces the files. It fails if one was edited, unless you add
--replace.

Names suggest what to try, and the rows decide:

  status    the columns that change among few values; without such a column, the timestamps
            and booleans that get set, or a table of transitions
  child     a table whose values lead to the sample: by a foreign key, a name such as order_id,
            a type or a Django content type with an id, or a link table, up to three tables
            away; not carts, addresses, notes, or rows without a state or an amount, unless
            their number goes with the state or with a column of their parent, or they lead
            to a child; --child takes in any linked table, with those that lead to it
  amount    up to 12 numbers of each table are compared; --amount names the chief one
  counts    the state in which most rows of a child end, and the states after it
  time      the time of the commit
  history   a table whose entries end in the present states

The options overrule these guesses, and may be repeated. Without "TABLE=" they are about the
table of the argument. The value none says that a table has no such column or history.

A status or an amount may lie in a column with JSON, up to three keys deep. It is guessed if
the table has none in a column of its own. Name it as in --status data.status. Arrays are
not read. A missing status is the state none, and a missing amount is 0.

No rule sums or counts rows that several instances share, such as products. A mapping with
Django's content types has their ids, so attach again for a database with other ids.

A state gets a time limit once 30 waits in it have ended, unless many rows rest there. The
limit is twice the longest usual wait, at least a minute, and allows for the slowest old row. It
is left out if an existing row is overdue. An old row may show only how long
several states took together. If a column says when work is due, the limit counts from then,
unless the state is named like running, or rows wait for that time only in other states.

The sample has up to 2,000 rows with all their children; half are those with the highest keys.
A child table of over 64 MB needs an index on its key, or the sample leaves it out. The watch
ends early after 100,000 changes. 'spex ingest' later checks all rows.`,
		Example: `  spex attach orders --out spex
  spex attach public.orders --out spex --for 10m --amount goods+postage --without order_notes`,
		Args: cli.ExactArgs("TABLE"),
		RunE: func(c *cobra.Command, args []string) error { return run(c.Context(), a, args[0], o) },
	}
	f := cmd.Flags()
	f.StringVar(&o.out, "out", "", "`directory` for the files (required)")
	cli.DurationVar(f, &o.watch, "for", time.Minute, "how long to watch the changes")
	f.BoolVar(&o.amend, "amend", false, "add to the files of an earlier run, and keep their edits")
	f.BoolVar(&o.replace, "replace", false, "replace files that were edited, and keep them as FILE.edited")
	f.BoolVar(&o.allRules, "all-rules", false, "write all rules that held, and not only a selection")
	f.StringArrayVar(&o.status, "status", nil, "the status column, as `[TABLE=]COLUMN`")
	f.StringArrayVar(&o.amount, "amount", nil, "the amount of a row, as `[TABLE=]COLUMN`, or with a sum a+b or a product a*b")
	f.StringArrayVar(&o.time, "time", nil, "when a child's row counts, as `TABLE=COLUMN`")
	f.StringArrayVar(&o.counts, "counts", nil, "the states in which a child's row counts for its parent, as `TABLE=STATE,...`")
	f.StringArrayVar(&o.history, "history", nil, "the table with earlier states, as `[TABLE=]HISTORY`")
	f.StringArrayVar(&o.child, "child", nil, "a child table to take in, as `TABLE[=COLUMN]` with its column that leads to the parent")
	f.StringArrayVar(&o.without, "without", nil, "a `table` to leave out")
	return cmd
}

// guesses returns the options that overrule guesses.
func (o options) guesses() (g guess.Options, err error) {
	byTable := func(flag string, values []string, isTable bool) map[string]string {
		m, given := map[string]string{}, map[string]string{}
		for _, text := range values {
			table, value, both := strings.Cut(text, "=")
			if !both && !isTable {
				table, value = "", text
			}
			if first, twice := given[table]; twice && m[table] != value {
				err = cli.GivenTwice(flag, first, text)
			}
			m[table], given[table] = value, text
		}
		return m
	}
	g = guess.Options{
		Status: byTable("status", o.status, false), Amount: byTable("amount", o.amount, false), Time: byTable("time", o.time, false),
		Counts: byTable("counts", o.counts, false), History: byTable("history", o.history, false), Children: byTable("child", o.child, true),
		Without: o.without,
	}
	return g, err
}

func run(ctx context.Context, a *cli.App, table string, o options) error {
	given, err := o.guesses()
	if err != nil {
		return err
	}
	if o.out == "" {
		return cli.Usagef("--out is missing: name a directory for the files")
	}
	if o.amend && o.replace {
		return cli.Usagef("--amend and --replace exclude each other: give only one")
	}
	out := newOutput(o, given)
	plan, err := survey(ctx, a, table, out.options)
	if stale, ok := errors.AsType[guess.OptionError](err); ok && !reflect.DeepEqual(out.options, given) {
		out.options = given
		if plan, err = survey(ctx, a, table, out.options); err == nil {
			a.Warnf("the options of the earlier run no longer fit, so give again those that you need: %v", stale)
		}
	}
	if mistake, ok := errors.AsType[guess.OptionError](err); ok {
		return cli.Usagef("%v", mistake)
	} else if err != nil {
		return err
	}
	dir := out.dir
	defer func() {
		for _, path := range dir.Saved {
			a.Warnf("a file that was edited is replaced, and kept as %s", path)
		}
	}()
	if err := out.check(plan); err != nil {
		return err
	}
	w, err := watch(ctx, a, plan, o.watch)
	if e, ok := errors.AsType[*postgres.NotReady](err); ok {
		return notReady(dir, plan, e)
	} else if err != nil {
		return err
	}
	w.AllRules = o.allRules
	progress := a.StartProgress(func() string { return "finding and trying the rules" })
	drafted, err := w.Draft(context.WithoutCancel(ctx)) // Ctrl-C has only ended the watch
	progress.Stop()
	if err != nil {
		return err
	}
	mapping, err := out.write(context.WithoutCancel(ctx), w, drafted)
	if err != nil {
		return err
	}
	notes := plan.Warnings()
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	if note, err := writeTrim(asking, a, w, dir, mapping); err != nil { // the other files are of use without it
		a.Warnf("cannot write %s for the tables that no rule needs: %v", dir.Trim(), err)
	} else if note != "" {
		notes = append(notes, note)
	}
	summary := (&result{Result: drafted, watch: w, output: out}).summary()
	summary.warnings = append(summary.warnings, notes...)
	summary.Notes = append(summary.Notes, notes...)
	if err := dir.Write(dir.Report(), summary.report()); err != nil {
		return err
	}
	return a.Emit(summary, summary.draw)
}

// survey guesses from the catalog and a sample.
func survey(ctx context.Context, a *cli.App, table string, o guess.Options) (*guess.Plan, error) {
	s, err := postgres.NewSurvey(ctx, "DATABASE_URL", a.Env)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	root, tables, err := s.Tables(ctx, table)
	if err != nil {
		return nil, err
	}
	if err := s.NarrowKeys(ctx, tables); err != nil {
		return nil, err
	}
	return guess.New(root, tables, o, func(pick schema.Pick) (schema.Sample, error) { return s.Sample(ctx, []schema.Pick{pick}) })
}

// watch records the sample and the changes. The time counts from the sample.
func watch(ctx context.Context, a *cli.App, plan *guess.Plan, length time.Duration) (attach.Watch, error) {
	o, err := ingestcmd.PipelineOptions(a, nil, inputs.LogOptions{Level: "warn", Format: "text"})
	if err != nil {
		return attach.Watch{}, err
	}
	w := attach.Watch{Plan: plan, Recording: &attach.Recording{}, Log: o.Log}
	watching, stop := context.WithCancel(ctx) // a source would take a deadline for a timeout
	defer stop()
	slow := time.AfterFunc(10*time.Second, func() {
		a.Notef("a replication slot begins only when the database's open transactions have ended; pg_stat_activity lists them")
	})
	defer slow.Stop()
	end := time.AfterFunc(1<<62, stop)
	defer end.Stop()
	defer a.StartProgress(func() string { return cli.Plural(w.Recording.Changes.Load(), "change") }).Stop()
	var began time.Time
	err = w.Recording.Record(watching, plan, a.Env, w.Log, func() {
		slow.Stop()
		began = a.Now()
		end.Reset(length)
		a.EndsSlowly("writing the files for what has been seen", nil)
		a.Notef("watching %s for %s: use the application meanwhile; Ctrl-C ends it sooner", tableNames(plan), length)
	})
	w.End = a.Now()
	w.Lasted = w.End.Sub(began)
	return w, err
}

func tableNames(plan *guess.Plan) string {
	return strings.Join(cli.MapSlice(plan.Nodes, func(n *guess.Node) string { return n.Table.Name }), ", ")
}

// notReady writes prepare.sql, and returns the error that says so.
func notReady(dir *attach.Dir, plan *guess.Plan, e *postgres.NotReady) error {
	lines := []error{fmt.Errorf("the database is not ready for %s", tableNames(plan))}
	say := func(format string, args ...any) { lines = append(lines, fmt.Errorf(format, args...)) }
	// The file has the problems and the costs too, so a long list is cut unless a person must act on it.
	list := func(items []string) {
		const shown = 6
		for i, item := range items {
			if i == shown && e.SQL != "" && !e.NeedsPerson {
				say("  - %d more are in %s.", len(items)-shown, dir.Prepare())
				return
			}
			say("  - %s", item)
		}
	}
	list(e.Problems)
	if e.NeedsPerson {
		say("SQL cannot solve all of this for you. --without TABLE leaves a child out. A table without children needs no old rows with --amount none.")
	}
	if e.SQL != "" {
		if err := dir.Write(dir.Prepare(), attach.PrepareSQL(e.Problems, e.SQL)); err != nil {
			return err
		}
	}
	if len(e.Costs) > 0 {
		say("REPLICA IDENTITY FULL logs the whole old row. By the statistics, it costs:")
	}
	list(e.Costs)
	for _, line := range e.Steps(shellWord(dir.Prepare())) {
		say("%s", line)
	}
	return errors.Join(lines...)
}

var plainWord = regexp.MustCompile(`^[\pL\pN_./][\pL\pN_./:=+-]*$`)

// shellWord writes a path for a command line.
func shellWord(path string) string {
	if strings.HasPrefix(path, "-") {
		path = "./" + path
	}
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
