package mapping

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// MaxJoined bounds the combinations of rows to which the keys of one row lead.
const MaxJoined = 1000

// A Key leads from a row of the table From to those of To whose Targets have the values of its Columns.
type Key struct {
	Name, From, To   string
	Columns, Targets []string
	// LastBy, unless it is empty, is a column of To. The key then leads only to the row with the highest value in it.
	LastBy string
	place  Place
}

// A Hop is a key that a step follows, with those that it follows from there.
type Hop struct {
	*Key
	Next []*Hop
}

// A Lookup returns the rows to which a key leads from a row: more than MaxJoined of them only if there are.
type Lookup func(k *Key, from jsonrecords.Value) []jsonrecords.Value

var keySyntax = regexp.MustCompile(`^([^()]+?)\s*->\s*([^()]+?)\s*\(([^()]+)\)(?:\s+last by\s+([^(),]+))?$`)

const keyExample = "write COLUMN -> TABLE(COLUMN), as in order_id -> orders(id)"

func (p parser) keys(m *Mapping, n *yaml.Node) (keys []*Key, err error) {
	if err := p.needsDatabase(m, "keys", n); err != nil {
		return nil, err
	}
	err = p.entries("keys", n, nil, func(table, list *yaml.Node) error {
		from, err := p.table(m, table, table.Value)
		if err != nil {
			return err
		}
		return p.entries("keys."+table.Value, list, nil, func(name, value *yaml.Node) error {
			k, err := p.key(m, name.Value, value)
			if err == nil && slices.ContainsFunc(keys, func(o *Key) bool { return o.From == from.table && o.Name == k.Name }) {
				err = p.fail(name, fmt.Sprintf("the table %s has the key %s twice", from.table, k.Name), "")
			}
			if err == nil {
				k.From, keys = from.table, append(keys, k)
			}
			return err
		})
	})
	return keys, err
}

func (p parser) key(m *Mapping, name string, n *yaml.Node) (*Key, error) {
	text, err := p.text("the key "+name, n)
	if err != nil {
		return nil, err
	}
	parts := keySyntax.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return nil, p.fail(n, fmt.Sprintf("the key %s is %.60q", name, text), keyExample+"; within braces, put quotes around several columns")
	}
	to, err := p.table(m, n, parts[2])
	k := &Key{Name: name, To: to.table, Columns: columnList(parts[1]), Targets: columnList(parts[3]), place: p.place(n)}
	k.LastBy = strings.Trim(parts[4], ` "`)
	if err == nil && (len(k.Columns) != len(k.Targets) || slices.Contains(k.Columns, "") || slices.Contains(k.Targets, "")) {
		err = p.fail(n, fmt.Sprintf("the key %s has other numbers of columns on its two sides", name), "for example, shop_id, order_no -> orders(shop_id, no)")
	}
	return k, err
}

func columnList(text string) (columns []string) {
	for column := range strings.SplitSeq(text, ",") {
		columns = append(columns, strings.Trim(column, ` "`))
	}
	return columns
}

// needsDatabase refuses a key of the mapping that needs transactions and snapshots, unless the source has them.
func (p parser) needsDatabase(m *Mapping, what string, n *yaml.Node) error {
	const remedy = "read the database with the source postgres, or let the program write the instance's id into each record"
	if m.Source == (Source{}) {
		return nil // the source is missing, which is said later
	}
	can := m.Source.Abilities()
	if !can.Joins {
		return p.fail(n, what+" cannot be used with "+can.WhyNoJoins, remedy)
	}
	seen := map[string]string{}
	for _, name := range can.Tables {
		o := splitTable(name)
		if other := splitTable(seen[o.table]); other.schema != "" && o.schema != "" && other.schema != o.schema {
			return p.fail(n, fmt.Sprintf("%s cannot tell the tables %s and %s apart", what, seen[o.table], name), "give each schema a mapping of its own")
		}
		seen[o.table] = name
	}
	return nil
}

func (m *Mapping) keyOf(table, name string) *Key {
	if i := slices.IndexFunc(m.Keys, func(k *Key) bool { return k.From == table && k.Name == name }); i >= 0 {
		return m.Keys[i]
	}
	return nil
}

// A read is a column that a step reads in its own table, or at the end of a hop.
type read struct {
	table, column string
	place         Place
}

// follow finds the hops of a step, and the columns that it reads.
func (p parser) follow(m *Mapping, s *Step) error {
	for _, x := range s.expressions() {
		for _, path := range x.Paths() {
			if len(path) < 2 || path[0] != "after" && path[0] != "before" {
				continue
			}
			named := slices.IndexFunc(m.Keys, func(k *Key) bool { return k.Name == path[1] && (s.Table == "" || k.From == s.Table) })
			switch at := (&yaml.Node{Line: x.place.Line}); {
			case named >= 0 && s.Table == "":
				return p.fail(at, fmt.Sprintf("%s follows the key %s, and its step has no table", x.label(), path[1]), "add table: "+m.Keys[named].From)
			case named >= 0 && path[0] == "before":
				return p.fail(at, fmt.Sprintf("%s follows the key %s from e.before", x.label(), path[1]), "keys count as they are at the commit: write e.after."+path[1])
			case path[0] == "after":
				s.walk(m, path[1:], x.place)
			}
		}
	}
	return nil
}

// walk notes a path that begins in the row of a step.
func (s *Step) walk(m *Mapping, path []string, at Place) {
	table, hops := s.Table, &s.Hops
	for _, name := range path {
		k := m.keyOf(table, name)
		if k == nil {
			s.reads = append(s.reads, read{table, name, at})
			return
		}
		i := slices.IndexFunc(*hops, func(h *Hop) bool { return h.Key == k })
		if i < 0 {
			i, *hops = len(*hops), append(*hops, &Hop{Key: k})
			for j := range k.Columns {
				s.reads = append(s.reads, read{k.From, k.Columns[j], k.place}, read{k.To, k.Targets[j], k.place})
			}
			if k.LastBy != "" {
				s.reads = append(s.reads, read{k.To, k.LastBy, k.place})
			}
		}
		table, hops = k.To, &(*hops)[i].Next
	}
}

// EachPath calls f with each way from the table of a step along its keys.
func (s *Step) EachPath(f func(path []*Key)) { eachPath(s.Hops, nil, f) }

func eachPath(hops []*Hop, before []*Key, f func([]*Key)) {
	for _, h := range hops {
		path := append(slices.Clip(before), h.Key)
		f(path)
		eachPath(h.Next, path, f)
	}
}

var errFanOut = fmt.Errorf("its keys lead to more than %d rows: let keys lead from a child row to its parent", MaxJoined)

// joined returns a row with a member for each hop, once for each combination of the rows that they lead to. A key that leads to no
// row is null.
func joined(row jsonrecords.Value, hops []*Hop, find Lookup) ([]jsonrecords.Value, error) {
	all := []jsonrecords.Value{row}
	for _, h := range hops {
		var ends []jsonrecords.Value
		for _, found := range h.narrowed(find(h.Key, row)) {
			further, err := joined(found, h.Next, find)
			if ends = append(ends, further...); err != nil || len(ends)*len(all) > MaxJoined {
				return nil, errFanOut
			}
		}
		if len(ends) == 0 {
			ends = append(ends, "null")
		}
		var next []jsonrecords.Value
		for _, begun := range all {
			for _, end := range ends {
				next = append(next, begun.With(h.Name, end).Resolved()) // the key hides a column of its name
			}
		}
		all = next
	}
	return all, nil
}

// narrowed applies LastBy. Too many rows stay, since the last one may not be among them.
func (k *Key) narrowed(rows []jsonrecords.Value) []jsonrecords.Value {
	if k.LastBy == "" || len(rows) == 0 || len(rows) > MaxJoined {
		return rows
	}
	place := func(row jsonrecords.Value) string {
		if value := row.Get(jsonrecords.PathOf(k.LastBy)); value != "null" {
			return value.Text()
		}
		return ""
	}
	last := slices.MaxFunc(rows, func(a, b jsonrecords.Value) int { return schema.Compare(place(a), place(b)) })
	return []jsonrecords.Value{last}
}

var afterPath = jsonrecords.PathOf("after")

// eachJoined calls f with p.record set to each combination of the rows that a step reads. Without find, there is none.
func (p *Mapper) eachJoined(s *Step, find Lookup, f func()) {
	// Released mappings may rely on the text "null". Those with table, keys or facts are later.
	if p.record.NoNullText = s.tied || len(p.m.Keys)+len(p.m.Facts) > 0; len(s.Hops) == 0 {
		f()
		return
	} else if find == nil {
		return
	}
	plain := p.record.JSON
	all, err := joined(plain.Get(afterPath), s.Hops, find)
	if err != nil {
		p.err = s.Place.wrap(err)
	}
	for _, row := range all {
		if p.record = (expr.Record{JSON: plain.With("after", row).Resolved(), NoNullText: true}); p.err == nil {
			f()
		}
	}
	p.record = expr.Record{JSON: plain}
}
