package reorder_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/fsm/internal/reorder"
)

// A toy is a plain order of steps that work on two numbers.
type toy struct {
	steps []step
	// unordered reports whether nothing proves the order of two steps.
	unordered func(earlier, later int) bool
	// endsBadly has the values that are a fault at the end.
	endsBadly []int
	// tellsHarmless is set if the judge knows which steps are harmless.
	tellsHarmless bool
}

type operation uint8

const (
	// read is a fault unless the value is n.
	read operation = iota
	// swap is read, and then sets the value to next.
	swap
	// set sets the value to next.
	set
	// add adds n to the total. It is a fault if the total is then negative.
	add
	operations
)

type step struct {
	op      operation
	n, next int
	// extra is what the step costs more than an ordinary one.
	extra int
}

const maxExtra = 2

type numbers struct{ value, total int }

// after returns what a step leaves, and whether it is a fault.
func (s step) after(was numbers) (numbers, bool) {
	switch s.op {
	case read:
		return was, was.value != s.n
	case swap:
		return numbers{s.next, was.total}, was.value != s.n
	case set:
		return numbers{s.next, was.total}, false
	}
	return numbers{was.value, was.total + s.n}, was.total+s.n < 0
}

func anyOrder(_, _ int) bool { return true }

func randomStep(rng *rand.Rand) step {
	s := step{op: operation(rng.IntN(int(operations))), n: rng.IntN(3), next: rng.IntN(3), extra: rng.IntN(maxExtra + 1)}
	if s.op == add {
		s.n = rng.IntN(7) - 3
	}
	return s
}

// randomToy has up to 7 steps. What is proved about their order need not be transitive.
func randomToy(rng *rand.Rand) toy {
	y := toy{endsBadly: rng.Perm(3)[:rng.IntN(3)], tellsHarmless: rng.IntN(2) == 0}
	proved, density := map[[2]int]bool{}, rng.Float64()*0.7
	for later := range rng.IntN(8) {
		y.steps = append(y.steps, randomStep(rng))
		for earlier := range later {
			proved[[2]int{earlier, later}] = rng.Float64() < density
		}
	}
	y.unordered = func(earlier, later int) bool { return !proved[[2]int{earlier, later}] }
	return y
}

// A fault is the number of a step, or atEnd of a value.
type fault int

func atEnd(value int) fault { return fault(-1 - value) }

func (y toy) plainOrder() []int {
	order := make([]int, len(y.steps))
	for i := range order {
		order[i] = i
	}
	return order
}

func (y toy) faultsOf(order []int) (faults []fault) {
	var now numbers
	for _, i := range order {
		var faulty bool
		now, faulty = y.steps[i].after(now)
		if faulty {
			faults = append(faults, fault(i))
		}
	}
	if slices.Contains(y.endsBadly, now.value) {
		faults = append(faults, atEnd(now.value))
	}
	return faults
}

// mayFollow reports whether a step may be the next after some others.
func (y toy) mayFollow(taken []int, next int) bool {
	for earlier := range next {
		if !slices.Contains(taken, earlier) && !y.unordered(earlier, next) {
			return false
		}
	}
	return !slices.Contains(taken, next)
}

// faultsOfAllOrders has an element for each order that fits what is proved.
func (y toy) faultsOfAllOrders() (all [][]fault) {
	var extend func(order []int)
	extend = func(order []int) {
		if len(order) == len(y.steps) {
			all = append(all, y.faultsOf(order))
		}
		for next := range y.steps {
			if y.mayFollow(order, next) {
				extend(append(order, next))
			}
		}
	}
	extend(make([]int, 0, len(y.steps)))
	return all
}

// A judge is the reorder.Judge of a toy. It fails the test if it is asked about an order that cannot be.
type judge struct {
	toy
	t     *testing.T
	plain []fault
	taken []int
	// states has the numbers at the beginning, and after each step that is taken.
	states []numbers
	// takes counts the calls of Take, and work adds up their costs.
	takes, work int
}

func (j *judge) Take(i int) reorder.Outcome {
	isEnd := i == len(j.steps)
	if isEnd && len(j.taken) != i || !isEnd && !j.mayFollow(j.taken, i) {
		j.t.Fatalf("step %d is taken after %v", i, j.taken)
	}
	now, found, cost := j.states[len(j.taken)], fault(i), 1
	var faulty bool
	if isEnd {
		found, faulty = atEnd(now.value), slices.Contains(j.endsBadly, now.value)
	} else {
		now, faulty = j.steps[i].after(now)
		cost += j.steps[i].extra
	}
	j.taken, j.states = append(j.taken, i), append(j.states, now)
	j.takes, j.work = j.takes+1, j.work+cost
	outcome := reorder.Outcome{State: uint64(now.value)<<32 + uint64(now.total), Work: cost}
	switch index := slices.Index(j.plain, found); {
	case faulty && index < 0:
		outcome.Worse = true
	case faulty:
		outcome.Faults = []int{index}
	}
	return outcome
}

func (j *judge) Undo() {
	if len(j.taken) == 0 {
		j.t.Fatal("no step is left to take back")
	}
	j.taken, j.states = j.taken[:len(j.taken)-1], j.states[:len(j.taken)]
}

func (j *judge) Unordered(earlier, later int) bool {
	if earlier >= later {
		j.t.Fatalf("step %d is not earlier than step %d", earlier, later)
	}
	return j.unordered(earlier, later)
}

func (j *judge) Harmless(i, other int) bool {
	otherNumber := (j.steps[i].op == add) != (j.steps[other].op == add)
	return j.tellsHarmless && (j.steps[i].op == read || otherNumber)
}

// A search is a result together with its judge.
type search struct {
	reorder.Result
	*judge
}

// search runs one that is told of some faults that they are unavoidable.
func (y toy) search(t *testing.T, budget int, unavoidable ...fault) search {
	j := &judge{toy: y, t: t, plain: y.faultsOf(y.plainOrder()), states: []numbers{{}}}
	p := reorder.Problem{Steps: len(y.steps), Budget: budget}
	for _, f := range j.plain {
		shows := int(f)
		if f < 0 {
			shows = len(y.steps)
		}
		p.Faults = append(p.Faults, reorder.Fault{Step: shows, Proved: slices.Contains(unavoidable, f)})
	}
	return search{reorder.Run(p, j), j}
}

// left returns the faults of the order that a search has found.
func (s search) left() []fault {
	if s.Order == nil {
		return s.plain
	}
	return s.faultsOf(s.Order)
}

func (s search) count(kind reorder.Kind) (n int) {
	for _, v := range s.Verdicts {
		if v.Kind == kind {
			n++
		}
	}
	return n
}
