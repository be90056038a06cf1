package eventlog

import (
	"slices"
	"strings"
	"time"
)

// openDates are the forms in which the numbers of a date may have several orders, and tenDigits those of a number such as 2026030209.
const openDates, tenDigits = dayFirst | monthFirst | shortYearFirst, hourDigits | seconds

// timeEvidence has the forms that the times of a column have ruled out. Unlike a timeColumn, it lets a column mix forms
// that cannot be mistaken for each other, as the records of several programs do.
type timeEvidence struct{ not forms }

func (e *timeEvidence) see(m moment, can forms) {
	if m.date&kindMask == kindOpen {
		e.not |= openDates &^ can
	} else if can&seconds != 0 {
		e.not |= tenDigits &^ can
	}
}

// choose returns the form of a timestamp, or 0 if it is ambiguous. Each of the columns rules out forms, until one is left.
func choose(m moment, can forms, columns ...timeEvidence) forms {
	for _, e := range columns {
		if isCertain(m, can) {
			break
		}
		can &^= e.not
	}
	if !isCertain(m, can) {
		return 0
	}
	return can & -can
}

// scanTime reads the text of a field: as the timestamps are written, or in any usual form. ok is false if it stands for no time.
func (r *FieldReader) scanTime(text string) (m moment, can forms, ok bool, err error) {
	if text = cleanTime(text); text == "" || text == "0" {
		return m, 0, false, nil
	}
	c := &r.values.cells
	if c.isTyped {
		text = wholeDigits(text)
	}
	if m, can, err = c.formsOf(text); err != nil && c.format != nil {
		if usual, allows, _ := scanTimeIn(text, c.zone); isCertain(usual, allows) {
			return usual, allows, true, nil
		}
	}
	if err == nil && c.format == nil {
		r.times.see(m, can)
	}
	return m, can, true, err
}

func (r *FieldReader) time(text string) string {
	v := r.values
	m, can, ok, err := r.scanTime(text)
	if !ok {
		return ""
	} else if err != nil {
		return r.unread(text, err)
	}
	form := choose(m, can, r.times, v.events.timeEvidence)
	if form == 0 {
		return r.unread(text, (&timeText{text: text, m: m, can: can}).ambiguous(can))
	}
	at := m.at(form, v.TimeZone)
	// The last day of time is a usual way to say never, and a date in 1970 may be a birthday.
	if at.Year() <= 1 || m.isZero(form, at) && (at.Year() < 1969 || strings.Contains(text, ":")) {
		v.say(r.name, zeroNote, text)
		return ""
	}
	if at.Year() > 9999 {
		at = time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)
	}
	v.noteZone(r.name, text, m, form)
	if written := at.AppendFormat(make([]byte, 0, len(time.RFC3339Nano)), time.RFC3339Nano); string(written) != text {
		return string(written)
	}
	return text
}

const zeroNote = "%q is what programs write where they have no time: it counts as missing"

// isZero reports whether a timestamp is one of zeroTimes, as the time at or as it is written.
func (m moment) isZero(form forms, at time.Time) bool {
	if !isZeroTime(at.Unix()) || at.Nanosecond() != 0 {
		return false
	}
	return slices.Contains(zeroTimes, at.Unix()) || m.date&kindMask != kindNumber && isDay(m, form)
}

func (v *Values) noteZone(subject, text string, m moment, form forms) {
	if v.warnsOfZone && v.TimeZone == nil && m.isLocal(form) {
		v.warnsOfZone = false
		v.say(subject, "%q names no zone, and such times are read as UTC: name their zone with --time-zone", text)
	}
}
