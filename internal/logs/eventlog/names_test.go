package eventlog

import (
	"strings"
	"testing"
	"time"
)

// What looks the same is one name, and capital letters make a difference that a note tells.
func TestNamesThatLookTheSame(t *testing.T) {
	const composed, apart = "gepr\u00fcft", "gepru\u0308ft"
	for _, tc := range []struct{ name, file, text, want, note string }{
		{"activities of a table", "l.csv", "case,activity,time\n1," + composed + ",2026-03-02\n1," + apart + ",2026-03-03\n1," + apart + ",2026-03-04\n",
			"1: " + composed + "@2 " + composed + "@3 " + composed + "@4\n", sameName},
		{"activities that are all apart", "l.csv", "case,activity,time\n1," + apart + ",2026-03-02\n1," + apart + ",2026-03-03\n", "1: " + apart + "@2 " + apart + "@3\n", ""},
		{"cases", "l.csv", "case,activity,time\n" + apart + ",a,2026-03-02\n" + composed + ",b,2026-03-03\n", apart + ": a@2 b@3\n", "instances whose letters"},
		{"XES", "l.xes", xes(trace("1", composed+" 02", apart+" 03")), "1: " + composed + "@3 " + composed + "@3\n", sameName},
		{"capitals", "l.csv", "case,activity,time\n1,Pay,2026-03-02\n1,pay,2026-03-03\n1,ship,2026-03-04\n", "1: Pay@2 pay@3 ship@4\n",
			`1 activity differs only in capital letters or blanks from another one, such as "Pay" and "pay"`},
		{"line breaks and tabs", "l.csv", "case,activity,time\n1,\"send\nbill\",2026-03-02\n1,\"send\r\nbill\",2026-03-03\n1,send\tbill,2026-03-04\n", "1: send bill@2 send bill@4 send bill@6\n", ""},
	} {
		got, noted, err := readNotes(tc.text, tc.file, Options{})
		notes := strings.Join(noted, "\n")
		if err != nil || got != tc.want || !strings.Contains(notes, tc.note) || tc.note == "" && len(noted) > 1 {
			t.Errorf("%s: got %v\n%s%s", tc.name, err, got, notes)
		}
	}
}

// Rows that are doubled throughout the file are read, and a note tells it.
func TestDoubledRows(t *testing.T) {
	const doubled = "have the instance, activity and time of another one"
	head := "case,activity,time\n"
	once := "1,order,2026-03-02 09:05\n1,pay,2026-03-02 10:00\n1,ship,2026-03-03 10:00\n"
	days := "1,call,2026-03-02\n1,call,2026-03-02\n1,order,2026-03-02\n1,pay,2026-03-02\n1,ship,2026-03-03\n"
	for _, tc := range []struct {
		name, text string
		want       string
	}{
		{"an export that was appended to itself", head + once + once, "3 steps are identical"},
		{"a join of tables", "case,activity,time,item\n1,order,2026-03-02 09:05,a\n1,pay,2026-03-02 09:05,a\n1,order,2026-03-02 09:05,b\n1,pay,2026-03-02 09:05,b\n", "2 of 4 steps " + doubled + " (first in line 4)"},
		{"none", head + once, ""},
		{"one call too many on a day", head + days, ""},
		{"days, each twice", head + days + days, "6 steps are identical"},
		{"starts and ends", "case,activity,time,lifecycle\n1,a,2026-03-02 09:05,start\n1,a,2026-03-02 09:05,complete\n", ""},
		{"no times", "case,activity\n1,a\n1,a\n", ""},
	} {
		_, noted, err := readNotes(tc.text, "l.csv", Options{})
		if notes := strings.Join(noted, "\n"); err != nil || !strings.Contains(notes, tc.want) || tc.want == "" && strings.Contains(notes, doubled) {
			t.Errorf("%s: got %v, %s", tc.name, err, notes)
		}
	}
}

// At the end of summer time, the order of the file says which of two equal local times is meant.
func TestHourThatOccursTwice(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const order, wrong = "the order of the file says which time is meant", "so the order of steps may be wrong"
	for _, tc := range []struct {
		name, rows string // each row is CASE ACTIVITY CLOCK
		want       string
		note       string
	}{
		{"oldest first", "1 a 01:30,1 b 02:50,1 c 02:10,1 d 02:20,1 e 03:05", "a 23:30 b 00:50 c 01:10 d 01:20 e 02:05", "3 steps are in the hour that occurs twice when summer time ends (first in line 3): " + order},
		{"newest first", "1 e 03:05,1 c 02:10,1 b 02:50,1 a 01:30", "a 23:30 b 00:50 c 01:10 e 02:05", order},
		{"once around", "1 a 02:10,1 b 02:50,1 c 03:00", "a 00:10 b 00:50 c 02:00", order},
		{"in no order", "1 a 02:50,1 b 02:10,1 c 01:00,1 d 05:00,1 e 04:00", "c 23:00 b 00:10 a 00:50 e 03:00 d 04:00", wrong},
		{"other hours", "1 a 01:59,1 b 03:00", "a 23:59 b 02:00", ""},
	} {
		text := "case,activity,time\n"
		for row := range strings.SplitSeq(tc.rows, ",") {
			fields := strings.Fields(row)
			text += fields[0] + "," + fields[1] + ",2026-10-25 " + fields[2] + "\n"
		}
		l, err := New(strings.NewReader(text), "l.csv", Options{TimeZone: berlin})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for c, err := range l.Cases() {
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range c.Events {
				got = append(got, e.Activity+" "+e.Time.Format("15:04"))
			}
		}
		notes := strings.Join(l.Notes(), "\n")
		if s := strings.Join(got, " "); s != tc.want || !strings.Contains(notes, tc.note) || tc.note == "" && strings.Contains(notes, "twice") {
			t.Errorf("%s: got %s, want %s\n%s", tc.name, s, tc.want, notes)
		}
	}
}

// A time that the clocks of the zone skip shows that the zone may be wrong.
func TestHourThatIsSkipped(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const want = "2 steps have a time that clocks in Europe/Berlin skip when summer time begins (first in line 3)"
	for rows, isSkipped := range map[string]bool{
		"1,a,2026-03-29 01:50\n1,b,2026-03-29 02:10\n1,c,2026-03-29 02:50\n1,d,2026-03-29 03:10\n":  true,
		"1,a,2026-03-29 01:59\n1,b,2026-03-29 03:00\n1,c,2026-03-29T01:30Z\n1,d,2026-03-29 04:10\n": false,
	} {
		_, notes, err := readNotes("case,activity,time\n"+rows, "l.csv", Options{TimeZone: berlin})
		if text := strings.Join(notes, "\n"); err != nil || strings.Contains(text, want) != isSkipped || strings.Contains(text, "skip") != isSkipped {
			t.Errorf("%s: got %v, %s", rows, err, text)
		}
	}
}

// The hour occurs twice also where clocks change by half an hour, and never where they do not change.
func TestWallClock(t *testing.T) {
	for _, tc := range []struct {
		zone, at string
		later    int64
		first    string
	}{
		{"Europe/Berlin", "2026-10-25T00:30:00Z", 3600, "2026-10-25T00:30:00Z"}, {"Europe/Berlin", "2026-10-25T01:30:00Z", 3600, "2026-10-25T00:30:00Z"},
		{"Europe/Berlin", "2026-10-25T02:00:00Z", 0, ""}, {"Europe/Berlin", "2026-10-24T23:59:59Z", 0, ""}, {"Europe/Berlin", "2026-03-29T01:00:00Z", 0, ""},
		{"Australia/Lord_Howe", "2026-04-04T15:10:00Z", 1800, "2026-04-04T14:40:00Z"}, {"Asia/Tokyo", "2026-10-25T00:30:00Z", 0, ""}, {"UTC", "2026-10-25T00:30:00Z", 0, ""},
	} {
		zone, err := time.LoadLocation(tc.zone)
		if err != nil {
			t.Fatal(err)
		}
		at, err := time.Parse(time.RFC3339, tc.at)
		if err != nil {
			t.Fatal(err)
		}
		var w wallClock
		for range 2 { // the second time, w remembers
			first, later := w.again(at.Unix(), zone)
			if later != tc.later || later > 0 && time.Unix(first, 0).UTC().Format(time.RFC3339) != tc.first {
				t.Errorf("%s at %s: got %v, %d", tc.zone, tc.at, time.Unix(first, 0).UTC(), later)
			}
		}
	}
}
