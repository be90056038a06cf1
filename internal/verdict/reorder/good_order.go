package reorder

import "slices"

// This file is the first pass of a search. It never returns to what it has settled, so its work grows in line with the steps.

const (
	// patience is how many steps the first pass tries without getting further, before it concedes a fault.
	patience = 64
	// glance is the patience with which it compares the faults that it could concede.
	glance = 8
)

// goodOrder returns an order with few faults, or nil if it finds none but the plain one.
func (g *graph) goodOrder() path {
	conceded := make(faultSet, len(g.Faults))
	for i, f := range g.Faults {
		conceded[i] = f.Proved
	}
	if !slices.Contains(conceded, false) {
		return nil
	}
	var settled path
	for plainUntil := 0; len(settled) <= g.Steps; {
		if !slices.Contains(conceded, false) {
			return g.plainAfter(settled, g.Steps)
		}
		w := g.walk(settled, conceded, patience)
		if w.arrived {
			return w.furthest
		}
		if g.exhausted() {
			return g.plainAfter(w.furthest, g.Steps)
		}
		settled = g.pastTheFault(w.furthest, conceded)
		if settled == nil { // this way has only faults that the plain order lacks
			plainUntil = g.nextFault(max(w.furthest.firstLacking(), plainUntil))
			settled = g.plainAfter(w.furthest, plainUntil)
		}
		if settled == nil {
			return nil
		}
		for _, e := range settled {
			conceded.add(e.faults)
		}
	}
	return settled
}

// pastTheFault extends a path that is stuck by the faulty step after which it gets furthest. It returns nil if there is none.
func (g *graph) pastTheFault(stuck path, conceded faultSet) (best path) {
	furthest := 0
	for _, e := range g.waysAfter(stuck) {
		longer := append(slices.Clip(stuck), e)
		w := g.walk(longer, conceded.with(true, e.faults...), glance)
		if w.arrived {
			return longer
		}
		if len(w.furthest) > furthest {
			best, furthest = longer, len(w.furthest)
		}
	}
	return best
}

// nextFault returns the first step after another one that has a fault in the plain order, or else the end.
func (g *graph) nextFault(after int) int {
	next := g.Steps
	for _, f := range g.Faults {
		if f.Step > after {
			next = min(next, f.Step)
		}
	}
	return next
}

// firstLacking returns the first step that a path has not taken.
func (p path) firstLacking() int {
	taken := make([]bool, len(p)+1)
	for _, e := range p {
		if e.step < len(taken) {
			taken[e.step] = true
		}
	}
	return slices.Index(taken, false)
}

// maxReturns bounds the places from which plainAfter tries the plain order.
const maxReturns = 3

// plainAfter returns as much of a path as can go on in the plain order, followed by that order up to a step. It returns nil if it finds no
// such place. It takes no heed of the budget.
func (g *graph) plainAfter(p path, until int) path {
	var inStep []int // the lengths at which the path has taken just the steps that the plain order has
	latest := -1
	for length := 0; length <= len(p); length++ {
		if latest < length {
			inStep = append(inStep, length)
		}
		if length < len(p) {
			latest = max(latest, p[length].step)
		}
	}
	for _, length := range slices.Backward(inStep[max(len(inStep)-maxReturns, 0):]) {
		g.moveTo(p[:length])
		if g.followPlain(until) {
			return slices.Clone(g.path)
		}
	}
	return nil
}

// followPlain extends the path in the plain order up to a step, and reports whether that has only faults of the plain order.
func (g *graph) followPlain(until int) bool {
	for len(g.path) <= until {
		e := g.plainWay()
		if e.to == nil {
			g.judgeAfterPath(e)
		}
		if e.worse {
			return false
		}
		g.forward(e)
	}
	return true
}

// withPlainEnd returns a whole order whose last steps keep the plain order, if they have left it only to put off a fault. Further steps
// would otherwise be judged in a state that nothing speaks for. order may be nil.
func (g *graph) withPlainEnd(order path) path {
	for length := g.Steps - 2; order != nil && length >= max(g.Steps-glance, 0); length-- {
		end := order[length:]
		isInStep := slices.Min(end.steps()) == length
		if !isInStep || slices.IsSorted(end.steps()) {
			continue
		}
		if !slices.Contains(g.faultsOf(end), true) {
			break
		}
		g.moveTo(order[:length])
		if g.followPlain(g.Steps) && slices.Equal(g.faultsOf(g.path), g.faultsOf(order)) {
			return slices.Clone(g.path)
		}
		break
	}
	return order
}
