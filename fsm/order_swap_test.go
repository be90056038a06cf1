package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/feature"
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
