// Package eventlog reads event logs as process mining tools, databases and log services export them: a table with one row
// per event (CSV, a workbook, JSON Lines or a JSON array), or XES with one trace per case, plain or packed. It returns
// whole cases, and derives a specification from them.
//
// Cases are in the order of their first appearance in the file. In a table, the events of a case
// are in the order of Columns.Sequence, then in that of their time, and then in that of the file. In XES, they
// are in the order of the file. Log.Counts accounts for every line.
//
// XES is streamed: a log of up to 100,000 events is read whole before the first case is returned, and
// a larger one in parts of that size. In a table, the rows of a case may be anywhere, so the whole
// file is always read first. That takes about 44 bytes of memory for each event, and the distinct names.
package eventlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/quantity"
	"github.com/spexio/spex/internal/text/textin"
	"github.com/spexio/spex/internal/verdict/rules"
)

// Event is one event of a case.
type Event struct {
	// Case is the ID of the case.
	Case string
	// Activity is what happened; it is a valid action.
	Activity string
	// State is the state of the case after the event: the activity, unless Columns.State is given.
	State string
	// From is the state before the event, if the log names it in Columns.FromState; else it is empty.
	From string
	// Time is in UTC. It is zero if the log has no time for the event.
	Time time.Time
	// Resolution is a day if a table has only the date, a minute if it has no seconds, and else 0. Time is the start of that span.
	Resolution time.Duration
	// Tied means that the order to the event before is not certain: both have the same time in a table, and
	// Columns.Sequence does not tell them apart.
	Tied bool
	// Line is the line of the file at which the event begins, or the row of a sheet, from 1.
	Line int
	// Data has the values that the event has for Options.Data and for the fields of Log.Declare.
	Data rules.Data
}

// Case is one case with its events.
type Case struct {
	// ID is the identifier in the log with Options.Prefix before it; it is a valid instance identifier.
	ID string
	// Begin is nil if the log does not show how the case began.
	Begin *Begin
	// Meta has the values that the log has for Options.Meta. Values that exceed the limits of an
	// instance are an error.
	Meta map[string]string
	// Events may be empty: XES allows traces without events, and a case may have only a Begin.
	Events []Event
	// Rivals has what the columns of Log.KeepRivals say about the events.
	Rivals []RivalValues
	// FormerIDs has the ids under which an earlier release may have stored the case; see the function FormerIDs.
	FormerIDs []string
	// ZoneDoubt is a sentence for the user if an event of the case has a zone that is not known, and no option says what it means.
	ZoneDoubt string
	// Unreadable counts the lines of a table that Options.SkipBadLines has passed over, and that may be events of the case: for each event
	// those right before it, and then those after the last. It is nil if the table has none.
	Unreadable []uint32
}

// Begin is how a case began: the event with the activity spec.Initialisation. Case.Events
// does not contain this event. It comes before all others of the case, wherever it stands
// in the file.
type Begin struct {
	// State is empty if the log does not name the state. Then the case begins in the
	// initial state of the specification.
	State string
	// Time is in UTC. It is zero if the log has none.
	Time time.Time
	// Resolution is as in Event.
	Resolution time.Duration
	// Line is the line of the file, from 1.
	Line int
}

// Format is the file format of a log.
type Format string

// The formats. Each may be packed, which New always detects.
const (
	Auto Format = ""
	CSV  Format = "csv"
	XES  Format = "xes"
	JSON Format = "json" // JSON Lines, or an array of objects
)

// Default names of the columns. Tools for XES use these names when they write CSV.
const (
	DefaultCase      = "case:concept:name"
	DefaultActivity  = "concept:name"
	DefaultTimestamp = "time:timestamp"
)

// NoColumn as Columns.Timestamp or Columns.FromState means that a table is read without one, unless a column has this name.
const NoColumn = "none"

// Columns names the columns of a table, or the keys of the attributes of an XES file. In
// XES, Case is an attribute of the trace, and a prefix "case:" is ignored; the other columns
// are attributes of the event. Empty names mean the defaults; an empty State means the
// activity.
type Columns struct {
	Case, Activity, Timestamp, State string
	// FromState has the state before the event. In a table, empty means the column that makes a usual pair with that of
	// the state, such as from_status with to_status.
	FromState string
	// Sequence puts the events of a case of a table in order, whatever their times: it has whole numbers, or texts of one length.
	Sequence string
}

// Meta names a column of a CSV file, or an attribute of the traces of an XES file,
// whose value belongs to the whole case. In a CSV file, the value comes from the
// first row of the case that has one.
type Meta struct {
	// Key is the key of the value in Case.Meta. Empty means the name of the column without
	// a prefix "case:".
	Key string
	// Column is the name of the column or attribute. A prefix "case:" is ignored in XES.
	Column string
}

// Name returns the key of the value in Case.Meta.
func (m Meta) Name() string { return orDefault(m.Key, strings.TrimPrefix(m.Column, "case:")) }

// Options determines how a log is read.
type Options struct {
	// Format is the format of the log. Auto detects it from the name of the file and its
	// first bytes.
	Format Format
	// Delimiter separates the fields of a CSV file. 0 detects it among comma, semicolon,
	// tab and vertical bar.
	Delimiter rune
	// Quotes says what double quotes mean in a CSV file.
	Quotes Quotes
	// Escapes means that a backslash in a CSV file escapes the character after it, as in the exports of PostgreSQL and MySQL.
	Escapes bool
	// SkipBadLines passes over records of CSV with a wrong number of fields, and records of JSON that cannot be read.
	SkipBadLines bool
	// SkipDuplicates passes over the rows of a table that are equal to an earlier one in every field.
	SkipDuplicates bool
	Columns        Columns
	// MoreCase names columns whose values belong to the identifier of the case too, after a plus sign.
	MoreCase []string
	// NumberIDs says which numbers of JSON name the same case.
	NumberIDs NumberIDs
	// Sheet is the name or the number of the sheet, from 1, if the log is a workbook. Empty means the first
	// one that has the columns; hidden sheets come last.
	Sheet string
	// MoreActivity names columns whose values belong to the activity too, after a plus sign.
	MoreActivity []string
	// ClockColumn is the column of the time of day, if Columns.Timestamp has dates only.
	ClockColumn string
	// ZoneColumn has the zone of the times in each row of a table, or is NoColumn. Empty finds it by its name, unless TimeZone is set.
	ZoneColumn string
	// TimeFormat says how the timestamps are written; nil detects it.
	TimeFormat *TimeFormat
	// TimeZone is the zone of timestamps that name none; nil is UTC.
	TimeZone *time.Location
	// DecimalMark decides what amounts such as 2.000 mean; 0 leaves that to their column.
	DecimalMark quantity.Mark
	Meta        []Meta
	// Data names the columns, or attributes of events, for Event.Data.
	Data []Meta
	// Lifecycle chooses events by their column or attribute DefaultLifecycle; empty means all.
	Lifecycle Lifecycle
	// Encoding names the encoding of the text, for example "windows-1250". Empty detects UTF-8, UTF-16
	// and Windows-1252, and follows the declaration of an XML file.
	Encoding string
	// SkipCases is the number of cases to skip at the beginning.
	SkipCases int
	// MaxCases is the number of cases to read after that; 0 means all.
	MaxCases int
	// From and To select the cases that begin at or after From, and before To; zero means no limit.
	// SkipCases and MaxCases count these cases.
	From, To time.Time
	// Where selects the rows of a table, or the events of XES, that fit all of the matches. In XES, a name with the
	// prefix "case:" means an attribute of the trace.
	Where []Match
	// Prefix is put before the identifier of every case.
	Prefix string
}

// Limits for reading, so that a damaged file cannot use all memory.
const (
	// maxToken bounds one record of CSV or JSON and one XML token, in bytes.
	maxToken = 1 << 20
	// maxDepth bounds the nesting of XML elements.
	maxDepth = 64
	// maxHeader bounds the header of a CSV file, in bytes.
	maxHeader = 64 << 10
	// maxCaseEvents bounds the events of one case.
	maxCaseEvents = 5_000_000
)

// Log is an open log. It is not safe for concurrent use.
type Log struct {
	// badLines has the lines that Options.SkipBadLines has passed over, in ascending order.
	badLines []int
	name     string
	opts     Options
	close    []io.Closer
	text     *textin.Reader
	src      source
	notes    notes
	counts   Counts
	budget   budget
	progress *progress
	// cutShort means that the reading ended at the last case that is selected.
	cutShort bool
	// period is nil unless the cases are selected by time.
	period *period
	used   bool
	// fields has a reader for each declared field that is no text.
	fields map[string]*FieldReader
	values *Values
	// texts has the other declared fields.
	texts map[string]Field
	// allFields is set by ReadAllFields.
	allFields bool
	// numbered has the names of the fields that allData writes as numbers.
	numbered []string
	span     span

	spellings idSpellings
}

// source reads one format. run yields cases until yield returns false or there are no
// more. It returns the error that ended the log early.
type source interface {
	run(yield func(Case) bool) error
	columns() Columns
	readStates(column string) error
	// wantData and wantMeta add a column to the options, unless it is known to be missing. wantMeta then returns false.
	wantData(Meta)
	wantMeta(Meta) bool
}

// Streamed reports whether Cases may yield a case before it has read the whole log.
func (l *Log) Streamed() bool {
	_, is := l.src.(*xesSource)
	return is
}

// Columns returns the columns that are read, with the defaults filled in. Several columns of the case are joined by a
// plus sign.
func (l *Log) Columns() Columns {
	c := l.src.columns()
	c.Case = strings.Join(append([]string{c.Case}, l.opts.MoreCase...), "+")
	return c
}

// Cases yields the cases. The sequence can be read only once. An error ends it, and is an
// *Error or a *MissingColumnError. A log without any case is an error (ErrEmpty).
func (l *Log) Cases() iter.Seq2[Case, error] {
	return func(yield func(Case, error) bool) {
		if l.used {
			yield(Case{}, fmt.Errorf("event log: %s has been read already", l.name))
			return
		}
		l.used = true
		stopped := false
		next := func(c Case) bool {
			l.counts.Used += c.size()
			stopped = !yield(c, nil)
			return !stopped
		}
		if l.period != nil {
			next = l.period.filter(l, next)
		}
		err := l.src.run(next)
		if l.cutShort {
			l.counts.pass(NotSelected, l.counts.open(), 0)
		}
		l.noteEncoding()
		l.noteLeftOutAttributes()
		if err != nil && !stopped {
			yield(Case{}, err)
		}
	}
}

// Close closes the file. It must not be called while Cases is being read.
func (l *Log) Close() error {
	var errs []error
	for _, c := range slices.Backward(l.close) {
		errs = append(errs, c.Close())
	}
	l.close = nil
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("event log: close %s: %w", l.name, err)
	}
	return nil
}

// wanted reports whether the n-th case of the file, from 0, is selected.
func (o *Options) wanted(n int) bool {
	return n >= o.SkipCases && !o.past(n)
}

// past reports whether the n-th case of the file comes after the selected ones.
func (o *Options) past(n int) bool {
	return o.MaxCases > 0 && n-o.SkipCases >= o.MaxCases
}

const hintNoCase = "every step needs the identifier of its instance: if only the first row of each instance has it, fill it in below"

// caseID checks the identifier of a case and puts the prefix before it.
func (l *Log) caseID(line int, column, id string) (string, error) {
	if id == "" {
		return "", l.fail(line, nil, fmt.Sprintf("%s is empty", column), hintNoCase)
	}
	full := l.opts.Prefix + id
	if err := spec.CheckIdentifier(column, full); err != nil {
		return "", l.fail(line, err, "cannot be an instance identifier", "")
	}
	return full, nil
}

// begin builds the Begin from an event whose activity is spec.Initialisation. before is the
// Begin that the case already has, or nil.
func (l *Log) begin(line int, cols Columns, id, state string, t time.Time, before *Begin) (*Begin, error) {
	if before != nil {
		return nil, l.fail(line, nil, fmt.Sprintf("the instance %q begins twice, first in line %d", id, before.Line),
			"an instance begins only once: give each beginning its own identifier, or pass over identical lines with --skip-duplicates")
	}
	if cols.State == "" {
		state = "" // without a column of states, state is only the activity
	}
	if state != "" {
		if err := spec.CheckState(cols.State, state); err != nil {
			return nil, l.fail(line, err, "cannot be a state", "")
		}
	}
	return &Begin{State: state, Time: t, Line: line}, nil
}

// meta checks the values that belong to a whole case, and returns them by key. values has
// one value for each Options.Meta, or is nil. Empty values are left out.
func (l *Log) meta(line int, values []string) (map[string]string, error) {
	var out map[string]string
	for i, text := range values {
		v, err := l.read(l.opts.Meta[i].Name(), text, line)
		if err != nil {
			return nil, err
		} else if v == "" {
			continue
		}
		if out == nil {
			out = make(map[string]string)
		}
		if l.allFields {
			v = cutValue(v)
		}
		out[l.opts.Meta[i].Name()] = v
	}
	if err := spec.CheckMeta(out); err != nil {
		return nil, l.fail(line, err, "the values cannot be kept with the instance", "")
	}
	return out, nil
}

// checkNames checks that an activity and a state can be recorded.
func (l *Log) checkNames(line int, cols Columns, activity, state string) error {
	if err := spec.CheckAction(cols.Activity, activity); err != nil {
		return l.fail(line, err, "cannot be an action", "")
	}
	if cols.State == "" {
		if err := spec.CheckState(cols.Activity, state); err != nil {
			return l.fail(line, err, "cannot be a state", "name a column with the state after the step")
		}
		return nil
	}
	if err := spec.CheckState(cols.State, state); err != nil {
		return l.fail(line, err, "cannot be a state", "")
	}
	return nil
}

// orDefault returns name, or def for an empty name.
func orDefault(name, def string) string { return cmp.Or(name, def) }
