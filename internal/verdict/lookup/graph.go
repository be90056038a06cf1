package lookup

import (
	"maps"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A transitionGraph indexes the transitions of one state machine: a part of a specification, or the whole. It is immutable, and its lists
// of names are sorted.
type transitionGraph struct {
	name string
	// targets has the states to which each action leads from each state.
	targets map[stateAction][]string
	// actionsFrom has the actions that leave each state. Every state is a key; a final state has an empty list.
	actionsFrom map[string][]string
	// moves has every action, and whether it ever changes the state.
	moves   map[string]bool
	actions []string
	// incoming has for each state the states and actions that lead to it, in the order of the specification.
	incoming map[string][]stateAction
	// onlyTarget has the target of each action, or "" if it has several.
	onlyTarget map[string]string
	// before has the result of statesBefore for each action. It is computed on first use.
	before map[string]func() map[string]bool
}

// A stateAction is a transition without its target: a state, and an action that is taken in it.
type stateAction struct{ state, action string }

func newGraph(name, initial string, transitions []*typesv1.Transition) *transitionGraph {
	g := &transitionGraph{name: name, targets: map[stateAction][]string{}, actionsFrom: map[string][]string{}, moves: map[string]bool{}, incoming: map[string][]stateAction{}, onlyTarget: map[string]string{}}
	if initial != "" {
		g.actionsFrom[initial] = nil
	}
	for _, t := range transitions {
		at := stateAction{t.GetFrom(), t.GetAction()}
		g.targets[at] = append(g.targets[at], t.GetTo())
		g.actionsFrom[at.state] = append(g.actionsFrom[at.state], at.action)
		if !g.knows(t.GetTo()) {
			g.actionsFrom[t.GetTo()] = nil
		}
		g.incoming[t.GetTo()] = append(g.incoming[t.GetTo()], at)
		if to, seen := g.onlyTarget[at.action]; !seen || to == t.GetTo() {
			g.onlyTarget[at.action] = t.GetTo()
		} else {
			g.onlyTarget[at.action] = ""
		}
		g.moves[at.action] = g.moves[at.action] || at.state != t.GetTo()
	}
	for at, to := range g.targets {
		g.targets[at] = distinct(to)
	}
	for state, actions := range g.actionsFrom {
		g.actionsFrom[state] = distinct(actions)
	}
	g.actions = slices.Sorted(maps.Keys(g.moves))
	g.before = make(map[string]func() map[string]bool, len(g.actions))
	for _, action := range g.actions {
		g.before[action] = sync.OnceValue(func() map[string]bool { return g.statesBefore(action) })
	}
	return g
}

// leftBy returns the states from which an action leads to another state, in no order.
func (g *transitionGraph) leftBy(action string) (states []string) {
	for state := range g.actionsFrom {
		if slices.ContainsFunc(g.targets[stateAction{state, action}], func(to string) bool { return to != state }) {
			states = append(states, state)
		}
	}
	return states
}

// statesBefore returns the states of which the target of an action lies ahead: those that can reach the target, which cannot reach them. In
// a cycle each state reaches every other, so there it takes a path on which the action itself changes the state. A cancelled plan that
// can be resumed is not before the charge that has ended its trial.
func (g *transitionGraph) statesBefore(action string) map[string]bool {
	before := map[string]bool{}
	if target := g.onlyTarget[action]; target != "" {
		before = g.reaching(anyAction, target)
		for state := range g.reachable(target) {
			delete(before, state)
		}
	}
	maps.Copy(before, g.reaching(anyAction, g.leftBy(action)...))
	return before
}

// reachable returns the set of states that can be reached from a state. The set has the state itself.
func (g *transitionGraph) reachable(state string) map[string]bool {
	found := map[string]bool{state: true}
	for next := []string{state}; len(next) > 0; next = next[1:] {
		for _, action := range g.actionsFrom[next[0]] {
			for _, target := range g.targets[stateAction{next[0], action}] {
				if !found[target] {
					found[target], next = true, append(next, target)
				}
			}
		}
	}
	return found
}

// distinct sorts names in place, and returns them without duplicates.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Clip(slices.Compact(names))
}

func (g *transitionGraph) knows(state string) bool {
	_, ok := g.actionsFrom[state]
	return ok
}

// takes reports whether the graph has a visible action, and so takes part in every step with it.
func (g *transitionGraph) takes(action string) bool {
	_, ok := g.moves[action]
	return ok && action != spec.Internal
}

// closure returns the given states, which must be distinct, followed by the states that internal steps reach from them, the nearest first.
// If before is not nil, it gets the predecessor of each state that was reached.
func (g *transitionGraph) closure(states []string, before map[string]string) []string {
	if !g.moves[spec.Internal] {
		return states
	}
	all, seen := slices.Clone(states), make(map[string]bool, len(states))
	for _, s := range states {
		seen[s] = true
	}
	for i := 0; i < len(all); i++ {
		for _, to := range g.targets[stateAction{all[i], spec.Internal}] {
			if seen[to] {
				continue
			}
			seen[to], all = true, append(all, to)
			if before != nil {
				before[to] = all[i]
			}
		}
	}
	return all
}

// after returns the targets of an action in a state, and in the states that internal steps reach from it.
func (g *transitionGraph) after(state, action string) []string {
	if !g.moves[spec.Internal] {
		return g.targets[stateAction{state, action}]
	}
	var to []string
	for _, s := range g.closure([]string{state}, nil) {
		to = append(to, g.targets[stateAction{s, action}]...)
	}
	return distinct(to)
}

// nearest returns the targets of an action in a state. Only if the state itself lacks the action does it take internal steps first.
func (g *transitionGraph) nearest(state, action string) []string {
	if to := g.targets[stateAction{state, action}]; len(to) > 0 {
		return to
	}
	return g.after(state, action)
}

// internalPath returns the states on a shortest path of internal steps, both ends included. The path leads from one of the given states to
// a state for which arrived returns true. It is nil if there is none.
func (g *transitionGraph) internalPath(from []string, arrived func(string) bool) []string {
	before := map[string]string{}
	all := g.closure(from, before)
	i := slices.IndexFunc(all, arrived)
	if i < 0 {
		return nil
	}
	var way []string
	for s, more := all[i], true; more; s, more = before[s] {
		way = append(way, s)
	}
	slices.Reverse(way)
	return way
}

// pathVia returns the states on a path between two states that has one action and any internal steps: the states before the action, and the
// states after it. A graph that does not have the action keeps its state during it. after is nil if there is no such path.
func (g *transitionGraph) pathVia(from, action, to string) (before, after []string) {
	start, isTarget := []string{from}, func(s string) bool { return s == to }
	if !g.takes(action) {
		return start, g.internalPath(start, isTarget)
	}
	if after = g.internalPath(g.after(from, action), isTarget); after == nil {
		return nil, nil
	}
	return g.internalPath(start, func(s string) bool { return slices.Contains(g.targets[stateAction{s, action}], after[0]) }), after
}
