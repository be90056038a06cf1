package guess

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/wording"
)

// A status has at most maxStates values, or maxUnnamed if its name does not suggest that it is one.
const maxStates, maxUnnamed = 60, 12

// chosenScore is that of a status that an option names.
const chosenScore = 1000

var statusWords = vocabularyOf("status state stage phase")

// An axis is a column that may be a part of the state: a status with a few values, or a mark that gets set.
type axis struct {
	column string
	kind   schema.Kind
	isMark bool
	// word stands for a mark in a state. isEpoch is set for a mark that is a time in numbers.
	word    string
	isEpoch bool
	// score says how strongly its name suggests a status.
	score int
	// initial is the value that the database gives a new row, or empty.
	initial string
	// names has the names of the values, from a lookup table. labels has all values that the database knows.
	names  map[string]string
	labels []string
	// mayLack is set if rows may have no value, and mayBeEmpty if some have the empty text.
	mayLack, mayBeEmpty bool
}

func (a *axis) isLikely() bool { return a.score > 0 || a.isMark && a.kind != schema.Bool }

// markName returns shipped for shipped_at and for is_shipped.
func markName(column string) string {
	return cmp.Or(strings.Join(besides(column, vocabularyOf("at on is time date")), "_"), column)
}

// isMilestone reports whether a column is a time that a row may get in the course of its life.
func isMilestone(c schema.Column) bool {
	isRoutine := bookkeepingWords.in(c.Name) || markName(bareName(c)) == "deleted"
	return (isTime(c) || c.Type == "date") && mayBeUnset(c) && !isRoutine
}

// statusScore is 0 for a column whose name does not suggest a status.
func statusScore(t *schema.Table, c schema.Column) int {
	name := plain(c.Name)
	isNamed := statusWords.in(name) || strings.HasSuffix(name, "status")
	isAbout := fromWords.in(name) || vocabularyOf("reason message version").ends(name)
	if !isNamed || isAbout || !slices.Contains([]schema.Kind{schema.Text, schema.Integer, schema.UUID}, c.Kind) {
		return 0
	}
	if isPostal(t, c) {
		return 0
	}
	score := 100 - 10*len(besides(name, statusWords, keyWords, words(t.Name)))
	if strings.Contains(name, "status") {
		score++
	}
	return max(score, 1)
}

// axesOf returns the columns that may hold the state of a node, the likeliest first.
func (p *Plan) axesOf(n *Node) (axes []*axis) {
	t := n.Table
	chosen, isChosen := p.chosen[flagStatus][t]
	status := func(c schema.Column, score int) *axis {
		if known := where(n.axes, func(a *axis) bool { return a.column == c.Name && !a.isMark }); len(known) > 0 {
			return known[0] // its lookup table can be read only before the watch
		}
		return p.status(t, c, score)
	}
	for _, c := range t.Columns {
		score := statusScore(t, c)
		_, refers := p.referenceBy(t, c.Name)
		isKey := refers || slices.Contains(t.Key, c.Name) || lastWord(c.Name) == "id"
		isCode := c.Kind == schema.Integer && !isAmount(c) && !bookkeepingWords.in(c.Name)
		values := len(distinct(n.rows, c.Name))
		switch {
		case isChosen && c.Name != chosen, c.Generated:
		case isChosen && !isMilestone(c):
			axes = append(axes, status(c, chosenScore))
		case c.Name == n.deleted, c.Name == n.tag, slices.Equal(t.Key, []string{c.Name}):
		case isMilestone(c), c.Kind == schema.Bool:
			axes = append(axes, n.markOf(c.Name))
		case refers && kindWords.ends(stemOf(c.Name)) && values <= maxUnnamed:
			axes = append(axes, status(c, score))
		case score > 0 && values <= maxStates, !isKey && values <= maxUnnamed && (c.Kind == schema.Text || isCode):
			axes = append(axes, status(c, score))
		}
	}
	slices.SortStableFunc(axes, func(a, b *axis) int { return b.score - a.score })
	return axes
}

var constant = regexp.MustCompile(`^(?:'([^']*)'(?:::.*)?|(\d+))$`)

// status returns the axis of a column, with the names of its values.
func (p *Plan) status(t *schema.Table, c schema.Column, score int) *axis {
	a := &axis{column: c.Name, kind: c.Kind, score: score, names: map[string]string{}, labels: slices.Clone(c.Labels), mayLack: !c.NotNull}
	if k, refers := p.referenceBy(t, c.Name); refers && len(k.targets) == 1 {
		label := labelOf(k.to, k.targets[0])
		rows, _ := p.take(schema.Pick{Table: k.to}) // without them, the values stand for themselves
		p.consulted = append(p.consulted, k.to)
		for _, row := range rows {
			if row[label] != "" && len(rows) <= maxStates {
				a.names[row[k.targets[0]]] = row[label]
				a.labels = append(a.labels, row[label])
			}
		}
	}
	if m := constant.FindStringSubmatch(c.Default); m != nil {
		a.initial = a.nameOf(m[1] + m[2])
	}
	return a
}

// labelOf returns the column that names the rows of a lookup table, unless its key does.
func labelOf(t *schema.Table, key string) string {
	if c := t.Column(key); c.Kind == schema.Text && plain(key) != "id" {
		return ""
	}
	for _, word := range vocabularyOf("code slug key name label title status state value") {
		for _, c := range t.Columns {
			if c.Kind == schema.Text && c.Name != key && lastWord(c.Name) == word {
				return c.Name
			}
		}
	}
	return ""
}

// findJournal takes a table of transitions for the state of a node that has no status column.
func (p *Plan) findJournal(n *Node) {
	hasColumn := slices.ContainsFunc(n.axes, func(a *axis) bool { return a.score > 0 && !isMember(a.column) })
	if _, isChosen := p.chosen[flagStatus][n.Table]; isChosen || hasColumn {
		return
	}
	for _, h := range n.histories {
		for _, r := range h.readings {
			isUsable := h.node != nil && h.node.tag == "" && len(h.order) > 0
			isUsable = isUsable && h.node.unsent(h.Table, n.Table) == ""
			if !isUsable || !statusWords.in(r.to) || len(without(n.Table.Key, h.targets)) > 0 {
				continue
			}
			n.journal = h
			n.state = state{p.status(h.Table, *h.Table.Column(r.to), chosenScore)}
			h.node.passage = true
			p.add(h.node)
			return
		}
	}
}

// checkAxes refuses a first table that cannot have a state.
func (n *Node) checkAxes() error {
	t := n.Table
	switch {
	case n.journal != nil:
		return nil
	case len(n.axes) > 0 && slices.Contains(t.Key, n.axes[0].column):
		return fmt.Errorf("the status %s is a part of what tells the rows of %s apart, so each change of it would be a new instance: "+
			"choose another with --status, or write a mapping whose id leaves it out", n.axes[0].column, t)
	case len(n.axes) > 0:
		return nil
	}
	const advice = "name a table whose rows go through states, such as orders or jobs"
	if named := columnNames(t, func(c schema.Column) bool { return statusScore(t, c) > 0 }); len(named) > 0 {
		return fmt.Errorf("%s has no status with at most %d values: if %s is one, name it with %s; otherwise %s", t, maxStates, wording.List(named, "or"), flagStatus, advice)
	}
	if documents := columnNames(t, isDocument); len(documents) > 0 {
		return fmt.Errorf("%s has no status column: if the status lies in JSON, name its key, as in %s %s.KEY; otherwise %s", t, flagStatus, documents[0], advice)
	}
	return fmt.Errorf("%s has no status column, no timestamp or boolean that gets set, and no table of transitions: %s", t, advice)
}

// nameOf returns the state for a value of a status.
func (a *axis) nameOf(value string) string { return cmp.Or(a.names[value], value, mapping.NoState) }

func (a *axis) of(row schema.Row) string { return a.nameOf(row[a.column]) }

// expression returns the value of a status. A value that the lookup table gets later stands for itself.
func (a *axis) expression(row string) string {
	value := field(row, a.column)
	text := value
	if len(a.names) > 0 {
		var pairs []string
		for _, key := range slices.Sorted(maps.Keys(a.names)) {
			pairs = append(pairs, strconv.Quote(key)+": "+strconv.Quote(a.names[key]))
		}
		text = fmt.Sprintf("{%s}[?string(%s)].orValue(string(%[2]s))", strings.Join(pairs, ", "), value)
	} else if a.mayLack || a.kind != schema.Text {
		text = "string(" + value + ")"
	}
	switch {
	case a.mayBeEmpty:
		return fmt.Sprintf(`(%s == null || %[1]s == "" ? %q : %s)`, value, mapping.NoState, text)
	case a.mayLack:
		return fmt.Sprintf("(%s == null ? %q : %s)", value, mapping.NoState, text)
	}
	return text
}

// markOf returns a column as a mark: a boolean is set if it is true, a time in numbers if it is above 0, and any other column
// if it is not null.
func (n *Node) markOf(column string) *axis {
	c := *n.Table.Column(column)
	return &axis{column: column, kind: c.Kind, isMark: true, word: markName(bareName(c)), isEpoch: c.Epoch != ""}
}

func (a *axis) isSet(row schema.Row) bool {
	if a.isEpoch {
		return numberIn(row, a.column) > 0
	}
	value, present := row[a.column]
	return present && (a.kind != schema.Bool || value == "true")
}

// test returns the condition that a mark is set, or that it is not.
func (a *axis) test(row string, set bool) string {
	switch {
	case a.isEpoch && set:
		return fmt.Sprintf("%s != null && %[1]s > 0", field(row, a.column))
	case a.isEpoch:
		return fmt.Sprintf("(%s == null || %[1]s <= 0)", field(row, a.column))
	}
	operator := " != "
	if set == (a.kind == schema.Bool) {
		operator = " == "
	}
	if a.kind == schema.Bool {
		return field(row, a.column) + operator + "true"
	}
	return field(row, a.column) + operator + "null"
}

func (n *Node) isDeleted(row schema.Row) bool {
	return n.deleted != "" && n.markOf(n.deleted).isSet(row)
}
