package eventlog

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// People save one log in many ways. Each is read right, and what was passed over is said.
func TestSheetsOfPeople(t *testing.T) {
	const want = "1: order pay\n2: order\n"
	for _, tc := range []struct{ name, text, note string }{
		{"plain", "case,activity,time\n1,order,2026-03-02 09:05\n2,order,2026-03-02 09:06\n1,pay,2026-03-12 10:00\n", ""},
		{"a separator for Excel", "sep=;\r\ncase;activity;time\r\n1;order;2.3.2026 9:05\r\n2;order;2.3.2026 9:06\r\n1;pay;12.3.2026 10:00\r\n", ""},
		{"a quoted separator", "\"sep=\t\"\ncase\tactivity\ttime\n1\torder\t2026-03-02\n2\torder\t2026-03-02\n1\tpay\t2026-03-12\n", ""},
		{"a title", "Orders in March\n\ncase,activity,time\n1,order,2026-03-02\n2,order,2026-03-02\n1,pay,2026-03-12\n", "1 row was above the header in line 3"},
		{"a title with the other delimiter", "Orders, payments, and more\ncase;activity;time\n1;order;2026-03-02\n2;order;2026-03-02\n1;pay;2026-03-12\n", "above the header"},
		{"a title and its filter", "Export;;\nfrom;2026-03-01;\ncase;activity;time\n1;order;2026-03-02\n2;order;2026-03-02\n1;pay;2026-03-12\n", "2 rows were above"},
		{"empty rows", "case;activity;time\n;;\n1;order;2026-03-02\n2;order;2026-03-02\n;;\n1;pay;2026-03-12\n;;\n;;\n", "4 empty rows were passed over (first in line 2)"},
		{"an empty column in front", ";case;activity;time\n;1;order;2026-03-02\n;2;order;2026-03-02\n;1;pay;2026-03-12\n", ""},
		{"empty columns behind", "case;activity;time;;\n1;order;2026-03-02;;\n2;order;2026-03-02;;\n1;pay;2026-03-12;;\n", ""},
		{"empty columns behind the header only", "case;activity;time;;\n1;order;2026-03-02\n2;order;2026-03-02\n1;pay;2026-03-12\n", ""},
		{"empty columns behind the rows only", "case;activity;time\n1;order;2026-03-02;;\n2;order;2026-03-02;;\n1;pay;2026-03-12;\n", ""},
		{"missing cells at the end", "case,activity,time,note\n1,order,2026-03-02,x\n2,order,2026-03-02\n1,pay,2026-03-12\n", ""},
		{"old Mac", "case,activity,time\r1,order,2026-03-02\r2,order,2026-03-02\r1,pay,2026-03-12\r", ""},
		{"line ends converted twice", "case,activity,time\r\r\n1,order,2026-03-02\r\r\n2,order,2026-03-02\r\r\n1,pay,2026-03-12\r\r\n", ""},
		{"blanks after the commas", "case, activity, time\n1, order, 2026-03-02\n2, \"order\", 2026-03-02\n1, pay, 2026-03-12\n", ""},
		{"capitals", "Case,ACTIVITY,Time\n1,order,2026-03-02\n2,order,2026-03-02\n1,pay,2026-03-12\n", ""},
		{"a total", "case;activity;time\n1;order;2026-03-02\n2;order;2026-03-02\n1;pay;2026-03-12\nTotal;3;\n", "the last row was passed over"},
		{"a total without a label", "case;activity;time;sum\n1;order;2026-03-02;1\n2;order;2026-03-02;2\n1;pay;2026-03-12;3\n;;;6\n", "1 row without an activity"},
		{"a remark", "case;activity;time\n1;order;2026-03-02\n2;order;2026-03-02\n1;pay;2026-03-12\n\nExported by Ann\n", "1 row without an activity"},
		{"all fields in quotes", "\"case\";\"activity\";\"time\"\n\"1\";\"order\";\"2026-03-02\"\n\"2\";\"order\";\"2026-03-02\"\n\"1\";\"pay\";\"2026-03-12\"\n", ""},
		{"decimal commas", "case;cost;activity;time\n1;1,50;order;2026-03-02\n2;2,25;order;2026-03-02\n1;3,00;pay;2026-03-12\n", ""},
		{"newest first", "case,activity,time\n1,pay,2026-03-12\n2,order,2026-03-02\n1,order,2026-03-02\n", ""},
		{"sqlcmd", "case   ,activity,time\n-------,--------,----------------\n1      ,order   ,2026-03-02\n2      ,order   ,2026-03-02\n1      ,pay     ,2026-03-12\n\n(3 rows affected)\n", "the line of dashes below the header was passed over"},
		{"psql", " case | activity |    time\n------+----------+------------\n 1    | order    | 2026-03-02\n 2    | order    | 2026-03-02\n 1    | pay      | 2026-03-12\n(3 rows)\n", "the line of dashes below the header was passed over"},
		{"day numbers", "case,activity,time\n1,order,46083.378472\n2,order,46083.4\n1,pay,46093\n", ""},
		{"a column of its own for the time of day", "case,activity,date,clock\n1,pay,02.03.2026,10:00\n2,order,02.03.2026,09:00\n1,order,02.03.2026,09:05\n", `the time from "date", the time of day from "clock"`},
		{"no times", "case,activity\n1,order\n2,order\n1,pay\n", "no times, so the steps keep the order"},
		{"some times are missing", "case,activity,time\n1,order,\n2,order,2026-03-02\n1,pay,2026-03-12\n", "1 step has no time"},
		{"a German sheet", "Vorgang;Tätigkeit;Zeitpunkt\n1;order;02.03.2026 09:05\n2;order;02.03.2026 09:05\n1;pay;12.03.2026 10:00\n", `the activity from "Tätigkeit"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for how, text := range map[string]string{
				"UTF-8": tc.text, "with a mark": "\ufeff" + tc.text, "UTF-16": encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), tc.text),
				"Windows-1252": encoded(charmap.Windows1252, tc.text), "gzip": gz(tc.text), "ZIP": zipped("log.csv", tc.text),
			} {
				got, noted, err := readNotes(text, "log.csv", Options{})
				if got = reorder(withoutLines(got)); err != nil || got != want || !strings.Contains(strings.Join(noted, "\n"), tc.note) {
					t.Errorf("%s: got %v\n%s\nnotes %q", how, err, got, noted)
				}
				for _, note := range noted {
					if tc.note == "" && strings.Contains(note, "passed over") {
						t.Errorf("%s: %s", how, note)
					}
				}
			}
		})
	}
}

// reorder sorts the lines of the two cases.
func reorder(cases string) string {
	first, second, _ := strings.Cut(cases, "\n")
	if strings.HasPrefix(first, "2") {
		return second + first + "\n"
	}
	return cases
}

// What cannot be certain is refused, with the cause.
func TestSheetsRefused(t *testing.T) {
	for _, tc := range []struct{ name, text, want string }{
		{"two columns for the case", "case,case id,activity,time\n1,1,A,2026-03-02\n", `found no column for the case; there are "case", "case id", "activity", "time", and it may be "case", "case id"`},
		{"two times of day", "case,activity,Date,Start time,End time\n1,A,2026-03-02,09:00,10:00\n", `log.csv:1: "Date" has no time of day, and "Start time", "End time" may have it; --timestamp "Date" --timestamp "Start time" reads both`},
		{"two times", "case,activity,start,end\n1,A,2026-03-02,2026-03-03\n", `and it may be "start", "end": name the right one with --timestamp`},
		{"no activity", "case,time\n1,2026-03-02\n", `for the activity`},
		{"no header", "7,order,2026-03-02 09:05\n7,pay,2026-03-13 14:00\n", "this line has a time, so the names of the columns may be missing"},
		{"a column for each activity", "order_id,ordered_at,paid_at\n7,2026-03-02,2026-03-03\n8,2026-03-02,\n", "write a line for each step instead"},
		{"columns of a fixed width", "case id  activity  time\n7  order  2026-03-02\n", "name the character between them with --delimiter"},
		{"two identifiers", "event_id,user_id,event,ts\n1,ann,login,1772442300\n2,ann,buy,1772442400\n", `it may be "event_id", "user_id"`},
		{"the number of the row", "id,event,ts\n1,login,1772442300\n2,buy,1772442400\n", `found no column for the case`},
		{"an unquoted decimal comma", "case,activity,time\n1,A,2026-03-02 10:00:00,5\n", "does not have the 3 fields"},
		{"cut off", "case,activity,time\n1,A,2026-03-02\n1,B", "log.csv:3: the record does not have the 3 fields"},
		{"the case only once for each group", "case,activity,time\n1,A,2026-03-02\n,B,2026-03-03\n", "log.csv:3: case is empty"},
	} {
		_, err := read(tc.text, "log.csv", Options{})
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %s", tc.name, err, tc.want)
		}
	}
}

// The order of the events is that of their times, and a note tells where the times do not show it.
func TestOrderOfSheets(t *testing.T) {
	const backwards, days, open = "so it was read backwards", "a date without a time of day", "which came first is not certain"
	for _, tc := range []struct{ name, text, timestamp, want, note string }{
		{"days, newest first", "case,activity,time\n2,pay,2026-03-04\n2,order,2026-03-04\n1,pay,2026-03-03\n1,order,2026-03-03\n", "", "2: order@3 pay@2\n1: order@5 pay@4\n", backwards},
		{"days, oldest first", "case,activity,time\n1,order,2026-03-03\n1,pay,2026-03-03\n2,order,2026-03-04\n2,pay,2026-03-04\n", "", "1: order@2 pay@3\n2: order@4 pay@5\n", open},
		{"days, cases in no order", "case,activity,time\n1,order,2026-03-03\n1,pay,2026-03-03\n2,order,2026-03-04\n3,order,2026-03-02\n", "", "1: order@2 pay@3\n2: order@4\n3: order@5\n", open},
		{"one day", "case,activity,time\n1,order,2026-03-03\n1,pay,2026-03-03\n", "", "1: order@2 pay@3\n", open},
		{"a day among times", "case,activity,time\n1,order,2026-03-03 09:00\n1,pay,2026-03-03\n", "", "1: pay@3 order@2\n", "1 row has " + days + " (first in line 3)"},
		{"one day, in no order", "case,activity,time\n1,approve,2026-03-04\n1,create,2026-03-01\n1,order,2026-03-04\n", "", "1: create@3 approve@2 order@4\n",
			"1 step has the same time as the step before (first in line 4), and the file has the steps in no order"},
		{"a time is missing, newest first", "case,activity,time\n1,pay,2026-03-04 10:00\n1,check,\n1,order,2026-03-04 09:00\n", "", "1: order@4 check@3 pay@2\n", "stay behind the step below them, since the newest"},
		{"midnight", "case,activity,time\n1,order,20260303090000\n1,pay,20260304000000\n", "", "1: order@2 pay@3\n", ""},
		{"a time of day is missing", "case,activity,date,clock\n1,order,2026-03-03,09:00\n1,pay,2026-03-03,\n", "", "1: pay@3 order@2\n", days},
		{"the time of day by its name", "case,activity,date,end,time\n1,pay,2026-03-03,12:00,10:00\n1,order,2026-03-03,13:00,09:00\n", "", "1: order@3 pay@2\n", `the time of day from "time"`},
		{"a duration", "case,activity,date,duration\n1,order,2026-03-03,02:00\n1,pay,2026-03-03,01:00\n", "", "1: order@2 pay@3\n", open},
		{"only the date is named", "case,activity,from,start,end\n1,order,2026-03-03,10:00,11:00\n1,pay,2026-03-03,09:00,12:00\n", "from", "1: order@2 pay@3\n", `--timestamp "from" --timestamp "start" reads both`},
	} {
		got, noted, err := readNotes(tc.text, "l.csv", Options{Columns: Columns{Timestamp: tc.timestamp}})
		notes := strings.Join(noted, "\n")
		if err != nil || got != tc.want || !strings.Contains(notes, tc.note) || tc.note == "" && len(noted) > 1 {
			t.Errorf("%s: got %v\n%s%s", tc.name, err, got, notes)
		}
	}
}

// Several columns can make up the activity, and the time.
func TestSeveralColumns(t *testing.T) {
	const text = "c,a,l,d,t\n1,A,start,2026-03-02 00:00:00,09:05\n1,A,complete,2026-03-02 00:00:00,09:04\n"
	got, err := read(text, "l.csv", Options{Columns: Columns{Case: "c", Activity: "a", Timestamp: "d"}, MoreActivity: []string{"l"}, ClockColumn: "t"})
	if want := "1: A+complete@3 A+start@2\n"; err != nil || got != want {
		t.Errorf("got %v, %s, want %s", err, got, want)
	}
}

// A file that runs backwards may have a few events that do not.
func TestNewestFirstWithExceptions(t *testing.T) {
	text := "case,activity,time\n1,entered later,2026-01-01 08:00\n1,end,2026-03-30 09:00\n"
	for day := 29; day > 0; day-- {
		text += fmt.Sprintf("1,pay,2026-03-%02d 09:05\n1,order,2026-03-%02d 09:05\n", day, day)
	}
	got, noted, err := readNotes(text, "l.csv", Options{})
	if want := "1: entered later@2 order@61 pay@60 order@59"; err != nil || !strings.HasPrefix(got, want) || !strings.Contains(strings.Join(noted, "\n"), "so it was read backwards") {
		t.Errorf("got %v, %s, notes %q", err, got, noted)
	}
}
