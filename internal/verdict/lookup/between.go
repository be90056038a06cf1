package lookup

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// ActionBetween returns the action that leads from one state to another, or "" if there is none. Of several it returns the first by name,
// and it prefers an action that needs no internal steps around it.
func (t *Table) ActionBetween(from, to string) string {
	for _, action := range t.whole.actionsFrom[from] {
		if slices.Contains(t.whole.targets[stateAction{from, action}], to) {
			return action
		}
	}
	at, goal := t.split(from), t.split(to)
	if at == nil || goal == nil {
		return ""
	}
	var all []string
	ways := make([][]string, len(at))
	for i, g := range t.parts {
		ways[i] = g.actionsBetween(at[i], goal[i])
		all = append(all, ways[i]...)
	}
	for _, action := range slices.DeleteFunc(distinct(all), t.OnlyStays) {
		agreed := true
		for i, g := range t.parts {
			needed := spec.Internal
			if g.takes(action) {
				needed = action
			}
			_, has := slices.BinarySearch(ways[i], needed)
			agreed = agreed && has
		}
		if agreed {
			return action
		}
	}
	return ""
}

// actionsBetween returns the actions that lead from one state to another with any internal steps around them, sorted. It has
// spec.Internal if internal steps alone do, or the states are the same.
func (g *transitionGraph) actionsBetween(from, to string) (actions []string) {
	arrives := g.reaching(func(action string) bool { return action == spec.Internal }, to)
	if arrives[from] {
		actions = append(actions, spec.Internal)
	}
	for _, state := range g.closure([]string{from}, nil) {
		actions = append(actions, g.actionsInto(state, arrives)...)
	}
	return distinct(actions)
}

// actionsInto returns the actions that lead from a state to one of a set.
func (g *transitionGraph) actionsInto(state string, set map[string]bool) (actions []string) {
	for _, action := range g.actionsFrom[state] {
		if slices.ContainsFunc(g.targets[stateAction{state, action}], func(to string) bool { return set[to] }) {
			actions = append(actions, action)
		}
	}
	return actions
}

func anyAction(string) bool { return true }

// reaching returns the set of states from which one of the goals can be reached by actions that the filter by accepts. The set has the goals.
func (g *transitionGraph) reaching(by func(action string) bool, goals ...string) map[string]bool {
	found := map[string]bool{}
	for _, goal := range goals {
		found[goal] = true
	}
	for next := slices.Clip(goals); len(next) > 0; next = next[1:] {
		for _, e := range g.incoming[next[0]] {
			if by(e.action) && !found[e.state] {
				found[e.state], next = true, append(next, e.state)
			}
		}
	}
	return found
}

// Meanwhile returns the actions that an instance may have taken if it was seen in one state and then in another, sorted.
// known is false if the specification has no path between them, and so cannot tell.
func (t *Table) Meanwhile(from, to string) (actions []string, known bool) {
	g := t.whole
	arrives := g.reaching(anyAction, to)
	if !g.knows(from) || !arrives[from] {
		return nil, false
	}
	seen := map[string]bool{from: true}
	for next := []string{from}; len(next) > 0; next = next[1:] {
		for _, action := range g.actionsInto(next[0], arrives) {
			actions = append(actions, action)
			for _, state := range g.targets[stateAction{next[0], action}] {
				if arrives[state] && !seen[state] {
					seen[state], next = true, append(next, state)
				}
			}
		}
	}
	return distinct(actions), true
}

// OnlyTarget returns the state to which an action leads wherever it is taken, and "" unless there is exactly one.
func (t *Table) OnlyTarget(action string) string { return t.whole.onlyTarget[action] }
