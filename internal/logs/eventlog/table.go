package eventlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// table is a CSV file, the sheet of a workbook, or JSON. It counts what it reads in Log.counts, and what it does not return.
type table interface {
	// next returns the next row that is not empty. Its cells are valid until
	// the next call. After the last row, the error is io.EOF; other errors are of the type Error.
	next() (record, error)
}

// record is a row of a table.
type record struct {
	cells []string
	// line is where it begins, and more how many further lines it has in a CSV file.
	line, more int
	// json is the record from which the cells come, if it is one of JSON. text is the part of it that the program wrote.
	json jsonrecords.Value
	text string
}

// delimiters lists the delimiters that detect tries, in this order.
var delimiters = []rune{',', ';', '\t', '|'}

// maxColumns is the greatest number of columns of a sheet.
const maxColumns = 16_384

// sampleRows is how many rows are examined to find the delimiter and the header.
const sampleRows = 40

// csvTable reads CSV.
type csvTable struct {
	log   *Log
	comma rune
	r     *csvReader
}

// newCSVTable returns the table of a CSV text. head has its first bytes, and wanted the columns that its
// header should have.
func newCSVTable(l *Log, r io.Reader, head []byte, wanted []string) *csvTable {
	comma := l.opts.Delimiter
	if comma == 0 {
		comma = detect(head, wanted, &l.opts)
	}
	l.counts.Unit = "line"
	return &csvTable{log: l, comma: comma, r: l.opts.csvReader(r, head, comma)}
}

// csvReader returns a reader of a text that begins with head.
func (o *Options) csvReader(r io.Reader, head []byte, comma rune) *csvReader {
	c := newCSVReader(r, comma, isPadded(head, comma))
	c.quotes, c.escapes = o.Quotes, o.Escapes
	return c
}

// separatorLine returns the delimiter that the first line of a text names, as in sep=; for Excel.
func separatorLine(head []byte) (rune, bool) {
	line, _, _ := bytes.Cut(head, []byte("\n"))
	text := strings.Trim(strings.TrimRight(string(line), "\r"), `"`)
	if len(text) < 5 || !strings.EqualFold(text[:4], "sep=") {
		return 0, false
	}
	r, _ := utf8.DecodeRuneInString(text[4:])
	return r, true
}

// isPadded reports whether blanks follow the delimiters of the first line, as in "case, activity, time".
func isPadded(head []byte, comma rune) bool {
	line, _, _ := bytes.Cut(head, []byte("\n"))
	delimiter := string(comma)
	n := bytes.Count(line, []byte(delimiter))
	return n > 0 && comma != ' ' && n == bytes.Count(line, []byte(delimiter+" "))
}

// detect chooses the delimiter with which a row near the beginning has the most of the wanted columns. If
// several delimiters are equally good, detect chooses the one that gives a header with the most cells.
func detect(head []byte, wanted []string, o *Options) rune {
	if r, ok := separatorLine(head); ok {
		return r
	}
	best, bestFound, bestMost := delimiters[0], -1, -1
	for _, d := range delimiters {
		r := o.csvReader(bytes.NewReader(head), head, d)
		var rows [][]string
		for range sampleRows {
			row, err := r.read()
			if err != nil {
				break
			}
			rows = append(rows, slices.Clone(row))
		}
		if len(rows) == 0 {
			continue
		}
		if _, found, most := findHeader(rows, wanted); found > bestFound || found == bestFound && most > bestMost {
			best, bestFound, bestMost = d, found, most
		}
	}
	return best
}

func (t *csvTable) next() (record, error) {
	counts, before := &t.log.counts, t.r.line
	row, err := t.r.read()
	counts.Read = t.r.line
	counts.pass(Empty, t.r.start-before-1, before+1)
	if err != nil {
		return record{}, t.failure(err)
	}
	more := t.r.line - t.r.start
	counts.pass(Continuation, more, t.r.start+1)
	if t.r.stray {
		const why = " read as text, as in exports without quoting: --quotes none or --quotes double says it for the whole file"
		t.log.notes.count("stray double quotes in 1 line were"+why, "stray double quotes in %d lines were"+why, t.r.start)
	}
	return record{cells: row, line: t.r.start, more: more}, nil
}

// failure converts an error of a csvReader or of the file into an Error. It returns io.EOF as it is.
func (t *csvTable) failure(err error) error {
	l := t.log
	switch {
	case errors.Is(err, io.EOF):
		return io.EOF
	case errors.Is(err, errTokenTooLong):
		return l.fail(t.r.start, err, "the record cannot be read", "")
	case errors.Is(err, errQuoteOpen), errors.Is(err, errQuoteText):
		return l.fail(t.r.start, nil, err.Error(), hintQuotes)
	}
	return l.fail(0, err, "cannot be read", "")
}

// wrongFields returns the error about a row that does not have the fields of the header, but n.
func (s *tableSource) wrongFields(line, n int) error {
	hint := "it has cells behind the last column: give their columns names"
	if t, ok := s.table.(*csvTable); ok && n < len(s.header) {
		hint = fmt.Sprintf("it has %d, and %q is missing: complete it, or get the file again if it is cut off here; the delimiter is %q", n, s.header[n], t.comma)
	} else if ok {
		hint = fmt.Sprintf("the delimiter is %q: put fields that contain it into double quotes, or name another delimiter, or use --escapes if a backslash stands before it", t.comma)
	}
	return s.log.fail(line, nil, fmt.Sprintf("the record does not have the %d fields of the header", len(s.header)), hint+"; --skip-bad-lines passes over such records")
}

// findHeader returns the index of the row with the most of the wanted columns, and how many it has. If no
// row has any, the usual names of columns count, and then the number of cells: a title above the header has
// fewer. most grows with both.
func findHeader(rows [][]string, wanted []string) (header, found, most int) {
	for i, row := range rows {
		n, cells := 0, 0
		dated := i > 0 && slices.ContainsFunc(row, isDated)
		for _, name := range wanted {
			if column(row, name) >= 0 {
				n++
			}
		}
		for at, cell := range row {
			if strings.TrimSpace(cell) != "" {
				cells++
			}
			if isUsual(cell) && !isValue(rows, i, at, dated) {
				cells += maxColumns
			}
		}
		if n > found || found == 0 && cells > most {
			header, found, most = i, n, cells
		}
	}
	return header, found, most
}

// isDated reports whether a cell has a date that is no plain number.
func isDated(cell string) bool {
	m, can, _ := scanTime(cell)
	return can != 0 && m.date&kindMask != kindNumber
}

// isValue reports whether a cell with a usual name belongs to an event, as "status" does in a history of fields. Its row is dated, or
// a different row beside it has the same cell.
func isValue(rows [][]string, i, at int, dated bool) bool {
	repeats := func(other []string) bool { return raw(other, at) == rows[i][at] && !slices.Equal(other, rows[i]) }
	return dated || i > 0 && slices.ContainsFunc(rows[i-1:min(i+2, len(rows))], repeats)
}

// column returns the position of a column in the header, or -1. Blanks around the names, line breaks and the case of
// letters count only where columns differ in nothing else.
func column(header []string, name string) int {
	if i := slices.Index(header, name); i >= 0 {
		return i
	}
	at := -1
	for i, h := range header {
		if strings.EqualFold(tidy(h), tidy(name)) {
			if at >= 0 {
				return -1
			}
			at = i
		}
	}
	return at
}

// isRule reports whether a row is a line of dashes, as SQL programs print it below the header.
func isRule(row []string) bool {
	return !isBlank(row) && !slices.ContainsFunc(row, func(cell string) bool { return strings.Trim(clean(cell), "-=+:|") != "" })
}

func isBlank(row []string) bool {
	for _, cell := range row {
		if clean(cell) != "" {
			return false
		}
	}
	return true
}
