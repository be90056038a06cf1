package eventlog

import (
	"archive/zip"
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"
)

// workbook returns an Excel workbook with the rows of its sheets, which are given as name, rows and so on.
func workbook(t testing.TB, sheets ...any) string {
	t.Helper()
	f := excelize.NewFile()
	defer f.Close()
	for i := 0; i < len(sheets); i += 2 {
		name := sheets[i].(string)
		if i == 0 {
			_ = f.SetSheetName("Sheet1", name)
		} else if _, err := f.NewSheet(name); err != nil {
			t.Fatal(err)
		}
		for n, row := range sheets[i+1].([][]any) {
			cell, _ := excelize.CoordinatesToCellName(1, n+1)
			if err := f.SetSheetRow(name, cell, &row); err != nil {
				t.Fatal(err)
			}
		}
	}
	var b bytes.Buffer
	if err := f.Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestWorkbooks(t *testing.T) {
	at := time.Date(2026, 3, 2, 9, 5, 0, 0, time.UTC)
	orders := [][]any{{"Orders in March"}, nil, {"Case ID", "Activity", "Timestamp", "Note"}, {1, "order", at, "x"}, {1, "pay", at.AddDate(0, 0, 10)}, nil, {"Total", 2}}
	texts := [][]any{{"case", "activity", "time"}, {"2", "order", "2.3.2026 9:05"}, {"2", "pay", "13.3.2026 9:05"}}
	split := [][]any{{"case", "activity", "date", "clock"}, {3, "pay", at.Truncate(24 * time.Hour), 0.5}, {3, "order", at.Truncate(24 * time.Hour), 0.25}}
	both := workbook(t, "Read me", [][]any{{"Some words"}}, "Orders", orders, "Texts", texts)
	for _, tc := range []struct {
		name, data, file, sheet string
		want, note              string
	}{
		{"dates, a title and a total", workbook(t, "Orders", orders), "l.xlsx", "", "1: order@4 pay@5\n", "the last row was passed over"},
		{"texts", workbook(t, "Sheet", texts), "l.xlsx", "", "2: order@2 pay@3\n", ""},
		{"the time of day in its own column", workbook(t, "Sheet", split), "l.xlsx", "", "3: order@3 pay@2\n", ""},
		{"the first sheet with the columns", both, "l.xlsx", "", "1: order@4 pay@5\n", `reading the sheet "Orders"; --sheet names another one: "Read me", "Texts"`},
		{"by name", both, "l.xlsx", "texts", "2: order@2 pay@3\n", ""},
		{"by number", both, "l.xlsx", "3", "2: order@2 pay@3\n", ""},
		{"with another name", both, "l.csv", "3", "2: order@2 pay@3\n", ""},
		{"packed again", zipped("l.xlsx", both), "l.zip", "3", "2: order@2 pay@3\n", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, noted, err := readNotes(tc.data, tc.file, Options{Sheet: tc.sheet})
			if err != nil || got != tc.want || !strings.Contains(strings.Join(noted, "\n"), tc.note) {
				t.Errorf("got %v, %q, notes %q", err, got, noted)
			}
		})
	}
	for sheet, want := range map[string]string{"4": `has no sheet "4"; there are "Read me", "Orders", "Texts"`, "Read me": `found no column for the case`} {
		if _, err := read(both, "l.xlsx", Options{Sheet: sheet}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("sheet %s: got %v, want %s", sheet, err, want)
		}
	}
}

// A date of a workbook is a number, also where the user describes how the sheet shows it, or another row has a text. A
// spreadsheet that reads days as months makes dates of some texts, so the others must be certain.
func TestDatesAndTextsOfWorkbooks(t *testing.T) {
	at := time.Date(2026, 3, 2, 9, 5, 0, 0, time.UTC)
	for _, tc := range []struct {
		name, format string
		second       any
		want         string // an error, or else the cases
	}{
		{"the form of the sheet", "dd/MM/yyyy HH:mm", at.Add(time.Hour), "1: order@2 pay@3\n"},
		{"a certain text", "", "2026-03-02 08:05", "1: pay@3 order@2\n"},
		{"a text that shows the order", "", "13/03/2026", "written in different ways"},
		{"a text in the given form", "dd/MM/yyyy", "13/03/2026", "written in different ways"},
	} {
		opts := Options{}
		if tc.format != "" {
			var err error
			if opts.TimeFormat, err = ParseTimeFormat(tc.format); err != nil {
				t.Fatal(err)
			}
		}
		got, err := read(workbook(t, "Sheet", [][]any{{"case", "activity", "time"}, {1, "order", at}, {1, "pay", tc.second}}), "l.xlsx", opts)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %s", tc.name, got)
		}
	}
}

// A hidden sheet is read only if no other one has the columns, or if its name is given.
func TestHiddenSheets(t *testing.T) {
	rows := func(id string) [][]any { return [][]any{{"case", "activity", "time"}, {id, "order", "2026-03-02"}} }
	for _, tc := range []struct {
		second      [][]any
		sheet, want string
	}{
		{rows("seen"), "", "seen: order@2\n"},
		{rows("seen"), "1", "hidden: order@2\n"},
		{[][]any{{"Some words"}}, "", "hidden: order@2\n"},
	} {
		f, err := excelize.OpenReader(strings.NewReader(workbook(t, "Old", rows("hidden"), "New", tc.second)))
		if err != nil {
			t.Fatal(err)
		}
		f.SetActiveSheet(1)
		if err := f.SetSheetVisible("Old", false); err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if err := f.Write(&b); err != nil {
			t.Fatal(err)
		}
		if got, err := read(b.String(), "l.xlsx", Options{Sheet: tc.sheet}); err != nil || got != tc.want {
			t.Errorf("sheet %q: got %v, %s, want %s", tc.sheet, err, got, tc.want)
		}
	}
}

// The time of a cell is the one that the sheet shows, to the millisecond, also in workbooks that count from
// 1904.
func TestWorkbookTimes(t *testing.T) {
	for _, since1904 := range []bool{false, true} {
		f := excelize.NewFile()
		if err := f.SetWorkbookProps(&excelize.WorkbookPropsOptions{Date1904: &since1904}); err != nil {
			t.Fatal(err)
		}
		want := time.Date(2026, 3, 2, 9, 5, 7, 123e6, time.UTC)
		_ = f.SetSheetRow("Sheet1", "A1", &[]any{"case", "activity", "time"})
		_ = f.SetSheetRow("Sheet1", "A2", &[]any{1, "order", want})
		var b bytes.Buffer
		if err := f.Write(&b); err != nil {
			t.Fatal(err)
		}
		l, err := New(&b, "l.xlsx", Options{})
		if err != nil {
			t.Fatal(err)
		}
		for c, err := range l.Cases() {
			if err != nil || !c.Events[0].Time.Equal(want) {
				t.Errorf("since 1904 %t: got %v, %+v", since1904, err, c.Events)
			}
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A merged cell has the value of all its rows, and a number is the one that the sheet shows.
func TestWorkbookCells(t *testing.T) {
	at := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	for _, tc := range []struct {
		name   string
		rows   [][]any
		merged string // A2:A3 and so on, with blanks between
		want   string
	}{
		{"merged cases", [][]any{{"case", "activity", "time"}, {7, "order", at}, {nil, "pay", at.AddDate(0, 0, 1)}, {8, "order", at}}, "A2:A3", "7: order@2 pay@3\n8: order@4\n"},
		{"merged activities and cases", [][]any{{"case", "activity", "time"}, {7, "order", at}, {nil, nil, at.AddDate(0, 0, 1)}, {nil, "pay", at.AddDate(0, 0, 2)}}, "B2:B3 A2:A4",
			"7: order@2 order@3 pay@4\n"},
		{"a merged title, and a header of two rows", [][]any{{"Orders in March"}, {"case", "what", "", "time"}, {nil, "activity", "by", nil}, {7, "order", "Ann", at}, {nil, "pay", "Bob", at.AddDate(0, 0, 1)}},
			"A1:D1 A2:A3 B2:C2 D2:D3 A4:A5", "7: order@4 pay@5\n"},
		{"an empty row in a merged range", [][]any{{"case", "activity", "time"}, {7, "order", at}, nil, {nil, "pay", at.AddDate(0, 0, 1)}}, "A2:A4", "7: order@2 pay@4\n"},
		{"an empty merged range", [][]any{{"case", "activity", "time", "note"}, {7, "order", at}, {7, "pay", at.AddDate(0, 0, 1)}}, "D2:D3", "7: order@2 pay@3\n"},
	} {
		f, err := excelize.OpenReader(strings.NewReader(workbook(t, "Sheet1", tc.rows)))
		if err != nil {
			t.Fatal(err)
		}
		for _, ref := range strings.Fields(tc.merged) {
			from, to, _ := strings.Cut(ref, ":")
			if err := f.MergeCell("Sheet1", from, to); err != nil {
				t.Fatal(err)
			}
		}
		var b bytes.Buffer
		if err := f.Write(&b); err != nil {
			t.Fatal(err)
		}
		if got, err := read(b.String(), "l.xlsx", Options{}); err != nil || got != tc.want {
			t.Errorf("%s: got %v, %s, want %s", tc.name, err, got, tc.want)
		}
	}
	for cell, want := range map[string]string{
		"1.0000001E7": "10000001", "1.0E7": "10000000", "4.6083378472222E4": "46083.378472222", "6.9444444444444441E-3": "0.0069444444444444441",
		"1.2E+14": "120000000000000", "1.234567890123456E15": "1234567890123456", "1.2E19": "1.2E+19", "1E+20": "1E+20", "4711.0": "4711", "46083.25": "46083.25",
		"1E7": "1E7", "12E4": "12E4", "1.2.0": "1.2.0", "v1.0": "v1.0", "": "", "5E": "5E", "10.5E3": "10.5E3",
	} {
		if got := sheetNumber(cell); got != want {
			t.Errorf("%s: got %s, want %s", cell, got, want)
		}
	}
}

// A time of day is a part of a day there, also midnight and the minutes after it.
func TestWorkbookClocks(t *testing.T) {
	day := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	rows := [][]any{{"case", "activity", "date", "time"}, {1, "pay", day, 0.5}, {1, "order", day, 0}, {1, "check", day, 1.0 / 288}}
	got, noted, err := readNotes(workbook(t, "Sheet1", rows), "l.xlsx", Options{})
	if want := "1: order@3 check@4 pay@2\n"; err != nil || got != want || strings.Contains(strings.Join(noted, "\n"), "without a time of day") {
		t.Errorf("got %v, %s, notes %q", err, got, noted)
	}
}

// replacePart returns a workbook with another content of one part.
func replacePart(t testing.TB, book, name string, content io.Reader) string {
	t.Helper()
	r, err := zip.NewReader(strings.NewReader(book), int64(len(book)))
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, f := range r.File {
		if f.Name != name {
			if err := w.Copy(f); err != nil {
				t.Fatal(err)
			}
		}
	}
	part, err := w.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(part, content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// A workbook that unpacks to far more than a sheet is refused before it is unpacked.
func TestWorkbookIsBounded(t *testing.T) {
	book := workbook(t, "Sheet1", [][]any{{"case", "activity", "time"}})
	for _, part := range []string{"xl/worksheets/sheet1.xml", "xl/media/image1.png"} {
		data := replacePart(t, book, part, io.LimitReader(zeros{}, freeRatio+1))
		if _, err := read(data, "l.xlsx", Options{}); err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("%s: got %v", part, err)
		}
	}
}

// A damaged sheet gives an error or some of its rows, and nothing else.
func FuzzSheet(f *testing.F) {
	book := workbook(f, "Sheet1", [][]any{{"case", "activity", "time"}, {1, "order", "2026-03-02"}})
	const part = "xl/worksheets/sheet1.xml"
	r, err := zip.NewReader(strings.NewReader(book), int64(len(book)))
	if err != nil {
		f.Fatal(err)
	}
	sheet, err := r.Open(part)
	if err != nil {
		f.Fatal(err)
	}
	text, err := io.ReadAll(sheet)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add([]byte(`<worksheet><sheetData><row r="3"><c r="XFD3" t="s"><v>7</v></c></row><row r="1"><c t="inlineStr"><is><t>x</t></is></c></row></sheetData></worksheet>`))
	f.Fuzz(func(t *testing.T, text []byte) {
		checkLog(t, []byte(replacePart(t, book, part, bytes.NewReader(text))), "l.xlsx", Options{})
	})
}
