package kafka

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// message returns a record. Headers are NAME=VALUE; an empty key or value is null.
func message(key, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: "jobs", Partition: 1, Offset: 7, Timestamp: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)}
	r.Key, r.Value = append(r.Key, key...), append(r.Value, value...)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r
}

func opened(t testing.TB, envelope string, r *kgo.Record) (source.Record, bool) {
	c := Config{Envelope: envelope}
	if c.OfRows() {
		c.Types = map[string]string{"price": "Decimal(2)", "paid": "MicroTimestamp"}
	}
	open, err := newOpener(c, source.Options{Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	return open.record(r, &trail{})
}

// withSchema returns a change whose row has the one column v.
func withSchema(schema, value string) *kgo.Record {
	return message("", `{"schema":{"type":"struct","fields":[{"field":"before"},{"field":"after","fields":[{"field":"v",`+schema+`}]}]},
		"payload":{"op":"u","before":null,"after":{"v":`+value+`}}}`)
}

var binaryEvent = []string{"ce_specversion=1.0", "ce_id=e1", "ce_source=/shop", "ce_type=paid"}

const attributes = `"specversion":"1.0","id":"e1","source":"/shop","type":"paid"`

var envelopeCases = []struct {
	envelope string
	in       *kgo.Record
	// want is the JSON without _kafka, "" for no record, or a part of the error after "error: ".
	want string
	kind source.Kind
	time string
}{
	{envelope: "json", in: message("", ` {"id":9007199254740993} `), want: `{"id":9007199254740993}`, time: "2026-03-01T00:00:00Z"},
	{envelope: "json", in: message("", `{ }`), want: `{}`},
	{envelope: "json", in: message("", `{"_kafka":{"offset":1},"a":1}`), want: `{"a":1}`},
	{envelope: "json", in: message("", "\x00\x00\x00\x00\x05{\"a\":1}"), want: `{"a":1}`},
	{envelope: "json", in: message("j1", "")},
	{envelope: "json", in: message("", "\x00\x00\x00\x00\x05\x04j1"), want: "error: looks like Avro"},
	{envelope: "json", in: message("", `[1]`), want: "error: not an object"},
	{envelope: "json", in: message("", `{"a":`), want: "error: not JSON: unexpected end"},
	{envelope: "json", in: message("", "{\"a\":\"\xff\"}"), want: "error: UTF-8"},
	{envelope: "json", in: message("", strings.Repeat(`{"a":`, 10001)+"1"+strings.Repeat("}", 10001)), want: "error: depth"},
	{envelope: "json", in: message("k", strings.Repeat(" ", maxRecordBytes)), want: "error: the limit is 4 MiB"},

	{envelope: "debezium", in: message("", `{"op":"c","after":{"id":1,"price":"F2Y=","paid":1767225600000001},"source":{"ts_ms":1767225600123}}`),
		want: `{"op":"c","source":{"ts_ms":1767225600123},"before":null,"after":{"id":1,"price":59.90,"paid":"2026-01-01T00:00:00.000001Z"}}`,
		time: "2026-01-01T00:00:00.123Z"},
	{envelope: "debezium", in: message("", `{"schema":null,"payload":{"op":"r","after":{"id":1},"source":{"ts_ms":1,"ts_us":1002}}}`),
		want: `{"op":"r","source":{"ts_ms":1,"ts_us":1002},"before":null,"after":{"id":1}}`, kind: source.Snapshot, time: "1970-01-01T00:00:00.001002Z"},
	{envelope: "debezium", in: message("", `{"op":"u","before":{"price":"/w=="},"after":{"price":null,"text":"__debezium_unavailable_value"}}`),
		want: `{"op":"u","before":{"price":-0.01},"after":{"price":null}}`},
	{envelope: "debezium", in: message("", `{"op":"c","after":"{\"_id\":1}"}`), want: `{"op":"c","before":null,"after":{"_id":1}}`},
	{envelope: "debezium", in: message(`{"id":1}`, `{"op":"d","before":{"id":1,"state":"done","n":0},"after":null}`),
		want: `{"op":"d","before":{"id":1,"state":"done","n":0},"after":null}`, kind: source.Delete},
	{envelope: "debezium", in: message(`{"id":1}`, `{"op":"d","before":{"id":1,"state":"","n":0,"note":null,"paid":0,"price":"AA=="}}`),
		want: `{"op":"d","before":{"id":1},"after":null}`, kind: source.Delete},
	{envelope: "debezium", in: message(`{"schema":{"fields":[{"field":"day","name":"io.debezium.time.Date"}]},"payload":{"day":1}}`, `{"op":"d"}`),
		want: `{"op":"d","before":{"day":"1970-01-02"},"after":null}`, kind: source.Delete},
	{envelope: "debezium", in: message("", `{"op":"d","before":{"id":1}}`), want: `{"op":"d","before":{"id":1},"after":null}`, kind: source.Delete},
	{envelope: "debezium", in: message(`{"id":1}`, "")},
	{envelope: "debezium", in: message(`{"id":1}`, `{"schema":null,"payload":null}`)},
	{envelope: "debezium", in: message("", `{"op":"t"}`), want: `{"op":"t","before":null,"after":{}}`, kind: source.Truncate},
	{envelope: "debezium", in: message("", `{"op":"m"}`)},
	{envelope: "debezium", in: message("1", `{"op":"d"}`), want: "error: names no row"},
	{envelope: "debezium", in: message("", `{"id":1,"state":"done"}`), want: "error: set envelope: flattened"},
	{envelope: "debezium", in: message("", `{"op":"u"}`), want: "error: no row under after"},
	{envelope: "debezium", in: message("", `{"op":"u","after":[]}`), want: "error: after: it is not an object"},
	{envelope: "debezium", in: message("", `{"op":"u","after":{"price":"59.90"}}`), want: `error: after: column "price": it is not a decimal`},
	{envelope: "debezium", in: message("", `{"op":"u","after":{"paid":"now"}}`), want: "error: not a whole number"},
	{envelope: "debezium", in: withSchema(`"name":"io.debezium.data.VariableScaleDecimal"`, `{"scale":2000000000,"value":"AQ=="}`), want: "error: 1000 digits"},

	{envelope: "cloudevents", in: message("", `{`+attributes+`,"time":"2026-01-01t01:00:00+01:00","data":{"n":1}}`),
		want: `{` + attributes + `,"time":"2026-01-01t01:00:00+01:00","data":{"n":1}}`, time: "2026-01-01T00:00:00Z"},
	{envelope: "cloudevents", in: message("", `{`+attributes+`}`, "content-type=application/cloudevents+json; charset=UTF-8", "ce_specversion=1.0"),
		want: `{` + attributes + `}`, time: "2026-03-01T00:00:00Z"},
	{envelope: "cloudevents", in: message("", `{`+attributes+`,"datacontenttype":"application/json","data_base64":"eyJuIjoxfQ=="}`),
		want: `{` + attributes + `,"datacontenttype":"application/json","data":{"n":1}}`},
	{envelope: "cloudevents", in: message("", `{"n":1}`, binaryEvent...), want: `{` + attributes + `,"data":{"n":1}}`},
	{envelope: "cloudevents", in: message("j1", "", binaryEvent...), want: `{` + attributes + `}`},
	{envelope: "cloudevents", in: message("", `12`, append(binaryEvent, "content-type=text/plain")...),
		want: `{` + attributes + `,"datacontenttype":"text/plain","data":"12"}`},
	{envelope: "cloudevents", in: message("", "\xff", binaryEvent...), want: `{` + attributes + `,"data_base64":"/w=="}`},
	{envelope: "cloudevents", in: message("j1", "")},
	{envelope: "cloudevents", in: message("", `{`, append(binaryEvent, "content-type=application/vnd.shop+json")...), want: "error: data of the event is not JSON"},
	{envelope: "cloudevents", in: message("", `{}`, binaryEvent[:2]...), want: "error: ce_source"},
	{envelope: "cloudevents", in: message("", `{"n":1}`), want: "error: no CloudEvent"},
	{envelope: "cloudevents", in: message("", `{}`, append(binaryEvent, "ce_time=today")...), want: "error: RFC 3339"},
}

// sorted returns a JSON object in a form that can be compared, with the digits of its numbers.
func sorted(t *testing.T, text string) string {
	var members map[string]json.RawMessage
	must(t, json.Unmarshal([]byte(text), &members))
	delete(members, "_kafka")
	out, err := json.Marshal(members)
	must(t, err)
	return string(out)
}

func TestEnvelopes(t *testing.T) {
	for _, c := range envelopeCases {
		got, ok := opened(t, c.envelope, c.in)
		says, bad := strings.CutPrefix(c.want, "error: ")
		switch {
		case ok != (c.want != ""), bad != (got.Err != nil), bad && !strings.Contains(got.Err.Error(), says):
		case ok && !bad && (sorted(t, got.JSON) != sorted(t, c.want) || got.Kind != c.kind || gjson.Get(got.JSON, "_kafka.offset").Int() != 7):
		case c.time != "" && got.Time.UTC().Format(time.RFC3339Nano) != c.time:
		default:
			continue
		}
		t.Errorf("%s %.200q:\n got %+v\nwant %s, kind %d, time %s", c.envelope, c.in.Value, got, c.want, c.kind, c.time)
	}
}

func TestKeyAndHeaders(t *testing.T) {
	got, _ := opened(t, "json", message("\xff\x01", `{"a":1}`, "by=first", "by=\"last\""))
	if want := `{"a":1,"_kafka":{"topic":"jobs","partition":1,"offset":7,"key":"ff01","headers":{"by":"\"last\""}}}`; got.JSON != want {
		t.Errorf("got  %s\nwant %s", got.JSON, want)
	}
}

func TestTypesOfSchemas(t *testing.T) {
	const decimal = `"name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":`
	for _, c := range [][3]string{
		{decimal + `"2"}`, `"F2Y="`, `59.90`},
		{decimal + `"0"}`, `"AIA="`, `128`},
		{decimal + `"-2"}`, `"gA=="`, `-12800`},
		{decimal + `"2"}`, `59.90`, `59.90`},
		{`"type":"array","items":{` + decimal + `"1"}}`, `["AQ==",null]`, `[0.1,null]`},
		{`"name":"io.debezium.data.VariableScaleDecimal"`, `{"scale":3,"value":"AQAAAAAAAAAB"}`, `18446744073709551.617`},
		{`"name":"io.debezium.time.Date"`, `20454`, `"2026-01-01"`},
		{`"name":"org.apache.kafka.connect.data.Date"`, `-1`, `"1969-12-31"`},
		{`"name":"io.debezium.time.Timestamp"`, `1767225600500`, `"2026-01-01T00:00:00.5Z"`},
		{`"name":"io.debezium.time.MicroTimestamp"`, `9223372036825200000`, `"infinity"`},
		{`"name":"io.debezium.time.MicroTimestamp"`, `-9223372036832400000`, `"-infinity"`},
		{`"name":"io.debezium.time.NanoTimestamp"`, `1767225600000000001`, `"2026-01-01T00:00:00.000000001Z"`},
		{`"name":"io.debezium.time.ZonedTimestamp"`, `"2026-01-01T00:00:00Z"`, `"2026-01-01T00:00:00Z"`},
		{`"name":"io.debezium.time.MicroTime"`, `3723000004`, `"01:02:03.000004"`},
		{`"name":"io.debezium.data.Json"`, `"{\"a\": [1]}"`, `{"a": [1]}`},
		{`"type":"int64"`, `9007199254740993`, `9007199254740993`},
	} {
		record, _ := opened(t, "debezium", withSchema(c[0], c[1]))
		if got := gjson.Get(record.JSON, "after.v").Raw; got != c[2] {
			t.Errorf("%s %s is %s (%v), want %s", c[0], c[1], got, record.Err, c[2])
		}
	}
}

func TestIdentityOfEvents(t *testing.T) {
	id := func(envelope, key, value string, headers ...string) string {
		record, _ := opened(t, envelope, message(key, value, headers...))
		must(t, record.Err)
		return record.EventID
	}
	change := func(key, op, origin string) string {
		return id("debezium", key, `{"op":"`+op+`","before":{},"after":{},"source":{`+origin+`}}`)
	}
	seen := map[string]bool{"": true}
	for i, next := range []string{
		change("a", "u", `"lsn":1`), change("b", "u", `"lsn":1`), change("a", "c", `"lsn":1`), change("a", "u", `"lsn":2`),
		change("a", "u", `"lsn":1,"table":"other"`), change("a", "u", `"file":"f","pos":1,"row":0`), change("a", "u", `"file":"f","pos":1,"row":1`),
		change("a", "u", `"change_lsn":"1","event_serial_no":1`), id("cloudevents", "", "", binaryEvent...),
		id("cloudevents", "", "", append(binaryEvent, "ce_source=/other")...), id("cloudevents", "", "", append(binaryEvent, "ce_id=e2")...),
	} {
		if seen[next] {
			t.Errorf("event %d has the id %q", i, next)
		}
		seen[next] = true
	}
	if !seen[change("a", "u", `"lsn":1,"sequence":"[null,\"1\"]","version":"3"`)] || !seen[id("cloudevents", "", `{`+attributes+`}`)] {
		t.Error("an event that is written again has another id")
	}
	if got := change("a", "r", `"lsn":1`) + change("a", "u", `"lsn":null`); got != "" {
		t.Errorf("a snapshot, or a change without a position, has the id %q", got)
	}
}

// FuzzEnvelopes checks that the sink gets an error or a JSON object, whatever a producer writes.
func FuzzEnvelopes(f *testing.F) {
	for _, c := range envelopeCases {
		if len(c.in.Value) < 1000 {
			f.Add(string(c.in.Key), string(c.in.Value), "ce_subject=j1", len(c.in.Headers) > 0)
		}
	}
	f.Fuzz(func(t *testing.T, key, value, header string, binary bool) {
		headers := []string{header}
		if binary {
			headers = append(headers, binaryEvent...)
		}
		for _, envelope := range []string{"json", "debezium", "flattened", "cloudevents"} {
			if got, ok := opened(t, envelope, message(key, value, headers...)); ok && got.Err == nil && (!json.Valid([]byte(got.JSON)) || got.JSON[0] != '{') {
				t.Errorf("%s gives %s", envelope, got.JSON)
			}
		}
	})
}

// FuzzDecimal compares the decoding of eight bytes with the arithmetic of int64.
func FuzzDecimal(f *testing.F) {
	f.Add(int64(-5990), uint8(2))
	f.Add(int64(1<<63-1), uint8(30))
	f.Fuzz(func(t *testing.T, n int64, scale uint8) {
		text := base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, uint64(n)))
		got, err := decimal(int64(scale))(gjson.Parse(`"` + text + `"`))
		must(t, err)
		_, fraction, _ := strings.Cut(got, ".")
		if digits, err := strconv.ParseInt(strings.Replace(got, ".", "", 1), 10, 64); err != nil || digits != n || len(fraction) != int(scale) {
			t.Errorf("%d with scale %d is %s", n, scale, got)
		}
	})
}

func BenchmarkEnvelopes(b *testing.B) {
	const row = `{"id":"order-1234567","status":"paid","customer":"c-42","price":"F2Y=","paid":1767225600000001}`
	const change = `{"op":"u","before":null,"after":` + row + `,"source":{"connector":"postgresql","name":"shop","ts_ms":1767225600123,"table":"orders","lsn":33227720}}`
	schema := `{"fields":[` + strings.Repeat(`{"type":"string","optional":true,"field":"other"},`, 50) + `{"field":"after","fields":[]}]}`
	for _, c := range []struct {
		name, envelope string
		in             *kgo.Record
	}{
		{"json", "json", message("order-1234567", row)},
		{"debezium", "debezium", message(`{"id":"order-1234567"}`, change)},
		{"debezium-schema", "debezium", message(`{"id":"order-1234567"}`, `{"schema":`+schema+`,"payload":`+change+`}`)},
		{"cloudevents-binary", "cloudevents", message("order-1234567", row, binaryEvent...)},
	} {
		b.Run(c.name, func(b *testing.B) {
			open, err := newOpener(Config{Envelope: c.envelope}, source.Options{})
			must(b, err)
			b.ReportAllocs()
			tr := &trail{}
			for b.Loop() {
				record, _ := open.record(c.in, tr)
				must(b, record.Err)
			}
		})
	}
}

func TestEnvelopeHasTheLastOfEqualKeys(t *testing.T) {
	if got, _ := opened(t, "debezium", message("", `{"op":"c","after":{"id":1},"op":"r","after":{"id":2}}`)); got.Kind != source.Snapshot || gjson.Get(got.JSON, "after.id").Int() != 2 {
		t.Errorf("got %+v", got)
	}
}
