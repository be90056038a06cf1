package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const lendingSpec = `name: book
model: specification
transitions: [[shelved, lend, lent], [lent, return, shelved], [lent, renew, lent], [shelved, discard, discarded]]
`

// lendingStep takes each book from its first record on.
const lendingStep = `id: e.id, action: e.did, time: e.at, begins: true`

// lending is a session with a log of books.
type lending struct{ session }

func newLending(t *testing.T, rules string) lending {
	s := lending{presentSession(t)}
	s.write("book.yaml", lendingSpec+rules)
	s.says("spec apply book.yaml", 0)
	s.maps(lendingStep)
	return s
}

func (s lending) maps(step string) {
	s.write("m.yaml", "name: m\nsource: {jsonl: {file: log}}\nsteps: [{spec: book, "+step+"}]\n")
}

// logs writes the lives of books, such as "a lend ~return ?lend", with an hour between two records. A record has its time in a wrong
// field after "~", and its action after "?".
func (s lending) logs(lives ...string) {
	var log strings.Builder
	for _, life := range lives {
		words := strings.Fields(life)
		for hour, word := range words[1:] {
			action, time := "did", "at"
			if strings.Contains(word, "~") {
				time = "when"
			}
			if strings.Contains(word, "?") {
				action = "what"
			}
			fmt.Fprintf(&log, `{"id": %q, "n": %d, %q: %q, %q: "2015-06-01T%02d:00:00Z"}`+"\n", words[0], hour+1, action, strings.TrimLeft(word, "~?"), time, hour)
		}
	}
	s.write("log", log.String())
}

// has checks how many steps a book lacks, and whether it is accused.
func (s lending) has(id string, marks int, accused bool) {
	s.Helper()
	s.says("instance list -o json --where 'conformance == \"forbidden\" || timed_out || overdue'", 0)
	if got := strings.Contains(s.sh.stdout.String(), `"`+id+`"`); got != accused {
		s.Errorf("%s: accused is %v", id, got)
	}
	s.says("instance get -o json "+id, 0)
	var book struct {
		Missing []struct {
			Reason  string
			Skipped bool
		} `json:"missing_steps"`
	}
	if err := json.Unmarshal(s.sh.stdout.Bytes(), &book); err != nil {
		s.Fatal(err)
	}
	isSkipped := len(book.Missing) > 0 && book.Missing[0].Reason == "dropped" && book.Missing[0].Skipped
	if len(book.Missing) != marks || marks > 0 && !isSkipped {
		s.Errorf("%s has the marks %v, want %d", id, book.Missing, marks)
	}
}

// mendedStep reads every record of lending.logs.
const mendedStep = `id: e.id, action: 'has(e.did) ? e.did : e.what', time: 'has(e.at) ? e.at : e.when', begins: true`

func TestASkippedRecordMarksItsInstanceOnceAndInItsPlace(t *testing.T) {
	long.InGate(t)
	books := []struct {
		life    string
		marks   int
		accused bool
	}{
		{"untimed lend ~return discard", 1, false},
		{"unnamed lend ?return discard", 1, false},
		{"first ~lend return", 1, false},
		{"last lend ~renew ~renew", 2, false},
		{"other-action lend ~renew discard", 1, true},
		{"fault-before lend lend ~return", 1, true},
		{"fault-after lend ~?renew return lend discard", 1, true},
	}
	for name, more := range map[string]string{"places": "", "numbers": ", position: e.n", "events": ", event_id: e.n"} {
		t.Run(name, func(t *testing.T) {
			s := newLending(t, "")
			s.maps(lendingStep + more)
			var lives []string
			for _, b := range books {
				lives = append(lives, b.life)
			}
			s.logs(lives...)
			for _, command := range []string{"ingest m.yaml", "ingest m.yaml", "ingest m.yaml --read-again"} {
				s.says(command, 1, "8 bad")
				for _, b := range books {
					s.has(strings.Fields(b.life)[0], b.marks, b.accused)
				}
			}
			s.says("deviations", 0, "possible deviation")

			s.maps(mendedStep + more)
			s.says("ingest m.yaml", 1)
			s.has("last", 0, false)
			if name == "numbers" { // a number that was passed over still takes its place
				s.has("untimed", 0, false)
			} else {
				s.has("untimed", 1, false)
			}
			s.says("ingest m.yaml --read-again", 1)
			for _, b := range books {
				s.has(strings.Fields(b.life)[0], 0, b.accused)
			}
			s.says("deviations --fail-on-unchecked", 0, "!possible deviation", "!skipped")
		})
	}
}

func TestAMappingThatReadNothingLeavesNoMarks(t *testing.T) {
	s := newLending(t, "")
	s.logs("a ~lend ~return ~return")
	s.says("ingest m.yaml", 1, "3 bad")
	s.maps(mendedStep)
	s.says("ingest m.yaml", 1)
	s.has("a", 0, true)
}

func TestASkippedRecordWithoutATimeMeetsOnlyTheDeadlinesAroundIt(t *testing.T) {
	s := newLending(t, "rules: [{name: back, action: lend, expect: return, within: 90m}]")
	s.logs("met lend ~return", "too-late lend renew renew ~return", "next-loan lend ~return lend")
	s.says("ingest m.yaml", 1)
	s.has("met", 1, false)
	s.has("too-late", 1, true)
	s.has("next-loan", 1, true)
}

func TestABadRecordWithoutAnInstanceExcusesOneStepAtItsPlace(t *testing.T) {
	// The books with an x in their names have a fault that the bad record cannot explain.
	records := []string{
		"x1 lend", "x1 lend", "a lend", "b lend", "x2 lend", "x3 lend", "bad",
		"a discard", "b lend", "x2 discard", "x2 renew", "x3 return", "x3 lend", "x3 lend", "x4 lend", "x4 discard",
	}
	const timed, untimed = `id: e.id, action: e.did, time: e.at, begins: e.first`, `id: e.id, action: e.did, begins: e.first`
	for _, tt := range []struct {
		name, step, bad string
		apart           int
		excused         []string
	}{
		{"a cut line", timed, `{"id": "a", "did": "ret`, 60, []string{"a", "b"}},
		// The lost step may also follow later steps that have its time.
		{"in one second", timed, `{"id": "a", "did": "ret`, 0, []string{"a", "b", "x2", "x3"}},
		{"without times", untimed, `{"id": "a", "did": "ret`, 0, []string{"a", "b"}},
		{"another action", timed, `{"did": "renew", "at": 1433116800, "first": false}`, 60, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newLending(t, "")
			s.maps(tt.step)
			write := func(bad string) {
				var log strings.Builder
				known := map[string]bool{}
				for i, record := range records {
					id, action, isGood := strings.Cut(record, " ")
					if !isGood {
						fmt.Fprintln(&log, bad)
						continue
					}
					fmt.Fprintf(&log, `{"id": %q, "did": %q, "at": %d, "first": %v, "n": %d}`+"\n", id, action, 1433116800+i*tt.apart, !known[id], i)
					known[id] = true
				}
				s.write("log", log.String())
			}
			write(tt.bad)
			s.says("ingest m.yaml", 1, "1 bad")
			s.accuses([]string{"a", "b", "x1", "x2", "x3", "x4"}, tt.excused)

			write(`{"id": "a", "did": "return", "at": ` + fmt.Sprint(1433116800+6*tt.apart) + `, "first": false}`)
			s.says("ingest m.yaml --read-again", 1)
			s.accuses([]string{"a", "b"}, []string{"a"})
		})
	}
}

// accuses checks that all of some books are accused, but for the innocent ones.
func (s lending) accuses(books, innocent []string) {
	s.Helper()
	s.says("instance list -o json --where 'conformance == \"forbidden\"'", 0)
	for _, id := range books {
		if got := strings.Contains(s.sh.stdout.String(), `"`+id+`"`); got == slices.Contains(innocent, id) {
			s.Errorf("%s: accused is %v", id, got)
		}
	}
}

func TestADryRunWarnsOfRulesThatNeedBegins(t *testing.T) {
	s := newLending(t, `rules:
  - {name: worn, action: lend, require: count.lend < 50}
  - {name: once, action: discard, require: count.discard == 0}`)
	s.logs("a lend")
	const dryRun = "ingest m.yaml --dry-run --spec book.yaml"
	s.says(dryRun, 0, "!has begins")
	s.maps("id: e.id, action: e.did, data: {n: e.n}")
	s.says(dryRun, 0, "no step of book has begins", "the rule worn", "!the rule once", "begins: true")
	s.says("ingest m.yaml --dry-run", 0, "no step of book has begins", "--spec")
	s.write("book.yaml", "name: book\ntransitions: [[new, lend, lent], [lent, renew, lent]]\nrules: [{name: few, action: renew, require: count.renew < 3}]")
	s.says(dryRun, 0, "!has begins")
}
