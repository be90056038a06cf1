package attach

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
)

type sentences []string

func (s *sentences) add(format string, args ...any) { *s = append(*s, fmt.Sprintf(format, args...)) }

// warnings returns what a user must know before the files are used.
func (r *result) warnings() (notes sentences) {
	var idle, broken []string
	off := len(r.NoRoom)
	for _, s := range r.Specs {
		if h := s.Guard.History; s.Guard.Changes == 0 && (h == nil || len(h.Lives) == 0) {
			idle = append(idle, s.Guard.Table.Name)
		}
		off += s.Unfit
		for _, other := range s.Others {
			if other.NoRoom != "" {
				off++
			} else {
				broken = append(broken, fmt.Sprintf("%s of %s (%d)", other.Name, s.Guard.Name, other.Broken))
			}
		}
	}
	if root := r.Nodes[0]; len(root.StateColumns()) == 0 {
		notes.add("No column of %s changed as a state does: watch for longer, or name one with --status.", root.Table.Name)
	} else if len(idle) > 0 && r.amendment != nil {
		notes.add("No row of %s came or changed its state, so only the earlier transitions are allowed.", strings.Join(idle, ", "))
	} else if len(idle) > 0 {
		notes.add("No row of %s came or changed its state, so next to no change of state is guarded.", strings.Join(idle, ", "))
	}
	if why := r.watch.Recording.EndedBy; why != "" {
		notes.add("The watch ended early, since %s.", why)
	}
	if r.Counts.Bad > 0 {
		notes.add("%s could not be mapped, as the warnings say.", cli.Plural(r.Counts.Bad, "row"))
	}
	if len(broken) > 0 {
		notes.add("Rules that are left out, with the number of instances that break them: %s. "+
			"Each is a comment in its file: if its instances are bugs, remove the # to switch it on.", strings.Join(broken, ", "))
	}
	if off > 0 {
		notes.add("%s had no room, and will not be checked.", cli.Plural(off, "rule"))
	}
	for _, s := range r.Specs {
		for _, l := range s.Unaccused() {
			ids := cli.MapSlice(l.Rows, func(row mine.Exception) string { return row.ID })
			notes.add("Warning: these rows have been in %s for over a day, and no limit finds them: %s. Set a timeout if they are stuck.",
				l.State, shortList(ids))
		}
		for _, limit := range slices.Concat(s.Timeouts, s.Rules) {
			if limit.Usual > 0 {
				notes.add("%s allows for the unusually slow %s. If that row was stuck, lower the limit to %s.",
					limit.Name, limit.Slowest, spec.FormatDuration(limit.Usual))
			}
		}
		if names := s.Guard.NewDeadlines; len(names) > 0 {
			notes.add("A row of %s that waits already may get %s only with its next change, so look for stuck rows once yourself.",
				s.Guard.Table.Name, shortList(names))
		}
		if s.Guard.UpdatesRenew && slices.ContainsFunc(s.Spec.Rules, guess.IsRenewed) {
			notes.add("Warning: an update of a row of %s can restart its deadline, so a stuck row that is still updated is not found. "+
				"To find it, attach without --amend, while the table has REPLICA IDENTITY FULL.", s.Guard.Table.Name)
		}
		if columns := s.Guard.OtherDueTimes; len(columns) > 0 {
			notes.add("Warning: rows of %s began with %s ahead, and no new limit counts from then. "+
				"If rows wait for such a time, remove or raise the limit of that state, or it accuses them.",
				s.Guard.Table.Name, shortList(columns))
		}
		if states := s.Guard.EarlyTimeouts; len(states) > 0 {
			notes.add("Warning: rows of %s wait in %s until they are due, so a timeout there can accuse correct rows. "+
				"Remove it if a deadline takes its place.",
				s.Guard.Table.Name, shortList(states))
		}
	}
	for _, g := range r.All {
		if len(g.BrieflyTimed) > 0 {
			notes.add("Warning: the time limits of %s in %s come from a few hours or less, as in a test run. Raise them if real work may wait longer.",
				g.Table.Name, shortList(g.BrieflyTimed))
		}
	}
	return notes
}

// notes returns what else was not read, used or checked.
func (r *result) notes() (notes sentences) {
	for _, n := range r.Mapped() {
		t := n.Table
		if t.WholeKey != nil {
			notes.add("Rows of %s are told apart by %s, which must be unique across its partitions.", t.Name, strings.Join(t.Key, ", "))
		}
		if why := n.Partial(); why != "" {
			notes.add("The existing rows of %s are in no totals: %s.", t.Name, why)
		}
		if n.History != nil && n.History.Unused != "" {
			notes.add("%s is not used as the history of %s: %s.", n.History.Table.Name, t.Name, n.History.Unused)
		}
	}
	root := r.All[0]
	unless := ""
	if len(root.DeletedIn) > 0 {
		unless = ", unless it is " + strings.Join(root.DeletedIn, " or ")
	}
	notes.add("The deletion of a row of %s is listed as not checked%s. on_delete in the mapping can make it a step.", root.Table.Name, unless)
	if len(r.NoRoom) > 0 {
		notes.add("The mapping has no room for %s: --without leaves out a table that matters less.", strings.Join(r.NoRoom, ", "))
	}
	for _, s := range r.Specs {
		name := s.Guard.Name
		for _, u := range s.Guard.Untimed {
			notes.add("%s has no timeout in %s, since %s. To set one, add 'timeouts: {%s: 3d}' to its file.", name, u.State, u.Why, u.State)
		}
		for _, other := range s.Others {
			if other.Hinted && other.Broken > 0 {
				notes.add("The rule %s of %s is left out, since %d of %d instances break it, such as %s.",
					other.Name, name, other.Broken, other.Broken+other.Support, other.Exceptions[0].ID)
			}
		}
		for _, text := range s.Notes {
			notes.add("Mining the rules of %s: %s.", name, text)
		}
		notes.add("%s", sinceNote(s.Guard.Node))
	}
	return notes
}

// sinceNote says from when the deadlines of a table's existing rows count.
func sinceNote(n *guess.Node) string {
	start := "Deadlines of the existing rows of " + n.Table.Name + " count from"
	switch since := n.Since; {
	case since.Column == "":
		return fmt.Sprintf("%s the start of ingest, since %s. If each change of state sets a column, add 'since: e.after.COLUMN' to the mapping.", start, since.Why)
	case since.Local:
		return fmt.Sprintf("%s %s plus 12 hours, because it has no time zone: see since in the mapping.", start, since.Column)
	default:
		return fmt.Sprintf("%s %s.", start, since.Column)
	}
}
