package mapping

import (
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// IsSpare reports whether a column serves only diagnoses: it fills fields that no rule reads, and nothing else. The specifications in
// newer count in the place of those that are declared. The steps of an unknown specification need all their columns.
func (p *Mapper) IsSpare(c source.Column, newer []*typesv1.Specification) bool {
	known := maps.Clone(p.declared)
	for _, def := range newer {
		known[def.GetName()] = declaredIn(def)
	}
	for _, s := range p.m.allSteps() {
		if s.joinsBy(c) {
			return false
		}
		for _, x := range s.expressions() {
			if s.Table == c.Table && mentions(x.Expr, c.Name) && !known[s.Spec].doesWithout(s, x, c.Name) {
				return false
			}
		}
	}
	return true
}

func mentions(x *expr.Expr, column string) bool {
	return slices.ContainsFunc(x.Columns(), func(c expr.Column) bool { return c.Name == column })
}

// joinsBy reports whether a step follows a key by a column, or reads the column at the end of a key.
func (s *Step) joinsBy(c source.Column) (joins bool) {
	isRead := slices.ContainsFunc(s.reads, func(r read) bool { return r.table == c.Table && r.column == c.Name })
	s.EachPath(func(path []*Key) {
		k := path[len(path)-1]
		leadsAway := k.From == c.Table && slices.Contains(k.Columns, c.Name)
		leadsThere := k.To == c.Table && isRead
		joins = joins || leadsAway || leadsThere
	})
	return joins
}

// doesWithout reports whether the checks stay the same if an expression of a step lacks a column. d may be nil.
func (d *declared) doesWithout(s *Step, x *expression, column string) bool {
	switch {
	case d == nil:
		return false
	case x.key == "meta":
		return !d.reads(x)
	case x.key == "data":
		// With undo, each change of a field is a step. Only the traits that spex attach puts beside an amount are not there for that.
		isAmount := func(x *expression) bool { return d.types[x.name] == typesv1.DataType_DATA_TYPE_NUMBER }
		isTrait := d.kindOf(s) == rowsteps.Add && !isAmount(x) && slices.ContainsFunc(s.data, isAmount)
		return !d.reads(x) && (s.undo == "" || isTrait)
	case x == s.when:
		return d.kindOf(s) == rowsteps.Row && onlyAsksForChange(x.Terms(), column)
	}
	return slices.Contains(s.provenance, x)
}

// reads reports whether a rule may read a field of data or meta.
func (d *declared) reads(x *expression) bool {
	return slices.ContainsFunc(d.GetRules(), func(r *typesv1.Rule) bool {
		needs := rules.NeedsOf(r)
		fields := needs.Fields
		if x.key == "meta" {
			fields = needs.Meta
		}
		return len(r.GetProgram()) == 0 || slices.Contains(fields, x.name) || slices.Contains(needs.Keys, x.name)
	})
}

// kindOf returns what a step stands for in the files of spex attach.
func (d *declared) kindOf(s *Step) rowsteps.Kind {
	if s.action == nil {
		return rowsteps.Other
	}
	action, _ := s.action.Constant()
	return rowsteps.Of(lookup.Stays(d.Specification))[action].Kind
}

// onlyAsksForChange reports whether a condition has a column only as in e.after.kind != e.before.kind.
func onlyAsksForChange(t *expr.Term, column string) bool {
	if parts := slices.Concat(t.All, t.Any); len(parts) > 0 {
		return !slices.ContainsFunc(parts, func(part *expr.Term) bool { return !onlyAsksForChange(part, column) })
	}
	if t.Condition == nil {
		return false
	}
	now, then, _ := strings.Cut(t.Condition.String(), " != ")
	return !mentions(t.Condition, column) || then == strings.Replace(now, "e.after", "e.before", 1)
}

// leavesOut reports whether a field reads a column of DoWithout, and then names the field as left out. So a rule that reads the field
// after all, as that of another version may, is unchecked, also if it asks with has.
func (p *Mapper) leavesOut(x *expression, fields map[string]string) bool {
	if !p.leftOut[x] {
		return false
	}
	fields[spec.LeftOutKey] = spec.LeftOutList(append(spec.LeftOutNames(fields[spec.LeftOutKey]), x.name))
	return true
}

// DoWithout is that of source.Spares.
func (p *Mapper) DoWithout(columns []source.Column) {
	p.leftOut = map[*expression]bool{}
	for _, s := range p.m.allSteps() {
		for _, x := range slices.Concat(s.data, s.meta) {
			if slices.ContainsFunc(columns, func(c source.Column) bool { return c.Table == s.Table && mentions(x.Expr, c.Name) }) {
				p.leftOut[x] = true
			}
		}
	}
}
