package eventlog

import (
	"strings"
	"time"
)

// eventTimes is what the timestamps of a stream have shown so far.
type eventTimes struct {
	timeEvidence
	// last is the time that was read last.
	last time.Time
	// counts means that the first time was a number that no calendar explains, as in a simulation. Then all numbers count from 1970.
	// compact means that a number has been a date. Then none does.
	counts, compact bool
	wall            wallClock
	wallZone        *time.Location
}

// eventSubject names the timestamps in notes.
const eventSubject = "time"

// EventTime reads the timestamp of the next event of a stream. It is zero if the text stands for a missing time.
func (v *Values) EventTime(text string) (time.Time, error) {
	e := &v.events
	if text = wholeDigits(cleanTime(text)); text == "" || text == "0" {
		v.say(eventSubject, "an event has a text that stands for no time: it counts as missing")
		return time.Time{}, nil
	}
	m, can, err := v.cells.formsOf(text)
	if (err != nil && !e.compact || e.counts) && v.TimeFormat == nil {
		if at, ok := countedTime(text); ok {
			if e.counts = e.counts || e.last.IsZero() && at.Year() < 2001; at.Year() < 2001 || at.Year() >= 2100 {
				v.say(eventSubject, "%s was read as a number since 1970, which gives %s: if that is wrong, give --time-format", text, at.Format(time.RFC3339))
			}
			return at, nil
		}
	}
	if err != nil {
		return time.Time{}, err
	}
	e.see(m, can)
	form := choose(m, can, e.timeEvidence)
	switch {
	case form == 0 && can&seconds != 0:
		form = seconds
		v.say(eventSubject, "%s was read as seconds since 1970: if it is a date and an hour, give --time-format yyyyMMddHH", text)
	case form == 0:
		return time.Time{}, (&timeText{text: text, m: m, can: can}).ambiguous(can)
	case form == excelDays && !e.compact:
		v.say(eventSubject, "%s was read as the number of a day in a spreadsheet: if it counts seconds, give --time-format X", text)
	}
	at := m.at(form, v.TimeZone)
	if sec := at.Unix(); isEndOfTime(sec) || m.isZero(form, at) || isZeroTime(sec) && e.last.Unix()-farFromZero > sec {
		v.say(eventSubject, zeroNote, text)
		return time.Time{}, nil
	}
	v.noteZone(eventSubject, text, m, form)
	if zone, shown := m.onWall(form, v.TimeZone); zone != nil {
		at = v.onTheWall(at, text, shown, zone)
	}
	e.last, e.compact = at, e.compact || form == excelDays || can == dates && len(text) <= len("20260302090500000") && countDigits(text) == len(text)
	return inRange(at, text)
}

// onTheWall places a local time around a change of the clocks. shown is what the clock shows. Of a time that occurs twice, the
// second is meant if the stream would otherwise go back.
func (v *Values) onTheWall(at time.Time, text string, shown time.Time, zone *time.Location) time.Time {
	// disorder is how far the events of a stream may be out of order, in seconds.
	const disorder = 60
	e := &v.events
	if zone != e.wallZone {
		e.wall = wallClock{}
		e.wallZone = zone
	}
	sec, later := e.wall.again(at.Unix(), zone)
	if later == 0 {
		if shown.Unix() != sec+e.wall.offset {
			v.say(eventSubject, "clocks in %s skip %q when summer time begins: is the zone the right one?", zone, text)
		}
		return at
	}
	v.say(eventSubject, "%q is in the hour that occurs twice when summer time ends: the order of the records says which time is meant", text)
	if last := e.last.Unix(); last > sec+disorder && last < sec+2*later {
		sec += later
	}
	return time.Unix(sec, int64(at.Nanosecond())).UTC()
}

// countedTime reads any number as one since 1970. Its size tells the unit, for all times from 1973 on.
func countedTime(text string) (time.Time, bool) {
	if whole, fraction, _ := strings.Cut(text, "."); len(fraction) > 9 {
		text = text[:len(whole)+len(".")+9]
	}
	m, ok := scanDigits(text)
	if !ok || strings.Contains(text, ",") {
		return time.Time{}, false
	}
	form := seconds
	for digits := m.date & 0xff; digits > 11 && form < nanos; digits -= 3 {
		form <<= 1
	}
	return m.at(form, nil), true
}
