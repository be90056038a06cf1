package attach

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/guess"
)

// This file writes what is not guarded. Users take what it does not name for checked, so only the list of distant tables is cut.

const lineWidth, shownDistant = 110, 8

// drawLeftOut writes each table as the option that takes it in.
func (s attachJSON) drawLeftOut(w io.Writer) {
	options := map[guess.Tie][]string{}
	var others []string
	for _, o := range s.LeftOut {
		if o.Option == "" {
			others = append(others, s.short(o.Table))
		} else {
			options[o.tie] = append(options[o.tie], o.Option)
		}
	}
	var distant []string
	for _, o := range s.Distant {
		if o.Option != "" && len(distant) < shownDistant {
			distant = append(distant, o.Option)
		}
	}
	if more := len(s.Distant) - len(distant); more > 0 {
		distant = append(distant, fmt.Sprintf("(%d more in the report)", more))
	}
	drawList(w, "Tables that are left out; to take one in, add --amend and", options[guess.Belongs])
	drawList(w, "Shared tables, such as those that rows refer to", options[guess.Shared])
	drawList(w, "Tables behind the shared ones", distant)
	drawList(w, "Tables that are left out for a reason in the report", withCommas(others))
}

// drawGaps writes what is not checked in the tables of the mapping.
func (s attachJSON) drawGaps(w io.Writer) {
	byTable := func(label string, of func(attachedTableJSON) []string) {
		var words []string
		for _, t := range s.Tables {
			names := withCommas(of(t))
			if len(names) == 0 {
				continue
			}
			if len(words) > 0 {
				words[len(words)-1] += ";"
			}
			names[0] = s.short(t.Table) + " (" + names[0]
			names[len(names)-1] += ")"
			words = append(words, names...)
		}
		drawList(w, label, words)
	}
	byTable("Changes of state that were not seen, and are left open for existing rows", func(t attachedTableJSON) []string {
		if i := slices.IndexFunc(s.Specs, func(one attachedSpecJSON) bool { return one.table == t.Table }); i >= 0 {
			return s.Specs[i].Open
		}
		return nil
	})
	byTable("Tables that no rule ties to their parent", func(t attachedTableJSON) []string {
		if t.Unrelated == "" {
			return nil
		}
		return []string{t.Unrelated}
	})
	byTable("States of the parent in which no rule looks at a child's rows", func(t attachedTableJSON) []string { return t.UncheckedIn })
	byTable("Columns that nothing reads", attachedTableJSON.unreadInShort)
	byTable("Columns that may have any value when they are set", func(t attachedTableJSON) []string { return t.OnlyPresence })
	byTable("Numbers that are compared with no other", func(t attachedTableJSON) []string { return t.Uncompared })
	byTable("Numbers that may change in any state, if the rules still hold", func(t attachedTableJSON) []string { return t.Unfrozen })
	byTable("States in which a row may be stuck", func(t attachedTableJSON) []string { return t.Untimed })
	drawList(w, "Deletions", strings.Fields(s.deletions()))
	drawList(w, "Never checked", strings.Fields("one row against another of its table (duplicates, order, quotas), "+
		"one time against another, rates such as a tax, any equation or state of a column that no rule names, and all outside these tables."))
}

// unreadInShort names the other columns of a wide table, if they are far fewer.
func (t attachedTableJSON) unreadInShort() []string {
	const wide = 24
	if len(t.Unread) < max(wide, 2*len(t.read)) || len(t.read) == 0 {
		return t.Unread
	}
	return append([]string{"all but " + t.read[0]}, t.read[1:]...)
}

func (s attachJSON) deletions() string {
	first := s.Tables[0]
	text := "one in " + s.short(first.Table)
	if len(first.DeletedIn) > 0 {
		text += " passes in " + strings.Join(first.DeletedIn, " or ") + ", and otherwise"
	}
	text += " is only listed as not checked."
	if len(s.Tables) > 1 {
		text += " One in another table is found only if it breaks a rule."
	}
	return text
}

// withCommas appends one to each name but the last.
func withCommas(names []string) []string {
	names = slices.Clone(names)
	for i := range len(names) - 1 {
		names[i] += ","
	}
	return names
}

// drawList writes nothing without items, and breaks its lines only between them.
func drawList(w io.Writer, label string, items []string) {
	if len(items) == 0 {
		return
	}
	line := "  " + label + ":"
	for _, item := range items {
		if len(line)+len(item) >= lineWidth {
			cli.Printf(w, "%s\n", line)
			line = "     "
		}
		line += " " + item
	}
	cli.Printf(w, "%s\n", line)
}
