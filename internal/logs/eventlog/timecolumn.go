package eventlog

import (
	"cmp"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// timeColumn finds out how the timestamps of a column are written. It reads each text as it comes, and
// decides at the end, since any row may show whether the day or the month comes first.
type timeColumn struct {
	// format reads the texts if the user gave it; zone is that of texts that name none.
	format *TimeFormat
	zone   *time.Location
	// rowZone is the zone that another column gives the present row, as a moment has it, or 0. It counts before zone.
	rowZone uint16
	// isBook means that the column is in a workbook. There, the number of a day is a date, however the sheet shows it.
	// since1904 means that these numbers count from 1904, as in workbooks of an old Mac.
	isBook, since1904 bool
	// isTyped means that the format has numbers, not only texts. An exponent is then no sign that a spreadsheet has shortened one.
	isTyped bool

	can forms
	// left has the first text that ruled out each form, by the number of its bit.
	left [16]timeText
	// examples has for each of the conflicts the first text that its two forms read as different times.
	examples [len(conflicts)]timeText
	firsts   [2]uint64 // the numbers that begin the dates of two-digit years, as a set
	lasts    [2]uint64 // those years, as a set
	// days counts the dates without a time of day, and clocks the others.
	days   tallied
	clocks int
	zones  zoneMix
	// last is the resolution of the timestamp that was read last.
	last resolution
}

// conflicts are the pairs of forms that one text may allow.
var conflicts = [...][2]forms{{dayFirst, monthFirst}, {shortYearFirst, dayFirst}, {shortYearFirst, monthFirst}, {hourDigits, seconds}}

// timeText is a text of the column, and where it is.
type timeText struct {
	text string
	line int
	m    moment
	can  forms
}

// read reads a timestamp. An empty text is a missing one, and so is one with an error.
func (c *timeColumn) read(text string, line int) (moment, error) {
	c.last = toTheSecond
	if strings.TrimSpace(text) == "" || text == "0" && c.format == nil {
		return moment{}, nil
	}
	text = c.written(text)
	m, can, err := c.formsOf(text)
	if err != nil {
		return moment{}, err
	}
	if c.can == 0 {
		c.can = allForms
	}
	c.tally(m, can, text, line)
	before := c.can
	if c.can &= can; c.can != before {
		for lost := before &^ can; lost != 0; lost &= lost - 1 {
			c.left[bits.TrailingZeros16(uint16(lost))] = timeText{strings.Clone(text), line, m, can}
		}
		if c.can == 0 {
			c.can = before // the row may turn out to be no event
			return moment{}, c.contradiction(text, can, before)
		}
	}
	if m.date&kindMask == kindOpen {
		year, a, _ := unpackDate(m.date)
		c.firsts[a>>6&1] |= 1 << (a & 63)
		c.lasts[year%100>>6] |= 1 << (year % 100 & 63)
	}
	if can&dates != dates && !can.single() {
		for i, pair := range conflicts {
			if c.examples[i].line == 0 && differ(m, can, pair) {
				c.examples[i] = timeText{strings.Clone(text), line, m, can}
			}
		}
	}
	return m, nil
}

// formsOf returns a timestamp with the forms that it allows in this column. It changes nothing.
func (c *timeColumn) formsOf(text string) (m moment, can forms, err error) {
	var trouble string
	if c.format == nil || c.isBook {
		m, can, trouble = scanTimeIn(text, c.zone)
	}
	if c.format != nil && can != excelDays {
		if m, can, err = c.format.read(text, c.zone); err != nil {
			return moment{}, 0, err
		}
	}
	switch {
	case can == 0:
		return moment{}, 0, notATime(text, trouble) // a row of totals may stay without it
	case c.since1904 && can == excelDays:
		m.clock += 1462 * pow10(int(m.date>>8&0xff))
	case c.isBook && can == dates:
		// A certain date may stand among numbers. Others may not: a spreadsheet makes numbers of 2/3/2026 alone.
		can |= excelDays
	}
	return m.withZone(c.rowZone, can), can, nil
}

// written returns a number with all of its digits, also if the last ones are not known. Other texts stay as they are.
func (c *timeColumn) written(text string) string {
	if c.isTyped && hasExponent(text) {
		text = wholeDigits(text)
	}
	return text
}

// scan reads a text by itself, as the format says or in any usual form. It changes nothing.
func (c *timeColumn) scan(text string) (m moment, can forms, trouble string) {
	if text = c.written(text); c.format != nil {
		if m, can, err := c.format.read(text, c.zone); err == nil && m.date&kindMask != kindNumber {
			return m, can, ""
		}
	}
	return scanTimeIn(text, c.zone)
}

// resolution is the last unit that a timestamp names.
type resolution uint8

const (
	toTheSecond resolution = iota // or finer
	toTheMinute
	toTheDay
)

// span returns Event.Resolution.
func (r resolution) span() time.Duration {
	return [...]time.Duration{toTheMinute: time.Minute, toTheDay: 24 * time.Hour}[r]
}

// resolutionOf returns the resolution of a text, which was read as m.
func resolutionOf(m moment, can forms, text string) resolution {
	_, minutes, hasClock := strings.Cut(text, ":")
	if !hasClock && isDay(m, can) && countDigits(text) <= len("20260302") {
		return toTheDay
	}
	isWholeMinute := m.clock&(1<<zoneShift-1)%uint64(time.Minute) == 0
	if hasClock && isWholeMinute && !strings.Contains(minutes[:min(len(minutes), len("00:"))], ":") {
		return toTheMinute
	}
	return toTheSecond
}

// tally notes the resolution of a timestamp, and counts the dates without a time of day.
func (c *timeColumn) tally(m moment, can forms, text string, line int) {
	c.last = resolutionOf(m, can, text)
	if c.last == toTheDay {
		c.days.add(line)
	} else {
		c.clocks++
		c.zones.see(m, line)
	}
}

// isDay reports whether a timestamp is a date without a time of day, or with midnight.
func isDay(m moment, can forms) bool {
	if m.date&kindMask == kindNumber {
		return can == excelDays && m.date>>8&0xff == 0
	}
	return m.clock&(1<<zoneShift-1) == 0
}

func countDigits(text string) (n int) {
	for i := range len(text) {
		if isDigit(text[i]) {
			n++
		}
	}
	return n
}

// note tells about dates without a time of day among others, and times without a zone.
func (c *timeColumn) note(n *notes) {
	c.zones.note(n, c.zone)
	// In a workbook, midnight is a day number too, so a few of them are usual.
	if c.can == excelDays && c.days.n < c.clocks/20 {
		return
	}
	if c.clocks > 0 && c.days.n > 0 {
		n.say("%s a date without a time of day (first in line %d): their order to the others of their day is not certain",
			plural(c.days.n, "row has", "rows have"), c.days.line)
	}
}

// contradiction returns the error about a text that fits none of the forms that were left.
func (c *timeColumn) contradiction(text string, can, before forms) error {
	other := c.left[bits.TrailingZeros16(uint16(can))]
	if can&dates == 0 || before&dates == 0 {
		return fmt.Errorf("%q and %q (line %d) are written in different ways, so one of them is not what it seems: write all timestamps in one way", text, other.text, other.line)
	}
	return fmt.Errorf("%q and %q (line %d) do not have day and month in the same order: a spreadsheet may have changed some of them; export the log again with dates as in 2026-03-31", text, other.text, other.line)
}

// notATime returns the error about a text that is no timestamp.
func notATime(text, trouble string) error {
	short := strings.TrimSpace(text)
	if len(short) > 60 {
		short = strings.ToValidUTF8(short[:60], "?") + "..."
	}
	switch {
	case trouble != "":
	case strings.Contains(short, "E+") && short[0] >= '0' && short[0] <= '9':
		trouble = "a spreadsheet has rounded the number: export the log again, with that column as text"
	case strings.HasPrefix(short, "##"):
		trouble = "the column was too narrow when the sheet was saved: widen it and save again"
	case len(short) == 7 && short[2] == ':' && short[5] == '.':
		trouble = "a spreadsheet has cut off the date: give the column the format yyyy-mm-dd hh:mm:ss, and save again"
	default:
		trouble = "use for example 2011-10-11 13:45:40 or 2011-10-11T13:45:40+02:00, or describe the form with --time-format"
	}
	return fmt.Errorf("%q is not a timestamp; %s", short, trouble)
}

// decide returns the form of the column once all texts are read. The error shows the readings if the
// texts allow several.
func (c *timeColumn) decide() (forms, *timeText, error) {
	left := c.can
	if left&shortYearFirst != 0 && left&(dayFirst|monthFirst) != 0 {
		firsts, lasts := bits.OnesCount64(c.firsts[0])+bits.OnesCount64(c.firsts[1]), bits.OnesCount64(c.lasts[0])+bits.OnesCount64(c.lasts[1])
		switch {
		case lasts == 1 && (firsts > 1 || strings.Contains(c.examples[1].text+c.examples[2].text, "/")):
			left &^= shortYearFirst // else the years would differ, and month and day never
		case firsts == 1 && lasts > 1:
			left = shortYearFirst
		}
	}
	for i, pair := range conflicts {
		if left&pair[0] != 0 && left&pair[1] != 0 && c.examples[i].line > 0 {
			return 0, &c.examples[i], c.examples[i].ambiguous(left)
		}
	}
	return left & -left, nil, nil
}

// differ reports whether a text allows two forms that read it as different times.
func differ(m moment, can forms, pair [2]forms) bool {
	return can&pair[0] != 0 && can&pair[1] != 0 && !m.at(pair[0], nil).Equal(m.at(pair[1], nil))
}

// isCertain reports whether a text means the same time in all forms that it allows.
func isCertain(m moment, can forms) bool {
	if can == 0 || can == dates || can.single() {
		return can != 0
	}
	for _, pair := range conflicts {
		if differ(m, can, pair) {
			return false
		}
	}
	return true
}

// ambiguous returns the error about a column in which this text can be read in several ways.
func (t *timeText) ambiguous(left forms) error {
	var readings []string
	for left &= t.can; left != 0; left &= left - 1 {
		form := left & -left
		readings = append(readings, fmt.Sprintf("%s with --time-format %q", t.m.at(form, nil).Format("2006-01-02 15:04"), formatOf(t.text, form)))
	}
	return fmt.Errorf("%q may be %s: nothing shows which; give one of these, and --time-zone if the times are not in UTC",
		t.text, strings.Join(readings, ", or "))
}

// formatOf returns the value of --time-format for a text that is read in a form.
func formatOf(text string, form forms) string {
	switch form {
	case hourDigits:
		return "yyyyMMddHH"
	case seconds:
		return "X"
	}
	p := scanner{s: text}
	p.number()
	separator, year := string(p.separator()), "yyyy"
	p.number()
	p.separator()
	if _, width := p.number(); width == 2 {
		year = "yy"
	}
	order := map[forms][]string{dayFirst: {"d", "M", year}, monthFirst: {"M", "d", year}, shortYearFirst: {"yy", "M", "d"}}[form]
	return strings.Join(order, separator)
}

// joinTimes joins the cells of a date and of a time of day. In a workbook, a date may be the number of a day and a
// time of day a part of one. Spreadsheets add midnight to a date, and their first day to a time of day.
func joinTimes(date, clock string) string {
	date, clock = strings.TrimSpace(date), strings.TrimSpace(clock)
	if clock == "" || date == "" {
		return date
	}
	for _, midnight := range []string{" 00:00:00", "T00:00:00", " 00:00", " 0:00"} {
		date = strings.TrimSuffix(date, midnight)
	}
	for _, first := range []string{"1899-12-30 ", "1899-12-31 ", "1900-01-00 "} {
		clock = strings.TrimPrefix(clock, first)
	}
	isNumber := len(date) == 5 && countDigits(date) == 5
	if isNumber != isFraction(clock) {
		if isNumber {
			if m, can, _ := scanTime("2000-01-01 " + clock); can != 0 {
				return date + strings.TrimPrefix(strconv.FormatFloat(float64(m.clock&(1<<zoneShift-1))/86400e9, 'f', 12, 64), "0")
			}
		} else if part, err := strconv.ParseFloat(clock, 64); err == nil {
			return date + " " + time.UnixMilli(int64(part*86_400_000+0.5)).UTC().Format("15:04:05.000")
		}
	} else if isNumber {
		_, part, _ := strings.Cut(clock, ".")
		return date + "." + cmp.Or(part, "0")
	}
	return date + " " + clock
}
