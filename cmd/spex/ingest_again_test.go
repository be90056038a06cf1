package main

import (
	"fmt"
	"maps"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// againSession reads a log with every kind of deviation several times.
func againSession(s session) {
	s.write("bill.yaml", billSpec+"  - {name: soon, action: charge, expect: close, within: 5s}\ntransition_timeout: 7s\n")
	s.says("spec apply bill.yaml", 0)
	var lines []string
	for n := range 30 { // more than a deviation keeps as examples
		for _, line := range []string{" charge 50 1", " credit 1 2", " credit 80 3", " close 0 20", " close 0 21"} {
			lines = append(lines, fmt.Sprint("b", n, line))
		}
	}
	s.bills("", everyBill, lines...)
	s.says("ingest m.yaml", 1)
	counts := func() map[string]int {
		s.says("deviations --state back,open,fixed -o json", 0, `!"state": "back"`)
		byID := map[string]int{}
		for _, d := range decodeOutput[[]map[string]any](s) {
			byID[d["id"].(string)] = int(d["count"].(float64))
		}
		return byID
	}
	first := counts()
	if len(first) != 4 {
		s.Fatalf("the first reading has found %v", first)
	}
	for id := range first {
		s.says("deviations mark fixed "+id, 0)
	}
	for range 2 {
		s.says("ingest m.yaml --read-again", 0, "30 judged anew")
	}
	if again := counts(); !maps.Equal(first, again) {
		s.Errorf("one reading counts %v, and three count %v", first, again)
	}
	s.says("deviations --state fixed", 0, "180 steps of 30 instances", "is broken")
	s.bills("", []string{"e.sum != 80"}, lines...)
	s.says("ingest m.yaml --read-again", 0)
	s.says("deviations --state back,open,fixed", 0, "!is broken")
}

// erasedSession reads the records of an erased instance again, also from a copy.
func erasedSession(s session, more string) {
	lines := []string{"a charge 50 1", "a credit 10 2", "b charge 50 3"}
	s.bills(more, everyBill, lines...)
	s.says("ingest m.yaml", 0)
	s.says("instance erase a", 0)
	s.says("ingest m.yaml", 1, "may be of erased instances", "!refused")
	lines = append([]string{"c charge 1 0"}, lines...)
	s.bills(more, everyBill, lines...)
	s.says("ingest m.yaml --read-again", 1, "may be of erased instances", "1 judged anew")
	s.says("instance get a", 3)
	s.says("deviations", 0, "may be of erased instances")

	// A new record adopts the identifier. The old records stay away, and their absence breaks no rule.
	s.sh.stdin += fmt.Sprintf(`{"bill":"a","did":"credit","sum":5,"at":%q,"v":9}`+"\n", serverEpoch.AddDate(50, 0, 0).Format("2006-01-02T15:04:05Z"))
	for range 2 {
		s.says("ingest m.yaml --read-again", 1, "No deviations", "possible deviation", "1 instance adopted")
		s.says("instance get a -o json", 0, `"seq": 2`, `"adopted": true`, "covered")
	}
}

func TestReadingAgain(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	for name, test := range map[string]func(session){
		"counts":          againSession,
		"erased":          func(s session) { erasedSession(s, "") },
		"erased-versions": func(s session) { erasedSession(s, ", position: e.v") },
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = name
			s := session{t, sh}
			s.write("bill.yaml", billSpec)
			s.says("spec apply bill.yaml", 0)
			test(s)
		})
	}
}
