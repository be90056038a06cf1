package reorder_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/spexio/spex/fsm/internal/reorder"
	"github.com/spexio/spex/internal/testkit/seed"
)

const ample = 1_000_000

func isSubset(some, all []fault) bool {
	return !slices.ContainsFunc(some, func(f fault) bool { return !slices.Contains(all, f) })
}

// doesWithout reports whether an order lacks one of some faults, and has no others.
func doesWithout(orders [][]fault, f fault, faults []fault) bool {
	return slices.ContainsFunc(orders, func(has []fault) bool { return !slices.Contains(has, f) && isSubset(has, faults) })
}

// someUnavoidable draws from the faults that all orders have.
func someUnavoidable(rng *rand.Rand, orders [][]fault) (some []fault) {
	for _, f := range orders[0] {
		avoidable := slices.ContainsFunc(orders, func(has []fault) bool { return !slices.Contains(has, f) })
		if !avoidable && rng.IntN(3) == 0 {
			some = append(some, f)
		}
	}
	return some
}

// checkOrder returns what is wrong with the order of a result, or with what the verdicts say about that order.
func (s search) checkOrder() error {
	if (s.Order == nil) != (s.count(reorder.Avoided) == 0) {
		return fmt.Errorf("the order is %v with the verdicts %v", s.Order, s.Verdicts)
	}
	for place, i := range s.Order {
		if len(s.Order) != len(s.steps) || !s.mayFollow(s.Order[:place], i) {
			return fmt.Errorf("the order %v cannot be", s.Order)
		}
	}
	left := s.left()
	if !isSubset(left, s.plain) {
		return fmt.Errorf("the order %v has the faults %v, and the plain one only %v", s.Order, left, s.plain)
	}
	for i, f := range s.plain {
		if slices.Contains(left, f) == (s.Verdicts[i].Kind == reorder.Avoided) {
			return fmt.Errorf("the order %v has the faults %v, but the verdicts about %v are %v", s.Order, left, s.plain, s.Verdicts)
		}
	}
	return nil
}

// checkProofs returns a proof that one of all orders refutes.
func (s search) checkProofs(orders [][]fault) error {
	for i, f := range s.plain {
		if s.Verdicts[i].Kind == reorder.Proved && doesWithout(orders, f, s.left()) {
			return fmt.Errorf("the fault %d of %v is proved, but an order does without it", f, s.left())
		}
	}
	return nil
}

// If all that is left is proved, no order has only a part of these faults. So none is left if any order has none.
func TestAnAmpleBudgetLeavesOnlyProvedFaults(t *testing.T) {
	var avoided, proved int
	for seed := range seed.Range(1500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		y := randomToy(rng)
		orders := y.faultsOfAllOrders()
		s := y.search(t, ample, someUnavoidable(rng, orders)...)
		if err := cmp.Or(s.checkOrder(), s.checkProofs(orders)); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if s.count(reorder.Undecided) > 0 {
			t.Fatalf("seed %d: the verdicts are %v", seed, s.Verdicts)
		}
		avoided, proved = avoided+s.count(reorder.Avoided), proved+s.count(reorder.Proved)
	}
	if min(avoided, proved) < 250 {
		t.Errorf("only %d faults were avoided and %d proved", avoided, proved)
	}
}

func TestASmallBudgetIsKeptAndProvesNothingWrong(t *testing.T) {
	undecided := 0
	for seed := range seed.Range(600) {
		rng := rand.New(rand.NewPCG(seed, 1))
		y := randomToy(rng)
		orders := y.faultsOfAllOrders()
		// The judge may have to catch up before its last step. Then the search finishes its order, for which it tries three places.
		paths := (1 + 3) * (len(y.steps) + 1) * (1 + maxExtra)
		for _, budget := range []int{0, 1, 2 + rng.IntN(8), 10 + rng.IntN(20), 30 + rng.IntN(70)} {
			s := y.search(t, budget)
			if err := cmp.Or(s.checkOrder(), s.checkProofs(orders)); err != nil {
				t.Fatalf("seed %d, budget %d: %v", seed, budget, err)
			}
			if s.Work < s.work || s.Work > budget+paths {
				t.Fatalf("seed %d, budget %d: the work is %d, and that of the judge %d", seed, budget, s.Work, s.work)
			}
			if s.count(reorder.Undecided) > 0 && s.Work < budget {
				t.Fatalf("seed %d: the search gives up after %d of %d", seed, s.Work, budget)
			}
			if again := y.search(t, budget); !reflect.DeepEqual(again.Result, s.Result) {
				t.Fatalf("seed %d, budget %d: the result is %v, and was %v", seed, budget, again.Result, s.Result)
			}
			undecided += s.count(reorder.Undecided)
		}
	}
	if undecided < 500 {
		t.Errorf("only %d faults were undecided", undecided)
	}
}

// with returns a toy with one more step, which is proved to follow those up to a place, and no others.
func (y toy) with(last step, follows int) toy {
	longer := y
	longer.steps = append(slices.Clip(y.steps), last)
	longer.unordered = func(earlier, later int) bool {
		if later == len(y.steps) {
			return earlier > follows
		}
		return y.unordered(earlier, later)
	}
	return longer
}

func TestAStepBeyondTheReachOfAProofDoesNotUpsetIt(t *testing.T) {
	tried := 0
	for seed := range seed.Range(800) {
		rng := rand.New(rand.NewPCG(seed, 2))
		y := randomToy(rng)
		s := y.search(t, ample)
		for i, v := range s.Verdicts {
			if v.Kind != reorder.Proved || v.Reached == len(y.steps) { // no step follows the end
				continue
			}
			tried++
			orders := y.with(randomStep(rng), v.Reached).faultsOfAllOrders()
			if doesWithout(orders, s.plain[i], append(slices.Clip(s.left()), fault(len(y.steps)))) {
				t.Fatalf("seed %d: a step after step %d avoids the fault %d", seed, v.Reached, s.plain[i])
			}
		}
	}
	if tried < 100 {
		t.Errorf("only %d proofs were tried", tried)
	}
}

// wallet has steps that each name the balance before and after them. They are 10 apart, and their times are late by less than jitter.
// Times prove an order if they are more than 100 apart.
func wallet(rng *rand.Rand, steps, jitter int) toy {
	times := make([]int, steps)
	var y toy
	for i := range steps {
		times[i] = 10*i + rng.IntN(jitter)
		y.steps = append(y.steps, step{op: swap, n: i, next: i + 1})
	}
	slices.SortStableFunc(y.steps, func(a, b step) int { return times[a.n] - times[b.n] })
	slices.Sort(times)
	y.unordered = func(earlier, later int) bool { return times[later]-times[earlier] <= 100 }
	return y
}

func TestAChainWithJitteredTimesCostsLittleForEachStep(t *testing.T) {
	const steps = 200
	for seed := range seed.Range(20) {
		s := wallet(rand.New(rand.NewPCG(seed, 3)), steps, 30).search(t, ample)
		if len(s.plain) < steps/4 || len(s.left()) > 0 {
			t.Fatalf("seed %d: %d of %d faults are left", seed, len(s.left()), len(s.plain))
		}
		if s.takes > 2*steps {
			t.Errorf("seed %d: %d steps were judged", seed, s.takes)
		}
	}
}

func TestAWrongBalanceInAChainIsProvedByItsNeighbours(t *testing.T) {
	const steps, wrong = 200, 100
	for seed := range seed.Range(20) {
		y := wallet(rand.New(rand.NewPCG(seed, 4)), steps, 30)
		y.steps[wrong].n = -1
		s := y.search(t, 20*steps)
		if !slices.Equal(s.left(), []fault{wrong}) {
			t.Fatalf("seed %d: the faults %v are left", seed, s.left())
		}
		v := s.Verdicts[slices.Index(s.plain, wrong)]
		if v.Kind != reorder.Proved || v.Reached < wrong || v.Reached > wrong+20 {
			t.Errorf("seed %d: the verdict is %+v", seed, v)
		}
	}
}

// overspent has deposits, and then a withdrawal of more than all of them.
func overspent(deposits int, unordered func(earlier, later int) bool) toy {
	steps := slices.Repeat([]step{{op: add, n: 1}}, deposits)
	return toy{steps: append(steps, step{op: add, n: -deposits - 1}), unordered: unordered}
}

// Each deposit may pass three others. The orders are countless, but the sets of steps that they begin with are few.
func TestADeadEndIsTriedOnce(t *testing.T) {
	const deposits = 100
	s := overspent(deposits, func(earlier, later int) bool { return later-earlier <= 3 }).search(t, 100*deposits)
	if s.Verdicts[0].Kind != reorder.Proved {
		t.Errorf("the verdict is %+v after the work %d", s.Verdicts[0], s.Work)
	}
}

func TestHarmlessStepsAreTriedInOneOrder(t *testing.T) {
	const reads = 40
	y := toy{steps: append(slices.Repeat([]step{{op: read}}, reads), step{op: read, n: 1}), unordered: anyOrder}
	for tells, want := range map[bool]reorder.Kind{true: reorder.Proved, false: reorder.Undecided} {
		y.tellsHarmless = tells
		if got := y.search(t, 3*reads).Verdicts[0].Kind; got != want {
			t.Errorf("the judge tells what is harmless: %t; the verdict is %d, want %d", tells, got, want)
		}
	}
}

func TestAFaultThatIsKnownToBeUnavoidableCostsNothing(t *testing.T) {
	s := overspent(30, anyOrder).search(t, ample, 30)
	if s.Verdicts[0].Kind != reorder.Proved || s.Work > 0 {
		t.Errorf("the verdict is %+v after the work %d", s.Verdicts[0], s.Work)
	}
}
