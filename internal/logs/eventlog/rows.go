package eventlog

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// add adds one record to its case, or counts why it is passed over.
func (s *tableSource) add(r record) error {
	row, line := r.cells, r.line
	if r.more > 0 {
		if err := s.checkSpan(r); err != nil {
			return err
		}
	}
	if err := s.takeZone(r); err != nil {
		return err
	}
	id, activity := s.key(row), s.activity(row)
	n, known := s.byCase[id]
	why, err := s.sift(r, id, activity, known)
	if err != nil {
		return err
	}
	if why == ByWhere {
		s.seeFields(row, line, false)
	}
	if why != "" {
		s.log.counts.pass(why, 1, line)
		if why == ByWhere || why == NoCase || why == NoActivity {
			s.aside.see(&s.times, s.timestamp(row))
		}
		s.idle++
		return s.log.checkIdle(s.idle, line)
	}
	s.idle = 0
	if !known {
		if n, known, err = s.findCase(r); err != nil {
			return err
		}
	}
	if len(s.moreCase) == 0 && s.paddedCases.see(raw(row, s.caseAt), id, n, known) {
		s.log.notes.count("instances that differ only in blanks were read as one", "", line)
	}
	return s.addEvent(r, n, activity)
}

// sift returns why a row is no event, or nothing if it is one. known means that an earlier row has its case.
func (s *tableSource) sift(r record, id, activity string, known bool) (Reason, error) {
	l := s.log
	row, line := r.cells, r.line
	if s.json == nil && (len(row) != len(s.header) || id == "" || activity == "") {
		if why, err := s.irregular(row, line, id, activity); why != "" || err != nil {
			return why, err
		}
	}
	if !known && s.json == nil && id == s.headerKey && activity == s.headerActivity {
		l.notes.count("the header stands again in a row, as in files that were joined: it was passed over",
			"the header stands again in %d rows, as in files that were joined: they were passed over", line)
		return Header, nil
	}
	for i, at := range s.whereAt {
		if m := l.opts.Where[i]; (s.cell(row, at) == clean(m.Value)) == m.Not {
			return ByWhere, nil
		}
	}
	if !known {
		for _, at := range s.caseColumns {
			if value := s.name(row, at); value == "" && s.json == nil {
				return "", l.fail(line, nil, s.describeEmpty(row, at), hintNoCase+"; "+passHint(s.header[at]))
			} else if hidden := s.hiddenEvent(r, at); hidden != nil {
				return s.passMalformed(line, hidden)
			} else if value == "" || isNobody(value) {
				s.noteLacking(r, at)
				return NoCase, nil
			}
		}
	}
	switch nested := s.nestedState(r); {
	case nested != nil:
		return s.passMalformed(line, nested)
	case activity == "" && s.json == nil && tidy(raw(row, s.activityAt)) != "":
		return "", l.fail(line, nil, s.describeEmpty(row, s.activityAt), passHint(s.cols.Activity))
	case activity == "" && s.json == nil:
		return "", l.fail(line, spec.CheckAction(s.cols.Activity, ""), "cannot be an action", passHint(s.cols.Activity))
	case activity == "" || isDash(activity):
		s.noteLacking(r, s.activityAt)
		return NoActivity, nil
	}
	return "", nil
}

// passMalformed passes over a row that has an event which cannot be read, or returns the error about it.
func (s *tableSource) passMalformed(line int, err error) (Reason, error) {
	if !s.log.opts.SkipBadLines {
		return "", err
	}
	s.log.noteBad(line)
	return Bad, nil
}

// describeEmpty says that a cell has no value, and what it has instead.
func (s *tableSource) describeEmpty(row []string, at int) string {
	if text := tidy(raw(row, at)); text != "" {
		return fmt.Sprintf("%s is %q, which stands for a missing value", s.header[at], text)
	}
	return s.header[at] + " is empty"
}

// passHint says how to pass over the rows in which a column is empty.
func passHint(column string) string {
	return fmt.Sprintf("--where %q passes over such rows", column+"!=")
}

// noteLacking tells about a row that has nothing in a column, or a text that stands for nothing.
func (s *tableSource) noteLacking(r record, at int) {
	value := tidy(raw(r.cells, at))
	key := lack{at: at, empty: value == "", object: s.valueAt(r, at).Kind() == jsonrecords.Object}
	if s.lacking == nil {
		s.lacking = make(map[lack][2]string)
	}
	texts, ok := s.lacking[key]
	if !ok {
		what := "no " + strconv.Quote(s.header[at])
		if key.object {
			what = fmt.Sprintf("an object for %q, and no text or number", s.header[at])
		} else if value != "" {
			what = fmt.Sprintf("%q for %q, which stands for a missing value", value, s.header[at])
		}
		unit := s.log.counts.Unit
		texts = [2]string{"1 " + unit + " was passed over: it has " + what, "%d " + unit + "s were passed over: they have " + strings.ReplaceAll(what, "%", "%%")}
		s.lacking[key] = texts
	}
	s.log.notes.count(texts[0], texts[1], r.line)
}

// lack is a column in which rows have no value: its cell is empty, or has an object or a text that stands for nothing.
type lack struct {
	at            int
	empty, object bool
}

// irregular returns why a record is passed over that lacks fields, its case or its activity. It returns nothing if the
// record may be an event all the same.
func (s *tableSource) irregular(row []string, line int, id, activity string) (Reason, error) {
	_, isCSV := s.table.(*csvTable) // a sheet has no empty cells at the end of a row
	untimed := s.timestamp(row) == ""
	_, known := s.byCase[id]
	isShort := isCSV && len(row) <= s.lastNeeded()
	isCut := known && isShort
	switch {
	case s.isShifted(row):
		return "", s.log.fail(line, nil, "the record has the fields of the header only if its double quotes are text", hintStray)
	case isBlank(row):
		s.log.notes.count("1 empty row was passed over", "%d empty rows were passed over", line)
		return Empty, nil
	case activity == "" && (id == "" || untimed && !isCut):
		s.log.notes.count("1 row without an activity and an instance or time was passed over, such as a total",
			"%d rows without an activity and an instance or time were passed over, such as totals", line)
		return Remark, nil
	case id == "" && untimed && (s.timeAt >= 0 || isCSV && len(row) == 1):
		s.log.notes.count("1 row without an instance and a time was passed over, such as a total",
			"%d rows without an instance and a time were passed over, such as totals", line)
		return Remark, nil
	case len(row) > s.width && !isBlank(row[s.width:]), isShort:
		if !s.log.opts.SkipBadLines {
			return "", s.wrongFields(line, len(row))
		}
		s.log.noteBad(line)
		return Bad, nil
	}
	return "", nil
}

// noteBad tells about a line that Options.SkipBadLines passes over.
func (l *Log) noteBad(line int) {
	l.badLines = append(l.badLines, line)
	l.notes.count("1 line cannot be read and was passed over", "%d lines cannot be read and were passed over", line)
}

// lastNeeded returns the position of the last column that every event needs.
func (s *tableSource) lastNeeded() int {
	last := max(s.activityAt, s.timeAt, s.stateAt, s.clockAt)
	for _, at := range s.caseColumns {
		last = max(last, at)
	}
	return last
}

// addEvent adds the event of a row to the n-th case.
func (s *tableSource) addEvent(r record, n int, activity string) error {
	row, line := r.cells, r.line
	l, c := s.log, &s.cases[n]
	if c.events >= maxCaseEvents {
		return l.fail(line, nil, fmt.Sprintf("the instance %q has more than %d steps", s.key(row), maxCaseEvents), "if these are the steps of many instances, name another column with --case")
	}
	if err := l.spend(eventBytes, line); err != nil {
		return err
	}
	text := s.timestamp(row)
	s.compareRivals(row, n, text)
	if err := s.keepRivals(r, n, activity == spec.Initialisation); err != nil {
		return err
	}
	s.seeFields(row, line, c.id != "")
	at, err := s.times.read(text, line)
	e := tableEvent{moment: at, line: uint32(line), of: uint32(n)}
	if c.id == "" {
		// The other cases are not checked, but their times help to see the order of the file.
		l.counts.pass(NotSelected, 1, line)
		c.events++
		s.events.add(e)
		return nil
	}
	if err != nil {
		return l.fail(line, err, s.cols.Timestamp, "")
	}
	s.noteSpelling(r, c)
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
		if l.opts.SkipDuplicates && more.begin != nil && more.beginSum == r.sum() {
			s.countDuplicate(line)
			return nil
		}
		more.beginAt = at
		more.beginSum = r.sum()
		s.aside.see(&s.times, text)
		more.begin, err = l.begin(line, s.cols, s.key(row), strings.Clone(state), time.Time{}, more.begin)
		if err == nil {
			more.begin.Resolution = s.times.last.span()
		}
		return err
	}
	if err := s.setNames(&e, row, activity, state); err != nil {
		return err
	}
	if s.lifeAt >= 0 && !s.life.keep(e.activity, s.cell(row, s.lifeAt)) {
		l.counts.pass(ByLifecycle, 1, line)
		s.aside.see(&s.times, text)
		return nil
	}
	s.sums.set(s.events.n, r.sum())
	s.resolutions.set(s.events.n, s.times.last)
	for i := range s.texts {
		s.texts[i].see(row, &e)
	}
	if err := s.keepOthers(row, line); err != nil {
		return err
	}
	c.events++
	s.events.add(e)
	return nil
}

// setNames checks the activity and the state of an event, and sets their numbers.
func (s *tableSource) setNames(e *tableEvent, row []string, activity, state string) error {
	a, okA := s.names.at[activity]
	st, okS := a, okA
	if s.stateAt >= 0 {
		st, okS = s.names.at[state]
	}
	// A known name was checked, but an action may have a name that a state may not.
	if !okA || !okS || state == spec.Internal {
		if err := s.log.checkNames(int(e.line), s.cols, activity, state); err != nil {
			return err
		}
		a, st = number(&s.names, activity), number(&s.names, state)
	}
	if len(s.more) == 0 && s.paddedNames.see(raw(row, s.activityAt), activity, int(a), okA) {
		s.log.notes.count("activities that differ only in blanks were read as one", "", int(e.line))
	}
	e.activity, e.state = a, st
	return nil
}

// keepOthers keeps what only some tables have of the event that is added next.
func (s *tableSource) keepOthers(row []string, line int) error {
	if s.fromAt >= 0 {
		from, err := s.names.oldState(s.cols.FromState, s.cell(row, s.fromAt), line)
		if err != nil {
			return err
		}
		s.from.set(s.events.n, from)
	}
	if len(s.dataAt) > 0 {
		if err := s.keepData(row, line); err != nil {
			return err
		}
	}
	return s.keepSequences(row, line)
}
