package ingest

import (
	"github.com/spexio/spex/internal/feature"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// restrictToLevel removes what the mapping has said about steps, and a cluster at a feature level would refuse.
func restrictToLevel(steps []*spexv1.TransitionRequest, level uint32) {
	for _, step := range steps {
		if level < feature.Purges && step.Reading.GetDeletion() {
			step.Reading.Deletion, step.Reading.FinishedIn = false, nil
		}
		if level < feature.EarliestBegins && step.Reading.GetWholeHistory() {
			step.Reading.WholeHistory, step.FromState, step.After = false, "", nil
		}
	}
}
