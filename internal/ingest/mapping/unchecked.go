package mapping

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file finds the records whose steps do not let Spex make a check that depends on them.

// Unasked reports whether a step adopts or forgets its instance only because that is the default.
func (m *Mapping) Unasked(step *spexv1.TransitionRequest) bool {
	if step.Forget {
		return !slices.ContainsFunc(m.Steps, func(s *Step) bool { return s.Spec == step.Spec && s.forgetIn != nil })
	}
	return (step.Adopt || step.Begins) && !m.asksToAdopt // a beginning adopts a row that returns
}

// Untimed returns the specification of the first step that has no time although deadlines or timeouts need one, or "".
func (p *Mapper) Untimed(steps []*spexv1.TransitionRequest) string {
	for _, step := range steps {
		if step.EventTime == nil && p.declared[step.Spec].hasDeadlines() {
			return step.Spec
		}
	}
	return ""
}

// truncation returns the outcome of the present record, which says that its table was emptied. The record names no row, and has no place
// among the other partitions of its topic, so it cannot end the instances.
func (p *Mapper) truncation(r *source.Record) Outcome {
	for _, s := range p.m.Steps {
		if p.reaches(s) && !p.m.onDeleteOf(s, r).Skip {
			detail := fmt.Sprintf("The instances of the rows that the step in %s reads are still in Spex.", s.Place)
			return Outcome{Doubt: &Doubt{Kind: Emptied, Spec: s.Spec, Detail: detail}}
		}
	}
	return Outcome{Ignored: true}
}

// loopsKey identifies a result of Mapper.loopsOf within a specification.
type loopsKey struct {
	state   string
	hasData bool
}

// noteLoops tells Spex which actions a step without an action may stand for, should it only repeat the state of its instance.
func (p *Mapper) noteLoops(step *spexv1.TransitionRequest, s *Step) {
	if step.Action != "" {
		return
	}
	loops := p.loopsOf(s.Spec, loopsKey{step.ToState, len(step.Data) > 0})
	if len(loops) > 0 && !p.updatesOtherColumns(s) {
		step.Reading = cmp.Or(step.Reading, &typesv1.Reading{})
		step.Reading.Loops = loops
	}
}

// loopsOf returns the actions that keep a state, and that no step of the mapping reports.
func (p *Mapper) loopsOf(spec string, key loopsKey) []string {
	d := p.declared[spec]
	if d == nil {
		return nil
	}
	loops, known := d.loops[key]
	if known || !d.table.HasState(key.state) {
		return loops
	}
	loops = slices.DeleteFunc(d.table.Loops(key.state, key.hasData), func(action string) bool {
		return slices.ContainsFunc(p.m.Steps, func(s *Step) bool { return s.Spec == spec && s.mayReport(action) })
	})
	d.loops[key] = loops[:min(len(loops), protocol.MaxLoops)]
	return d.loops[key]
}

// mayReport reports whether a step may name an action.
func (s *Step) mayReport(action string) bool {
	if s.action != nil {
		fixed := s.action.Results()
		if len(fixed) == 0 || slices.Contains(fixed, action) {
			return true
		}
	}
	return action == s.undo || action == s.atCommit || s.onDelete != nil && action == s.onDelete.Action
}

// updatesOtherColumns reports whether the present record is an update that has kept the state and the data of a step, and has changed some
// other column. A time does not count as one, since the same step a second time would change that too. Without data, any column may show
// a step.
func (p *Mapper) updatesOtherColumns(s *Step) bool {
	old := p.record.JSON.Get(before)
	if len(s.data) == 0 || old.Kind() != jsonrecords.Object {
		return false
	}
	read := s.state.Columns()
	for _, x := range s.data {
		read = slices.Concat(read, x.Columns())
	}
	was, other := maps.Collect(old.All()), false
	for name, value := range p.record.JSON.Get(jsonrecords.PathOf("after")).All() {
		if was[name] == value {
			continue
		}
		if slices.ContainsFunc(read, func(c expr.Column) bool { return c.Name == name }) {
			return false
		}
		_, noTime := time.Parse(time.RFC3339, value.Text())
		other = other || noTime != nil
	}
	return other
}
