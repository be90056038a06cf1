package guess

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// maxKeys is how many keys may lead to a member.
const maxKeys = 3

var (
	// A document with one of messageWords is what a program was given or told, and not what it keeps.
	messageWords = vocabularyOf("arg argument param parameter request response raw header input output result error")
	// shareWords name the parts of a total.
	shareWords = vocabularyOf("shipping postage tax vat discount tip net gross paid captured refunded")
	numberText = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
)

func isDocument(c schema.Column) bool { return c.Kind == schema.JSON }

func isMember(name string) bool { return strings.Contains(name, schema.Arrow) }

// hasMembers reports whether members of a document are among the columns of a node.
func (n *Node) hasMembers(document string) bool {
	return slices.ContainsFunc(n.Table.Columns, func(c schema.Column) bool { return strings.HasPrefix(c.Name, document+schema.Arrow) })
}

// lastKey returns that of a member, or the name of another column.
func lastKey(name string) string {
	parts := strings.Split(name, schema.Arrow)
	return parts[len(parts)-1]
}

// open adds to the columns of a table the statuses and amounts in its documents, as far as it has none in columns of their own.
// It notes the other statuses and totals as unread.
func (p *Plan) open(t *schema.Table) {
	if _, opened := p.unread[t]; opened || !slices.ContainsFunc(t.Columns, isDocument) {
		return
	}
	hasStatus := p.chosen[flagStatus][t] != ""
	hasTotal := p.chosen[flagAmount][t] == None
	for _, c := range t.Columns {
		isTotal := isAmount(c) && vocabularyOf("total amount price").in(c.Name)
		hasStatus = hasStatus || statusScore(t, c) > 0
		hasTotal = hasTotal || isTotal && !isMember(c.Name)
	}
	found := p.contents(t)
	p.unread[t] = found.unknown
	all := &schema.Table{Name: t.Name, Columns: found.members}
	for _, c := range found.members {
		isStatus := statusScore(all, c) > 0 && statusWords.in(lastKey(c.Name))
		isUsual := 2*len(found.values[c.Name]) >= found.rows
		isWanted := isStatus && isUsual && !hasStatus
		isWanted = isWanted || isMemberAmount(c) && !hasTotal
		switch {
		case t.Column(c.Name) != nil:
		case isWanted && !messageWords.in(c.Name) && !found.crossesArray(c.Name):
			t.Columns = append(t.Columns, c)
		case isWanted, isStatus, totalWords.ends(c.Name):
			p.unread[t] = append(p.unread[t], c.Name)
		}
	}
}

// isMemberAmount goes by the name alone, since documents have many numbers that mean nothing to a workflow.
func isMemberAmount(c schema.Column) bool {
	if c.Kind == schema.Text || keyWords.ends(c.Name) || namingOf(c.Name) == namesTime {
		return false
	}
	return amountWords.in(c.Name) || quantityWords.in(c.Name) || shareWords.ends(c.Name)
}

// contents are what a sample shows of the documents of a table.
type contents struct {
	rows int
	// members is sorted by name, and values has the texts and numbers of each.
	members []schema.Column
	values  map[string][]jsonrecords.Value
	// arrays has the columns and members that were arrays in some row.
	arrays map[string]bool
	// unknown has the columns of which no document could be read, since there are no rows or the documents are too long.
	unknown []string
}

func (p *Plan) contents(t *schema.Table) contents {
	documents := columnNames(t, isDocument)
	rows := p.sample(schema.Pick{Table: t, Read: documents, Long: true}).Rows[t]
	found := contents{rows: len(rows), values: map[string][]jsonrecords.Value{}, arrays: map[string]bool{}}
	for _, column := range documents {
		found.arrays[column] = slices.ContainsFunc(rows, func(row schema.Row) bool { return strings.HasPrefix(row[column], "[") })
		objects := where(rows, func(row schema.Row) bool { return strings.HasPrefix(row[column], "{") })
		isKnown := len(rows) > 0 && len(objects) == 0
		for _, row := range objects {
			if document, err := jsonrecords.Parse(row[column]); err == nil {
				found.collect(column, document.Resolved())
				isKnown = true
			}
		}
		if !isKnown {
			found.unknown = append(found.unknown, column)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found.values)) {
		found.members = append(found.members, memberWith(name, found.values[name]))
	}
	return found
}

// collect adds the texts and numbers of an object to the values of their members.
func (c contents) collect(name string, object jsonrecords.Value) {
	for key, value := range object.All() {
		member := name + schema.Arrow + key
		switch kind := value.Kind(); {
		case key == "" || strings.ContainsAny(key, ">+*"):
		case kind == jsonrecords.Object && strings.Count(member, schema.Arrow) < maxKeys:
			c.collect(member, value)
		case kind == jsonrecords.Array:
			c.arrays[member] = true
		case kind == jsonrecords.String, kind == jsonrecords.Number:
			c.values[member] = append(c.values[member], value)
		}
	}
}

// crossesArray reports whether some row has an array on the way to a member, as PHP writes for an empty object. A mapping fails there.
func (c contents) crossesArray(member string) bool {
	for name, isArray := range c.arrays {
		if isArray && strings.HasPrefix(member, name+schema.Arrow) {
			return true
		}
	}
	return false
}

// memberWith describes a member by its values. A number may be written as a text. One that is not, and has a fraction, may come from
// floating point.
func memberWith(name string, values []jsonrecords.Value) schema.Column {
	c := schema.Column{Name: name, Kind: schema.Integer, Type: "numeric"}
	for _, value := range values {
		isNumber := value.Kind() == jsonrecords.Number
		if !isNumber && !numberText.MatchString(value.Text()) {
			return schema.Column{Name: name, Kind: schema.Text, Type: "text"}
		}
		if !strings.ContainsAny(value.Text(), ".eE") {
			continue
		}
		c.Kind = schema.Decimal
		if isNumber {
			c.Type = "double precision"
		}
	}
	return c
}

// chooseMembers adds the members that the value of an option names, as data.status or data->status, to the columns of a table.
// It returns the value with their names.
func (p *Plan) chooseMembers(t *schema.Table, flag, value string) (string, error) {
	if flag != flagStatus && flag != flagAmount {
		return value, nil
	}
	m := parseAmount(value)
	for i, written := range m.columns {
		name := strings.ReplaceAll(written, ".", schema.Arrow)
		column, keys := schema.Member(name)
		if c := t.Column(column); c == nil || !isDocument(*c) || len(keys) == 0 {
			continue
		}
		member, err := p.member(t, name, flag)
		if err != nil {
			return "", err
		}
		if t.Column(name) == nil {
			t.Columns = append(t.Columns, member)
		}
		m.columns[i] = name
		value = m.String()
	}
	return value, nil
}

// member describes one that an option names. Where the sample has no members at all, the option is believed.
func (p *Plan) member(t *schema.Table, name, flag string) (schema.Column, error) {
	var known []string
	for _, c := range p.contents(t).members {
		if c.Name == name {
			return c, nil
		}
		known = append(known, dotted(c.Name))
	}
	switch {
	case len(known) > 0:
		return schema.Column{}, fmt.Errorf("no row of the sample of %s has a text or a number at %q: %s", t.Name, dotted(name), hint(dotted(name), known))
	case flag == flagAmount:
		return schema.Column{Name: name, Kind: schema.Decimal, Type: "double precision"}, nil
	}
	return schema.Column{Name: name, Kind: schema.Text, Type: "text"}, nil
}

// dotted writes the name of a member for a command line.
func dotted(name string) string { return strings.ReplaceAll(name, schema.Arrow, ".") }
