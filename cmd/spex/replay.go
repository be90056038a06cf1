package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/logfile"
	"github.com/spexio/spex/internal/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

const (
	// replayTimeout is the time limit of one request of a replay, unless --timeout is given. It is
	// long enough for a shard to elect a new leader.
	replayTimeout = time.Minute
	// replayAttempt is how long one server may take. Repeating a request is harmless here, so the
	// client can soon try another server.
	replayAttempt = 5 * time.Second
	// maxConcurrency bounds the workers of replay.
	maxConcurrency = 10_000
)

// replayFlags are the flags of replay.
type replayFlags struct {
	log         logfile.Flags
	spec        string
	concurrency int
	fail        bool
	actions     bool
	live        bool
	// end is the time that until names.
	until string
	end   time.Time
}

func newReplayCommand(a *cli.App) *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use:   "replay LOG",
		Short: "Check the conformance of an event log, with each case as an instance",
		Long: `Feed an event log (CSV, .xlsx or XES) to the cluster: each case becomes an instance
of the specification, and each of its events a step. The steps have the order of their
times, or that of the file if the times are equal; in XES they have the order of the file.
The state after a step is the activity, unless --state names a column, or --actions-only
leaves it to the specification.

The summary counts the events by conformance. It also has the timeouts, and for each rule
the cases in which it was broken, overdue or unchecked.

Deadlines count by the times of the log, which ends with its latest event or at --until:
a deadline after that is still open. Afterwards, only transition_timeout also passes by the
clock of the cluster. To import instances that programs will continue, give --live: all
their deadlines then count from the replay.

The fields that the specification declares under data are read from the columns with their
names (XES: attributes of the event). A field becomes metadata if rules read it as meta.NAME,
or if its column is case:NAME (XES: an attribute of the trace). --data field=column and
--meta field=column name other columns. An empty cell is no value.

An event __initialisation__ says when its case began, and with --state in which
state; it is not counted. Cases without one begin in the initial state of the
specification.
Each --meta names a column (XES: an attribute of the trace) that is kept with the
instance, under the name of the column or as key=column says; the first row of a case
that has a value counts.

Cases are spread over --concurrency workers; the steps of a case stay in order.
The ids of the requests follow from the case and the position of the event, so the
command can be run again, even after it was killed half way: no step is recorded twice.
If the log has changed since, the command names the event that differs: give --prefix, or
delete the instance, and replay again.

Unless --timeout is given, a request is retried for up to a minute. Name several
servers with --addr, so that the replay continues when one of them is down.
` + logfile.Help,
		Example: "  spex replay orders.csv --spec order --case order_id --activity status --timestamp at",
		Args:    cli.ExactArgs("LOG"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("timeout") {
				a.Options.Timeout = max(a.Options.Timeout, replayTimeout)
			}
			return runReplay(cmd.Context(), a, args[0], f)
		},
	}
	f.log.Register(cmd)
	cmd.Flags().StringVar(&f.spec, "spec", "", "specification of the instances (required)")
	cmd.Flags().StringVar(&f.log.Prefix, "prefix", "", "`text` before the case in the id of the instance")
	cmd.Flags().StringArrayVar(&f.log.Meta, "meta", nil, "`column` kept as metadata of the instance, or key=column; repeatable")
	cmd.Flags().StringArrayVar(&f.log.Data, "data", nil, "`column` kept as data of each step, or field=column; repeatable (default: the fields that the specification declares)")
	cmd.Flags().StringVar(&f.until, "until", "", "`time` until which the log is complete, for deadlines (default: that of its latest event)")
	cmd.Flags().BoolVar(&f.live, "live", false, "the instances go on: deadlines count from now, by the clock of the cluster")
	cmd.MarkFlagsMutuallyExclusive("live", "until")
	cmd.Flags().IntVar(&f.concurrency, "concurrency", 256, "cases in flight at a time")
	cmd.Flags().BoolVar(&f.fail, "fail-on-deviation", false, "exit with status 1 when a step is not ok, a rule is overdue, or for a timeout that on_error rejects")
	cmd.Flags().BoolVar(&f.actions, "actions-only", false, "the log has no states: the specification says where each activity leads")
	cmd.MarkFlagsMutuallyExclusive("actions-only", "state")
	return cmd
}

func (f *replayFlags) check() error {
	if f.spec == "" {
		return cli.Usagef("--spec is missing: name the specification of the instances")
	}
	if f.concurrency < 1 || f.concurrency > maxConcurrency {
		return cli.Usagef("--concurrency must be from 1 to %d", maxConcurrency)
	}
	if err := spec.CheckSpecName("--spec", f.spec); err != nil {
		return cli.Usagef("%v", err)
	}
	if f.until != "" {
		var err error
		if f.end, err = f.log.ParseTime(f.until); err != nil {
			return cli.Usagef("--until: %v", err)
		} else if year := f.end.Year(); year < 1678 || year > 2261 {
			return cli.Usagef("--until must be in the years 1678 to 2261")
		}
	}
	return f.log.Check()
}

func runReplay(ctx context.Context, a *cli.App, path string, f replayFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	log, err := f.log.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	return a.WithQuietClient(ctx, replayAttempt, func(c *client.Client) error {
		// Without this check, an unknown specification would fail every case.
		definition, _, err := c.GetSpecification(ctx, f.spec, 0)
		if err != nil {
			return err
		}
		if len(definition.GetRules()) > 0 { // their programs show which fields are metadata
			if definition, err = compile.Specification(definition); err != nil {
				return fmt.Errorf("this release of spex cannot read the rules of %q: %w", f.spec, err)
			}
		}
		r := newReplayer(c, a.Namespace(), f.spec, definition, f.concurrency)
		r.actionsOnly = f.actions
		log.Declare(declaredFields(definition))
		if err := r.clock.prepare(ctx, a, definition, log, path, f); err != nil {
			return err
		}
		started := a.Now()
		bar := a.StartProgress(func() string { return r.progress(a.Now().Sub(started)) })
		runErr := r.run(ctx, log.Cases())
		bar.Stop()
		logfile.PrintNotes(a, log)
		out := r.summary(a.Now().Sub(started))
		return reportReplay(a, r, out, f, runErr)
	})
}

// reportReplay shows the summary and returns an error if the exit status must not be 0.
func reportReplay(a *cli.App, r *replayer, out replayJSON, f replayFlags, runErr error) error {
	for _, problem := range r.problems.list() {
		a.Notef("%s", problem)
	}
	if hidden := r.problems.hidden(); hidden > 0 {
		a.Notef("... and %s more", cli.Plural(hidden, "failed case"))
	}
	if runErr != nil {
		if out.Events > 0 {
			a.Notef("%s of %s were replayed; run the same command again to continue: no step is recorded twice.",
				cli.Plural(out.Events-out.Errors, "event"), cli.Plural(out.Cases, "case"))
		}
		return runErr
	}
	timed := r.clock.on() && hasTimeouts(r.definition)
	if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawReplay(w, p, out, f.spec, timed) }); err != nil {
		return err
	}
	if timed {
		r.findings.noteTimeouts(a)
	}
	if n := r.gone.Load(); n > 0 {
		a.Warnf("the summary lacks the rules and timeouts of %s that the cluster has deleted or pruned: replay with another --prefix", cli.Plural(n, "case"))
	}
	r.clock.note(a)
	r.warnWithoutValue(a, f.log)
	if n := r.initDeviations.Load(); n > 0 {
		a.Warnf("%s deviated too; they are not counted as events", cli.Plural(n, "initialisation"))
	}
	deviations := out.Conformance.deviating() + r.initDeviations.Load()
	switch {
	case out.Errors > 0:
		return fmt.Errorf("%s not recorded", cli.Plural(out.Errors, "event"))
	case f.fail && deviations > 0:
		return cli.AnswerNo("%s", cli.Plural(deviations, "deviating step"))
	case f.fail && out.violatedRules() > 0:
		return cli.AnswerNo("%s", cli.Plural(out.violatedRules(), "violated rule"))
	case f.fail && out.Timeouts > 0 && r.definition.GetErrorPolicy().GetTransitionTimeout() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT:
		return cli.AnswerNo("%s", cli.Plural(out.Timeouts, "timeout"))
	case f.fail && out.Conformance.Pending > 0:
		return cli.AnswerNo("%s without a verdict: run the command again, or with another --prefix if the verdicts are no longer kept", cli.Plural(out.Conformance.Pending, "step"))
	}
	return nil
}

func drawReplay(w io.Writer, p cli.Painter, r replayJSON, specName string, timed bool) {
	number := countCell[int64]
	t := cli.NewTable("REPLAYED", specName)
	t.Right[1] = true
	t.Row("cases", r.Cases)
	t.Row("events", r.Events)
	t.Row("  ok", number(r.Conformance.OK, cli.Good))
	t.Row("  new", number(r.Conformance.New, cli.Warn))
	t.Row("  unclear", number(r.Conformance.Unclear, cli.Warn))
	t.Row("  forbidden", number(r.Conformance.Forbidden, cli.Bad))
	t.Row("  pending", number(r.Conformance.Pending, cli.Warn))
	t.Row("  errors", number(r.Errors, cli.Bad))
	if timed {
		t.Row("timeouts", number(r.Timeouts, cli.Bad))
	}
	t.Row("retries", number(r.Retries, cli.Plain))
	t.Row("seconds", fmt.Sprintf("%.2f", r.Seconds))
	t.Row("events per second", fmt.Sprintf("%.0f", r.EventsPerSecond))
	t.Write(w, p)
	drawReplayRules(w, p, r.Rules)
	if r.Conformance.deviating() > 0 || r.violatedRules() > 0 {
		cli.Printf(w, "\nSee what deviated: spex deviations --spec %s\n", specName)
	}
}

// isTemporary reports whether an error is about the state of the cluster and not about the step.
func isTemporary(err error) bool {
	var failure *client.Error
	return errors.As(err, &failure) && failure.Temporary()
}
