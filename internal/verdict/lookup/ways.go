package lookup

import (
	"slices"

	"github.com/spexio/spex/internal/model"
)

// Transitions returns the transitions with the given action and target, sorted. Either may be empty, and then matches all. Without an
// action, it leaves out the loops of stays.
func (t *Table) Transitions(action, to string) (ways []model.Transition) {
	for target, entries := range t.whole.incoming {
		if to != "" && target != to {
			continue
		}
		for _, e := range entries {
			if e.action == action || action == "" && !t.specMap.Stays(e.state, e.action) {
				ways = append(ways, model.Transition{From: e.state, Action: e.action, To: target})
			}
		}
	}
	slices.SortFunc(ways, model.Compare)
	return slices.Compact(ways)
}

// Reentered reports whether a transition leads to the initial state, so that an instance there need not be new. Stays do
// not count.
func (t *Table) Reentered() bool {
	return slices.ContainsFunc(t.whole.incoming[t.initial], func(e stateAction) bool { return !t.specMap.Stays(e.state, e.action) })
}

// ActionsBetween returns all actions that lead from one state to another, with any internal steps around them, sorted.
func (t *Table) ActionsBetween(from, to string) []string {
	return slices.DeleteFunc(t.whole.actionsBetween(from, to), t.OnlyStays)
}

// Ahead returns the actions that an instance in a state may still take, sorted. known is false if the specification lacks the state.
func (t *Table) Ahead(state string) (actions []string, known bool) {
	for at := range t.whole.reachable(state) {
		actions = append(actions, t.whole.actionsFrom[at]...)
	}
	return distinct(actions), t.whole.knows(state)
}
