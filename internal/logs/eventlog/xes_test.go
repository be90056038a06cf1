package eventlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// readXES is read with the notes, one on each line.
func readXES(text string, opts Options) (string, error) {
	l, err := New(strings.NewReader(text), "l.xes", opts)
	if err != nil {
		return "", err
	}
	out, err := render(l)
	return out + strings.Join(l.Notes(), "\n"), err
}

// named returns an event of an XES file with attributes "key value".
func named(attributes ...string) string {
	var b strings.Builder
	b.WriteString("<event>")
	for _, a := range attributes {
		key, value, _ := strings.Cut(a, " ")
		fmt.Fprintf(&b, `<string key="%s" value="%s"/>`, key, value)
	}
	return b.String() + "</event>\n"
}

func traceOf(name string, events ...string) string {
	return `<trace><string key="concept:name" value="` + name + `"/>` + "\n" + strings.Join(events, "") + "</trace>\n"
}

func TestXESOfAllKinds(t *testing.T) {
	const life = "lifecycle:transition "
	both := []string{named("concept:name pay", life+"start"), named("concept:name pay", life+"COMPLETE"), named("concept:name ship", life+"start"), named("concept:name ship", life+"complete")}
	classifiers := `<classifier name="Activity" keys="concept:name lifecycle:transition"/><classifier name="Who" scope="event" keys="'the resource' concept:name"/>` +
		`<classifier name="Trace" scope="trace" keys="concept:name"/>`
	for _, tc := range []struct {
		name, text string
		opts       Options
		want       string
	}{
		{"no times", xes(traceOf("1", named("concept:name b"), named("concept:name a"))), Options{},
			"1: b@4 a@5\nno step has a time:timestamp: the order of the file counts"},
		{"some times, and an empty one", xes(traceOf("1", named("concept:name a", "time:timestamp 2026-01-02"), named("concept:name b"), named("concept:name c", "time:timestamp "))), Options{},
			"1: a@4 b@5 c@6\n2 steps have no time:timestamp (first in line 5): the order of the file counts"},
		{"times that go back", xes(trace("1", "A 02", "B 01", "C 03")), Options{},
			"1: A@3 B@3 C@3\n1 step is earlier than the step before (first in line 3): the order of the file counts, as XES wants it"},
		{"traces without names", xes("<trace>" + named("concept:name a", "time:timestamp 2026-01-02") + "</trace>" + traceOf("x", named("concept:name a", "time:timestamp 2026-01-02")) + "<trace/>"), Options{Prefix: "p-"},
			"p-trace-1: a@3\np-x: a@5\np-trace-3:\n2 traces have no concept:name (first in line 3): the instance is called by its position, such as trace-1\n1 trace has no steps (first in line 7)"},
		{"events outside traces join their trace", xes(traceOf("1", named("concept:name a", "time:timestamp 2026-01-02")) + named("concept:name b", "case:concept:name 1", "time:timestamp 2026-01-03") +
			named("concept:name c", "case:concept:name 2", "time:timestamp 2026-01-03") + named("concept:name d")), Options{},
			"1: a@4 b@6\n2: c@7\n1 step was passed over (first in line 8): outside of traces, a step needs the attribute case:concept:name"},
		{"only events, with the attribute of the case", xes(named("concept:name a", "order 7", "time:timestamp 2026-01-02") + named("concept:name b", "order 7", "time:timestamp 2026-01-02")), Options{Columns: Columns{Case: "order"}}, "7: a@3 b@4\n"},
		{"start and complete", xes(traceOf("1", both...)), Options{Columns: Columns{}},
			"1: pay@4 pay@5 ship@6 ship@7\nno step has a time:timestamp: the order of the file counts\n" +
				"2 of 4 steps start an activity and 2 complete one, so activities follow themselves 2 times: --lifecycle complete reads only the completed ones"},
		{"all", xes(traceOf("1", both...)), Options{Lifecycle: LifecycleAll}, "1: pay@4 pay@5 ship@6 ship@7\nno step has a time:timestamp: the order of the file counts"},
		{"complete", xes(traceOf("1", append(both, named("concept:name end"))...)), Options{Lifecycle: LifecycleComplete},
			"1: pay@5 ship@7 end@8\nno step has a time:timestamp: the order of the file counts\n2 of 5 steps were passed over: --lifecycle complete leaves them out"},
		{"start", xes(traceOf("1", both...)), Options{Lifecycle: LifecycleStart},
			"1: pay@4 ship@6\nno step has a time:timestamp: the order of the file counts\n2 of 4 steps were passed over: --lifecycle start leaves them out"},
		{"a classifier", xes(classifiers + traceOf("1", both...)), Options{Columns: Columns{Activity: "Activity"}},
			"1: pay+start@4 pay+COMPLETE@5 ship+start@6 ship+complete@7\nno step has a time:timestamp: the order of the file counts"},
		{"a classifier with a quoted key", xes(classifiers + traceOf("1", `<event><string key="the resource" value="Ann"/><string key="concept:name" value="pay"/></event>`)), Options{Columns: Columns{Activity: "Who"}},
			"1: Ann+pay@4\nno step has a time:timestamp: the order of the file counts"},
		{"an attribute of the same name comes first", xes(classifiers + traceOf("1", named("concept:name pay", "Activity x"))), Options{Columns: Columns{Activity: "Activity"}},
			"1: x@4\nno step has a time:timestamp: the order of the file counts"},
		{"several attributes", xes(traceOf("1", named("concept:name pay", "by ann"), named("concept:name pay"))), Options{MoreActivity: []string{"by"}},
			"1: pay+ann@4 pay+@5\nno step has a time:timestamp: the order of the file counts"},
		{"XML 1.1, prefixes, comments, entities and other quotes", "<?xml version='1.1'?><!DOCTYPE log><x:log xmlns:x='u'><!-- <trace> --><x:trace><x:string key='concept:name' value='1'/>\n" +
			"<x:event ><x:string value='a &amp; &#98;' key='concept:name' ></x:string></x:event></x:trace></x:log>", Options{}, "1: a & b@2\nno step has a time:timestamp: the order of the file counts"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got, err := readXES(tc.text, tc.opts); err != nil || got != tc.want {
				t.Errorf("got %v\n%s\nwant\n%s", err, got, tc.want)
			}
		})
	}
}

func TestXESErrors(t *testing.T) {
	long := strings.Repeat("x", 2*maxToken)
	for _, tc := range []struct{ name, text, want string }{
		{"events of no case", xes(named("concept:name a")), `l.xes:3: no event is in a <trace>, and none has the attribute "case:concept:name"`},
		{"a comment that never ends", xes("<!--" + long), "l.xes:3: cannot be read as XML: a record or element is longer than"},
		{"a text that never ends", xes(long), "l.xes:2: cannot be read as XML: a record or element is longer than"},
		{"white space that never ends", xes(strings.Repeat(" ", 2*maxToken)), "l.xes:2: cannot be read as XML: a record or element is longer than"},
		{"an entity that the log defines", `<!DOCTYPE log [<!ENTITY a "b">]><log><trace><string key="concept:name" value="&a;"/></trace></log>`, `l.xes:1: cannot be read as XML: "&a;" is not a character`},
		{"a missing quote", xes(`<trace><string key="concept:name value="1"/>`), "l.xes:3: cannot be read as XML"},
		{"a bare ampersand", xes(trace("a & b", "A 01")), "l.xes:3: cannot be read as XML: & is not followed by the name of a character and ;: write &amp;"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, err := read(tc.text, "l.xes", Options{})
			var e *Error
			if !errors.As(err, &e) || !strings.HasPrefix(err.Error(), tc.want) {
				t.Errorf("got  %v\nwant %s ...", err, tc.want)
			}
		})
	}
}

// endless repeats a text forever after a beginning.
type endless struct {
	begin io.Reader
	text  string
	at    int
}

func (e *endless) Read(p []byte) (int, error) {
	if n, err := e.begin.Read(p); err == nil {
		return n, nil
	}
	n := copy(p, e.text[e.at:])
	e.at = (e.at + n) % len(e.text)
	return n, nil
}

// Attributes that never end are refused, wherever they stand.
func TestXESEndlessAttributes(t *testing.T) {
	long.Only(t)
	for begin, want := range map[string]string{"<log>": "the log has more", "<log><trace>": "the trace has more", "<log><trace><event>": "the event has more"} {
		l, err := New(&endless{begin: strings.NewReader(begin), text: "<x/>"}, "l.xes", Options{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = render(l); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", begin, err)
		}
	}
}

// In a log that is too large to read ahead, an event outside the traces comes too late for its trace.
func TestXESLateEvents(t *testing.T) {
	var b strings.Builder
	for i := range 3 {
		b.WriteString(traceOf(fmt.Sprint(i), strings.Repeat(named("concept:name a"), maxAhead/2+1)))
	}
	l, err := New(strings.NewReader(xes(b.String()+named("concept:name b", "case:concept:name 0")+named("concept:name b", "case:concept:name 2"))), "l.xes", Options{})
	if err != nil {
		t.Fatal(err)
	}
	var events []int
	for c, err := range l.Cases() {
		if err != nil {
			t.Fatal(err)
		}
		events = append(events, len(c.Events))
	}
	if want := []int{maxAhead/2 + 1, maxAhead/2 + 1, maxAhead/2 + 2}; !slices.Equal(events, want) {
		t.Errorf("events %v, want %v", events, want)
	}
	if notes := strings.Join(l.Notes(), "\n"); !strings.Contains(notes, "1 step was passed over") {
		t.Errorf("notes %s", notes)
	}
}

func TestClassifierKeys(t *testing.T) {
	for text, want := range map[string][]string{
		"": nil, " a ": {"a"}, "a b:c": {"a", "b:c"}, "'a b' c": {"a b", "c"}, "'a b'": {"a b"}, "'a": {"a"}, "a\n\t'b'": {"a", "b"}, "''": {""},
	} {
		if got := classifierKeys(text); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// Programs write XES with small faults, which leave no doubt about what is meant.
func TestXESOfPrograms(t *testing.T) {
	const order = `<event><string key="concept:name" value="order"/><date key="time:timestamp" value="2026-03-02T09:05:00.000+0100"/>`
	const pay = `<event><string key="concept:name" value="pay"/><date key="time:timestamp" value="2026-03-03T09:05:00.000+0100"/>`
	const name = `<string key="concept:name" value="7"/>`
	for _, tc := range []struct{ name, text, want string }{
		{"a blank line above the declaration", "\n <?xml version='1.0'?><log><trace>" + name + order + "</event></trace></log>", "7: order"},
		{"times as texts", `<log><trace>` + name + `<event><string key="concept:name" value="order"/><string key="time:timestamp" value="2026/03/02 09:05:00.000"/></event></trace></log>`, "7: order"},
		{"the case in the events", `<log><trace>` + order + `<string key="case:concept:name" value="7"/></event>` + pay + `<string key="case:concept:name" value="7"/></event></trace></log>`, "7: order pay"},
		{"an empty name of the trace", `<log><trace><string key="concept:name" value=""/>` + order + `</event></trace></log>`, "trace-1: order"},
		{"a number as the name of the trace", `<log><trace><int key="concept:name" value="7"/>` + order + `</event></trace></log>`, "7: order"},
		{"a line break in an activity", `<log><trace>` + name + "<event><string key='concept:name' value='send\n bill '/></event><event><string key='concept:name' value='send\n bill '/></event></trace></log>", "7: send  bill send  bill"},
		{"a time that is NULL", `<log><trace>` + name + order + `</event><event><string key="concept:name" value="pay"/><date key="time:timestamp" value="NULL"/></event></trace></log>`, "7: order pay"},
		{"the attributes of the trace behind its events", `<log><trace>` + order + `</event>` + name + `</trace></log>`, "7: order"},
		{"attributes within attributes", `<log><trace><string key="concept:name" value="7"><string key="concept:name" value="x"/></string>` + order + `<string key="a" value="b"><string key="concept:name" value="x"/></string></event></trace></log>`, "7: order"},
		{"text behind the log", `<log><trace>` + name + order + "</event></trace></log>\nend of file", "7: order"},
	} {
		got, err := read(tc.text, "l.xes", Options{})
		if err != nil || strings.TrimSpace(withoutLines(got)) != tc.want {
			t.Errorf("%s: got %v, %s, want %s", tc.name, err, got, tc.want)
		}
	}
	for text, want := range map[string]string{
		`<log><trace>` + name + order + `</event><event><string key="x" value="y"/></event></trace></log>`:                                                       "the event has no concept:name, and those before it have one",
		`<log><trace>` + name + `<event><string key="concept:name" value="order"/><string key="time:timestamp" value="02/03/2026 09:05"/></event></trace></log>`: `may be 2026-03-02 09:05 with --time-format "d/M/yyyy"`,
	} {
		if _, err := read(text, "l.xes", Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
