package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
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
	stepFlags
	spec        string
	concurrency int
	gates       view.Gates
	live        bool
	continues   bool
}

// NewReplayCommand returns the command spex replay.
func NewReplayCommand(a *cli.App) *cobra.Command {
	f := replayFlags{gates: view.Gates(triage.WholeGate())}
	cmd := &cobra.Command{
		Use:   "replay LOG",
		Short: "Check the conformance of an event log, with each case as an instance",
		Long: `Feed an event log to the cluster: each case becomes an instance of the specification, and
each of its events a step. 'spex log check' gives the same results without a cluster.

The summary counts the steps by conformance. It also has the timeouts, and for each rule
the instances in which it was broken, overdue or unchecked.

The exit status is 1 for a deviation of this log that is not marked as known, for an open
entry under NOT CHECKED, or if the log has no step. It is 3 if a step was not recorded.
` + stepsHelp + ` After the replay, only transition_timeout also passes
by the clock of the cluster. To import instances that programs will continue, give --live:
all their deadlines then pass by that clock, at once if they are in the past.

Cases are spread over --concurrency workers; the steps of a case stay in order.
The ids of the requests follow from the case and the position of the event, so the
command can be run again, even after it was killed half way: no step is recorded twice.
If the log has changed since, the command names the event that differs: give --prefix, or
delete the instance, and replay again.

With --continue, the log is a later export: a case whose instance exists goes on after its
last step. Events that the instance has already, with the same times, count once. A case is
refused if it has a new event that belongs before that last step.

Unless --timeout is given, a request is retried for up to a minute. Name several
nodes with --addr, so that the replay continues when one of them is down.
` + inputs.LogHelp,
		Example: "  spex replay orders.csv --spec order\n  spex replay orders-tuesday.csv --spec order --continue",
		Args:    cli.ExactArgs("LOG"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("timeout") {
				a.Options.Timeout = max(a.Options.Timeout, replayTimeout)
			}
			return runReplay(cmd, a, args[0], f)
		},
	}
	f.register(cmd)
	cmd.Flags().StringVar(&f.spec, "spec", "", "specification of the instances (required)")
	cmd.Flags().StringVar(&f.log.Prefix, "prefix", "", "`text` before the case in the id of the instance")
	cmd.Flags().BoolVar(&f.continues, "continue", false, "the log is a later export: cases go on after the steps that their instances have")
	cmd.Flags().BoolVar(&f.live, "live", false, "the instances go on: all deadlines pass by the clock of the cluster")
	cmd.MarkFlagsMutuallyExclusive("live", "until")
	cmd.Flags().IntVar(&f.concurrency, "concurrency", 256, "cases in flight at a time")
	f.gates.Flags(cmd)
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
		return cli.Usagef("%v%s", err, f.fileHint())
	}
	return f.stepFlags.check()
}

// fileHint returns what to do if --spec seems to name a file, and otherwise "".
func (f *replayFlags) fileHint() string {
	if !inputs.NamesSpec(f.spec) {
		return ""
	}
	return fmt.Sprintf("; --spec takes the name of a specification that a cluster has: to check a log against a file, without a server, run 'spex log check LOG %s'", f.spec)
}

func runReplay(cmd *cobra.Command, a *cli.App, path string, f replayFlags) error {
	ctx := cmd.Context()
	if err := f.check(); err != nil {
		return err
	}
	log, err := f.log.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	log.NoteShortenedIDs()
	return a.WithQuietClient(ctx, replayAttempt, func(c *client.Client) error {
		// Without this check, an unknown specification would fail every case.
		definition, version, err := c.GetSpecification(ctx, f.spec, 0)
		if err != nil && f.fileHint() != "" && ctx.Err() == nil {
			return cli.Usagef("cannot read the specification %q from a cluster%s", f.spec, f.fileHint())
		} else if err != nil {
			return err
		}
		if len(definition.GetRules()) > 0 { // their programs show which fields are metadata
			if definition, err = compile.Specification(definition); err != nil {
				return fmt.Errorf("this release of spex cannot read the rules of %q: %w", f.spec, err)
			}
		}
		r := newReplayer(c, a.Namespace(), f.spec, definition, f.concurrency)
		r.continues, r.findings.version = f.continues, version
		r.doubts.prefix = f.log.Prefix
		if f.continues {
			log.KeepOverruledTimes()
		}
		if r.reading, err = f.reading(cmd, definition, log); err != nil {
			return err
		}
		r.clock.hasDeadlines = logcheck.HasDeadlines(definition)
		r.clock.wanted = r.clock.hasDeadlines && !f.live
		if err := r.clock.prepare(ctx, a, log, path, &f.stepFlags); err != nil {
			return err
		}
		started := a.Now()
		bar := a.StartProgress(func() string { return r.progress(a.Now().Sub(started)) })
		runErr := asUsage(r.run(ctx, r.reading.Cases()))
		if selects := []string{"where", "from", "to", "skip-cases", "max-cases"}; runErr == nil && f.continues && !slices.ContainsFunc(selects, cmd.Flags().Changed) {
			runErr = r.expireOthers(ctx, f.log.Prefix)
		}
		if runErr == nil {
			chosen := slices.ContainsFunc([]string{"timestamp", "activity", "state", "from-state", "time-zone", "zone-column"}, cmd.Flags().Changed)
			untimed := log.Given().Timestamp == eventlog.NoColumn
			runErr = r.doubts.store(ctx, c, f.spec, chosen && !untimed)
		}
		if runErr == nil && f.continues {
			runErr = r.misfits.store(ctx, c, f.spec)
		}
		bar.Stop()
		inputs.PrintLogNotes(a, log)
		r.noteReading(a)
		r.unjudged = r.countOlder(ctx)
		out := r.summary(a.Now().Sub(started))
		return reportReplay(ctx, a, r, log, out, f, runErr)
	})
}

// reportReplay shows the summary and returns an error if the exit status must not be 0.
func reportReplay(ctx context.Context, a *cli.App, r *replayer, log *eventlog.Log, out ReplayJSON, f replayFlags, runErr error) error {
	for _, problem := range r.problems.list() {
		a.Notef("%s", problem)
	}
	if hidden := r.problems.hidden(); hidden > 0 {
		a.Notef("... and %s more", cli.Plural(hidden, "failed instance"))
	}
	if runErr != nil {
		if out.Events > 0 {
			a.Notef("%s of %s were replayed; run the same command again to continue: no step is recorded twice.",
				cli.Plural(out.Events-out.Errors, "step"), cli.Plural(out.Cases, "instance"))
		}
		return runErr
	}
	timed := r.clock.wanted && logcheck.HasTimeouts(r.definition)
	standing := f.gates.ReadStanding(ctx, a, r.client, f.spec)
	r.addUnchecked(standing, log)
	verdict := r.judge(f.gates, standing, out)
	out.Specs, out.Notes = standing.JSON(), log.Notes()
	if err := a.Emit(out, func(w io.Writer, p cli.Painter) {
		drawReplay(w, p, out, f.spec, timed)
		drawReplayRules(w, p, out.Rules, standing)
		standing.Draw(w, p)
	}); err != nil {
		return err
	}
	standing.Warn(a)
	if timed {
		r.findings.noteTimeouts(a)
	}
	if n := r.gone.Load(); n > 0 {
		a.Warnf("the summary lacks the rules and timeouts of %s that the cluster has deleted or pruned: replay with another --prefix", cli.Plural(n, "instance"))
	}
	r.clock.note(a, " For instances that go on, replay with --live.")
	r.values.warn(a, log, f.log, r.definition)
	r.noteCases(a)
	if n := r.initDeviations.Load(); n > 0 {
		a.Warnf("%s deviated too; beginnings are not among the steps in the log", cli.Plural(n, "beginning"))
	}
	return verdict
}

// addUnchecked adds to a standing what only the replay knows to be unchecked.
func (r *replayer) addUnchecked(standing view.Standing, log *eventlog.Log) {
	add := func(n int64, reason, unit, what, advice string) {
		if n > 0 {
			standing.NotChecked(reason, cli.Plural(n, unit)+" "+what, advice)
		}
	}
	add(r.unjudged, "older_version", "instance", "of an earlier replay kept another version of the specification",
		"That version lacks rules or timeouts: replay with another --prefix.")
	if r.reading.ReadsTimes() {
		add(r.doubts.retimed.Load(), "retimed", "instance", "kept the times of an earlier replay", "To check the times of this log, replay with another --prefix.")
	}
	add(r.shifted.Load(), "not_stored", "instance", "had the same steps at earlier times", "If these are new steps, give --continue.")
	for _, b := range slices.Concat(r.clock.spots(r.spec), inputSpots(r.spec, log, r.reading, r.repeats.get())) {
		standing.NotChecked(b.Reason, b.Title, b.Advice)
	}
}

// judge returns an error if the exit status must not be 0.
func (r *replayer) judge(gates view.Gates, standing view.Standing, out ReplayJSON) error {
	switch {
	case out.Errors > 0:
		why := cli.Plural(out.Errors, "step") + " not recorded"
		_ = standing.Fail(why) // the status is that of an error
		return errors.New(why)
	case gates.Any() && out.Cases == r.bare.Load() && out.Timeouts == 0:
		return standing.Fail("nothing was checked: the log has no step")
	}
	unsure := r.gone.Load() > 0 || out.Conformance.Pending > 0 // the findings of these cases or steps are not known
	own := func(d *spexv1.DeviationInfo) bool {
		switch {
		case unsure:
			return true
		case d.GetRule() != "":
			return slices.ContainsFunc(out.Rules, func(rule replayRuleJSON) bool { return rule.Name == d.GetRule() && rule.Broken+rule.Overdue > 0 })
		case d.GetKind() == triage.Timeout:
			return out.Timeouts > 0
		case d.GetConformance() == client.ConformanceNew:
			return out.Conformance.New+r.initDeviations.Load() > 0
		}
		return d.GetKind() != triage.Lost && out.Conformance.Unclear+out.Conformance.Forbidden+r.initDeviations.Load() > 0
	}
	if err := standing.Check(gates, own); err != nil {
		return err
	}
	// The steps of a log that is replayed again are not stored again, so they bring nothing back.
	if d := standing.Fixed(own); d != nil && gates.Deviation && !unsure {
		return standing.Fail(fmt.Sprintf("the log has deviations of the kind of %s, which is marked as fixed", d.GetId()))
	}
	return nil
}

func drawReplay(w io.Writer, p cli.Painter, r ReplayJSON, specName string, timed bool) {
	number := view.CountCell[int64]
	t := cli.NewTable("REPLAYED", specName)
	t.Right[1] = true
	t.Row("instances", r.Cases)
	t.Row("steps in the log", r.Events)
	t.Row("  ok", number(r.Conformance.OK, cli.Good))
	t.Row("  unchecked", number(r.Conformance.Unchecked, cli.Warn))
	t.Row("  new", number(r.Conformance.New, cli.Warn))
	t.Row("  unclear", number(r.Conformance.Unclear, cli.Warn))
	t.Row("  forbidden", number(r.Conformance.Forbidden, cli.Bad))
	t.Row("  pending", number(r.Conformance.Pending, cli.Warn))
	t.Row("  errors", number(r.Errors, cli.Bad))
	if r.RepeatedStates > 0 {
		t.Row("repeated states", r.RepeatedStates)
	}
	if timed {
		t.Row("timeouts", number(r.Timeouts, cli.Bad))
	}
	t.Row("retries", number(r.Retries, cli.Plain))
	t.Row("seconds", fmt.Sprintf("%.2f", r.Seconds))
	t.Row("steps per second", fmt.Sprintf("%.0f", r.EventsPerSecond))
	t.Write(w, p)
}

// isTemporary reports whether an error is about the state of the cluster and not about the step.
func isTemporary(err error) bool {
	var failure *client.Error
	return errors.As(err, &failure) && failure.Temporary()
}
