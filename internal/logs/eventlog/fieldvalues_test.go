package eventlog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"github.com/spexio/spex/internal/text/quantity"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// readValues returns the values of the field v in a log, then its notes about that field or its error.
func readValues(name, text string, kind typesv1.DataType, opts Options) string {
	l, err := New(strings.NewReader(text), name, opts)
	if err != nil {
		return err.Error()
	}
	defer l.Close()
	l.Declare([]Field{{Name: "v", Type: kind, OfEvent: true}})
	var out []string
	for c, err := range l.Cases() {
		if err != nil {
			return strings.Join(append(out, err.Error()), "|")
		}
		for _, e := range c.Events {
			out = append(out, e.Data.Map()["v"]+c.Meta["v"])
		}
	}
	for _, note := range l.Notes() {
		if strings.HasPrefix(note, "v: ") {
			out = append(out, note)
		}
	}
	return strings.Join(out, "|")
}

func TestTheColumnDecidesAboutAmounts(t *testing.T) {
	for _, c := range []struct {
		cells string
		opts  Options
		want  string
	}{
		{"3.000|12|7,5", Options{}, "3000|12|7.5"},
		{"3,000|12|7.5", Options{}, "3000|12|7.5"},
		{"3,000|1.234.567", Options{}, "3.000|1234567"},
		{"1 250,00 €|-3,10 €|4.000 €", Options{}, "1250.00|-3.10|4000"},
		{"3.000|7,5", Options{MaxCases: 1}, "3000"},
		{"3.000|7,5", Options{Where: []Match{{Column: "case", Value: "0"}}}, "3000"},
		{"5|3,000", Options{MaxCases: 1}, "5"},
		{"3,000|250", Options{DecimalMark: quantity.Point}, "3000|250"},
		{"3.000|250", Options{DecimalMark: quantity.Comma}, "3000|250"},
		{"7,5|7.5", Options{}, "7.5|7.5"},
		{"3.125|250", Options{}, `3.125|250|v: "3.125" was read with a decimal point: if it means 3125, give --decimal-mark comma (line 2)`},
		{"$5|£5", Options{}, "5|5|v: the amounts are in $ and in £, and rules see only their numbers (line 3)"},
		{"5|5 kg", Options{}, `5|5 kg|v: "5 kg" is no amount with up to 20 digits before the mark and 18 after; rules that read such values are unchecked (line 3)`},
		{"250|3,000", Options{}, `log.csv:3: v: "3,000" may be 3000 with --decimal-mark point, or 3.000 with --decimal-mark comma: nothing shows which; give one of these`},
		{"3.125|3.000|250", Options{}, `log.csv:3: v: "3.000" may be 3.000 with --decimal-mark point, or 3000 with --decimal-mark comma: it stands beside "250"; give one of these`},
		{"7,5|7.5|3.125", Options{}, `log.csv:4: v: "3.125" may be 3.125 with --decimal-mark point, or 3125 with --decimal-mark comma: the column has both "7.5" and "7,5"; give one of these`},
	} {
		for _, column := range []string{"v", "case:v"} {
			text := "case;activity;" + column + "\n"
			for i, cell := range strings.Split(c.cells, "|") {
				text += fmt.Sprintf("%d;a;%s\n", i, cell)
			}
			got := readValues("log.csv", text, typesv1.DataType_DATA_TYPE_NUMBER, c.opts)
			if got = strings.Replace(strings.TrimPrefix(got, "event log: "), "case:v", "v", 1); got != c.want {
				t.Errorf("%s in %s:\n got %s\nwant %s", c.cells, column, got, c.want)
			}
		}
	}
}

func TestValuesOfWorkbooks(t *testing.T) {
	for _, c := range []struct {
		kind   typesv1.DataType
		format string
		cells  []any
		want   string
	}{
		{typesv1.DataType_DATA_TYPE_DURATION, "[h]:mm:ss", []any{1.5, 1.0 / 96, "PT1M"}, "36h0m0s|15m0s|1m0s"},
		{typesv1.DataType_DATA_TYPE_DURATION, "0.0", []any{1.5}, `1.5|v: "1.5" is not read as a duration: it has no unit`},
		{typesv1.DataType_DATA_TYPE_NUMBER, "0.000", []any{2.125, "7,5", "3.000"}, "2.125|7.5|3000"},
	} {
		book := excelize.NewFile()
		style, _ := book.NewStyle(&excelize.Style{CustomNumFmt: &c.format})
		_ = book.SetSheetRow("Sheet1", "A1", &[]any{"case", "activity", "v"})
		for i, cell := range c.cells {
			_ = book.SetSheetRow("Sheet1", fmt.Sprint("A", i+2), &[]any{"c", "a", cell})
		}
		_ = book.SetCellStyle("Sheet1", "C2", "C4", style)
		file, err := book.WriteToBuffer()
		if err != nil {
			t.Fatal(err)
		}
		_ = book.Close()
		if got := readValues("book.xlsx", file.String(), c.kind, Options{}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%v: got %s, want %s", c.cells, got, c.want)
		}
	}
}
