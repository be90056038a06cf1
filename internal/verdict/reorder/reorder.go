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
	// Budget is the work after which the search gives up. It then only finishes its order.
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

// Run searches. Its result depends on nothing but the problem and the answers of the judge.
func Run(p Problem, j Judge) Result {
	g := newGraph(p, j)
	best := g.goodOrder()
	left := g.faultsOf(best)
	verdicts := make([]Verdict, len(p.Faults))
	// A proof is cheaper once the other faults are few, so those go first that are easy to avoid.
	for _, patience := range []int{patience, p.Budget} {
		for i, f := range p.Faults {
			if f.Proved {
				verdicts[i].Kind = Proved
			}
			if !left[i] || verdicts[i].Kind == Proved {
				continue
			}
			switch w := g.walk(nil, left.with(false, i), patience); {
			case w.arrived:
				best, left = w.furthest, g.faultsOf(w.furthest)
			case w.gaveUp:
				verdicts[i].Kind = Undecided
			default:
				verdicts[i] = Verdict{Kind: Proved, Reached: w.reached}
			}
		}
	}
	best = g.withPlainEnd(best)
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

func (s faultSet) add(faults []int) {
	for _, f := range faults {
		s[f] = true
	}
}

// faultsOf returns the faults of a whole order. nil stands for the plain order.
func (g *graph) faultsOf(order path) faultSet {
	if order == nil {
		return slices.Repeat(faultSet{true}, len(g.Faults))
	}
	set := make(faultSet, len(g.Faults))
	for _, e := range order {
		set.add(e.faults)
	}
	return set
}
