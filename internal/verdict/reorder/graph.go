package reorder

import "slices"

// A graph has all that the judge has said, so that no step is judged twice in one state. Orders that have taken the same steps and
// reached the same state share a node.
type graph struct {
	Problem
	judge Judge
	root  *node
	nodes map[position]*node
	// unordered has the answers of the judge for each step and the later ones.
	unordered [][]answer

	// path is where the search is, and taken has its steps. judged has the steps that the judge has taken, of which the first agreed
	// are those of the path.
	path   path
	taken  []bool
	judged []int
	agreed int

	work, visits, walks int
}

// position has a hash of the steps that are taken, and their state.
type position struct{ steps, state uint64 }

type node struct {
	steps uint64
	// ways begins with the first step that is not taken. It has the others that may come next only if it is complete.
	ways     []*edge
	complete bool
	// walk is the number of the last walk that has been here.
	walk int
}

// An edge is a step at a node. Until the step is judged, to is nil.
type edge struct {
	step   int
	to     *node
	faults []int
	worse  bool
}

type path []*edge

func (p path) steps() []int {
	steps := make([]int, len(p))
	for i, e := range p {
		steps[i] = e.step
	}
	return steps
}

type answer uint8

const (
	unasked answer = iota
	no
	yes
)

// visitsPerStep is how many visits of known nodes cost as much as a step that is judged.
const visitsPerStep = 16

func newGraph(p Problem, j Judge) *graph {
	return &graph{
		Problem: p, judge: j, root: &node{}, nodes: map[position]*node{}, unordered: make([][]answer, p.Steps), taken: make([]bool, p.Steps+1),
	}
}

func (g *graph) exhausted() bool { return g.work >= g.Budget }

// here returns the node at the end of the path.
func (g *graph) here() *node {
	if len(g.path) == 0 {
		return g.root
	}
	return g.path[len(g.path)-1].to
}

func (g *graph) forward(e *edge) {
	g.path, g.taken[e.step] = append(g.path, e), true
	g.visits++
	if g.visits%visitsPerStep == 0 {
		g.work++
	}
}

func (g *graph) back() {
	last := len(g.path) - 1
	g.taken[g.path[last].step] = false
	g.path, g.agreed = g.path[:last], min(g.agreed, last)
}

func (g *graph) moveTo(p path) {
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

// plainWay returns the edge of the first step that the path lacks.
func (g *graph) plainWay() *edge {
	n := g.here()
	if n.ways == nil {
		n.ways = []*edge{{step: slices.Index(g.taken, false)}}
	}
	return n.ways[0]
}

// allWays returns the edges of the steps that may come after the path, in the plain order.
func (g *graph) allWays() []*edge {
	n, first := g.here(), g.plainWay().step
	if n.complete {
		return n.ways
	}
	n.complete = true
	for step := first + 1; step < g.Steps; step++ {
		if !g.taken[step] && g.mayPassAll(step, first) {
			n.ways = append(n.ways, &edge{step: step})
		}
	}
	return n.ways
}

// mayPassAll reports whether a step may come before all earlier ones that the path lacks, from the first of those on.
func (g *graph) mayPassAll(step, first int) bool {
	for earlier := first; earlier < step; earlier++ {
		if !g.taken[earlier] && !g.mayPass(step, earlier) {
			return false
		}
	}
	return true
}

func (g *graph) mayPass(step, earlier int) bool {
	if g.unordered[earlier] == nil {
		g.unordered[earlier] = make([]answer, g.Steps-earlier)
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

// harmsNobody reports whether the first step that the path lacks is harmless to all that could pass it.
func (g *graph) harmsNobody(first int) bool {
	for step := first + 1; step < g.Steps; step++ {
		if !g.taken[step] && g.mayPass(step, first) && !g.judge.Harmless(first, step) {
			return false
		}
	}
	return true
}

// judgeAfterPath fills in an edge at the end of the path.
func (g *graph) judgeAfterPath(e *edge) {
	g.catchUp()
	o := g.take(e.step)
	at := position{g.here().steps ^ scatter(e.step), o.State}
	if g.nodes[at] == nil {
		g.nodes[at] = &node{steps: at.steps}
	}
	e.to, e.faults, e.worse = g.nodes[at], o.Faults, o.Worse
}

// catchUp brings the judge to the end of the path.
func (g *graph) catchUp() {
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

func (g *graph) take(step int) Outcome {
	o := g.judge.Take(step)
	g.judged = append(g.judged, step)
	g.work += max(o.Work, 1)
	return o
}

// waysAfter returns the edges after a path that have only faults of the plain order.
func (g *graph) waysAfter(p path) (ways []*edge) {
	g.moveTo(p)
	for _, e := range g.allWays() {
		if e.to == nil && !g.exhausted() {
			g.judgeAfterPath(e)
		}
		if e.to != nil && !e.worse {
			ways = append(ways, e)
		}
	}
	return ways
}

// scatter is the hash of a step, by the last round of SplitMix64.
func scatter(step int) uint64 {
	x := uint64(step+1) * 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
