package rules

import (
	"slices"

	"github.com/spexio/spex/model"
)

// maxWalks bounds the results that a Graph remembers.
const maxWalks = 1024

// Graph has the transitions that a correct instance can take, to tell what steps that nobody has seen did to a deadline. It
// remembers its results, and is not for concurrent use.
type Graph struct {
	edges []model.Transition
	// exits, entries and byAction have positions in edges.
	exits, entries, byAction map[string][]int
	walks                    map[walk][]way
}

// NewGraph returns the graph of some transitions. The beginning is a transition from the empty state.
func NewGraph(transitions []model.Transition) *Graph {
	g := &Graph{edges: transitions, exits: map[string][]int{}, entries: map[string][]int{}, byAction: map[string][]int{}, walks: map[walk][]way{}}
	for i, t := range transitions {
		g.exits[t.From] = append(g.exits[t.From], i)
		g.entries[t.To] = append(g.entries[t.To], i)
		g.byAction[t.Action] = append(g.byAction[t.Action], i)
	}
	return g
}

// Into returns the transitions that lead to a state, with its loops.
func (g *Graph) Into(state string) (list []model.Transition) {
	for _, i := range g.entries[state] {
		list = append(list, g.edges[i])
	}
	return list
}

// OutOf returns the transitions that begin in a state, with its loops.
func (g *Graph) OutOf(state string) (list []model.Transition) {
	for _, i := range g.exits[state] {
		list = append(list, g.edges[i])
	}
	return list
}

// MayReturn reports whether an instance may leave a state and come back. It may if the graph lacks the state.
func (g *Graph) MayReturn(state string) bool {
	ways := g.ways(walk{from: state, to: state})
	return len(ways) == 0 || someWay(ways, wayMoved)
}

// onlyStays reports whether an action has transitions, and none of them changes the state.
func (g *Graph) onlyStays(action string) bool {
	moves := func(i int) bool { return g.edges[i].From != g.edges[i].To }
	return len(g.byAction[action]) > 0 && !slices.ContainsFunc(g.byAction[action], moves)
}

// way is what a run of steps has done to the deadline of one rule and key.
type way uint8

const (
	// wayOpen: a deadline is open at the end. wayFresh: it was opened after the last change of state.
	wayOpen way = 1 << iota
	wayFresh
	// wayMet: the run has an expected step. wayMetUntold: it has one that no row would show.
	wayMet
	wayMetUntold
	// wayOpened: the run has a step that opens a deadline. The next two say that no row would show one, and that there are several.
	wayOpened
	wayOpenedUntold
	wayOpenedAgain
	// wayMoved: the run has changed the state.
	wayMoved
)

func someWay(ways []way, has way) bool {
	return slices.ContainsFunc(ways, func(w way) bool { return w&has != 0 })
}

func everyWay(ways []way, has way) bool {
	return !slices.ContainsFunc(ways, func(w way) bool { return w&has == 0 })
}

// waysWith returns the ways that have a property, or all if none has.
func waysWith(ways []way, has way) []way {
	if !someWay(ways, has) {
		return ways
	}
	return slices.DeleteFunc(slices.Clone(ways), func(w way) bool { return w&has == 0 })
}

// The bits of what a transition does to a deadline.
const (
	edgeMeets byte = 1 << iota
	edgeOpens
	// edgeMayOpen: the condition of the rule is unknown.
	edgeMayOpen
	// edgeUntold: no row would show the step. edgeAbsent: the rows show that it was not taken.
	edgeUntold
	edgeAbsent
)

// walk asks for the ways between two states.
type walk struct {
	from, to string
	start    way
	// onlyLoops is set if the state is known not to have changed.
	onlyLoops bool
	// effects has a byte for each edge, or is empty.
	effects string
}

// ways returns the distinct results of all runs of a walk. The caller must not change them.
func (g *Graph) ways(w walk) []way {
	ends, known := g.walks[w]
	if known || len(g.entries[w.to]) == 0 {
		return ends
	}
	type place struct {
		state string
		way
	}
	queue := []place{{w.from, w.start}}
	seen := map[place]bool{queue[0]: true}
	visit := func(p place) {
		if !seen[p] {
			seen[p] = true
			queue = append(queue, p)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		if at.state == w.to {
			ends = append(ends, at.way)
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
			visit(place{to, at.after(effect, moves)})
			if effect&edgeMayOpen != 0 {
				visit(place{to, at.after(effect|edgeOpens, moves)})
			}
		}
	}
	if len(g.walks) == maxWalks {
		clear(g.walks)
	}
	g.walks[w] = ends
	return ends
}

// after returns a way with one more step.
func (w way) after(effect byte, moves bool) way {
	untold := effect&edgeUntold != 0
	if effect&edgeMeets != 0 {
		w = w&^(wayOpen|wayFresh) | wayMet
		if untold {
			w |= wayMetUntold
		}
	}
	if effect&edgeOpens != 0 {
		if w&wayOpen == 0 {
			w |= wayOpen | wayFresh
		}
		if w&wayOpened != 0 {
			w |= wayOpenedAgain
		}
		if untold {
			w |= wayOpenedUntold
		}
		w |= wayOpened
	}
	if moves {
		w = w&^wayFresh | wayMoved
	}
	return w
}
