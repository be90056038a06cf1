package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

var (
	cartWords    = vocabularyOf("cart basket")
	addressWords = vocabularyOf("address")
	remarkWords  = vocabularyOf("note comment attachment")
	postalWords  = vocabularyOf("town postcode postal zip zipcode street line1 address1")
	// A row of a table with one of deedWords says that something was done.
	deedWords = vocabularyOf("shipment delivery fulfillment fulfilment invoice receipt ticket approval")
)

// names reports whether the name of a table ends with one of the words. Django joins the words of a model, as in shop_ordernote
// or shop_ordernotemodel.
func (v vocabulary) names(t *schema.Table) bool {
	last := lastWord(strings.TrimSuffix(plain(t.Name), "model"))
	return slices.ContainsFunc(v, func(word string) bool { return strings.HasSuffix(last, word) })
}

// aside says why a table stands beside the workflow, whatever its rows are, or returns "".
func (p *Plan) aside(t *schema.Table) string {
	first := p.Nodes[0].Table
	isRemark := remarkWords.names(t) || lastWord(t.Name) == "tag"
	switch {
	case cartWords.names(t) && !cartWords.names(first):
		return "it has carts, which may be changed or cleared away without " + first.Name
	case addressWords.names(t):
		return "it has addresses"
	case isRemark && !slices.ContainsFunc(t.Columns, isAmount):
		return "it has notes or labels, which may come at any time"
	}
	return ""
}

// isPostal reports whether a column with the word state is a part of an address.
func isPostal(t *schema.Table, c schema.Column) bool {
	if !strings.Contains(plain(c.Name), "state") {
		return false
	}
	isBeside := func(some vocabulary) bool {
		subject := func(name string) []string { return besides(name, some, vocabularyOf("state id name code")) }
		return slices.ContainsFunc(t.Columns, func(o schema.Column) bool { return some.in(o.Name) && slices.Equal(subject(o.Name), subject(c.Name)) })
	}
	if addressWords.names(t) || addressWords.in(c.Name) || isBeside(vocabulary{"city"}) {
		return true
	}
	// Nobody gives all new addresses one state, and few list the states in an enum.
	isDeclared := len(c.Labels) > 0 || c.Default != "" && !strings.HasPrefix(c.Default, "''")
	return !isDeclared && isBeside(postalWords)
}

// isWorthCounting reports whether the mere number of a child's rows may give a rule. It does if the sample cannot tell.
func (n *Node) isWorthCounting() bool {
	parent := n.Parent
	if deedWords.names(n.Table) || moneyWords.names(n.Table) {
		return true
	}
	if len(parent.rows) < many || parent.journal != nil {
		return true
	}
	children := groupedBy(n.rows, n.columns)
	count := func(row schema.Row) int { return len(children[valuesOf(row, n.targets)]) }
	having := where(parent.rows, func(row schema.Row) bool { return count(row) > 0 })
	for _, column := range parent.numbers {
		equal := where(having, func(row schema.Row) bool { return numberIn(row, column) == float64(count(row)) })
		if len(distinct(equal, column)) > 1 && 2*len(equal) > len(having) {
			return true
		}
	}
	return slices.ContainsFunc(parent.axes, func(a *axis) bool { return a.isLikely() && a.sorts(parent.rows, having) })
}

// sorts reports whether nearly all rows in one state of an axis are among some rows, and at most half of those in another state.
func (a *axis) sorts(rows, some []schema.Row) bool {
	all, among := map[string]int{}, map[string]int{}
	for _, row := range rows {
		all[state{a}.of(row)]++
	}
	for _, row := range some {
		among[state{a}.of(row)]++
	}
	var needs, lacks bool
	for value, count := range all {
		needs = needs || count >= few && 10*among[value] >= 9*count
		lacks = lacks || 2*among[value] <= count
	}
	return needs && lacks
}
