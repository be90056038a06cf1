package mapping

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
)

// A Table is one that keys lead to, or whose rows are facts.
type Table struct {
	Name string
	// Columns has those that are read, and Facts the facts of its rows.
	Columns []string
	Facts   []*Fact
	// Kept is set if changes of other tables need its rows: a key leads to it, or a fact of it follows a key.
	Kept bool

	// places has where each column is first read.
	places []Place
}

// Tables returns the tables that need more than one change at a time. Most mappings have none.
func (m *Mapping) Tables() (tables []*Table) {
	named := func(name string) *Table {
		i := slices.IndexFunc(tables, func(t *Table) bool { return t.Name == name })
		if i < 0 {
			i, tables = len(tables), append(tables, &Table{Name: name})
		}
		return tables[i]
	}
	add := func(s *Step, f *Fact) {
		led := map[string]bool{}
		s.EachPath(func(path []*Key) {
			to := path[len(path)-1].To
			named(to).Kept, led[to] = true, true
		})
		if f != nil {
			t := named(s.Table)
			t.Facts, t.Kept, led[s.Table] = append(t.Facts, f), t.Kept || len(s.Hops) > 0 && f.Kind != Opening, true
		}
		for _, r := range s.reads {
			if !led[r.table] {
				continue
			}
			if t := named(r.table); !slices.Contains(t.Columns, r.column) {
				t.Columns, t.places = append(t.Columns, r.column), append(t.places, r.place)
			}
		}
	}
	for _, s := range m.Steps {
		if !s.once {
			add(s, nil)
		}
	}
	for _, f := range m.Facts {
		add(f.Step, f)
	}
	return tables
}

// joinNeeds returns the columns that keys and facts read. A start finds the keys of earlier commits by undoing later ones, and so
// needs the old values of the tables that it keeps.
func (m *Mapping) joinNeeds() (needs []source.Need) {
	for _, t := range m.Tables() {
		old := t.Kept || slices.ContainsFunc(t.Facts, func(f *Fact) bool { return f.OnDelete != "" })
		for i, column := range t.Columns {
			needs = append(needs, source.Need{Table: t.Name, Column: column, Old: old, Place: t.places[i].String()})
		}
	}
	for _, f := range m.Facts {
		needs = append(needs, f.valueNeeds()...)
	}
	for _, s := range m.Steps {
		for _, h := range s.Hops {
			for _, column := range h.Columns {
				needs = append(needs, source.Need{Table: s.Table, Column: column, Place: h.place.String()})
			}
		}
	}
	return needs
}

// valueNeeds returns the texts that the condition of a fact compares its columns with. If an enum loses one, the totals would
// lose their rows.
func (f *Fact) valueNeeds() (needs []source.Need) {
	for _, r := range f.reads {
		column, err := expr.Compile(fmt.Sprintf("e.after[%q]", r.column), expr.Text)
		if err != nil || f.when == nil || f.Kind == Link || r.table != f.Table {
			continue
		}
		for _, c := range f.when.ComparisonsWith(column) {
			if n := (source.Need{Table: f.Table, Column: r.column, Value: c.Text, Place: f.when.place.String()}); !slices.Contains(needs, n) {
				needs = append(needs, n)
			}
		}
	}
	return needs
}

// Adopts reports whether the existing rows of a table can be steps.
func (m *Mapping) Adopts(table string) bool {
	return slices.ContainsFunc(m.Steps, func(s *Step) bool { return s.state != nil && (s.Table == "" || s.Table == table) })
}

// AdoptsAll reports whether the existing rows have a step for each instance of a specification.
func (m *Mapping) AdoptsAll(spec string) bool {
	return m.Unknown != Skip && len(m.owners(spec)) > 0 && m.resyncsAll(spec)
}
