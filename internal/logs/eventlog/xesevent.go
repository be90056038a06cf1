package eventlog

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/spexio/spex/internal/logs/xmlscan"
	"github.com/spexio/spex/internal/verdict/rules"
)

// xesEvent is an event in a compact form, since a trace may have millions.
type xesEvent struct {
	sec int64
	// nsec is the fraction of the second plus one; 0 means that the event has no time.
	nsec            uint32
	line            uint32
	activity, state uint32
	// from is the old state, as nameTable.oldState returns it.
	from uint32
	data rules.Data
}

// time returns the time of the event; it is zero if there is none.
func (e *xesEvent) time() time.Time {
	if e.nsec == 0 {
		return time.Time{}
	}
	return time.Unix(e.sec, int64(e.nsec-1)).UTC()
}

// before reports whether both events have times, and that of e is the earlier one.
func (e *xesEvent) before(other *xesEvent) bool {
	return e.nsec != 0 && other.nsec != 0 && (e.sec < other.sec || e.sec == other.sec && e.nsec < other.nsec)
}

// xesEvents reads events, and holds those of the current case.
type xesEvents struct {
	log      *Log
	scan     *xmlscan.Scanner
	cols     Columns
	clock    timeParser
	life     lifecycles
	activity xesActivity
	// values are the attributes of the last event, and these are the places of some of them. An event outside
	// traces names its case at caseAt, or behind it.
	values                                  xesValues
	timeAt, stateAt, fromAt, lifeAt, caseAt int
	// whereAt is the place of the first attribute of Options.Where, dataAt that of Options.Data, and moreCaseAt that of Options.MoreCase.
	whereAt, dataAt, moreCaseAt int
	// dataSpent is what the data of the events that were not returned yet takes of the budget.
	dataSpent int64

	names  nameTable
	events pages[xesEvent]
	begins []Begin
	// total counts the events, untimed those without a time, and backwards those that are earlier than the event before them.
	total              int
	untimed, backwards tallied
	zones              zoneMix
}

// tallied counts occurrences, and has the line of the first one.
type tallied struct{ n, line int }

func (t *tallied) add(line int) {
	if t.n++; t.n == 1 {
		t.line = line
	}
}

// prepare decides which attributes of events are wanted. The classifiers of the log are known by then.
func (x *xesEvents) prepare() {
	keys := x.activity.keys()
	x.timeAt, x.lifeAt, x.caseAt, x.stateAt = len(keys), len(keys)+1, len(keys)+2, len(keys)+4
	keys = append(keys, x.cols.Timestamp, DefaultLifecycle, "case:"+x.cols.Case, x.cols.Case, x.cols.State)
	x.fromAt, keys = len(keys), append(keys, x.cols.FromState)
	x.moreCaseAt = len(keys)
	for _, name := range x.log.opts.MoreCase {
		keys = append(keys, "case:"+strings.TrimPrefix(name, "case:"))
	}
	x.whereAt = len(keys)
	for _, m := range x.log.opts.Where {
		keys = append(keys, m.Column)
	}
	x.dataAt = len(keys)
	for _, m := range x.log.opts.Data {
		keys = append(keys, m.Column)
	}
	x.values.want(keys...)
}

// fits reports whether the event that was read last has the values of Options.Where.
func (x *xesEvents) fits() bool {
	for i, m := range x.log.opts.Where {
		value, has := x.values.bytes(x.whereAt + i)
		// What belongs to the case stands in the trace, or in an event outside traces.
		if (string(value) == m.Value) == m.Not && (has || !strings.HasPrefix(m.Column, "case:")) {
			return false
		}
	}
	return true
}

// caseOfEvent returns the case that the event which was read last names, or nothing. With bare, the attribute may lack the
// prefix "case:".
func (x *xesEvents) caseOfEvent(bare bool) string {
	id, _ := x.values.get(x.caseAt)
	if id == "" && bare {
		id, _ = x.values.get(x.caseAt + 1)
	}
	if id != "" {
		id, _ = x.values.key(id, x.moreCaseAt, len(x.log.opts.MoreCase))
	}
	return id
}

// startCase forgets the events of the case before.
func (x *xesEvents) startCase() { x.events.n, x.begins = 0, x.begins[:0] }

// read reads the attributes of an event after its start tag. It returns the line of the event.
func (x *xesEvents) read(next func() (xmlscan.Token, error), skip func() error) (line int, err error) {
	line = x.scan.Line
	if x.values.wanted == nil {
		x.prepare()
	}
	x.values.reset()
	for n := 0; ; n++ {
		token, err := next()
		if err != nil {
			return line, err
		}
		if token == xmlscan.End {
			return line, nil
		}
		if n == maxChildren {
			return line, x.log.fail(line, nil, fmt.Sprintf("the event has more than %d attributes", maxChildren), "")
		}
		x.values.take(x.scan.Attrs)
		if err := skip(); err != nil {
			return line, err
		}
	}
}

// keep adds the event that was read last to the current case, unless its lifecycle excludes it.
func (x *xesEvents) keep(line int) error {
	l := x.log
	if x.events.n >= maxCaseEvents {
		return l.fail(line, nil, fmt.Sprintf("the trace has more than %d events", maxCaseEvents), "")
	}
	if !x.fits() {
		l.counts.pass(ByWhere, 1, line)
		value, _ := x.values.bytes(x.timeAt)
		clock := x.clock // an event that is left out has no say in how the others are read
		if t, err := clock.parse(string(value)); err == nil && !isEndOfTime(t.Unix()) {
			l.span.see(t)
		}
		return nil
	}
	activity, absent := x.activity.of(&x.values)
	if absent != "" {
		return x.missing(line, "activity", absent)
	}
	state := activity
	if x.cols.State != "" {
		value, ok := x.values.bytes(x.stateAt)
		if !ok {
			return x.missing(line, "state", x.cols.State)
		}
		state = value
	}
	e := xesEvent{line: uint32(line)}
	if err := x.setTime(&e); err != nil {
		return err
	}
	x.total++
	if isBegin(string(activity)) {
		x.begins = append(x.begins, Begin{State: string(state), Time: e.time(), Line: line})
		return nil
	}
	var known, stateKnown bool
	e.activity, known = x.names.at[string(activity)]
	e.state, stateKnown = x.names.at[string(state)]
	if !known || !stateKnown || x.cols.State != "" {
		activity, state = oneLine(activity), oneLine(state)
		if err := l.checkNames(line, x.cols, string(activity), string(state)); err != nil {
			return err
		}
		e.activity, e.state = number(&x.names, activity), number(&x.names, state)
		if err := l.spend(0, line); err != nil {
			return err
		}
	}
	transition, _ := x.values.bytes(x.lifeAt)
	if !x.life.keep(e.activity, string(transition)) {
		l.counts.pass(ByLifecycle, 1, line)
		return nil
	}
	if x.events.n > 0 {
		last := x.events.at(x.events.n - 1)
		if e.before(last) {
			x.backwards.add(line)
		}
		if e.activity == last.activity {
			x.life.repeats++
		}
	}
	return x.add(e)
}

// add adds the event that was read last to the current case, with its old state and its data.
func (x *xesEvents) add(e xesEvent) (err error) {
	if from, has := x.values.get(x.fromAt); has {
		if e.from, err = x.names.oldState(x.cols.FromState, clean(from), int(e.line)); err != nil {
			return err
		}
	}
	if x.log.allFields {
		e.data = rules.DataOf(x.values.others)
		x.dataSpent += int64(len(e.data))
		if err := x.log.spend(len(e.data), int(e.line)); err != nil {
			return err
		}
	} else if len(x.log.opts.Data) > 0 {
		data, err := x.log.data(int(e.line), func(i int) string {
			text, _ := x.values.get(x.dataAt + i)
			return text
		})
		if err != nil {
			return err
		}
		x.dataSpent += int64(len(data))
		if e.data, err = x.log.converted(data, int(e.line)); err != nil {
			return err
		}
	}
	x.events.add(e)
	return nil
}

// oneLine returns a name with blanks for its line breaks and tabs.
func oneLine(name []byte) []byte {
	if !bytes.ContainsAny(name, "\r\n\t") {
		return name
	}
	return []byte(clean(string(name)))
}

// setTime reads the time of the event.
func (x *xesEvents) setTime(e *xesEvent) error {
	value, ok := x.values.bytes(x.timeAt)
	if !ok && x.log.opts.Columns.Timestamp != "" {
		return x.missing(int(e.line), "timestamp", x.cols.Timestamp)
	}
	if len(value) == 0 {
		x.untimed.add(int(e.line))
		return nil
	}
	t, err := x.clock.parse(string(value))
	if err != nil && cleanTime(string(value)) == "" || (err == nil || !t.IsZero()) && isEndOfTime(t.Unix()) {
		x.untimed.add(int(e.line))
		return nil
	}
	if err != nil {
		return x.log.fail(int(e.line), err, x.cols.Timestamp, "")
	}
	x.log.span.see(t)
	x.zones.see(x.clock.last, int(e.line))
	e.sec, e.nsec = t.Unix(), uint32(t.Nanosecond())+1
	return nil
}

func (x *xesEvents) missing(line int, role, column string) error {
	if x.total > 0 {
		return x.log.fail(line, nil, fmt.Sprintf("the event has no %s, and those before it have one", column), "complete the event, or remove it")
	}
	return &MissingColumnError{File: x.log.name, Line: line, Role: role, Column: column, Have: x.values.keys()}
}

// list returns the events of the current case.
func (x *xesEvents) list(id string) []Event {
	out := make([]Event, x.events.n)
	for i := range out {
		e := x.events.at(uint32(i))
		out[i] = Event{Case: id, Activity: x.names.all[e.activity], State: x.names.all[e.state], From: x.names.oldStateName(e.from), Time: e.time(), Line: int(e.line), Data: e.data}
	}
	return out
}

// note tells what the reader decided about times and lifecycles.
func (x *xesEvents) note() {
	say := x.log.notes.say
	if n := x.untimed; n.n > 0 && n.n == x.total {
		say("no step has a %s: the order of the file counts", x.cols.Timestamp)
	} else if n.n > 0 {
		say("%s no %s (first in line %d): the order of the file counts", plural(n.n, "step has", "steps have"), x.cols.Timestamp, n.line)
	}
	if n := x.backwards; n.n > 0 {
		say("%s earlier than the step before (first in line %d): the order of the file counts, as XES wants it", plural(n.n, "step is", "steps are"), n.line)
	}
	x.zones.note(&x.log.notes, x.clock.zone)
	x.life.note(&x.log.notes)
	if x.cols.State == "" {
		x.names.noteCapitals()
	}
}
