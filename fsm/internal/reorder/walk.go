package reorder

import "slices"

// A depthFirstWalk is one attempt to complete an order with no faults but the allowed ones. It tries the base order first. So it departs
// from that order as late as it can, and backtracks near a fault first.
type depthFirstWalk struct {
	*searchGraph
	allowed faultSet
	// patience is how many steps the walk may judge without getting further, and waited is how many it has judged since it last did.
	patience, waited int

	// furthest is the longest path so far, and shared is the length of the prefix that it has in common with the current path.
	furthest path
	shared   int
	// reached is the highest rank of a step that the walk has looked at.
	reached int
	// arrived is set once furthest is a complete order, and gaveUp if the patience or the budget has run out. If the walk ends with
	// neither, no order begins as the walk did and has only allowed faults.
	arrived, gaveUp bool
}

// walk looks for a complete order that begins with the path from, and adds only allowed faults. It returns the finished walk.
func (g *searchGraph) walk(from path, allowed faultSet, patience int) *depthFirstWalk {
	g.moveTo(from)
	g.walks++
	w := &depthFirstWalk{searchGraph: g, allowed: allowed, patience: patience}
	w.visit()
	return w
}

func (w *depthFirstWalk) ended() bool { return w.arrived || w.gaveUp }

// visit explores the continuations of the current path, until the walk has ended or all of them are dead ends.
func (w *depthFirstWalk) visit() {
	if len(w.path) > len(w.furthest) {
		w.furthest = append(w.furthest[:w.shared], w.path[w.shared:]...)
		w.shared, w.waited = len(w.path), 0
	}
	w.arrived = len(w.path) > w.Steps
	n := w.here()
	if w.arrived || n.lastWalk == w.walks { // it was a dead end
		return
	}
	n.lastWalk = w.walks
	first := w.firstEdge()
	allowed := w.allows(first)
	if allowed && len(first.faults) > 0 {
		w.tryCures()
	}
	w.try(first)
	if w.ended() || allowed && w.harmlessToAll(first.step) {
		return
	}
	for _, e := range w.allEdges()[1:] {
		w.try(e)
	}
}

// tryCures is for when the next step of the base order has a fault. It first tries the later steps that are correct at this point, and may
// not be after the faulty step. Otherwise the walk would notice only much later that it has left them behind.
func (w *depthFirstWalk) tryCures() {
	for _, e := range w.allEdges()[1:] {
		continues := len(w.path) > 0 && w.path[len(w.path)-1].step == e.step-1
		if (continues || w.needsCure(e.step)) && w.allows(e) && len(e.faults) == 0 {
			w.try(e)
		}
	}
}

// needsCure reports whether a step has a fault in the base order that this walk must avoid.
func (w *depthFirstWalk) needsCure(step int) bool {
	for i, f := range w.Faults {
		if f.Step == step && !w.allowed[i] {
			return true
		}
	}
	return false
}

// try takes an edge if it is allowed, and explores what follows. It takes the edge back unless the walk has ended.
func (w *depthFirstWalk) try(e *edge) {
	if !w.allows(e) {
		return
	}
	w.forward(e)
	w.visit()
	if !w.ended() {
		w.back()
		w.shared = min(w.shared, len(w.path))
	}
}

// allows reports whether the walk goes on, and may take the edge e at the end of the current path. It judges the edge if necessary, and
// sets gaveUp if the patience or the budget has run out.
func (w *depthFirstWalk) allows(e *edge) bool {
	if w.ended() {
		return false
	}
	w.gaveUp = w.exhausted() || e.to == nil && w.waited >= w.patience
	if w.gaveUp {
		return false
	}
	if e.to == nil {
		w.judgeAfterPath(e)
		w.waited++
	}
	w.reached = max(w.reached, e.step)
	return !e.worse && !slices.ContainsFunc(e.faults, func(f int) bool { return !w.allowed[f] })
}
