package attach

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// report returns all that was found, as the text of a file.
func (s attachJSON) report() []byte {
	w := &bytes.Buffer{}
	cell := func(texts ...string) string { return cmp.Or(strings.Join(texts, ", "), "-") }
	t := cli.NewTable("TABLE", "CHILD OF", "STATE", "AMOUNT", "COUNTS IN", "HISTORY")
	for _, n := range s.Tables {
		t.Row(s.short(n.Table), cell(s.short(n.Parent)), cell(n.StateColumns...), cell(n.Amount), cell(n.Counts...), cell(s.short(n.History)))
	}
	var plain cli.Painter
	t.Write(w, plain)
	section := func(heading string, lines []string) {
		if len(lines) > 0 {
			cli.Printf(w, "\n%s\n", heading)
		}
		for _, line := range lines {
			cli.Printf(w, "  %s\n", line)
		}
	}
	section("Questions", cli.MapSlice(s.Questions, questionJSON.String))
	for _, one := range s.Specs {
		one.report(w)
	}
	section("Tables that are not checked", cli.MapSlice(s.LeftOut, s.reason))
	section("Tables behind shared ones, which are not checked", cli.MapSlice(s.Distant, s.reason))
	cli.Printf(w, "\nNot guarded in the tables of the mapping\n")
	s.drawGaps(w)
	section("Columns with few values, which the mapping sends to Spex for diagnoses", s.columns(func(t attachedTableJSON) []string { return t.Traits }))
	section("Notes", s.Notes)
	s.drawChanges(w, plain)
	return append(w.Bytes(), '\n')
}

// reason says why a table is left out, and what takes it in.
func (s attachJSON) reason(o leftOutJSON) string {
	text := s.short(o.Table) + ": " + o.Why
	if o.Option != "" {
		text += " (" + o.Option + ")"
	}
	return text
}

// columns returns some of each table, with its name.
func (s attachJSON) columns(of func(attachedTableJSON) []string) (columns []string) {
	for _, t := range s.Tables {
		for _, column := range of(t) {
			columns = append(columns, s.short(t.Table)+"."+column)
		}
	}
	return columns
}

func (s attachedSpecJSON) evidence() string {
	rows := cli.Plural(s.Rows, "existing row")
	if s.Histories > 0 {
		rows += fmt.Sprintf(" (%d with a history)", s.Histories)
	}
	return "from " + rows + " and " + cli.Plural(s.Changes, "change")
}

func (s attachedSpecJSON) report(w io.Writer) {
	cli.Printf(w, "\n%s: %s, %s\n", s.File, cli.Plural(s.Transitions, "transition"), s.evidence())
	cli.Printf(w, "  Promise: %s.\n", s.promise().String())
	for _, rare := range s.Rare {
		cli.Printf(w, "  Allowed, but rare, so it may be a bug: %s.\n", rare)
	}
	for _, r := range s.Rules {
		r.report(w, "")
	}
	for _, r := range s.SwitchedOff {
		r.report(w, "Left out: ")
	}
}

func (r attachedRuleJSON) report(w io.Writer, prefix string) {
	cli.Printf(w, "  %s%s: %s (held in %d of %d)\n", prefix, r.Name, r.Says, r.Held, r.Held+r.Broken)
	for _, e := range r.Exceptions {
		cli.Printf(w, "    not in %s: %s\n", e.ID, e.Reason)
	}
}
