package eventlog

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Rival is a column that is not read, and could have the times, the states or the old states.
type Rival struct {
	Column string
	// TimeOption has the flags that read the times from this column. It is empty for a column of states.
	TimeOption string
	// Later is how much later the log ends by the times of this column.
	Later time.Duration
	// SoundsOld means that its name makes a pair with that of the states, as old_status does with status.
	SoundsOld bool
	// Overruled means that the column of the times is no guess, so this one casts no doubt on a result.
	Overruled bool
}

// RivalValues is what a Rival has in the rows of a case: Times or States, with an element for each event. A missing value is zero.
type RivalValues struct {
	*Rival
	Times  []time.Time
	States []string
	// Begin is the time for Case.Begin.
	Begin time.Time
}

// keptRivals has the values of the rivals for each event of a table.
type keptRivals struct {
	// wanted is set by KeepRivals.
	wanted bool
	times  []*rivalTimes
	states []*rivalStates
}

type rivalTimes struct {
	Rival
	*rival
	column  timeColumn
	form    forms
	moments pages[moment]
	// begins has the beginnings, by case.
	begins map[int]moment
}

type rivalStates struct {
	Rival
	at      int
	names   nameTable
	numbers pages[uint32]
}

// Given returns the columns that the options name.
func (l *Log) Given() Columns { return l.opts.Columns }

// TimeOption returns the flags that name the columns from which the times are read.
func (l *Log) TimeOption() string {
	if s, ok := l.src.(*tableSource); ok {
		return s.timeOption(s.cols.Timestamp, s.clockAt)
	}
	return fmt.Sprintf("--timestamp %q", l.Columns().Timestamp)
}

// KeepOverruledTimes lets KeepRivals keep the other columns of times also if the chosen one is no guess. Call it before KeepRivals.
func (l *Log) KeepOverruledTimes() {
	if s, ok := l.src.(*tableSource); ok && !s.timeIsGuessed() {
		s.rivals = s.overruled
	}
}

// KeepRivals fills Case.Rivals with some of OtherColumns that have states, and with the columns that could have the times. A column
// that is read as a field is no rival. Call it after Declare, and before Cases.
func (l *Log) KeepRivals(withStates []string) {
	s, ok := l.src.(*tableSource)
	if !ok {
		return
	}
	s.kept.wanted = true
	fields := slices.Concat(s.dataAt, s.metaAt)
	for i := range s.rivals {
		if r := &s.rivals[i]; r.ofEvents && !slices.Contains(fields, r.at) {
			named := Rival{Column: s.header[r.at], TimeOption: s.timeOption(s.header[r.at], r.clockAt), Overruled: !s.timeIsGuessed()}
			times := &rivalTimes{Rival: named, rival: r, column: s.times, begins: map[int]moment{}}
			s.kept.times = append(s.kept.times, times)
		}
	}
	for _, name := range withStates {
		if at := column(s.header, name); !slices.Contains(fields, at) {
			soundsOld := mayBeOldState(name, orDefault(s.cols.State, s.cols.Activity))
			s.kept.states = append(s.kept.states, &rivalStates{Rival: Rival{Column: name, SoundsOld: soundsOld}, at: at, names: newNameTable(l)})
		}
	}
}

// keepRivals keeps what the rivals have in a row of the n-th case. The row is its beginning, or the event that is added next.
func (s *tableSource) keepRivals(r record, n int, begins bool) error {
	for _, t := range s.kept.times {
		t.column.rowZone = s.times.rowZone
		text := s.timeIn(r.cells, t.rival)
		m, err := t.column.read(text, r.line)
		if err != nil && t.column.can == 0 { // --time-format describes the chosen column
			t.column.format = nil
			m, _ = t.column.read(text, r.line) // what cannot be read is missing
		}
		t.moments.set(s.events.n, m)
		if begins {
			t.begins[n] = m
		}
	}
	for _, st := range s.kept.states {
		value := s.cell(r.cells, st.at)
		if isDash(value) {
			value = ""
		}
		st.numbers.set(s.events.n, number(&st.names, value))
	}
	const timeBytes, stateBytes = 16, 4
	return s.log.spend(timeBytes*len(s.kept.times)+stateBytes*len(s.kept.states), r.line)
}

// settleRivals drops the columns that have one time for each case. The times of the events are settled.
func (s *tableSource) settleRivals() {
	for _, r := range s.rivals {
		if r.ofEvents && r.varies && !s.kept.wanted {
			name := s.header[r.at]
			s.log.notes.say("%q may also be the time of the steps: choose with %s or %s", name, s.log.TimeOption(), s.timeOption(name, r.clockAt))
		}
	}
	s.kept.times = slices.DeleteFunc(s.kept.times, func(t *rivalTimes) bool { return !t.varies && s.rivals[0].varies })
	for _, t := range s.kept.times {
		form, _, err := t.column.decide()
		if err != nil { // the order of day and month is open, and probably that of the chosen column
			form = cmp.Or(t.column.can&s.times.can, t.column.can)
		}
		t.form = form & -form
		var chosen, own span
		for i := range s.events.n {
			at := s.events.at(i).time()
			chosen.see(at)
			own.see(cmp.Or(t.time(*t.moments.at(i)), at))
		}
		if !own.latest.IsZero() && !chosen.latest.IsZero() {
			t.Later = own.latest.Sub(chosen.latest)
		}
	}
}

func (t *rivalTimes) time(m moment) time.Time {
	if m.missing() {
		return time.Time{}
	}
	at := m.at(t.form, t.column.zone)
	if isEndOfTime(at.Unix()) || isZeroTime(at.Unix()) {
		return time.Time{}
	}
	return at
}

// valuesOf returns Case.Rivals for the n-th case, which has some events.
func (k *keptRivals) valuesOf(n int, events []uint32) (all []RivalValues) {
	for _, t := range k.times {
		v := RivalValues{Rival: &t.Rival, Times: make([]time.Time, len(events)), Begin: t.time(t.begins[n])}
		for i, at := range events {
			v.Times[i] = t.time(*t.moments.at(at))
		}
		all = append(all, v)
	}
	for _, st := range k.states {
		v := RivalValues{Rival: &st.Rival, States: make([]string, len(events))}
		for i, at := range events {
			v.States[i] = st.names.all[*st.numbers.at(at)]
		}
		all = append(all, v)
	}
	return all
}
