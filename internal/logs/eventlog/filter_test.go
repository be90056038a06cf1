package eventlog

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const threeCases = "case,activity,time,region\n1,A,2026-03-01,north\n2,A,2026-03-02,south\n1,B,2026-03-05,south\n3,A,2026-03-03,north\n"

func TestSelection(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 3, n, 0, 0, 0, 0, time.UTC) }
	for _, tc := range []struct {
		name, text, file string
		opts             Options
		want             string
	}{
		{"from", threeCases, "l.csv", Options{From: day(2)}, "2: A@3\n3: A@5\n"},
		{"to", threeCases, "l.csv", Options{To: day(2)}, "1: A@2 B@4\n"},
		{"from and to", threeCases, "l.csv", Options{From: day(2), To: day(3)}, "2: A@3\n"},
		{"the numbers count what is left", threeCases, "l.csv", Options{From: day(2), SkipCases: 1, MaxCases: 1}, "3: A@5\n"},
		{"the first of what is left", threeCases, "l.csv", Options{From: day(2), MaxCases: 1}, "2: A@3\n"},
		{"a column", threeCases, "l.csv", Options{Where: []Match{{Column: "region", Value: "north"}}}, "1: A@2\n3: A@5\n"},
		{"two columns", threeCases, "l.csv", Options{Where: []Match{{Column: "region", Value: "south"}, {Column: "activity", Value: "B"}}}, "1: B@4\n"},
		{"XES", xes(trace("1", "A 01") + trace("2", "A 05") + trace("3")), "l.xes", Options{From: time.Date(2024, 1, 3, 0, 0, 0, 0, time.UTC)}, "2: A@4\n"},
		{"XES, the last event first", xes(trace("1", "B 05", "A 01") + trace("2", "A 05")), "l.xes", Options{From: time.Date(2024, 1, 3, 0, 0, 0, 0, time.UTC)}, "2: A@4\n"},
	} {
		got, err := read(tc.text, tc.file, tc.opts)
		if err != nil || got != tc.want {
			t.Errorf("%s: got %v, %q, want %q", tc.name, err, got, tc.want)
		}
	}
	for want, where := range map[string]Match{"no step that fits": {Column: "region", Value: "west"}, `no column "city"`: {Column: "city", Value: "x"}} {
		if _, err := read(threeCases, "l.csv", Options{Where: []Match{where}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestSummarize(t *testing.T) {
	l, err := New(strings.NewReader(threeCases), "l.csv", Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, err := Summarize(l.Cases())
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(s.Cases, s.Events, s.First.Day(), s.Last.Day(), s.Activities, s.Variants, l.OtherColumns()) + " " + l.TimeForm()
	if want := "3 4 1 5 [{A 3} {B 1}] [{[A] 1 2} {[A B] 2 1}] [region] dates"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestParseTime(t *testing.T) {
	zone := time.FixedZone("", 3600)
	for text, want := range map[string]string{"2026-03-02": "2026-03-01T23:00:00Z", "2.3.2026 9:05": "2026-03-02T08:05:00Z", "2026-03-02T09:05Z": "2026-03-02T09:05:00Z"} {
		if got, err := ParseTime(text, zone); err != nil || got.Format(time.RFC3339) != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "2/3/2026", "soon"} {
		if got, err := ParseTime(text, zone); err == nil {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

// In XES, an attribute of the event or of the trace selects.
func TestWhereOfXES(t *testing.T) {
	by := func(region, activity string) string { return named("concept:name "+activity, "region "+region) }
	shop := func(id, shop string, events ...string) string {
		return "<trace><string key='concept:name' value='" + id + "'/><string key='shop' value='" + shop + "'/>" + strings.Join(events, "") + "</trace>"
	}
	text := xes(shop("1", "a", by("north", "A"), by("south", "B")) + shop("2", "b", by("south", "A")) + shop("3", "b", by("north", "C")) +
		named("concept:name D", "case:concept:name 4", "case:shop c", "region east"))
	for _, tc := range []struct {
		opts Options
		want string
	}{
		{Options{Where: []Match{{Column: "region", Value: "north"}}}, "1: A\n3: C\n"},
		{Options{Where: []Match{{Column: "case:shop", Value: "b"}}}, "2: A\n3: C\n"},
		{Options{Where: []Match{{Column: "case:shop", Value: "b"}, {Column: "region", Value: "north"}}}, "3: C\n"},
		{Options{Where: []Match{{Column: "region", Value: "north"}}, SkipCases: 1, MaxCases: 1}, "3: C\n"},
		{Options{Where: []Match{{Column: "case:shop", Value: "c"}}}, "4: D\n"},
		{Options{Where: []Match{{Column: "region", Value: "west"}}}, ""},
	} {
		got, err := read(text, "l.xes", tc.opts)
		if withoutLines(got) != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%+v: got %v, %s", tc.opts.Where, err, got)
		}
	}
}
