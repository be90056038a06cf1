package guess

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// joint stands between the parts of a state. unmarked begins a state that has no status.
const joint, unmarked = "+", "new"

// A state is made of statuses and then of marks, as in open+paid or new+packed+shipped.
type state []*axis

func (s state) hasStatus() bool { return len(s) > 0 && !s[0].isMark }

func (s state) has(column string) bool {
	return slices.ContainsFunc(s, func(a *axis) bool { return a.column == column })
}

func (s state) of(row schema.Row) string {
	var parts []string
	if !s.hasStatus() {
		parts = append(parts, unmarked)
	}
	for _, a := range s {
		if !a.isMark {
			parts = append(parts, a.of(row))
		} else if a.isSet(row) {
			parts = append(parts, a.word)
		}
	}
	return strings.Join(parts, joint)
}

// expression is "of" in the language of mappings.
func (s state) expression(row string) string {
	var parts []string
	if !s.hasStatus() {
		parts = append(parts, strconv.Quote(unmarked))
	}
	for i, a := range s {
		switch {
		case a.isMark:
			parts = append(parts, fmt.Sprintf(`(%s ? %q : "")`, a.test(row, true), joint+a.word))
		case i > 0:
			parts = append(parts, strconv.Quote(joint), a.expression(row))
		default:
			parts = append(parts, a.expression(row))
		}
	}
	return strings.Join(parts, " + ")
}

// StateColumns returns the columns that hold the state of a node, and then its other statuses.
func (n *Node) StateColumns() (columns []string) {
	if n.journal != nil {
		return []string{n.journal.Table.Name + "." + n.state[0].column}
	}
	for _, a := range slices.Concat(n.state, n.sides) {
		columns = append(columns, a.column)
	}
	return columns
}

// A move is a change of state. A new row moves from "".
type move struct{ from, to string }

// moves counts those that were watched.
func (s state) moves(rows seen) map[move]int {
	counts := map[move]int{}
	for _, row := range rows.inserts {
		counts[move{"", s.of(row)}]++
	}
	for _, u := range rows.updates {
		if m := (move{s.of(u.Before), s.of(u.After)}); m.from != m.to {
			counts[m]++
		}
	}
	return counts
}

// changes counts the moves of rows that existed.
func (s state) changes(rows seen) int {
	return len(where(rows.updates, func(u schema.Change) bool { return s.of(u.Before) != s.of(u.After) }))
}

// seenOnce counts the moves that only one row made. About as many rows of another watch would make a new one.
func (s state) seenOnce(rows seen) int {
	return len(where(slices.Collect(maps.Values(s.moves(rows))), func(n int) bool { return n == 1 }))
}

func (s state) values(rows []schema.Row) []string {
	values := map[string]bool{}
	for _, row := range rows {
		values[s.of(row)] = true
	}
	return slices.Sorted(maps.Keys(values))
}

var stateName = regexp.MustCompile(`^[\pL\pN_ .:-]{1,40}$`)

// isNoName finds values such as sentences and documents.
func isNoName(value string) bool { return !stateName.MatchString(value) }

// progresses reports whether a column has changed as a status does: among few values, from few beginnings, and on few of the
// possible ways. An assignee or a priority goes anywhere, and a counter only goes up by one.
func (a *axis) progresses(rows seen) bool {
	alone := state{a}
	values := len(alone.values(rows.versions))
	if a.score > 0 {
		return values <= maxStates && alone.changes(rows) > 0
	}
	if slices.ContainsFunc(alone.values(rows.versions), isNoName) {
		return false
	}
	changes := where(rows.changesOf(a.column), func(u schema.Change) bool { return u.Before[a.column] != "" && u.After[a.column] != "" })
	jumps := func(u schema.Change) bool { return numberIn(u.After, a.column) != numberIn(u.Before, a.column)+1 }
	if values > maxUnnamed || len(changes) < max(few, 2*values) || !slices.ContainsFunc(changes, jumps) {
		return false
	}
	beginnings := len(alone.values(rows.inserts))
	ways := len(alone.moves(rows)) - beginnings
	return beginnings <= 2 && 2*ways <= values*(values-1)
}

// chooseState takes the statuses that changed. Without any, it takes the likeliest status and the marks that changed.
func (n *Node) chooseState() {
	if n.journal != nil {
		n.traceJournal()
		return
	}
	for _, a := range n.axes {
		a.mayBeEmpty = slices.ContainsFunc(n.seen.versions, func(row schema.Row) bool { return a.isSet(row) && row[a.column] == "" })
	}
	candidates := where(n.axes, func(a *axis) bool { return !slices.Contains(n.Table.Key, a.column) })
	statuses := where(candidates, func(a *axis) bool {
		mayBeQuantity := a.score == 0 && a.kind == schema.Integer && (n.Parent != nil || candidates[0].score > 0)
		return !a.isMark && !mayBeQuantity && a.progresses(n.seen)
	})
	switch {
	case len(statuses) > 0:
		n.state = state{statuses[0]}
	case len(candidates) > 0 && candidates[0].score > 0:
		n.state = state{candidates[0]}
	}
	if n.state.hasStatus() {
		n.History = n.bestHistory(n.state[0])
	}
	// A history tells the ways of one column, which would be lost in a joint state.
	traced := n.History != nil && n.History.Unused == ""
	for _, a := range without(statuses, n.state) {
		switch {
		case a.score == 0 && n.state[0].score > 0 && len(a.labels) == 0: // such as the last actor or the last error
		case !traced && len(n.seen.inserts) >= many && n.bears(a):
			n.state = append(n.state, a)
		case n.hasOldRows:
			n.sides = append(n.sides, a)
		}
	}
	if len(statuses) == 0 && !traced {
		n.addMarks()
	}
	if n.HasInstances() && slices.ContainsFunc(n.seen.versions, n.isDeleted) {
		n.state = append(n.state, n.markOf(n.deleted))
	}
}

func (n *Node) addMarks() {
	changes := func(a *axis) int { return state{a}.changes(n.seen) }
	marks := where(n.axes, func(a *axis) bool { return a.isMark && changes(a) > 0 })
	slices.SortStableFunc(marks, func(a, b *axis) int { return changes(b) - changes(a) })
	for _, a := range marks {
		if len(n.state) == 0 || endedWords.in(a.column) || n.bears(a) {
			n.state = append(n.state, a)
		}
	}
}

// bears reports whether the watch has shown nearly all ways in which a column goes together with the state.
func (n *Node) bears(a *axis) bool {
	both := append(slices.Clone(n.state), a)
	added := both.seenOnce(n.seen) - n.state.seenOnce(n.seen)
	return added <= max(1, len(n.seen.inserts)/200) && len(both.values(n.seen.versions)) <= maxStates/2
}

// traceJournal makes a table of transitions the history of its node.
func (n *Node) traceJournal() {
	h := n.journal
	n.History = h
	slices.SortStableFunc(h.rows, h.compare)
	h.entries, h.chosen = h.rows, reading{to: n.state[0].column}
	entries := groupedBy(h.rows, h.columns)
	for _, row := range n.rows {
		life := []string{unmarked}
		for _, entry := range entries[valuesOf(row, h.targets)] {
			life = append(life, n.state.of(entry))
		}
		h.Lives = append(h.Lives, slices.Compact(life))
	}
}
