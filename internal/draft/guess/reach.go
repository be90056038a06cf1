package guess

import (
	"cmp"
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

// An Omission is a table that is not in the mapping.
type Omission struct {
	LeftOut
	Tie Tie
	// Child is the value of --child that takes the table in. If none does, it is empty, and Why says so.
	Child string
}

// Unmapped returns each linked table that is not in the mapping. Those with amounts come first, beginning with the ones that are
// named after the first table or after money.
func (gs *Guards) Unmapped() (tables []Omission) {
	for _, o := range gs.LeftOut {
		tables = append(tables, gs.omission(o))
	}
	for _, n := range without(gs.Nodes, gs.Mapped()) {
		tables = append(tables, gs.omission(LeftOut{n.Table, "no rule of the draft reads it"}))
	}
	rank := func(o Omission) int {
		switch {
		case !slices.ContainsFunc(o.Table.Columns, isAmount):
			return 2
		case vocabulary(words(gs.Nodes[0].Table.Name)).in(o.Table.Name), moneyWords.in(o.Table.Name):
			return 0
		}
		return 1
	}
	slices.SortStableFunc(tables, func(a, b Omission) int { return rank(a) - rank(b) })
	return tables
}

func (gs *Guards) omission(left LeftOut) Omission {
	t := left.Table
	o := Omission{LeftOut: left}
	var obstacle string
	if r, isLinked := routeTo(t, gs.outside); isLinked {
		o.Tie = r.tie
		obstacle = r.obstacle
	} else if gs.tried[t] == nil {
		o.Tie = Unproven
		return o
	}
	if n := gs.nodeOf(t); len(t.Key) == 0 && (n == nil || !gs.hasSteps(n)) {
		obstacle = cmp.Or(obstacle, "it needs a primary key")
	}
	isHistory := func(n *Node) bool { return n.History != nil && n.History.Unused == "" && n.History.Table == t }
	if slices.ContainsFunc(gs.Nodes, isHistory) {
		o.Why = "it is a history, which only gave earlier transitions"
	}
	switch obstacle {
	case "":
		o.Child = gs.optionName(t)
	case o.Why:
	default:
		o.Why += "; " + obstacle
	}
	return o
}

// hasSteps reports whether a mapping can turn the rows of a child into steps.
func (p *Plan) hasSteps(n *Node) bool {
	return slices.ContainsFunc(p.baseTallies(n.owner()), func(t *tally) bool { return t.of == n })
}

// optionName leaves out the schema of the first table.
func (p *Plan) optionName(t *schema.Table) string {
	if t.Schema == p.Nodes[0].Table.Schema {
		return t.Name
	}
	return t.String()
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
