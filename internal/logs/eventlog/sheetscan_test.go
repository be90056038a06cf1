package eventlog

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// sheetRow returns the XML of a row with texts.
func sheetRow(n int, cells ...string) string {
	row := fmt.Sprintf(`<row r="%d">`, n)
	for i, cell := range cells {
		row += fmt.Sprintf(`<c r="%c%d" t="inlineStr"><is><t>%s</t></is></c>`, 'A'+i, n, cell)
	}
	return row + "</row>"
}

func sheetXML(rows string) string {
	return "<worksheet><sheetData>" + rows + "</sheetData></worksheet>"
}

// bookOf returns a workbook with one sheet, and shared texts unless they are empty.
func bookOf(sheet, texts string) string { return zipped(bookParts(sheet, texts)...) }

func bookParts(sheet, texts string) []string {
	const office, pack = "http://schemas.openxmlformats.org/officeDocument/2006/relationships", "http://schemas.openxmlformats.org/package/2006/relationships"
	const main = ` xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"`
	parts := []string{
		"xl/workbook.xml", `<workbook` + main + ` xmlns:r="` + office + `"><sheets><sheet name="Log" sheetId="1" r:id="s"/></sheets></workbook>`,
		"_rels/.rels", `<Relationships xmlns="` + pack + `"><Relationship Id="w" Type="` + office + `/officeDocument" Target="xl/workbook.xml"/></Relationships>`,
		"xl/_rels/workbook.xml.rels", `<Relationships xmlns="` + pack + `"><Relationship Id="s" Type="` + office + `/worksheet" Target="worksheets/sheet1.xml"/></Relationships>`,
		"xl/worksheets/sheet1.xml", sheet,
	}
	if texts != "" {
		parts = append(parts, "xl/sharedStrings.xml", strings.Replace(texts, "<sst", "<sst"+main, 1))
	}
	return parts
}

func TestDamagedWorkbooks(t *testing.T) {
	rows := sheetRow(1, "order_id", "event", "remark") + sheetRow(2, "1", "order", "here") + sheetRow(3, "1", "pay")
	whole := sheetXML(rows)
	change := func(old, new string) string { return bookOf(strings.Replace(whole, old, new, 1), "") }
	shared := func(texts string) string {
		return bookOf(strings.Replace(whole, `t="inlineStr"><is><t>pay</t></is>`, `t="s"><v>1</v>`, 1), texts)
	}
	const damaged = `the sheet "Log" is damaged: `
	second := workbook(t, "March", [][]any{{"order_id", "event"}, {1, "order"}}, "April", [][]any{{"order_id", "event"}, {2, "order"}})
	second = replacePart(t, second, "xl/worksheets/sheet1.xml", strings.NewReader("<worksheet>"))
	checkExports(t, []export{
		{"whole", bookOf(whole, ""), Options{}, paid, ""},
		{"whole, with shared texts", shared("<sst><si><t>x</t></si><si><t>pay</t></si></sst>"), Options{}, paid, ""},
		{"a control character", change("here", "a\x01b"), Options{}, refused, "export:2: cannot be read: " + damaged + "a text has the character U+0001"},
		{"an ampersand", change("here", "R&D"), Options{}, refused, damaged},
		{"another encoding", change("here", "caf\xe9"), Options{}, refused, damaged + "a text is not UTF-8"},
		{"a tag is not closed", change("here</t>", "here"), Options{}, refused, damaged},
		{"cut off behind a row", bookOf(whole[:strings.Index(whole, `<row r="3"`)], ""), Options{}, refused, damaged + "unexpected end"},
		{"a row twice", change(`<row r="3"`, `<row r="2"`), Options{}, refused, damaged + `the row "2" follows the row 2`},
		{"a cell twice", change(`r="C2"`, `r="B2"`), Options{}, refused, damaged + `the cell "B2"`},
		{"a style that is none", change(`r="B3"`, `r="B3" s="x"`), Options{}, refused, damaged + "a cell has the style"},
		{"two tables", change(`<row r="3"`, `</sheetData><sheetData><row r="3"`), Options{}, paid, ""},
		{"the sheet is missing", zipped(bookParts("", "")[:6]...), Options{}, refused, "is damaged"},
		{"the sheet is empty", bookOf("", ""), Options{}, refused, damaged},
		{"the texts are missing", shared(""), Options{}, refused, damaged + "a cell has the text number"},
		{"the texts are too few", shared("<sst><si><t>x</t></si></sst>"), Options{}, refused, "the workbook has 1 text"},
		{"the texts are damaged", shared("<sst><si><t>\x0b</t></si><si><t>pay</t></si></sst>"), Options{}, refused, "the list of its texts is damaged"},
		{"another sheet does not stand in", second, Options{}, refused, `the sheet "March" is damaged`},
		{"but may be named", second, Options{Sheet: "April"}, "2: order\n", ""},
	})
}

// Whatever byte of a sheet is changed and wherever it is cut, the events that are left are refused or accounted for.
func TestDamageLosesNoRowSilently(t *testing.T) {
	whole := sheetXML(sheetRow(1, "order_id", "event") + sheetRow(2, "1", "order") + sheetRow(3, "1", "pay") + sheetRow(4, "1", "ship"))
	rapid.Check(t, func(t *rapid.T) {
		at := rapid.IntRange(0, len(whole)-1).Draw(t, "at")
		sheet := whole[:at]
		if rapid.IntRange(0, 4).Draw(t, "cut") > 0 {
			sheet += rapid.SampledFrom([]string{"", "\x00", "\x0b", "\xff", "<", ">", "&", `"`, "/", "1", "9", "x", " "}).Draw(t, "byte") + whole[at+1:]
		}
		got, noted, err := readNotes(bookOf(sheet, ""), "l.xlsx", Options{})
		if err == nil && strings.Count(got, "@") != 3 && !strings.Contains(strings.Join(noted, "\n"), "passed over") {
			t.Fatalf("%q gives %s, notes %q", sheet, got, noted)
		}
	})
}
