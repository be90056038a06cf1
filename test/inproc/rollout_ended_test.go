package inproc

import (
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/long"
)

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
