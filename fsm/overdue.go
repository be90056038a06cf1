package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Overdue reports whether a step has not come whose deadline has passed, by a rule or by a timeout.
func (v *InstanceView) Overdue() bool { return v.TimedOut || anyOverdue(v.rules) }

func (in *instance) overdue() bool { return in.timedOut == in.seq || anyOverdue(in.rules) }

func anyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}

// hasDeadlines reports whether instances of a specification can be overdue at all. An empty name means any.
func (s *Shard) hasDeadlines(namespace, name string) bool {
	expects := func(r *typesv1.Rule) bool { return len(r.GetExpect()) > 0 }
	for key, p := range s.specs {
		if key.Namespace != namespace || name != "" && key.Name != name {
			continue
		}
		if d := p.definition; d.GetTransitionTimeout() != nil || len(d.GetTimeouts()) > 0 || slices.ContainsFunc(d.GetRules(), expects) {
			return true
		}
	}
	return false
}
