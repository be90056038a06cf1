package reorder

import "slices"

// A searchGraph is the state of one search. It caches all that the judge has said, so that no step is judged twice in one state. Orders
// that have taken the same steps and reached the same state share a node: two deposits into a wallet lead to one node in either order.
//
// The search moves along cached edges without the judge, which catches up only when a new edge must be judged.
type searchGraph struct {
	Problem
	judge Judge
	root  *node
	nodes map[nodeKey]*node
	// unordered caches Judge.Unordered for each step and the later ones. It is indexed by [earlier][later-earlier].
	unordered [][]cachedBool

	// path is the order that the search is trying, and taken is true for each of its steps. judged has the steps that the judge has taken.
	// The first agreed of them are known to be the same as in path.
	path   path
	taken  []bool
	judged []int
	agreed int

	// work is how much of the budget is used. visits counts the moves along an edge, and walks the depth-first walks.
	work, visits, walks int
}

// A nodeKey identifies a node by two hashes: of the set of steps that are taken, and of the state to which they have led.
type nodeKey struct{ steps, state uint64 }

// A node is a point in the search: a set of steps that are taken, in whatever order, and the state to which they have led.
type node struct {
	// steps is the hash of the set of steps.
	steps uint64
	// edges begins with the first step that is not taken. It has the other steps that may come next only if complete is set.
	edges    []*edge
	complete bool
	// lastWalk is the number of the last depth-first walk that has visited the node.
	lastWalk int
}

// An edge is a step that may be taken at a node. Until the step is judged there, to is nil. faults and worse are from its Outcome.
type edge struct {
	step   int
	to     *node
	faults []int
	worse  bool
}

// A path is an order of steps, or the beginning of an order, as the edges from the root of the search graph.
type path []*edge

func (p path) steps() []int {
	steps := make([]int, len(p))
	for i, e := range p {
		steps[i] = e.step
	}
	return steps
}

// A cachedBool is a yes or no of the judge, or unasked if the judge has not been asked yet.
type cachedBool uint8

const (
	unasked cachedBool = iota
	no
	yes
)

// visitsPerStep is how many visits of known nodes cost as much of the budget as judging one step.
const visitsPerStep = 16

func newGraph(p Problem, j Judge) *searchGraph {
	return &searchGraph{
		Problem: p, judge: j, root: &node{}, nodes: map[nodeKey]*node{}, unordered: make([][]cachedBool, p.Steps), taken: make([]bool, p.Steps+1),
	}
}

func (g *searchGraph) exhausted() bool { return g.work >= g.Budget }

// here returns the node at the end of the current path.
func (g *searchGraph) here() *node {
	if len(g.path) == 0 {
		return g.root
	}
	return g.path[len(g.path)-1].to
}

// forward appends a judged edge to the current path, and counts the visit against the budget.
func (g *searchGraph) forward(e *edge) {
	g.path, g.taken[e.step] = append(g.path, e), true
	g.visits++
	if g.visits%visitsPerStep == 0 {
		g.work++
	}
}

// back removes the last edge of the current path.
func (g *searchGraph) back() {
	last := len(g.path) - 1
	g.taken[g.path[last].step] = false
	g.path, g.agreed = g.path[:last], min(g.agreed, last)
}

// moveTo makes p the current path. It does not move the judge.
func (g *searchGraph) moveTo(p path) {
	common := 0
	for common < min(len(p), len(g.path)) && p[common] == g.path[common] {
		common++
	}
	for len(g.path) > common {
		g.back()
	}
	for _, e := range p[common:] {
		g.forward(e)
	}
}

// firstEdge returns the edge for the first step of the base order that the current path has not taken.
func (g *searchGraph) firstEdge() *edge {
	n := g.here()
	if n.edges == nil {
		n.edges = []*edge{{step: slices.Index(g.taken, false)}}
	}
	return n.edges[0]
}

// allEdges returns the edges of all steps that may come next after the current path, in the base order.
func (g *searchGraph) allEdges() []*edge {
	n, first := g.here(), g.firstEdge().step
	if n.complete {
		return n.edges
	}
	n.complete = true
	for step := first + 1; step < g.Steps; step++ {
		if !g.taken[step] && g.mayPassAll(step, first) {
			n.edges = append(n.edges, &edge{step: step})
		}
	}
	return n.edges
}

// edgeOf returns the edge for a step after the current path, or nil if that step may not come next.
func (g *searchGraph) edgeOf(step int) *edge {
	if first := g.firstEdge(); first.step == step {
		return first
	}
	for _, e := range g.allEdges() {
		if e.step == step {
			return e
		}
	}
	return nil
}

// mayPassAll reports whether a step may come before all earlier steps that the current path has not taken. first is the first of them.
func (g *searchGraph) mayPassAll(step, first int) bool {
	for earlier := first; earlier < step; earlier++ {
		if !g.taken[earlier] && !g.mayPass(step, earlier) {
			return false
		}
	}
	return true
}

// mayPass reports whether a step may come before an earlier step, since nothing proves their order. It caches the judge's answer.
func (g *searchGraph) mayPass(step, earlier int) bool {
	if g.unordered[earlier] == nil {
		g.unordered[earlier] = make([]cachedBool, g.Steps-earlier)
	}
	known := &g.unordered[earlier][step-earlier]
	if *known == unasked {
		*known = no
		if g.judge.Unordered(earlier, step) {
			*known = yes
		}
	}
	return *known == yes
}

// harmlessToAll reports whether first, the first step that the current path has not taken, is harmless to all steps that could pass it. The
// search then need not try any of them before it.
func (g *searchGraph) harmlessToAll(first int) bool {
	for step := first + 1; step < g.Steps; step++ {
		if !g.taken[step] && g.mayPass(step, first) && !g.judge.Harmless(first, step) {
			return false
		}
	}
	return true
}

// judgeAfterPath judges the step of e after the current path, and stores the outcome and the resulting node in e.
func (g *searchGraph) judgeAfterPath(e *edge) {
	g.catchUp()
	o := g.take(e.step)
	at := nodeKey{g.here().steps ^ stepHash(e.step), o.State}
	if g.nodes[at] == nil {
		g.nodes[at] = &node{steps: at.steps}
	}
	e.to, e.faults, e.worse = g.nodes[at], o.Faults, o.Worse
}

// catchUp has the judge undo and take steps until it has taken exactly the steps of the current path.
func (g *searchGraph) catchUp() {
	for g.agreed < min(len(g.path), len(g.judged)) && g.judged[g.agreed] == g.path[g.agreed].step {
		g.agreed++
	}
	for len(g.judged) > g.agreed {
		g.judge.Undo()
		g.judged = g.judged[:len(g.judged)-1]
	}
	for ; g.agreed < len(g.path); g.agreed++ {
		g.take(g.path[g.agreed].step)
	}
}

// take has the judge take a step, and counts the work against the budget.
func (g *searchGraph) take(step int) Outcome {
	o := g.judge.Take(step)
	g.judged = append(g.judged, step)
	g.work += max(o.Work, 1)
	return o
}

// edgesAfter moves to the path p, and returns the edges after it that have no fault which the base order lacks. It judges the edges as far
// as the budget allows.
func (g *searchGraph) edgesAfter(p path) (ways []*edge) {
	g.moveTo(p)
	for _, e := range g.allEdges() {
		if e.to == nil && !g.exhausted() {
			g.judgeAfterPath(e)
		}
		if e.to != nil && !e.worse {
			ways = append(ways, e)
		}
	}
	return ways
}

// stepHash returns the hash of a step, by the last round of SplitMix64. The hash of a set of steps is the XOR of their hashes.
func stepHash(step int) uint64 {
	x := uint64(step+1) * 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
