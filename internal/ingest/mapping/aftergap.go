package mapping

import (
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// afterGap turns the step of a record that may follow lost ones into a resync. Without a state it can only be judged. It keeps its
// request id, so that the event counts once, and the steps that follow from it are not held.
func afterGap(step *spexv1.TransitionRequest, r *source.Record) {
	if r.AfterGap && step.ToState != "" {
		step.Resync, step.Begins, step.Snapshot = true, false, false
	}
}
