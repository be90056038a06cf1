package rules

import (
	"slices"

	"github.com/spexio/spex/internal/model"
)

// maxCachedQueries is the most results of pathEffects that a Graph caches. A full cache is emptied.
const maxCachedQueries = 1024

// Graph holds the transitions that a correct instance can take, and tells what unseen steps between two states can have done to a deadline.
// In unpaid --[pay]-> paid --[ship]-> shipped, every path from unpaid to paid has pay and no ship, so it leaves a deadline for shipping
// open. The transitions never change. A Graph caches its results, and is not safe for concurrent use.
type Graph struct {
	edges []model.Transition
	// exits, entries and byAction list the indexes in edges of the transitions from each state, to each state, and with each action.
	exits, entries, byAction map[string][]int
	cachedEffects            map[pathQuery][]pathEffect
}

// NewGraph returns the graph of the given transitions. Among them, the beginning of an instance is a transition from the empty state.
func NewGraph(transitions []model.Transition) *Graph {
	g := &Graph{edges: transitions, exits: map[string][]int{}, entries: map[string][]int{}, byAction: map[string][]int{}, cachedEffects: map[pathQuery][]pathEffect{}}
	for i, t := range transitions {
		g.exits[t.From] = append(g.exits[t.From], i)
		g.entries[t.To] = append(g.entries[t.To], i)
		g.byAction[t.Action] = append(g.byAction[t.Action], i)
	}
	return g
}

// Into returns the transitions that lead to a state, including its self-loops.
func (g *Graph) Into(state string) (list []model.Transition) {
	for _, i := range g.entries[state] {
		list = append(list, g.edges[i])
	}
	return list
}

// OutOf returns the transitions that begin in a state, including its self-loops.
func (g *Graph) OutOf(state string) (list []model.Transition) {
	for _, i := range g.exits[state] {
		list = append(list, g.edges[i])
	}
	return list
}

// MayReturn reports whether an instance may leave a state and come back to it. It returns true for a state that the graph lacks.
func (g *Graph) MayReturn(state string) bool {
	ways := g.pathEffects(pathQuery{from: state, to: state})
	return len(ways) == 0 || somePath(ways, pathMoved)
}

// onlyStays reports whether an action has transitions, and none of them changes the state.
func (g *Graph) onlyStays(action string) bool {
	moves := func(i int) bool { return g.edges[i].From != g.edges[i].To }
	return len(g.byAction[action]) > 0 && !slices.ContainsFunc(g.byAction[action], moves)
}

// pathEffect is a set of flags that says what the steps on one path through a Graph have done to the deadline of one rule and key. With the
// rule "pay expects ship", the path unpaid --[pay]-> paid has pathOpen, pathOpened and pathMoved. A further ship clears pathOpen, and sets
// pathMet.
type pathEffect uint8

const (
	// pathOpen means that a deadline is open at the end of the path. pathFresh means that it was opened after the last change of state.
	pathOpen pathEffect = 1 << iota
	pathFresh
	// pathMet means that the path has a step that the deadline expects. pathMetWithoutRow means that no row of the backfill would show one
	// such step.
	pathMet
	pathMetWithoutRow
	// pathOpened means that the path has a step that opens a deadline. pathOpenedWithoutRow means that no row would show one such step, and
	// pathOpenedAgain that there are several.
	pathOpened
	pathOpenedWithoutRow
	pathOpenedAgain
	// pathMoved means that the path has changed the state.
	pathMoved
)

// somePath reports whether at least one of the paths has one of the flags in has.
func somePath(ways []pathEffect, has pathEffect) bool {
	return slices.ContainsFunc(ways, func(w pathEffect) bool { return w&has != 0 })
}

// everyPath reports whether each of the paths has one of the flags in has.
func everyPath(ways []pathEffect, has pathEffect) bool {
	return !slices.ContainsFunc(ways, func(w pathEffect) bool { return w&has == 0 })
}

// pathsWith returns the paths that have one of the flags in has, or all paths if none does. It does not change its argument.
func pathsWith(ways []pathEffect, has pathEffect) []pathEffect {
	if !somePath(ways, has) {
		return ways
	}
	return slices.DeleteFunc(slices.Clone(ways), func(w pathEffect) bool { return w&has == 0 })
}

// The flags in pathQuery.effects, which say what one transition does to a deadline.
const (
	// edgeMeets means that the deadline expects the action of the transition. edgeOpens means that the transition opens the deadline.
	edgeMeets byte = 1 << iota
	edgeOpens
	// edgeMayOpen means that the transition may or may not open the deadline, because the rule's when or the step's key is unknown.
	edgeMayOpen
	// edgeWithoutRow means that no row of the backfill would show the step. edgeAbsent means that the rows show that it was not taken.
	edgeWithoutRow
	edgeAbsent
)

// pathQuery asks a Graph what the paths from one state to another do to a deadline. It is also the key under which the answer is cached.
type pathQuery struct {
	from, to string
	// start has the flags that hold before the first step, such as pathOpen for a deadline that was running.
	start pathEffect
	// onlyLoops is set if the state is known not to have changed.
	onlyLoops bool
	// effects has a byte of flags, such as edgeOpens, for each element of Graph.edges. It is empty if no transition affects the deadline.
	effects string
}

// pathEffects returns the distinct effects of all paths that the query allows, or nothing if there is no path. The result is cached, so the
// caller must not change it.
func (g *Graph) pathEffects(w pathQuery) []pathEffect {
	ends, known := g.cachedEffects[w]
	if known || len(g.entries[w.to]) == 0 {
		return ends
	}
	// A node of the search is a state, with the effect of a path that leads to it.
	type searchNode struct {
		state string
		pathEffect
	}
	queue := []searchNode{{w.from, w.start}}
	seen := map[searchNode]bool{queue[0]: true}
	visit := func(p searchNode) {
		if !seen[p] {
			seen[p] = true
			queue = append(queue, p)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		if at.state == w.to {
			ends = append(ends, at.pathEffect)
		}
		for _, i := range g.exits[at.state] {
			var effect byte
			if w.effects != "" {
				effect = w.effects[i]
			}
			to := g.edges[i].To
			moves := to != at.state
			if effect&edgeAbsent != 0 || moves && w.onlyLoops {
				continue
			}
			visit(searchNode{to, at.after(effect, moves)})
			if effect&edgeMayOpen != 0 {
				visit(searchNode{to, at.after(effect|edgeOpens, moves)})
			}
		}
	}
	if len(g.cachedEffects) == maxCachedQueries {
		clear(g.cachedEffects)
	}
	g.cachedEffects[w] = ends
	return ends
}

// after returns the effect of the path once it has one more step. effect has the flags of that step's transition, such as edgeOpens, and
// moves is set if it changes the state.
func (w pathEffect) after(effect byte, moves bool) pathEffect {
	untold := effect&edgeWithoutRow != 0
	if effect&edgeMeets != 0 {
		w = w&^(pathOpen|pathFresh) | pathMet
		if untold {
			w |= pathMetWithoutRow
		}
	}
	if effect&edgeOpens != 0 {
		if w&pathOpen == 0 {
			w |= pathOpen | pathFresh
		}
		if w&pathOpened != 0 {
			w |= pathOpenedAgain
		}
		if untold {
			w |= pathOpenedWithoutRow
		}
		w |= pathOpened
	}
	if moves {
		w = w&^pathFresh | pathMoved
	}
	return w
}
