package guess

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/schema"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file says which tables and columns the guards reach.

// Mapped returns the nodes that the mapping reads.
func (gs *Guards) Mapped() []*Node {
	var read []*Node
	for _, g := range gs.All {
		read = append(read, g.Node)
		for _, s := range g.Stays() {
			read = append(read, s.Of)
		}
	}
	return where(gs.Nodes, func(n *Node) bool {
		return n.isJournal() || slices.ContainsFunc(read, func(o *Node) bool { return o == n || o.isBelow(n) })
	})
}

// Unmapped returns the tables that looked related, and are not in the mapping. A user sees only the first few, so those with
// amounts come first, beginning with the ones that are named after the first table or after money.
func (gs *Guards) Unmapped() []LeftOut {
	tables := where(gs.LeftOut, func(o LeftOut) bool {
		return !slices.ContainsFunc(gs.Nodes, func(n *Node) bool { return n.History != nil && n.History.Unused == "" && n.History.Table == o.Table })
	})
	for _, n := range without(gs.Nodes, gs.Mapped()) {
		tables = append(tables, LeftOut{n.Table, "no rule needs it"})
	}
	rank := func(o LeftOut) int {
		switch {
		case !slices.ContainsFunc(o.Table.Columns, isAmount):
			return 2
		case vocabulary(words(gs.Nodes[0].Table.Name)).in(o.Table.Name), moneyWords.in(o.Table.Name):
			return 0
		}
		return 1
	}
	slices.SortStableFunc(tables, func(a, b LeftOut) int { return rank(a) - rank(b) })
	return tables
}

// Unguarded returns the columns of a node that look like a state or an amount, and that are in no state and in no comparison.
func (gs *Guards) Unguarded(n *Node) []string {
	columns := columnNames(n.Table, func(c schema.Column) bool {
		isRead := func(g *Guard) bool {
			isFlag := func(d *datum) bool {
				return d.of == n && d.kind != typesv1.DataType_DATA_TYPE_NUMBER && slices.Contains(d.columns, c.Name)
			}
			return slices.Contains(g.compared, place{n, c.Name}) || slices.ContainsFunc(g.data, isFlag)
		}
		if slices.Contains(n.StateColumns(), c.Name) || n.passage || slices.ContainsFunc(gs.All, isRead) {
			return false
		}
		isUnread := c.Generated || c.Kind == schema.JSON && len(n.numbers) == 0
		isHidden := totalWords.in(c.Name) && isUnread
		return isHidden || isPromisingColumn(n.Table, c)
	})
	return append(columns, gs.unread[n.Table]...)
}
