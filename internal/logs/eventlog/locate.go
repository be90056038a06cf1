package eventlog

import (
	"fmt"
	"slices"
	"unicode/utf8"
)

// defaultColumns fills in the defaults of the columns that the caller did not name.
func defaultColumns(given Columns) Columns {
	given.Case = orDefault(given.Case, DefaultCase)
	given.Activity = orDefault(given.Activity, DefaultActivity)
	given.Timestamp = orDefault(given.Timestamp, DefaultTimestamp)
	return given
}

// wantedColumns returns the names that the header should have.
func wantedColumns(cols Columns) []string {
	return slices.DeleteFunc([]string{cols.Case, cols.Activity, cols.Timestamp, cols.State}, func(s string) bool { return s == "" })
}

// hintUTF8 explains how to convert a file from another encoding.
const hintUTF8 = "save the file as UTF-8, or name its encoding with --encoding"

// locate finds the positions of the columns in the header.
func (s *tableSource) locate() error {
	l := s.log
	for i, h := range s.header {
		if !utf8.ValidString(h) {
			return l.fail(s.headerLine, nil, fmt.Sprintf("the name of column %d is not UTF-8", i+1), hintUTF8)
		}
	}
	rows := s.sampleEvents()
	s.guessColumns(rows)
	sequenceAt, err := s.findAll()
	if err != nil {
		return err
	}
	s.readAsNames(sequenceAt)
	s.nullIsName = !s.hasNullValues(rows)
	s.headerKey, s.headerActivity = s.key(s.header), s.activity(s.header)
	rows = slices.DeleteFunc(rows, func(row []string) bool {
		id, activity := s.key(row), s.activity(row)
		return id == "" || activity == "" || id == s.headerKey && activity == s.headerActivity
	})
	s.life.want = l.opts.Lifecycle
	if s.lifeAt = column(s.header, DefaultLifecycle); s.lifeAt < 0 {
		s.guessLifecycle(rows)
	}
	if sequenceAt >= 0 {
		s.sequences = []*sequence{s.namedSequence(sequenceAt, rows)}
	} else {
		s.sequences = s.findSequences(rows)
	}
	if s.timeIsGuessed() {
		s.rivals = s.findRivals(rows)
	} else {
		s.overruled = s.findRivals(rows)
	}
	switch {
	case s.guessed == "":
	case s.cols.Timestamp == "" && s.cols.Sequence == "": // nothing confirms the order of the file
		l.notes.say("%s", s.guessed)
	default:
		l.notes.mention("%s", s.guessed)
	}
	if err := s.findZones(rows); err != nil {
		return err
	}
	s.findOtherCases(rows)
	s.noteUnreadTimes(rows)
	return s.checkClocks(rows)
}

// findAll sets the positions of the columns that have a name by now. It returns that of the sequence.
func (s *tableSource) findAll() (sequenceAt int, err error) {
	o := &s.log.opts
	find := func(role, name string) (at int) {
		if err != nil || name == "" {
			return -1
		}
		at, err = s.find(role, name)
		return at
	}
	s.caseAt = find("case", s.cols.Case)
	for _, name := range o.MoreCase {
		s.moreCase = append(s.moreCase, find("case", name))
	}
	s.caseColumns = append([]int{s.caseAt}, s.moreCase...)
	s.stateAt = find("state", s.cols.State)
	s.activityAt = find("activity", s.cols.Activity)
	for _, name := range o.MoreActivity {
		s.more = append(s.more, find("activity", name))
	}
	s.timeAt, s.clockAt = find("timestamp", s.cols.Timestamp), find("timestamp", orDefault(o.ClockColumn, s.clockName))
	s.fromAt, sequenceAt = find("from-state", s.cols.FromState), find("sequence", s.cols.Sequence)
	for _, m := range o.Where {
		s.whereAt = append(s.whereAt, find("where", m.Column))
	}
	for _, m := range o.Meta {
		s.metaAt = append(s.metaAt, find("meta", m.Column))
	}
	for _, m := range o.Data {
		s.dataAt = append(s.dataAt, find("data", m.Column))
	}
	return sequenceAt, err
}

// find returns the position of the column for a role.
func (s *tableSource) find(role, name string) (int, error) {
	at := column(s.header, name)
	// What nobody named is a default, which no later record of JSON will have.
	if at < 0 && s.json != nil && !slices.Contains([]string{DefaultCase, DefaultActivity, DefaultTimestamp}, name) {
		at = s.expect(role, name)
	}
	if at < 0 {
		return -1, s.missingColumn(role, name)
	}
	if slices.Contains(s.header[at+1:], name) {
		return -1, s.log.fail(s.headerLine, nil, fmt.Sprintf("the column %q appears twice", name), "rename one of them")
	}
	return at, nil
}

func (s *tableSource) missingColumn(role, name string) *MissingColumnError {
	have := s.header
	if s.json != nil {
		have = have[:s.json.sampled]
	}
	if given := s.log.opts.Columns; name == DefaultCase && given.Case == "" || name == DefaultActivity && given.Activity == "" || name == DefaultTimestamp && given.Timestamp == "" {
		name = ""
	}
	return &MissingColumnError{File: s.log.name, Line: s.headerLine, Role: role, Column: name, Have: have, Maybe: s.maybe[role], Advice: s.advice(role)}
}

// sampleEvents returns those of the first rows below the header that may be events: a title or a footer has one cell.
func (s *tableSource) sampleEvents() (rows [][]string) {
	for _, r := range s.sample {
		if first := slices.IndexFunc(r.cells, func(cell string) bool { return clean(cell) != "" }); first >= 0 && (len(s.header) == 1 || !isBlank(r.cells[first+1:])) {
			rows = append(rows, r.cells)
		}
	}
	return rows
}

// unread returns the positions of the columns that have no role.
func (s *tableSource) unread() (columns []int) {
	used := slices.Concat([]int{s.activityAt, s.timeAt, s.clockAt, s.stateAt, s.fromAt}, s.caseColumns, s.more)
	if s.cols.Sequence != "" {
		used = append(used, column(s.header, s.cols.Sequence))
	}
	if s.zones != nil {
		used = append(used, s.zones.at)
	}
	for at := range s.header {
		if !slices.Contains(used, at) {
			columns = append(columns, at)
		}
	}
	return columns
}

// namesOf returns the names of columns.
func (s *tableSource) namesOf(columns []int) []string {
	names := make([]string, len(columns))
	for i, at := range columns {
		names[i] = s.header[at]
	}
	return names
}
