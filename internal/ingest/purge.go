package ingest

import spexv1 "github.com/spexio/spex/proto/spex/v1"

// unmarkDeletions removes what a cluster below feature.Purges would refuse.
func unmarkDeletions(steps []*spexv1.TransitionRequest) {
	for _, step := range steps {
		if step.Reading.GetDeletion() {
			step.Reading.Deletion, step.Reading.FinishedIn = false, nil
		}
	}
}
