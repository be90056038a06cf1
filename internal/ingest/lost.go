package ingest

import (
	"slices"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The marks for a skipped record wait in the lanes like steps. So they keep their order, and the source confirms no record before its
// marks are stored. They count as no steps.

// withMarks puts each mark of a record before the steps that later entries of the mapping have made.
func withMarks(steps, marks []*spexv1.TransitionRequest) []*spexv1.TransitionRequest {
	for _, mark := range marks {
		i := slices.IndexFunc(steps, func(step *spexv1.TransitionRequest) bool {
			return step.Position.GetSource() == mark.Position.GetSource() && step.Position.GetMinor() > mark.Position.GetMinor()
		})
		if i < 0 {
			i = len(steps)
		}
		steps = slices.Insert(steps, i, mark)
	}
	return steps
}

// splitMarks separates the steps of a record from its marks.
func splitMarks(all []*spexv1.TransitionRequest) (steps, marks []*spexv1.TransitionRequest) {
	if !slices.ContainsFunc(all, protocol.Skipped) {
		return all, nil
	}
	for _, request := range all {
		if protocol.Skipped(request) {
			marks = append(marks, request)
		} else {
			steps = append(steps, request)
		}
	}
	return steps, marks
}
