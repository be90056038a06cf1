package reorder

import "slices"

// A walk goes through the graph depth first, and has no faults but the allowed ones. So it departs from the plain order as late as it
// can, and turns back near a fault first.
type walk struct {
	*graph
	allowed faultSet
	// patience is how many steps the walk may judge without getting further, and waited how many it has.
	patience, waited int

	// furthest is the longest path so far. Its first shared edges are those of the present path.
	furthest path
	shared   int
	// reached is the latest step that the walk has looked at.
	reached int
	// If neither is set, no order begins as the walk did and has only allowed faults.
	arrived, gaveUp bool
}

// walk looks for a whole order that begins with a path.
func (g *graph) walk(from path, allowed faultSet, patience int) *walk {
	g.moveTo(from)
	g.walks++
	w := &walk{graph: g, allowed: allowed, patience: patience}
	w.visit()
	return w
}

func (w *walk) ended() bool { return w.arrived || w.gaveUp }

// visit goes on from the end of the path.
func (w *walk) visit() {
	if len(w.path) > len(w.furthest) {
		w.furthest = append(w.furthest[:w.shared], w.path[w.shared:]...)
		w.shared, w.waited = len(w.path), 0
	}
	w.arrived = len(w.path) > w.Steps
	n := w.here()
	if w.arrived || n.walk == w.walks { // it was a dead end
		return
	}
	n.walk = w.walks
	first := w.plainWay()
	allowed := w.allows(first)
	if allowed && len(first.faults) > 0 {
		w.tryCures()
	}
	w.try(first)
	if w.ended() || allowed && w.harmsNobody(first.step) {
		return
	}
	for _, e := range w.allWays()[1:] {
		w.try(e)
	}
}

// tryCures tries the steps that are correct here, and may not be after a faulty step. Otherwise the walk would notice only much later
// that it has left them behind.
func (w *walk) tryCures() {
	for _, e := range w.allWays()[1:] {
		continues := len(w.path) > 0 && w.path[len(w.path)-1].step == e.step-1
		if (continues || w.needsCure(e.step)) && w.allows(e) && len(e.faults) == 0 {
			w.try(e)
		}
	}
}

// needsCure reports whether a step has a fault in the plain order that is not allowed.
func (w *walk) needsCure(step int) bool {
	for i, f := range w.Faults {
		if f.Step == step && !w.allowed[i] {
			return true
		}
	}
	return false
}

func (w *walk) try(e *edge) {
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

// allows reports whether the walk goes on, and may take an edge at the end of the path.
func (w *walk) allows(e *edge) bool {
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
