// Package reorder looks for an order of an instance's steps that avoids faults of their order by version and time, and adds no other fault.
// This package calls the order by version and time the base order, and identifies a step by its rank in it. It takes one step at a time,
// and knows nothing about transitions, rules or clocks. State machines store its results, so a change of any result raises the feature
// level.
//
// The search first finds a good order: it follows the base order, backtracks a little at each fault, and concedes the fault if that does
// not help. Then it tries to do without each fault that it has conceded. A fault is proved once all paths without it are dead ends.
package reorder

import "slices"

// A Judge checks steps for the search, one at a time, and can take them back like a stack. It gets each step as its rank in the order by
// version and time.
type Judge interface {
	// Take judges a step after the steps that are taken already. The step number Problem.Steps stands for the end of the history, which has
	// the faults that show only then.
	Take(step int) Outcome
	// Undo takes back the step that was taken last.
	Undo()
	// Unordered reports whether nothing proves the order of two steps.
	Unordered(earlier, later int) bool
	// Harmless reports whether step may as well come before other: taking it first changes nothing for other, or for what follows both.
	Harmless(step, other int) bool
}

// An Outcome is the result of judging one step.
type Outcome struct {
	// State is a hash of everything in the instance's state that can affect further steps.
	State uint64
	// Faults has the faults of the step, as indexes into Problem.Faults. Worse is set if the step also has a fault that is not among these,
	// and so is new in this order.
	Faults []int
	Worse  bool
	// Work is what the step has cost. An ordinary step costs 1.
	Work int
}

// A Fault is a fault that the steps have in the order by version and time.
type Fault struct {
	// Step is the rank of the step at which the fault shows. Proved is set if the fault is known to be unavoidable.
	Step   int
	Proved bool
}

// A Problem is the input of a search: the number of steps, and the faults that they have in the order by version and time.
//
// If ship is dated just before pay, there are two steps and a fault at step 0. If nothing proves their order, the search finds the order
// [1, 0], which avoids the fault.
type Problem struct {
	Steps  int
	Faults []Fault
	// Budget is the work, in units of Outcome.Work, after which the search gives up. It then only completes the order that it has begun.
	Budget int
	// Known is the order that earlier searches have found, or nil. It lacks the steps that are new. Without it, a search with a small
	// budget would lose what one with a large budget has found.
	Known []int
}

// A Verdict is what a search has found out about one fault.
type Verdict struct {
	Kind Kind
	// Reached is the highest rank that the proof of the fault has judged. A further step that is proved to follow all steps up to that rank
	// cannot upset the proof.
	Reached int
}

// A Kind says whether a search has avoided a fault, has proved it, or has given up.
type Kind uint8

// The kinds of verdicts.
const (
	// Avoided: the order of the result lacks the fault.
	Avoided Kind = iota
	// Proved: each possible order has the fault, or else another fault that the order of the result lacks.
	Proved
	// Undecided: the order of the result has the fault, and the search has given up.
	Undecided
)

// A Result is the best order that a search has found.
type Result struct {
	// Order has the steps in the order that was found. It is nil if the order by version and time stays.
	Order []int
	// Verdicts has a verdict for each of Problem.Faults, and Work is what the search has cost.
	Verdicts []Verdict
	Work     int
}

// Run searches for an order that avoids faults of p, and returns it with a verdict on each fault. The result depends on nothing but the
// problem and the answers of the judge.
func Run(p Problem, j Judge) Result {
	g := newGraph(p, j)
	best := g.orKnownOrder(g.goodOrder())
	left := g.faultsOf(best)
	verdicts := make([]Verdict, len(p.Faults))
	// A proof is cheaper once the other faults are few, so the faults that are easy to avoid go first.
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
	best = g.withBaseOrderEnd(best)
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

// A faultSet is a set of the faults of a problem. Element i is true if the set has Problem.Faults[i].
type faultSet []bool

// with returns a copy of the set with the given faults added if in is true, and else removed.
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

// faultsOf returns the faults of the steps of an order. nil stands for the base order, which has all faults.
func (g *searchGraph) faultsOf(order path) faultSet {
	if order == nil {
		return slices.Repeat(faultSet{true}, len(g.Faults))
	}
	set := make(faultSet, len(g.Faults))
	for _, e := range order {
		set.add(e.faults)
	}
	return set
}
