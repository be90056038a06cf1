package fsm

import (
	"fmt"
	rand "math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

func TestAGuessedOrderProvesNothingInALearnedModel(t *testing.T) {
	const excused, marked, paid = "(lacks) (excused)", "(lacks)", "begin; pay t=5s; "
	bill := "bill t=10.102s data=due:" + base.Add(time.Hour).Format(time.RFC3339)
	// A learning model finds only the first of two forbidden steps.
	for file, both := range map[string]string{"sealed": "close pay", "rental_learned": "close"} {
		t.Run(file, func(t *testing.T) {
			playRentals(t, feature.LearnedOrder, []rentalCase{
				{"the second of two threads", file, paid + "close t=10.1s by=a; lend t=10.102s by=b; return t=10.104s by=b", marked, ""},
				{"two threads with one end", file, paid + "close t=10.1s by=a; lend t=10.102s by=b", marked, "lend"},
				{"the first of two threads", file, paid + "return>paid t=10.1s by=a; judge; lend t=10.102s by=b", excused, "return"},
				{"a late step between the two", file, paid + "close t=10.1s by=a; charge n=1 t=10.04s by=c; lend t=10.15s by=b", marked, ""},
				{"a step that is a little late", file, paid + "close t=10.5s by=a; lend t=10.1s by=b", marked, ""},
				{"steps without times", file, "begin; close>closed by=a; pay>paid by=b", excused, both},
				{"a record of a log", file, "begin; close t=10.5s at=log/1 log=plain; pay>paid t=10s at=log/2 log=plain", excused, both},
				{"two outboxes", file, "begin; close t=10s db=1; pay>paid t=10.5s db=2", excused, both},
				{"a service and its log", file, "begin; pay t=10s service=shop; pay>paid t=10.2s at=log/1 log=plain service=shop", "", "pay"},
				{"a rule", file, "begin; credit n=5 t=10.1s by=a; charge n=5 t=10.102s by=b", excused, ""},

				{"one thread", file, "begin; close>closed t=10.1s; pay>paid t=10.102s", both, ""},
				{"row versions", file, "begin; close>closed t=10.1s v=1 by=a; pay>paid t=10.102s v=2 by=b", both, ""},
				{"an ordered source", file, "begin; close>closed t=10.1s at=db/1 db=1; pay>paid t=10.102s at=db/2 db=1", both, ""},
				{"wrong in either order", file, paid + "lend t=10.1s by=a; close>closed t=10.102s by=b", "close", ""},
				{"one action twice", file, "begin; pay t=10.1s by=a; pay>paid t=10.102s by=b", "pay", ""},
				{"a rule in either order", file, "begin; insure t=10.1s by=a; insure t=10.102s by=b", "once", ""},
				{"a correct race", file, paid + "lend t=10.1s by=a; charge n=1 t=10.101s by=b; return t=10.102s by=a", "", ""},
			})
		})
	}
	playRentals(t, feature.LearnedOrder, []rentalCase{
		{"a deadline", "depot_learned", "begin; settle t=10.1s by=a; " + bill + " by=b; wait", "(order)", "due"},
		{"a deadline in one thread", "depot_learned", "begin; settle t=10.1s; " + bill + "; wait", "due", ""},
	})
}

func TestEqualTimesOfAnExportProveNoOrderInALearnedModel(t *testing.T) {
	const doubted, tie, paid = "(lacks) (order)", " t=10s tie=2 of=2", "begin; pay t=5s tie=2 of=1; "
	const later = " t=10s tie=3 of=2"
	for _, file := range []string{"sealed", "rental_learned"} {
		t.Run(file, func(t *testing.T) {
			playRentals(t, feature.ExportRows, []rentalCase{
				{"the other order fits", file, "begin; close>closed" + tie + "; pay>paid" + tie, doubted, ""},
				{"a row after the tie", file, "begin; lend>lent" + tie + "; pay>paid" + tie + "; return>paid t=20s tie=4 of=1", doubted, ""},
				{"a rule", file, "begin; credit n=5" + tie + "; charge n=5" + tie, doubted, ""},
				{"a correct tie", file, "begin; pay" + tie + "; close" + tie, "", ""},
				{"wrong in either order", file, paid + "lend" + later + "; close>closed" + later, "close", ""},
				{"a rule in either order", file, "begin; insure" + tie + "; insure" + tie, "once", ""},
				{"a fault after the tie", file, "begin; charge n=1" + tie + "; pay" + tie + "; pay>paid t=20s tie=4 of=1", "pay", ""},
			})
		})
	}
	playRentals(t, feature.ExportRows, []rentalCase{{
		"a fault after a doubted tie", "sealed",
		"begin; lend>lent" + tie + "; pay>paid" + tie + "; judge; pay>paid t=20s tie=4 of=1", "pay " + doubted, "",
	}})
}

// Each step has a thread of its own, and its clock is read up to 90 ms after its commit. Steps overtake each other on their way.
func TestALearnedModelAccusesNoRace(t *testing.T) {
	dice := rand.New(rand.NewPCG(seed.First(), 2))
	for round := range long.Pick(200, 4000) {
		var lines []string
		for i, action := range correctRental(dice, dice.IntN(7)) {
			lines = append(lines, fmt.Sprintf("%s n=1 by=r%d t=%dms", action, i, 10_000+10*i+dice.IntN(90)))
		}
		for range len(lines) {
			i := 1 + dice.IntN(len(lines)-1)
			lines[i-1], lines[i] = lines[i], lines[i-1]
		}
		file := []string{"rental_learned", "sealed"}[round%2]
		r := newRental(t, file, feature.Newest)
		r.play("begin; " + strings.Join(lines, "; ") + "; wait")
		if got := r.outcome(); len(r.accusations()) > 0 {
			t.Errorf("%s: %q after %s", file, got, r)
		}
	}
}

func TestAnyHeldStepExcusesTheStepThatOvertakesIt(t *testing.T) {
	const doubted = "new --[deliver]-> delivered (cause)"
	const untimed = "begin; ship id=s after=p; minutes_later; deliver"
	playStanding(t, feature.LearnedOrder, []rentalCase{
		{"without times", "depot", untimed, doubted, "deliver"},
		{"without times, after the cause", "depot", untimed + "; pay id=p", "soon=1", ""},
		{"without times, a fault after the cause", "depot", untimed + "; note id=p", "ship", ""},
		{"a learned model", "depot_learned", "begin; ship id=s after=p t=3s; deliver>delivered t=9s", doubted, "deliver"},
		{"a fault that nothing explains", "depot_learned", "begin; ship id=s after=p t=3s; fly t=9s", "fly", "fly"},
	})
}
