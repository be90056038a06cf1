package inproc

import (
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/long"
)

// The instances have event times and wait for a changed deadline, so they stay with the rollout version after the finish.
func TestAnEndedRolloutJudgesNoLaterStepByItself(t *testing.T) {
	long.InGate(t)
	file := (booking + ships).packing().with("[ship]", "[pack]")
	leaveBehind := func(a agency, ids ...string) {
		a.apply(booking+ships, byCommand)
		for _, id := range ids {
			a.takes(id, "init")
			a.must(a.cl.Transition(testContext(a.T), id, "pay", "", client.WithEventTime(time.Now())))
		}
		a.apply(file, byCommand)
		time.Sleep(10 * time.Second)
		a.finish()
		time.Sleep(10 * time.Second)
		a.lists("older_version cannot_move")
	}
	atTheAgency(t, "a removed step", func(a agency) {
		leaveBehind(a, "untimed", "timed")
		a.takes("untimed", "ship: forbidden")
		_, _ = a.cl.Transition(testContext(a.T), "timed", "ship", "", client.WithEventTime(time.Now()))
		a.finds("timed", `conformance == "forbidden"`)
	})
	atTheAgency(t, "the new way", func(a agency) {
		leaveBehind(a, "a")
		a.takes("a", "pack", "ship")
		time.Sleep(2 * time.Minute)
		a.passes()
	})
	atTheAgency(t, "a step of a later file", func(a agency) {
		leaveBehind(a, "a", "wrong")
		a.apply(file.noting(), byCommand)
		a.takes("a", "note", "pack", "ship")
		a.takes("wrong", "deliver: forbidden")
		time.Sleep(2 * time.Minute)
		a.finds("a", `conformance == "ok" && !overdue`)
	})
}

func TestAStepFromBeforeAMigrationMayTakeTheOldWay(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "a removed step and a stricter rule", func(a agency) {
		a.takes("a", "init", "pay 100")
		time.Sleep(10 * time.Second)
		before := time.Now()
		time.Sleep(10 * time.Second)
		a.apply(booking.packing().with("sum.pay.amount", "sum.pay.amount - 50"), byCommand)
		a.finish()
		a.must(a.cl.Transition(testContext(a.T), "a", "ship", "", client.WithEventTime(before)))
		refund := client.WithData(map[string]string{"amount": "80"})
		a.must(a.cl.Transition(testContext(a.T), "a", "refund", "", refund, client.WithEventTime(before.Add(time.Second))))
		time.Sleep(time.Minute)
		a.passes()
	})
}
