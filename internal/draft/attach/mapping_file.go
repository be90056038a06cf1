package attach

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/mapping"
)

// A mappingFile is a valid mapping as text and as meaning. A copy is independent.
type mappingFile struct {
	*amend.Mapping
	parsed *mapping.Mapping
	path   string
}

var tablesPath = amend.Path{"source", "postgres", "tables"}

func readMapping(path string, text []byte) (m mappingFile, err error) {
	m.path = path
	if m.parsed, err = mapping.Parse(path, text); err == nil {
		m.Mapping, err = amend.NewMapping(text)
	}
	return m, err
}

// A mappingEdit is a change of the text.
type mappingEdit func(*amend.Mapping) (*amend.Mapping, error)

func setText(path amend.Path, text string) mappingEdit {
	return func(m *amend.Mapping) (*amend.Mapping, error) { return m.SetText(path, text) }
}

func setList(path amend.Path, texts []string) mappingEdit {
	return func(m *amend.Mapping) (*amend.Mapping, error) { return m.SetList(path, texts) }
}

func remove(path amend.Path) mappingEdit {
	return func(m *amend.Mapping) (*amend.Mapping, error) { return m.Remove(path) }
}

// edit makes all of some edits if the result is valid, and otherwise none.
func (m *mappingFile) edit(edits ...mappingEdit) (err error) {
	if len(edits) == 0 {
		return nil
	}
	text := m.Mapping
	for _, edit := range edits {
		if text, err = edit(text); err != nil {
			return fmt.Errorf("%s: %w", m.path, err)
		}
	}
	next, err := readMapping(m.path, text.Document)
	if err == nil {
		*m = next
	}
	return err
}

// ownPlace returns that of the step that gives the instances of a specification their state, or -1.
func (m *mappingFile) ownPlace(spec string) int {
	return slices.IndexFunc(m.Steps, func(s amend.MappingStep) bool { return s.Spec == spec && s.State != "" })
}

func (m *mappingFile) ownStep(spec string) (own amend.MappingStep) {
	if i := m.ownPlace(spec); i >= 0 {
		own = m.Steps[i]
	}
	return own
}

// fullName returns a table as the source names it, or "".
func (m *mappingFile) fullName(table string) string {
	for _, name := range m.List(tablesPath) {
		if bare(name) == table {
			return name
		}
	}
	return ""
}

func (m *mappingFile) reads(table string) bool { return m.fullName(table) != "" }

// sends is the parameter of guess.Guards.Follow.
func (m *mappingFile) sends(spec, action, field string) bool {
	if own := m.ownPlace(spec); action == "" {
		return own >= 0 && m.Text(amend.StepPath(own).To("meta", field)) != ""
	}
	return slices.ContainsFunc(m.Steps, func(s amend.MappingStep) bool {
		hasField := field == "" || s.Data[field] != ""
		return s.Spec == spec && s.ActionName() == action && hasField
	})
}

// keysOf returns the keys that the step at a position follows.
func (m *mappingFile) keysOf(i int) (keys []*mapping.Key) {
	step := m.parsed.Steps[i]
	take := func(path []*mapping.Key) { keys = append(keys, path...) }
	step.EachPath(take)
	for _, f := range m.parsed.Facts {
		if f.Spec == step.Spec && f.Table == step.Table && m.Steps[i].State != "" {
			f.EachPath(take)
		}
	}
	return keys
}

// dropTables removes some tables, with the steps and the keys that need them.
func (m *mappingFile) dropTables(comment string, changes *Changes, isGone func(table string) bool) error {
	tables := m.List(tablesPath)
	kept := slices.DeleteFunc(slices.Clone(tables), func(name string) bool { return isGone(bare(name)) })
	if len(kept) == len(tables) {
		return nil
	}
	edits := []mappingEdit{setList(tablesPath, kept)}
	isBroken := func(k *mapping.Key) bool { return isGone(k.From) || isGone(k.To) }
	needsGone := func(i int) bool {
		table := m.parsed.Steps[i].Table
		return table != "" && isGone(table) || slices.ContainsFunc(m.keysOf(i), isBroken)
	}
	for i, s := range slices.Backward(m.Steps) {
		if own := m.ownPlace(s.Spec); needsGone(i) || own >= 0 && needsGone(own) {
			edits = append(edits, func(m *amend.Mapping) (*amend.Mapping, error) { return m.DropStep(i, comment) })
			changes.add(m.path, Removed, "the rows of %s, for %s", s.Table, s.Spec)
		}
	}
	for _, leaf := range m.Leaves(amend.Path{"keys"}) {
		if slices.ContainsFunc(m.parsed.Keys, func(k *mapping.Key) bool { return k.From == bare(leaf[0]) && k.Name == leaf[1] && isBroken(k) }) {
			edits = append(edits, remove(amend.Path{"keys"}.To(leaf...)))
		}
	}
	return m.edit(edits...)
}

// optionalKeys are those of a step that may come and go without making it another step.
var optionalKeys = []string{"data", "meta", "opening", "since", "from", "at_commit", "parent"}

// changeOfColumn finds the terms of a when that make a step of each change of a column.
var changeOfColumn = regexp.MustCompile(`e\.after` + selection + ` != e\.before` + selection)

const selection = `(?:\.orValue\(null\)|\.\??\w+|\[\??"(?:\\.|[^"\\])*"\])+`

// dropColumns removes the fields that read a column which its table lacks.
func (m *mappingFile) dropColumns(changes *Changes, has func(table, column string) bool) error {
	var edits []mappingEdit
	for i, s := range m.parsed.Steps {
		readsGone := func(expression string) bool {
			return slices.ContainsFunc(columnsIn(expression), func(column string) bool {
				isKey := slices.ContainsFunc(m.parsed.Keys, func(k *mapping.Key) bool { return k.From == s.Table && k.Name == column })
				isGone := s.Table != "" && !isKey && !has(s.Table, column)
				if isGone {
					changes.add(m.path, Removed, "%s.%s, which is gone", s.Table, column)
				}
				return isGone
			})
		}
		step := amend.StepPath(i)
		for _, leaf := range m.Leaves(step) {
			if slices.Contains(optionalKeys, leaf[0]) && readsGone(m.Text(step.To(leaf...))) {
				edits = append(edits, remove(step.To(leaf...)))
			}
		}
		when := m.Text(step.To("when"))
		for _, term := range changeOfColumn.FindAllString(when, -1) {
			if readsGone(term) {
				when = strings.Replace(when, term, "false", 1)
				when = strings.NewReplacer("(false || ", "(", " || false ||", " ||", " || false)", ")").Replace(when)
				edits = append(edits, setText(step.To("when"), when))
			}
		}
	}
	return m.edit(edits...)
}

// columnsIn returns the columns that an expression cannot do without.
func columnsIn(expression string) (names []string) {
	x, err := expr.Compile(expression, expr.Text)
	if err != nil { // such as the name in at_commit
		return nil
	}
	columns := x.Columns()
	for _, c := range columns {
		if !slices.ContainsFunc(columns, func(other expr.Column) bool { return other.Asked && other.Name == c.Name }) {
			names = append(names, c.Name)
		}
	}
	return names
}
