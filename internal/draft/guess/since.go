package guess

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
)

var (
	changeWords   = vocabularyOf("updated update modified modification changed change mtime since")
	creationWords = vocabularyOf("created create inserted creation ctime")
	momentWords   = vocabularyOf("at on last time date datetime timestamp t utc gmt") // t is the singular of ts
)

const (
	// sameInsert is how far two times may differ that a program has taken for one new row.
	sameInsert = 20 * time.Millisecond
	// sameTick is how far a time in whole seconds may be from the commit that has written it.
	sameTick = 2 * time.Second
	// A state counts as entered without setting a column if more than one in untouchedOneIn of its rows look so.
	untouchedOneIn = 10
)

// Since says which column tells since when an existing row has had its state.
type Since struct {
	// Column is empty if none does. Then Why has the reason.
	Column, Why string
	// Local is set if the column has no time zone.
	Local bool
}

// timesNamed returns the columns with times whose names have one of some words, and otherwise only those of a subject.
func timesNamed(t *schema.Table, some vocabulary, subject string) []string {
	return columnNames(t, func(c schema.Column) bool {
		return isTime(c) && some.in(c.Name) && slices.Equal(besides(bareName(c), some, momentWords), besides(subject, vocabulary{"id"}))
	})
}

// changeTimes returns the columns that a change of a status column may set, the most exact one first.
func changeTimes(t *schema.Table, status string) []string {
	return append(timesNamed(t, changeWords, status), timesNamed(t, changeWords, "")...)
}

// date sets Since of a node with instances. A column that a change of state leaves alone would make rows overdue too early, so its
// name is not enough.
func (n *Node) date() {
	n.Since = Since{Why: "it has no column such as updated_at"}
	if n.journal != nil || len(n.state) == 0 {
		n.Since.Why = "its own rows have no state"
		return
	}
	for _, column := range append(changeTimes(n.Table, n.state[0].column), columnNames(n.Table, n.followsState)...) {
		n.Since.Why = n.distrust(column)
		if n.Since.Why == "" {
			n.Since = Since{Column: column, Local: n.Table.Column(column).Kind == schema.LocalTime}
			return
		}
	}
}

// followsState reports whether changes into several states have overwritten a time with that of their commit, whatever its name.
func (n *Node) followsState(c schema.Column) bool {
	if !isTime(c) || dueWords.in(c.Name) {
		return false
	}
	overwrites, states := false, map[string]bool{}
	for _, u := range n.seen.changesOf(c.Name) {
		if m := n.moveOf(u); m.from != m.to && isTimeOfCommit(sampledTime(u.After[c.Name]), u) {
			states[m.to] = true
			overwrites = overwrites || !sampledTime(u.Before[c.Name]).IsZero()
		}
	}
	return overwrites && len(states) > 1
}

// distrust returns why the rows do not show that each change of state sets a column, or "".
func (n *Node) distrust(column string) string {
	isEpoch := n.Table.Column(column).Epoch != ""
	setting := map[move]bool{}
	var keeping []schema.Change
	for _, u := range n.seen.updates {
		switch m := n.moveOf(u); {
		case m.from == m.to:
		case u.Before[column] == u.After[column]:
			keeping = append(keeping, u)
		default:
			setting[m] = true
		}
	}
	// Two changes within one tick of a clock write the same number. A short watch may see no tick of a clock with whole seconds.
	kept := slices.ContainsFunc(keeping, func(u schema.Change) bool {
		at := sampledTime(u.After[column])
		isFresh := isEpoch && !at.IsZero() && u.Time.Sub(at).Abs() < sameTick
		mayBeSet := setting[n.moveOf(u)] || at.Nanosecond() == 0
		return !isFresh || !mayBeSet
	})
	isShown := map[string]bool{}
	for m := range setting {
		isShown[m.to] = isEpoch
	}
	touched, stale := n.sinceCreation(column, where(n.rows, func(row schema.Row) bool { return !isShown[n.state.of(row)] }))
	switch {
	case kept:
		return "a change of state has left " + column + " as it was"
	case stale:
		return column + " still has the time of creation in rows that seem to have changed their state"
	case len(setting) == 0 && !touched:
		return "no row shows that a change of state sets " + column
	}
	return ""
}

func (n *Node) moveOf(u schema.Change) move { return move{n.state.of(u.Before), n.state.of(u.After)} }

// sinceCreation reports whether a column was set after the creation of some row, and whether it was not in a state that is not the first.
func (n *Node) sinceCreation(column string, rows []schema.Row) (touched, stale bool) {
	creation := timesNamed(n.Table, creationWords, "")
	if len(creation) == 0 || n.Table.Column(creation[0]).Kind != n.Table.Column(column).Kind {
		return false, false
	}
	all, untouched := map[string]int{}, map[string]int{}
	for _, row := range rows {
		created, changed := sampledTime(row[creation[0]]), sampledTime(row[column])
		if created.IsZero() || changed.IsZero() {
			continue
		}
		state := n.state.of(row)
		all[state]++
		if changed.Sub(created) > sameInsert {
			touched = true
		} else {
			untouched[state]++
		}
	}
	first, states := n.state[0].initial, 0
	for state, count := range untouched {
		if count*untouchedOneIn > all[state] {
			mayBeFirst := first == "" || first == strings.Split(state, joint)[0]
			states++
			stale = stale || !mayBeFirst
		}
	}
	return touched, stale || states > 1
}

// sampledTime returns the zero time for a text that is none.
func sampledTime(text string) time.Time {
	for _, zone := range []string{"Z07:00", "Z07", ""} {
		at, err := time.Parse("2006-01-02T15:04:05"+zone, strings.Replace(text, " ", "T", 1))
		if err == nil {
			return at
		}
	}
	return epochTime(text)
}

// value returns that of the key since, or "".
func (s Since) value() string {
	if s.Column == "" {
		return ""
	}
	if s.Local { // it is read as UTC, and no zone is further behind that
		return scalar(fmt.Sprintf(`timestamp(%s) + duration("12h")`, field(after, s.Column))) +
			"  # deadlines of existing rows count from it; 12h allows for any time zone, and 0h is right for UTC"
	}
	return scalar(field(after, s.Column)) + "  # deadlines of existing rows count from it, so each change of state must set it"
}
