package eventlog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestFields(t *testing.T) {
	book := excelize.NewFile()
	defer book.Close()
	_ = book.SetSheetRow("Sheet1", "A1", &[]any{"case", "activity", "time", "amount", "due", "rush"})
	_ = book.SetSheetRow("Sheet1", "A2", &[]any{"c", "a", "2026-03-01", 0.30000000000000004, 46083.5, true})
	sheet, err := book.WriteToBuffer()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, text string
		opts       Options
		want       string
	}{
		{"sorted.csv", "case,activity,time,Amount,due,credit,other\nskipped,a,30/03/2026,1,,,\nc,b,14/03/2026,NULL,soon,9,x\nc,a,13/03/2026,0.10,02/03/2026,,x\n", Options{SkipCases: 1},
			"map[credit:9] map[amount:0.10 due:2026-03-02T00:00:00Z] map[due:soon] until 03-30"},
		{"named.csv", "case,activity,amount,net,case:rush\nc,a,1,2,t\n", Options{Data: []Meta{{Key: "amount", Column: "net"}}}, "map[rush:true] map[amount:2]"},
		{"unsure.csv", "case,activity,time,due\nc,a,2026-03-01,02/03/2026\n", Options{}, "map[due:02/03/2026]"},
		{"missing.csv", "case,activity\nc,a\n", Options{Data: []Meta{{Column: "net"}}}, `no column "net" for --data`},
		{"long.csv", "case,activity,amount\nc,a," + strings.Repeat("1", 1025), Options{}, "long.csv:2: the values cannot be kept"},
		{"book.xlsx", sheet.String(), Options{}, "map[amount:0.3 due:2026-03-02T12:00:00Z rush:true]"},
		{"log.xes", `<log><trace><string key="concept:name" value="c"/><int key="credit" value="9"/><string key="shop" value="s"/>
			<event><string key="concept:name" value="a"/><float key="amount" value="0.10"/><date key="time:timestamp" value="2026-03-05T00:00:00Z"/></event></trace>
			<event><string key="case:concept:name" value="c"/><string key="concept:name" value="b"/><date key="due" value="2026-03-02T01:00:00+01:00"/></event></log>`,
			Options{Where: []Match{{Column: "case:shop", Value: "s"}}}, "map[credit:9] map[amount:0.10] map[due:2026-03-02T00:00:00Z] until 03-05"},
	} {
		if got := readFields(tc.name, tc.text, tc.opts); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}

// readFields returns the metadata and data of a log as text, or its error.
func readFields(name, text string, opts Options) (out string) {
	l, err := New(strings.NewReader(text), name, opts)
	if err != nil {
		return err.Error()
	}
	defer l.Close()
	l.Declare([]Field{
		{Name: "amount", Type: typesv1.DataType_DATA_TYPE_NUMBER, OfEvent: true}, {Name: "credit", OfCase: true},
		{Name: "due", Type: typesv1.DataType_DATA_TYPE_TIME, OfEvent: true}, {Name: "rush", Type: typesv1.DataType_DATA_TYPE_BOOL, OfEvent: true},
	})
	for c, err := range l.Cases() {
		if err != nil {
			return err.Error()
		}
		out += fmt.Sprint(c.Meta)
		for _, e := range c.Events {
			out += fmt.Sprint(" ", e.Data.Map())
		}
	}
	return out + l.Latest().Format(" until 01-02")
}
