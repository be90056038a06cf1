package eventlog

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/quantity"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// fieldColumn is the column of a declared field in a table, whose values are all seen before the first one is read.
type fieldColumn struct {
	*FieldReader
	at int
	// doubts has the first ambiguous amount of each sort that a column may leave undecided: any, one that rules would not read
	// as it is, and one that ends in a zero.
	doubts [3]example
}

// findFields finds the columns of the declared fields. No row has been added yet.
func (s *tableSource) findFields() {
	l := s.log
	l.values.cells = s.times
	var names []int
	add := func(named []Meta, at []int) {
		for i, m := range named {
			if r := l.fields[m.Name()]; r != nil {
				s.fields = append(s.fields, fieldColumn{FieldReader: r, at: at[i]})
			}
			text, isText := l.texts[m.Name()]
			if isText {
				names = append(names, at[i])
			}
			if l.allFields || isText && !slices.ContainsFunc(text.Literals, IsPlaceholder) {
				s.texts = append(s.texts, textColumn{field: m.Name(), at: at[i]})
			}
		}
	}
	add(l.opts.Data, s.dataAt)
	add(l.opts.Meta, s.metaAt)
	s.readAsNames(names...)
	if sheet, ok := s.table.(*sheetTable); ok {
		for _, f := range s.fields {
			f.inDays = showsClock(sheet.book, sheet.scan.styles[f.at])
		}
	}
}

// seeFields learns how the fields of a row are written. A row that is not selected has a say too, but causes no error.
func (s *tableSource) seeFields(row []string, line int, selected bool) {
	for i := range s.fields {
		f := &s.fields[i]
		switch text := s.cell(row, f.at); f.kind {
		case typesv1.DataType_DATA_TYPE_TIME:
			_, _, _, _ = f.scanTime(text) // it gets its note when it is read
		case typesv1.DataType_DATA_TYPE_NUMBER:
			if a, ok := quantity.ParseAmount(text); ok && !s.isNumber(text, f.at) {
				f.amounts.see(text, a)
				for sort, is := range [...]bool{true, a.ByPoint != text, strings.HasSuffix(text, "0")} {
					if is && selected && a.Ambiguous() {
						f.doubts[sort].add(text, line)
					}
				}
			}
		}
	}
}

// settleFields refuses a column of amounts that is ambiguous, before any case is used. All rows have been seen.
func (s *tableSource) settleFields() error {
	v := s.log.values
	if s.times.can != 0 && s.times.can&dates != dates && v.TimeFormat == nil {
		v.events.not = allForms &^ s.times.can
	}
	v.warnsOfZone = s.times.zones.with.n > 0 && s.times.zones.without.n == 0 // else the timestamps are read in the same way
	for _, f := range s.fields {
		for _, doubt := range f.doubts {
			if _, err := f.Read(doubt.text, s.isNumber(doubt.text, f.at)); err != nil {
				return s.log.fail(doubt.line, err, s.header[f.at], "")
			}
			s.log.noteValues(doubt.line)
		}
	}
	return nil
}

// isNumber reports whether a cell with three decimals was a number in a format that has numbers. The cell no longer shows that.
func (s *tableSource) isNumber(text string, at int) bool {
	switch {
	case !s.times.isTyped || !hasThreeDecimals(text):
		return false
	case s.json != nil:
		return s.json.withNumbers[at]
	}
	return !strings.HasSuffix(text, "0") // a workbook stores no zeros there
}

// seeNumber keeps what isNumber needs to know.
func (t *jsonTable) seeNumber(at int, text string) {
	if hasThreeDecimals(text) {
		if t.withNumbers == nil {
			t.withNumbers = map[int]bool{}
		}
		t.withNumbers[at] = true
	}
}

func hasThreeDecimals(text string) bool {
	n := len(text) - len(".000")
	return n > 0 && text[n] == '.' && countDigits(text) == len(strings.TrimPrefix(text, "-"))-1
}

// isNumber is that of a table for a field. XES writes all numbers with a point.
func (l *Log) isNumber(r *FieldReader, text string) bool {
	s, isTable := l.src.(*tableSource)
	if !isTable {
		return hasThreeDecimals(text)
	}
	for i := range s.fields {
		if f := &s.fields[i]; f.FieldReader == r && s.isNumber(text, f.at) {
			return true
		}
	}
	return false
}

// read returns the value of a field as rules read it, and "" if it is missing.
func (l *Log) read(name, text string, line int) (string, error) {
	r := l.fields[name]
	if r == nil {
		return text, nil
	}
	value, err := r.Read(text, l.isNumber(r, text))
	if l.noteValues(line); err != nil {
		return "", l.fail(line, err, name, "")
	}
	return value, nil
}

// noteValues keeps the notes about the value that was read last.
func (l *Log) noteValues(line int) {
	for _, note := range l.values.TakeNotes() {
		l.notes.count(note, "", line)
	}
}

// converted returns the data of an event as rules read them.
func (l *Log) converted(d rules.Data, line int) (rules.Data, error) {
	if l.allFields {
		return d, nil
	}
	var changed map[string]string
	for name, text := range d.All() {
		value, err := l.read(name, text, line)
		if err != nil {
			return "", err
		} else if value == text {
			continue
		}
		if changed == nil {
			changed = d.Map()
		}
		if changed[name] = value; value == "" {
			delete(changed, name)
		}
	}
	if changed == nil {
		return d, nil
	}
	return rules.DataOf(changed), nil
}
