package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A role says what the rows of a step are to its instances. Only the deletion of an instance's own row ends the instance.
type role uint8

const (
	// ownIfKeyed: a row is the instance's own if id reads all columns of its key.
	ownIfKeyed role = iota
	own
	child
)

// carriesState reports whether the rows of a step can make an instance.
func (s *Step) carriesState() bool { return s.state != nil || s.begins != nil }

// roleAmong returns the role of a step in its mapping.
func (s *Step) roleAmong(steps []*Step) role {
	var here, elsewhere bool // about the steps that carry the state
	for _, o := range steps {
		if o.Spec == s.Spec && o.carriesState() {
			other := o.Table != s.Table && o.Table != "" && s.Table != ""
			here, elsewhere = here || !other, elsewhere || other
		}
	}
	switch {
	case s.id.ReadsItem():
		return child
	case s.begins != nil, s.state != nil && !elsewhere:
		return own
	case !here && elsewhere, s.once:
		return child
	}
	return ownIfKeyed
}

// owns reports whether a row is the own row of its instance in a step.
func (s *Step) owns(r *source.Record) bool {
	unread := func(column string) bool {
		return !slices.ContainsFunc(s.id.Paths(), func(keys []string) bool { return len(keys) > 1 && keys[1] == column })
	}
	return s.role == own || s.role == ownIfKeyed && !slices.ContainsFunc(r.Key, unread)
}

// onDeleteOf returns what becomes of a deleted row in a step.
func (m *Mapping) onDeleteOf(s *Step, r *source.Record) OnDelete {
	switch {
	case s.onDelete != nil:
		return *s.onDelete
	case !s.owns(r):
		return OnDelete{Skip: true}
	}
	return m.OnDelete
}

// owners returns the steps of a specification whose rows may be its instances' own.
func (m *Mapping) owners(spec string) []*Step {
	steps := slices.DeleteFunc(slices.Clone(m.Steps), func(s *Step) bool { return s.Spec != spec || s.role == child })
	slices.SortStableFunc(steps, func(a, b *Step) int { return int(b.role) - int(a.role) })
	return steps
}

// DeletesChildren reports whether the deletion of a child row is a step, other than by once.
func (m *Mapping) DeletesChildren() bool { return slices.ContainsFunc(m.Steps, (*Step).deletesChild) }

func (s *Step) deletesChild() bool {
	return s.role == child && !s.once && s.onDelete != nil && !s.onDelete.Skip && *s.onDelete != OnDelete{}
}

// OfChild reports whether one of the last steps that were mapped stands for the deletion of a child row.
func (p *Mapper) OfChild(step *spexv1.TransitionRequest) bool {
	return slices.Contains(p.children, step)
}

// JudgesDeletions reports whether deleting a row of a table may be a step of its parent: by undo, or by the on_delete of a step.
func (m *Mapping) JudgesDeletions(table string) bool {
	for _, f := range m.Facts {
		led := false
		f.EachPath(func(path []*Key) { led = led || path[len(path)-1].To == table })
		if f.OnDelete != "" && f.Table == table || f.Undoes && led {
			return true
		}
	}
	return slices.ContainsFunc(m.Steps, func(s *Step) bool { return s.Table == table && s.deletesChild() })
}
