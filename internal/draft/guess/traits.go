package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// privateWords name the columns that may have free text, a secret or a detail of a person, however few values a sample shows.
var privateWords = vocabularyOf(`name firstname lastname surname username title salutation gender sex birth birthday age nationality religion
	email mail phone mobile fax address street line1 line2 line3 line4 city town county zip postcode postal ip agent by
	user customer author owner assignee recipient company iban account number pan ssn passport token secret password hash key
	note comment description message text body subject remark memo instruction error diagnosis`)

// A table has at most maxTraits, whose values have at most maxTraitWords.
const maxTraits, maxTraitWords = 6, 3

// traits returns the fields for the columns that sort rows into a few groups, such as the means of payment. They reach the diagnosis,
// and may be what sets a rare but correct instance apart.
func (n *Node) traits(action string) (data []*datum) {
	for _, a := range n.axes {
		if len(data) == maxTraits || !n.isTrait(a) {
			continue
		}
		d := n.datumOf(a, action)
		if a.isMark {
			d.name = a.column
		}
		data = append(data, d)
	}
	return data
}

func (n *Node) isTrait(a *axis) bool {
	isNamed := a.kind == schema.Text || len(a.names) > 0 || kindWords.ends(a.column)
	isOfState := n.state.has(a.column) || a.column == n.tag
	if isOfState || privateWords.in(a.column) || len(n.seen.latest) < 2*few {
		return false
	}
	if a.isMark {
		return a.kind == schema.Bool
	}
	groups := groupedBy(n.seen.latest, []string{a.column})
	single := 0
	for value, rows := range groups {
		if name := a.nameOf(value); isNoName(name) || len(strings.Fields(name)) > maxTraitWords {
			return false
		}
		if len(rows) == 1 {
			single++
		}
	}
	repeats := 2*single < len(groups)
	return isNamed && repeats && len(groups) <= maxUnnamed
}

// Traits returns the columns with few values that the mapping sends.
func (gs *Guards) Traits(n *Node) (columns []string) {
	for _, d := range n.traits("") {
		isSent := func(g *Guard) bool {
			return slices.ContainsFunc(slices.Concat(g.meta, g.data), func(o *datum) bool { return o.of == n && o.name == d.name })
		}
		if slices.ContainsFunc(gs.All, isSent) {
			columns = append(columns, d.columns...)
		}
	}
	return columns
}

// addTraits fills the room that is left in the steps. A row brings the traits that change, which its metadata would not follow. A
// child brings those that stay, since each change would remove it and add it again.
func (g *Guard) addTraits() {
	changes := func(d *datum) bool { return len(d.of.seen.changesOf(d.columns[0])) > 0 }
	data := where(g.traits(rowAction), changes)
	for _, t := range g.tallies {
		if len(t.of.Table.Key) > 0 {
			data = append(data, slices.DeleteFunc(t.of.traits(t.add()), changes)...)
		}
	}
	for _, d := range data {
		if g.fits(d) {
			g.need(d)
		}
	}
}
