package postgres

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/ingest/source"
)

// findSpared returns the columns that the tables have lost, and that serve only diagnoses.
func (s *reader) findSpared(ctx context.Context, tables []*table) (spared []source.Column) {
	if s.Spares == nil {
		return nil
	}
	asked := map[source.Column]bool{}
	for _, n := range s.Needs {
		c := columnOf(n)
		if n.Optional || asked[c] || !isLost(c, tables) {
			continue
		}
		asked[c] = true
		if s.Spares.IsSpare(ctx, c) {
			spared = append(spared, c)
		}
	}
	return spared
}

func columnOf(n source.Need) source.Column { return source.Column{Table: n.Table, Name: n.Column} }

// isLost reports whether a column names some tables, of which none has it.
func isLost(c source.Column, tables []*table) bool {
	named := where(tables, func(t *table) bool { return t.isNamed(c.Table) })
	return len(named) > 0 && !slices.ContainsFunc(named, func(t *table) bool {
		_, has := t.attribute(c.Name)
		return has
	})
}

// doWithout tells the mapping of the spared columns of the setup by which the next records are read.
func (s *reader) doWithout(found *setup) {
	if s.Spares != nil {
		s.Spares.DoWithout(found.spared)
	}
}

// sparedIn returns the names of the spared columns of a table.
func (s *setup) sparedIn(t *table) (names []string) {
	for _, c := range s.spared {
		if t.isNamed(c.Table) && !slices.Contains(names, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}
