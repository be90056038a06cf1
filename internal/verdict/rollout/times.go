package rollout

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// origins yields each member of a state of the rollout version v, once with each of the old and the new version (ends) that has the member.
// A state that is not joined is its own only member.
func (v *indexedVersion) origins(state string, ends []*indexedVersion) iter.Seq2[*indexedVersion, string] {
	return func(yield func(*indexedVersion, string) bool) {
		for _, member := range v.table.Members(state) {
			for _, end := range ends {
				if end.table.HasState(member) && !yield(end, member) {
					return
				}
			}
		}
	}
}

// joinTimeouts sets the timeouts of the rollout version both, so that an instance times out only once it would in each of the old and the
// new version (ends) that has its state. It returns the names of the timeouts that it had to suspend.
func joinTimeouts(both *spec.Specification, ends []*indexedVersion) (suspended []string) {
	for _, end := range ends {
		both.TransitionTimeout = max(both.TransitionTimeout, end.def.GetTransitionTimeout().AsDuration())
		both.TimeoutInTerminalStates = both.TimeoutInTerminalStates || end.def.GetTimeoutInTerminalStates()
	}
	bridge := newIndexedVersion(both.Proto())
	both.Timeouts = map[string]time.Duration{}
	for _, state := range bridge.states {
		var longest stateTimeout
		limited := false
		for end, member := range bridge.origins(state, ends) {
			t := end.timeoutIn(member)
			longest = stateTimeout{max(longest.after, t.after), longest.restarts || t.restarts}
			limited = limited || t.after != forever
		}
		// Only the transition timeout can restart, and a version has one for all states.
		switch usual := bridge.timeoutIn(state); {
		case longest.after == 0: // the parts are in states of different versions
		case usual == longest, longest.restarts && !usual.stricter(longest):
			longest = usual
		case longest.after != forever && !longest.restarts:
			both.Timeouts[state] = longest.after
		case usual.after != forever:
			longest.after = forever
			both.Timeouts[state] = 0
		}
		if limited && longest.after == forever {
			suspended = append(suspended, fmt.Sprintf("the timeout in %q", state))
		}
	}
	return suspended
}

// joinRetention sets the prunable states and the prune timeout of the rollout version both, so that an instance is pruned only once it
// would be in each of the old and the new version (ends) that has its state.
func joinRetention(both *spec.Specification, ends []*indexedVersion) {
	bridge := newIndexedVersion(both.Proto())
	var prunable []string
	for _, state := range union(bridge.states, ends[0].def.GetPrunableStates().GetStates()) {
		var longest time.Duration
		for end, member := range bridge.origins(state, ends) {
			longest = max(longest, end.retentionIn(member))
		}
		if longest == 0 {
			longest = max(ends[0].retentionIn(state), ends[1].retentionIn(state))
		}
		if longest != forever {
			prunable = append(prunable, state)
			both.PruneTimeout = max(both.PruneTimeout, longest)
		}
	}
	// Write prunable_states as the old version does, if possible, so that its finished instances need no migration.
	switch kind := ends[0].def.GetPrunableStates().GetKind(); {
	case len(prunable) == 0:
	case kind == typesv1.PrunableStates_KIND_ALL && ends[1].def.GetPrunableStates().GetKind() == kind && slices.Equal(prunable, bridge.states):
		both.Prunable.Kind = spec.PrunableAll
	case kind == typesv1.PrunableStates_KIND_TERMINAL && slices.Equal(prunable, union(both.Terminal())):
		both.Prunable.Kind = spec.PrunableTerminal
	default:
		both.Prunable = spec.Prunable{Kind: spec.PrunableList, States: prunable}
	}
}
