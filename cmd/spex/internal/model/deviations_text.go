package model

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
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
	cli.Println(w, showCourse(d.GetCourse(), resp.GetPeriods()))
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

// showCourse returns the end of the line that counts an entry: how its cases are spread over time, or "".
func showCourse(course []int64, periods *spexv1.Periods) string {
	if len(course) == 0 {
		return ""
	}
	length, start := spec.FormatDuration(periods.GetLength().AsDuration()), cli.ShowSecond(periods.GetStart().AsTime())
	return fmt.Sprintf("; for each %s since %s: %s", length, start, sparkline(course))
}

// drawBlindSpot writes a possible deviation or something else that was not checked, with what to do, its newest instances, and the commands
// that mark it.
func drawBlindSpot(w io.Writer, p cli.Painter, b *spexv1.BlindSpot, resp *spexv1.ListDeviationsResponse) {
	paragraph := func(texts ...string) {
		for _, text := range texts {
			if text != "" {
				cli.Printf(w, "%s\n", cli.Painted(cli.Fold(text, "  ", "", p.Width)))
			}
		}
	}
	cli.Printf(w, "%s  %s  %s\n", b.GetId(), b.GetState(), b.GetTitle())
	paragraph(view.BlindSpotDetails(b)...)
	paragraph(view.ShowTriage(triage.AsDeviation(b)))

	extent := cmp.Or(triage.Amount(b), "Listed") + " in " + cmp.Or(b.GetSpec(), "the namespace")
	if since := view.ShowSince(b); since != "" {
		extent += " since " + since
	}
	cli.Printf(w, "\n%s%s\n", extent, showCourse(b.GetCourse(), resp.GetPeriods()))
	if n := b.GetInstances(); n > 0 && cli.Plural(n, "instance") != triage.Amount(b) {
		cli.Printf(w, "It still concerns %s.\n", cli.Plural(n, "instance"))
	}

	cli.Printf(w, "\n%s\n", p.Paint(cli.Header, cmp.Or(triage.Heading(b.GetTask()), "What to do")))
	paragraph(b.GetRemedy(), fmt.Sprintf("See %s in docs/verdicts.md#not-checked.", triage.Name(b)))

	details := map[*spexv1.Occurrence]string{}
	if view.IsPossible(b) && len(b.GetOccurrences()) > 1 { // the example has the values of a single instance
		rules := versionsOfRule(&spexv1.DeviationInfo{Spec: b.GetSpec(), Rule: b.GetPossible().GetRule()}, resp)
		for _, o := range b.GetOccurrences() {
			details[o] = valuesOf(o, rules)
		}
	}
	drawInstances(w, p, b.GetOccurrences(), details, b.GetSpec(), b.GetWhere())
	if example := b.GetExample().GetInstance(); view.IsPossible(b) && example != "" {
		cli.Printf(w, "to see the step in its history: spex instance get %s\n", view.ShellWord(example))
	}
	if slices.Contains(b.GetMarks(), triage.Known) {
		cli.Printf(w, "\nif it may go on: spex deviations mark known %s --owner OWNER --note WHY\n", b.GetId())
	}
	if slices.Contains(b.GetMarks(), triage.Fixed) {
		when := "if it should not happen again"
		if b.GetKind() == triage.Adoption {
			when = "to accept this adoption"
		}
		cli.Printf(w, "%s: spex deviations mark fixed %s\n", when, b.GetId())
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
