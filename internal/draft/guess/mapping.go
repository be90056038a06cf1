package guess

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/text/safetext"
)

// Name returns the name of the mapping.
func (p *Plan) Name() string {
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9_]+`).ReplaceAllString(strings.ToLower(p.Nodes[0].Table.Name), "_"), "_")
	if name == "" {
		return "rows"
	}
	return name[:min(len(name), 48)]
}

// A mappingText is a mapping while it is written.
type mappingText struct {
	steps strings.Builder
	// keys has the lines of the keys that the steps follow, by their tables.
	keys map[string]string
}

// Mapping returns the file for spex ingest.
func (gs *Guards) Mapping() []byte {
	m := &mappingText{keys: map[string]string{}}
	for _, g := range gs.All {
		m.instance(g)
		m.values(g)
		for _, t := range g.tallies {
			if len(t.of.Table.Key) == 0 {
				m.keyless(t)
			} else {
				m.tally(g, t)
			}
		}
	}
	var tables []string
	for _, n := range gs.Mapped() {
		tables = append(tables, inFlow(n.Table.String()))
	}
	text := fmt.Sprintf("# Which changes of rows are which steps. e.after is a row after its change, and e.before the row before it.\n\n"+
		"name: %s\nsource:\n  postgres:\n    tables: [%s]\n", scalar(gs.Name()), strings.Join(tables, ", "))
	if len(m.keys) > 0 {
		text += "keys:\n"
	}
	for _, table := range slices.Sorted(maps.Keys(m.keys)) {
		text += fmt.Sprintf("  %s: {%s}\n", scalar(table), m.keys[table])
	}
	return []byte(text + "steps:" + m.steps.String())
}

// step writes a step with pairs of keys and values. It leaves out those without a value.
func (m *mappingText) step(of, rows *Node, comment string, pairs ...string) {
	fmt.Fprintf(&m.steps, "\n  # %s\n  - spec: %s\n    table: %s\n", safetext.Visible(comment), scalar(of.Name), scalar(rows.Table.Name))
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			m.steps.WriteString(strings.Replace("    "+pair[0]+": "+pair[1], ": \n", ":\n", 1) + "\n")
		}
	}
}

const (
	after, before      = "e.after", "e.before"
	isInsert, isUpdate = `e.op == "c"`, `e.op == "u"`
)

// key declares the key of a table, and returns its name.
func (m *mappingText) key(from, to *Node, columns, targets []string, ending string) string {
	name := to.Name
	for from.Table.Column(name) != nil {
		name += "_row"
	}
	text := fmt.Sprintf("%s -> %s(%s)%s", strings.Join(columns, ", "), to.Table.Name, strings.Join(targets, ", "), ending)
	m.keys[from.Table.Name] = inFlow(name) + ": " + inFlow(text)
	return name
}

func (m *mappingText) parentOf(n *Node, row string) string {
	return field(row, m.key(n, n.Parent, n.columns, n.targets, ""))
}

func (m *mappingText) instance(g *Guard) {
	n := g.Node
	state := n.state.expression(after)
	var when, from, parent, opening, atCommit string
	if h := n.journal; h != nil {
		entry := field(after, m.key(n, h.node, h.targets, h.columns, " last by "+h.order[0]))
		when = mapping.AllButUpdates
		state = fmt.Sprintf("%s || %s == null ? %q : %s", isInsert, entry, unmarked, n.state.expression(entry))
	} else if n.hasOldRows {
		from = scalar(n.state.expression(before))
	}
	if n.Parent != nil {
		parent = scalar(m.way(n, n.owner()).parent())
	}
	if len(g.Stays()) > 0 {
		atCommit = commitAction
	}
	for _, action := range g.rowActions() {
		keys := "data: " + dataText(g.dataOf(action))
		if g.startsDeadlines(action) {
			keys += ", time: " + inFlow(g.openingTime())
		}
		opening += fmt.Sprintf("\n      %s: {%s}", action, keys)
	}
	m.step(n, n, fmt.Sprintf("Each row of %s is an instance.", n.Table.Name),
		"when", when, "id", scalar(idOf(n, after, n.Table.Key)), "state", scalar(state), "since", n.Since.value(), "from", from,
		"begins", isInsert, "meta", dataText(g.meta), "parent", parent, "at_commit", atCommit, "opening", opening,
		"forget_in", list(g.DeletedIn, "a deletion in any other state is listed as not checked"))
	if h := n.journal; h != nil {
		m.step(n, h.node, "Each new row of "+h.Table.Name+" has its next state.",
			"when", isInsert, "id", scalar(idOf(n, after, h.node.keyOfParent())), "state", scalar(n.state.expression(after)), "on_delete", "skip")
	}
}

func dataText(data []*datum) string {
	var pairs []string
	for _, d := range data {
		pairs = append(pairs, inFlow(d.name)+": "+inFlow(d.value))
	}
	if len(pairs) == 0 {
		return ""
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

// changed returns the condition that an update has changed one of some columns.
func changed(columns ...string) string {
	var terms []string
	for _, c := range sortedSet(columns) {
		terms = append(terms, field(after, c)+" != "+field(before, c))
	}
	if len(terms) == 1 {
		return isUpdate + " && " + terms[0]
	}
	return isUpdate + " && (" + strings.Join(terms, " || ") + ")"
}

// tellsChanges reports whether a mapping can tell which columns an update has changed. A table may log its old rows unasked.
func (n *Node) tellsChanges() bool {
	return n.hasOldRows || len(n.seen.updates) > 0 && !n.seen.lackedOldRow
}

// values writes the steps for the other columns of an instance's row.
func (m *mappingText) values(g *Guard) {
	n := g.Node
	id := scalar(idOf(n, after, n.Table.Key))
	for _, a := range n.sides {
		name := fmt.Sprintf("%q + %s + %q + %s", sideAction(a), a.expression(before), sideWord, a.expression(after))
		m.step(n, n, "Each change of "+a.column+" is an action, named after both values.",
			"when", scalar(changed(a.column)), "id", id, "action", scalar(name), "on_delete", "skip")
	}
	for _, name := range g.rowActions() {
		var columns []string
		for _, d := range g.dataOf(name) {
			columns = append(columns, d.columns...)
		}
		update := isUpdate
		if n.hasOldRows || g.startsDeadlines(n.deadlineAction()) && n.tellsChanges() {
			update = changed(columns...)
		}
		m.step(n, n, rowComments[name],
			"when", scalar(isInsert+" || "+update), "id", id, "action", action(name), "data", dataText(g.dataOf(name)), "on_delete", "skip")
	}
}

// rowComments explains the steps of Guard.rowActions.
var rowComments = map[string]string{
	rowAction: "One change of a row is one step, whose values rules read as data.NAME and as last.row.NAME.",
	dueAction: "A new state or due time ends the deadline of a row, and may start another.",
}

func ignore(values []string) string {
	return list(sortedSet(values), "any other value is listed as not checked")
}

func (m *mappingText) tally(g *Guard, t *tally) {
	n := t.of
	w := m.way(n, t.owner)
	if t.states != nil {
		w.conditions = append(w.conditions, invariant.Among(n.state.expression(after), t.states))
		w.others = append(w.others, without(n.fates.known, t.states)...)
	}
	if t.condition != "" {
		w.conditions = append(w.conditions, t.condition)
	}
	if t.differsIn != "" {
		parent := m.parentOf(n, after)
		w.conditions = append(w.conditions, parent+" != null", field(after, t.differsIn)+" != "+field(parent, t.differsIn))
	}
	var at string
	if n.Time != "" && t.isBase() {
		at = scalar(n.timeValue(n.Time))
	}
	m.step(t.owner, n, fmt.Sprintf("%s count for their %s. A row that changes is removed and added again.", t.qualified("The rows of "+n.Table.Name), t.owner.Name),
		"once", scalar(all(w.conditions...)), "ignore", ignore(slices.Concat(w.others, t.others)), "id", scalar(w.id),
		"action", action(t.add()), "data", dataText(g.dataOf(t.add())), "time", at, "undo", scalar(t.remove()))
}

// keyless writes the steps of a child for which there is no once.
func (m *mappingText) keyless(t *tally) {
	n := t.of
	update := changed(slices.Concat(n.columns, n.main().columns)...)
	when := func(op, row string) string {
		return scalar(all(append([]string{"(" + op + " || " + update + ")"}, n.linked(row)...)...))
	}
	m.step(t.owner, n, "A row of "+n.Table.Name+" is removed or changed. The table has no primary key, so its rows are in no sum.",
		"when", when(`e.op == "d"`, before), "id", scalar(idOf(t.owner, before, n.keyOfParent())),
		"action", action(t.remove()), "on_delete", "{action: "+inFlow(t.remove())+"}")
	m.step(t.owner, n, "This is the row as it is afterwards.",
		"when", when(isInsert, after), "id", scalar(idOf(t.owner, after, n.keyOfParent())), "action", action(t.add()), "on_delete", "skip")
}

// keyOfParent returns the columns that have the primary key of the parent, or nil.
func (n *Node) keyOfParent() (columns []string) {
	if key := n.Parent.Table.Key; len(without(key, n.targets)) == 0 {
		for _, c := range key {
			columns = append(columns, n.columns[slices.Index(n.targets, c)])
		}
	}
	return columns
}

// linked returns the conditions under which a row names a parent. Some programs insert a row first, and give it its key later.
func (n *Node) linked(row string) (conditions []string) {
	for _, c := range n.columns {
		if !n.Table.Column(c).NotNull {
			conditions = append(conditions, field(row, c)+" != null")
		}
	}
	if n.tag != "" {
		conditions = append(conditions, n.hasTag(row))
	}
	return conditions
}

// A way leads from a row to an instance above it.
type way struct {
	id string
	// The row counts under the conditions. others has the values that were seen, and that do not meet them.
	conditions, others []string
	polymorphic        bool
}

// parent returns the id, which is missing if the row has no such instance.
func (w way) parent() string {
	if w.polymorphic {
		return all(w.conditions...) + " ? dyn(" + w.id + ") : null"
	}
	return w.id
}

// way declares the keys that it follows. The conditions are those of world.gather.
func (m *mappingText) way(from, to *Node) (w way) {
	row := after
	for n := from; n != to; n = n.Parent {
		w.conditions = append(w.conditions, n.linked(row)...)
		if n.tag != "" {
			w.polymorphic = true
			w.others = append(w.others, n.otherTags...)
			w.others = append(w.others, without(distinct(n.seen.latest, n.tag), []string{n.tagged})...)
		}
		if n.deleted != "" {
			w.conditions = append(w.conditions, n.markOf(n.deleted).test(row, false))
		}
		if n != from && len(n.fates.ended) > 0 {
			w.conditions = append(w.conditions, "!("+invariant.Among(n.state.expression(row), n.fates.ended)+")")
		}
		if columns := n.keyOfParent(); n.Parent == to && columns != nil && n.version == "" {
			w.id = idOf(to, row, columns)
			return w
		}
		parent := m.parentOf(n, row)
		w.conditions = append(w.conditions, parent+" != null")
		if n.version != "" {
			w.conditions = append(w.conditions, field(row, n.version)+" == "+field(parent, n.version))
		}
		row = parent
	}
	w.id = idOf(to, row, to.Table.Key)
	return w
}
