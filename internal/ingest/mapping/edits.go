package mapping

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/wire/protocol"
)

// An Edit is what has happened to a row of a step with once. It is a sentence that takes the table and the place of the step.
type Edit string

// The edits.
const (
	OtherData     Edit = "A row of %s got other data after it had counted, and the totals keep the old values. " + addUndo + "."
	OtherInstance Edit = "A row of %s has left the instance that it had counted for, whose totals keep it. " + addUndo + "."
	Deleted       Edit = "A row of %s was deleted after it had counted, and the totals keep it. " + addUndo + orSkip
	MaybeEdited   Edit = "A row of %s was updated that may have counted before, and the database did not send its old values. " + setIdentity + "."
	MaybeDeleted  Edit = "A row of %s was deleted that may have counted, and the database did not send its values. " + setIdentity + orSkip
	Truncated     Edit = "TRUNCATE has removed the rows of %s, and the totals keep them. Use DELETE, with undo in the step in %s" + orSkip

	addUndo     = "Add 'undo: ACTION' to the step in %s"
	setIdentity = "Set REPLICA IDENTITY FULL on that table for the step in %s"
	orSkip      = ", or add 'on_delete: skip' there if deleted rows still count."
)

// Doubt describes an edit of a row. The instance may be "".
func (f *Fact) Doubt(e Edit, instance string) *Doubt {
	return &Doubt{Kind: Edited, Spec: f.Spec, Instance: instance, Detail: f.describe(e)}
}

// MissesEdits reports whether the rows of a fact count once, and nothing takes that back when they change.
func (f *Fact) MissesEdits() bool { return f.Kind == Once && !f.Undoes }

// MissesDeletions reports whether, besides that, the mapping does not say what the deletion of a row means.
func (f *Fact) MissesDeletions() bool { return f.MissesEdits() && f.onDelete == nil }

// SkipsDeletions reports whether the mapping says that deleted rows still count.
func (f *Fact) SkipsDeletions() bool { return f.onDelete != nil && f.onDelete.Skip }

// Corrects reports whether other steps report the changes of a fact's data: they read the old value of each column.
func (m *Mapping) Corrects(f *Fact) bool {
	old := map[string]bool{}
	for _, s := range m.Steps {
		if s.Spec != f.Spec || s.action == nil || !s.mayRead(f.Table) {
			continue
		}
		for _, x := range s.expressions() {
			for _, c := range x.Columns() {
				old[c.Name] = old[c.Name] || c.Before
			}
		}
	}
	return !slices.ContainsFunc(f.data, func(x *expression) bool {
		return slices.ContainsFunc(x.Columns(), func(c expr.Column) bool { return !old[c.Name] })
	})
}

// PlainValue returns a value of data without zeros at the end of a fraction, which an update may add or drop.
func PlainValue(value string) string {
	if strings.Count(value, ".") != 1 || strings.Trim(value, "-.0123456789") != "" {
		return value
	}
	return strings.TrimSuffix(strings.TrimRight(value, "0"), ".")
}

// Owns reports whether the rows of a table may be the own rows of a specification's instances.
func (m *Mapping) Owns(table, spec string) bool {
	return slices.ContainsFunc(m.owners(spec), func(s *Step) bool { return s.mayRead(table) })
}

// Ends calls f with each instance whose own row a deletion removes, whatever on_delete says.
func (p *Mapper) Ends(r *source.Record, find Lookup, f func(spec, id string)) {
	record := jsonrecords.Value(r.JSON)
	p.record, p.err = expr.Record{JSON: record.With("after", record.Get(before)).Resolved()}, nil
	for _, s := range p.m.Steps {
		if !s.mayRead(r.Table) || !s.owns(r) {
			continue
		}
		p.eachJoined(s, find, func() {
			if id, err := p.nameOf(s.id); err == nil {
				f(s.Spec, id)
			}
		})
	}
}

// FinishedIn returns the states of forget_in for a specification, as far as Spex takes them.
func (m *Mapping) FinishedIn(name string) []string {
	i := slices.IndexFunc(m.Steps, func(s *Step) bool { return s.Spec == name && s.forgetIn != nil })
	if i < 0 {
		return nil
	}
	states := slices.DeleteFunc(slices.Clone(m.Steps[i].forgetIn), func(state string) bool { return spec.CheckState("", state) != nil })
	return states[:min(len(states), protocol.MaxFinishedIn)]
}

// Forgotten returns a doubt if the row of an instance was deleted in a state that forget_in does not list.
func (m *Mapping) Forgotten(spec, state string) *Doubt {
	for _, s := range m.Steps {
		if s.Spec != spec || s.forgetIn == nil || slices.Contains(s.forgetIn, state) {
			continue
		}
		in := "a state that forget_in does not list"
		if plainWord.MatchString(state) {
			in = fmt.Sprintf("the state %q", state)
		}
		return &Doubt{Kind: Edited, Spec: spec, Detail: fmt.Sprintf("The row of an instance was deleted in %s. If that is normal, add the state to "+
			"forget_in of the step in %s. To have deletions judged, write 'on_delete: {action: delete, state: deleted}' in its place.", in, s.Place)}
	}
	return nil
}
