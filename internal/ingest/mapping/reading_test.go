package mapping

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func specOf(t testing.TB, rest string) *typesv1.Specification {
	t.Helper()
	s, err := compile.Parse("s.yaml", []byte("name: job\ntransitions: [[new, fetch, active], [active, finish, done]]\n"+rest))
	if err != nil {
		t.Fatal(err)
	}
	return s.Proto()
}

// recordsOf makes a record of each value of JSON. They are separated by "|".
func recordsOf(values string) (records []string) {
	for v := range strings.SplitSeq(values, "|") {
		records = append(records, `{"case":1,"activity":"fetch","v":`+v+`}`)
	}
	return records
}

// mapAll returns what show makes of the step of each record, or the error, and all warnings.
func mapAll(p *Mapper, records []string, show func(*spexv1.TransitionRequest) string) (got string, warnings []string) {
	var shown []string
	for _, record := range records {
		if steps, err := p.Map(&source.Record{JSON: record}); err != nil {
			shown = append(shown, "bad")
			warnings = append(warnings, err.Error())
		} else {
			shown = append(shown, cmp.Or(show(steps[0]), "-"))
		}
		warnings = append(warnings, p.TakeWarnings()...)
	}
	return strings.Join(shown, "|"), warnings
}

// checkWarnings wants one warning for each of the parts of want, which are separated by "|".
func checkWarnings(t *testing.T, name string, got []string, want string) {
	t.Helper()
	if !slices.EqualFunc(got, strings.FieldsFunc(want, func(r rune) bool { return r == '|' }), strings.Contains) {
		t.Errorf("%s: the warnings are %q, want %q", name, got, want)
	}
}

// asLog returns what the reader of event logs makes of the same records.
func asLog(t *testing.T, p *Mapper, records []string, opts eventlog.Options, kind typesv1.DataType, show func(eventlog.Event) string) string {
	t.Helper()
	opts.TimeFormat, opts.TimeZone, opts.DecimalMark = p.m.notation.TimeFormat, p.m.notation.TimeZone, p.m.notation.DecimalMark
	l, err := eventlog.New(strings.NewReader(strings.Join(records, "\n")), "log.jsonl", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.Declare([]eventlog.Field{{Name: "v", Type: kind, OfEvent: true}})
	shown := make([]string, len(records))
	for c, err := range l.Cases() {
		if err != nil {
			return "refused"
		}
		for _, e := range c.Events {
			shown[e.Line-1] = cmp.Or(show(e), "-")
		}
	}
	return strings.Join(shown, "|")
}

func TestFieldsAreReadAsInLogs(t *testing.T) {
	// log is set where the whole column gives another result than the records so far.
	for _, c := range []struct{ kind, settings, values, want, warnings, log string }{
		{kind: "number", values: `"$1,234.50"|"-$0.99"|"($3.00)"|"$2,000"`, want: "1234.50|-0.99|-3.00|2000"},
		{kind: "number", values: `"7,25"|"3.500"|19|"NaN"|""`, want: "7.25|3500|19|-|-"},
		{kind: "number", values: `"7,25"|3.125`, want: "7.25|3.125"},
		{kind: "number", settings: "decimal_mark: comma", values: `"3.500"|"3,500"`, want: "3500|3.500"},
		{kind: "number", values: `"3.500"|"7,25"`, want: "3.500|7.25", log: "3500|7.25", warnings: "if it means 3500, give decimal_mark: comma|may have been misread"},
		{kind: "number", values: `"3,500"|"4,500"`, want: "3,500 (ambiguous)|4,500 (ambiguous)", log: "refused", warnings: "3500 with decimal_mark: point"},
		{kind: "number", values: `1.1000000000000001|0.7000000000000001|"many"`, want: "1.1|0.7|many", warnings: "floating point|no amount"},
		{kind: "time", values: `1767225600|"1767225600500"|1.7672256e+09|"20260101000000"`, want: "2026-01-01T00:00:00Z|2026-01-01T00:00:00.5Z|2026-01-01T00:00:00Z|2026-01-01T00:00:00Z", warnings: "names no zone"},
		{kind: "time", settings: "time_zone: Asia/Tokyo", values: `"2026-05-02"|"2026-05-02 09:00"|"2026-05-02T09:00:00-04:00"`, want: "2026-05-01T15:00:00Z|2026-05-02T00:00:00Z|2026-05-02T13:00:00Z"},
		{kind: "time", values: `"0001-01-01T00:00:00Z"|0|"1970-01-01T00:00:00Z"|"0000-00-00 00:00:00"|"9999-12-31T00:00:00Z"`, want: "-|-|-|-|9999-12-31T00:00:00Z", warnings: "counts as missing"},
		{kind: "time", settings: "time_zone: UTC", values: `"05/02/2026"|"25/02/2026"|"05/02/2026"|"1970-01-01"`, want: "05/02/2026|2026-02-25T00:00:00Z|2026-02-05T00:00:00Z|1970-01-01T00:00:00Z",
			log: "2026-02-05T00:00:00Z|2026-02-25T00:00:00Z|2026-02-05T00:00:00Z|1970-01-01T00:00:00Z", warnings: `with time_format "d/M/yyyy"`},
		{kind: "duration", values: `"P1DT12H"|"00:00:45"|"2d"|"P1M"|600`, want: "36h0m0s|45s|2d|P1M|600", warnings: "no fixed length"},
		{kind: "bool", values: `true|"t"|0|"maybe"`, want: "true|true|false|maybe", warnings: "neither true nor false"},
		{kind: "text", values: `7.0|"7.0"|"1,5"`, want: "7|7.0|1,5"},
	} {
		p, def, records := mapperOf(t, "steps: [{spec: job, id: e.case, action: e.activity, data: {v: e.v}}]\n"+c.settings), specOf(t, "data: {v: "+c.kind+"}"), recordsOf(c.values)
		p.Declare("job", def)
		got, warnings := mapAll(p, records, func(s *spexv1.TransitionRequest) string { return s.Data["v"] })
		if checkWarnings(t, c.values, warnings, c.warnings); got != c.want {
			t.Errorf("%s: got %s, want %s", c.values, got, c.want)
		}
		opts := eventlog.Options{Columns: eventlog.Columns{Timestamp: eventlog.NoColumn}}
		if got := asLog(t, p, records, opts, def.Data[0].Type, func(e eventlog.Event) string { return e.Data.Map()["v"] }); got != cmp.Or(c.log, c.want) {
			t.Errorf("%s: a log has %s, want %s", c.values, got, cmp.Or(c.log, c.want))
		}
	}
}

func TestTimesAreReadAsInLogs(t *testing.T) {
	show := func(at time.Time) string {
		if at.IsZero() {
			return ""
		}
		return strings.TrimPrefix(at.Format("2006-01-02 15:04:05.999"), "2026-")
	}
	const at = "01-31 18:00:00.25"
	for _, c := range []struct{ settings, values, want, warnings, log string }{
		{values: `"2026-01-31T18:00:00.25Z"|"2026-01-31 19:00:00.25+01"|"2026-01-31T13:00:00,250-0500"|"2026-01-31 18:00:00.25 +0000 UTC"`, want: at + strings.Repeat("|"+at, 3)},
		{values: `1769882400.25|1769882400250|1769882400250.0|1769882400250000|1769882400250000000|1.76988240025E9`, want: at + strings.Repeat("|"+at, 5), log: "refused"},
		{values: `"Sat, 31 Jan 2026 18:00:00 GMT"|"31/Jan/2026:20:00:00 +0100"`, want: "01-31 18:00:00|01-31 19:00:00"},
		{values: `20260131|20260131180000|"2026-02-01 08:00"`, want: "01-31 00:00:00|01-31 18:00:00|02-01 08:00:00", warnings: "name their zone with the key time_zone"},
		{settings: "time_zone: UTC", values: `20260131|20261331`, want: "01-31 00:00:00|bad", warnings: "describe the form with time_format", log: "refused"},
		{settings: "time_zone: Europe/Paris", values: `"2026-03-29 01:55"|"2026-03-29 03:05"`, want: "03-29 00:55:00|03-29 01:05:00"},
		{settings: "time_zone: Europe/Paris", values: `"2026-10-25 02:50"|"2026-10-25 02:10"|"2026-10-25 02:55"|"2026-10-25 03:05"`,
			want: "10-25 00:50:00|10-25 01:10:00|10-25 01:55:00|10-25 02:05:00", warnings: "occurs twice", log: "any"},
		{settings: "time_zone: America/Denver", values: `"2026-01-31 11:00:00 MST"`, want: "01-31 18:00:00"},
		{settings: "time_zone: '+02:00'\ntime_format: dd/MM/yyyy", values: `"01/02/2026 10:00"`, want: "02-01 08:00:00"},
		{values: `"01/02/2026 10:00Z"`, want: "bad", warnings: `with time_format "M/d/yyyy"`, log: "refused"},
		{values: `"2026-01-31T18:00:00Z"|"0001-01-01T00:00:00Z"|"1970-01-01T01:00:00+01:00"`, want: "01-31 18:00:00|-|-", warnings: "counts as missing"},
		{values: `12.5|43200`, want: "1970-01-01 00:00:12.5|1970-01-01 12:00:00", warnings: "a number since 1970", log: "refused"},
		{settings: "time_format: X", values: `43200`, want: "1970-01-01 12:00:00"},
		{values: `2026013118`, want: "2034-03-15 05:25:18", warnings: "time_format: yyyyMMddHH", log: "refused"},
	} {
		p, records := mapperOf(t, "steps: [{spec: job, id: e.case, action: e.activity, time: e.v}]\n"+c.settings), recordsOf(c.values)
		got, warnings := mapAll(p, records, func(s *spexv1.TransitionRequest) string {
			if s.EventTime == nil {
				return ""
			}
			return show(s.EventTime.AsTime())
		})
		if checkWarnings(t, c.values, warnings, c.warnings); got != c.want {
			t.Errorf("%s: got %s, want %s", c.values, got, c.want)
		}
		opts := eventlog.Options{Columns: eventlog.Columns{Timestamp: "v"}}
		if got := asLog(t, p, records, opts, 0, func(e eventlog.Event) string { return show(e.Time) }); got != cmp.Or(c.log, c.want) && c.log != "any" {
			t.Errorf("%s: a log has %s, want %s", c.values, got, cmp.Or(c.log, c.want))
		}
	}
}

func TestNumbersAsNames(t *testing.T) {
	p := mapperOf(t, "steps: [{spec: job, id: e.v, state: e.v}]")
	p.Declare("job", &typesv1.Specification{Transitions: []*typesv1.Transition{{From: "1", Action: "a", To: "2.0"}}})
	got, warnings := mapAll(p, recordsOf(`1|1.0|"1.0"|2.0|4.2E1|1.5|1.0E20`), func(s *spexv1.TransitionRequest) string { return s.Id + " " + s.ToState })
	if checkWarnings(t, "ids", warnings, "the number 1.0 names the instance 1|1.0E20 may have lost digits"); got != "1 1|1 1|1.0 1.0|2 2.0|42 42|1.5 1.5|1.0E20 1.0E20" {
		t.Error(got)
	}
}

func TestDroppedRemainderIsNamedOnce(t *testing.T) {
	p := mapperOf(t, "steps: [{spec: job, id: e.case, action: e.activity, data: {whole: e.v / 100, exact: e.v / 100.0}}]")
	got, warnings := mapAll(p, recordsOf("500|1250|1"), func(s *spexv1.TransitionRequest) string { return s.Data["whole"] + " " + s.Data["exact"] })
	if checkWarnings(t, "division", warnings, "data.whole (m.yaml:3): 1250 / 100 gives 12"); got != "5 5|12 12.5|0 0.01" || !strings.Contains(warnings[0], "/ 100.0") {
		t.Error(got, warnings)
	}
}

func TestMappingIsComparedWithItsSpecification(t *testing.T) {
	const (
		judges = "model: specification\n"
		rule   = "data: {amount: number, limit: number, shop: text}\nrules: [{name: small, action: fetch, per: [shop], require: data.amount <= meta.limit}]"
	)
	for _, c := range []struct{ spec, step, settings, want string }{
		{spec: judges, step: `action: '"fetc"', state: '"Active"'`, want: `m.yaml:3: action: the specification job has no action "fetc" (did you mean "fetch"?)|no state "Active" (did you mean "active"?)`},
		{spec: judges, step: `state: '{1: "new", 2: "purged"}[e.n]', from: 'e.?old.orValue("")'`, want: `no state "purged" (it has "active", "done" and "new")`},
		{spec: "model: learned\n", step: `state: 'e.ok ? "purged" : "activ"'`, want: `no state "activ"`},
		{spec: judges, step: `action: e.a, begins: 'e.a in ["start", "fecth"]', when: 'e.a in ["start", "fetch", "purge"] && e.b == "x"'`, want: `when: the specification job has no action "purge"|begins: the specification job has no action "fecth"`},
		{spec: judges, step: `state: e.s, when: e.s != "debug" && e.s != "don"`, want: `no state "don"`},
		{spec: judges, step: `state: e.s`, settings: "on_delete: {action: purge}", want: `m.yaml:4: on_delete: the specification job has no action "purge"`},
		{spec: rule, step: `state: e.s, data: {amount: e.a, note: e.n}, meta: {limit: e.l, shop: e.s}`},
		{spec: rule, step: `state: e.s, data: {amuont: e.a, shop: e.s}, meta: {limit: e.l}`, want: `data: the specification job has no field "amuont" (did you mean "amount"?)`},
		{spec: rule, step: `state: e.s, data: {total: e.a, limit: e.l}`, want: "the rule small of job reads data.amount, which no step|reads meta.limit|reads data.shop"},
	} {
		checkWarnings(t, c.step, mapperOf(t, "steps: [{spec: job, id: e.id, "+c.step+"}]\n"+c.settings).Declare("job", specOf(t, c.spec)), c.want)
	}
}

func TestRevert(t *testing.T) {
	p := mapperOf(t, "steps: [{spec: job, id: e.id, state: e.s, event_id: e.id, data: {ttl: e.ttl, sum: e.a + 0.2}}]")
	p.Declare("job", specOf(t, "data: {ttl: duration}"))
	r := source.Record{JSON: `{"id":1,"s":2.0,"ttl":"PT1M","a":0.1}`}
	steps, err := p.Map(&r)
	if err != nil {
		t.Fatal(err)
	}
	s := steps[0]
	got := fmt.Sprintln(s.ToState, s.Data)
	changed := p.m.Revert(s, &r)
	got += fmt.Sprintln(changed, s.ToState, s.Data, p.m.Revert(s, &r))
	if got != "2 map[sum:0.3 ttl:1m0s]\ntrue 2.0 map[sum:0.30000000000000004 ttl:PT1M] false\n" {
		t.Error(got)
	}
}
