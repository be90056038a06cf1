package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Overdue reports whether a step has not come whose deadline has passed, by a rule or by a timeout.
func (v *InstanceView) Overdue() bool { return v.TimedOut || anyOverdue(v.rules) }

func (in *instance) overdue() bool { return in.timedOut == in.latest() || anyOverdue(in.rules) }

// hasFindings is true at least if the conformance of the instance is forbidden, or it has a broken or an overdue rule.
func (in *instance) hasFindings() bool {
	return in.offModel || in.worst == conformance.Forbidden || in.run != nil && len(in.run.violations) > 0 ||
		in.rules.GetBroken()|in.rules.GetLate() != 0 || anyOverdue(in.rules)
}

func anyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}
