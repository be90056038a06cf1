package eventlog

import (
	"math"
	"time"
)

// wallClock finds the local times that occur twice, when summer time ends. The zero value is ready for use.
type wallClock struct {
	// No time in between occurs twice, in seconds since 1970.
	from, to int64
	// offset has the seconds of the zone east of Greenwich, at the time that again got last.
	offset int64
	// skipped are the events whose local time does not exist, because the clock went forward.
	skipped tallied
}

// again returns the first time that a clock on the wall shows what it shows at sec, and how many seconds later it
// shows that again. later is 0 if it does so only once.
func (w *wallClock) again(sec int64, zone *time.Location) (first, later int64) {
	if sec >= w.from && sec < w.to {
		return sec, 0
	}
	t := time.Unix(sec, 0).In(zone)
	_, offset := t.Zone()
	start, end := t.ZoneBounds()
	w.from, w.to, w.offset = math.MinInt64, math.MaxInt64, int64(offset)
	if !start.IsZero() {
		_, before := start.Add(-time.Second).Zone()
		back := int64(max(before-offset, 0))
		if w.from = start.Unix() + back; sec < w.from {
			w.from, w.to = 0, 0
			return sec - back, back
		}
	}
	if !end.IsZero() {
		_, after := end.Zone()
		back := int64(max(offset-after, 0))
		if w.to = end.Unix() - back; sec >= w.to {
			w.from, w.to = 0, 0
			return sec, back
		}
	}
	return sec, 0
}

// note tells about local times that do not exist.
func (w *wallClock) note(n *notes, zone *time.Location) {
	if w.skipped.n > 0 {
		n.say("%s a time that clocks in %s skip when summer time begins (first in line %d), so their order may be wrong: is the zone the right one?",
			plural(w.skipped.n, "step has", "steps have"), zone, w.skipped.line)
	}
}

// isLocal reports whether a timestamp is the time of a clock on the wall, and names no zone.
func (m moment) isLocal(form forms) bool {
	if m.date&kindMask == kindNumber {
		return form == excelDays || form == hourDigits
	}
	return !m.missing() && m.clock>>zoneShift == 0
}

// repeatedHour has the events whose local time occurs twice, with the seconds until it does so again. Their time is
// the first one, until place has been called.
type repeatedHour struct {
	later map[uint32]int64
	line  int
}

func (r *repeatedHour) add(event uint32, later int64, line int) {
	if r.later == nil {
		r.later, r.line = make(map[uint32]int64), line
	}
	r.later[event] = later
}

// place moves events to the second time if otherwise they would be earlier than the event before them in their case,
// provided that the file has the events of each case in order.
func (r *repeatedHour) place(s *tableSource, b *byCase) {
	if len(r.later) == 0 {
		return
	}
	which := "the first time is meant, so the order of steps may be wrong: export the times with their zone"
	if s.inOrder {
		which = "the order of the file says which time is meant"
	}
	s.log.notes.say("%s in the hour that occurs twice when summer time ends (first in line %d): %s", plural(len(r.later), "step is", "steps are"), r.line, which)
	if !s.inOrder {
		return
	}
	for n := range s.cases {
		events := b.of(n)
		var before *tableEvent
		for i := range events {
			at := events[i]
			if b.newestFirst {
				at = events[len(events)-1-i]
			}
			e := s.events.at(at)
			if e.missing() {
				continue
			}
			if later := r.later[at]; later > 0 && before != nil && e.compare(before) < 0 {
				e.clock += uint64(later)
			}
			before = e
		}
	}
}
