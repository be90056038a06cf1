package mapping

import (
	"maps"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Revert gives a step of a record the values that it has without any conversion, and reports whether that changes it. So the
// releases up to 5a22e39 have sent it, and so has a run that did not know the types. Spex refuses a request id that comes again
// with other values: if it takes the step in this form for a repetition, the event was only written twice.
func (m *Mapping) Revert(step *spexv1.TransitionRequest, r *source.Record) bool {
	p := m.NewMapper()
	p.verbatim = true
	steps, _ := p.Map(r) // an earlier run has sent nothing for a record that fails
	for _, s := range steps {
		if s.Id == step.Id && s.RequestId == step.RequestId {
			changed := s.Action != step.Action || s.ToState != step.ToState || s.FromState != step.FromState || !maps.Equal(s.Data, step.Data)
			step.Action, step.ToState, step.FromState, step.Data = s.Action, s.ToState, s.FromState, s.Data
			return changed
		}
	}
	return false
}
