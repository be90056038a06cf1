package model

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/triage"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// drawDeviation writes one deviation with its course and its newest instances.
func drawDeviation(w io.Writer, p cli.Painter, d *spexv1.DeviationInfo, resp *spexv1.ListDeviationsResponse) {
	cli.Printf(w, "%s  %s  %s\n", d.GetId(), d.GetState(), view.DeviationTitle(d))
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
	if len(d.GetOccurrences()) > 0 {
		cli.Println(w, "")
		t := cli.NewTable("INSTANCE", "STEP", "TIME")
		for _, o := range d.GetOccurrences() {
			t.Row(o.GetInstance(), o.GetSeq(), cli.ShowSecond(view.Happened(view.TimeJSON(o.GetEventTime()), view.TimeJSON(o.GetTime()))))
		}
		t.Write(w, p)
	}
	if d.GetSpec() != "" {
		cli.Printf(w, "\nto list instances: spex instance list --spec %s --where %s\n", view.ShellWord(d.GetSpec()), view.ShellWord(d.GetWhere()))
	}
}

// adviseOnStep says how to allow a deviating step. Who has no learned model changes the specification.
func adviseOnStep(ctx context.Context, w io.Writer, c *client.Client, d *spexv1.DeviationInfo) {
	t := d.GetTransition()
	if d.GetKind() != triage.Step || t == nil || d.GetState() == triage.Fixed {
		return
	}
	force := ""
	if d.GetConformance() == conformance.Forbidden {
		// Accepting works for every specification, so it is also the advice if this one cannot be read.
		if s, _, err := c.GetSpecification(ctx, d.GetSpec(), 0); err == nil && s.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
			cli.Println(w, "if the step is right: add it to the specification, and run 'spex spec apply'")
			return
		}
		force = " --force"
	}
	cli.Printf(w, "if the step is right: spex model accept %s %s%s --owner OWNER --reason REASON\n",
		view.ShellWord(d.GetSpec()), view.ShellWord(view.ShowTransition(t.GetFrom(), t.GetAction(), t.GetTo())), force)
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
