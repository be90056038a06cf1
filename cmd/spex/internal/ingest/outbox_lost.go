package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// lostFilter selects lost commits. Empty names select all.
type lostFilter struct {
	spec, source string
	since        time.Time
}

func newOutboxLostCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lost",
		Short: "List the instances whose steps a database has lost in a failover or a restore",
		Long: `List the instances with steps that Spex has stored, and that their database no longer has. These
are the ones to repair. The list comes from Spex, and needs no database.

An entry is "inferred" if the relay never read the lost row, and only a step of another service
suggests it. Such entries come once all relays have read ten seconds past the loss.

--csv has a row for each step. A text that a spreadsheet would take for a formula gets a leading
apostrophe there; -o json has the exact text.`,
		Example: `  spex outbox lost --since 1h
  spex outbox lost --source outbox.payments --csv > repair.csv`,
		Args: cobra.NoArgs,
	}
	var f lostFilter
	cmd.Flags().StringVar(&f.spec, "spec", "", "only the instances of this `specification`")
	cmd.Flags().StringVar(&f.source, "source", "", "only the losses of the source with this `name`, such as outbox.payments")
	since := cmd.Flags().String("since", "", "only the losses that were noticed from this `time` on: 24h, 7d, 2026-12-01 or 2026-12-01T18:00:00Z")
	asCSV := cmd.Flags().Bool("csv", false, "print the list as CSV")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		from, err := view.ParsePast(*since, a.Now(), 0)
		if err != nil {
			return cli.Usagef("--since: %v", err)
		}
		if *asCSV && a.Options.Output == cli.OutputJSON {
			return cli.Usagef("give either --csv or -o json")
		}
		f.since = from.AsTime()
		return a.WithClient(cmd.Context(), func(c *client.Client) error {
			list, err := f.read(cmd.Context(), a, c)
			if err != nil {
				return err
			}
			if *asCSV {
				a.Notef("%s", list.Summary())
				return a.WriteDocument(list.WriteCSV)
			}
			return a.Emit(list, list.Draw)
		})
	}
	return cmd
}

func (f lostFilter) selects(source string, at time.Time) bool {
	return cmp.Or(f.source, source) == source && !at.Before(f.since)
}

// read reads the lines before the instances, so that a loss in between does not look like instances that are gone.
func (f lostFilter) read(ctx context.Context, a *cli.App, c *client.Client) (list view.LostListJSON, err error) {
	lines, err := view.ListDeviations(ctx, a, c, &spexv1.ListDeviationsRequest{Spec: f.spec, Ids: []string{triage.NoID}})
	if err != nil {
		return list, err
	}
	if len(lines.GetFailures()) > 0 {
		return list, &client.PartialError{Failures: lines.GetFailures()}
	}
	all, err := view.ReadLost(ctx, c, f.spec)
	if err != nil {
		return list, err
	}
	for _, b := range view.LostLines(lines) {
		if f.selects(b.GetSource(), b.GetLastTime().AsTime()) {
			own := slices.DeleteFunc(slices.Clone(all), func(l view.LostInstanceJSON) bool { return l.Spec != b.GetSpec() || l.Source != b.GetSource() })
			list.Gone += b.GetCount() - min(b.GetCount(), view.CountLost(own))
		}
	}
	list.Instances = slices.DeleteFunc(all, func(l view.LostInstanceJSON) bool { return !f.selects(l.Source, l.Time.Time()) })
	for _, why := range f.doubts(lines) {
		a.Warnf("%s", why)
	}
	return list, nil
}

// doubts says why a short list may not mean that little was lost.
func (f lostFilter) doubts(lines *spexv1.ListDeviationsResponse) (list []string) {
	var sources []string
	for _, b := range triage.AllBlindSpots(lines) {
		sources = append(sources, b.GetSource())
		if b.GetKind() == triage.SourceBehind && settle.IsOutbox(b.GetSource()) {
			list = append(list, fmt.Sprintf("the source %q is behind or stopped, so the list may still grow", b.GetSource()))
		}
	}
	if lines.GetSummary().GetNothingChecked() {
		list = append(list, lines.GetSummary().GetGate())
	} else if f.source != "" && !slices.Contains(sources, f.source) {
		list = append(list, fmt.Sprintf("Spex knows no loss of a source %q: if you are unsure of its name, leave out --source", f.source))
	}
	slices.Sort(list)
	return slices.Compact(list)
}
