//go:build e2e && linux

package e2e

import (
	"syscall"
	"testing"
)

func TestPostgresColumnsForDiagnosesMayGo(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	d := startTrips(t)
	// work changes one trip correctly and the next one wrongly, and books a third.
	work := func(id int) {
		d.sql("update legs set price = 8 where trip_id = %d and price = 7; delete from legs where trip_id = %[1]d and price = 3; "+
			"update trips set fare = 8 where id = %[1]d", id)
		d.sql("update trips set fare = 11 where id = %d", id+1)
		d.sql("call book(%d, %[1]d)", id+100)
	}
	d.sql("update legs set price = price; alter table legs drop mode; update legs set price = price")
	d.sql("alter table trips rename class to grade")
	work(1)
	d.expectList(" open 1 ")
	expectParts(t, d.ingest.output(), "does without the column mode", "does without the column class")

	d.ingest.end(syscall.SIGKILL)
	work(3)
	d.sql("alter table trips drop gate")
	work(5)
	d.startIngest()
	work(7)
	d.expectList(" open 4 ")

	d.sql("alter table trips rename grade to class; call book(200, 200)")
	d.awaitSlot()
	expectParts(t, d.outputOf("spex instance get trip-200"), "first")

	// No record comes between the rule and the loss of its column.
	d.applySpec(tripSpec + "    when: '!has(meta.class) || meta.class != \"staff\"'\n")
	d.sql("alter table trips drop class")
	work(9)
	d.awaitLog("reads the column class")
	d.applySpec(tripSpec)
	d.awaitSlot()
	expectParts(t, d.outputOf("spex deviations"), "trip-10")
}
