package eventlog

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// sequence is a column whose values may put the events of a case in order.
type sequence struct {
	at int
	// numbers has the value of each event. If width is not 0, the values are texts of that length, such as ULIDs.
	numbers pages[int64]
	texts   pages[string]
	width   int

	// These count the events by how their value compares with that of the event before them. Where the times differ, it agrees
	// or disagrees with them. Where they are equal, it may reverse the order of the file.
	pairs, same, agree  int
	disagree, reversing tallied
}

// sequenceBytes is what a number of a sequence takes of the budget; a text takes twice that, and its length.
const sequenceBytes = 8

// maxSequences bounds the columns that are examined if the options name none.
const maxSequences = 2

// sequenceNames are usual names of such a column, without blanks and signs. The first ones are the most certain.
var sequenceNames = strings.Fields("seq sequence seqno seqnum seqnr sequencenumber sequenceno sequencenr sequenceid sortkey sortorder ordinal " +
	"version revision offset lsn position id eventid eventno eventnumber rowid rownum rownumber serial index nr lfdnr")

// findSequences returns the unread columns that may number the events: they have whole numbers, and either a usual name, or
// the name of an identifier and no value twice.
func (s *tableSource) findSequences(rows [][]string) []*sequence {
	rank := func(q *sequence) int {
		if i := slices.Index(sequenceNames, plain(s.header[q.at])); i >= 0 {
			return i
		}
		return len(sequenceNames)
	}
	var found []*sequence
	for _, at := range s.unread() {
		q, name := &sequence{at: at}, nameWords(s.header[at])
		if len(name) == 0 || slices.ContainsFunc(rows, func(row []string) bool { return !isWhole(s.cell(row, at)) }) {
			continue
		}
		last := name[len(name)-1]
		if rank(q) < len(sequenceNames) || slices.Contains(sequenceNames, last) && (last != "id" || !repeats(rows, at)) {
			found = append(found, q)
		}
	}
	slices.SortStableFunc(found, func(a, b *sequence) int { return rank(a) - rank(b) })
	return found[:min(len(found), maxSequences)]
}

// namedSequence returns the column of Columns.Sequence. The first rows show whether it has numbers.
func (s *tableSource) namedSequence(at int, rows [][]string) *sequence {
	q := &sequence{at: at}
	for _, row := range rows {
		if text := s.cell(row, at); text != "" && !isWhole(text) && text != clean(s.header[at]) && strings.ContainsFunc(text, unicode.IsLetter) || len(text) > maxDigits {
			q.width = len(text)
			break
		}
	}
	return q
}

// maxDigits is the length of the largest number of a sequence.
const maxDigits = 19

// parseWhole reads a whole number. Data frames write one as 12.0.
func parseWhole(text string) (int64, bool) {
	n, err := strconv.ParseInt(strings.TrimSuffix(text, ".0"), 10, 64)
	return n, err == nil
}

func isWhole(text string) bool {
	_, ok := parseWhole(text)
	return ok
}

// keepSequences keeps the values that a row has for the event that is added next. A column that was only guessed drops out
// at the first value that is no number.
func (s *tableSource) keepSequences(row []string, line int) error {
	for i := len(s.sequences) - 1; i >= 0; i-- {
		q := s.sequences[i]
		text := s.cell(row, q.at)
		if q.width > 0 && len(text) == q.width {
			q.texts.set(s.events.n, strings.Clone(text))
			return s.log.spend(2*sequenceBytes+len(text), line)
		}
		n, ok := parseWhole(text)
		switch {
		case ok && q.width == 0:
			q.numbers.set(s.events.n, n)
		case s.cols.Sequence == "":
			s.sequences = slices.Delete(s.sequences, i, i+1)
		case text == "":
			return s.log.fail(line, nil, s.cols.Sequence+" is empty", "every step needs its place in the sequence; "+passHint(s.cols.Sequence))
		default:
			return s.log.fail(line, nil, fmt.Sprintf("%s: %q is no place in a sequence", s.cols.Sequence, text),
				"--sequence needs whole numbers, or texts of one length that sort, such as ULIDs")
		}
	}
	return s.log.spend(sequenceBytes*len(s.sequences), line)
}

func (q *sequence) compare(a, b uint32) int {
	if q.width > 0 {
		return strings.Compare(*q.texts.at(a), *q.texts.at(b))
	}
	return cmp.Compare(*q.numbers.at(a), *q.numbers.at(b))
}

// see counts an event of a sorted case. by is how its value compares with that of the event before.
func (q *sequence) see(by int, tied bool, line int) {
	switch q.pairs++; {
	case by == 0:
		q.same++
	case by < 0 && tied:
		q.reversing.add(line)
	case by < 0:
		q.disagree.add(line)
	case !tied:
		q.agree++
	}
}

// isCredible reports whether the values tell the events of a case apart, and mostly grow with the times.
func (q *sequence) isCredible() bool { return q.same*20 <= q.pairs && (q.disagree.n-1)*4 <= q.agree }

// arrange puts the events of each selected case in their order, and notes what leaves a doubt about it.
func (s *tableSource) arrange(b *byCase) {
	var ties, backwards tallied
	for n := range s.cases {
		if s.cases[n].id == "" {
			continue
		}
		order := b.of(n)
		if b.newestFirst {
			slices.Reverse(order)
		}
		if s.sortByTime(order); s.cols.Sequence != "" {
			slices.SortStableFunc(order, s.sequences[0].compare)
		}
		for i := 1; i < len(order); i++ {
			before, e := s.events.at(order[i-1]), s.events.at(order[i])
			timed, tied := !e.missing() && !before.missing(), s.isTied(order[i-1], order[i])
			if tied && (e.activity != before.activity || e.state != before.state) {
				ties.add(int(e.line))
			}
			if timed && e.compare(before) < 0 {
				backwards.add(int(e.line))
			}
			for _, q := range s.sequences {
				q.see(q.compare(order[i], order[i-1]), tied || !timed, int(e.line))
			}
		}
	}
	if s.cols.Sequence != "" {
		s.noteSequence(backwards)
	} else {
		s.noteOrder(ties)
	}
}

// isTied reports whether two events have the same time, and no sequence tells them apart.
func (s *tableSource) isTied(a, b uint32) bool {
	x, y := s.events.at(a), s.events.at(b)
	return !x.missing() && x.moment == y.moment && (s.cols.Sequence == "" || s.sequences[0].compare(a, b) == 0)
}

// noteSequence tells where the column of Columns.Sequence does not look like one.
func (s *tableSource) noteSequence(backwards tallied) {
	if backwards.n > 0 {
		s.log.notes.say("%s earlier than the step before (first in line %d): the order of %q counts", plural(backwards.n, "step is", "steps are"), backwards.line, s.cols.Sequence)
	}
	if n := s.sequences[0].same; n > 0 {
		s.log.notes.say("%s the same %q as the step before: there the times give the order, and then the file", plural(n, "step has", "steps have"), s.cols.Sequence)
	}
}

// noteOrder tells about equal times, and about a column that gives another order than the one that was used.
func (s *tableSource) noteOrder(ties tallied) {
	say := s.log.notes.say
	q := &sequence{}
	if i := slices.IndexFunc(s.sequences, (*sequence).isCredible); i >= 0 {
		q = s.sequences[i]
		s.settling = s.header[q.at]
	}
	s.sequences = nil
	option := fmt.Sprintf("--sequence %q orders the steps by it", s.settling)
	if q.disagree.n > 0 {
		say("%q puts %s into another order than the times (first in line %d): %s", s.settling, plural(q.disagree.n, "step", "steps"), q.disagree.line, option)
	}
	if q.reversing.n > 0 {
		say("%q puts %s into another order than the file (first in line %d): %s", s.settling, plural(q.reversing.n, "step", "steps"), q.reversing.line, option)
	}
	if ties.n == 0 {
		return
	}
	same := fmt.Sprintf("%s the same time as the step before (first in line %d)", plural(ties.n, "step has", "steps have"), ties.line)
	if !s.inOrder {
		same += ", and the file has the steps in no order of time"
	}
	switch {
	case s.settling == "":
		say("%s: which came first is not certain; --sequence names a column that settles it", same)
	case q.reversing.n > 0:
		say("%s: which came first is not certain", same)
	default:
		say("%s: %q agrees with the order of the file; --sequence %q makes that certain", same, s.settling, s.settling)
	}
}

// IsOrderedByTime reports whether only their times give the events of a case their order, as in a table without Columns.Sequence.
func (l *Log) IsOrderedByTime() bool {
	s, ok := l.src.(*tableSource)
	return ok && s.cols.Sequence == ""
}

// SequenceColumn returns a column of a table that would settle the order of events with equal times, if Columns.Sequence
// named it. It is empty if none is known, and before Cases has yielded the first case.
func (l *Log) SequenceColumn() string {
	if s, ok := l.src.(*tableSource); ok {
		return s.settling
	}
	return ""
}
