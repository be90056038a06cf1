package eventlog

import (
	"math/bits"
	"time"

	"github.com/spexio/spex/internal/verdict/rules"
)

// span has the earliest of some times, and the latest that is not in the future. Each is zero if there is none.
type span struct{ earliest, latest time.Time }

func (s *span) see(t time.Time) {
	if t.IsZero() {
		return
	}
	if s.earliest.IsZero() || t.Before(s.earliest) {
		s.earliest = t
	}
	if t.After(s.latest) && !IsAhead(t) {
		s.latest = t
	}
}

// IsAhead reports whether a time lies so far in the future that it cannot be true.
func IsAhead(t time.Time) bool { return time.Until(t) > time.Duration(rules.Skew) }

// Earliest returns the earliest time of the events that were read so far, selected or not; zero if there is none.
func (l *Log) Earliest() time.Time { return l.span.earliest }

// Latest is like Earliest, for the latest time. A time in the future is wrong, and does not count.
func (l *Log) Latest() time.Time { return l.span.latest }

// asideTimes has the span of the rows of a table that become no Event. They have no say in the form of the column, and cause no
// error. So there is a span for each form, by the number of its bit, and one for the dates that are certain.
type asideTimes struct {
	certain span
	byForm  [16]span
}

// see looks at the timestamp of such a row.
func (a *asideTimes) see(c *timeColumn, text string) {
	if text == "" {
		return
	}
	m, can, _ := c.scan(text)
	if c.since1904 && can == excelDays {
		m.clock += 1462 * pow10(int(m.date>>8&0xff))
	}
	m = m.withZone(c.rowZone, can)
	add := func(to *span, form forms) {
		if t := m.at(form, c.zone); t.Year() <= 9999 && !isEndOfTime(t.Unix()) && !isZeroTime(t.Unix()) {
			to.see(t)
		}
	}
	if can != 0 && m.date&kindMask == kindFixed {
		add(&a.certain, dayFirst)
		return
	}
	for ; can != 0; can &= can - 1 {
		add(&a.byForm[bits.TrailingZeros16(uint16(can))], can&-can)
	}
}

// addTo adds the times to a span, once the form of the column is known. It is 0 if no event has a time.
func (a *asideTimes) addTo(to *span, form forms) {
	spans := []span{a.certain}
	if form != 0 {
		spans = append(spans, a.byForm[bits.TrailingZeros16(uint16(form))])
	}
	for _, s := range spans {
		to.see(s.earliest)
		to.see(s.latest)
	}
}
