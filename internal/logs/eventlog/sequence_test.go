package eventlog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func by(column string) Options { return Options{Columns: Columns{Sequence: column}} }

func TestEqualTimes(t *testing.T) {
	log := func(column string, values ...any) string {
		return fmt.Sprintf("order_id,event,time,"+column+"\n1,pay,2026-03-02 09:00,%v\n1,order,2026-03-02 09:00,%v\n1,ship,2026-03-02 10:00,%v\n", values...)
	}
	const asFile, right, open = "1: pay order ship\n", "1: order pay ship\n", "which came first is not certain; --sequence names a column"
	const late = "id,order_id,event,time\n1,1,order,2026-03-02 09:01\n2,1,pay,2026-03-02 09:00\n3,1,ship,2026-03-02 10:00\n"
	checkExports(t, []export{
		{"no column settles it", log("note", "a", "b", "c"), Options{}, asFile, "1 step has the same time as the step before (first in line 3): " + open},
		{"a version", log("version", 2, 1, 3), Options{}, asFile, `"version" puts 1 step into another order than the file (first in line 3): --sequence "version"`},
		{"an identifier", log("history_id", 17, 16, 40), Options{}, asFile, `--sequence "history_id"`},
		{"one that agrees", log("id", 1, 2, 3), Options{}, asFile, `"id" agrees with the order of the file`},
		{"one that stays the same", log("version", 4, 4, 4), Options{}, asFile, open},
		{"one that is no number", log("id", 2, 1, "x"), Options{}, asFile, open},
		{"one against the times", late, Options{}, asFile, `"id" puts 1 step into another order than the times (first in line 2)`},
		{"one against a file without times", "seq,order_id,event\n2,1,pay\n1,1,order\n", Options{}, "1: pay order\n", `--sequence "seq"`},

		{"numbers", log("n", 10, 9, 11), by("n"), right, ""},
		{"numbers of a data frame", log("n", "0.0", "-1.0", "1.0"), by("n"), right, ""},
		{"large numbers", log("n", "9007199254740993", "9007199254740992", "9007199254740994"), by("n"), right, ""},
		{"ULIDs", log("n", "01JNB2", "01JNAZ", "01JNC0"), by("n"), right, ""},
		{"numbers against the times", late, by("id"), right, `1 step is earlier than the step before (first in line 3): the order of "id" counts`},
		{"a number twice", log("n", 1, 1, 2), by("n"), asFile, `1 step has the same "n" as the step before`},
		{"no times", "n,order_id,event\n2,1,pay\n1,1,order\n", by("n"), paid, ""},
		{"a number is missing", log("n", 2, "", 3), by("n"), refused, "export:3: n is empty"},
		{"texts of several lengths", log("n", "b", "aa", "c"), by("n"), refused, `export:3: n: "aa" is no place in a sequence`},
		{"no such column", log("n", 2, 1, 3), by("m"), refused, "name the right one with --sequence"},
		{"XES", xes(trace("1", "order 01")), by("n"), refused, "leave out --sequence"},
	})
}

// However the rows are shuffled, the sequence gives the order in which they were written. Without it, exactly the events with the
// time of the one before are tied, and a wrong order gets a note that names the column.
func TestShuffledRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var rows []string
		minute := 0
		for id := range rapid.IntRange(1, 12).Draw(t, "events") {
			minute += rapid.IntRange(0, 1).Draw(t, "later")
			rows = append(rows, fmt.Sprintf("%d,%d,step %02d,2026-03-02 09:%02d\n", id, rapid.IntRange(1, 2).Draw(t, "case"), id, minute))
		}
		text := "id,order_id,event,time\n" + strings.Join(rapid.Permutation(rows).Draw(t, "rows"), "")
		for _, sequence := range []string{"id", ""} {
			l, err := New(strings.NewReader(text), "l.csv", by(sequence))
			if err != nil {
				t.Fatal(err)
			}
			wrong := false
			for c, err := range l.Cases() {
				if err != nil {
					t.Fatal(err)
				}
				wrong = wrong || !slices.IsSortedFunc(c.Events, func(a, b Event) int { return cmp.Compare(a.Activity, b.Activity) })
				for i, e := range c.Events {
					if want := sequence == "" && i > 0 && e.Time.Equal(c.Events[i-1].Time); e.Tied != want || want && l.SequenceColumn() != "id" {
						t.Fatalf("%+v, settled by %q", e, l.SequenceColumn())
					}
				}
			}
			if said := strings.Contains(strings.Join(l.Notes(), "\n"), "into another order"); wrong && sequence != "" || said != wrong {
				t.Fatalf("sequence %q: wrong order %v, notes %q", sequence, wrong, l.Notes())
			}
		}
	})
}
