package attach

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// The summary shows so many specifications, and its lists have about so many characters. The report has the rest.
const shownSpecs, listWidth = 5, 72

// draw writes the summary.
func (s attachJSON) draw(w io.Writer, p cli.Painter) {
	s.drawGuarded(w, p)
	cli.Printf(w, "\n%s\n", p.Paint(cli.Header, "Not guarded"))
	s.drawLeftOut(w)
	s.drawGaps(w)
	for _, warning := range s.warnings {
		cli.Printf(w, "  %s\n", warning)
	}
	spared := ""
	if s.SparedRules > 0 {
		spared = fmt.Sprintf(" %d more held, and only --all-rules writes them.", s.SparedRules)
	}
	cli.Printf(w, "  The rules and all reasons are in %s.%s\n", s.Report, spared)

	var broken []string
	rare := 0
	for _, one := range s.Specs {
		rare += len(one.Rare)
		for _, r := range slices.Concat(one.Rules, one.SwitchedOff) {
			for _, e := range r.Exceptions {
				broken = append(broken, e.ID+" breaks "+r.Name)
			}
		}
	}
	if len(broken)+rare > 0 {
		cli.Printf(w, "\n%s\n", p.Paint(cli.Warn, "Possible bugs"))
	}
	if len(broken) > 0 {
		cli.Printf(w, "  Rows: %s\n", shortList(broken))
	}
	if rare > 0 {
		cli.Printf(w, "  The files allow %s. The report names an example of each.\n", cli.Plural(rare, "rare step"))
	}
	s.drawChanges(w, p)
	next := "Next, with Spex running ('spex dev' will do)"
	if s.hadFiles {
		next = "Next, with Spex running (the second command only if no ingest runs)"
	}
	cli.Printf(w, "\n%s\n", p.Paint(cli.Header, next))
	for _, command := range s.Next {
		cli.Printf(w, "  %s\n", command)
	}
}

func (s attachJSON) drawGuarded(w io.Writer, p cli.Painter) {
	cli.Printf(w, "%s, %s of %s\n", p.Paint(cli.Header, "Guarded"), s.Specs[0].evidence(), s.short(s.Specs[0].table))
	t := cli.NewTable("  TABLE", "STATE IN", "TRANSITIONS", "RULES", "FALSE ALARMS")
	var others []string
	for _, table := range s.Tables {
		i := slices.IndexFunc(s.Specs, func(one attachedSpecJSON) bool { return one.table == table.Table })
		if i < 0 || i >= shownSpecs {
			others = append(others, s.short(table.Table))
			continue
		}
		one := s.Specs[i]
		promise := "unknown: watch longer"
		if one.promise().Promises() {
			promise = fmt.Sprintf("%d of %d held out", one.Flagged, one.HeldOut)
		}
		state := cmp.Or(strings.Join(table.StateColumns, ", "), "-")
		t.Row("  "+s.short(table.Table), state, fmt.Sprint(one.Transitions), fmt.Sprint(len(one.Rules)), promise)
	}
	t.Write(w, p)
	if len(others) > 0 {
		cli.Printf(w, "  With the rows of %s.\n", shortList(others))
	}
	for _, q := range s.Questions {
		cli.Printf(w, "  %s\n", q)
	}
	if !slices.ContainsFunc(s.Specs, func(one attachedSpecJSON) bool { return len(one.Rules) > 0 }) {
		cli.Printf(w, "  No rule was proposed, so the existing rows were checked against none.\n")
	}
}

// shortList joins as many names as fit on a line, and counts the others.
func shortList(names []string) string {
	text := names[0]
	for i, name := range names[1:] {
		if len(text)+len(name) > listWidth {
			return fmt.Sprintf("%s and %d more", text, len(names)-1-i)
		}
		text += ", " + name
	}
	return text
}
