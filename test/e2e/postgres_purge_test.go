//go:build e2e && linux

package e2e

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
)

func TestPostgresPurgeInTwoTransactions(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	d := startTrips(t)
	d.sql("call book(21, 60)")
	d.sql("update trips set status = 'done' where id < 60")
	d.sql("update legs set price = 8 where trip_id = 1 and price = 7")
	d.sql("delete from legs where trip_id <= 30")
	d.expectList(" open 31 ")
	d.ingest.end(syscall.SIGKILL)
	d.sql("delete from trips where id < 30")
	d.startIngest()
	list := d.expectList(" open 2 ") // the edited leg of a purged trip, and the trip that stays

	d.outputOf("spex deviations mark fixed " + regexp.MustCompile(`\b[0-9a-f]{10}\b`).FindString(list))
	d.sql("delete from legs where trip_id < 60 and price = 3")
	d.sql("delete from legs where trip_id < 60")
	d.sql("delete from trips where id between 31 and 59")
	d.expectList("Not shown: 1 fixed")
	expectParts(t, strings.Join(strings.Fields(d.outputOf("spex deviations --state fixed")), " "), " fixed 2 ")

	d.sql("delete from legs")
	d.sql("delete from trips where id = 60")
	d.awaitSlot()
	expectParts(t, d.outputOf("spex deviations"), "trip-60", `deleted in the state "booked"`)
}
