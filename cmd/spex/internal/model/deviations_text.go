package model

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// drawDeviation writes one deviation with its course and its newest instances. diagnosis may be nil. changes is the
// result of changesOf.
func drawDeviation(w io.Writer, p cli.Painter, d *spexv1.DeviationInfo, resp *spexv1.ListDeviationsResponse, diagnosis *spexv1.DiagnoseResponse, changes map[*spexv1.Occurrence]string) {
	cli.Printf(w, "%s  %s  %s\n", d.GetId(), d.GetState(), triage.Caption(d))
	rules := versionsOfRule(d, resp)
	if rest := afterTitle(d.GetRuleTitle(), rules); rest != "" {
		cli.Printf(w, "  %s\n", rest)
	}
	for _, note := range append(view.DeviationNotes(d, resp), view.ShowTriage(d)) {
		if note != "" {
			cli.Printf(w, "  %s\n", note)
		}
	}
	cli.Printf(w, "\n%s in %s", cli.Plural(d.GetCount(), "time"), cmp.Or(d.GetSpec(), "no specification"))
	if periods := resp.GetPeriods(); len(d.GetCourse()) > 0 {
		cli.Printf(w, "; for each %s since %s: %s", spec.FormatDuration(periods.GetLength().AsDuration()), cli.ShowSecond(periods.GetStart().AsTime()), sparkline(d.GetCourse()))
	}
	cli.Println(w, "")
	details := map[*spexv1.Occurrence]string{}
	for _, o := range d.GetOccurrences() {
		details[o] = changes[o]
		if details[o] == "" && len(d.GetOccurrences()) > 1 { // the explanation has the values of a single instance
			details[o] = valuesOf(o, rules)
		}
	}
	if diagnosis == nil {
		drawInstances(w, p, d.GetOccurrences(), details, d.GetSpec(), d.GetWhere())
		return
	}
	cli.Printf(w, "\n%s\n", diagnosis.GetAffected().GetText())
	for _, line := range diagnosis.GetLines() {
		cli.Printf(w, "  %s\n", line)
	}
	drawInstances(w, p, d.GetOccurrences(), details, "", "")
	if shown := uint64(len(d.GetOccurrences())); shown > 0 && shown < diagnosis.GetAffected().GetInstances() {
		cli.Println(w, "These are only examples.")
	}
	cli.Printf(w, "\nto list instances: spex deviations instances %s\n", d.GetId())
	if diagnosis.GetAffected().GetUnlistedFindings() > 0 {
		cli.Printf(w, "to search for the rest: %s\n", searchCommand(d.GetSpec(), d.GetWhere()))
	}
}

// drawBlindSpot writes one line of what was not checked, with its newest instances and the commands that mark it.
func drawBlindSpot(w io.Writer, p cli.Painter, b *spexv1.BlindSpot) {
	cli.Printf(w, "%s\n", view.BlindSpotTitle(b))
	for _, note := range view.BlindSpotNotes(b) {
		if note != "" {
			cli.Printf(w, "  %s\n", note)
		}
	}
	name := cmp.Or(b.GetPossible().GetReason(), b.GetKind())
	cli.Printf(w, "  See %s in docs/verdicts.md#not-checked.\n", name)
	drawInstances(w, p, b.GetOccurrences(), nil, b.GetSpec(), b.GetWhere())
	if example := b.GetExample().GetInstance(); view.IsPossible(b) && example != "" {
		cli.Printf(w, "to see the step in its history: spex instance get %s\n", view.ShellWord(example))
	}
	if slices.Contains(b.GetMarks(), triage.Known) {
		cli.Printf(w, "\nif it may go on: spex deviations mark known %s --owner OWNER --note WHY\n", b.GetId())
	}
	if slices.Contains(b.GetMarks(), triage.Fixed) {
		cli.Printf(w, "if it should not happen again: spex deviations mark fixed %s\n", b.GetId())
	}
}

// drawInstances writes the newest instances, and the command that lists all. specName and where may be empty.
func drawInstances(w io.Writer, p cli.Painter, newest []*spexv1.Occurrence, details map[*spexv1.Occurrence]string, specName, where string) {
	if len(newest) > 0 {
		cli.Println(w, "")
		t := cli.NewTable("INSTANCE", "STEP", "TIME")
		for _, o := range newest {
			var step any = o.GetSeq()
			if o.GetSeq() == 0 { // it is in no history
				step = "-"
			}
			t.Row(o.GetInstance(), step, cli.ShowSecond(view.Happened(view.TimeJSON(o.GetEventTime()), view.TimeJSON(o.GetTime()))))
			view.AddNotes(t, details[o])
		}
		t.Write(w, p)
	}
	if where != "" {
		cli.Printf(w, "\nto list instances: %s\n", searchCommand(specName, where))
	}
}

// changesOf says what the transactions of the examples of a deviation changed, if their steps encode rows. The deviation is useful
// without that, so an example that cannot be read is left out.
func changesOf(ctx context.Context, c *client.Client, d *spexv1.DeviationInfo) map[*spexv1.Occurrence]string {
	changes := map[*spexv1.Occurrence]string{}
	for _, o := range d.GetOccurrences() {
		if o.GetSeq() == 0 || d.GetExistingRows() {
			continue
		}
		page, err := c.HistoryPage(ctx, o.GetInstance(), "", client.NewestFirst())
		if err != nil {
			continue
		}
		if !slices.ContainsFunc(page.GetSteps(), func(s *spexv1.Step) bool { return s.GetFold() != nil }) {
			break // the other instances have the same specification
		}
		for _, s := range page.GetSteps() {
			if slices.Contains(s.GetFold().GetSeqs(), o.GetSeq()) {
				changes[o] = strings.Join(s.GetFold().GetChanges(), "; ")
			}
		}
	}
	return changes
}

// searchCommand returns the command that lists instances by an expression. specName may be empty.
func searchCommand(specName, where string) string {
	if specName != "" {
		specName = " --spec " + view.ShellWord(specName)
	}
	return "spex instance list" + specName + " --where " + view.ShellWord(where)
}

// advise writes the commands that end a false alarm, with the global flags of this command.
func advise(ctx context.Context, w io.Writer, c *client.Client, d *spexv1.DeviationInfo, globalFlags string) {
	if d.GetState() == triage.Fixed {
		return
	}
	forAll := falsealarm.Advise(ctx, c, d)
	if forOne, has := falsealarm.AdviseInstance(ctx, c, d); has && forAll.Obstacle == "" {
		cli.Printf(w, "%s%s\n", forOne.String(), globalFlags)
	}
	cli.Printf(w, "%s%s\n", forAll.String(), globalFlags)
}

// sparkline draws counts as bars. Only 0 has none.
func sparkline(counts []int64) string {
	bars, most := []rune("·▁▂▃▄▅▆▇█"), max(slices.Max(counts), 1)
	var b strings.Builder
	for _, n := range counts {
		b.WriteRune(bars[(n*int64(len(bars)-1)+most-1)/most])
	}
	return b.String()
}
