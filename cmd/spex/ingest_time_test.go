package main

import (
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const closedSoon = "  - {name: soon, action: charge, expect: close, within: 1h}\n"

// A backfill in two runs finds the bill that was forgotten, and makes no alarm for the one whose step is in the second.
func TestABackfillFindsWhatWasForgotten(t *testing.T) {
	long.Only(t) // deadlines wait two seconds for the end of a backlog
	s := presentSession(t)
	s.write("bill.yaml", billSpec+closedSoon)
	s.says("spec apply bill.yaml", 0)
	s.bills("", everyBill, "a charge 50 1", "b charge 5 2")
	s.says("ingest m.yaml --more-follows", 0, "spex ingest release bills", `source "bills" is behind`)
	s.says("deviations --fail-on-unchecked", 1, "No deviations", "a source not read yet")
	s.says("deviations --summary -o json", 0, `"kind": "source_behind"`, `"source": "bills"`)

	s.bills("", everyBill, "b close 0 3000", "c charge 1 3001")
	s.sh.stdin += `{"bill": "x"}` + "\n" // a bad record without an instance would excuse all deadlines
	s.says("ingest m.yaml --more-follows", 1, "not everything was checked: a source has lost records")
	s.says("deviations", 0, `source "bills" skipped records`, "1 record")
	s.says("ingest release bill", 1, `nothing in the namespace "default" waits for the source "bill"`)
	s.says("ingest release bills", 0, "no longer wait for bills")
	s.says("deviations --fail-on-deviation", 1, `rule "soon" is overdue`, "2 instances overdue now", "!is behind")
	s.says("deviations -o json", 0, `"count": 2`, `"withdrawn": 0`)

	s.bills("", everyBill, "d charge 1 4000")
	s.says("ingest m.yaml", 1, "3 instances overdue now", "!release")
	s.bills("", everyBill, "d close 0 4001")
	s.says("ingest m.yaml", 1, "2 instances overdue now") // these passed before the run
}

func TestReplayNamesTheCasesOfAnOlderVersion(t *testing.T) {
	s := presentSession(t)
	s.write("bill.yaml", billSpec)
	s.write("log.csv", logText("case,activity,time,sum|a,charge,@1,1|a,close,@30,"))
	s.says("spec apply bill.yaml", 0)
	s.says("replay log.csv --spec bill", 0, "!another version")
	s.write("bill.yaml", billSpec+closedSoon)
	s.says("spec apply bill.yaml", 0)
	s.says("replay log.csv --spec bill", 1, "1 instance of an earlier replay kept another version", "soon 0 0 1")
	s.says("replay log.csv --spec bill", 1, "another --prefix")
	s.says("replay log.csv --spec bill --prefix new/", 1, "soon 0 1 0", "!another version")
}
