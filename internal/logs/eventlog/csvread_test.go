package eventlog

import (
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// readAllCSV returns the records of a text and the lines at which they begin.
func readAllCSV(r *csvReader) (records [][]string, lines []int, err error) {
	for {
		record, err := r.read()
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return records, lines, err
		}
		records, lines = append(records, slices.Clone(record)), append(lines, r.start)
	}
}

// Whatever encoding/csv reads is read in the same way.
func TestCSVReaderAgreesWithTheStandard(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOf(rapid.SampledFrom([]string{`"`, `""`, ",", "\n", "\r\n", " ", "a", "bc", "é", ";"})).Draw(t, "text"), "")
		trim := rapid.Bool().Draw(t, "trim")
		standard := csv.NewReader(strings.NewReader(text))
		standard.FieldsPerRecord = -1
		standard.TrimLeadingSpace = trim
		var want [][]string
		var wantLines []int
		for {
			record, err := standard.Read()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Skip("nothing to test: refused by encoding/csv")
			}
			line, _ := standard.FieldPos(0)
			want, wantLines = append(want, record), append(wantLines, line)
		}
		got, lines, err := readAllCSV(newCSVReader(strings.NewReader(text), ',', trim))
		if err != nil || !slices.EqualFunc(got, want, slices.Equal[[]string]) || !slices.Equal(lines, wantLines) {
			t.Fatalf("%q: got %v, %q in lines %v, want %q in lines %v", text, err, got, lines, want, wantLines)
		}
	})
}

// Quotes that encoding/csv refuses are read as spreadsheets do, unless they leave a doubt.
func TestCSVReaderQuotes(t *testing.T) {
	for text, want := range map[string]string{
		`1,say "hi" now,2`:         `1|say "hi" now|2`,
		`1,5" pipe`:                `1|5" pipe`,
		`1,a"`:                     `1|a"`,
		`"1" , "a" ,2`:             "1|a|2",
		`"1" ,"a" ,2`:              "1|a|2",
		"\"1\"\t,a":                "",
		"a,\"two\r\nlines\" ,b\"c": "a|two\nlines|b\"c",
		`1,"a" b,2`:                "",
		`1,"a,2`:                   "",
		"1," + strings.Repeat("x", 90_000) + `,"2"`: "1|" + strings.Repeat("x", 90_000) + "|2",
		"1," + strings.Repeat("x", 2*maxToken):      "",
		"1,\"" + strings.Repeat("x\n", maxToken):    "",
	} {
		records, _, err := readAllCSV(newCSVReader(strings.NewReader(text), ',', false))
		got := ""
		if len(records) == 1 {
			got = strings.Join(records[0], "|")
		}
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%.40q: got %v, %.40q", text, err, got)
		}
	}
}
