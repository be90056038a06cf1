package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
)

const billSpec = `name: bill
model: specification
data: {sum: number}
transitions:
  - {from: draft, action: charge, to: charged}
  - {from: charged, action: credit, to: charged}
  - {from: charged, action: close, to: closed}
rules:
  - {name: covered, action: credit, require: sum.credit.sum + data.sum <= sum.charge.sum}
`

// bills has the entries of a mapping read lines such as "a charge 50 7": a bill, an action, a sum, and a second that is also a version.
func (s session) bills(more string, whens []string, lines ...string) {
	mapping := "name: bills\nsource: {jsonl: {file: '-', state_dir: " + s.sh.env["SPEX_NAMESPACE"] + "-state}}\nsteps:\n"
	for _, when := range whens {
		mapping += fmt.Sprintf("  - {spec: bill, when: '%s', id: e.bill, action: e.did, begins: 'e.did == \"charge\"', time: e.at, data: {sum: e.sum}%s}\n", when, more)
	}
	s.write("m.yaml", mapping)
	s.sh.stdin = ""
	for _, line := range lines {
		var id, action string
		var sum, second int
		if _, err := fmt.Sscan(line, &id, &action, &sum, &second); err != nil {
			s.Fatal(err)
		}
		at := time.Date(2020, 1, 1, 0, 0, second, 0, time.UTC).Format(time.RFC3339)
		s.sh.stdin += fmt.Sprintf(`{"bill":%q,"did":%q,"sum":%d,"at":%q,"v":%d}`+"\n", id, action, sum, at, second)
	}
}

func TestIngestedRecordsCountOnce(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	for name, test := range map[string]func(session){
		"edited":          func(s session) { editedSession(s, "") },
		"edited versions": func(s session) { editedSession(s, ", position: e.v") },
		"edited events":   editedEventsSession,
		"mended":          func(s session) { mendedSession(s, "") },
		"mended versions": asArrived(func(s session) { mendedSession(s, ", position: e.v, event_id: e.v") }),
		"kept":            keptSession, "older": asArrived(olderSession), "clocks": asArrived(clocksSession), "overtaken": asArrived(overtakenSession),
		"placed versions": placedVersionsSession, "placed times": placedTimesSession, "newest first": newestFirstSession,
		"merged": mergedSession, "lost update": lostUpdateSession, "misread": misreadSession,
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = strings.ReplaceAll(name, " ", "-")
			s := session{t, sh}
			s.write("bill.yaml", billSpec)
			s.says("spec apply bill.yaml", 0)
			test(s)
		})
	}
}

var everyBill = []string{"true"}

// asArrived runs a session with a specification that keeps the order of arrival, where no record takes its place.
func asArrived(test func(session)) func(session) {
	return func(s session) {
		s.write("bill.yaml", billSpec+"clock_tolerance: any\n")
		s.says("spec apply bill.yaml", 0)
		test(s)
	}
}

// A version that was skipped takes its place, once. So does a record that a mended mapping no longer leaves out.
func placedVersionsSession(s session) {
	lines := []string{"a charge 50 10", "a close 0 30", "a credit 40 20", "a credit 40 20", "a charge 50 10", "a credit 10 21"}
	s.bills(", position: e.v", everyBill, lines...)
	s.says("ingest m.yaml", 0, "steps 6 (3 taken, 1 began, 2 already read)", "!dropped", "!NOT CHECKED")
	s.says("ingest m.yaml", 0, "steps 6 (6 already read)")
	s.says("instance get a", 0, "state closed", "arrived late")

	lines = []string{"b charge 50 1", "b credit 80 2", "b close 0 3"}
	s.bills(", position: e.v", []string{`e.did != "credit"`}, lines...)
	s.says("ingest m.yaml", 0)
	s.bills(", position: e.v", everyBill, lines...)
	s.says("ingest m.yaml", 1, "1 taken, 2 already read", `rule "covered" is broken`, "0 + 80 <= 50", "!forbidden:")
}

// Lines are judged by their times. If only the order of the lines is correct, and clock_skew allows it, that is no deviation.
func placedTimesSession(s session) {
	s.bills("", everyBill, "a charge 50 1000", "a close 0 2000", "a credit 1 1500")
	s.says("ingest m.yaml", 0, "steps 3 (2 taken, 1 began)")
	s.bills("", everyBill, "b charge 50 1000", "b credit 1 1200", "b close 0 1100")
	s.says("ingest m.yaml", 1, "No deviations", "1 possible deviation", "Set clock_skew in the mapping")
	s.bills("", everyBill, "c charge 50 1000", "c credit 1 2000", "c close 0 1100")
	s.says("ingest m.yaml", 1, "forbidden: closed --[credit]->")
}

func editedSession(s session, more string) {
	lines := []string{"a charge 50 1", "a credit 30 2", "b charge 5 3", "b close 0 4"}
	s.bills(more, everyBill, lines...)
	s.says("ingest m.yaml", 0)
	s.says("ingest m.yaml", 0, "4 already read", "!changed")
	s.bills(more, []string{"false", "true"}, lines...)
	s.says("ingest m.yaml", 1, "steps 4 (4 already read)", "the mapping has changed")
	s.says("ingest m.yaml", 1, "open 4 records", "read before with another mapping", "!0 instances")
	s.bills(more, []string{`e.did == "credit"`, "false", "true"}, append(lines, "a credit 10 5")...)
	s.says("ingest m.yaml", 1, "steps 7 (2 taken, 5 already read)")
	s.says("ingest m.yaml -o json", 1, `"other_mapping": 5`)
}

// An event with two steps is written once more after an entry was added.
func editedEventsSession(s session) {
	lines := []string{"a charge 50 1", "a credit 20 2"}
	s.bills(", event_id: e.v", []string{"true", `e.did == "credit"`}, lines...)
	s.says("ingest m.yaml", 0, "2 taken")
	s.bills(", event_id: e.v", []string{"false", "true", `e.did == "credit"`}, append(lines, lines[1])...)
	s.says("ingest m.yaml", 1, "steps 5 (5 already read)")
}

func mendedSession(s session, more string) {
	lines := []string{"a charge 50 1", "a credit 80 2", "a close 0 3", "b charge 5 4"}
	s.bills(more, []string{`e.did != "credit"`}, lines...)
	s.says("ingest m.yaml", 0)
	s.bills(more, everyBill, lines...)
	s.says("ingest m.yaml", 1, "--read-again", "!covered\" is broken", "Records were read before with another mapping")
	s.says("ingest m.yaml --read-again", 1, "steps 4 (2 taken, 2 began)", "instances 2 judged anew", "!gap", "!NOT CHECKED")
	s.says("instance get a -o json", 0, `"seq": 4`, "covered")
	s.says("ingest m.yaml", 1, "4 already read", "!changed")
	s.bills(more, everyBill, lines[:2]...)
	s.says("ingest m.yaml --read-again", 1, "gaps 1", "had later steps")
}

// Reading again takes from no instance what it cannot give back.
func keptSession(s session) {
	lines := []string{"a charge 50 1", "b charge 50 2", "a credit 1 3"}
	s.bills(", position: e.v", everyBill, lines...)
	s.says("ingest m.yaml", 0)
	s.says("instance transition b close", 0)
	s.bills(", position: e.v", everyBill, lines[1:]...)
	s.says("ingest m.yaml --read-again", 1, "2 already read", "instances 2 left as they were")
	s.says("instance get a -o json", 0, `"seq": 3`)
	s.says("instance get b", 0, "state closed")
}

func olderSession(s session) {
	s.bills("", everyBill, "a close 0 7000", "a credit 1 6999", "a charge 50 1", "b charge 1 1")
	s.says("ingest m.yaml", 1, "2 dropped as out of order", "newest first", "place=stdin:2", "!forbidden")
	s.says("ingest m.yaml", 1, "4 already read", "2 steps dropped as out of order")
	s.says("deviations --fail-on-unchecked", 1, "were out of order", "open 2 steps", "2 steps dropped as out of order")
	s.says("deviations --summary -o json", 0, "dropped 2 steps that came after later ones", `"examples": [ "a"`)
	s.says("instance get a", 0, "state closed")
	s.bills("", everyBill, "a charge 50 1", "a credit 1 6999", "a close 0 7000")
	s.says("ingest m.yaml --read-again", 0, "steps 3 (2 taken, 1 began)", "!dropped", "!gap")
}

// The record that begins the instance replaces the adoption, so all records take their place.
func newestFirstSession(s session) {
	s.bills("", everyBill, "a close 0 7000", "a credit 1 6999", "a charge 50 1")
	s.says("ingest m.yaml", 0, "No deviations in 4 steps", "!dropped")
	s.says("instance get a", 0, "state closed")
}

func clocksSession(s session) {
	s.bills("", everyBill, "a charge 50 1000", "a credit 1 1000", "a credit 1 800", "a credit 1 600", "a close 0 990", "a close 0 1000")
	s.says("ingest m.yaml", 1, "steps 6 (4 taken, 1 began, 1 dropped as out of order)", "place=stdin:4", "1 forbidden")
	s.bills("}\nclock_skew: 1h #", everyBill, "b charge 50 3601", "b close 0 1", "b close 0 1", "b close 0 0")
	s.says("ingest m.yaml", 1, "steps 4 (2 taken, 1 began, 1 dropped as out of order)", "place=stdin:4", "1 forbidden")
}

func overtakenSession(s session) {
	lines := []string{"a charge 50 10", "a close 0 30", "a credit 80 20", "a credit 80 20", "a charge 50 10", "a credit 1 21", "a credit 1 5"}
	s.bills(", position: e.v", everyBill, lines...)
	s.says("ingest m.yaml", 1, "steps 7 (1 taken, 1 began, 2 already read, 3 dropped as out of order)")
	s.says("ingest m.yaml", 1, "steps 7 (7 already read)", "3 steps dropped as out of order")
}

// A merged file has records that a kept instance has from other files, and one that is new.
func mergedSession(s session) {
	s.bills("", everyBill, "a charge 50 1", "a credit 30 3")
	s.says("ingest m.yaml", 0)
	s.says("instance transition a credit --data sum=1", 0)
	s.bills("", everyBill, "a credit 10 4")
	s.says("ingest m.yaml", 0, "1 taken")
	s.bills("", everyBill, "b charge 1 0", "a charge 50 1", "a credit 30 3", "a credit 10 4", "a credit 2 5", "a credit 2 5")
	s.says("ingest m.yaml --read-again", 1, "steps 6 (2 taken, 1 began, 3 already read)", "1 left as they were")
	s.says("ingest m.yaml", 0, "6 already read")
	s.says("instance get a -o json", 0, `"seq": 7`)
}

func lostUpdateSession(s session) {
	lines := []string{"a charge 50 1", "a credit 30 2", "a credit 40 3", "a close 0 4"}
	s.bills(", position: e.v", everyBill, lines...)
	s.sh.stdin = strings.Replace(s.sh.stdin, `"v":3`, `"v":2`, 1)
	s.says("ingest m.yaml", 1, "steps 4 (2 taken, 1 began, 1 dropped as out of order)", "place=stdin:3")
	s.says("ingest m.yaml", 1, "4 already read", "1 step dropped as out of order")
}

func misreadSession(s session) {
	s.bills("", everyBill, "a charge 11 1", "a credit 22 2", "b charge 33 3")
	s.sh.stdin = strings.NewReplacer(`"sum":11`, `"sum":"2.345"`, `"sum":22`, `"sum":"1.234"`, `"sum":33`, `"sum":"12,50"`).Replace(s.sh.stdin)
	s.says("ingest m.yaml", 1, "2 may have been misread", "not everything was checked", "!0 bad")
}
