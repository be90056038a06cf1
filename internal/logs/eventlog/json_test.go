package eventlog

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

const (
	orderRecord = `{"order_id":1,"event":"order","time":"2026-03-02T09:00:00Z"}`
	payRecord   = `{"time":"2026-03-02T09:05:00Z","event":"pay","order_id":"1"}`
	twoRecords  = payRecord + "\n" + orderRecord + "\n"
)

func TestJSONLines(t *testing.T) {
	checkExports(t, []export{
		{"keys in any order", twoRecords, Options{}, paid, ""},
		{"as Windows saves it", encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), payRecord+"\r\n\r\n"+orderRecord), Options{}, paid, ""},
		{"compressed", gz(twoRecords), Options{}, paid, ""},
		{"in an archive", zipped("README.md", "x", "events.ndjson", twoRecords), Options{}, paid, "reading events.ndjson"},
		{"paths", `{"ts":1772442301.5,"order":{"id":1},"event":{"action":"pay"}}` + "\n" + `{"ts":1772442301.25,"order":{"id":1.0},"event":{"action":"\u006frder"}}`, Options{}, paid, `the instance from "order.id", the activity from "event.action"`},
		{"an envelope", `{"status":200,"data":{"orderId":1,"event":"order","parent":{"orderId":7}}}`, Options{}, "1: order\n", `the instance from "data.orderId", the activity from "data.event"`},
		{"named paths", `{"subject":1,"type":"order","d":{"v":"new"},"m":{"a.b":true}}`, Options{Columns: Columns{Case: "subject", Activity: "type", State: "d.v"}, Meta: []Meta{{Key: "k", Column: "m.a.b"}}}, "1[k:true]: order>new\n", ""},
		{"other lines of a service", `{"msg":"starting"}` + "\n" + twoRecords + `{"order_id":null,"event":"ping"}`, Options{}, paid, `2 records were passed over: they have no "order_id" (first in line 1)`},
		{"a record without an activity", twoRecords + `{"order_id":2,"msg":"slow"}`, Options{}, paid, `1 record was passed over: it has no "event" (line 3)`},
		{"a key twice", `{"order_id":1,"event":"pay","event":"order"}`, Options{}, "1: order\n", ""},
		{"the last of equal keys is null", twoRecords + `{"order_id":2,"event":"pay","event":null}`, Options{}, paid, `it has no "event" (line 3)`},
		{"an object twice", `{"order":{"id":2},"event":"pay","order":{"kind":"x"}}` + "\n" + `{"order":{"id":1},"event":"order"}`, Options{}, "1: order\n", `it has no "order.id" (line 1)`},
		{"a path, nested and with dots", `{"order":{"id":1},"order.id":2,"event":"order"}` + "\n" + `{"order.id":2,"order":{"id":1},"event":"pay"}`, Options{}, paid, ""},
		{"a line of text", "listening on :80\n" + twoRecords, Options{}, refused, "export:1: cannot be read: the record is not JSON"},
		{"cut off", twoRecords + `{"order_id":1,"ev`, Options{}, refused, "--skip-bad-lines"},
		{"with the option", "listening on :80\n" + twoRecords + `{"order_id":1,"ev`, Options{SkipBadLines: true}, paid, "2 lines cannot be read and were passed over (first in line 1)"},
		{"no such column", twoRecords, Options{Columns: Columns{Case: "order.id"}}, refused, `no column "order.id" for the case; there are "time", "event", "order_id"`},
	})
}

func TestContainerLogs(t *testing.T) {
	const early, late = "2026-03-02T08:00:00.5Z", "2026-03-02T08:01:00.5Z"
	docker := func(text, at string) string {
		return fmt.Sprintf(`{"log":%q,"stream":"stdout","time":%q}`+"\n", text, at)
	}
	const order, pay = `{"order_id":1,"event":"order"`, `{"order_id":1,"event":"pay"`
	checkExports(t, []export{
		{"Docker", docker("up\n", early) + docker(payRecord[:20], early) + docker(payRecord[20:]+"\n", early) + docker(orderRecord+"\n", late), Options{}, paid, `it has no "order_id" (line 1)`},
		{"the time of the program", docker(pay+`,"ts":1772442360}`+"\n", early) + docker(order+`,"ts":1772442300}`+"\n", late), Options{}, paid, `the time from "ts"`},
		{"the time of the wrapper", late + " stdout F " + pay + "}\n" + early + " stderr F " + order + "}\n", Options{}, paid, `the time from "time"`},
		{"Kubernetes, cut off", early + " stdout F " + orderRecord + "\n" + late + " stdout P " + pay + "\n", Options{}, refused, "export:2: cannot be read: a partial line"},
		{"Compose", "Attaching to shop-1\nshop-1  | " + payRecord + "\nshop-2  | " + orderRecord, Options{SkipBadLines: true}, paid, "1 line cannot be read"},
		{"one container of Compose", "a-1  | " + payRecord + "\nb-1  | " + orderRecord, Options{Where: []Match{{Column: "container", Value: "b-1"}}}, "1: order\n", "reading"},
		{"Lambda", "START RequestId: 7 Version: $LATEST\n" + early + "\tundefined\tINFO\t" + orderRecord + "\n", Options{}, "1: order\n", "1 record was passed over"},
		{"a table that looks like Lambda", "time\tcase\tevent\tdata\n" + early + "\tundefined\terror\t{\"a\":1}\n", Options{}, "undefined: error\n", "reading"},
		{"a hole", strings.Repeat("\x00", 3*maxHeader+1) + twoRecords, Options{}, paid, ""},
		{"only a hole", strings.Repeat("\x00", 3*maxHeader), Options{}, refused, "zero byte"},
	})
}

func TestJSONArrays(t *testing.T) {
	indented := strings.NewReplacer("{", "{\n  ", ",", ",\n  ", "}", "\n}")
	checkExports(t, []export{
		{"one line", "[" + payRecord + "," + orderRecord + "]", Options{}, paid, ""},
		{"a line for each record", "\ufeff[ " + payRecord + ",\r\n  " + orderRecord + " ]\r\n", Options{}, paid, ""},
		{"pages", "[" + payRecord + "]\n[]\n[" + orderRecord + "]\n", Options{}, paid, ""},
		{"as jq prints objects", indented.Replace(twoRecords), Options{}, paid, ""},
		{"compressed", gz("[\n" + indented.Replace(payRecord) + "," + orderRecord + "\n]"), Options{}, paid, ""},
		{"cut off", "[" + payRecord + ",\n" + orderRecord, Options{SkipBadLines: true}, refused, "export:2: cannot be read: the array has no closing bracket"},
		{"empty", "[]", Options{}, refused, "has no records"},
		{"rows", "[\n[1,\"order\"]\n]", Options{}, refused, "is an array, not a JSON object"},
		{"within an object", `{"total":2,"result":{"items":[` + payRecord + "]}}", Options{}, refused, "jq -c '.result.items[]'"},
		{"CSV with brackets", "[Order ID],[Event]\n1,order\n1,pay\n", Options{}, paid, ""},
	})
	got, err := read("[\n"+indented.Replace(payRecord)+",\n"+orderRecord+"]", "l.json", Options{})
	if want := "1: order@7 pay@2\n"; err != nil || got != want {
		t.Errorf("got %v, %s, want %s", err, got, want)
	}
}

// A path that the options name, or a specification declares, may first appear behind the records that show the columns.
func TestLatePaths(t *testing.T) {
	text := strings.Repeat(`{"order_id":2,"event":"wait"}`+"\n", jsonSampleRecords) + `{"order_id":1,"event":"order","late":{"id":1},"amount":5}`
	checkExports(t, []export{
		{"the case", text, Options{Columns: Columns{Case: "late.id"}}, "1: order\n", "1000 records were passed over"},
		{"never", text, Options{Columns: Columns{Case: "late.no"}}, refused, `no column "late.no" for the case; there are "order_id", "event":`},
	})
	l, err := New(strings.NewReader(text), "l", Options{SkipCases: 1})
	if err != nil {
		t.Fatal(err)
	}
	l.Declare([]Field{{Name: "amount", OfEvent: true}, {Name: "never", OfEvent: true}})
	got := ""
	for c, err := range l.Cases() {
		if err != nil {
			t.Fatal(err)
		}
		got += fmt.Sprint(c.Events[0].Data.Map())
	}
	if got != "map[amount:5]" {
		t.Errorf("got %s", got)
	}
}

func TestLimitsOfJSON(t *testing.T) {
	with := func(value string) string { return `{"order_id":1,"event":"order","x":` + value + "}" }
	nested := func(depth int) string { return with(strings.Repeat("[", depth-1) + strings.Repeat("]", depth-1)) }
	long := with(`"` + strings.Repeat("x", maxToken) + `"`)
	var wide strings.Builder
	for i := range maxJSONColumns {
		fmt.Fprintf(&wide, `"k%d":0,`, i)
	}
	longKey := strings.Repeat("k", maxJSONPath+1)
	checkExports(t, []export{
		{"deep", nested(jsonrecords.MaxDepth), Options{}, "1: order\n", ""},
		{"too deep", nested(jsonrecords.MaxDepth + 1), Options{}, refused, "nested more than 64 deep"},
		{"a long line", twoRecords + long, Options{}, refused, "export:3: cannot be read: the record has more than 1048576 bytes"},
		{"a long line, passed over", long + "\n" + twoRecords, Options{SkipBadLines: true}, paid, "1 line cannot be read"},
		{"a long element", "[" + long + "]", Options{}, refused, "more than 1048576 bytes; a record is one event"},
		{"many columns", "{" + wide.String() + orderRecord[1:], Options{}, refused, "and 950 more"},
		{"many columns, named", "{" + wide.String() + orderRecord[1:], Options{Columns: Columns{Case: "order_id", Activity: "event"}}, "1: order\n", ""},
		{"a long path", `{"event":"order","` + longKey + `":1}`, Options{Columns: Columns{Case: longKey}}, refused, "no column"},
		{"a long case", `{"event":"order","order_id":"` + longKey + `"}`, Options{}, refused, "cannot be an instance identifier"},
	})
}

// Blanks, bad lines and records without an event may follow each other only so long.
func TestEndlessJSON(t *testing.T) {
	for line, want := range map[string]string{" \n": "no record is in the last", "text\n": "no record is in the last", "x": "no record is in the last", "{}\n": "no step is in the last"} {
		begin := strings.Repeat(orderRecord+"\n", jsonSampleRecords+1)
		l, err := New(io.MultiReader(strings.NewReader(begin), &endlessLines{line: strings.Repeat(line, 1000)}), "l", Options{SkipBadLines: true})
		if err != nil {
			t.Fatal(err)
		}
		s := l.src.(*tableSource)
		for range jsonSampleRecords + 1 {
			if _, err := s.next(); err != nil {
				t.Fatal(err)
			}
		}
		s.idle, s.json.in.n = maxIdle-100, maxJSONGap-100
		if _, err = render(l); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", line, err, want)
		}
	}
}

// Zero bytes behind the part that shows the format stand for lost records, right before the next one.
func TestZerosAreUnreadableRecords(t *testing.T) {
	text := orderRecord + strings.Repeat("\n", 2*maxHeader) + strings.Repeat("\x00", 40) + strings.Replace(payRecord, "pay", "ship", 1)
	if _, err := read(text, "l.json", Options{}); err == nil || !strings.Contains(err.Error(), "zero bytes stand") {
		t.Errorf("got %v", err)
	}
	log, err := New(strings.NewReader(text), "l.json", Options{SkipBadLines: true})
	if err != nil {
		t.Fatal(err)
	}
	for c, err := range log.Cases() {
		if err != nil || fmt.Sprint(c.Unreadable) != "[0 2 0]" {
			t.Errorf("got %v, %v", c.Unreadable, err)
		}
	}
}
