package attach

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
)

// partName names a step of a mapping, or something in it, whatever its place and its conditions. The action of a change of a second
// status begins with the name of that column.
func partName(s amend.MappingStep, within ...string) string {
	action, _, _ := strings.Cut(s.Action, " + ")
	return strings.Join(append([]string{s.Spec, bare(s.Table), strings.Trim(action, `"`)}, within...), "/")
}

// partsOf names all that extension may add.
func partsOf(m *amend.Mapping) (parts []string) {
	for i, s := range m.Steps {
		parts = append(parts, partName(s))
		for _, leaf := range m.Leaves(amend.StepPath(i)) {
			if slices.Contains(optionalKeys, leaf[0]) {
				parts = append(parts, partName(s, leaf...))
			}
		}
		for _, state := range m.List(amend.StepPath(i).To("forget_in")) {
			parts = append(parts, partName(s, "forget_in", state))
		}
	}
	return parts
}

// An extension adds to a mapping what only a fresh draft has.
type extension struct {
	*mappingFile
	fresh   mappingFile
	comment string
	changes *Changes
	// isEdited is set if any file was edited.
	isEdited bool
	// isRemoved reports whether somebody may have removed a part that the mapping lacks.
	isRemoved func(s amend.MappingStep, within ...string) bool
}

func (x extension) run() error {
	for from, s := range x.fresh.Steps {
		to := slices.IndexFunc(x.Steps, func(other amend.MappingStep) bool { return partName(other) == partName(s) })
		if to < 0 {
			if err := x.addStep(from); err != nil {
				return err
			}
			continue
		}
		if err := x.compareMeanings(from, to); err != nil {
			return err
		}
		x.addFields(from, to)
		if err := x.addValues(from, to); err != nil {
			return err
		}
	}
	return nil
}

// compareMeanings finds a step that reads its rows in another way than the fresh one, as for a database with other lookup values.
// Without edits, the fresh files are the better ones.
func (x extension) compareMeanings(from, to int) error {
	was, is := x.meaning(to), x.fresh.meaning(from)
	for _, key := range slices.Sorted(maps.Keys(is)) {
		if was[key] == is[key] {
			continue
		}
		text := fmt.Sprintf("this watch gives the rows of %s '%s: %s', and the earlier mapping does not", x.Steps[to].Table, key, cmp.Or(is[key], "true"))
		if !x.isEdited {
			return errors.New(text)
		}
		x.changes.add(x.path, Declined, "%s", text)
	}
	return nil
}

// meaning returns the keys of a step that tie its rows to instances and states. It leaves out which states count, since that
// depends on the watch.
func (m *mappingFile) meaning(i int) map[string]string {
	s := m.Steps[i]
	once := s.Once
	for _, own := range m.Steps {
		_, comparison := s.Counted(own.State)
		once = strings.Replace(once, comparison, "", 1)
	}
	links := slices.DeleteFunc(strings.Split(once, " && "), func(term string) bool { return term == "" || term == "true" || strings.HasPrefix(term, "!(") })
	return map[string]string{
		"table": strings.TrimPrefix(m.fullName(bare(s.Table)), "public."), "id": m.Text(amend.StepPath(i).To("id")), "state": s.State, "once": strings.Join(links, " && "),
	}
}

func (x extension) addStep(from int) error {
	s := x.fresh.Steps[from]
	own, freshOwn := x.ownPlace(s.Spec), x.fresh.ownPlace(s.Spec)
	if x.isRemoved(s) || own < 0 && from != freshOwn {
		x.changes.add(x.path, Declined, "the rows of %s, for %s: that step was removed by hand", s.Table, s.Spec)
		return nil
	}
	for _, key := range []string{"id", "when"} {
		if own >= 0 && x.Text(amend.StepPath(own).To(key)) != x.fresh.Text(amend.StepPath(freshOwn).To(key)) {
			x.changes.add(x.path, Declined, "the rows of %s: the %s of %s was changed by hand. Attach with another --out, and copy the step", s.Table, key, s.Spec)
			return nil
		}
	}
	edits := []mappingEdit{func(m *amend.Mapping) (*amend.Mapping, error) { return m.CopyStep(x.fresh.Mapping, from) }}
	needed := []string{s.Table}
	for _, k := range x.fresh.keysOf(from) {
		needed = append(needed, k.To)
		if path := (amend.Path{"keys", k.From, k.Name}); x.Text(path) == "" {
			edits = append(edits, setText(path, x.fresh.Text(path)))
		}
	}
	tables := x.List(tablesPath)
	for _, name := range x.fresh.List(tablesPath) {
		if slices.Contains(needed, bare(name)) && !x.reads(bare(name)) {
			tables = append(tables, name)
			edits = append(edits, setList(tablesPath, tables))
		}
	}
	x.changes.add(x.path, Added, "the rows of %s, for %s", s.Table, s.Spec)
	return x.edit(edits...)
}

// addFields gives a step what the fresh step sends besides. A step has room for only so many fields.
func (x extension) addFields(from, to int) {
	s, source, target := x.fresh.Steps[from], amend.StepPath(from), amend.StepPath(to)
	for _, leaf := range x.fresh.Leaves(source) {
		has := len(x.Leaves(target.To(leaf...))) > 0
		if has || !slices.Contains(optionalKeys, leaf[0]) || x.isRemoved(s, leaf...) {
			continue
		}
		value := x.fresh.Text(source.To(leaf...))
		columns := columnsIn(value)
		edits := []mappingEdit{setText(target.To(leaf...), value)}
		old := x.Text(target.To("when"))
		if when := withChangesOf(columns, old, x.fresh.Text(source.To("when"))); when != old {
			edits = append(edits, setText(target.To("when"), when))
		}
		if err := x.edit(edits...); err != nil {
			x.changes.add(x.path, Declined, "%s of %s: %v", strings.Join(leaf, "."), s.Table, err)
			continue
		}
		for _, column := range columns {
			if value != x.fresh.ownStep(s.Spec).State {
				x.changes.add(x.path, Added, "%s.%s", s.Table, column)
			}
		}
	}
}

// withChangesOf returns a when that also holds for a change of some columns, as a fresh one does.
func withChangesOf(columns []string, when, fresh string) string {
	for _, term := range changeOfColumn.FindAllString(fresh, -1) {
		terms := changeOfColumn.FindAllString(when, -1)
		isWanted := slices.ContainsFunc(columnsIn(term), func(column string) bool { return slices.Contains(columns, column) })
		switch {
		case !isWanted || slices.Contains(terms, term):
		case len(terms) == 0: // it holds for each update, unless dropColumns has taken all its terms
			when = strings.NewReplacer("&& (false)", "&& "+term, "&& false", "&& "+term).Replace(when)
		case strings.Contains(when, "("+terms[0]+" || "):
			when = strings.Replace(when, terms[0], term+" || "+terms[0], 1)
		default:
			when = strings.Replace(when, terms[0], "("+term+" || "+terms[0]+")", 1)
		}
	}
	return when
}

// addValues tells a step of the states and kinds that it does not know.
func (x extension) addValues(from, to int) error {
	s, source, target := x.fresh.Steps[from], amend.StepPath(from), amend.StepPath(to)
	var edits []mappingEdit
	for _, own := range x.Steps {
		counted, _ := s.Counted(own.State)
		for _, value := range counted {
			if own.Table == s.Table && x.Steps[to].Lacks(own.State, value) {
				edits = append(edits, func(m *amend.Mapping) (*amend.Mapping, error) { return m.Count(to, own.State, value, x.comment) })
				x.changes.add(x.path, Added, "rows of %s in %s count for %s", s.Table, value, s.ActionName())
			}
		}
	}
	for _, key := range []string{"ignore", "forget_in"} {
		values := x.List(target.To(key))
		for _, value := range x.fresh.List(source.To(key)) {
			isKnown := slices.Contains(values, value) || strings.Contains(x.Steps[to].Once, `"`+value+`"`)
			if values != nil && !isKnown && !x.isRemoved(s, key, value) {
				values = append(values, value)
				edits = append(edits, setList(target.To(key), values))
				x.changes.add(x.path, Added, "%s in %s of %s", value, key, s.Table)
			}
		}
	}
	return x.edit(edits...)
}
