package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
)

// needs returns the columns that the mapping reads, in the order of its steps.
func (m *Mapping) needs() (needs []source.Need) {
	if !m.Source.Abilities().OfRows {
		return nil
	}
	for _, s := range m.Steps {
		for _, n := range s.needs() {
			if !slices.Contains(needs, n) && m.keyOf(s.Table, n.Column) == nil {
				needs = append(needs, n)
			}
		}
	}
	return append(needs, m.joinNeeds()...)
}

func (s *Step) needs() (needs []source.Need) {
	var conditions []expr.Column
	if s.when != nil {
		conditions = s.when.Columns()
	}
	updates := s.when == nil || !s.when.ExcludesUpdates()
	for _, x := range slices.Concat([]*expression{s.each, s.when, s.begins, s.id, s.state, s.action, s.from, s.time, s.since, s.eventID, s.position, s.after}, s.data, s.meta, s.provenance) {
		if x == nil {
			continue
		}
		columns := x.Columns()
		for _, c := range columns {
			n := source.Need{Table: s.Table, Column: c.Name, Old: c.Before && c.InUpdates && updates, Place: x.place.String()}
			n.Optional = slices.ContainsFunc(slices.Concat(conditions, columns), func(other expr.Column) bool {
				return other.Asked && other.Name == c.Name && (other.Before || !c.Before)
			})
			n.Optional = n.Optional || slices.Contains(s.provenance, x)
			// Without from and meta, a step is still judged by the state that Spex has.
			if n.Old && (x.key == "from" || x.key == "meta") {
				needs = append(needs, source.Need{Table: n.Table, Column: n.Column, Optional: n.Optional, Place: n.Place})
				n.Optional = true
			}
			needs = append(needs, n)
		}
	}
	return needs
}
