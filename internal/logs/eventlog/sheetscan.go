package eventlog

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/spexio/spex/internal/logs/xmlscan"
)

// errDamaged is wrapped by the error about a part of a workbook that is damaged.
var errDamaged = errors.New("is damaged")

// sheetScan is what a first pass over a sheet finds. That pass is needed because excelize takes damage for the end of a sheet
// or of its texts, and would keep the whole sheet in memory to find merged cells and styles.
type sheetScan struct {
	// texts is the number of the shared texts of the workbook.
	texts  int
	merged merged
	// lastRow is the number of the last row, and lastValue that of the last one with a value.
	lastRow, lastValue int
	// styles has the style of the first number in each column, from 0.
	styles map[int]int

	// These describe the cell that is being read. Its column counts from 1.
	column, style    int
	isText, isNumber bool
}

// damaged returns the error about a damaged workbook. row is near the damage, or 0.
func (l *Log) damaged(row int, what string, cause error) error {
	return l.fail(row, fmt.Errorf("%s %w: %w", what, errDamaged, cause), "cannot be read", "get the file again, or let a spreadsheet program repair it")
}

// findPart returns the part of a workbook with a name, or nil. Programs differ in capitals and slashes.
func findPart(a *archive, name string) *zip.File {
	for _, f := range a.File {
		if strings.EqualFold(strings.ReplaceAll(f.Name, `\`, "/"), name) {
			return f
		}
	}
	return nil
}

// scanPart checks that a part is whole and well-formed XML, and calls start for each element.
func scanPart(f *zip.File, start func(*xmlscan.Scanner) error) error {
	if f == nil {
		return errors.New("its part of the workbook is missing")
	}
	part, err := f.Open()
	if err != nil {
		return err
	}
	defer part.Close()
	scan := xmlscan.New(part, xmlLimits)
	for elements := 0; ; elements++ {
		token, err := scan.Next()
		switch {
		case errors.Is(err, io.EOF) && elements == 0:
			return xmlscan.ErrCut
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case scan.Depth() > maxDepth:
			return fmt.Errorf("elements are nested more than %d deep", maxDepth)
		case token == xmlscan.Start:
			if err := start(scan); err != nil {
				return err
			}
		}
	}
}

// countTexts checks the shared texts of a workbook, and returns their number.
func (l *Log) countTexts(a *archive) (n int, err error) {
	f := findPart(a, "xl/sharedStrings.xml")
	if f == nil {
		return 0, nil
	}
	err = scanPart(f, func(scan *xmlscan.Scanner) error {
		if string(scan.Name) == "si" {
			n++
		}
		return nil
	})
	if err != nil {
		return 0, l.damaged(0, "the list of its texts", err)
	}
	return n, nil
}

// scanSheet checks a sheet. texts is the number of the shared texts.
func (l *Log) scanSheet(a *archive, sheet string, texts int) (*sheetScan, error) {
	s := &sheetScan{texts: texts, styles: make(map[int]int)}
	err := scanPart(findPart(a, sheetPart(a, sheet)), s.element)
	if errors.Is(err, errManyMerged) {
		return nil, l.fail(0, nil, fmt.Sprintf("the sheet %q has more than %d merged ranges", sheet, maxMerged), "save it as CSV UTF-8")
	} else if err != nil {
		return nil, l.damaged(s.lastRow, fmt.Sprintf("the sheet %q", sheet), err)
	}
	slices.SortStableFunc(s.merged.ahead, func(a, b mergedCells) int { return cmp.Compare(a.from, b.from) })
	return s, nil
}

var errManyMerged = errors.New("too many merged ranges")

func (s *sheetScan) element(scan *xmlscan.Scanner) error {
	switch string(scan.Name) {
	case "row":
		row := s.lastRow + 1
		if given := scan.Attr("r"); given != nil {
			if row, _ = strconv.Atoi(string(given)); row <= s.lastRow || row > excelize.TotalRows {
				return fmt.Errorf("the row %q follows the row %d", given, s.lastRow)
			}
		}
		s.lastRow, s.column = row, 0
	case "c":
		return s.cell(scan)
	case "is":
		s.lastValue = s.lastRow
	case "v":
		return s.value(bytes.TrimSpace(scan.Text()))
	case "mergeCell":
		if c, ok := parseMerged(string(scan.Attr("ref"))); ok {
			s.merged.ahead = append(s.merged.ahead, c)
		}
		if len(s.merged.ahead) > maxMerged {
			return errManyMerged
		}
	}
	return nil
}

func (s *sheetScan) cell(scan *xmlscan.Scanner) error {
	column := s.column + 1
	if name := scan.Attr("r"); name != nil {
		var err error
		if column, _, err = excelize.CellNameToCoordinates(string(name)); err != nil || column <= s.column {
			return fmt.Errorf("the cell %q is not in its place", name)
		}
	}
	kind := scan.Attr("t")
	s.column, s.isText, s.isNumber, s.style = column, string(kind) == "s", len(kind) == 0 || string(kind) == "n", 0
	if style := scan.Attr("s"); style != nil {
		var err error
		if s.style, err = strconv.Atoi(string(style)); err != nil {
			return fmt.Errorf("a cell has the style %q", style)
		}
	}
	return nil
}

func (s *sheetScan) value(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	s.lastValue = s.lastRow
	if s.isText {
		if n, err := strconv.Atoi(string(text)); err != nil || n < 0 || n >= s.texts {
			return fmt.Errorf("a cell has the text number %q, and the workbook has %s", text, plural(s.texts, "text", "texts"))
		}
	}
	if s.isNumber && s.column <= maxColumns && s.styles[s.column-1] == 0 {
		s.styles[s.column-1] = s.style
	}
	return nil
}

// literals finds the parts of a format of numbers that are no placeholders.
var literals = regexp.MustCompile(`"[^"]*"|\\.|\[[^\]]*\]`)

// showsDates reports whether a workbook shows the numbers of a style as dates.
func showsDates(book *excelize.File, style int) bool {
	s, err := book.GetStyle(style)
	if err != nil {
		return false
	}
	if s.CustomNumFmt != nil {
		return strings.ContainsAny(literals.ReplaceAllString(*s.CustomNumFmt, ""), "dDyY")
	}
	// These are the built-in formats with a date, in ECMA-376.
	return s.NumFmt >= 14 && s.NumFmt <= 17 || s.NumFmt == 22 || s.NumFmt >= 27 && s.NumFmt <= 36 || s.NumFmt >= 50 && s.NumFmt <= 58
}

// showsClock reports whether a style shows a number as hours, minutes or seconds, without a date.
func showsClock(book *excelize.File, style int) bool {
	s, err := book.GetStyle(style)
	if err != nil || showsDates(book, style) {
		return false
	}
	if s.CustomNumFmt != nil {
		format := strings.ToLower(*s.CustomNumFmt)
		return elapsed.MatchString(format) || strings.ContainsAny(literals.ReplaceAllString(format, ""), "hs")
	}
	return s.NumFmt >= 18 && s.NumFmt <= 21 || s.NumFmt >= 45 && s.NumFmt <= 47
}

// elapsed finds the hours, minutes or seconds of a format that do not begin again at 0.
var elapsed = regexp.MustCompile(`\[(h+|m+|s+)\]`)
