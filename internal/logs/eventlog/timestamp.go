package eventlog

import (
	"fmt"
	"strings"
	"time"
)

// timeParser parses timestamps one by one, as XES needs it: there, every text must be certain alone. The zero
// value is ready for use.
type timeParser struct {
	format *TimeFormat    // nil detects the form
	zone   *time.Location // of texts that name none; nil is UTC
	// last is the timestamp that was read last.
	last moment
}

// parse reads a timestamp. Without a zone it means UTC. A number of 10, 13, 16 or 19 digits
// means seconds, milliseconds, microseconds or nanoseconds since 1970.
func (p *timeParser) parse(text string) (time.Time, error) {
	if strings.TrimSpace(text) == "" {
		return time.Time{}, fmt.Errorf("is empty")
	}
	if p.format != nil {
		m, can, err := p.format.read(text, p.zone)
		if err != nil {
			return time.Time{}, err
		}
		p.last = m
		return inRange(m.at(can, p.zone), text)
	}
	m, can, trouble := scanTimeIn(text, p.zone)
	if can != 0 && !isCertain(m, can) {
		return time.Time{}, (&timeText{text: text, m: m, can: can}).ambiguous(can)
	} else if can == 0 {
		return time.Time{}, notATime(text, trouble)
	}
	p.last = m
	return inRange(m.at(can&-can, p.zone), text)
}

// inRange returns a time, and an error if it cannot be recorded with a step.
func inRange(t time.Time, text string) (time.Time, error) {
	if y := t.Year(); y < 1 || y > 9999 {
		return t, fmt.Errorf("%q is outside the years 1 to 9999", text)
	}
	return t, nil
}

// zoneMix finds logs in which only some times name their zone.
type zoneMix struct{ with, without tallied }

func (z *zoneMix) see(m moment, line int) {
	switch {
	case m.date&kindMask == kindNumber:
	case m.clock>>zoneShift != 0:
		z.with.add(line)
	default:
		z.without.add(line)
	}
}

// note tells about such a log, unless the user has named the zone of the others.
func (z *zoneMix) note(n *notes, given *time.Location) {
	if given == nil && z.with.n > 0 && z.without.n > 0 {
		n.say("%s no zone (first in line %d) and others do (first in line %d): those without were read as UTC, and if that is wrong, so may be their order; --time-zone names their zone",
			plural(z.without.n, "time names", "times name"), z.without.line, z.with.line)
	}
}
