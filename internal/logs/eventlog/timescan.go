package eventlog

import (
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// scanner reads the parts of a timestamp.
type scanner struct {
	s string
	i int
	// east are the minutes of the zone plus zoneBase, or 0.
	east uint64
	// trouble says what is wrong with a part that was recognized.
	trouble string
	// local is the zone of the log, or nil. name is the name of a zone that only it can explain, such as PST.
	local *time.Location
	name  string
}

// maxTimeText is the greatest length of a timestamp, in bytes.
const maxTimeText = 100

// scanTime reads a timestamp. can has the forms that the text allows; it is empty if the text is no
// timestamp, and then trouble may say why.
func scanTime(text string) (m moment, can forms, trouble string) { return scanTimeIn(text, nil) }

// scanTimeIn is scanTime for a log in a zone, which may be nil. The text may name that zone, as PST does America/Los_Angeles.
func scanTimeIn(text string, local *time.Location) (m moment, can forms, trouble string) {
	text = strings.TrimSpace(text)
	if text == "" || len(text) > maxTimeText {
		return m, 0, ""
	}
	if m, can, ok := scanNumber(text); ok {
		return m, can, ""
	}
	p := scanner{s: text, local: local}
	m, can, late := p.date()
	if can == 0 {
		return m, 0, p.trouble
	}
	clock, ok := p.clock(late)
	if !ok {
		return m, 0, p.trouble
	}
	if late { // as in Mon Mar  2 09:05:00 2026
		p.blanks()
		year, width := p.number()
		_, month, day := unpackDate(m.date)
		if width != 4 || !isDate(year, month, day) {
			return m, 0, ""
		}
		m.date = packDate(kindFixed, year, month, day)
	}
	year, _, _ := unpackDate(m.date)
	if p.blanks(); p.i < len(p.s) || !p.explainZone(year) {
		return m, 0, p.trouble
	}
	m.clock = clock | p.east<<zoneShift
	return m, can, ""
}

// scanDigits reads a number, perhaps with a decimal point or comma. ok is false if the text has anything else, or more
// digits than a time.
func scanDigits(text string) (m moment, ok bool) {
	whole, fraction, point := 0, 0, false
	for i := range len(text) {
		c := text[i]
		switch {
		case c >= '0' && c <= '9':
			if whole+fraction >= 19 {
				if !point {
					return m, false
				}
				continue // such a small fraction does not matter
			}
			m.clock = m.clock*10 + uint64(c-'0')
			if point {
				fraction++
			} else {
				whole++
			}
		case (c == '.' || c == ',') && !point && i > 0 && i < len(text)-1:
			point = true
		default:
			return m, false
		}
	}
	m.date = kindNumber | uint32(fraction)<<8 | uint32(whole)
	return m, true
}

// scanNumber reads a timestamp of digits. ok is false if the text has anything else.
func scanNumber(text string) (m moment, can forms, ok bool) {
	if m, ok = scanDigits(text); !ok {
		return m, 0, false
	}
	value, whole, fraction := m.clock, int(m.date&0xff), int(m.date>>8&0xff)
	if fraction > 0 {
		switch {
		case whole == 10 && fraction <= 9:
			return m, epochs(value/pow10(fraction), 1, seconds), true
		case whole == 13:
			return m, epochs(value/pow10(fraction), 1e3, millis), true
		case whole == 5:
			return m, days(value / pow10(fraction)), true
		}
		return m, 0, true
	}
	switch whole {
	case 5:
		return m, days(value), true
	case 8, 12, 14, 17:
		if fixed, ok := compact(text); ok {
			return fixed, dates, true
		}
	case 10:
		can = epochs(value, 1, seconds)
		n := int(value)
		if year := n / 1_000_000; year >= 1900 && year <= 2100 && isDate(year, n/10_000%100, n/100%100) && n%100 < 24 {
			can |= hourDigits
		}
		return m, can, true
	case 13:
		return m, epochs(value, 1e3, millis), true
	case 16:
		return m, epochs(value, 1e6, micros), true
	case 19:
		return m, epochs(value, 1e9, nanos), true
	}
	return m, 0, true
}

// epochs returns form if a number makes sense as a time since 1970: one before the year 2100.
func epochs(n, perSecond uint64, form forms) forms {
	const until = 4_102_444_800
	if n/perSecond < 1_000_000_000 || n/perSecond >= until {
		return 0
	}
	return form
}

// days returns excelDays if a number makes sense as the day number of a spreadsheet: one from 1954 to 2119.
func days(n uint64) forms {
	if n < 20_000 || n >= 80_000 {
		return 0
	}
	return excelDays
}

func pow10(n int) uint64 {
	out := uint64(1)
	for range n {
		out *= 10
	}
	return out
}

// compact reads a date and time without separators: yyyymmdd, and hhmm, hhmmss or hhmmssSSS after it.
func compact(text string) (moment, bool) {
	part := func(from, to int) int {
		n := 0
		for _, c := range []byte(text[from:min(to, len(text))]) {
			n = n*10 + int(c-'0')
		}
		return n
	}
	year, month, day := part(0, 4), part(4, 6), part(6, 8)
	var h, m, s, ms int
	if len(text) > 8 {
		h, m = part(8, 10), part(10, 12)
	}
	if len(text) > 12 {
		s = part(12, 14)
	}
	if len(text) > 14 {
		ms = part(14, 17)
	}
	if !isDate(year, month, day) || h > 23 || m > 59 || s > 59 {
		return moment{}, false
	}
	return moment{packDate(kindFixed, year, month, day), uint64(h*3600+m*60+s)*1e9 + uint64(ms)*1e6}, true
}

func (p *scanner) blanks() {
	for p.i < len(p.s) {
		r, size := rune(p.s[p.i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRuneInString(p.s[p.i:])
		}
		if !unicode.IsSpace(r) {
			return
		}
		p.i += size
	}
}

// peek returns the next byte, or 0 at the end.
func (p *scanner) peek() byte {
	if p.i < len(p.s) {
		return p.s[p.i]
	}
	return 0
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// number reads digits. width is how many there were.
func (p *scanner) number() (n, width int) {
	for ; isDigit(p.peek()) && width < 9; width++ {
		n = n*10 + int(p.s[p.i]-'0')
		p.i++
	}
	return n, width
}

// word reads letters, in lower case.
func (p *scanner) word() string {
	start := p.i
	for p.i < len(p.s) {
		r, size := utf8.DecodeRuneInString(p.s[p.i:])
		if !unicode.IsLetter(r) {
			break
		}
		p.i += size
	}
	return strings.ToLower(p.s[start:p.i])
}

// skip reads the bytes of set.
func (p *scanner) skip(set string) {
	for p.i < len(p.s) && strings.IndexByte(set, p.s[p.i]) >= 0 {
		p.i++
	}
}

// date reads a date. late means that the year comes after the time.
func (p *scanner) date() (m moment, can forms, late bool) {
	if !isDigit(p.peek()) {
		return p.wordDate()
	}
	first, width := p.number()
	if width == 8 {
		fixed, ok := compact(p.s[:p.i])
		if !ok {
			return m, 0, false
		}
		return fixed, dates, false
	}
	if width > 4 || width == 3 {
		return m, 0, false
	}
	separator := p.separator()
	if !isDigit(p.peek()) {
		p.skip("-/. ")
		return p.dateAroundMonth(first, width)
	}
	second, w2 := p.number()
	if w2 > 2 || p.separator() != separator {
		return m, 0, false
	}
	third, w3 := p.number()
	if width == 4 {
		if w3 > 2 || !isDate(first, second, third) {
			return m, 0, false
		}
		if separator == '.' && p.peek() == '.' {
			p.i++ // as in 2026. 3. 2.
		}
		return moment{date: packDate(kindFixed, first, second, third)}, dates, false
	}
	if w3 != 2 && w3 != 4 {
		return m, 0, false
	}
	year := third
	if w3 == 2 {
		year = fullYear(third)
	}
	if isDate(year, second, first) {
		can |= dayFirst
	}
	if isDate(year, first, second) && (separator != '.' || can == 0) {
		can |= monthFirst
	}
	if w3 == 2 && width == 2 && isDate(fullYear(first), second, third) && (separator != '.' || can == 0) {
		can |= shortYearFirst
	}
	return moment{date: packDate(kindOpen, year, first, second)}, can, false
}

// separator reads what stands between two numbers of a date: a hyphen, slash or dot, perhaps with blanks around it, or
// blanks alone. It returns 0 if nothing of that is there.
func (p *scanner) separator() byte {
	start := p.i
	p.blanks()
	if c := p.peek(); c == '-' || c == '/' || c == '.' {
		p.i++
		p.blanks()
		return c
	}
	if p.i > start {
		return ' '
	}
	return 0
}

// dateAroundMonth reads the rest of a date whose month is a word, as in 2 March 2026 or 2026-Mar-02.
func (p *scanner) dateAroundMonth(first, width int) (m moment, can forms, late bool) {
	word := p.word()
	switch word {
	case "st", "nd", "rd", "th", "er", "º":
		p.skip(" ")
		word = p.word()
	}
	if word == "de" || word == "of" {
		p.skip(" ")
		word = p.word()
	}
	month := months[word]
	p.skip("-/., ")
	if mark := p.i; month != 0 && !isDigit(p.peek()) {
		if next := p.word(); next == "de" || next == "del" {
			p.skip(" ")
		} else {
			p.i = mark
		}
	}
	last, w := p.number()
	year, day := last, first
	if width == 4 {
		year, day = first, last
	} else if w == 2 {
		year = fullYear(last)
	}
	if month == 0 || w == 0 || w == 3 || w > 4 || !isDate(year, month, day) {
		return m, 0, false
	}
	return moment{date: packDate(kindFixed, year, month, day)}, dates, false
}

// wordDate reads a date that begins with a word: the name of a day, or the month.
func (p *scanner) wordDate() (m moment, can forms, late bool) {
	word := p.word()
	if weekdays[word] {
		p.skip("., ")
		if isDigit(p.peek()) {
			return p.date()
		}
		word = p.word()
	}
	month := months[word]
	p.skip(". ")
	day, width := p.number()
	if month == 0 || width == 0 || width > 2 {
		return m, 0, false
	}
	mark := p.i
	if suffix := p.word(); suffix != "st" && suffix != "nd" && suffix != "rd" && suffix != "th" {
		p.i = mark
	}
	mark = p.i
	p.skip(", ")
	year, width := p.number()
	if width != 4 || p.peek() == ':' {
		p.i = mark
		return moment{date: packDate(kindFixed, 0, month, day)}, dates, true
	}
	if !isDate(year, month, day) {
		return m, 0, false
	}
	return moment{date: packDate(kindFixed, year, month, day)}, dates, false
}
