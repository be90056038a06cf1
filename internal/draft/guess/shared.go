package guess

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/ingest/schema"
)

// This file tells the rows that belong to one instance from those that serve several, as a customer or a product does.

// A table to which more than maxReferring tables refer has a life of its own.
const maxReferring = 6

func isUnique(t *schema.Table, columns []string) bool {
	hasKey := len(t.Key) > 0 && len(without(t.Key, columns)) == 0
	return hasKey || len(without(columns, t.Unique)) < len(columns)
}

// isExclusive reports whether a key of a table leads to a row that exists only for its own, as the ledger of an invoice does.
func (p *Plan) isExclusive(from *schema.Table, k reference) bool {
	if !isUnique(from, k.columns) || lastingWords.names(k.to) {
		return false
	}
	referring := where(p.tables, func(t *schema.Table) bool {
		return slices.ContainsFunc(p.keys[t], func(o reference) bool { return o.to == k.to })
	})
	return len(referring) <= maxReferring
}

// repeats reports whether over a tenth of the rows with values in some columns have those of an earlier row.
func repeats(rows []schema.Row, columns []string) bool {
	filled := where(rows, func(row schema.Row) bool { return valuesOf(row, columns) != "" })
	return 10*len(groupedBy(filled, columns)) < 9*len(filled)
}

func servesSeveral(parent *Node) string {
	return "its rows may serve several rows of " + parent.Table.Name
}

// isShared reports whether an option has led through a table whose rows may serve several instances. Rows that do not repeat prove
// the opposite only next to the first table or to a link table: a large catalogue seldom repeats in the lines of a sample.
func (n *Node) isShared() bool {
	switch {
	case n.Parent == nil:
		return false
	case n.Parent.isShared():
		return true
	case !n.asked || !n.upward || isUnique(n.Parent.Table, n.targets):
		return false
	case repeats(n.Parent.rows, n.targets), repeats(n.Parent.seen.latest, n.targets), lastingWords.names(n.Table):
		return true
	}
	return n.Parent.Parent != nil && isPromising(n.Parent.Table)
}

// whyUncounted keeps a new price of a product from accusing every old order.
func (n *Node) whyUncounted() string {
	switch {
	case n.isShared():
		return "its rows are shared"
	case !n.isSeen():
		return cmp.Or(n.partial, "no row was seen")
	}
	return ""
}
