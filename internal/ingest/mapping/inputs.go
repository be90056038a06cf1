package mapping

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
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

// UnsentRows returns a rule that needs child rows as spex attach encodes them, and their action, which no step may have. Both are empty
// if there is none.
func (m *Mapping) UnsentRows(def *typesv1.Specification) (rule, action string) {
	d := declaredIn(def)
	encoding := rowsteps.Of(lookup.Stays(d.Specification))
	for _, r := range d.GetRules() {
		for _, action := range slices.Concat(r.GetActions(), rules.NeedsOf(r).Totals) {
			kind := encoding[action].Kind
			isOfChild := kind == rowsteps.Add || kind == rowsteps.Remove
			sends := func(s *Step) bool { return s.Spec == def.GetName() && s.mayHave(action) }
			if isOfChild && m.AtCommit[def.GetName()] != "" && !slices.ContainsFunc(m.Steps, sends) {
				return r.GetName(), action
			}
		}
	}
	return "", ""
}

// mayHave reports whether a step of a child's row may have an action. A computed action may be any, unless it begins with another text.
func (s *Step) mayHave(action string) bool {
	if s.undo == action || s.onDelete != nil && s.onDelete.Action == action {
		return true
	}
	if s.action == nil {
		return false
	}
	if constant, isConstant := s.action.Constant(); isConstant {
		return constant == action
	}
	first, _, _ := strings.Cut(s.action.String(), " + ")
	beginning, _ := strconv.Unquote(first) // "" for anything but a text
	return strings.HasPrefix(action, beginning)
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
