package eventlog

import (
	"strings"
	"testing"
	"time"
)

// export is a file with what is right for it: the cases as read shows them without lines, or an error. says is a part of a note
// or of the error. If it is empty, no note may follow that about the columns.
type export struct {
	name, text string
	opts       Options
	want, says string
}

// refused, as export.want, means an error.
const refused = "refused"

// paid is what most files have.
const paid = "1: order pay\n"

func checkExports(t *testing.T, exports []export) {
	t.Helper()
	for _, e := range exports {
		got, noted, err := readNotes(e.text, "export", e.opts)
		said := strings.Join(noted, "\n")
		if got = withoutLines(got); err != nil {
			got, said = refused, err.Error()
		}
		if got != e.want || !strings.Contains(said, e.says) || e.says == "" && len(noted) > 1 {
			t.Errorf("%s: got\n%s\n%s\nwant\n%s\n%s", e.name, got, said, e.want, e.says)
		}
	}
}

func in(t *testing.T, name string) Options {
	t.Helper()
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return Options{TimeZone: zone}
}

func not(column, value string) Options {
	return Options{Where: []Match{{Column: column, Value: value, Not: true}}}
}

func TestNumbersThatAreNoTimes(t *testing.T) {
	const numbers = "was not read as the time: it has plain numbers"
	checkExports(t, []export{
		{"prices", "order_id,event,price\n1,order,46100.5\n1,pay,46000.25\n", Options{}, paid, `"price" ` + numbers},
		{"telephones", "order_id,event,phone\n1,order,2125550199\n1,pay,2125550100\n", Options{}, paid, numbers},
		{"accounts", "order_id,event,candidate_id\n1,order,1772442300999\n1,pay,1772442300111\n", Options{}, paid, numbers},
		{"durations", "order_id,event,response_time\n1,order,45000\n1,pay,31000\n", Options{}, paid, numbers},
		{"postal codes in a sheet", workbook(t, "Log", [][]any{{"order_id", "event", "zip"}, {1, "order", 60311}, {1, "pay", 20095}}), Options{}, paid, numbers},
		{"an amount beside the times", "order_id,event,total,booked\n1,pay,30000,2026-03-02 10:00\n1,order,40000,2026-03-02 09:00\n", Options{}, paid, ""},
		{"a name that says it", "order_id,event,sentAt\n1,pay,1772442301\n1,order,1772442300\n", Options{}, paid, ""},
		{"a sheet that shows dates", workbook(t, "Log", [][]any{{"order_id", "event", "Erfasst"}, {1, "pay", time.Unix(1772446000, 0).UTC()}, {1, "order", time.Unix(1772442300, 0).UTC()}}), Options{}, paid, ""},
		{"a user who says it", "order_id,event,x\n1,pay,46101\n1,order,46100\n", Options{Columns: Columns{Timestamp: "x"}}, paid, ""},
		{"a user who wants no times", "order_id,event,time\n1,order,7 min\n1,pay,2 min\n", Options{Columns: Columns{Timestamp: NoColumn}}, paid, ""},
	})
}

func TestDaysBesideTimes(t *testing.T) {
	checkExports(t, []export{
		{"a partition", "date,order_id,event,logged\n2026-03-02,1,pay,2026-03-02T09:05:00Z\n2026-03-02,1,order,2026-03-02T09:00:00Z\n", Options{}, paid, `the time from "logged"`},
		{"milliseconds", "date,order_id,event,ts\n2026-03-02,1,pay,1772442360000\n2026-03-02,1,order,1772442300000\n", Options{}, paid, `the time from "ts"`},
		{"German days", "Datum;Auftrag;Schritt;Erfasst\n02.03.2026;1;pay;02.03.2026 09:05\n02.03.2026;1;order;02.03.2026 09:00\n", Options{}, paid, `the time from "Erfasst"`},
		{"local days", "date,order_id,event,utc\n03/02/2026,1,pay,2026-03-03 01:05Z\n03/02/2026,1,order,2026-03-03 01:00Z\n", Options{}, paid, `the time from "utc"`},
		{"times of other days", "date,order_id,event,loaded\n2026-03-02,1,order,2026-04-01 03:00\n2026-03-03,1,pay,2026-04-01 03:00\n", Options{}, paid, `"date" has no time of day, and "loaded" has`},
		{"two of them", "date,order_id,event,a,b\n2026-03-02,1,order,2026-03-02 09:00,2026-03-02 09:01\n2026-03-03,1,pay,2026-03-03 09:00,2026-03-03 09:01\n", Options{}, paid, `and "a", "b" has`},
	})
}

func TestTimesThatAreNotRead(t *testing.T) {
	const unsorted = "1: pay order\n"
	log := func(column, pay, order string) string {
		return "order_id,event," + column + "\n1,pay," + pay + "\n1,order," + order + "\n"
	}
	yearDayMonth, err := ParseTimeFormat("yyyy-dd-MM")
	if err != nil {
		t.Fatal(err)
	}
	checkExports(t, []export{
		{"a zone", log("written", "2026-03-02 09:05 IST", "2026-03-02 09:00 IST"), Options{}, unsorted, `"written" was not read as the time: "2026-03-02 09:05 IST"`},
		{"that zone, named", log("written", "2026-03-02 09:05 IST", "2026-03-02 09:00 IST"), in(t, "Asia/Kolkata"), paid, ""},
		{"year, day, month", log("booked", "2026-31-03", "2026-30-03"), Options{}, unsorted, "--time-format"},
		{"that form, named", log("booked", "2026-31-03", "2026-30-03"), Options{TimeFormat: yearDayMonth}, paid, ""},
		{"one bad value", log("booked", "2026-03-02 09:05", "soon"), Options{}, unsorted, `"booked" was not read as the time: "soon"`},
		{"ticks", log("event_ticks_utc", "639080391000000000", "639080388000000000"), Options{}, unsorted, `"event_ticks_utc" was not read`},
		{"times of day", log("clock", "09:05:00", "09:00:00"), Options{}, unsorted, `"clock" was not read`},
		{"words", log("created_by", "ann", "bob"), Options{}, unsorted, ""},
	})
}

func TestCallsAreNoCases(t *testing.T) {
	const singles = "a: order\nb: pay\nc: order\n"
	checkExports(t, []export{
		{"requests", "request_id,cart_id,event\na,1,order\nb,1,pay\nc,2,order\n", Options{}, singles, `3 of 3 instances have a single step, so "request_id" may not identify the instance; the instance may be "cart_id"`},
		{"traces", "trace_id,userKey,event\na,1,order\nb,1,pay\nc,2,order\n", Options{}, singles, `"userKey"`},
		{"traces of several lines", "traceId,bookingRef,event\na,1,order\na,1,pay\nb,1,ship\nb,1,close\n", Options{}, "a: order pay\nb: ship close\n", `"traceId" may identify a call; the instance may be "bookingRef"`},
		{"a column that the user named", "uuid,event\na,order\nb,pay\nc,order\n", Options{Columns: Columns{Case: "uuid"}}, singles, "--case names another column"},
		{"JSON", `[{"requestId":"a","job":{"ref":1},"event":"order"},{"requestId":"b","job":{"ref":1},"event":"pay"}]`, Options{}, refused, `it may be "requestId", "job.ref"`},
		{"the right column", "request_id,cart_id,event\na,1,order\nb,1,pay\n", Options{Columns: Columns{Case: "cart_id"}}, paid, ""},
	})
}

func TestPlaceholders(t *testing.T) {
	log := func(row string) string { return "order_id,event\n1,order\n" + row + "\n1,pay\n" }
	checkExports(t, []export{
		{"a dash as the case", log("-,ping\n-,ping"), Options{}, paid, `2 lines were passed over: they have "-" for "order_id"`},
		{"a long dash as the activity", log("1,—"), Options{}, paid, `1 line was passed over: it has "—" for "event", which stands for a missing value (line 3)`},
		{"a word in brackets", log("(empty),ping"), Options{}, paid, `"(empty)"`},
		{"Go's nil", log("<nil>,ping"), Options{}, paid, `"<nil>"`},
		{"Python's None may be a name", log("None,ping"), Options{}, paid + "None: ping\n", `--where "order_id!=None" passes over`},
		{"unless the user says otherwise", log("None,ping"), not("order_id", "None"), paid, ""},
	})
}

func TestRowsWithoutACase(t *testing.T) {
	log := func(row string) string {
		return "time,order_id,event\n2026-03-02 09:00,1,order\n2026-03-02 09:01," + row + "\n2026-03-02 09:02,1,pay\n"
	}
	checkExports(t, []export{
		{"empty", log(",ping"), Options{}, refused, `export:3: order_id is empty; ` + hintNoCase + `; --where "order_id!=" passes over`},
		{"empty, with the option", log(",ping"), not("order_id", ""), paid, ""},
		{"NULL", log("NULL,ping"), not("order_id", ""), paid, ""},
		{"no activity", log("1,"), Options{}, refused, `--where "event!=" passes over`},
		{"no activity, with the option", log(`1,\N`), not("event", ""), paid, ""},
		{"another activity", log(",ping"), not("event", "ping"), paid, ""},
		{"XES", xes(trace("1", "order 01", "ping 02", "pay 03")), not("concept:name", "ping"), paid, ""},
		{"XES, by the trace", xes(trace("1", "order 01", "pay 03") + trace("2", "ping 01")), not("case:concept:name", "2"), paid, ""},
	})
}

// times returns a log in which pay stands before order.
func times(pay, order string) string {
	return "order_id;event;time\n1;pay;" + pay + "\n1;order;" + order + "\n"
}

func TestTimesWithAndWithoutAZone(t *testing.T) {
	const mixed = "1 time names no zone"
	checkExports(t, []export{
		{"Z", times("2026-03-02 10:05", "2026-03-02T09:00Z"), Options{}, paid, mixed + " (first in line 2) and others do (first in line 3)"},
		{"an offset", times("2026-03-02 09:05:00-05", "2026-03-02 09:00:00"), Options{}, paid, mixed + " (first in line 3)"},
		{"a name", times("2026-03-02 09:05 CET", "2026-03-02 09:00"), Options{}, "1: pay order\n", "--time-zone names their zone"},
		{"the zone is given", times("2026-03-02 09:05 CET", "2026-03-02 09:00"), in(t, "Europe/Berlin"), paid, ""},
		{"different zones", times("2026-03-02 09:05Z", "2026-03-02 10:00+01:00"), Options{}, paid, ""},
		{"XES", xes(strings.Replace(trace("1", "order 01", "pay 02"), "+02:00", "", 1)), Options{}, paid, mixed},
	})
}

func TestTimesThatStandForNone(t *testing.T) {
	log := func(zero string) string {
		return "order_id,event,time\n1,order,2026-03-02 09:00Z\n1,pay," + zero + "\n1,ship,2026-03-02 10:00Z\n"
	}
	var exports []export
	for _, zero := range []string{"0001-01-01 00:00:00 +0000 UTC", "0001-01-01T00:00:00+01:00", "1970-01-01T00:00:00Z", "1970-01-01 01:00:00+01", "1969-12-31 19:00:00-05",
		"1900-01-01 00:00:00.000", "1753-01-01 00:00:00", "1899-12-30", "1601-01-01T00:00:00Z", "9999-12-31 23:59:59.9999999", "0", "-infinity", "0000-00-00T00:00:00Z"} {
		exports = append(exports, export{zero, log(zero), Options{}, "1: order pay ship\n", "1 step has no time (first in line 3)"})
	}
	checkExports(t, append(exports,
		export{"a simulation", times("1970-01-01 02:00Z", "1970-01-01 00:00Z"), Options{}, paid, ""},
		export{"a longer simulation", times("1971-05-01 02:00Z", "1970-01-01 00:00Z"), Options{}, paid, ""},
		export{"an old event", times("2026-03-02 09:00Z", "1971-01-01 00:00Z"), Options{}, paid, ""},
		export{"XES", xes(strings.Replace(trace("1", "order 01", "pay 02"), "2024-01-01", "0001-01-01", 1)), Options{}, paid, "1 step has no time:timestamp"},
	))
}

func TestNamesOfZones(t *testing.T) {
	for _, tc := range []struct{ text, zone, want string }{
		{"2026-03-02 09:05:00.123456789 +0000 UTC", "", "2026-03-02T09:05:00.123456789Z"},
		{"2026-03-02 09:05:00 -0800 PST", "", "2026-03-02T17:05:00Z"},
		{"2026-03-02 09:05:00.5 +0100 CET m=+0.000012345", "", "2026-03-02T08:05:00.5Z"},
		{"2026-03-02 09:05:00 -0300 -03", "", "2026-03-02T12:05:00Z"},
		{"2026-03-02 09:05:00 +0545 +0545", "", "2026-03-02T03:20:00Z"},
		{"2026-03-02 09:05:00 +01:00 Europe/Berlin", "", "2026-03-02T08:05:00Z"},
		{"2026-11-01 01:30:00 EDT", "America/New_York", "2026-11-01T05:30:00Z"},
		{"2026-11-01 01:30:00 EST", "America/New_York", "2026-11-01T06:30:00Z"},
		{"2026-03-02 09:05 CST", "Asia/Shanghai", "2026-03-02T01:05:00Z"},
		{"2026-03-02 09:05 CST", "America/Chicago", "2026-03-02T15:05:00Z"},
		{"Mon Jul  6 09:05:00 BST 2026", "Europe/London", "2026-07-06T08:05:00Z"},
		{"Mar 2, 2026 9:05 PM PST", "America/Vancouver", "2026-03-03T05:05:00Z"},
		{"2026-07-06 09:05:00 America/Denver", "America/Denver", "2026-07-06T15:05:00Z"},
		{"2026-03-02 09:05 CST", "", "say where it is with --time-zone"},
		{"2026-03-02 09:05 CST", "Europe/Berlin", "--time-zone Europe/Berlin has none of that name"},
		{"2026-03-02 09:05 America/Denver", "", "2026-03-02T16:05:00Z"},
		{"2026-03-02 09:05 America/Nowhere", "", "America/Nowhere is not known"},
		{"2026-03-02 09:05 +0100 and more", "", "is not a timestamp"},
	} {
		var p timeParser
		if tc.zone != "" {
			p.zone = in(t, tc.zone).TimeZone
		}
		if got, err := p.parse(tc.text); err == nil && got.Format(time.RFC3339Nano) != tc.want || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s in %q: got %v, %v, want %s", tc.text, tc.zone, got, err, tc.want)
		}
	}
}

func TestFooters(t *testing.T) {
	const rows, passed = "order,1,2026-03-02 09:00\npay,1,2026-03-02 09:05\n", "passed over, such as"
	checkExports(t, []export{
		{"SQL Server", "event,order_id,time\n" + rows + "\n(2 rows affected)\n\nCompletion time: 2026-03-02T10:00:00\n", Options{}, paid, "2 rows without an instance and a time were " + passed},
		{"psql", " event | order_id\n-------+---------\n order | 1\n pay   | 1\n(2 rows)\n", Options{}, paid, passed},
		{"MySQL", "event\torder_id\tbooked\n" + strings.ReplaceAll(rows, ",", "\t") + "2 rows in set (0.00 sec)\n", Options{}, paid, passed},
		{"Oracle, the time first", "booked,event,order_id\n2026-03-02 09:05,pay,1\n2026-03-02 09:00,order,1\n\n2 rows selected.\n", Options{}, paid, passed},
		{"a total", "event,order_id,time\n" + rows + "Total,,\n", Options{}, paid, passed},
		{"a sheet", workbook(t, "Log", [][]any{{"event", "order_id", "date"}, {"order", 1, "2026-03-02"}, {"pay", 1, "2026-03-03"}, {"Printed by Ann"}}), Options{}, paid, passed},
		{"an event without its case", "event,order_id\norder,1\npay,\n", Options{}, refused, "order_id is empty"},
	})
}
