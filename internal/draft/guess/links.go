package guess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// A column whose name ends with one of keyWords names a row.
var keyWords = vocabularyOf("id pk uuid uid key fk no nr number ref reference code identifier")

// A link leads from a row to its parent: the columns of the row have the values of the parent's targets.
type link struct {
	columns, targets []string
	// In a polymorphic link, the column tag must have the value tagged.
	tag, tagged string
	// otherTags has the other values that tag may have, if a table lists them.
	otherTags []string
	// vague is set if only rows can show that the link is one.
	vague bool
	// upward is set if the parent's row names this one, as by invoices.ledger_id.
	upward bool
}

func (l link) reversed() link {
	return link{columns: l.targets, targets: l.columns, vague: l.vague, upward: true}
}

// leads returns the values of a row that name its parent, or "".
func (l link) leads(row schema.Row) string {
	if row[l.tag] != l.tagged {
		return ""
	}
	return valuesOf(row, l.columns)
}

// unsent returns a column of a link whose changes the database does not send, with its table, or "".
func (l link) unsent(from, to *schema.Table) string {
	for i, column := range l.columns {
		if to.Column(l.targets[i]).Unsent {
			return to.Name + "." + l.targets[i]
		}
		if from.Column(column).Unsent {
			return from.Name + "." + column
		}
	}
	return ""
}

// A reference is a link that the description of a table suggests.
type reference struct {
	link
	to *schema.Table
}

// references returns the foreign keys of each table, and the keys that only a name shows, such as order_id.
func references(tables []*schema.Table) map[*schema.Table][]reference {
	byName := map[string]*schema.Table{}
	byEnding := map[string][]*schema.Table{}
	for _, t := range tables {
		byName[t.String()] = t
		for all := words(t.Name); len(all) > 0; all = all[1:] {
			ending := t.Schema + "." + strings.Join(all, "_")
			byEnding[ending] = append(byEnding[ending], t)
		}
	}
	keys := map[*schema.Table][]reference{}
	for _, t := range tables {
		var declared []string
		for _, k := range t.ForeignKeys {
			declared = append(declared, k.Columns...)
			if to := byName[k.To]; to != nil {
				keys[t] = append(keys[t], reference{link{columns: k.Columns, targets: k.Targets}, to})
			}
		}
		for _, c := range t.Columns {
			named := byEnding[t.Schema+"."+stemOf(c.Name)]
			if len(named) == 0 || slices.Contains(declared, c.Name) || tagOf(t, c.Name) != "" {
				continue
			}
			// transaction_id is vague for order_transactions, but order_id in shop_payments is not for shop_orders.
			missing := func(to *schema.Table) int { return len(besides(to.Name, words(c.Name), words(t.Name))) }
			to := slices.MinFunc(named, func(a, b *schema.Table) int { return cmp.Or(missing(a)-missing(b), len(a.Name)-len(b.Name)) })
			for _, l := range linksBy(t, c, to) {
				l.vague = missing(to) > 0 || !keyWords.ends(c.Name)
				keys[t] = append(keys[t], reference{l, to})
			}
		}
	}
	return keys
}

// stemOf returns order for order_id, id_order and orderNo.
func stemOf(column string) string { return strings.Join(besides(column, keyWords), "_") }

// tagOf returns the column that says which table an id belongs to, such as payable_type for payable_id, or "".
func tagOf(t *schema.Table, column string) string {
	stem := stemOf(column)
	if stem == "" {
		stem = strings.TrimSuffix(plain(column), "_id")
	}
	for _, c := range t.Columns {
		word, follows := strings.CutPrefix(plain(c.Name), stem+"_")
		isTag := follows && c.Kind == schema.Text && vocabularyOf("type kind class table").has(word)
		if isTag && keyWords.ends(column) {
			return c.Name
		}
	}
	return contentTypeOf(t, column)
}

// linksBy returns the ways in which a column may name the rows of a table: by a column such as number for order_number, or by the
// key. The other parts of a key, such as a tenant, must have the same names in both tables.
func linksBy(from *schema.Table, c schema.Column, to *schema.Table) (links []link) {
	fits := func(c *schema.Column, target string) bool {
		if c == nil {
			return false
		}
		if len(c.Labels) > 0 { // a search for another text in an enum is an error
			return c.Type == to.Column(target).Type
		}
		return c.Kind == schema.Text || c.Kind == to.Column(target).Kind
	}
	if from == to || len(to.Key) == 0 || !slices.Contains([]schema.Kind{schema.Text, schema.Integer, schema.UUID}, c.Kind) {
		return nil
	}
	own := to.Key[len(to.Key)-1]
	targets := columnNames(to, func(o schema.Column) bool {
		return keyWords.ends(o.Name) && len(besides(o.Name, words(to.Name), vocabulary{lastWord(c.Name)})) == 0
	})
	if inKey := where(targets, func(name string) bool { return slices.Contains(to.Key, name) }); len(inKey) > 0 {
		own = inKey[0]
	}
	shared := without(to.Key, []string{own})
	if slices.ContainsFunc(shared, func(name string) bool { return name == c.Name || !fits(from.Column(name), name) }) {
		return nil
	}
	for _, target := range slices.Compact(append(targets, own)) {
		if fits(&c, target) {
			links = append(links, link{columns: append(slices.Clone(shared), c.Name), targets: append(slices.Clone(shared), target)})
		}
	}
	return links
}

// referenceBy returns the first reference that a column is part of.
func (p *Plan) referenceBy(t *schema.Table, column string) (reference, bool) {
	for _, k := range p.keys[t] {
		if slices.Contains(k.columns, column) && (!k.vague || keyWords.ends(column)) {
			return k, true
		}
	}
	return reference{}, false
}

// links returns all that may lead from the rows of a table to those of a node, the likeliest first.
func (p *Plan) links(t *schema.Table, parent *Node) (links []link) {
	to := parent.Table
	if chosen := p.chosen[flagChild][t]; chosen != "" {
		return p.chosenLinks(t, strings.Split(chosen, ","), parent)
	}
	for _, k := range p.keys[t] {
		if k.to == to {
			links = append(links, k.link)
		}
	}
	foreign := func(l link) int { return len(besides(l.columns[len(l.columns)-1], words(to.Name))) }
	slices.SortStableFunc(links, func(a, b link) int { return foreign(a) - foreign(b) })
	if len(links) == 0 {
		links = p.namesakeLinks(t, parent)
	}
	for _, c := range t.Columns {
		if !keyWords.ends(c.Name) && c.Kind != schema.UUID {
			continue
		}
		if _, leadsElsewhere := p.referenceBy(t, c.Name); leadsElsewhere || slices.Equal(t.Key, []string{c.Name}) {
			continue
		}
		stem := lastWord(stemOf(c.Name))
		abbreviates := len(stem) >= 3 && strings.HasPrefix(lastWord(to.Name), stem)
		for _, l := range linksBy(t, c, to) {
			l.tag = tagOf(t, c.Name)
			l.vague = true
			// Serial numbers match by chance, but other keys speak for themselves.
			speaks := parent.Parent == nil && !l.isSerial(parent)
			if l.tag != "" || abbreviates || speaks {
				links = append(links, l)
			}
		}
	}
	return links
}

// namesakeLinks returns the link of a table that has the key of a node under the same names, such as run_uuid in both.
func (p *Plan) namesakeLinks(t *schema.Table, parent *Node) []link {
	key := parent.Table.Key
	lacks := func(c string) bool { return t.Column(c) == nil || t.Column(c).Kind != parent.Table.Column(c).Kind }
	if len(key) == 0 || t == parent.Table || slices.ContainsFunc(key, lacks) {
		return nil
	}
	own := key[len(key)-1]
	if stemOf(own) == "" || !keyWords.ends(own) || len(t.Column(own).Labels) > 0 {
		return nil
	}
	k, refers := p.referenceBy(t, own)
	isBorrowed := slices.Contains(parent.columns, own) && !parent.upward
	if refers && !k.vague || isBorrowed {
		return nil
	}
	return []link{{columns: key, targets: key, vague: true}}
}

func (l link) isSerial(parent *Node) bool {
	target := l.targets[len(l.targets)-1]
	return len(parent.rows) == 0 || strings.Trim(parent.rows[0][target], "-0123456789") == ""
}

func (p *Plan) chosenLinks(t *schema.Table, columns []string, parent *Node) []link {
	for _, k := range p.keys[t] {
		if len(without(columns, k.columns)) > 0 {
			continue
		}
		if k.to != parent.Table {
			return nil
		}
		return []link{k.link}
	}
	if parent.Parent != nil || len(columns) != len(parent.Table.Key) {
		return nil
	}
	return []link{{columns: columns, targets: parent.Table.Key, tag: contentTypeOf(t, columns[len(columns)-1])}}
}

// follow returns a node for the link by which most rows of a table lead to the sample of a parent. Without such rows, it takes a link
// that is not vague, or returns nil.
func (p *Plan) follow(t *schema.Table, parent *Node, links []link) (best *Node) {
	_, forced := p.chosen[flagChild][t]
	for _, l := range links {
		n := &Node{Table: t, Parent: parent, link: l}
		if n.isGeneric() && !p.findContentType(n) {
			continue
		}
		if len(parent.rows) > 0 {
			pick := n.pick()
			pick.Given = parent.rows
			n.rows, n.partial = p.take(pick)
		}
		trusted := l.tag == "" && (p.chosen[flagChild][t] != "" || !l.vague)
		if n.isGeneric() {
			trusted = forced || n.partial != ""
		} else if l.tag != "" {
			n.chooseTag()
		}
		if len(n.rows) == 0 && !trusted {
			continue
		}
		if best == nil || len(n.rows) > len(best.rows) {
			best = n
		}
	}
	return best
}

// chooseTag keeps the rows whose type is that of the parent: Order, Shop::Order or orders, but not PurchaseOrder.
func (n *Node) chooseTag() {
	byTag := groupedBy(n.rows, []string{n.tag})
	tags := distinct(n.rows, n.tag)
	if n.isSerial(n.Parent) {
		tags = where(tags, func(tag string) bool {
			class := tag[strings.LastIndexAny(tag, `:\./`)+1:]
			return strings.HasSuffix("_"+plain(n.Parent.Table.Name), "_"+plain(class))
		})
	}
	n.rows = nil
	for _, tag := range tags {
		if len(byTag[tag]) > len(n.rows) {
			n.tagged = tag
			n.rows = byTag[tag]
		}
	}
}

// howToLink says which option makes a table a child of the first.
func (p *Plan) howToLink(t *schema.Table) string {
	first := p.Nodes[0].Table
	for _, c := range t.Columns {
		if tag := contentTypeOf(t, c.Name); tag != "" {
			return fmt.Sprintf("its rows count only if their %s names the model of %s; otherwise write a mapping by hand", tag, first.Name)
		}
	}
	if len(first.Key) == 1 {
		return fmt.Sprintf("name its column, as in --child %s=COLUMN", t.Name)
	}
	return fmt.Sprintf("name its columns for (%s) of %s, as in --child %s=COLUMN%s",
		strings.Join(first.Key, ", "), first.Name, t.Name, strings.Repeat(",COLUMN", len(first.Key)-1))
}
