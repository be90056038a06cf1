package eventlog

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

// checkLog reads a log and checks that the cases and errors are as Case and Error document.
func checkLog(t *testing.T, data []byte, name string, opts Options) {
	l, err := New(bytes.NewReader(data), name, opts)
	if err != nil {
		checkError(t, err)
		return
	}
	defer l.Close()
	seen, failed := make(map[string]bool), false
	defer func() {
		if counts := l.Counts(); !failed && counts.open() != 0 {
			t.Errorf("the lines do not add up: %s", counts)
		}
	}()
	for c, err := range l.Cases() {
		if err != nil {
			checkError(t, err)
			failed = true
			continue
		}
		if seen[c.ID] {
			t.Fatalf("case %q twice", c.ID)
		}
		seen[c.ID] = true
		if err := spec.CheckIdentifier("case", c.ID); err != nil {
			t.Fatal(err)
		}
		if err := spec.CheckMeta(c.Meta); err != nil {
			t.Fatal(err)
		}
		if c.Begin != nil && (c.Begin.Line < 1 || c.Begin.State != "" && spec.CheckState("state", c.Begin.State) != nil) {
			t.Fatalf("begin %+v", c.Begin)
		}
		for i, e := range c.Events {
			if err := errors.Join(spec.CheckAction("activity", e.Activity), spec.CheckState("state", e.State)); err != nil {
				t.Fatal(err)
			}
			if i > 0 && opts.Format != XES && opts.Columns.Sequence == "" && !e.Time.IsZero() && e.Time.Before(c.Events[i-1].Time) {
				t.Fatalf("events out of order in case %q", c.ID)
			}
			if y := e.Time.Year(); y < 1 || y > 9999 || e.Line < 1 {
				t.Fatalf("event %+v", e)
			}
		}
	}
}

// checkError checks that the error about bad input has a type of this package.
func checkError(t *testing.T, err error) {
	t.Helper()
	var e *Error
	var m *MissingColumnError
	if !errors.As(err, &e) && !errors.As(err, &m) {
		t.Fatalf("%T: %v", err, err)
	}
}

func FuzzCSV(f *testing.F) {
	f.Add([]byte("c,a,t\n1,A,2024-01-01\n2,B,1318333540\n1,\"x\ny\",2024-01-01\n"))
	f.Add([]byte("\ufeffc;a;t\r\n1;A;11.10.2011\r\n"))
	f.Add([]byte("c,a,t\n1,__initialisation__,2024-01-01\n1,A,2024-01-01\n"))
	f.Add([]byte("c,a,t\n1,\"A"))
	f.Add([]byte("C,A,t\n0,,0"))
	f.Add([]byte("C,A,t\n1,0,20000\n1,,0001-1-1"))
	f.Add([]byte("C,A,t\n1,0,0002-1-1\n1,0,"))
	f.Add([]byte("\xff\xfec"))
	f.Add([]byte("\x1f\x8b\x08"))
	f.Add([]byte(" \nc,a,t\n1,A"))
	f.Add([]byte("c\ta\tt\tn\n1\tA\t2024-01-01\t\"x\n1\tB\t2024-01-01\ty\\\nz\"\n-\t-\t-\t\n(3 rows)\n"))
	f.Add([]byte("id,order_id,from_status,to_status,date,at\n2,1,a,b,2024-01-01,2024-01-01 09:00\n1,[1],,a,2024-01-01,0001-01-01\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkLog(t, data, "log.csv", Options{Format: CSV})
		checkLog(t, data, "log.csv", Options{Format: CSV, Columns: Columns{Case: "c", Activity: "a", Sequence: "c"}, MoreCase: []string{"a"}, Escapes: true, SkipBadLines: true})
		checkLog(t, data, "log.csv", Options{Format: CSV, Columns: short})
		checkLog(t, data, "log.csv", Options{Format: CSV, Columns: Columns{Case: "c", Activity: "a", Timestamp: "t", State: "c"}, Meta: []Meta{{Column: "a"}}, SkipCases: 1, MaxCases: 1})
	})
}

func FuzzJSON(f *testing.F) {
	f.Add([]byte(`{"c":1,"a":"A","t":"2024-01-01"}` + "\n" + `{"c":"1","a":"B","t":1318333540.5,"n":{"id":2}}` + "\n"))
	f.Add([]byte(`[{"c":[1,2],"a":null,"c":3}, {"order":{"id":1.0E7},"event":"A","seq":1}]`))
	f.Add([]byte("starting\n{\"c\":1,\"a\":\"\\u0041\"}\n{\"c\":"))
	f.Add([]byte("{\n \"events\": [{}]\n}\n{}"))
	f.Add([]byte(`[[],{"":{"":1}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkLog(t, data, "log.json", Options{Format: JSON})
		checkLog(t, data, "log.json", Options{Format: JSON, Columns: short})
		checkLog(t, data, "log.json", Options{Format: JSON, Columns: Columns{Case: "c", Activity: "a"}, MoreCase: []string{"a"}, SkipBadLines: true,
			Where: []Match{{Column: "a", Value: "B", Not: true}}, MaxCases: 1})
	})
}

func FuzzXES(f *testing.F) {
	f.Add([]byte(xes(trace("1", "A 01", "B 02") + trace("2"))))
	f.Add([]byte(xes(trace("1", "__initialisation__ 01", "B 02"))))
	f.Add([]byte(`<log><trace><string key="concept:name" value="1"><x/></string><event/></trace></log>`))
	f.Add([]byte(`<?xml version="1.0" encoding="latin1"?><log/>`))
	f.Add([]byte(`<!DOCTYPE log [<!ENTITY a "b">]><log>&a;</log>`))
	f.Add([]byte("<log><trace>"))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkLog(t, data, "log.xes", Options{Format: XES})
		checkLog(t, data, "log.xes", Options{Format: XES, SkipCases: 1, MaxCases: 1, Columns: Columns{State: "concept:name"}, Meta: []Meta{{Column: "concept:name"}}})
	})
}

// A text that is read as a time has a year that can be recorded, in each form that it allows, and a form
// that is suggested for an uncertain text reads it as the message says.
func FuzzTimestamp(f *testing.F) {
	for _, s := range []string{"2011-10-11 13:45:40.276000+02:00", "1318333540.5", "20111011", "11-Oct-2011", "2/3/26 9:05 PM", "46083,5",
		"Mon Mar  2 09:05:00 CET 2026", "2026030209", "30-12-2010:11.02", "2 de marzo de 2026", "2026-03-02T10:05+01:00[Europe/Berlin]", "1/1/0010", "1/ 1/00", "1 / 1 / 00"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, can, _ := scanTime(text)
		for left := can; left != 0; left &= left - 1 {
			form := left & -left
			at := m.at(form, nil)
			if y := at.Year(); m.missing() || y < 0 || y > 10_000 {
				t.Fatalf("%q: %v", text, at)
			}
			if can == dates || can.single() {
				continue
			}
			given, err := ParseTimeFormat(formatOf(strings.TrimSpace(text), form))
			if err != nil {
				t.Fatalf("%q: %v", text, err)
			}
			if again, readAs, err := given.read(text, nil); err != nil || !again.at(readAs, nil).Equal(at) {
				t.Fatalf("%q is %v, but %v (%v) with %s", text, at, again.at(readAs, nil), err, given)
			}
		}
	})
}

// No format makes the reader fail otherwise than with an error.
func FuzzTimeFormat(f *testing.F) {
	f.Add("dd/MM/yyyy HH:mm", "02/03/2026 09:05")
	f.Add("yyyyMMdd'T'HHmmssSSSz", "20260302T090500123Z")
	f.Add("MMM d yy h:mm a", "Mar 2 26 9:05 PM")
	f.Add("X", "1772442300")
	f.Fuzz(func(t *testing.T, format, text string) {
		given, err := ParseTimeFormat(format)
		if err != nil {
			return
		}
		if m, can, err := given.read(text, nil); err == nil && (m.missing() || can == 0) {
			t.Fatalf("%q in %q: %v", format, text, m)
		}
	})
}
