package eventlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/rules"
)

// tableSource reads the cases of a table. It reads the whole table before it yields the first case.
type tableSource struct {
	log   *Log
	table table
	// json is the table if that is JSON, and else nil.
	json *jsonTable
	// sample has the first rows below the header, which were read to guess the columns.
	sample []sampleRow
	header []string
	// headerLine is the line of the header. headerKey and headerActivity are what it gives if it is read as an event.
	headerLine                int
	headerKey, headerActivity string
	// width is the number of columns, also of those behind the header that have no name.
	width int
	// cols has the names of the columns. Timestamp is empty if there is none.
	cols Columns
	// clockName is the column of the time of day, if Timestamp has only dates.
	clockName string
	// guessed is the note about guessed columns.
	guessed string
	// maybe has the columns that could have a role, where none was certain.
	maybe map[string][]string
	// otherCases are unread columns that could have the case.
	otherCases []string
	times      timeColumn
	aside      asideTimes
	// rivals are the other columns that could have the times. The first one is the chosen column.
	rivals []rival
	// overruled has these columns instead if the times are not guessed.
	overruled []rival
	// kept are the rivals whose values the cases get.
	kept keptRivals
	// zones is nil unless a column has the zones of the times.
	zones *zoneColumn
	// nullIsName means that the first rows do not use the word null for empty cells.
	nullIsName bool
	// These are the positions of the columns in a record, or -1. more has those of Options.MoreActivity, and moreCase those
	// of Options.MoreCase. caseColumns is caseAt and moreCase.
	caseAt, activityAt, timeAt, clockAt, stateAt, fromAt int
	metaAt, dataAt, more, moreCase, caseColumns, whereAt []int
	// sequences has the column of Columns.Sequence, or else those that could be it. settling is the one of these that is.
	sequences []*sequence
	settling  string
	// lifeAt is the column of the lifecycle, or -1.
	lifeAt int
	life   lifecycles
	// paddedCases and paddedNames find names that differ only in blanks.
	paddedCases, paddedNames padding

	// casesAs finds cases whose identifiers are stored in different ways.
	casesAs spellings
	// doubts has one element for each of caseColumns.
	doubts []caseDoubts
	// lacking has the notes about rows without a value, for one row and for several.
	lacking map[lack][2]string

	names  nameTable
	byCase map[string]int
	cases  []tableCase
	events pages[tableEvent]
	// resolutions has that of the time of each event of the selected cases.
	resolutions pages[resolution]
	// data has the data of each of events, if there are such columns.
	data pages[rules.Data]
	// fields are the columns whose values are rewritten for rules.
	fields []fieldColumn
	// texts are the columns of the other fields. emptied has the fields in which a placeholder has proved to be a missing value.
	texts   []textColumn
	emptied []string
	// from has the old state of each of events, as nameTable.oldState returns it, if there is such a column.
	from pages[uint32]
	// inOrder means that the file has the events of each case in order, in one direction or the other.
	inOrder bool
	// repeated are events with the case, activity and time of another one.
	repeated tallied
	// sums has a hash of the row of each of events. duplicates counts the events that are kept although another has the same hash.
	sums       pages[uint64]
	duplicates int
	// idle is how many rows without an event came last.
	idle int
	// joined is the activity of the last row, if several columns make it up.
	joined []byte
	// parts is room for the values of caseColumns.
	parts []string
}

type sampleRow struct {
	record
	err error
}

// emptyTableSource returns a source that has read nothing of its table.
func emptyTableSource(l *Log, t table) *tableSource {
	s := &tableSource{log: l, table: t, cols: defaultColumns(l.opts.Columns), names: newNameTable(l), byCase: make(map[string]int)}
	s.times = timeColumn{format: l.opts.TimeFormat, zone: l.opts.TimeZone}
	_, isCSV := t.(*csvTable)
	s.times.isTyped = !isCSV
	if sheet, ok := t.(*sheetTable); ok {
		s.times.isBook, s.times.since1904 = true, sheet.since1904
	}
	return s
}

// newTableSource reads the header of a table.
func newTableSource(l *Log, t table) (*tableSource, error) {
	s := emptyTableSource(l, t)
	rows := make([][]string, 0, sampleRows)
	for len(rows) < sampleRows {
		r, err := t.next()
		if err != nil {
			if len(rows) == 0 && !errors.Is(err, io.EOF) {
				return nil, err
			}
			s.sample = append(s.sample, sampleRow{err: err})
			break
		}
		// The cells share one text, which is small.
		r.cells = slices.Clone(r.cells)
		s.sample = append(s.sample, sampleRow{record: r})
		rows = append(rows, r.cells)
	}
	if len(rows) == 0 {
		return nil, l.fail(0, ErrEmpty, "is empty", "")
	}
	at, _, _ := findHeader(rows, wantedColumns(s.cols))
	above := 0
	for _, row := range rows[:at] {
		if !strings.HasPrefix(strings.ToLower(row[0]), "sep=") && !isBlank(row) {
			above++
		}
	}
	if above > 0 {
		l.notes.say("%s above the header in line %d passed over", plural(above, "row was", "rows were"), s.sample[at].line)
	}
	s.header, s.width, s.headerLine = unpadded(rows[at]), len(rows[at]), s.sample[at].line
	for len(s.header) > 1 && strings.TrimSpace(s.header[len(s.header)-1]) == "" {
		s.header = s.header[:len(s.header)-1]
	}
	if at++; at < len(rows) && isRule(rows[at]) {
		l.notes.mention("the line of dashes below the header was passed over")
		at++
	}
	l.counts.pass(Header, at, s.sample[0].line)
	s.sample = s.sample[at:]
	return s, s.locate()
}

// unpadded returns the names of a header without the blanks around them, unless only those tell two columns apart.
func unpadded(header []string) []string {
	names, uses := slices.Clone(header), map[string]int{}
	for _, name := range header {
		uses[strings.TrimSpace(name)]++
	}
	for i, name := range header {
		if name = strings.TrimSpace(name); uses[name] == 1 {
			names[i] = name
		}
	}
	return names
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func (s *tableSource) columns() Columns { return s.cols }

// next returns the next row below the header.
func (s *tableSource) next() (record, error) {
	if len(s.sample) > 0 {
		row := s.sample[0]
		s.sample = s.sample[1:]
		return row.record, row.err
	}
	return s.table.next()
}

// readAll adds all rows to their cases.
func (s *tableSource) readAll() error {
	for {
		r, err := s.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := s.add(r); err != nil {
			return err
		}
	}
	if s.json != nil {
		if err := s.checkExpected(); err != nil {
			return err
		}
	}
	switch {
	case len(s.cases) > 0:
		return s.checkCases()
	case len(s.whereAt) > 0:
		return s.log.fail(0, ErrEmpty, "has no step that fits --where", "")
	case s.json != nil:
		return s.log.fail(0, ErrEmpty, fmt.Sprintf("has no record with both %q and %q", s.cols.Case, s.cols.Activity), "--case and --activity name other columns")
	}
	return s.log.fail(0, ErrEmpty, "has a header but no steps", "")
}

// run reads the whole table. Then it yields the cases, and frees the memory of each.
func (s *tableSource) run(yield func(Case) bool) error {
	s.findFields()
	if err := s.readAll(); err != nil {
		return err
	}
	s.byCase, s.names.at = nil, nil
	form, example, err := s.times.decide()
	if err != nil {
		return s.log.fail(example.line, err, s.cols.Timestamp, "")
	}
	if err := s.checkRivals(); err != nil {
		return err
	}
	if err := s.settleFields(); err != nil {
		return err
	}
	s.settlePlaceholders()
	s.times.note(&s.log.notes)
	read := 0
	defer func() {
		s.life.note(&s.log.notes)
		s.noteRepeated(read)
		if s.stateAt < 0 {
			s.names.noteCapitals()
		}
	}()
	s.passOverTotals()
	order, err := s.sortByCase(form)
	if err != nil {
		return err
	}
	s.arrange(order)
	s.settleRivals()
	for i := range s.cases {
		c := s.cases[i]
		s.cases[i] = tableCase{}
		if c.id == "" {
			continue
		}
		whole, err := s.whole(&c, order, i, form)
		if err != nil {
			return err
		}
		read += len(whole.Events)
		if !yield(whole) {
			return nil
		}
	}
	s.events, s.data = pages[tableEvent]{n: s.events.n}, pages[rules.Data]{} // the caller may have much left to do
	s.sums = pages[uint64]{}
	return nil
}
