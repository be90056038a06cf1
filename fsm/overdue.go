package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Overdue reports whether a step has not come whose deadline has passed, by a rule or by a timeout.
func (v *InstanceView) Overdue() bool { return v.TimedOut || anyOverdue(v.rules) }

func (in *instance) overdue() bool { return in.timedOut == in.seq || anyOverdue(in.rules) }

func anyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}
