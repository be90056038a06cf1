package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// The files of these tests have the layouts of the programs that they are named after, and made-up rows.

const hireSpec = `name: hire
model: specification
transitions:
  - {from: free, action: charge, to: hired, description: The deposit is taken.}
  - {action: credit, in: [hired], description: A part of it goes back.}
  - [hired, return, back]
`

const hireDeadline = "rules: [{name: in-time, action: charge, expect: return, within: 3h}]\n"

func hireSession(t *testing.T, rules string) session {
	s := presentSession(t)
	s.write("hire.yaml", hireSpec+rules)
	s.says("spec apply hire.yaml", 0)
	return s
}

// writeMapping writes m.yaml for the file log.
func writeMapping(s session, source, step string) {
	s.write("m.yaml", fmt.Sprintf("name: m\nsource: {jsonl: {file: log, state_dir: state, %s}}\nsteps: [{spec: hire, %s}]\n", source, step))
}

func TestRivalTimes(t *testing.T) {
	long.InGate(t)
	s := hireSession(t, hireDeadline)
	for name, tc := range map[string]struct{ head, row, chosen, rival string }{
		"Filebeat": {"", `{"order_id":"a","action":%q,"@timestamp":%q,"occurred":%q}`, "@timestamp", "occurred"},
		"Segment":  {"order_id,event,timestamp,original_timestamp\n", "a,%s,%s,%s", "timestamp", "original_timestamp"},
		"Airtable": {"order_id,action,created_at,booked\n", "a,%s,%s,%s", "created_at", "booked"},
	} {
		write := func(returned string) {
			s.write("log", tc.head+fmt.Sprintf(tc.row+"\n"+tc.row+"\n", "charge", "2015-06-02T00:00:00Z", "2015-06-01T08:00:00Z", "return", "2015-06-02T00:00:01Z", returned))
		}
		const check = "log check log hire.yaml"
		write("2015-06-01T12:00:00Z")
		s.says(check, 1, "0 of 1 instance", "NOT CHECKED", "--timestamp "+strconv.Quote(tc.chosen), "--timestamp "+strconv.Quote(tc.rival))
		s.says("log check log hire.yaml -o json", 1, `"kind": "rival_column"`, `"incomplete_cases": 1`)
		s.says(check+" --timestamp "+tc.chosen, 0)
		s.says(check+" --timestamp "+tc.rival, 1, `"in-time" is overdue`, "!could be")
		s.says("log info log", 0, "may also be the time")
		s.says("replay log --spec hire --prefix "+name, 1, "1 instance not checked", "could be the time")
		write("2015-06-01T07:00:00Z")
		s.says(check, 1, "could be the time")
		write("2015-06-01T09:00:00Z")
		s.says(check, 0, "!"+tc.rival)
	}
	// A coarser time, a planned one, and one of the whole case are no rivals.
	s.write("log", `order_id,action,timestamp,day,due_at,signed_up
a,charge,2015-06-01T23:00:00Z,2015-06-01,2015-07-02T08:00:00Z,2014-01-01T08:00:00Z
a,return,2015-06-02T01:00:00Z,2015-06-02,2015-07-01T08:00:00Z,2014-01-01T08:00:00Z
`)
	s.says("log check log hire.yaml", 0)
}

func TestTheTimeOfACopyIsNoRival(t *testing.T) {
	s := hireSession(t, hireDeadline)
	const rows = "\na,charge,2015-06-01T23:00:00Z,2015-06-01T23:30:00Z\na,return,2015-06-02T01:00:00Z,2015-06-02T23:30:00Z\n"
	for _, column := range []string{"_airbyte_emitted_at", "_sdc_batched_at", "LoadedAt", "ingestion_time", "etl_ts", "synced_at"} {
		s.write("log", "order_id,action,created_at,"+column+rows)
		s.says("log check log hire.yaml", 0, "!"+column)
		s.says("log info log", 0, "!may also be the time")
	}
	s.write("log", "order_id,action,created_at,booked"+rows)
	s.says("log check log hire.yaml", 1, "could be the time")
}

func TestRivalTimesInOtherForms(t *testing.T) {
	s := hireSession(t, hireDeadline)
	const check = "log check log hire.yaml "
	// A till has the date and the time of day apart, and the export adds its own time.
	const both = "--timestamp \"Date\" --timestamp \"Time\""
	s.write("log", `case,action,timestamp,Date,Time
a,charge,2015-06-01T22:00:00Z,2015-06-01,08:00
a,return,2015-06-01T22:00:01Z,2015-06-01,12:00
`)
	s.says(check, 1, "could be the time", both)
	s.says("log info log", 0, both)
	s.says(check+"--timestamp Date --timestamp Time", 1, "overdue")

	s.write("log", `case,action,timestamp,booked
a,charge,2015-06-02T00:00:00Z,2015-06-01 08:00
a,credit,2015-06-02T00:00:01Z,pending
a,return,2015-06-02T00:00:02Z,2015-06-01 12:00
`)
	s.says(check, 1, `"booked" could be the time`)

	s.write("log", `case,action,timestamp,booked_at
a,charge,2015-06-02T00:00:00Z,2015-06-01 08:00 PDT
a,return,2015-06-02T00:00:01Z,2015-06-01 12:00 PDT
`)
	s.says("log check log hire.yaml", 0, `"booked_at" may also be the time`, "--time-zone")
	s.says(check+"--time-zone America/Los_Angeles", 1, `"booked_at" could be the time`)
}

func TestRivalStates(t *testing.T) {
	s := hireSession(t, "")
	const check = "log check log hire.yaml "
	const raced = "\na,free,hired\na,free,back\n"
	// Salesforce, ServiceNow and Odoo
	for old, next := range map[string]string{"OldValue": "NewValue", "oldvalue": "newvalue", "old_value_char": "new_value_char"} {
		s.write("log", "case,"+old+","+next+raced)
		s.says(check, 3, "--state "+strconv.Quote(next))
		s.says(check+"--activity "+next, 1, "--(missed steps)-> free")
	}
	s.write("log", "case,old_value,value"+raced) // Redmine
	s.says(check+"--activity value", 1, `--from-state "none"`, `--from-state "old_value"`)
	s.says(check+"--activity value --from-state none", 0)
	s.says(check+"--activity value --from-state old_value", 1, "--(missed steps)-> free")

	s.write("log", "case,action,status,mirror\na,charge,hired,hired\na,credit,hired,back\na,return,back,back\n")
	s.says(check, 1, `--state "status"`, `--state "mirror"`)
	s.says(check+"--state status", 0)
	s.write("log", "case,status,stage\na,hired,back\na,back,hired\na,back,back\n")
	s.says(check, 1, `"stage" could be`)
	s.write("log", "case,action,status,today\na,charge,hired,back\na,return,back,back\n")
	s.says(check, 0)
}

// Each hire takes two and a half hours, in which the clocks go forward by one.
func TestZonesInRows(t *testing.T) {
	long.InGate(t)
	s := hireSession(t, hireDeadline)
	const check = "log check log hire.yaml "
	for _, tc := range [][3]string{
		{"Creation Date,TimeZone", "2015-03-29 01:00:00,CET", "2015-03-29 04:30:00,CEST"}, // Adyen
		{"Date,Time,Time Zone", "2015-03-29,01:00:00,Paris", "2015-03-29,04:30:00,Paris"}, // Square
		{"Date,Time,Time Zone", "2015-03-08,01:00:00,Central Time (US & Canada)", "2015-03-08,04:30:00,Central Time (US & Canada)"},
		{"time,TimeZoneId", "2015-03-29 01:00,W. Europe Standard Time", "2015-03-29 04:30,W. Europe Standard Time"}, // Windows
		{"time,TimeZoneId", "2015-06-01 08:00,GMT Standard Time", "2015-06-01 15:00,India Standard Time"},
		{"time,timezone", "2015-03-08 01:00,Pacific Standard Time", "2015-03-08 04:30,Pacific Daylight Time"},
		{"time,zone", "29/03/2015 01:00,Europe/Rome", "29/03/2015 04:30,Europe/Rome"},
		{"time,utc_offset", "2015-03-29 01:00,+01:00", "2015-03-29 04:30,+02:00"},
		{"time,event.timezone", "2015-03-29 01:00,+01:00", "2015-03-29 04:30,+02:00"}, // Elastic Common Schema
		{"created_at,created_tz", "2015-03-29 01:00,Europe/Rome", "2015-03-29 04:30,Europe/Rome"},
		{"time,tz", "42071.0417,EST", "42071.1875,EDT"},
	} {
		s.write("log", fmt.Sprintf("case,action,%s\na,charge,%s\na,return,%s\n", tc[0], tc[1], tc[2]))
		s.says(check, 0)
		s.says("log info log", 0, "reading the zones")
		s.says(check+"--zone-column none", 1, "overdue")
		s.says(check+"--time-zone UTC", 1, "add --zone-column")
	}
	s.write("log", "case,action,time,UserTimeZone\na,charge,2015-03-29 01:00,Europe/Rome\na,return,2015-03-29 04:30,Europe/Rome\n")
	s.says(check, 1, `give --zone-column "UserTimeZone"`)
	s.says(check+"--zone-column UserTimeZone", 0)

	s.write("log", "case,action,time,tz\na,charge,2015-06-01 08:00,UTC\na,return,2015-06-01 14:00,IST\n")
	s.says(check, 1, "a zone is not known")
	s.says(check+"--zone-column tz --time-zone Asia/Kolkata", 0)
	s.write("log", "case,action,time,tz\nb,charge,2015-06-01 08:00,UTC\na,charge,2015-06-01 08:00,Nepal Time\na,return,2015-06-01 09:00,UTC\n")
	s.says(check, 1, "NOT CHECKED", `"Nepal Time"`, "1 of 2 instances")
	s.says("replay log --spec hire", 1, "1 instance not checked", `"Nepal Time"`)

	writeMapping(s, "", "id: e.case, action: e.action, time: e.time")
	for _, zone := range []string{".000 Europe/Rome", " Europe/Oslo", "[Europe/Paris]"} { // Trino, BigQuery, Temporal in JavaScript
		s.write("log", fmt.Sprintf(`{"case":"a","action":"charge","time":"2015-03-29 01:00:00%s"}
{"case":"a","action":"return","time":"2015-03-29 04:30:00%[1]s"}`, zone))
		s.says(check, 0)
		s.says("ingest m.yaml --dry-run -o json", 0, "2015-03-29T02:30:00")
	}
	s.write("log", "case,action,time\na,charge,2015-10-25 02:50 Europe/Rome\na,return,2015-10-25 02:10 Europe/Rome\nb,charge,2015-10-25 08:00 Europe/Rome\nb,return,2015-10-25 09:00 Europe/Rome\n")
	s.says(check, 0)

	s.write("hire.yaml", hireSpec+"data: {due: time}\nrules: [{name: early, action: charge, require: time < data.due}]")
	s.write("log", "case,action,time,due,tz\na,charge,2015-06-01 08:00,2015-06-01 09:00,America/Denver\n")
	s.says(check, 0)
}

func TestLimitThatCannotFail(t *testing.T) {
	const rule = "data: {amount: number}\nrules: [{name: covered, action: credit, require: %s}]\n"
	const meant = "-sum.credit.amount - data.amount <= sum.charge.amount"
	s := hireSession(t, fmt.Sprintf(rule, "sum.credit.amount + data.amount <= sum.charge.amount"))
	s.write("meant.yaml", hireSpec+fmt.Sprintf(rule, meant))
	for _, amount := range []string{"-$30.00", "(30.00)", "30.00-"} { // Square, Excel's accounting format, SAP
		s.write("log", "case,action,amount\na,charge,20.00\na,credit,"+amount+"\n")
		s.says("log check log hire.yaml", 1, "NOT CHECKED", `rule "covered" cannot fail`, "negative", meant)
		s.says("log check log meant.yaml", 1, `"covered" is broken`, "!cannot")
	}
	s.says("replay log --spec hire", 1)
	s.says("deviations --fail-on-deviation", 1, meant, "1 rule cannot fail")
	s.write("log", "case,action,amount\nb,charge,20\nb,credit,5\n")
	s.says("replay log --spec hire", 0)
	s.says("deviations --fail-on-unchecked", 0)
}

func TestShippedLogs(t *testing.T) {
	long.InGate(t)
	s := hireSession(t, hireDeadline)
	const at = "2015-07-01T00:00:00Z"
	writeMapping(s, "", "id: e.order_id, action: e.event, time: e.ts")
	for name, layout := range map[string]string{
		"Logstash":      `{"@timestamp":"` + at + `","@version":"1","event":{"original":%q},"message":%[1]q}` + "\n",
		"Loki":          `{"labels":{},"line":%q,"timestamp":"` + at + `"}` + "\n",
		"logcli":        at + ` {pod="a", zone="b"}   %s` + "\n",
		"journald":      `{"__REALTIME_TIMESTAMP":"1435708800000000","_PID":"7","MESSAGE":%q}` + "\n",
		"Google":        `{"insertId":"x","trace":"t","textPayload":%q,"timestamp":"` + at + `"}` + "\n",
		"Splunk":        `{"preview":false,"result":{"_raw":%q,"_time":"` + at + `"}}` + "\n",
		"FluentBit":     `tail.0: [1435708800.000000000, {"log":%q}]` + "\n",
		"Fluentd":       at + "\tshop.hires\t%s\n",
		"FluentdUnix":   "1435708800\tshop.hires\t%s\n",
		"FluentdStdout": `2015-07-01 00:00:00.000000000 +0000 shop: {"message":%q}` + "\n",
		"Firehose":      "%s",
		"FireLens":      `{"container_id":"c","source":"stdout","log":%q}`,
	} {
		line := func(event, hour string) string {
			return fmt.Sprintf(layout, fmt.Sprintf(`{"order_id":%q,"event":%q,"ts":"2015-06-01T%s:00:00Z"}`, name, event, hour))
		}
		s.write("log", line("charge", "08")+line("return", "12"))
		s.says("log check log hire.yaml", 1, `"in-time" is overdue`, "!could be")
		s.says("log info log", 0, "2 records: 2 used")
		s.says("ingest m.yaml", 1, `"in-time" is overdue`)
		s.says("instance get "+name, 0, "back", "2015-06-01")
	}
	s.write("log", `{"message":"{\"order_id\":\"a\",\"event\":\"charge\"}"}
{"message":"listening"}
{"message":"{\"order_id\":\"a\",\"ev"}`)
	s.says("log check log hire.yaml", 3, "log:3", `in the field "message"`)
	s.says("log check log hire.yaml --skip-bad-lines", 1, "1 used, 1 without an instance, 1 unreadable")

	// A record that is an event keeps its own fields.
	s.write("log", `{"order_id":"own","event":"charge","ts":"`+at+`","message":"{\"order_id\":\"quoted\",\"event\":\"return\"}"}`)
	s.says("log check log hire.yaml", 0)
	s.says("ingest m.yaml --dry-run", 0, "own", "!quoted")

	s.write("log", `{"Body":"{\"order_id\":9007199254740993,\"event\":\"charge\"}"}`+"\n"+`{"Body":"ping"}`) // SQS
	s.says("log check log hire.yaml", 1)
	s.says("log info log", 0, `JSON in "Body"`)
	s.says("ingest m.yaml --dry-run", 0, "write parseJSON(e.Body).order_id")
	writeMapping(s, "", `when: 'parseJSON(e.Body).event != ""', id: parseJSON(e.Body).order_id, action: parseJSON(e.Body).event, data: {x: parseJSON(e.Body).x}`)
	s.says("ingest m.yaml --dry-run", 0, "9007199254740993", "!no such key")
}

func TestShippedLogsThatNeedAdvice(t *testing.T) {
	s := hireSession(t, "")
	writeMapping(s, "", "id: e.order_id, action: e.event")
	const event = `{"order_id":"a","event":"charge"}`

	s.write("log", fmt.Sprintf(`{"trace_id":"t","status":"info","message":%q}`, event)) // Datadog
	s.says("log check log hire.yaml", 2, `"message" has JSON as text`, `--case "order_id"`)
	s.says("log check log hire.yaml --case order_id", 0, `from "event"`, "!--state")

	s.write("log", fmt.Sprintf(`{"@message":%q}`, event)) // CloudWatch Logs Insights
	s.says("ingest m.yaml --dry-run", 0, `parseJSON(e[\"@message\"]).order_id`)

	// rsyslog, and Fluentd with commas or without times
	for _, prefix := range []string{"Jun  1 08:00:00 web shop[7]: ", "2015-06-01T08:00:00Z,shop,", "shop\t"} {
		s.write("log", prefix+event+"\n")
		s.says("log check log hire.yaml", 3, "unknown prefix before its JSON")
		s.says("ingest m.yaml --dry-run", 0, "unknown prefix before its JSON")
	}

	s.write("log", event+`{"order_id":"b","ev`+event+event+event)
	s.says("log check log hire.yaml --skip-bad-lines", 1, "steps are missing")
	s.says("ingest m.yaml --dry-run", 0, "cannot be read either: at least 2")
}

// A shipper that reads a file again gives the lines another time of arrival.
func TestIdenticalLinesInWrappers(t *testing.T) {
	s := hireSession(t, "")
	for name, layout := range map[string]string{
		"Vector":    `{"timestamp":"2015-07-01T00:00:0%dZ","message":%q}` + "\n",
		"FluentBit": "app: [143570880%d.0, %s]\n",
		"Docker":    `{"time":"2015-07-01T00:00:0%dZ","stream":"stdout","log":%q}` + "\n",
	} {
		twice := func(event string) string {
			if name == "Docker" {
				event += "\n"
			}
			return fmt.Sprintf(layout, 1, event) + fmt.Sprintf(layout, 2, event)
		}
		s.write("log", twice(fmt.Sprintf(`{"case":%q,"action":"charge","ts":"2015-06-01T08:00:00Z"}`, name)))
		const step = "id: e.case, action: e.action, time: e.ts"
		writeMapping(s, "", step)
		s.says("ingest m.yaml --dry-run", 0, "skip_duplicates")
		writeMapping(s, "skip_duplicates: true", step)
		s.says("ingest m.yaml", 0, "1 already read")

		// Only the wrapper has a time, so these are two events.
		s.write("log", twice(fmt.Sprintf(`{"case":%q,"action":"credit"}`, name)))
		writeMapping(s, "skip_duplicates: true", "id: e.case, action: e.action, time: 'has(e.time) ? e.time : e.timestamp'")
		s.says("ingest m.yaml", 0, "!already read")
	}
}

// Two replicas that charge at once write equal lines, and only the wrapper tells them apart.
func TestEqualLinesOfTwoReplicas(t *testing.T) {
	long.InGate(t)
	const event = `{"case":"a","action":"charge","ts":"2015-06-01T08:00:00Z"}`
	for name, layout := range map[string]string{
		"Vector":        `{"host":"shop-%d","message":%q}`,
		"Filebeat":      `{"host":{"name":"node"},"kubernetes":{"pod":{"name":"shop-%d"}},"message":%q}`,
		"Elasticsearch": `{"_index":"logs","_source":{"host":{"name":"shop-%d"},"message":%q}}`,
		"Compose":       "shop-%d  | %s",
	} {
		t.Run(name, func(t *testing.T) {
			s := hireSession(t, "")
			writeMapping(s, "skip_duplicates: true", "id: e.case, action: e.action, time: e.ts")
			write := func(secondReplica int) {
				s.write("log", fmt.Sprintf(layout+"\n"+layout+"\n", 1, event, secondReplica, event))
			}
			write(1)
			s.says("log check log hire.yaml --skip-duplicates", 0)
			s.says("ingest m.yaml", 0, "1 already read", "!forbidden")
			write(2)
			s.says("log check log hire.yaml --skip-duplicates", 1)
			s.says("ingest m.yaml", 1, "1 forbidden")
		})
	}
}

func TestAnEventBehindAPrefixIsNoPlainMessage(t *testing.T) {
	s := hireSession(t, "")
	const charge = `{"case":"a","action":"charge"}`
	write := func(second string) {
		s.write("log", fmt.Sprintf("{\"message\":%q}\n{\"message\":%q}\n", charge, second))
	}
	write("WARN " + charge)
	s.says("log check log hire.yaml", 3, `"message" has an unknown prefix`, "jq -c '(.message")
	s.says("log check log hire.yaml --skip-bad-lines", 1, "1 unreadable")
	write(`connecting with {"port":5432}`)
	s.says("log check log hire.yaml", 0, "1 without an instance")
}

// A draft passes the export from which it was mined, and says nothing of a column that the export has not shown.
func TestMinedExports(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	for _, tc := range []struct{ header, empty, credit, place string }{
		{"amount", "NA", "-%d.00", "\"Quay %d\nLeith\""},         // R
		{"\"Net\r\namount\"", "-", "(%d.00)", "Quay\u00a0%d"},    // Excel
		{strings.Repeat("sum", 25), ".", "%d.00-", " Quay\t%d "}, // SAS
	} {
		log := "case,action,place," + tc.header + "\n"
		for i := range 60 {
			row := fmt.Sprintf("h%d,%%s,%s,%%s\n", i, fmt.Sprintf(tc.place, i))
			half := 100 + i*i
			log += fmt.Sprintf(row, "charge", strconv.Itoa(2*half))
			for range 1 + i%2 {
				log += fmt.Sprintf(row, "credit", fmt.Sprintf(tc.credit, half))
			}
			log += fmt.Sprintf(row, "return", tc.empty)
		}
		s.write("log.csv", log)
		s.says("spec discover log.csv --name mined --rules", 0, "-sum.credit", "!== meta.place", "--all-rules")
		s.says("spec discover log.csv --name mined --all-rules", 0, "-sum.credit", "== meta.place", "!return has its")
		s.says("spec discover log.csv --name mined --all-rules --out mined.yaml", 0)
		s.says("log check log.csv mined.yaml", 0, "60 of 60 instances")
		if err := os.Remove("mined.yaml"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReasonsInFileHaveNoReservedNames(t *testing.T) {
	s := hireSession(t, "rules: [{name: soon, action: __initialisation__, expect: charge, within: 1h}]\n")
	s.write("log", "case,action,state,time\na,__initialisation__,free,2015-06-01 08:00\na,charge,hired,2015-06-01 10:00\n")
	s.says("log check log hire.yaml --out out.csv", 1, `"soon" is overdue`, "!__")
	out, err := os.ReadFile("out.csv")
	if err != nil {
		t.Fatal(err)
	}
	_, reason, found := strings.Cut(string(out), ",soon,")
	if !found || strings.Contains(reason, "__") {
		t.Errorf("the file has %s", out)
	}
}

func TestIdenticalLines(t *testing.T) {
	s := hireSession(t, "")
	const event = `{"case":"a","action":"charge","time":"2015-06-01T08:00:00Z"}`
	const export = "case,action,time\na,charge,2015-06-01 08:00\n"
	for _, log := range []string{
		export + "a,credit,2015-06-01 09:00\n" + export,                             // exports that overlap
		fmt.Sprintf("app: [1435708800.0, %s]\napp: [1435708860.0, %[1]s]\n", event), // Fluent Bit has read a file again
		event + event, // Firehose has retried
	} {
		s.write("log", log)
		s.says("log check log hire.yaml", 1, "1 step is identical", "--skip-duplicates")
		s.says("log check log hire.yaml --skip-duplicates", 0, "1 left out by --skip-duplicates")
	}
	const step = "id: e.case, action: e.action, time: e.time"
	writeMapping(s, "", step)
	s.says("ingest m.yaml --dry-run", 0, "skip_duplicates")
	writeMapping(s, "skip_duplicates: true", step)
	s.says("ingest m.yaml", 0, "!identical")

	s.write("log", "case,action,time,by\na,charge,2015-06-01,x\na,credit,2015-06-02,x\na,credit,2015-06-02,y\n")
	s.says("log check log hire.yaml --skip-duplicates", 0, "in 4 steps", "!left out")
	s.write("log", "case,action\na,charge\na,credit\na,credit\n")
	s.says("log check log hire.yaml", 0, "!identical")
}

func TestNumbersAsIDs(t *testing.T) {
	s := hireSession(t, "")
	writeMapping(s, "", "id: e.case, action: e.action, time: e.time")
	for plain, written := range map[string]string{"3000000": "3e+06", "40000000": "4E7", "51": "51.00", "5.5": "5.50", "6100001": "6.100001e6"} {
		s.write("log", fmt.Sprintf(`{"case":%s,"action":"charge","time":1.4e+09}
{"case":%s,"action":"return","time":1400000001}`, written, plain))
		s.says("log check log hire.yaml", 0, "1 of 1 instance")
		s.says("ingest m.yaml", 0)
		s.says("instance get "+plain, 0, "back")
	}
	s.write("log", `{"case":1.5e+20,"action":"charge","time":1400000000}`)
	s.says("ingest m.yaml --dry-run", 0, "may have lost digits")

	// An instance that was stored as its number was written gets its steps in both spellings.
	for written, command := range map[string]string{"7e+06": "ingest m.yaml", "8e6": "replay log --spec hire --continue"} {
		plain := written[:1] + "000000"
		s.write("log", fmt.Sprintf(`{"case":%q,"action":"charge","time":1400000000}`, written))
		s.says(command, 0)
		s.write("log", fmt.Sprintf(`{"case":%s,"action":"credit","time":1400000001}
{"case":%s,"action":"return","time":1400000002}`, written, plain))
		s.says(command, 0)
		s.says("instance get "+written, 0, "credit", "back")
		s.says("instance list", 0, "!"+plain)
	}
	for written, command := range map[string]string{"7.10": "ingest m.yaml", "8.10": "replay log --spec hire --continue"} {
		s.write("log", fmt.Sprintf(`{"case":%q,"action":"charge","time":1400000000}`, written))
		s.says(command, 0)
		s.write("log", fmt.Sprintf(`{"case":%s,"action":"return","time":1400000001}`, written))
		s.says(command, 0)
		s.says("instance get "+written, 0, "charge", "back")
	}
}

func TestMessagesNameTheCause(t *testing.T) {
	s := hireSession(t, "")
	for _, tc := range []struct {
		log    string
		status int
		says   string
	}{
		{"case,action\nNAN,charge\nNat,charge\nnull,charge\n", 0, "3 of 3 instances"},
		{`{"case":"null","action":"charge"}`, 0, "1 of 1 instance"},
		{"case,action,note\na,charge,null\nnull,charge,x\n", 3, `case is "null", which stands for a missing value`},
		{"case,action,time\na,#N/A,2015-06-01\n", 3, `action is "#N/A"`},
		{`{"case":"a","state":"hired"}{"case":"a","state":{"back":"late"}}`, 3, `state is the object {"back":"late"}`},
		{`{"case":"a","status":"hired"}{"case":"a","status":{"id":3,"name":"back"}}`, 3, `status is the object`},                                   // Jira
		{`{"case":"a","action":"charge","state":"hired"}{"case":"a","action":"return","state":{"Back":{"late":true}}}`, 2, "nothing or an object"}, // Serde
		{`{"case":"a","action":"charge"}{"case":{"$oid":"5f"},"action":"charge"}`, 0, `an object for "case"`},
		{"documentkey,fieldname,sys_created_on\nk,state,2015-06-01 08:00:00\n", 3, `"fieldname"`}, // ServiceNow
		{"ParentId,Field,CreatedDate\np,Status,2015-06-01T08:00:00Z\n", 3, `"CreatedDate"`},       // Salesforce
		{"ref,prop_key,value\n1,status,a\n2,status,b\n", 3, `"prop_key"`},
		{"@timestamp,@message\n2015-06-01,\"{\"\"case\"\":1}\"\n", 3, `"@message" has JSON`}, // CloudWatch Logs Insights
	} {
		s.write("log", tc.log)
		s.says("log check log hire.yaml", tc.status, tc.says)
	}
	s.write("log", "case,action\na,charge\na,credit\n")
	for _, label := range []string{"credit|extend", "credit, extend", "credit or extend"} {
		s.write("hire.mmd", "stateDiagram-v2\n[*] --> free\nfree --> hired: charge\nhired --> hired: "+label+"\n")
		s.says("log check log hire.mmd", 1, "is one action")
		s.says("spec lint hire.mmd", 0, "is one action")
	}
}

func TestIngestAsksWhetherAPlaceholderIsEmpty(t *testing.T) {
	for _, c := range []struct{ name, card, advice string }{
		{"a field", `e.card`, `'e.card == "NA" ? null : e.card'`},
		{"single quotes", `"e['card']"`, `'e[''card''] == "NA" ? null : e[''card'']'`},
		{"a choice", `'has(e.card) ? e.card : e.iban'`, `'(has(e.card) ? e.card : e.iban) == "NA" ? null : (has(e.card) ? e.card : e.iban)'`},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := hireSession(t, "data: {card: text}\nrules: [{name: with-card, action: charge, require: has(data.card)}]\n")
			s.write("log", `{"id":"a","card":"NA"}`+"\n")
			writeMapping(s, "", `id: e.id, action: '"charge"', data: {card: `+c.card+`}`)
			s.says("ingest m.yaml", 0, strings.ReplaceAll(c.advice, `"`, `\"`))

			s.write("log", `{"id":"b","card":"NA"}`+"\n"+`{"id":"c","card":"visa"}`+"\n")
			writeMapping(s, "", `id: e.id, action: '"charge"', data: {card: `+c.advice+`}`)
			s.says("ingest m.yaml", 1, "!is read as a text")
			s.says("instance get b", 0, "with-card")
			s.says("instance get c", 0, "!with-card")
		})
	}
}

func TestTheClusterRemembersARival(t *testing.T) {
	s := hireSession(t, hireDeadline)
	s.write("log", `case,action,timestamp,occurred
a,charge,2015-06-02T00:00:00Z,2015-06-01T08:00:00Z
a,return,2015-06-02T00:00:01Z,2015-06-01T12:00:00Z
`)
	const replay, gate = "replay log --spec hire", "deviations --fail-on-unchecked"
	s.says(replay+" --prefix chosen --timestamp timestamp", 0)
	s.says(gate, 0)
	for range 2 {
		s.says(replay, 1)
		s.says(gate, 1, "was guessed", "open 1 case", `--timestamp "occurred"`, "!lost records")
	}
	s.says(replay+" --fail-on-unchecked=false", 0)
	s.says(replay+" --timestamp timestamp", 0)
	s.says(gate, 0)

	s.says(replay+" --prefix next", 1)
	s.says(replay+" --prefix next --timestamp none", 1)
	s.write("other", "case,action,timestamp\nb,charge,2015-06-02T00:00:00Z\n")
	s.says("replay other --spec hire --timestamp timestamp", 1)
	s.says(replay+" --prefix next --timestamp occurred", 1, "checked: 1 instance kept the times")
	s.says(gate, 1, "was guessed", "open 1 case")
	s.says(replay+" --prefix right --timestamp occurred", 1)
	s.says(gate, 0, `"in-time" is overdue`, "!was guessed")
}

func TestARivalAcrossTwoExports(t *testing.T) {
	s := hireSession(t, hireDeadline)
	const head, replay = "case,action,timestamp,occurred\n", "replay log --spec hire --continue"
	s.write("log", head+"a,charge,2015-06-01T13:00:00Z,2015-06-01T08:00:00Z\n")
	s.says(replay, 0)
	s.write("log", head+`a,return,2015-06-01T13:10:00Z,2015-06-01T12:00:00Z
b,charge,2015-06-01T13:20:00Z,2015-06-01T12:10:00Z
b,return,2015-06-01T13:30:00Z,2015-06-01T12:20:00Z
`)
	s.says(replay, 1, "1 instance not checked", "may give another result", "replay all exports")
	s.says("deviations --summary -o json", 0, `was of \"a\"`)
	s.says(replay+" --timestamp occurred --prefix part --complete", 1)
	s.says("deviations --fail-on-unchecked", 1, "was guessed")
	s.says(replay+" --timestamp timestamp", 0)
}

func TestAContinuedCaseKeepsItsColumnOfTimes(t *testing.T) {
	long.InGate(t)
	const head, replay = "case,action,timestamp,shipped\n", "replay log --spec hire --continue"
	const charge = "a,charge,2015-06-01T08:00:00Z,2015-06-01T09:00:00Z\n"
	const giveBack = "a,return,2015-06-01T08:10:00Z,2015-06-01T09:10:00Z\n"
	for name, second := range map[string]string{"the same export": charge, "an export that goes on": charge + giveBack} {
		t.Run(name, func(t *testing.T) {
			s := hireSession(t, "")
			s.write("log", head+charge)
			s.says(replay, 0)
			s.write("log", head+second)
			s.says(replay+" --timestamp shipped", 3, `line 2 is stored with the time of the column "timestamp"`, `give --timestamp "timestamp"`)
			s.says(replay+" --timestamp timestamp", 0, "had 1 step already")
			s.says("deviations --fail-on-deviation", 0)
		})
	}
	for name, c := range map[string]struct{ second, options string }{
		"a second charge": {"a,charge,2015-06-01T08:05:00Z,2015-06-01T09:05:00Z\n", ""},
		"a column with the time of the event before": {
			"a,charge,2015-06-01T08:05:00Z,2015-06-01T08:00:00Z\na,return,2015-06-01T08:10:00Z,2015-06-01T08:05:00Z\n", "",
		},
		"an event that the user calls new": {"a,charge,2015-06-01T08:05:00Z,2015-06-01T08:00:00Z\n", " --meta shipped"},
	} {
		t.Run(name, func(t *testing.T) {
			s := hireSession(t, "")
			s.write("log", head+charge)
			s.says(replay, 0)
			s.write("log", head+c.second)
			s.says(replay+" --timestamp timestamp"+c.options, 1, "!is stored with")
			s.says("deviations", 0, "--[charge]->")
		})
	}
}
