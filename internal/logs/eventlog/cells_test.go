package eventlog

import (
	"strings"
	"testing"
)

// Cells have blanks and words of databases and spreadsheets, which are no names.
func TestCells(t *testing.T) {
	const padded = "activities that differ only in blanks were read as one"
	for _, tc := range []struct{ name, text, want, note string }{
		{"blanks around activities", "case,activity,time\n1,order ,2026-03-02\n1,order,2026-03-03\n1,\u00a0pay\u00a0,2026-03-04\n", "1: order@2 order@3 pay@4\n", padded + " (line 3)"},
		{"blanks in later rows", "case,activity,time\n1,order,2026-03-02\n1,order\u200b,2026-03-03\n", "1: order@2 order@3\n", padded + " (line 3)"},
		{"blanks between words", "case,activity,time\n1,send bill,2026-03-02\n1,send\u00a0bill,2026-03-03\n", "1: send bill@2 send bill@3\n", padded + " (line 3)"},
		{"blanks around cases", "case,activity,time\n1,order,2026-03-02\n1\u00a0,pay,2026-03-03\n", "1: order@2 pay@3\n", "instances that differ only in blanks were read as one (line 3)"},
		{"blanks in the first row alone", "case,activity,time\n1,order ,2026-03-02\n1,order ,2026-03-03\n1,order,2026-03-04\n", "1: order@2 order@3 order@4\n", padded + " (line 4)"},
		{"joined files", "case,activity\n1,order\n\ufeffcase,activity\n1,pay\ncase,activity\n", "1: order@2 pay@4\n", "the header stands again in 2 rows"},
		{"joined files with times", "case,activity,time\n1,order,2026-03-02\ncase,activity,time\n2,order,2026-03-03\n", "1: order@2\n2: order@4\n", "the header stands again in a row"},
		{"columns of a fixed width", "case,activity,time\n1  ,order ,2026-03-02\n1  ,pay   ,2026-03-03\n1  ,order ,2026-03-04\n", "1: order@2 pay@3 order@4\n", "-"},
		{"NULL as a time", "case,activity,time\n1,order,2026-03-02\n1,pay,NULL\n1,ship,2026-03-04\n1,end,0000-00-00 00:00:00\n", "1: order@2 pay@3 ship@4 end@5\n", "2 steps have no time"},
		{"NULL as activity and time", "case,activity,time\n1,order,2026-03-02\n1,\\N,\\N\n1,pay,2026-03-04\n", "1: order@2 pay@4\n", "1 row without an activity"},
		{"errors of a formula", "case,activity,time\n1,order,2026-03-02\n#N/A,#REF!,#N/A\n1,pay,2026-03-04\n", "1: order@2 pay@4\n", "1 empty row was passed over"},
		{"numbers in a short form with all their digits", "case;activity;time\n4.711E+03;order;2026-03-02\n4711;pay;2026-03-03\n4,712E+03;order;2026-03-04\n4.711E+03;end;2026-03-04\n", "4711: order@2 pay@3 end@5\n4712: order@4\n", "-"},
		{"names that are none of these", "case,activity,time\nN/A,none,2026-03-02\nN/A,Nan Li,2026-03-03\nN/A,#7,2026-03-04\n", "N/A: none@2 Nan Li@3 #7@4\n", "-"},
	} {
		got, noted, err := readNotes(tc.text, "l.csv", Options{})
		notes := strings.Join(noted, "\n")
		if err != nil || got != tc.want || tc.note != "-" && !strings.Contains(notes, tc.note) || tc.note == "-" && len(noted) > 1 {
			t.Errorf("%s: got %v\n%s%s", tc.name, err, got, notes)
		}
	}
}

// What stands for no value, or for several, is no case.
func TestCellsRefused(t *testing.T) {
	for cell, want := range map[string]string{
		"NULL": `l.csv:2: case is "NULL", which stands for a missing value`, "#N/A": `l.csv:2: case is "#N/A"`, "\u00a0": "l.csv:2: case is empty", "(null)": `l.csv:2: case is "(null)"`,
		"4.50001E+11": `l.csv:2: case: "4.50001E+11" may stand for several instances; a spreadsheet has rounded`,
		`"4,5E+11"`:   `"4,5E+11" may stand for several instances`,
		"########":    "too narrow",
	} {
		_, err := read("case,activity,time\n"+cell+",order,2026-03-02\n", "l.csv", Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", cell, err, want)
		}
	}
	_, err := read("case,activity,time\n1,NULL,2026-03-02\n", "l.csv", Options{})
	if err == nil || !strings.HasPrefix(err.Error(), `l.csv:2: activity is "NULL"`) {
		t.Errorf("an activity NULL: %v", err)
	}
}

// Of several columns with times, the chosen one must have those of the events.
func TestTimesOfTheCase(t *testing.T) {
	const head = "order_id,status,created_at,updated_at\n"
	const asked = `"created_at" has the same time in all rows of an instance, so it may not be the time of the steps; that may be "updated_at"; name the right one with --timestamp`
	for _, tc := range []struct{ name, text, timestamp, want, err string }{
		{"one creation for each case", head + "1,paid,2026-03-01,2026-03-03\n1,new,2026-03-01,2026-03-02\n", "", "", asked},
		{"the user names the column", head + "1,paid,2026-03-01,2026-03-03\n1,new,2026-03-01,2026-03-02\n", "updated_at", "1: new@3 paid@2\n", ""},
		{"the user insists", head + "1,paid,2026-03-01,2026-03-03\n1,new,2026-03-01,2026-03-02\n", "created_at", "1: paid@2 new@3\n", ""},
		{"the chosen column has several times", head + "1,paid,2026-03-02,2026-03-03\n1,new,2026-03-01,2026-03-02\n", "", "1: new@3 paid@2\n", ""},
		{"no column has several times", head + "1,new,2026-03-01,2026-03-03\n1,paid,2026-03-01,2026-03-03\n", "", "1: new@2 paid@3\n", ""},
		{"one event for each case", head + "1,new,2026-03-01,2026-03-03\n2,new,2026-03-02,2026-03-04\n", "", "1: new@2\n2: new@3\n", ""},
	} {
		got, err := read(tc.text, "l.csv", Options{Columns: Columns{Timestamp: tc.timestamp}})
		if tc.err != "" {
			if err == nil || !strings.Contains(err.Error(), tc.err) {
				t.Errorf("%s: got %v", tc.name, err)
			}
		} else if err != nil || got != tc.want {
			t.Errorf("%s: got %v, %s", tc.name, err, got)
		}
	}
}
