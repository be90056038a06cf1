package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server/metrics"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/wire/capacity"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type ingestOptions struct {
	dryRun, moreFollows, readAgain bool
	gates                          view.Gates
	gateGiven                      bool
	metricsListen                  string
	log                            inputs.LogOptions
	specs                          []string
	comparing                      source.Comparing
	overrides                      mapping.Overrides
	outbox                         outboxOptions
}

// minCompareRate keeps the pause after a query far below the time for which a snapshot may be idle.
const minCompareRate = 1000

// NewCommand returns the command spex ingest.
func NewCommand(a *cli.App) *cobra.Command {
	o := ingestOptions{gates: view.Gates(triage.WholeGate())}
	cmd := &cobra.Command{
		Use:   "ingest MAPPING",
		Short: "Check a system by its database, topics or logs, without changing its code",
		Long: `Read records from PostgreSQL, Kafka or JSON Lines, and report them to Spex as steps.
MAPPING is a YAML file that names the source, and says which steps a record is:

  name: jobs
  source:
    jsonl: {file: jobs.log, follow: true}
  steps:
    - spec: job
      id: e.job_id
      state: e.status
      time: e.time
      begins: e.status == "created"

Instances that are already under way are adopted. A record that is read twice counts once,
so the command can be stopped, killed and started again at any time. It waits while Spex
or the source is away, or a specification is missing. Deadlines and timeouts go by the
times of the records, and wait while the command is behind or stopped.

It warns of actions, states and fields in the mapping that do not fit the specifications, and
of fields that a rule reads but no step has. It converts values by the newest version of each
specification; with a token that may not read them, it sends values as they are written. Ten
seconds after the first record, and at the end, it names the steps that have matched nothing.

It runs until the input ends or it is interrupted. Then it takes up to five seconds to store
what it has read; a second signal ends it at once. It prints a summary of this run, and the
deviations of its specifications, also earlier ones. The exit status is 3 after an error, or
if steps still wait to be stored. A bad record is an error only with on_bad_record: stop.

A run over files without follow, or over standard input, is judged. Its status is 1 for an
open deviation of this input, for an open entry under NOT CHECKED, or if nothing was checked,
and 3 if it is interrupted. Any other run is judged only if you give --fail-on-deviation.

With --outbox there is no MAPPING: the rows of that table are steps, which services have
inserted in their own transactions. The database is PostgreSQL, MySQL or MariaDB.

docs/ingest.md#the-mapping has the keys of a mapping and of its steps. See docs/postgres.md
for the source postgres, and docs/outbox.md#run-the-relay for the outbox.
` + sourceKeysHelp,
		Example: `  spex ingest jobs.yaml --dry-run
  spex ingest jobs.yaml --metrics-listen 127.0.0.1:7310
  spex ingest --outbox spex_outbox`,
		Args: o.outbox.checkArguments,
		RunE: func(c *cobra.Command, args []string) error {
			o.gateGiven = c.Flags().Changed("fail-on-deviation") || c.Flags().Changed("fail-on-unchecked")
			return runIngest(c.Context(), a, args, o)
		},
	}
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "print the steps; ask no node, and confirm nothing to the source")
	cmd.Flags().BoolVar(&o.moreFollows, "more-follows", false, "let deadlines wait at the end of the input, since another run will bring later records")
	cmd.Flags().StringArrayVar(&o.specs, "spec", nil, "with --dry-run: compare the mapping with the specification in this `file`, and convert values to its types; repeatable")
	cmd.Flags().BoolVar(&o.readAgain, "read-again", false, "read the source from its start, and judge its instances anew; with PostgreSQL, read the rows that give totals. Stop other copies first")
	cmd.Flags().BoolVar(&o.comparing.AtStart, "compare", false, "with PostgreSQL: first compare the instances with the rows, and list what has changed without a record")
	cmd.Flags().DurationVar(&o.comparing.Every, "compare-every", 0, "with PostgreSQL: compare again after this `duration`, such as 24h (default: only after a migration)")
	cmd.Flags().IntVar(&o.comparing.Rate, "compare-rate", 500_000, "the most `rows` and instances that a comparison reads in a second")
	cmd.Flags().StringSliceVar(&o.overrides.Ignore, "ignore", nil, "`values` that when and once leave out on purpose, or any; like the key ignore, for all steps")
	cmd.Flags().DurationVar(&o.overrides.MaxStall, "max-stall", 0, "with Debezium: take the database to be quiet after this `duration` without a record; replaces the key max_stall")
	cmd.Flags().StringVar(&o.overrides.Values, "values", "", "with PostgreSQL: `how` char(n), citext and money are read, canonical or printed; replaces the key values")
	cmd.Flags().Var(&o.overrides.NumberIDs, "number-ids", eventlog.UsageNumberIDs)
	o.outbox.flags(cmd)
	o.gates.Flags(cmd)
	cmd.Flags().StringVar(&o.metricsListen, "metrics-listen", "", "`host:port` for /metrics, /healthz and /readyz (default: none)")
	o.log.Flags(cmd)
	cmd.AddCommand(newDropSlotCommand(a), newReleaseCommand(a))
	return cmd
}

// ReadMapping reads a mapping file. Standard input is left to the records.
func ReadMapping(_ *cli.App, path string) (*mapping.Mapping, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, mapping.MaxBytes+1))
	if err != nil {
		return nil, err
	}
	return mapping.Parse(path, text)
}

// PipelineOptions returns what every run of a mapping has.
func PipelineOptions(a *cli.App, m *mapping.Mapping, l inputs.LogOptions) (ingest.Options, error) {
	stderr := a.Stderr
	if a.StderrTTY && a.Env("TERM") != "dumb" {
		stderr = overProgress{stderr}
	}
	logger, err := l.Logger(stderr)
	return ingest.Options{Mapping: m, Getenv: a.Env, Stdin: a.Stdin, Log: logger, Describe: a.Describe, Namespace: a.Namespace()}, err
}

// overProgress writes lines in the place of the progress line of a terminal.
type overProgress struct{ io.Writer }

func (w overProgress) Write(line []byte) (int, error) {
	_, err := w.Writer.Write(append([]byte("\r\x1b[K"), line...))
	return len(line), err
}

func runIngest(ctx context.Context, a *cli.App, args []string, o ingestOptions) error {
	if o.dryRun && o.gateGiven && o.gates.Any() {
		return cli.Usagef("--dry-run judges nothing: leave out --fail-on-deviation and --fail-on-unchecked")
	}
	if !o.dryRun && len(o.specs) > 0 {
		return cli.Usagef("--spec is for --dry-run: any other run gets the specifications from Spex")
	}
	if o.dryRun && o.readAgain {
		return cli.Usagef("--dry-run judges nothing: leave out --read-again")
	}
	m, err := o.mapping(a, args)
	if err != nil {
		return err
	}
	if err := m.Override(o.overrides); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := o.checkComparing(m); err != nil {
		return err
	}
	options, err := PipelineOptions(a, m, o.log)
	if err != nil {
		return err
	}
	options.Comparing = o.comparing
	ends := m.Source.Abilities().Ends
	if !ends && !o.gateGiven { // to be stopped is how such a run ends
		o.gates = view.Gates{}
	}
	if o.dryRun {
		options.Look, options.DryRun = stepPrinter(a), true
		if options.Specifications, err = readSpecs(a, m, o.specs); err != nil {
			return err
		}
		counts, err := RunPipeline(ctx, a, options, o.metricsListen, !a.StdoutTTY)
		if err == nil {
			a.Notef("%s; nothing was sent", DescribeRecords(counts))
		}
		return err
	}
	return a.WithQuietClient(ctx, max(a.Options.Timeout/3, cli.MinAttempt), func(c *client.Client) error {
		options.Cluster, options.Memos, options.ReadAgain = c, c, o.readAgain
		options.SetWatermark, options.MoreFollows = c.SetWatermark, o.moreFollows
		options.Relaying = c
		var before view.Standing
		if o.gates.Any() {
			specs, _ := ingest.SpecsOf(ctx, c, m) // without an earlier list, all deviations count
			before = view.ReadStanding(ctx, a, c, specs...)
		}
		counts, err := o.follow(ctx, a, options, args)
		mustReachEnd := ends && o.gates.Any()
		if mustReachEnd && err == nil && ctx.Err() != nil {
			err = errors.New("interrupted before the end of the input, so the rest is not checked: run the command again")
		}
		if err != nil && counts.Records == 0 {
			return err
		}
		summary, standing := ingestToJSON(m.Name, counts), o.gates.ReadStanding(ctx, a, c, counts.Specs...)
		standing.Source = m.Name
		if summary.Kept > 0 {
			standing.NotChecked("kept", cli.Plural(summary.Kept, "instance")+" not judged anew",
				"Give --read-again all records of an instance, oldest first. One with steps from a service stays as it is.")
		}
		var verdict error
		if err == nil {
			verdict = o.judge(summary, counts.Faults, standing, before)
		} else {
			_ = standing.Fail("the input was not stored to its end") // err says more
		}
		summary.Specs = standing.JSON()
		err = errors.Join(err, a.Emit(summary, func(w io.Writer, p cli.Painter) {
			summary.draw(w, p)
			standing.Draw(w, p)
		}))
		standing.Warn(a)
		return cmp.Or(err, verdict)
	})
}

// judge returns the error of a run that fails the gate. before is the standing at its start.
func (o ingestOptions) judge(s ingestJSON, faults ingest.Faults, standing, before view.Standing) error {
	unjudged := s.Refused + s.Waiting + s.Effects["unknown"] + s.Effects["forgotten"] + s.Effects["maybe_erased"] + s.Effects["maybe_repeated"]
	if o.gates.Any() && s.Steps == unjudged {
		return standing.Fail("nothing was checked: no record became a step")
	}
	if s.Effects["already_read"] > 0 { // an earlier run has stored a part of this input, so a retry must not pass
		before = view.Standing{}
	}
	if s.Refused > 0 && !o.readAgain { // a second reading replaces steps, so the counts need not grow
		standing.RefusedSince = &before
	}
	// A deviation does not grow if a service has reported the faulty step before.
	grown := before.Since()
	return standing.Check(o.gates, func(d *spexv1.DeviationInfo) bool { return grown(d) || faults.Has(d) })
}

func (o ingestOptions) mapping(a *cli.App, args []string) (*mapping.Mapping, error) {
	if o.outbox.Table == "" {
		return ReadMapping(a, args[0])
	}
	if len(o.specs) > 0 {
		return nil, cli.Usagef("an outbox has no mapping to compare: leave out --spec")
	}
	return o.outbox.Mapping(a)
}

func (o ingestOptions) checkComparing(m *mapping.Mapping) error {
	wanted := o.comparing.AtStart || o.comparing.Every != 0
	switch {
	case o.comparing.Rate < minCompareRate:
		return cli.Usagef("--compare-rate must be at least %d", minCompareRate)
	case o.comparing.Every < 0:
		return cli.Usagef("--compare-every must not be negative")
	case wanted && o.dryRun:
		return cli.Usagef("--dry-run has no instances to compare: leave out --compare and --compare-every")
	case wanted && !m.Source.Abilities().ReadsAllRows:
		return cli.Usagef("only PostgreSQL has rows to compare: leave out --compare and --compare-every")
	}
	return nil
}

// readSpecs reads the files of --spec.
func readSpecs(a *cli.App, m *mapping.Mapping, files []string) (defs []*typesv1.Specification, err error) {
	specs, err := inputs.ParseSpecs(a, files)
	if err != nil {
		return nil, err
	}
	for _, s := range specs {
		def := s.Proto()
		if !slices.Contains(m.Specs(), def.GetName()) {
			return nil, cli.Usagef("--spec: no step of the mapping has the specification %q: they have %s", def.GetName(), wording.List(m.Specs(), "and"))
		}
		defs = append(defs, def)
	}
	return defs, nil
}

// RunPipeline runs a mapping, with a listener for monitors unless listen is empty.
func RunPipeline(ctx context.Context, a *cli.App, o ingest.Options, listen string, progress bool) (ingest.Counts, error) {
	p, err := ingest.New(o)
	if err != nil {
		return ingest.Counts{}, err
	}
	if listen != "" {
		stop, err := serveMonitors(p, listen, o.Log)
		if err != nil {
			return ingest.Counts{}, err
		}
		defer stop()
	}
	if progress {
		defer a.StartProgress(func() string { return ingestProgress(p.Counts()) }).Stop()
	}
	if o.Look == nil {
		a.EndsSlowly("storing what has been read", o.Log)
	}
	err = p.Run(ctx)
	return p.Counts(), err
}

func serveMonitors(p *ingest.Pipeline, address string, log *slog.Logger) (stop func(), err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--metrics-listen: %w", err)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(p.Collector(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	limited := capacity.LimitListener(listener, capacity.Monitors.Limit(), log)
	server := &http.Server{
		Handler:           limited.Handler(metrics.NewHandler(metrics.HandlerOptions{Gatherer: registry, Ready: p.Ready, Logger: log})),
		ReadHeaderTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 5 * time.Minute,
	}
	log.Info("serving metrics", "address", listener.Addr().String())
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(limited) }) // it ends with Close
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}
