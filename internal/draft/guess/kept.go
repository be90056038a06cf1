package guess

import (
	"regexp"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// KeepState has Observe make the state of a node of the columns that an earlier mapping reads for it. Another watch might suggest
// other columns, and the instances that Spex has would be in none of the new states.
func (n *Node) KeepState(expression string) { n.earlierState = expression }

func (n *Node) keptState() state {
	place := func(a *axis) int {
		column := regexp.MustCompile(regexp.QuoteMeta(field(after, a.column)) + `(\W|$)`)
		return append(column.FindStringIndex(n.earlierState), -1)[0]
	}
	axes := n.axes
	if n.deleted != "" && !state(axes).has(n.deleted) {
		axes = append(slices.Clone(axes), n.markOf(n.deleted))
	}
	kept := where(axes, func(a *axis) bool { return place(a) >= 0 })
	slices.SortFunc(kept, func(a, b *axis) int { return place(a) - place(b) })
	return kept
}

// restoreState follows chooseState. A status that has no place in the kept state is checked beside it.
func (n *Node) restoreState() {
	kept := n.keptState()
	if len(kept) == 0 || n.journal != nil || kept.expression(after) == n.state.expression(after) {
		return
	}
	n.sides = where(slices.Concat(n.state, n.sides), func(a *axis) bool { return !a.isMark && !kept.has(a.column) && n.hasOldRows })
	n.state = kept
	n.History = nil
}

// KeepDeadlines has the deadlines of a node start with rowAction if those among some earlier rules do, as in files of v0.7.0. The
// amended mapping then needs no further step.
func (n *Node) KeepDeadlines(earlier []spec.Rule) {
	n.hasRowDeadlines = slices.ContainsFunc(earlier, func(r spec.Rule) bool { return isRenewedBy(rowAction, r) })
}

// Column reports whether the database has a table, and whether that has a column.
func (p *Plan) Column(table, column string) (hasTable, hasColumn bool) {
	t, err := p.named(p.Nodes[0].Table, table)
	return err == nil, err == nil && t.Column(column) != nil
}

// Follow makes the guards describe an amended mapping, whose earlier rules may read more than the draft, or less. sends reports whether
// that has an action, or a field of it. Metadata has the action "".
func (gs *Guards) Follow(sends func(spec, action, field string) bool) {
	for _, g := range gs.All {
		for _, t := range g.measured.tallies {
			g.addTally(t)
		}
		for _, gauge := range g.measured.gauges {
			g.need(gauge.data...)
		}
		g.tallies = where(g.tallies, func(t *tally) bool { return sends(g.Name, t.add(), "") })
		g.data = where(g.data, func(d *datum) bool { return sends(g.Name, d.action, d.name) })
		g.meta = where(g.meta, func(d *datum) bool { return sends(g.Name, "", d.name) })
	}
}
