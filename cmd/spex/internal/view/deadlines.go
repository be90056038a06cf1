package view

import (
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// OpenDeadline is a deadline or a timeout that is neither met nor reported as missed.
type OpenDeadline struct {
	// Rule is empty for the timeout of the instance's state.
	Rule string
	// End is when it passes.
	End time.Time
	// Seq is the step that has opened the deadline of a rule, and 0 for a timeout.
	Seq uint64
}

// OpenDeadlines returns what an instance still has time for.
func OpenDeadlines(in *spexv1.Instance) (open []OpenDeadline) {
	if in.GetDeadline() != nil && !in.GetTimedOut() {
		open = append(open, OpenDeadline{End: in.GetDeadline().AsTime()})
	}
	for _, e := range in.GetExpected() {
		if !e.GetOverdue() {
			open = append(open, OpenDeadline{Rule: e.GetRule(), End: e.GetDeadline().AsTime(), Seq: e.GetSeq()})
		}
	}
	return open
}
