package eventlog

import (
	"encoding/xml"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

// maxMerged bounds the merged ranges of a sheet.
const maxMerged = 1_000_000

// mergedCells is a range of merged cells. Only its first cell has the value, which people see in all rows.
type mergedCells struct {
	column   int // from 0
	from, to int // rows, from 1
	value    string
}

// merged repeats the values of merged cells in the rows below.
type merged struct {
	// ahead are the ranges that begin later, and open those that the last row was in.
	ahead, open []mergedCells
}

// fill returns a row with the values of the merged cells that begin above it.
func (m *merged) fill(row []string, line int) []string {
	m.open = slices.DeleteFunc(m.open, func(c mergedCells) bool { return c.to < line })
	for len(m.ahead) > 0 && m.ahead[0].from <= line {
		c := m.ahead[0]
		m.ahead = m.ahead[1:]
		if c.from == line && raw(row, c.column) != "" {
			c.value = strings.Clone(row[c.column])
			m.open = append(m.open, c)
		}
	}
	if len(m.open) == 0 || isBlank(row) {
		return row
	}
	for _, c := range m.open {
		for len(row) <= c.column {
			row = append(row, "")
		}
		if row[c.column] == "" {
			row[c.column] = c.value
		}
	}
	return row
}

// parseMerged reads a range such as A2:B5. ok is false if it has one row.
func parseMerged(text string) (c mergedCells, ok bool) {
	first, last, _ := strings.Cut(text, ":")
	column, from, err := excelize.CellNameToCoordinates(first)
	if err != nil {
		return c, false
	}
	_, to, err := excelize.CellNameToCoordinates(last)
	return mergedCells{column: column - 1, from: from, to: to}, err == nil && to > from
}

// sheetPart returns the name of the part of a workbook that has a sheet, or "".
func sheetPart(a *archive, sheet string) string {
	var book struct {
		Sheets []struct {
			Name string `xml:"name,attr"`
			ID   string `xml:"id,attr"`
		} `xml:"sheets>sheet"`
	}
	var links struct {
		All []struct {
			ID     string `xml:"Id,attr"`
			Target string `xml:"Target,attr"`
		} `xml:"Relationship"`
	}
	if decodePart(a, "xl/workbook.xml", &book) != nil || decodePart(a, "xl/_rels/workbook.xml.rels", &links) != nil {
		return ""
	}
	for _, s := range book.Sheets {
		for _, link := range links.All {
			if s.Name != sheet || s.ID != link.ID {
				continue
			}
			if strings.HasPrefix(link.Target, "/") {
				return link.Target[1:]
			}
			return path.Join("xl", link.Target)
		}
	}
	return ""
}

// decodePart reads a part of a workbook whose size checkBook has bounded.
func decodePart(a *archive, name string, into any) error {
	f := findPart(a, name)
	if f == nil {
		return io.ErrUnexpectedEOF
	}
	r, err := f.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	return xml.NewDecoder(r).Decode(into)
}

// scientific finds numbers as workbooks of some programs have them, such as 1.0000001E7 for 10000001.
var scientific = regexp.MustCompile(`^([0-9])(?:\.([0-9]+))?E([+-]?[0-9]{1,2})$`)

// sheetNumber returns a number of a workbook or of JSON as a sheet shows it. One that has lost digits keeps its exponent, since it
// cannot identify a case. Other texts stay as they are.
func sheetNumber(cell string) string {
	if cell == "" || cell[0] < '0' || cell[0] > '9' || len(cell) > 30 {
		return cell
	}
	if whole, isWhole := strings.CutSuffix(cell, ".0"); isWhole && strings.Trim(whole, "0123456789") == "" {
		return whole
	}
	if strings.IndexByte(cell, 'E') < 0 {
		return cell
	}
	number, exact := plainNumber(cell)
	if exact {
		return number
	}
	mantissa, exponent, _ := strings.Cut(cell, "E")
	return mantissa + "E+" + strings.TrimPrefix(exponent, "+")
}

// plainNumber writes a number without its exponent. exact is false if it has more digits than are known of it. Other texts stay
// as they are.
func plainNumber(text string) (number string, exact bool) {
	parts := scientific.FindStringSubmatch(text)
	if parts == nil || parts[2] == "" && parts[3][0] != '+' && parts[3][0] != '-' {
		return text, true // 1E7 may be a name
	}
	point, _ := strconv.Atoi(parts[3]) // cannot fail: it has two digits
	digits := parts[1] + strings.TrimRight(parts[2], "0")
	switch {
	case point < 0:
		return "0." + strings.Repeat("0", -point-1) + digits, true
	case point+1 >= len(digits):
		return digits + strings.Repeat("0", point+1-len(digits)), point < exactDigits || point <= len(parts[2])
	}
	return digits[:point+1] + "." + digits[point+1:], true
}
