package eventlog

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// TimeFormat says how timestamps are written. See ParseTimeFormat.
type TimeFormat struct {
	text   string
	fields []timeField
	// clock means that the format describes the time of day too. Otherwise any time may follow the date.
	clock bool
}

// timeField is a field of a timestamp, such as MM, or a text between the fields.
type timeField struct {
	letter byte // 0 for a text
	width  int
	text   string
}

// ParseTimeFormat reads the notation of --time-format: yyyy or yy is the year, M the month (MMM as a word),
// d the day, H the hour (h with a for AM and PM), m the minute, s the second, S its fraction, z the zone, X
// a number of seconds since 1970, and x one of milliseconds. A letter alone takes one or two digits, and a
// double letter takes two. Text between single quotes, and all that is no letter, stands for itself. If the format
// ends after the date, any usual time may follow.
func ParseTimeFormat(text string) (*TimeFormat, error) {
	f := &TimeFormat{text: text}
	var seen [128]bool
	for i := 0; i < len(text); {
		c := text[i]
		if c == '\'' {
			end := strings.IndexByte(text[i+1:], '\'')
			if end < 0 {
				return nil, fmt.Errorf("time format %q: a quote is not closed", text)
			}
			f.fields = append(f.fields, timeField{text: text[i+1 : i+1+end]})
			i += end + 2
			continue
		}
		if c|0x20 < 'a' || c|0x20 > 'z' || c >= 0x80 {
			f.fields = append(f.fields, timeField{text: text[i : i+1]})
			i++
			continue
		}
		if c == 'T' {
			f.fields = append(f.fields, timeField{text: "T"})
			i++
			continue
		}
		width := 1
		for i+width < len(text) && text[i+width] == c {
			width++
		}
		if strings.IndexByte("yMdHhmsSazXx", c) < 0 || c == 'y' && width != 2 && width != 4 || width > 2 && strings.IndexByte("yMS", c) < 0 {
			return nil, fmt.Errorf("time format %q: %q is no field; write for example \"dd/MM/yyyy HH:mm\", where MM is the month and mm the minute", text, text[i:i+width])
		}
		if seen[c] {
			return nil, fmt.Errorf("time format %q has %q twice: MM is the month and mm the minute", text, string(c))
		}
		seen[c] = true
		f.clock = f.clock || strings.IndexByte("HhmsSXx", c) >= 0
		f.fields = append(f.fields, timeField{letter: c, width: width})
		i += width
	}
	if number := seen['X'] || seen['x']; number && len(f.fields) > 1 || !number && (!seen['y'] || !seen['M'] || !seen['d']) {
		return nil, fmt.Errorf("time format %q needs a year, a month and a day, as in \"dd/MM/yyyy HH:mm\", or X alone for seconds since 1970", text)
	}
	return f, nil
}

// String returns the format as it was given.
func (f *TimeFormat) String() string { return f.text }

// read reads a timestamp. local is the zone of the log, or nil.
func (f *TimeFormat) read(text string, local *time.Location) (moment, forms, error) {
	wrong := func() (moment, forms, error) {
		return moment{}, 0, fmt.Errorf("%q is not written as --time-format %q says", text, f.text)
	}
	p := scanner{s: strings.TrimSpace(text), local: local}
	if c := f.fields[0].letter; c == 'X' || c == 'x' {
		m, ok := scanDigits(p.s)
		if !ok || m.date>>8&0xff > 9 {
			return wrong()
		}
		if c == 'x' {
			return m, millis, nil
		}
		return m, seconds, nil
	}
	var v ['z' + 1]int
	half := byte(0)
	for i, field := range f.fields {
		if field.letter == 0 {
			if p.blanks(); field.text == " " {
				continue
			}
			if !strings.HasPrefix(p.s[p.i:], field.text) {
				return wrong()
			}
			p.i += len(field.text)
			continue
		}
		var ok bool
		switch {
		case field.letter == 'a':
			half = p.half()
			ok = half != 0
		case field.letter == 'z':
			ok = p.zone()
		case field.letter == 'M' && field.width > 2:
			v['M'] = months[p.word()]
			p.skip(".")
			ok = v['M'] > 0
		default:
			tight := i+1 < len(f.fields) && f.fields[i+1].letter != 0
			v[field.letter], ok = p.field(field, tight)
			if field.letter == 'y' && field.width < 4 {
				v['y'] = fullYear(v['y'])
			}
		}
		if !ok {
			return wrong()
		}
	}
	// People mix up H and h. AM or PM in the text shows which of them is meant.
	hour, ok := halfDay(cmp.Or(v['H'], v['h']), half)
	if !ok || !isDate(v['y'], v['M'], v['d']) || hour > 23 || v['m'] > 59 || v['s'] > 59 {
		return wrong()
	}
	clock := nanoseconds(hour, v['m'], v['s'], v['S'])
	if !f.clock {
		if clock, ok = p.clock(false); !ok {
			return wrong()
		}
	}
	if p.blanks(); p.i < len(p.s) {
		return wrong()
	}
	if !p.explainZone(v['y']) {
		return moment{}, 0, notATime(text, p.trouble)
	}
	return moment{packDate(kindFixed, v['y'], v['M'], v['d']), clock | p.east<<zoneShift}, dayFirst, nil
}

// field reads the digits of a field. tight means that another field follows directly.
func (p *scanner) field(f timeField, tight bool) (int, bool) {
	most := 2
	if f.width == 4 {
		most = 4
	}
	if f.letter == 'S' {
		if most = 9; tight {
			most = f.width
		}
	} else if tight {
		most = f.width
	}
	if !tight {
		p.blanks() // as in 3/ 1/2026
	}
	n, width := 0, 0
	for ; width < most && isDigit(p.peek()); width++ {
		n = n*10 + int(p.s[p.i]-'0')
		p.i++
	}
	if f.letter == 'S' {
		for i := width; i < 9; i++ {
			n *= 10
		}
		return n, width > 0
	}
	// 9:05 is common also where HH is written.
	return n, width == most || width > 0 && most == 2 && !tight
}
