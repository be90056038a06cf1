package reorder

import "slices"

// This file is the first pass of a search. It never revisits the part of the order that it has fixed, so its work is linear in the number
// of steps.

const (
	// patience is how many steps the first pass tries without getting further, before it concedes a fault.
	patience = 64
	// shortPatience is how many steps the first pass tries without getting further while it compares the faults that it could concede.
	shortPatience = 8
)

// goodOrder returns a complete order with few faults, or nil if it finds none but the base order.
func (g *searchGraph) goodOrder() path {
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
			return g.resumeBaseOrder(settled, g.Steps)
		}
		w := g.walk(settled, conceded, patience)
		if w.arrived {
			return w.furthest
		}
		if g.exhausted() {
			return g.resumeBaseOrder(w.furthest, g.Steps)
		}
		settled = g.concedeFault(w.furthest, conceded)
		if settled == nil { // this path can go on only with faults that the base order lacks
			plainUntil = g.nextFault(max(w.furthest.firstUntaken(), plainUntil))
			settled = g.resumeBaseOrder(w.furthest, plainUntil)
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

// orKnownOrder returns the complete order found, or the known order if that has fewer faults which are not proved. found may be nil.
func (g *searchGraph) orKnownOrder(found path) path {
	if slices.IsSorted(g.Known) || g.countUnproved(found) == 0 {
		return found
	}
	if known := g.knownOrder(); g.countUnproved(known) < g.countUnproved(found) {
		return known
	}
	return found
}

func (g *searchGraph) countUnproved(order path) (n int) {
	for i, has := range g.faultsOf(order) {
		if has && !g.Faults[i].Proved {
			n++
		}
	}
	return n
}

// knownOrder returns a complete order that follows Problem.Known as far as it can without a new fault, and then the base order. It returns
// nil if it finds none. It ignores the budget.
func (g *searchGraph) knownOrder() path {
	g.moveTo(nil)
	for _, step := range g.Known {
		e := g.edgeOf(step)
		if e != nil && e.to == nil {
			g.judgeAfterPath(e)
		}
		if e == nil || e.worse {
			break
		}
		g.forward(e)
	}
	return g.resumeBaseOrder(slices.Clone(g.path), g.Steps)
}

// concedeFault extends a path that is stuck by one faulty step: the step after which a short walk gets furthest. conceded has the faults
// that are accepted already. It returns nil if there is no such step.
func (g *searchGraph) concedeFault(stuck path, conceded faultSet) (best path) {
	furthest := 0
	for _, e := range g.edgesAfter(stuck) {
		longer := append(slices.Clip(stuck), e)
		w := g.walk(longer, conceded.with(true, e.faults...), shortPatience)
		if w.arrived {
			return longer
		}
		if len(w.furthest) > furthest {
			best, furthest = longer, len(w.furthest)
		}
	}
	return best
}

// nextFault returns the first step after the given step that has a fault in the base order, or else the number of steps.
func (g *searchGraph) nextFault(after int) int {
	next := g.Steps
	for _, f := range g.Faults {
		if f.Step > after {
			next = min(next, f.Step)
		}
	}
	return next
}

// firstUntaken returns the first step of the base order that the path has not taken.
func (p path) firstUntaken() int {
	taken := make([]bool, len(p)+1)
	for _, e := range p {
		if e.step < len(taken) {
			taken[e.step] = true
		}
	}
	return slices.Index(taken, false)
}

// maxResumePoints bounds the prefixes of a path from which resumeBaseOrder tries to go on in the base order.
const maxResumePoints = 3

// resumeBaseOrder returns the longest prefix of p that can go on in the base order without a new fault, followed by that order through the
// step until. It returns nil if it finds no such prefix. It ignores the budget.
func (g *searchGraph) resumeBaseOrder(p path, until int) path {
	var inStep []int // the lengths at which the path has taken the same set of steps as the base order
	latest := -1
	for length := 0; length <= len(p); length++ {
		if latest < length {
			inStep = append(inStep, length)
		}
		if length < len(p) {
			latest = max(latest, p[length].step)
		}
	}
	for _, length := range slices.Backward(inStep[max(len(inStep)-maxResumePoints, 0):]) {
		g.moveTo(p[:length])
		if g.followBaseOrder(until) {
			return slices.Clone(g.path)
		}
	}
	return nil
}

// followBaseOrder extends the current path in the base order through the step until. It stops and returns false at a fault that the base
// order lacks.
func (g *searchGraph) followBaseOrder(until int) bool {
	for len(g.path) <= until {
		e := g.firstEdge()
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

// withBaseOrderEnd returns a complete order with its last steps put back into the base order, if they have left it only to put off a fault.
// Further steps would otherwise be judged in a state that no evidence supports. order may be nil.
func (g *searchGraph) withBaseOrderEnd(order path) path {
	for length := g.Steps - 2; order != nil && length >= max(g.Steps-shortPatience, 0); length-- {
		end := order[length:]
		isInStep := slices.Min(end.steps()) == length
		if !isInStep || slices.IsSorted(end.steps()) {
			continue
		}
		if !slices.Contains(g.faultsOf(end), true) {
			break
		}
		g.moveTo(order[:length])
		if g.followBaseOrder(g.Steps) && slices.Equal(g.faultsOf(g.path), g.faultsOf(order)) {
			return slices.Clone(g.path)
		}
		break
	}
	return order
}
