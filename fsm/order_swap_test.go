package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

func TestCloseStepsProveNoOrder(t *testing.T) {
	playRentals(t, feature.CloseSteps, []rentalCase{
		{"a handover", "rental", "begin; close t=10.1s by=b; pay t=10.2s by=a", "(order)", "close pay"},
		{"further apart", "rental", "begin; close t=10.1s by=b; pay t=10.201s by=a", "close pay", ""},
		{"whole seconds", "rental", "begin; close t=10s by=b; pay t=10.9s by=a", "(order)", ""},
		{"the next second", "rental", "begin; close t=10s by=b; pay t=11s by=a", "close pay", ""},
		{"one process", "rental", "begin; close t=10.1s by=a; pay t=10.102s by=a", "close pay", ""},
		{"one host", "rental", "begin; close t=10.1s by=a pid=1; pay t=10.102s by=a pid=2", "(order)", ""},
		{"a cause", "rental", "begin; close id=1 t=10.1s by=b; pay id=2 after=1 t=10.102s by=a", "close pay", ""},
		{"versions", "rental", "begin; close version=row/1 t=10.1s by=b; pay version=row/2 t=10.102s by=a", "close pay", ""},
		{"wrong in both orders", "rental", "begin; pay t=10.1s by=b; pay t=10.102s by=a", "pay", ""},
		{"correct as it is", "rental", "begin; pay t=10.1s by=a; close t=10.102s by=b", "", ""},
		{"a rule", "rental", "begin; credit n=1 t=10.1s by=b; charge n=1 t=10.102s by=a", "(order)", "covered"},
		{"beside a true fault", "rental", "begin; credit n=1 t=5s; close t=10.1s by=b; pay t=10.102s by=a", "covered (order)", ""},
	})
}

func TestAStepDatedBeforeTheBeginning(t *testing.T) {
	playRentals(t, feature.Misdated, []rentalCase{
		{"clears nothing", "rental", "begin; close t=20s; pay t=-5h", "close pay (time)", "(time)"},
		{"excuses nothing", "sealed", "begin; close t=20s; pay t=-5h missing=refused", "close (lacks)", ""},
		{"makes no deadline pass", "rental", "begin; pay t=10s; lend t=-5h; return t=30s", "(time)", ""},
	})
}

// someMergeIsCorrect reports whether the steps of some processes can follow the first ones in a correct order.
func someMergeIsCorrect(first []string, processes [3][]string) bool {
	if !rentalIsCorrect(first) {
		return false
	}
	done := true
	for i, steps := range processes {
		if len(steps) == 0 {
			continue
		}
		done = false
		rest := processes
		rest[i] = steps[1:]
		if someMergeIsCorrect(append(slices.Clip(first), steps[0]), rest) {
			return true
		}
	}
	return done
}

// TestSwapsAgainstAllOrders gives the steps of three processes the same second, in any order of arrival.
func TestSwapsAgainstAllOrders(t *testing.T) {
	dice := rand.New(rand.NewPCG(seed.First(), 2))
	for range long.Pick(600, 6000) {
		actions := correctRental(dice, dice.IntN(5))
		if dice.IntN(3) == 0 {
			actions[dice.IntN(len(actions))] = rentalActions[dice.IntN(len(rentalActions))]
		}
		dice.Shuffle(len(actions), func(i, k int) { actions[i], actions[k] = actions[k], actions[i] })
		r := newRental(t, "rental", FeatureLevel)
		r.play("begin")
		var processes [3][]string
		for _, action := range actions {
			by := dice.IntN(3)
			processes[by] = append(processes[by], action)
			r.play(fmt.Sprintf("%s n=1 t=10s by=%d", action, by))
		}
		got := r.outcome()
		right := len(r.accusations()) > 0
		if rentalIsCorrect(actions) {
			right = got == ""
		} else if someMergeIsCorrect(nil, processes) {
			right = got == "(order)"
		}
		if !right {
			t.Errorf("%q after %s", got, r)
		}
	}
}

// TestNoHandoverIsAccused lets each process take its time up to 80 ms after its step, and the steps arrive in any order.
func TestNoHandoverIsAccused(t *testing.T) {
	dice := rand.New(rand.NewPCG(seed.First(), 3))
	for range long.Pick(600, 6000) {
		var lines []string
		happened := 10_001
		for process, action := range correctRental(dice, dice.IntN(6)) {
			happened += []int{10, 50, 400}[dice.IntN(3)]
			lines = append(lines, fmt.Sprintf("%s n=1 t=%dms by=%d", action, happened+10*dice.IntN(9), process))
		}
		r := newRental(t, "rental", FeatureLevel)
		r.play("begin")
		for _, i := range dice.Perm(len(lines)) {
			r.play(lines[i])
		}
		r.play("wait")
		if got := r.outcome(); got != "" && got != "(order)" {
			t.Errorf("%q after %s", got, r)
		}
	}
}

// numberedSteps fills a format with the numbers from 1 to n.
func numberedSteps(format string, n int) (steps []string) {
	for i := range n {
		steps = append(steps, fmt.Sprintf(format, i+1))
	}
	return steps
}

func TestBurstsOfTransitionsAndDeadlines(t *testing.T) {
	// The times put all steps the wrong way round.
	backwards := func(steps ...[]string) string {
		script := "begin"
		for i, line := range slices.Backward(slices.Concat(steps...)) {
			script += fmt.Sprintf("; %s t=%dms by=%d", line, 10_099-i, i)
		}
		return script + "; wait"
	}
	loans := slices.Repeat([]string{"lend", "charge n=1", "return"}, 6)
	playRentals(t, FeatureLevel, []rentalCase{
		{"transitions", "rental", backwards([]string{"pay"}, loans, []string{"close"}), "(order)", ""},
		{"a sum that no order covers", "rental", "begin; credit n=1 t=10s by=0; pay t=10s by=1; charge n=1 t=10s by=0; credit n=1 t=10s by=2; charge n=1 t=10s by=2", "covered covered", ""},
		{"deadlines", "questions", backwards(numberedSteps("ask n=%d", 8), numberedSteps("set n=%d", 8)), "(order)", ""},
		{"one is missed", "questions", backwards(numberedSteps("ask n=%d", 8), numberedSteps("set n=%d", 7)), "soon (order)", ""},
	})
}
