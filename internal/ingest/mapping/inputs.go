package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Lacks returns what a compiled rule of a specification gets from another mapping, and not from this one: actions, their fields as
// ACTION.FIELD, and metadata as meta.FIELD.
func (m *Mapping) Lacks(other *Mapping, spec string, rule *typesv1.Rule) []string {
	has := m.inputs(spec, rule)
	return slices.DeleteFunc(other.inputs(spec, rule), func(input string) bool { return slices.Contains(has, input) })
}

func (m *Mapping) inputs(spec string, rule *typesv1.Rule) (inputs []string) {
	needs := rules.NeedsOf(rule)
	actions := slices.Concat(rule.GetActions(), rule.GetExpect(), needs.Totals)
	addFields := func(prefix string, sent []*expression, read []string) {
		for _, x := range sent {
			if slices.Contains(read, x.name) || slices.Contains(needs.Keys, x.name) {
				inputs = append(inputs, prefix+"."+x.name)
			}
		}
	}
	for _, s := range m.Steps {
		if s.Spec != spec {
			continue
		}
		addFields("meta", s.meta, needs.Meta)
		if slices.Contains(actions, s.atCommit) {
			inputs = append(inputs, s.atCommit)
		}
		if s.action == nil {
			continue
		}
		for _, action := range slices.Concat(s.action.Results(), []string{s.undo}) {
			if slices.Contains(actions, action) {
				inputs = append(inputs, action)
				addFields(action, s.data, needs.Fields)
			}
		}
	}
	slices.Sort(inputs)
	return slices.Compact(inputs)
}

// MissingColumn returns the place and the name of a column that the mapping must read, and that its table lacks. Both are empty if
// there is none.
func (m *Mapping) MissingColumn(has func(table, column string) bool) (place, name string) {
	for _, n := range m.needs() {
		if !n.Optional && n.Table != "" && !has(n.Table, n.Column) {
			return n.Place, n.Table + "." + n.Column
		}
	}
	return "", ""
}
