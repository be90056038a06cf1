package eventlog

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// cellKinds says what the cells of a column in the sample have in common.
type cellKinds struct {
	dates, clocks, others int
	// numbers counts those of the dates that are plain numbers, as amounts are too.
	numbers int
}

// kindsOf examines the cells of a column.
func (s *tableSource) kindsOf(rows [][]string, at int) cellKinds {
	var k cellKinds
	name := plain(s.header[at])
	clock := slices.ContainsFunc(clockNames, func(end string) bool { return strings.HasSuffix(name, end) })
	for _, row := range rows {
		if cleanTime(raw(row, at)) == "" {
			continue
		}
		if m, can, _ := s.times.scan(row[at]); can != 0 {
			if k.dates++; m.date&kindMask == kindNumber {
				k.numbers++
			}
		} else if isClock(row[at]) || clock && isFraction(row[at]) {
			k.clocks++
		} else {
			k.others++
		}
	}
	return k
}

// clockNames are usual names of the column with the time of day.
var clockNames = strings.Fields("time clock timeofday hour uhrzeit zeit hora heure ora")

// isFraction reports whether a text is a part of a day, as workbooks have it for a time of day.
func isFraction(text string) bool {
	if text == "" || text[0] != '0' && text[0] != '.' || strings.IndexByte(text, ':') >= 0 {
		return false
	}
	part, err := strconv.ParseFloat(text, 64)
	return err == nil && part >= 0 && part < 1
}

// isClock reports whether a text is a time of day.
func isClock(text string) bool {
	text = strings.TrimSpace(text)
	if !strings.Contains(text, ":") {
		return false
	}
	_, can, _ := scanTime("2000-01-01 " + text)
	return can != 0
}

// durations are parts of the names of columns that say how long something took.
var durations = strings.Fields("duration dauer elapsed leadtime cycletime waittime waitingtime processingtime worktime bearbeitungszeit wartezeit " +
	"latency responsetime requesttime executiontime timetaken timespent timeout uptime downtime runtime lifetime")

func soundsLikeDuration(name string) bool {
	name = plain(name)
	return slices.ContainsFunc(durations, func(d string) bool { return strings.Contains(name, d) })
}

// timeWords finds a word that is usual in the name of a column with times.
var timeWords = regexp.MustCompile(`^(t|ts|dt|at|on|am|when|day|tag|epoch|unix|millis|micros|nanos|utc|fecha|hora|begin|start(ed)?|end(ed)?|` +
	`created|updated|modified|changed|inserted|occurred|logged|received|sent|completed|finished|opened|closed|` +
	`(time|date|zeit|datum).*|.*(time|stamp|zeit|datum)|(event|log|start|end|create|change|order|due)date|(created|updated)(at|on))$`)

// soundsLikeTime reports whether the name of a column, or the way in which a sheet shows it, says that it has times.
func (s *tableSource) soundsLikeTime(at int) bool {
	if sheet, ok := s.table.(*sheetTable); ok && showsDates(sheet.book, sheet.scan.styles[at]) {
		return true
	}
	name := s.header[at]
	return slices.ContainsFunc(nameWords(name), timeWords.MatchString) && !soundsLikeDuration(name) && !strings.HasSuffix(plain(name), "id")
}

// findTimes returns the columns that have only timestamps, and those that have only times of day. Plain numbers count only
// in a column that sounds like times.
func (s *tableSource) findTimes(rows [][]string, taken []int) (withDates, withClocks []int) {
	for i, name := range s.header {
		if slices.Contains(taken, i) {
			continue
		}
		switch k := s.kindsOf(rows, i); {
		case k.dates > 0 && k.clocks+k.others == 0 && (k.numbers < k.dates || s.soundsLikeTime(i)):
			withDates = append(withDates, i)
		case k.clocks > 0 && k.dates+k.others == 0 && !soundsLikeDuration(name):
			withClocks = append(withClocks, i)
		}
	}
	return withDates, withClocks
}

// guessTimes finds the column of the timestamps, and the one of the time of day if the first has dates
// only. Names count first, and then what the cells contain.
func (s *tableSource) guessTimes(rows [][]string, taken []int) (date, clock int, candidates []string) {
	header := s.header
	withDates, withClocks := s.findTimes(rows, taken)
	if len(withDates) > 0 {
		taken = slices.Concat(taken, withClocks)
	}
	date, candidates = s.guess(usual.times, taken)
	if date < 0 && len(candidates) == 0 {
		for _, i := range withDates {
			candidates = append(candidates, header[i])
		}
		if len(withDates) == 1 {
			date, candidates = withDates[0], nil
		}
	}
	if date < 0 || !hasDays(rows, date) {
		return date, -1, candidates
	}
	clock = s.onlyClock(withClocks)
	if clock >= 0 {
		return date, clock, nil
	}
	if finer := slices.DeleteFunc(withDates, func(at int) bool { return !s.refines(rows, at, date) }); len(finer) == 1 && len(withClocks) == 0 {
		return finer[0], -1, nil
	}
	return date, -1, nil
}

// onlyClock returns the only one of some columns with times of day, or the only one with a usual name, or -1.
func (s *tableSource) onlyClock(columns []int) int {
	named := slices.DeleteFunc(slices.Clone(columns), func(i int) bool { return !slices.Contains(clockNames, plain(s.header[i])) })
	switch {
	case len(named) == 1:
		return named[0]
	case len(columns) == 1:
		return columns[0]
	}
	return -1
}

// refines reports whether a column has times of day, on the days that another column has in the same rows.
func (s *tableSource) refines(rows [][]string, at, days int) bool {
	for _, row := range rows {
		day, dayCan, _ := s.times.scan(cleanTime(raw(row, days)))
		m, can, _ := s.times.scan(cleanTime(raw(row, at)))
		if dayCan == 0 {
			continue
		}
		near := false
		for ; can != 0 && dayCan != 0 && !near; dayCan &= dayCan - 1 {
			form := dayCan & -dayCan
			sec, _ := m.in(cmp.Or(can&form, can&-can), nil)
			midnight, _ := day.in(form, nil)
			near = sec >= midnight-widestZone && sec < midnight+86400+widestZone
		}
		if !near {
			return false
		}
	}
	return !hasDays(rows, at)
}

// hasDays reports whether a column has dates, and none of them a time of day.
func hasDays(rows [][]string, at int) bool {
	days := false
	for _, row := range rows {
		text := cleanTime(raw(row, at))
		if text == "" {
			continue
		}
		m, can, _ := scanTime(text)
		if can == 0 || !isDay(m, can) {
			return false
		}
		days = true
	}
	return days
}

// checkClocks asks for the column of the time of day if the timestamps have none, and several columns could be
// it. If the user named the column of the timestamps, a note tells about the others.
func (s *tableSource) checkClocks(rows [][]string) error {
	if s.timeAt < 0 || s.clockAt >= 0 || !hasDays(rows, s.timeAt) {
		return nil
	}
	withDates, withClocks := s.findTimes(rows, slices.Concat([]int{s.activityAt, s.stateAt}, s.caseColumns, s.more))
	if len(withClocks) == 0 {
		finer := slices.DeleteFunc(withDates, func(at int) bool { return hasDays(rows, at) })
		if len(finer) > 0 && s.log.opts.Columns.Timestamp == "" && s.cols.Timestamp != DefaultTimestamp {
			s.log.notes.say("%q has no time of day, and %s has: --timestamp names the column with the time of the steps", s.cols.Timestamp, quoted(s.namesOf(finer)))
		}
		return nil
	}
	names := s.namesOf(withClocks)
	problem := fmt.Sprintf("%q has no time of day, and %s may have it", s.cols.Timestamp, quoted(names))
	hint := fmt.Sprintf("--timestamp %q --timestamp %q reads both", s.cols.Timestamp, names[0])
	if s.log.opts.Columns.Timestamp != "" {
		s.log.notes.say("%s: %s", problem, hint)
		return nil
	}
	return s.log.fail(s.headerLine, nil, problem, fmt.Sprintf("%s, and --timestamp %q alone only the dates", hint, s.cols.Timestamp))
}

// timeLike finds what looks like a date or a time of day at the beginning of a text.
var timeLike = regexp.MustCompile(`^\W?(\d{4}[-/.]\d\d?[-/.]\d\d?\b|\d\d?[-/.]\d\d?[-/.]\d{4}|\d\d?:\d\d)`)

// noteUnreadTimes tells why columns that may have the times are not read, if no column is.
func (s *tableSource) noteUnreadTimes(rows [][]string) {
	if s.timeAt >= 0 || s.log.opts.Columns.Timestamp != "" {
		return
	}
	const most = 3
	said := 0
	for _, at := range s.unread() {
		k, named := s.kindsOf(rows, at), s.soundsLikeTime(at)
		why := ""
		if k.dates > 0 && k.clocks+k.others == 0 {
			why = fmt.Sprintf("it has plain numbers, and its name does not say that they are times; --timestamp %q reads them as such", s.header[at])
		}
		for _, row := range rows {
			text := cleanTime(raw(row, at))
			if _, can, trouble := s.times.scan(text); can == 0 && text != "" && (k.dates > k.numbers || named && countDigits(text) > 0 || timeLike.MatchString(text)) {
				why = notATime(text, trouble).Error()
				break
			}
		}
		if why != "" && said < most {
			s.log.notes.say("%q was not read as the time: %s", s.header[at], why)
			said++
		}
	}
}
