package eventlog

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"github.com/spexio/spex/internal/logs/xmlscan"
)

const (
	// maxBook bounds a workbook file, which is in memory while it is read.
	maxBook = 64 << 20
	// maxParts bounds the unpacked parts of a workbook that are in memory: all except sheets and texts.
	maxParts = 64 << 20
	// maxSheet bounds a sheet, or the texts of all sheets, when they are unpacked to disk.
	maxSheet = 2 << 30
	// sheetInMemory is how large a sheet may be to stay in memory.
	sheetInMemory = 8 << 20
)

// isBook reports whether an archive is an Excel workbook. Other documents that are archives too are an error.
func (l *Log) isBook(a *archive) (bool, error) {
	for _, f := range a.File {
		switch f.Name {
		case "xl/workbook.xml":
			return true, nil
		case "xl/workbook.bin":
			return false, l.fail(0, nil, "is a binary Excel workbook (.xlsb)", "save it as .xlsx or as CSV UTF-8")
		case "Index/Document.iwa":
			return false, l.fail(0, nil, "is a Numbers document", "export it as .xlsx or as CSV in UTF-8")
		case "mimetype":
			r, err := f.Open()
			if err != nil {
				continue
			}
			kind, err := io.ReadAll(io.LimitReader(r, 100))
			if err = errors.Join(err, r.Close()); err == nil && strings.HasPrefix(string(bytes.TrimSpace(kind)), "application/vnd.oasis.opendocument") {
				return false, l.fail(0, nil, "is an OpenDocument file (.ods)", "save it as .xlsx or as CSV UTF-8")
			}
		}
	}
	return false, nil
}

// checkBook checks how much memory and disk a workbook needs, before anything is unpacked.
func (l *Log) checkBook(a *archive) error {
	if a.size > maxBook {
		return l.fail(0, nil, fmt.Sprintf("is a workbook of more than %d MB", maxBook>>20), "save the sheet as CSV UTF-8")
	}
	parts := uint64(0)
	for _, f := range a.File {
		size := f.UncompressedSize64
		if size > freeRatio && size/maxRatio > f.CompressedSize64 {
			return l.fail(0, errBomb, fmt.Sprintf("%q in the workbook cannot be unpacked", f.Name), "")
		}
		if isSheetPart(f) {
			if size > maxSheet {
				return l.fail(0, nil, fmt.Sprintf("%q in the workbook unpacks to more than %d GB", f.Name, maxSheet>>30), "save the sheet as CSV UTF-8")
			}
		} else if parts += size; parts > maxParts {
			return l.fail(0, nil, fmt.Sprintf("has more than %d MB of pictures and other parts besides the sheets", maxParts>>20), "save the sheet alone, or as CSV UTF-8")
		}
	}
	return nil
}

// isSheetPart reports whether excelize unpacks a large part to disk.
func isSheetPart(f *zip.File) bool {
	name := strings.ToLower(f.Name)
	return name == "xl/sharedstrings.xml" || strings.HasPrefix(name, "xl/worksheets/sheet")
}

// openBook sets the source to a sheet of a workbook: the one of Options.Sheet, or else the first one that
// has the columns of a log.
func (l *Log) openBook(a *archive) error {
	if err := l.checkBook(a); err != nil {
		return err
	}
	book, err := excelize.OpenReader(io.NewSectionReader(a.at, 0, a.size), excelize.Options{UnzipSizeLimit: maxParts + 2*maxSheet, UnzipXMLSizeLimit: sheetInMemory, RawCellValue: true})
	if err != nil {
		return l.fail(0, err, "is a workbook that cannot be read", "save it again as .xlsx, or as CSV UTF-8")
	}
	l.close = append(l.close, book)
	all := book.GetSheetList()
	if err := scanPart(findPart(a, "xl/workbook.xml"), func(*xmlscan.Scanner) error { return nil }); err != nil || len(all) == 0 {
		return l.damaged(0, "the list of its sheets", cmp.Or(err, errors.New("it is empty")))
	}
	texts, err := l.countTexts(a)
	if err != nil {
		return err
	}
	sheets, err := l.chooseSheets(book, all)
	if err != nil {
		return err
	}
	notes := slices.Clone(l.notes.list)
	var first error
	for _, sheet := range sheets {
		l.notes = keep(notes)
		src, err := l.openSheet(a, book, sheet, texts)
		if err == nil {
			l.src = src
			if others := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == sheet }); len(others) > 0 && l.opts.Sheet == "" {
				l.notes.say("reading the sheet %q; --sheet names another one: %s", sheet, quoted(others[:min(len(others), 10)]))
			}
			return nil
		}
		if errors.Is(err, errDamaged) {
			return err // it may be the one with the log
		}
		if first == nil || errors.Is(first, ErrEmpty) {
			first = err
		}
	}
	return first
}

// keep returns notes with the given list.
func keep(list []note) notes {
	n := notes{list: slices.Clone(list), at: make(map[string]int)}
	for i, note := range list {
		n.at[note.one] = i
	}
	return n
}

// chooseSheets returns the sheets that may be read, in the order in which they are tried.
func (l *Log) chooseSheets(book *excelize.File, all []string) ([]string, error) {
	want := l.opts.Sheet
	if want == "" {
		// People do not see hidden sheets, so these come last.
		isHidden := func(sheet string) bool {
			visible, err := book.GetSheetVisible(sheet)
			return err == nil && !visible
		}
		hidden := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !isHidden(s) })
		return append(slices.DeleteFunc(slices.Clone(all), isHidden), hidden...), nil
	}
	for _, name := range all {
		if strings.EqualFold(name, want) {
			return []string{name}, nil
		}
	}
	if n, err := strconv.Atoi(want); err == nil && n >= 1 && n <= len(all) {
		return []string{all[n-1]}, nil
	}
	return nil, l.fail(0, nil, fmt.Sprintf("has no sheet %q", want), "there are "+quoted(all)+": give a name, or a number from 1")
}

// openSheet returns the source of one sheet. texts is the number of the shared texts.
func (l *Log) openSheet(a *archive, book *excelize.File, sheet string, texts int) (*tableSource, error) {
	scan, err := l.scanSheet(a, sheet, texts)
	if err != nil {
		return nil, err
	}
	rows, err := book.Rows(sheet)
	if err != nil {
		return nil, l.fail(0, err, fmt.Sprintf("the sheet %q cannot be read", sheet), "")
	}
	l.close = append(l.close, rows)
	l.counts, l.progress = Counts{Unit: "row"}, &progress{total: int64(scan.lastValue)}
	props, err := book.GetWorkbookProps()
	since1904 := err == nil && props.Date1904 != nil && *props.Date1904
	return newTableSource(l, &sheetTable{log: l, book: book, name: sheet, rows: rows, scan: scan, since1904: since1904})
}

// sheetTable reads a sheet of a workbook. Dates are day numbers there.
type sheetTable struct {
	log  *Log
	book *excelize.File
	name string
	rows *excelize.Rows
	scan *sheetScan
	line int
	// since1904 means that the numbers of days count from 1904.
	since1904 bool
}

func (t *sheetTable) next() (record, error) {
	l := t.log
	// Rows behind the last value may have styles, up to the end of the sheet.
	for t.line < t.scan.lastValue {
		if !t.rows.Next() {
			return record{}, t.damaged(cmp.Or(t.rows.Error(), fmt.Errorf("its rows end before the row %d", t.scan.lastValue)))
		}
		t.line++
		l.counts.Read = t.line
		l.progress.done.Store(int64(t.line))
		row, err := t.rows.Columns()
		if err != nil {
			return record{}, t.damaged(err)
		}
		for i, cell := range row {
			if len(cell) > maxToken {
				return record{}, l.fail(t.line, nil, fmt.Sprintf("the cell in column %d has more than %d bytes", i+1, maxToken), "")
			}
			row[i] = sheetNumber(cell)
		}
		if row = t.scan.merged.fill(row, t.line); len(row) > 0 {
			return record{cells: row, line: t.line}, nil
		}
		l.counts.pass(Empty, 1, t.line)
	}
	return record{}, io.EOF
}

func (t *sheetTable) damaged(cause error) error {
	return t.log.damaged(t.line, fmt.Sprintf("the sheet %q", t.name), cause)
}
