// Package reorder looks for an order of steps that avoids faults of their plain order, and adds no other fault. It takes one step at a
// time, and knows nothing about transitions, rules or clocks. State machines store its results, so a change of any result raises the
// feature level.
//
// The search first finds a good order: it follows the plain order, turns back a little at each fault, and concedes the fault if that
// does not help. Then it tries to do without each fault that it has conceded. A fault is proved once all ways have ended.
package reorder

import "slices"

// A Judge says what steps do. It gets them as their places in the plain order.
type Judge interface {
	// Take judges a step after those that are taken. The step Problem.Steps is the end, which has the faults that show only then.
	Take(step int) Outcome
	// Undo takes back the last step.
	Undo()
	// Unordered reports whether nothing proves the order of two steps.
	Unordered(earlier, later int) bool
	// Harmless reports whether a step may as well come before another one: that changes nothing for the other step, or after both.
	Harmless(step, other int) bool
}

// An Outcome is what a step has done.
type Outcome struct {
	// State is a hash of all that the steps so far mean for further steps.
	State uint64
	// Faults has indexes of Problem.Faults. Worse is set if the step also has a fault that the plain order lacks.
	Faults []int
	Worse  bool
	// Work is what the step has cost. An ordinary step costs 1.
	Work int
}

// A Fault is one of the plain order.
type Fault struct {
	// Step is where the fault shows. Proved is set if the fault is known to be unavoidable.
	Step   int
	Proved bool
}

// A Problem is a plain order with its faults.
type Problem struct {
	Steps  int
	Faults []Fault
	// Budget is the work after which the search gives up.
	Budget int
}

// A Verdict is what has become of a fault.
type Verdict struct {
	Kind Kind
	// Reached is the latest step that the proof has judged. A step that is proved to follow all steps up to that one cannot
	// upset the proof.
	Reached int
}

// A Kind is that of a verdict.
type Kind uint8

// The kinds.
const (
	// Avoided: the order of the result lacks the fault.
	Avoided Kind = iota
	// Proved: each order has the fault, or else one that the result lacks.
	Proved
	// Undecided: the order of the result has the fault, and the search has given up.
	Undecided
)

// A Result is the best order that a search has found.
type Result struct {
	// Order is nil for the plain order.
	Order []int
	// Verdicts has one for each fault.
	Verdicts []Verdict
	Work     int
}

const (
	// patience is how many steps the first pass tries without getting further, before it concedes a fault.
	patience = 64
	// glance is the patience with which it compares the faults that it could concede.
	glance = 8
)

// Run searches. Its result depends on nothing but the problem and the answers of the judge.
func Run(p Problem, j Judge) Result {
	g := newGraph(p, j)
	best := g.goodOrder()
	verdicts := make([]Verdict, len(p.Faults))
	left := g.faultsOf(best)
	for i, f := range p.Faults {
		verdicts[i].Kind = Proved
		if !left[i] || f.Proved {
			continue
		}
		switch w := g.walk(nil, left.with(false, i), p.Budget); {
		case w.arrived:
			best, left = w.furthest, g.faultsOf(w.furthest)
		case w.gaveUp:
			verdicts[i].Kind = Undecided
		default:
			verdicts[i].Reached = w.reached
		}
	}
	res := Result{Verdicts: verdicts, Work: g.work}
	for i, has := range left {
		if !has {
			verdicts[i] = Verdict{Kind: Avoided}
		}
	}
	if slices.Contains(left, false) {
		res.Order = best.steps()[:p.Steps]
	}
	return res
}

// faultSet has an element for each fault of the plain order.
type faultSet []bool

// with returns a copy in which some faults are in the set, or not.
func (s faultSet) with(in bool, faults ...int) faultSet {
	s = slices.Clone(s)
	for _, f := range faults {
		s[f] = in
	}
	return s
}

// faultsOf returns the faults of a whole order. nil stands for the plain order.
func (g *graph) faultsOf(order path) faultSet {
	if order == nil {
		return slices.Repeat(faultSet{true}, len(g.Faults))
	}
	set := make(faultSet, len(g.Faults))
	for _, e := range order {
		for _, f := range e.faults {
			set[f] = true
		}
	}
	return set
}

// goodOrder returns an order with few faults, or nil if it finds none but the plain one.
func (g *graph) goodOrder() path {
	conceded := make(faultSet, len(g.Faults))
	for i, f := range g.Faults {
		conceded[i] = f.Proved
	}
	var settled path
	for slices.Contains(conceded, false) && !g.exhausted() {
		w := g.walk(settled, conceded, patience)
		if w.arrived {
			return w.furthest
		}
		settled = g.pastTheFault(w.furthest, conceded)
		if settled == nil { // this way has only faults that the plain order lacks
			conceded[slices.Index(conceded, false)] = true
		} else {
			conceded = conceded.with(true, settled[len(settled)-1].faults...)
		}
	}
	return nil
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
