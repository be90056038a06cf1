package eventlog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// markedPairs are the words that tell the column of the old state from that of the new one. With barePairs, the new one has none.
var (
	markedPairs = append([][2]string{{"source", "target"}, {"src", "dst"}}, changePairs...)
	changePairs = [][2]string{
		{"from", "to"}, {"old", "new"}, {"before", "after"}, {"alter", "neuer"}, {"alt", "neu"},
		{"previous", "new"}, {"previous", "next"}, {"previous", "current"}, {"prev", "new"}, {"prev", "next"}, {"prior", "new"},
	}
	barePairs = [][2]string{{"from"}, {"old"}, {"before"}, {"previous"}, {"prev"}, {"prior"}}
)

// maxStateColumns bounds the columns for which a partner is looked for.
const maxStateColumns = 32

// isPair reports whether two names differ by the words of one of the pairs, as from_status and to_status do.
func isPair(pairs [][2]string, from, to string) bool {
	from, to = plain(from), plain(to)
	return slices.ContainsFunc(pairs, func(pair [2]string) bool {
		return strings.Contains(from, pair[0]) && strings.Contains(to, pair[1]) && strings.Replace(from, pair[0], "", 1) == strings.Replace(to, pair[1], "", 1)
	})
}

// namesOfStates returns those of the names that sound like states.
func namesOfStates(names []string) []string {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !soundsLikeState(name) })
	return names[:min(len(names), maxStateColumns)]
}

// soundsLikeState reports whether a name has a word for a state.
func soundsLikeState(name string) bool {
	return slices.ContainsFunc(nameWords(name), func(word string) bool {
		return slices.ContainsFunc([]string{"status", "state", "stage", "phase", "zustand"}, func(end string) bool { return strings.HasSuffix(word, end) })
	})
}

// only returns the position of the only name that fits, or -1.
func only(header []string, fits func(name string) bool) int {
	at := slices.IndexFunc(header, fits)
	if at < 0 || slices.ContainsFunc(header[at+1:], fits) {
		return -1
	}
	return at
}

// newStateOf returns the position of the column that has the new state to the old one in another, or -1. Beside from_status,
// to_status wins over status.
func (s *tableSource) newStateOf(from string) int {
	if at := only(s.header, func(to string) bool { return isPair(markedPairs, from, to) }); at >= 0 {
		return at
	}
	return only(s.header, func(to string) bool { return isPair(barePairs, from, to) })
}

// oldStateOf is the reverse of newStateOf.
func (s *tableSource) oldStateOf(to string) int {
	at := only(s.header, func(from string) bool { return mayBeOldState(from, to) })
	if at < 0 || s.newStateOf(s.header[at]) != column(s.header, to) {
		return -1
	}
	return at
}

// hasNewValues reports whether a column has the values after a change, as toString has beside fromString. A source and a target may
// be anything.
func (s *tableSource) hasNewValues(name string) bool {
	return slices.ContainsFunc(s.header, func(from string) bool { return isPair(changePairs, from, name) })
}

func mayBeOldState(from, to string) bool {
	return isPair(markedPairs, from, to) || isPair(barePairs, from, to)
}

// noteUnreadOldStates tells if no old state is read because several columns fit.
func (s *tableSource) noteUnreadOldStates(state string) {
	fit := slices.DeleteFunc(slices.Clone(s.header), func(from string) bool { return !mayBeOldState(from, state) })
	if len(fit) > 1 {
		s.log.notes.say("both %q and %q may hold the old state, so no row is checked against it: name one with --from-state", fit[0], fit[1])
	}
}

// StatesAlone reports whether the log has no activities beside its states. Event.Activity is the state then.
func (c Columns) StatesAlone() bool { return c.State != "" && c.State == c.Activity }

// StateColumns returns the columns of a table that are not read, and have the name of a state after the event. The status
// that a shipper adds is none.
func (l *Log) StateColumns() []string {
	s, ok := l.src.(*tableSource)
	if !ok {
		return nil
	}
	ofWrapper := s.namesOf(s.wrapperColumns())
	return slices.DeleteFunc(namesOfStates(l.OtherColumns()), func(name string) bool { return s.newStateOf(name) >= 0 || slices.Contains(ofWrapper, name) })
}

// Sample returns the values that a column of a table has in its first rows, one for each row; a missing one is empty. It is
// nil for XES, for a column that the table lacks, and once Cases is being read.
func (l *Log) Sample(name string) (values []string) {
	s, ok := l.src.(*tableSource)
	if !ok {
		return nil
	}
	at := column(s.header, name)
	if at < 0 {
		return nil
	}
	for _, row := range s.sampleEvents() {
		value := s.cell(row, at)
		if isDash(value) {
			value = ""
		}
		values = append(values, value)
	}
	return values
}

// ReadStates reads the state after each event from a column, as if Columns.State had named it. Call it before Cases.
func (l *Log) ReadStates(column string) error { return l.src.readStates(column) }

func (s *xesSource) readStates(name string) error {
	s.cols.State = name
	return nil
}

func (s *tableSource) readStates(name string) (err error) {
	if s.stateAt, err = s.find("state", name); err != nil {
		return err
	}
	s.cols.State = name
	if s.stateAt == s.activityAt {
		s.cols.State = s.cols.Activity
	}
	if s.lifeAt == s.stateAt && name != DefaultLifecycle {
		s.lifeAt = -1
	}
	if s.log.opts.Columns.FromState != "" {
		return nil
	}
	s.noteUnreadOldStates(name)
	if at := s.oldStateOf(name); at != s.fromAt {
		if s.fromAt, s.cols.FromState = at, raw(s.header, at); at >= 0 {
			s.log.notes.mention("reading the old state from %q; --from-state names another column, or none", s.cols.FromState)
		}
	}
	return nil
}

// oldState returns the number of an old state plus one, or 0 if the text names none.
func (t *nameTable) oldState(column, text string, line int) (uint32, error) {
	if text == "" || isDash(text) {
		return 0, nil
	}
	if err := spec.CheckState(column, text); err != nil {
		return 0, t.log.fail(line, err, "cannot be a state", fmt.Sprintf("--from-state %s reads no old states", NoColumn))
	}
	return number(t, text) + 1, nil
}

// oldStateName is the reverse of oldState.
func (t *nameTable) oldStateName(n uint32) string {
	if n == 0 {
		return ""
	}
	return t.all[n-1]
}
