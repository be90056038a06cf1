package mapping

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// plainField finds the names of fields that a detail may quote. Others may have identifiers as keys.
var plainField = regexp.MustCompile(`^[A-Za-z_][A-Za-z_.]{0,63}$`)

// renamedTo returns the field that seems to have replaced that of a vocabulary in the present record, or "". The record is no step,
// lacks the field, has the id of the step, and has a wanted value in a field that the mapping does not read.
func (p *Mapper) renamedTo(s *Step, v *vocabulary) string {
	if len(p.steps) > 0 || v.Numbers || p.m.Source.Abilities().OfRows { // a source of rows notices a lost column itself
		return ""
	}
	if v.Subject.ReadsItem() {
		return ""
	}
	record := p.record.JSON
	// This search is all that most unrelated lines cost.
	if !slices.ContainsFunc(v.Values, func(wanted string) bool { return strings.Contains(string(record), wanted) }) {
		return ""
	}
	if slices.ContainsFunc(v.Subject.Paths(), func(path []string) bool { return record.Get(jsonrecords.PathOf(path...)) != "" }) {
		return ""
	}
	id, err := s.id.Text(&expr.Record{JSON: record})
	if err != nil || id == "" {
		return ""
	}
	for path, value := range record.Leaves() {
		isText := value.Kind() == jsonrecords.String && value != `""`
		if isText && slices.Contains(v.Values, value.Text()) && !p.m.readsField(string(path)) {
			return string(path)
		}
	}
	return ""
}

// readsField reports whether a step reads a field, whose keys are joined by dots.
func (m *Mapping) readsField(name string) bool {
	return slices.ContainsFunc(m.paths(), func(path []string) bool { return strings.Join(path, ".") == name })
}

// describeRenamed returns the detail for a result of renamedTo.
func describeRenamed(s *Step, field, renamed string) string {
	other := "another field"
	if plainField.MatchString(renamed) {
		other = "e." + renamed
	}
	return fmt.Sprintf("%s is missing, and %s has one of its values. If the field was renamed, correct the step in %s. "+
		"Otherwise begin its %s with 'has(%[1]s) &&'.", field, other, s.Place, s.when.key)
}
