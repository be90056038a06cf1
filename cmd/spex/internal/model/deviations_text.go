package model

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/conformance"
)

// deviationTitles are the sentences above the parts of the table.
var deviationTitles = map[string]string{
	client.ConformanceForbidden: "the specification does not allow these steps",
	client.ConformanceUnclear:   "the model is not enough to tell whether these steps are allowed",
	client.ConformanceNew:       "the specification allows these steps; they were seen for the first time",
}

// drawDeviations writes the deviations, forbidden ones before new ones.
func drawDeviations(w io.Writer, p cli.Painter, deviations []deviationJSON, showSpec, showVersion bool) {
	if len(deviations) == 0 {
		cli.Println(w, "No deviations.")
		return
	}
	t := newDeviationTable(p, showSpec, showVersion, "STEP", "COUNT")
	deviations = slices.SortedStableFunc(slices.Values(deviations), func(a, b deviationJSON) int {
		return conformance.Severity(b.Conformance) - conformance.Severity(a.Conformance)
	})
	for i, d := range deviations {
		if i == 0 || d.Conformance != deviations[i-1].Conformance {
			name := view.ConformanceCell(d.Conformance)
			t.Section(cli.Sprintf("%s: %s", p.Paint(name.Style, name.Text), cmp.Or(deviationTitles[d.Conformance], "other steps")))
		}
		d.draw(t, showSpec, showVersion)
	}
	t.Write(w, p)
}

// newDeviationTable returns a table with the columns that steps and rules share after those of header.
func newDeviationTable(p cli.Painter, showSpec, showVersion bool, header ...string) *cli.Table {
	if showSpec {
		header = append(header, "SPEC")
	}
	if showVersion {
		header = append(header, "VERSION")
	}
	t := cli.NewTable(append(header, "LAST TIME")...)
	t.Fit = p.Width
	return t
}

func (d deviationJSON) addRow(t *cli.Table, showSpec, showVersion bool, row ...any) {
	if showSpec {
		row = append(row, d.Spec)
	}
	if showVersion {
		row = append(row, d.SpecVersion)
	}
	t.Row(append(row, cli.ShowSecond(view.Happened(d.LastEventTime, d.LastTime)))...)
}

// draw adds the row of a deviation, with the reason and the instances that took the step below it.
func (d deviationJSON) draw(t *cli.Table, showSpec, showVersion bool) {
	d.addRow(t, showSpec, showVersion, d.Transition.Show(), d.Count)
	if d.Explanation != "" {
		t.Note(d.Explanation)
	}
	if d.RunViolation != nil && d.RunViolation.WhileLearning {
		t.Note("the model was learning, and has learned the step")
	}
	if d.Consequences.Count > 0 {
		t.Note(d.Consequences.String())
	}
	if d.Count > 1 && d.FirstInstance != d.LastInstance {
		t.Note(fmt.Sprintf("first by %s at %s, last by %s", d.FirstInstance, cli.ShowSecond(view.Happened(d.FirstEventTime, d.FirstTime)), d.LastInstance))
	} else {
		t.Note("by " + d.LastInstance)
	}
	if text := view.ShowArrival(d.LastEventTime, d.LastTime); text != "" {
		t.Note(text)
	}
	if r := d.Rejection; r != nil {
		t.Note(fmt.Sprintf("rejected by %s: %s", r.Owner, r.Reason))
	}
	if d.recurred() {
		t.Note("it has happened again since that review, last received at " + cli.ShowSecond(d.LastStoredTime.Time()))
	}
}
