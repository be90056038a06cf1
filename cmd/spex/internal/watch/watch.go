package watch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const watchLong = `Stream the reports of all shards while things happen: forbidden steps, broken rules, missed
deadlines, timeouts, lost steps, possible deviations, and instances that begin or are removed.
A step is shown with its event time, its conformance, the explanation and its data. A report
"withdrawn" takes back an earlier one, since a late step has shown that it was wrong. If you
choose reports with --kind, add withdrawn to hear of that. No report tells of the end of a
possible deviation.

Every report arrives at least once, in order for each shard. When a server goes away,
the watch continues at the same place with another address of --addr. With -o json
every report is one line with a cursor, and --from CURSOR continues after that report,
also in a later run. If the cluster dropped reports before the watch could read them,
the watch reports a gap.

The text has one line for a step, even if it has several reports, and one line for a change
that every shard reports, such as a new version. -o json has every report.

The watch ends with an interrupt, or after --limit reports.`

// watchFlags are the flags of spex watch.
type watchFlags struct {
	specs, kinds  []string
	allNamespaces bool
	from          string
	limit         int
	heartbeat     time.Duration
}

// NewCommand returns the command spex watch.
func NewCommand(a *cli.App) *cobra.Command {
	f := watchFlags{heartbeat: client.DefaultHeartbeat}
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Stream deviations, timeouts and other reports",
		Long:  watchLong,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			opts, err := f.options()
			if err != nil {
				return err
			}
			return a.WithQuietClient(cmd.Context(), max(a.Options.Timeout/3, cli.MinAttempt), func(c *client.Client) error {
				if !f.allNamespaces {
					view.WarnUnknownSpecs(cmd.Context(), a, c, f.specs)
				}
				return watchReports(cmd.Context(), a, c, opts, f.limit)
			})
		},
	}
	cmd.Flags().StringArrayVar(&f.specs, "spec", nil, "only reports about the specification with this `name`, repeatable")
	cmd.Flags().StringSliceVar(&f.kinds, "kind", nil, "only reports of this `kind`, repeatable or with commas: "+strings.Join(KindNames(), ", "))
	cmd.Flags().BoolVar(&f.allNamespaces, "all-namespaces", false, "reports of all namespaces")
	cmd.Flags().StringVar(&f.from, "from", "now", "where to begin: now, oldest, or the `cursor` of an earlier report")
	cmd.Flags().IntVar(&f.limit, "limit", 0, "end after printing this many reports; 0 means never")
	cmd.Flags().Var((*cli.Duration)(&f.heartbeat), "heartbeat", "longest time without a message from a healthy server, from 100ms to 1m")
	return cmd
}

// KindNames returns the names of all kinds of reports, in their order.
func KindNames() []string {
	var list []string
	for n := range typesv1.ReportKind_name {
		if n != 0 {
			list = append(list, view.KindName(typesv1.ReportKind(n)))
		}
	}
	slices.SortFunc(list, func(a, b string) int { return int(kindOf(a) - kindOf(b)) })
	return list
}

// kindOf returns the kind of reports with this name, or REPORT_KIND_UNSPECIFIED if there is no such kind.
func kindOf(name string) typesv1.ReportKind {
	return typesv1.ReportKind(typesv1.ReportKind_value["REPORT_KIND_"+strings.ToUpper(name)])
}

func (f *watchFlags) options() (client.WatchOptions, error) {
	opts := client.WatchOptions{Specs: f.specs, AllNamespaces: f.allNamespaces, Heartbeat: f.heartbeat}
	for _, name := range f.kinds {
		k := kindOf(name)
		if k == typesv1.ReportKind_REPORT_KIND_UNSPECIFIED {
			return opts, cli.Usagef("--kind %q is unknown: give one of %s", name, strings.Join(KindNames(), ", "))
		}
		opts.Kinds = append(opts.Kinds, k)
	}
	switch f.from {
	case "now":
	case "oldest":
		opts.Oldest = true
	case "":
		return opts, cli.Usagef("--from is empty: give now, oldest or a cursor")
	default:
		opts.Cursor = f.from
	}
	if f.limit < 0 {
		return opts, cli.Usagef("--limit must not be negative")
	}
	return opts, nil
}

// watchReports writes reports as they come.
func watchReports(ctx context.Context, a *cli.App, c *client.Client, opts client.WatchOptions, limit int) error {
	var cursor, trouble string
	opts.OnProgress = func(p client.WatchProgress) {
		if cursor == "" && opts.Cursor == "" && !opts.Oldest && a.StderrTTY {
			a.Notef("Watching from now on; an interrupt ends it.")
		}
		if p.Reports == 0 {
			cursor = p.Cursor
		}
		if now := failuresText(p.Failures); now != trouble {
			if trouble = now; now == "" {
				a.Notef("All shards can be read again.")
			} else {
				a.Warnf("%s cannot read all shards at the moment; their reports come later: %s", p.Address, now)
			}
		}
	}
	seen, shown := 0, newShown()
	deviations := len(opts.Kinds) == 0 || slices.Contains(opts.Kinds, client.ReportDeviation)
	for r, err := range c.Watch(ctx, opts) {
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			if err := writeGap(a, gap, r.Cursor); err != nil {
				return err
			}
			continue
		case err != nil && ctx.Err() != nil:
			if cursor != "" {
				a.Notef("To continue from here: spex watch --from %s", cursor)
			}
			return nil
		case err != nil:
			return err
		}
		cursor = r.Cursor
		e := reportToEvent(r)
		repeats := deviations && r.GetKind() == client.ReportRunViolation && e.AlsoDeviation
		if a.Options.Output != cli.OutputJSON && (repeats || shown.seen(e)) {
			continue
		}
		if err := writeEvent(a, e); err != nil {
			return err
		}
		if seen++; seen == limit {
			return nil
		}
	}
	return nil
}

func failuresText(list []*spexv1.ShardFailure) string {
	var parts []string
	for i, f := range list {
		if i == 3 {
			parts = append(parts, fmt.Sprintf("and %d more", len(list)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("shard %d (%s)", f.GetShard(), f.GetError().GetMessage()))
	}
	return strings.Join(parts, ", ")
}

// WatchJSON is one line of watch: a report, or a gap, whose kind is "gap".
type WatchJSON struct {
	Kind        string               `json:"kind"` // `gap`, or the kind of the report
	Shard       uint32               `json:"shard"`
	ID          *uint64              `json:"id"`   // identifies the report within its shard; null for a gap
	Time        view.JSONTime        `json:"time"` // the time of its log entry; null for a gap
	Namespace   string               `json:"namespace"`
	Spec        string               `json:"spec"`
	SpecVersion uint64               `json:"spec_version"`
	Instance    string               `json:"instance"` // empty for a model; for `joint_deviation`, the first that took the step
	Incarnation uint64               `json:"incarnation"`
	Seq         uint64               `json:"seq"`
	State       string               `json:"state"`      // the state of the instance at that time
	Transition  *view.TransitionJSON `json:"transition"` // for a deviation, the step
	EventTime   view.JSONTime        `json:"event_time"`
	view.OutcomeJSON
	AlsoDeviation bool                   `json:"also_deviation"` // for `run_violation`: the step has a `deviation` report too; skip this one to count steps
	LossReason    *string                `json:"loss_reason"`    // for `lost_step`, the [reason](#values-that-many-commands-use)
	Judgement     *view.JudgementJSON    `json:"judgement"`      // for a deviation
	Mode          *string                `json:"mode"`           // for `model_mode`, the new mode of the shard; a shard may leave out the first mode of a version
	ModeRevision  uint64                 `json:"mode_revision"`
	Deadline      view.JSONTime          `json:"deadline"`      // for a timeout or prune, the deadline that passed
	Rejected      bool                   `json:"rejected"`      // the error policy rejects the timeout, run violation or finding
	RunViolation  *view.RunViolationJSON `json:"run_violation"` // for `run_violation`
	Joint         *view.JointJSON        `json:"joint"`         // for `joint_deviation`
	Gap           *gapJSON               `json:"gap"`           // for `gap`: reports of the shard that are gone
	Cursor        string                 `json:"cursor"`        // the `--from` that continues here; a gap and a few lines may come again
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed bool `json:"allowed"`

	Finding *view.RuleFindingJSON `json:"finding"` // for the kinds of rules, `withdrawn`, and the timeout of a state
	Data    map[string]string     `json:"data"`    // the data of the step

	DeviationID string `json:"deviation_id"` // the id in `spex deviations` that the report counts for, or withdraws from; else empty
	Revisable   bool   `json:"revisable"`    // a late step may still withdraw the report

	Possible *view.PossibleJSON `json:"possible,omitempty"` // only for `possible_deviation`
}

// gapJSON states which reports of a shard are missing because the cluster no longer has them.
type gapJSON struct {
	AfterID   uint64   `json:"after_id"`   // the ids above this one
	ThroughID uint64   `json:"through_id"` // up to this one
	Kinds     []string `json:"kinds"`      // as far as they were of these kinds
}

func reportToEvent(r client.Report) WatchJSON {
	id := r.GetId()
	out := WatchJSON{
		Kind: view.KindName(r.GetKind()), Shard: r.GetShard(), ID: &id, Time: view.TimeJSON(r.GetTime()),
		Namespace: r.GetNamespace(), Spec: r.GetSpec(), SpecVersion: r.GetSpecVersion(),
		Instance: r.GetInstance(), Incarnation: r.GetIncarnation(), Seq: r.GetSeq(), State: r.GetState(),
		Judgement: view.JudgementToJSON(r.GetJudgement()), ModeRevision: r.GetModeRevision(),
		Deadline: view.TimeJSON(r.GetDeadline()), Rejected: r.GetRejected(), RunViolation: view.RunViolationToJSON(r.GetRunViolation()),
		Joint: view.JointToJSON(r.GetJoint()), Cursor: r.Cursor,
		OutcomeJSON: view.OutcomeToJSON(r), Allowed: r.GetAllowed(), AlsoDeviation: r.GetAlsoDeviation(), EventTime: view.TimeJSON(r.GetEventTime()),
		Data: view.DataJSON(r.GetData()), DeviationID: r.GetDeviationId(), Revisable: r.GetRevisable(),
	}
	if f := r.GetFinding(); f != nil {
		out.Finding = new(view.RuleFindingToJSON(f))
	}
	if p := r.GetPossible(); p != nil {
		out.Possible = new(view.PossibleToJSON(p))
	}
	if t := r.GetTransition(); t != nil {
		j := view.TransitionToJSON(t)
		out.Transition = &j
	}
	if m := r.GetModelMode(); m != typesv1.ModelMode_MODEL_MODE_UNSPECIFIED {
		name := view.ModeName(m)
		out.Mode = &name
	}
	if r.GetKind() == client.ReportLostStep {
		out.LossReason = new(view.EnumName(r.GetLossReason().String(), "LOSS_REASON_"))
	}
	return out
}

// writeEvent writes one report at once: as a line of JSON, or for people.
func writeEvent(a *cli.App, e WatchJSON) error {
	if a.Options.Output == cli.OutputJSON {
		return cli.WriteJSONLine(a.Stdout, e)
	}
	return a.EmitText(func(w io.Writer, p cli.Painter) { drawEvent(w, p, e) })
}

// writeGap writes which reports are missing, with one document or line per shard.
func writeGap(a *cli.App, gap *client.GapError, cursor string) error {
	for _, g := range gap.Gaps {
		if a.Options.Output == cli.OutputJSON {
			e := WatchJSON{Kind: "gap", Shard: g.GetShard(), Cursor: cursor, Data: view.DataJSON(nil), Gap: &gapJSON{
				AfterID: g.GetAfterId(), ThroughID: g.GetThroughId(), Kinds: cli.MapSlice(g.GetKinds(), view.KindName),
			}}
			if err := cli.WriteJSONLine(a.Stdout, e); err != nil {
				return err
			}
			continue
		}
		a.Warnf("shard %d: the reports %d to %d of these kinds are gone: %s", g.GetShard(), g.GetAfterId()+1, g.GetThroughId(),
			strings.Join(cli.MapSlice(g.GetKinds(), view.KindName), ", "))
	}
	return nil
}
