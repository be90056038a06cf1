package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
)

// contentTypeOf returns the column that has the type of an id as Django's generic relations do, or "". It is content_type_id for
// object_id, and owner_content_type_id or owner_type_id for owner_id.
func contentTypeOf(t *schema.Table, column string) string {
	if stemOf(column) == "" || !keyWords.ends(column) {
		return ""
	}
	subject := func(name string) []string { return besides(name, keyWords, vocabularyOf("object content type ct")) }
	for _, c := range t.Columns {
		refers := slices.ContainsFunc(t.ForeignKeys, func(k schema.ForeignKey) bool {
			return slices.Equal(k.Columns, []string{c.Name}) && strings.HasSuffix(plain(k.To), "content_type")
		})
		if !refers && !strings.HasSuffix(plain(c.Name), "content_type_id") {
			continue
		}
		if stemOf(c.Name) != stemOf(column) && slices.Equal(subject(c.Name), subject(column)) {
			return c.Name
		}
	}
	return ""
}

// isGeneric reports whether the tag of a node is a key of a table of types.
func (n *Node) isGeneric() bool { return n.tag != "" && n.Table.Column(n.tag).Kind == schema.Integer }

// findContentType sets the value of a node's tag that means its parent, and reports whether there is one.
func (p *Plan) findContentType(n *Node) bool {
	k, refers := p.referenceBy(n.Table, n.tag)
	if !refers {
		return false
	}
	p.consulted = append(p.consulted, k.to)
	types, _ := p.take(schema.Pick{Table: k.to})
	n.tagged = p.modelOf(n.Parent.Table, types)[k.targets[0]]
	n.otherTags = without(distinct(types, k.targets[0]), []string{n.tagged})
	return n.tagged != ""
}

// modelOf returns the content type of a table, or nil. Django names the table of a model APP_MODEL. A model that has no such table
// may have one with its own name, which counts if it is the only such model.
func (p *Plan) modelOf(parent *schema.Table, types []schema.Row) schema.Row {
	var alike []schema.Row
	for _, row := range types {
		usual := row["app_label"] + "_" + row["model"]
		if strings.EqualFold(usual, parent.Name) {
			return row
		}
		hasTable := slices.ContainsFunc(p.tables, func(t *schema.Table) bool { return strings.EqualFold(usual, t.Name) })
		model := strings.Join(besides(parent.Name, words(row["app_label"])), "")
		isNamed := slices.Contains([]string{model, strings.Join(words(parent.Name), "")}, singular(row["model"]))
		if isNamed && !hasTable {
			alike = append(alike, row)
		}
	}
	if len(alike) != 1 {
		return nil
	}
	return alike[0]
}

// hasTag returns the condition that a row has the type of the node's parent.
func (n *Node) hasTag(row string) string {
	tag := field(row, n.tag)
	if n.isGeneric() {
		return tag + " == " + n.tagged
	}
	return invariant.Among(tag, []string{n.tagged})
}
