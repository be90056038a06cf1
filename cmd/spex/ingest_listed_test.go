package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// billLine returns a record for ingestLines.
func billLine(id, action string) string {
	return fmt.Sprintf(`{"bill":%q,"did":%q,"at":"2020-01-01T00:00:00Z"}`, id, action)
}

// ingestLines replaces a log, and reads it.
func (s session) ingestLines(status int, lines ...string) {
	s.Helper()
	s.write("bills.log", strings.Join(lines, "\n")+"\n")
	s.says("ingest m.yaml", status)
}

// fixLosses checks how many records the open lines about the source have, and marks these lines as fixed.
func (s session) fixLosses(want int) {
	s.Helper()
	s.says("deviations --summary -o json", 0)
	got := 0
	summary := decodeOutput[map[string]any](s)
	spots, _ := summary["blind_spots"].([]any)
	for _, spot := range spots {
		b := spot.(map[string]any)
		if b["kind"] == "source_lost" || b["kind"] == "maybe_erased" || b["kind"] == "out_of_order" {
			got += int(b["count"].(float64))
			s.says("deviations mark fixed "+b["id"].(string), 0)
		}
	}
	if got != want {
		s.Fatalf("%d records are listed as not checked, want %d: %v", got, want, spots)
	}
}

func TestUncheckedRecordsCountOnce(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	a, b := billLine("a", "charge"), billLine("b", "charge")
	for name, test := range map[string]func(session){
		"grown": func(s session) {
			lines := []string{"banner", a, `{"did":"charge"}`, billLine("a", "dance"), "junk"}
			s.ingestLines(1, lines...)
			s.fixLosses(4)
			s.says("ingest m.yaml", 0) // the marks hold
			s.fixLosses(0)
			lines = append(lines, "junk", billLine("a", "dance"), "junk")
			s.ingestLines(1, lines...)
			s.fixLosses(7)
			s.ingestLines(0, append(lines, b)...)
			s.fixLosses(0)
		},
		"replaced": func(s session) {
			s.ingestLines(1, "banner", a, "junk 1")
			s.ingestLines(1, "banner", a, "junk 2")
			s.fixLosses(3)
			s.ingestLines(1, "banner", b, "junk 2")
			s.fixLosses(5)
			s.ingestLines(1, "banner")
			s.ingestLines(1, "banner")
			s.fixLosses(7)
		},
		"withdrawn": func(s session) {
			s.ingestLines(1, a, "junk")
			s.write("bills.log", a+"\n")
			s.says("ingest m.yaml --read-again", 0)
			s.fixLosses(0)
			s.ingestLines(1, a, "junk")
			s.fixLosses(1)
		},
		"deleted": func(s session) {
			s.ingestLines(1, a, "junk")
			s.says("spec delete bill", 0)
			s.says("spec apply bill.yaml", 0)
			s.ingestLines(1, a, "junk")
			s.says("deviations --summary -o json", 0, "bad_record")
		},
		"disordered": func(s session) {
			credit := func(year string) []string { return []string{strings.Replace(billLine("a", "credit"), "2020", year, 1)} }
			lines := slices.Concat([]string{a}, slices.Repeat(credit("2022"), 600), credit("2021"))
			s.ingestLines(1, lines...)
			s.fixLosses(1)
			s.ingestLines(1, lines...)
			s.fixLosses(0)
		},
		"erased": func(s session) {
			lines := []string{a, billLine("a", "credit"), billLine("a", "credit")}
			s.ingestLines(0, lines...)
			s.says("instance erase a", 0)
			s.ingestLines(1, lines...)
			s.fixLosses(3)
			s.ingestLines(0, append(lines, b)...)
			s.fixLosses(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = name
			s := session{t, sh}
			s.write("bill.yaml", billSpec)
			s.says("spec apply bill.yaml", 0)
			s.write("m.yaml", "name: "+name+`
source: {jsonl: {file: bills.log, state_dir: state}}
steps:
  - {spec: bill, when: 'e.did in ["charge", "credit"]', id: e.bill, action: e.did, begins: 'e.did == "charge"', time: e.at, data: {sum: '0'}}
`)
			test(s)
		})
	}
}
