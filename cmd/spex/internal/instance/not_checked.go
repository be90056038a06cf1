package instance

import (
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/conformance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file shows why an instance is not fully checked. The server decides that.

// The kinds of reasons that the commands name.
const (
	doubtPossible = "possible_deviation"
	doubtLacks    = "lacks_step"
	doubtHeld     = "held"
	doubtPending  = "pending"

	labelOrder = "order unknown"
)

// doubtJSON is one reason for which an instance is not fully checked.
type doubtJSON struct {
	Kind  string `json:"kind"`  // `possible_deviation`, `order_unknown`, `lacks_step`, `lost_commit`, `rule_unchecked`, `impossible_time`, `gap`, `held`, `lost` or `pending`; there may be more
	Label string `json:"label"` // the reason in a few words
	Text  string `json:"text"`  // the reason in a sentence or more
}

// doubtsOf returns every reason for which an instance is not fully checked.
func doubtsOf(i *spexv1.Instance) []doubtJSON {
	return cli.MapSlice(i.GetNotChecked().GetReasons(), func(d *spexv1.Doubt) doubtJSON { return doubtJSON{d.GetKind(), d.GetLabel(), d.GetText()} })
}

// hasDoubt reports whether a list has a reason of one of some kinds.
func hasDoubt(list []doubtJSON, kinds ...string) bool {
	return slices.ContainsFunc(list, func(d doubtJSON) bool { return slices.Contains(kinds, d.Kind) })
}

// onlyWaits reports whether the conformance "pending" says all that the reasons do.
func (i InstanceJSON) onlyWaits() bool {
	return !slices.ContainsFunc(i.NotChecked, func(d doubtJSON) bool { return d.Kind != doubtHeld && d.Kind != doubtPending })
}

// doubtLabels returns each label of the reasons once.
func (i InstanceJSON) doubtLabels() (labels []string) {
	if i.OrderUnknown && hasDoubt(i.NotChecked, doubtPossible) { // scripts look for these words
		labels = append(labels, labelOrder)
	}
	for _, d := range i.NotChecked {
		label := d.Label + i.detailOf(d.Kind)
		if !slices.Contains(labels, label) {
			labels = append(labels, label)
		}
	}
	return labels
}

// detailOf continues the label of a kind of reason with the names that the instance has for it.
func (i InstanceJSON) detailOf(kind string) (detail string) {
	if kind == doubtPossible && len(i.PossibleDeviations) > 0 {
		return ": " + strings.Join(cli.MapSlice(i.PossibleDeviations, func(p view.PossibleJSON) string { return p.Title }), "; ")
	}
	if kind != doubtHeld || i.HeldSince.Time().IsZero() {
		return ""
	}
	detail = " since " + cli.ShowSecond(i.HeldSince.Time())
	if len(i.WaitsFor) > 0 { // WaitsFor is empty if the steps wait only for each other
		detail += " for " + strings.Join(i.WaitsFor, ", ")
	}
	return detail
}

// addDoubts adds the reasons to the head of an instance: their labels, and below these their texts.
func (i InstanceJSON) addDoubts(l *cli.Pairs) {
	if len(i.NotChecked) == 0 {
		return
	}
	l.Add("not checked", cli.Cell{Text: strings.Join(i.doubtLabels(), ", "), Style: cli.Warn})
	for _, d := range i.NotChecked {
		l.Add("", d.Text)
	}
}

// possibleNotes returns the possible deviations at a step, each with why it is not proved and with what would decide it.
func (s stepJSON) possibleNotes() (notes []string) {
	for _, p := range s.PossibleDeviations {
		notes = append(notes, p.Notes()...)
	}
	return notes
}

// stepsCell shows the conformance of some steps. A step with a possible deviation does not look like one that has passed.
func stepsCell(c string, steps ...stepJSON) cli.Cell {
	if slices.ContainsFunc(steps, func(s stepJSON) bool { return len(s.PossibleDeviations) > 0 }) {
		return uncheckedCell(c)
	}
	return view.ConformanceCell(c)
}

// uncheckedCell shows the conformance of something that is not fully checked.
func uncheckedCell(c string) cli.Cell {
	cell := view.ConformanceCell(conformance.Shown(c, true))
	if cell.Text == conformance.Unchecked || cell.Text == conformance.Forbidden {
		return cell
	}
	return cli.Cell{Text: cell.Text + ", but unchecked", Style: cli.Warn}
}
