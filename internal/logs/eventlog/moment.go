package eventlog

import (
	"math/bits"
	"time"
)

// forms is a set of ways to read the timestamps of a column. One text may allow several, such as
// 2/3/2026; the whole column shows which one it is.
type forms uint16

const (
	// dayFirst is 2/3/2026 for the second of March, and monthFirst for the third of February.
	dayFirst forms = 1 << iota
	monthFirst
	// shortYearFirst is 26-03-02 for the second of March 2026.
	shortYearFirst
	// hourDigits is 2026030209 for nine o'clock on the second of March 2026.
	hourDigits
	// These count from 1970.
	seconds
	millis
	micros
	nanos
	// excelDays are the days since the end of 1899, as spreadsheets count them.
	excelDays

	// dates are all forms that name a date. A text whose date is certain, such as 2026-03-02, allows them all.
	dates    = dayFirst | monthFirst | shortYearFirst | hourDigits
	allForms = dates | seconds | millis | micros | nanos | excelDays
)

func (f forms) single() bool { return bits.OnesCount16(uint16(f)) == 1 }

// moment is a timestamp as it is written. It becomes a time once the form of its column is known. The
// zero moment is a missing timestamp.
type moment struct {
	// date has its kind in the first two bits, then the numbers of the date, or the lengths of a number.
	date uint32
	// clock has the nanoseconds of the day and the zone, or the digits of a number.
	clock uint64
}

const (
	kindFixed  = 1 << 30 // year, month, day
	kindOpen   = 2 << 30 // year, and the other two numbers in the order of the text
	kindNumber = 3 << 30 // digits after the point, digits before it
	kindMask   = 3 << 30

	// zoneShift is where the zone begins in clock: the minutes east of Greenwich plus zoneBase, or 0 if the
	// text names no zone. From firstNamed on, it is the number of a zone such as America/Chicago.
	zoneShift  = 48
	zoneBase   = 24*60 + 1
	firstNamed = 2 * zoneBase
)

func packDate(kind uint32, year, a, b int) uint32 {
	return kind | uint32(year)<<16 | uint32(a)<<8 | uint32(b)
}

func unpackDate(date uint32) (year, a, b int) {
	date &^= kindMask
	return int(date >> 16), int(date >> 8 & 0xff), int(date & 0xff)
}

// missing reports whether the row has no timestamp.
func (m moment) missing() bool { return m.date == 0 }

// in returns the time that a moment means in a column of the given form. zone is the zone of texts that
// name none. The form is one that the text allows.
func (m moment) in(form forms, zone *time.Location) (sec int64, nsec uint32) {
	var year, month, day int
	clock := m.clock & (1<<zoneShift - 1)
	switch m.date & kindMask {
	case kindFixed:
		year, month, day = unpackDate(m.date)
	case kindOpen:
		var a, b int
		year, a, b = unpackDate(m.date)
		switch form {
		case monthFirst:
			month, day = a, b
		case shortYearFirst:
			year, month, day = fullYear(a), b, year%100
		default:
			day, month = a, b
		}
	case kindNumber:
		if form != hourDigits {
			return m.number(form, zone)
		}
		n := int(m.clock)
		year, month, day = n/1_000_000, n/10_000%100, n/100%100
		clock = uint64(n%100) * uint64(time.Hour)
	}
	if named := m.namedZone(); named != nil {
		zone = named
	} else if east := int64(m.clock >> zoneShift); east != 0 && m.date&kindMask != kindNumber {
		sec = unixDay(year, month, day)*86400 + int64(clock/1e9) - (east-zoneBase)*60
		return sec, uint32(clock % 1e9)
	}
	if zone == nil || zone == time.UTC {
		return unixDay(year, month, day)*86400 + int64(clock/1e9), uint32(clock % 1e9)
	}
	t := time.Date(year, time.Month(month), day, 0, 0, int(clock/1e9), int(clock%1e9), zone)
	return t.Unix(), uint32(t.Nanosecond())
}

// number returns the time that a number means.
func (m moment) number(form forms, zone *time.Location) (sec int64, nsec uint32) {
	per := uint64(1)
	for unit := seconds; unit < form; unit <<= 1 {
		per *= 1000
	}
	scale := uint64(1)
	for range m.date >> 8 & 0xff {
		scale *= 10
	}
	whole, rest := m.clock/scale, m.clock%scale
	if form != excelDays {
		// The fraction has at most nine digits.
		return int64(whole / per), uint32((whole%per*1e9 + rest*(1e9/scale)) / per)
	}
	// The fraction of a day has an error of about a microsecond, and people see milliseconds.
	ms := int64(float64(rest)/float64(scale)*86_400_000 + 0.5)
	const excelEpoch = -25569 // 1899-12-30, in days since 1970
	sec, nsec = (int64(whole)+excelEpoch)*86400+ms/1000, uint32(ms%1000*1e6)
	if zone != nil && zone != time.UTC {
		t := time.Unix(sec, 0).UTC()
		sec = time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone).Unix()
	}
	return sec, nsec
}

// at returns the time of a moment.
func (m moment) at(form forms, zone *time.Location) time.Time {
	sec, nsec := m.in(form, zone)
	return time.Unix(sec, int64(nsec)).UTC()
}

// unixDay returns the number of days from 1970-01-01 to a date of the Gregorian calendar.
func unixDay(year, month, day int) int64 {
	if month <= 2 {
		year, month = year-1, month+12
	}
	// Years begin in March, so that the leap day is the last day of its year.
	return int64(365*year+year/4-year/100+year/400+(153*(month-3)+2)/5+day) - 719469
}

// fullYear returns the year that two digits mean, from 1970 to 2069.
func fullYear(short int) int {
	if short >= 70 {
		return 1900 + short
	}
	return 2000 + short
}

// isDate reports whether a date exists.
func isDate(year, month, day int) bool {
	if year < 1 || year > 9999 || month < 1 || month > 12 || day < 1 || day > 31 {
		return false
	}
	switch month {
	case 4, 6, 9, 11:
		return day <= 30
	case 2:
		return day <= 28 || day == 29 && year%4 == 0 && (year%100 != 0 || year%400 == 0)
	}
	return true
}
