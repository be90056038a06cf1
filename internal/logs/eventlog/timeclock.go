package eventlog

import (
	"regexp"
	"strings"
	"time"
)

// clock reads what follows a date: the time of day in nanoseconds, and the zone. Both may be missing.
// yearFollows means that a year may come after them.
func (p *scanner) clock(yearFollows bool) (ns uint64, ok bool) {
	if p.i == len(p.s) {
		return 0, true
	}
	before := p.i
	p.skip(" ,:_-T@")
	if p.i == before {
		if p.peek() != 't' {
			p.blanks() // the blank may not be ASCII
		} else {
			p.i++
		}
	}
	if p.i == before && p.s[p.i] != 'Z' && p.s[p.i] != '+' { // 2026-03-02+01:00 is a date of XML
		return 0, false
	}
	if !isDigit(p.peek()) {
		if mark := p.i; joins[p.word()] {
			p.skip(" ")
		} else {
			p.i = mark
		}
	}
	if !isDigit(p.peek()) {
		return 0, p.zone()
	}
	hour, width := p.number()
	var minute, second, fraction int
	alone := false
	switch width {
	case 1, 2:
		alone = p.peek() != ':' && p.peek() != '.' && p.peek() != 'h'
		if minute, second, fraction, ok = p.minutes(); !ok {
			return 0, false
		}
	case 4:
		hour, minute = hour/100, hour%100
	case 6:
		hour, minute, second = hour/10_000, hour/100%100, hour%100
		fraction = p.fraction()
	default:
		return 0, false
	}
	p.blanks()
	if half := p.half(); half != 0 {
		if hour, ok = halfDay(hour, half); !ok {
			return 0, false
		}
	} else if mark := p.i; p.peek()|0x20 != 'u' || p.word() != "uhr" {
		if p.i = mark; alone {
			return 0, false // 2026-03-02 9 could be anything
		}
	}
	if hour > 23 && (hour > 24 || minute+second+fraction > 0) || minute > 59 || second > 59 {
		return 0, false
	}
	if p.blanks(); yearFollows && isDigit(p.peek()) {
		return nanoseconds(hour, minute, second, fraction), true
	}
	return nanoseconds(hour, minute, second, fraction), p.zone()
}

func nanoseconds(hour, minute, second, fraction int) uint64 {
	return uint64(hour*3600+minute*60+second)*uint64(time.Second) + uint64(fraction)
}

// joins are words between a date and a time.
var joins = map[string]bool{"at": true, "um": true, "à": true, "kl": true, "alle": true, "a": true}

// minutes reads what follows the hour: :05, :05:30, :05:30.25, .05 or h05.
func (p *scanner) minutes() (minute, second, fraction int, ok bool) {
	c := p.peek()
	if c != ':' && c != '.' && c != 'h' {
		return 0, 0, 0, true // the hour alone: halfDay must follow
	}
	p.i++
	minute, width := p.number()
	if width == 0 && c == 'h' {
		return 0, 0, 0, true
	}
	if width != 2 {
		return 0, 0, 0, false
	}
	if next := p.peek(); next != c && next != ':' || p.i+1 == len(p.s) || !isDigit(p.s[p.i+1]) {
		return minute, 0, 0, true
	}
	p.i++
	if second, width = p.number(); width != 2 {
		return 0, 0, 0, false
	}
	return minute, second, p.fraction(), true
}

// fraction reads a fraction of a second, in nanoseconds.
func (p *scanner) fraction() int {
	if c := p.peek(); c != '.' && c != ',' && c != ':' || p.i+1 == len(p.s) || !isDigit(p.s[p.i+1]) {
		return 0
	}
	p.i++
	out, digit := 0, 100_000_000
	for ; isDigit(p.peek()); p.i++ {
		out += int(p.s[p.i]-'0') * digit
		digit /= 10
	}
	return out
}

// half reads AM or PM, as in 9:05 a.m. It returns 'a', 'p', or 0 if there is neither.
func (p *scanner) half() byte {
	if c := p.peek() | 0x20; c != 'a' && c != 'p' {
		return 0
	}
	rest := strings.ToLower(p.s[p.i:min(len(p.s), p.i+5)])
	for _, form := range []string{"am", "pm", "a.m.", "p.m.", "a. m.", "p. m."} {
		if !strings.HasPrefix(rest, form) {
			continue
		}
		if end := p.i + len(form); end == len(p.s) || p.s[end] == ' ' || p.s[end] == ',' {
			p.i = end
			return form[0]
		}
	}
	return 0
}

// halfDay returns the hour of the day for an hour before AM ('a') or PM ('p'); 0 stands for neither. Some programs
// write PM also behind 14:05.
func halfDay(hour int, half byte) (of24 int, ok bool) {
	switch {
	case half == 0:
		return hour, true
	case hour > 12:
		return hour, half == 'p'
	case half == 'p':
		return hour%12 + 12, true
	}
	return hour % 12, true
}

// zone reads the zone after a time, to the end of the text or to a year: Z, +01:00, GMT+0100, or a name, and what explains it.
// The zone may be missing. The caller calls explainZone once it has the year.
func (p *scanner) zone() bool {
	p.blanks()
	if p.peek() == 'Z' && p.i+1 == len(p.s) {
		p.i, p.east = p.i+1, zoneBase
		return true
	}
	if c := p.peek(); c >= 'A' && c <= 'Z' || c >= 'a' && c <= 'z' {
		if p.local != nil && strings.Contains(p.local.String(), "/") && p.s[p.i:] == p.local.String() {
			p.i = len(p.s)
			return true
		}
		if strings.Contains(p.s[p.i:], "/") && zoneName.MatchString(p.s[p.i:]) {
			return p.namedZone(p.s[p.i:])
		}
		name := strings.ToUpper(p.word())
		if east, known := zones[name]; known {
			p.east = uint64(east + zoneBase)
		} else {
			p.name = name
		}
	}
	if c := p.peek(); c == '+' || c == '-' || strings.HasPrefix(p.s[p.i:], "−") {
		if p.name != "" || p.east != 0 && p.east != zoneBase || !p.offset() {
			return false
		}
		if rest := p.s[p.i:]; len(rest) > 1 && rest[0] == ' ' && afterOffset.MatchString(rest) {
			p.i = len(p.s)
		}
	}
	p.blanks()
	if c := p.peek(); c == '(' || c == '[' {
		// The name only explains the zone before it, as in +01:00[Europe/Berlin].
		end := strings.IndexByte(p.s[p.i:], map[byte]byte{'(': ')', '[': ']'}[c])
		if p.east == 0 && p.name == "" && p.i+end == len(p.s)-1 {
			return p.namedZone(p.s[p.i+1 : p.i+end])
		}
		if end < 0 || p.east == 0 {
			return false
		}
		p.i += end + 1
	}
	return true
}

// afterOffset finds the name of a zone behind its offset, and the monotonic clock, as Go prints them: -0700 PDT m=+0.25.
var afterOffset = regexp.MustCompile(`^ ([A-Z][A-Za-z]{2,4}|[A-Z][a-z]+(/[A-Za-z_-]+)+|[+-]\d\d(\d\d)?)( m=[+-][\d.]+)?$`)

// offset reads how far a zone is from UTC, from its sign on.
func (p *scanner) offset() bool {
	sign := p.peek()
	if p.i++; sign > '-' {
		p.i += len("−") - 1
	}
	hours, width := p.number()
	minutes := 0
	switch {
	case width == 4:
		hours, minutes = hours/100, hours%100
	case width > 2 || width == 0:
		return false
	case p.peek() == ':':
		p.i++
		if minutes, width = p.number(); width != 2 {
			return false
		}
	}
	east := hours*60 + minutes
	if sign != '+' {
		east = -east
	}
	p.east = uint64(east + zoneBase)
	return hours <= 23 && minutes <= 59
}

// explainZone sets the zone for a name that means different ones in different countries, if the zone of the log has that name in
// the year of the text.
func (p *scanner) explainZone(year int) bool {
	if p.name == "" {
		return true
	}
	if p.local == nil {
		p.trouble = "the time zone " + p.name + " is not certain: say where it is with --time-zone, such as America/New_York, or write it as in +01:00"
		return false
	}
	for _, month := range [...]time.Month{1, 7, 13} {
		if name, east := time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).In(p.local).Zone(); strings.EqualFold(name, p.name) {
			p.east = uint64(east/60 + zoneBase)
			return true
		}
	}
	p.trouble = "the time zone " + p.name + " is not certain, and --time-zone " + p.local.String() + " has none of that name: name another zone, or write it as in +01:00"
	return false
}

// zones are the names of zones that mean one thing everywhere, with the minutes east of Greenwich. Names
// such as EST, IST and CST are missing, since several countries use them for different zones.
var zones = map[string]int{
	"Z": 0, "UTC": 0, "GMT": 0, "UT": 0, "WET": 0, "WEST": 60, "CET": 60, "MEZ": 60, "CEST": 120, "MESZ": 120,
	"EET": 120, "EEST": 180, "MSK": 180, "HKT": 480, "JST": 540, "KST": 540, "AEST": 600, "AEDT": 660, "NZST": 720, "NZDT": 780,
}
