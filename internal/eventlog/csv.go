package eventlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spexio/spex/internal/rules"
	"github.com/spexio/spex/spec"
)

// tableSource reads the cases of a table. It reads the whole table before it yields the first case.
type tableSource struct {
	log   *Log
	table table
	// sample has the first rows below the header, which were read to guess the columns.
	sample []sampleRow
	header []string
	// width is the number of columns, also of those behind the header that have no name.
	width int
	// cols has the names of the columns. Timestamp is empty if there is none.
	cols Columns
	// clockName is the column of the time of day, if Timestamp has only dates.
	clockName string
	// guessed is the note about guessed columns.
	guessed string
	times   timeColumn
	// rivals are the other columns that could have the times. The first one is the chosen column.
	rivals []rival
	// These are the positions of the columns in a record, or -1. more has those of Options.MoreActivity.
	caseAt, activityAt, timeAt, clockAt, stateAt int
	metaAt, dataAt, more, whereAt                []int
	// lifeAt is the column of the lifecycle, or -1.
	lifeAt int
	life   lifecycles
	// paddedCases and paddedNames find names that differ only in blanks.
	paddedCases, paddedNames padding

	// casesAs finds cases whose identifiers are stored in different ways.
	casesAs spellings

	names  nameTable
	byCase map[string]int
	cases  []tableCase
	events pages[tableEvent]
	// data has the data of each of events, if there are such columns.
	data pages[rules.Data]
	// inOrder means that the file has the events of each case in order, in one direction or the other.
	inOrder bool
	// ties are events with the time of the event before them, and another activity.
	ties tallied
	// repeated are events with the case, activity and time of another one.
	repeated tallied
	// idle is how many rows without an event came last.
	idle int
	// joined is the activity of the last row, if several columns make it up.
	joined []byte
}

type sampleRow struct {
	cells []string
	line  int
	err   error
}

// newTableSource reads the header of a table.
func newTableSource(l *Log, t table, cols Columns) (*tableSource, error) {
	s := &tableSource{log: l, table: t, cols: cols, names: newNameTable(l), byCase: make(map[string]int)}
	s.times = timeColumn{format: l.opts.TimeFormat, zone: l.opts.TimeZone}
	rows := make([][]string, 0, sampleRows)
	for len(rows) < sampleRows {
		cells, line, err := t.next()
		if err != nil {
			if len(rows) == 0 && !errors.Is(err, io.EOF) {
				return nil, err
			}
			s.sample = append(s.sample, sampleRow{err: err})
			break
		}
		// The cells share one text, which is small.
		cells = slices.Clone(cells)
		s.sample = append(s.sample, sampleRow{cells: cells, line: line})
		rows = append(rows, cells)
	}
	if len(rows) == 0 {
		return nil, l.fail(0, ErrEmpty, "is empty", "")
	}
	at, _, _ := findHeader(rows, wantedColumns(cols))
	above := 0
	for _, row := range rows[:at] {
		if !strings.HasPrefix(strings.ToLower(row[0]), "sep=") && !isBlank(row) {
			above++
		}
	}
	if above > 0 {
		l.notes.say("%s above the header in line %d passed over", plural(above, "row was", "rows were"), s.sample[at].line)
	}
	s.header, s.width = rows[at], len(rows[at])
	for len(s.header) > 1 && strings.TrimSpace(s.header[len(s.header)-1]) == "" {
		s.header = s.header[:len(s.header)-1]
	}
	line := s.sample[at].line
	if at++; at < len(rows) && isRule(rows[at]) {
		l.notes.say("the line of dashes below the header was passed over")
		at++
	}
	s.sample = s.sample[at:]
	return s, s.locate(line, rows[at:])
}

func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// defaultColumns fills in the defaults of the columns that the caller did not name.
func defaultColumns(given Columns) Columns {
	return Columns{
		Case:      orDefault(given.Case, DefaultCase),
		Activity:  orDefault(given.Activity, DefaultActivity),
		Timestamp: orDefault(given.Timestamp, DefaultTimestamp),
		State:     given.State,
	}
}

// wantedColumns returns the names that the header should have.
func wantedColumns(cols Columns) []string {
	return slices.DeleteFunc([]string{cols.Case, cols.Activity, cols.Timestamp, cols.State}, func(s string) bool { return s == "" })
}

// locate finds the positions of the columns in the header. rows are the first ones below it.
func (s *tableSource) locate(line int, rows [][]string) error {
	l := s.log
	for i, h := range s.header {
		if !utf8.ValidString(h) {
			return l.fail(line, nil, fmt.Sprintf("the name of column %d is not UTF-8", i+1), hintUTF8)
		}
	}
	maybe := s.guessColumns(rows)
	s.clockName = orDefault(l.opts.ClockColumn, s.clockName)
	s.metaAt, s.more = make([]int, len(l.opts.Meta)), make([]int, len(l.opts.MoreActivity))
	s.whereAt, s.dataAt = make([]int, len(l.opts.Where)), make([]int, len(l.opts.Data))
	type wanted struct {
		role, name string
		at         *int
	}
	columns := []wanted{
		{"case", s.cols.Case, &s.caseAt},
		{"activity", s.cols.Activity, &s.activityAt},
		{"timestamp", s.cols.Timestamp, &s.timeAt},
		{"state", s.cols.State, &s.stateAt},
		{"timestamp", s.clockName, &s.clockAt},
	}
	for i, name := range l.opts.MoreActivity {
		columns = append(columns, wanted{"activity", name, &s.more[i]})
	}
	for i, m := range l.opts.Where {
		columns = append(columns, wanted{"where", m.Column, &s.whereAt[i]})
	}
	for i, m := range l.opts.Meta {
		columns = append(columns, wanted{"meta", m.Column, &s.metaAt[i]})
	}
	for i, m := range l.opts.Data {
		columns = append(columns, wanted{"data", m.Column, &s.dataAt[i]})
	}
	for _, c := range columns {
		if *c.at = -1; c.name == "" {
			continue
		}
		*c.at = column(s.header, c.name)
		if *c.at < 0 {
			return &MissingColumnError{File: l.name, Line: line, Role: c.role, Column: c.name, Have: s.header, Maybe: maybe[c.role], Advice: s.advice(c.role, rows)}
		}
		if again := slices.Index(s.header[*c.at+1:], c.name); again >= 0 {
			return l.fail(line, nil, fmt.Sprintf("the column %q appears twice", c.name), "rename one of them")
		}
	}
	s.life.want = l.opts.Lifecycle
	if s.lifeAt = column(s.header, DefaultLifecycle); s.lifeAt < 0 {
		s.guessLifecycle(rows)
	}
	s.rivals = s.findRivals(rows)
	if s.guessed != "" {
		l.notes.say("%s", s.guessed)
	}
	return s.checkClocks(line, rows)
}

// hintUTF8 explains how to convert a file from another encoding.
const hintUTF8 = "save the file as UTF-8, or name its encoding with --encoding"

func (s *tableSource) columns() Columns { return s.cols }

// next returns the next row below the header.
func (s *tableSource) next() ([]string, int, error) {
	if len(s.sample) > 0 {
		row := s.sample[0]
		s.sample = s.sample[1:]
		return row.cells, row.line, row.err
	}
	return s.table.next()
}

// run reads the whole table. Then it yields the cases, and frees the memory of each.
func (s *tableSource) run(yield func(Case) bool) error {
	s.log.notation.times = s.times
	for {
		row, line, err := s.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := s.add(row, line); err != nil {
			return err
		}
	}
	if len(s.cases) == 0 && len(s.whereAt) > 0 {
		return s.log.fail(0, ErrEmpty, "has no event that fits --where", "")
	}
	if len(s.cases) == 0 {
		return s.log.fail(0, ErrEmpty, "has a header but no events", "")
	}
	s.byCase, s.names.at = nil, nil
	form, example, err := s.times.decide()
	if err != nil {
		return s.log.fail(example.line, err, s.cols.Timestamp, "")
	}
	if err := s.checkRivals(); err != nil {
		return err
	}
	s.log.notation.forms = s.times.can
	s.times.note(&s.log.notes)
	read := 0
	defer func() {
		s.life.note(&s.log.notes)
		s.noteRepeated(read)
		if s.stateAt < 0 {
			s.names.noteCapitals()
		}
		if s.ties.n > 0 && !s.inOrder {
			s.log.notes.say("%s the same time as the event before (first in line %d), and the file has the events in no order of time: which came first is not certain",
				plural(s.ties.n, "event has", "events have"), s.ties.line)
		}
	}()
	s.passOverTotals()
	order, err := s.sortByCase(form)
	if err != nil {
		return err
	}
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
	return nil
}

// add adds one record to its case.
func (s *tableSource) add(row []string, line int) error {
	l := s.log
	id, activity := s.cell(row, s.caseAt), s.activity(row)
	if len(row) != len(s.header) || id == "" || activity == "" {
		if skip, err := s.irregular(row, line, id, activity); err != nil {
			return err
		} else if skip {
			return s.passOver(line)
		}
	}
	for i, at := range s.whereAt {
		if s.cell(row, at) != clean(l.opts.Where[i].Value) {
			return s.passOver(line)
		}
	}
	n, known := s.byCase[id]
	if !known && id == clean(s.header[s.caseAt]) && activity == clean(s.header[s.activityAt]) {
		l.notes.count("the header stands again in a row, as in files that were joined: it was passed over",
			"the header stands again in %d rows, as in files that were joined: they were passed over", line)
		return s.passOver(line)
	}
	if !known {
		var err error
		if n, known, err = s.findCase(id, line); err != nil {
			return err
		}
	}
	if s.paddedCases.see(raw(row, s.caseAt), id, n, known) {
		l.notes.count("cases that differ only in blanks were read as one", "", line)
	}
	c := &s.cases[n]
	if c.events >= maxCaseEvents {
		return l.fail(line, nil, fmt.Sprintf("the case %q has more than %d events", id, maxCaseEvents), "")
	}
	if err := l.spend(eventBytes, line); err != nil {
		return err
	}
	s.idle = 0
	text := s.timestamp(row)
	s.compareRivals(row, n, text)
	at, err := s.times.read(text, line)
	if c.id == "" {
		// The other cases are not checked, but their times help to see the order of the file.
		c.events++
		s.events.add(tableEvent{moment: at, line: uint32(line), of: uint32(n)})
		return nil
	}
	if err != nil {
		return l.fail(line, err, s.cols.Timestamp, "")
	}
	if len(s.metaAt) > 0 {
		if err := l.spend(c.addMeta(row, s.metaAt), line); err != nil {
			return err
		}
	}
	state := activity
	if s.stateAt >= 0 {
		state = s.cell(row, s.stateAt)
	}
	if activity == spec.Initialisation {
		more := c.more()
		more.beginAt = at
		more.begin, err = l.begin(line, s.cols, id, strings.Clone(state), time.Time{}, more.begin)
		return err
	}
	a, okA := s.names.at[activity]
	st, okS := s.names.at[state]
	if !okA || !okS || s.stateAt >= 0 {
		if err := l.checkNames(line, s.cols, activity, state); err != nil {
			return err
		}
		a, st = number(&s.names, activity), number(&s.names, state)
	}
	if len(s.more) == 0 && s.paddedNames.see(raw(row, s.activityAt), activity, int(a), okA) {
		l.notes.count("activities that differ only in blanks were read as one", "", line)
	}
	if s.lifeAt >= 0 && !s.life.keep(a, s.cell(row, s.lifeAt)) {
		return nil
	}
	if len(s.dataAt) > 0 {
		if err := s.keepData(row, line); err != nil {
			return err
		}
	}
	c.events++
	s.events.add(tableEvent{moment: at, line: uint32(line), activity: a, state: st, of: uint32(n)})
	return nil
}

// passOver counts the rows without an event that follow each other.
func (s *tableSource) passOver(line int) error {
	s.idle++
	return s.log.checkIdle(s.idle, line)
}

// irregular handles a record that is not an event like the others. skip means that the record is passed
// over.
func (s *tableSource) irregular(row []string, line int, id, activity string) (skip bool, err error) {
	switch {
	case isBlank(row):
		s.log.notes.count("1 empty row was passed over", "%d empty rows were passed over", line)
		return true, nil
	case activity == "" && (id == "" || s.timestamp(row) == ""):
		s.log.notes.count("1 row without an activity and a case or time was passed over, such as a total",
			"%d rows without an activity and a case or time were passed over, such as totals", line)
		return true, nil
	case len(row) > s.width && !isBlank(row[s.width:]):
		return false, s.wrongFields(line, len(row))
	}
	// A sheet has no empty cells at the end of a row.
	if _, isCSV := s.table.(*csvTable); isCSV && len(row) <= max(s.caseAt, s.activityAt, s.timeAt, s.stateAt, s.clockAt) {
		return false, s.wrongFields(line, len(row))
	}
	return false, nil
}
