package eventlog

import (
	"fmt"
	"slices"
	"time"
)

// tableEvent is an event in a compact form, since the events of the whole table are in memory.
type tableEvent struct {
	moment
	line            uint32
	activity, state uint32
	of              uint32 // index of the case
}

// settle replaces the moment of an event by its time, once the form of the column is known: clock has the
// seconds since 1970, and date the nanoseconds plus one.
func (e *tableEvent) settle(form forms, zone *time.Location) {
	if !e.missing() {
		sec, nsec := e.in(form, zone)
		e.clock, e.date = uint64(sec), nsec+1
	}
}

func (e *tableEvent) time() time.Time {
	if e.missing() {
		return time.Time{}
	}
	return time.Unix(int64(e.clock), int64(e.date-1)).UTC()
}

func (e *tableEvent) compare(other *tableEvent) int {
	if e.clock != other.clock {
		if int64(e.clock) < int64(other.clock) {
			return -1
		}
		return 1
	}
	return int(e.date) - int(other.date)
}

// byCase has the events of each case, in the order of the file.
type byCase struct {
	events []uint32
	// ends has the end of each case in events.
	ends []uint32
	// newestFirst means that the file must be read backwards.
	newestFirst bool
}

func (b *byCase) of(n int) []uint32 {
	from := uint32(0)
	if n > 0 {
		from = b.ends[n-1]
	}
	return b.events[from:b.ends[n]]
}

// sortByCase settles the times, and groups the events by case.
func (s *tableSource) sortByCase(form forms) (*byCase, error) {
	b := &byCase{events: make([]uint32, s.events.n), ends: make([]uint32, len(s.cases))}
	total := uint32(0)
	for i, c := range s.cases {
		b.ends[i] = total // the place of the next event of the case, and its end after the loop below
		total += c.events
	}
	var twice repeatedHour
	s.settleTimes(form, &twice)
	s.dropZeroTimes()
	s.aside.addTo(&s.log.span, form)
	const first, last = -62135596800, 253402300800 // the years 1 to 9999
	var missing tallied
	for i := range s.events.n {
		e := s.events.at(i)
		if e.missing() && s.cases[e.of].id != "" && s.timeAt >= 0 {
			missing.add(int(e.line))
		}
		if !e.missing() && (int64(e.clock) < first || int64(e.clock) >= last) && s.cases[e.of].id != "" {
			return nil, s.log.fail(int(e.line), nil, fmt.Sprintf("%s is outside the years 1 to 9999", s.cols.Timestamp), "")
		}
		s.log.span.see(e.time())
		b.events[b.ends[e.of]] = i
		b.ends[e.of]++
	}
	s.inOrder = s.findDirection(b, &twice)
	if missing.n > 0 {
		place := ": steps without one stay behind the step above them"
		if s.cols.Sequence != "" {
			place = ""
		} else if b.newestFirst {
			place = ": steps without one stay behind the step below them, since the newest steps come first in the file"
		}
		s.log.notes.say("%s no time (first in line %d)%s", plural(missing.n, "step has", "steps have"), missing.line, place)
	}
	twice.place(s, b)
	return b, nil
}

// settleTimes settles the times of all events. twice gets those whose local time occurs twice.
func (s *tableSource) settleTimes(form forms, twice *repeatedHour) {
	walls := map[*time.Location]*wallClock{}
	var zones []*time.Location
	for i := range s.events.n {
		e := s.events.at(i)
		zone, shown := e.onWall(form, s.log.opts.TimeZone)
		e.settle(form, s.log.opts.TimeZone)
		if zone == nil {
			continue
		}
		wall := walls[zone]
		if wall == nil {
			wall = &wallClock{}
			walls[zone] = wall
			zones = append(zones, zone)
		}
		if first, later := wall.again(int64(e.clock), zone); later > 0 {
			e.clock = uint64(first)
			twice.add(i, later, int(e.line))
		} else if shown.Unix() != int64(e.clock)+wall.offset {
			wall.skipped.add(int(e.line))
		}
	}
	for _, zone := range zones {
		walls[zone].note(&s.log.notes, zone)
	}
}

// findDirection finds out whether the file runs backwards: within the cases, events are earlier than the one above them,
// but for a few exceptions. If all events of each case have the same time, the order of the cases shows it.
// inOrder means that the events of each case are in order, in one direction or the other. Times that occur twice do not
// count.
func (s *tableSource) findDirection(b *byCase, twice *repeatedHour) (inOrder bool) {
	later, earlier, equal := 0, 0, 0
	for n := range s.cases {
		var before *tableEvent
		for _, i := range b.of(n) {
			e := s.events.at(i)
			if e.missing() || len(twice.later) > 0 && twice.later[i] > 0 {
				continue
			}
			if before != nil {
				switch c := e.compare(before); {
				case c > 0:
					later++
				case c < 0:
					earlier++
				default:
					equal++
				}
			}
			before = e
		}
	}
	const few = 20 // one in so many
	inOrder = earlier*few <= later || later*few <= earlier
	if earlier == 0 && later == 0 && equal > 0 {
		earlier, later = s.countTurns()
	}
	if b.newestFirst = earlier > 0 && later*few <= earlier; b.newestFirst && equal > 0 && s.cols.Sequence == "" {
		s.log.notes.say("the newest steps come first in the file, so it was read backwards: of steps with the same time, the last in the file is the first")
	}
	return inOrder
}

// countTurns counts the events that are earlier and later than the one above them in the file.
func (s *tableSource) countTurns() (earlier, later int) {
	var before *tableEvent
	for i := range s.events.n {
		e := s.events.at(i)
		if e.missing() {
			continue
		}
		if before != nil {
			if c := e.compare(before); c < 0 {
				earlier++
			} else if c > 0 {
				later++
			}
		}
		before = e
	}
	return earlier, later
}

// whole builds the Case from its records, which are in order. n is its index.
func (s *tableSource) whole(c *tableCase, b *byCase, n int, form forms) (Case, error) {
	var more caseExtra
	if c.extra != nil {
		more = *c.extra
	}
	order := s.siftDuplicates(b.of(n))
	if len(order) > 0 {
		s.readFieldsInZoneOf(order[0])
	}
	meta, err := s.log.meta(int(c.line), s.metaOf(&more))
	if err != nil {
		return Case{}, err
	}
	if more.begin != nil {
		more.begin.Time = time.Time{}
		if !more.beginAt.missing() {
			if t := more.beginAt.at(form, s.log.opts.TimeZone); !isEndOfTime(t.Unix()) {
				more.begin.Time = t
			}
		}
	}
	out := Case{ID: c.id, FormerIDs: more.formerIDs, ZoneDoubt: s.zones.doubtOf(order), Rivals: s.kept.valuesOf(n, order), Begin: more.begin, Meta: meta, Events: make([]Event, len(order))}
	for i, at := range order {
		e := s.events.at(at)
		if i > 0 && e.activity == s.events.at(order[i-1]).activity {
			s.life.repeats++
		}
		if s.isRepeated(order, i) {
			s.repeated.add(int(e.line))
		}
		out.Events[i] = Event{Case: c.id, Activity: s.names.all[e.activity], State: s.names.all[e.state], Time: e.time(), Line: int(e.line)}
		out.Events[i].Resolution = s.resolutions.at(at).span()
		out.Events[i].Tied = i > 0 && s.isTied(order[i-1], at)
		if s.fromAt >= 0 {
			out.Events[i].From = s.names.oldStateName(*s.from.at(at))
		}
		if len(s.dataAt) > 0 {
			s.readFieldsInZoneOf(at)
			if out.Events[i].Data, err = s.log.converted(s.dataOf(at), int(e.line)); err != nil {
				return Case{}, err
			}
		}
	}
	out.Unreadable = s.unreadableAround(out.Events, b.newestFirst)
	return out, nil
}

// isRepeated reports whether an event of a sorted case has the activity and time of one shortly before it.
func (s *tableSource) isRepeated(order []uint32, i int) bool {
	e := s.events.at(order[i])
	const near = 16 // bounds the work where many events have one time
	for j := i - 1; j >= max(0, i-near) && !e.missing(); j-- {
		before := s.events.at(order[j])
		if e.compare(before) != 0 {
			return false
		}
		if e.activity == before.activity && e.state == before.state {
			return true
		}
	}
	return false
}

// noteRepeated tells about rows that seem to be doubled throughout the file. Several events of one kind on a day are
// usual where the times are only dates, and so are the start and the end of an activity at one time.
func (s *tableSource) noteRepeated(read int) {
	share := 10
	if s.times.clocks == 0 {
		share = 3
	}
	if n := s.repeated.n; n > s.duplicates && n*share >= read && !s.life.both {
		s.log.notes.say("%d of %d steps have the instance, activity and time of another one (first in line %d): rows may be doubled, for example by a join of tables, and each counts as a step",
			n, read, s.repeated.line)
	}
}

// sortByTime sorts the events of a case by time. Events of the same time keep their order, and events
// without a time stay behind the one before them.
func (s *tableSource) sortByTime(order []uint32) {
	sorted, missing := true, false
	for i, at := range order {
		e := s.events.at(at)
		missing = missing || e.missing()
		sorted = sorted && (i == 0 || e.compare(s.events.at(order[i-1])) >= 0)
	}
	if sorted && !missing {
		return
	}
	if !missing {
		slices.SortStableFunc(order, func(a, b uint32) int { return s.events.at(a).compare(s.events.at(b)) })
		return
	}
	// A block is an event with a time and those without one behind it. Events before the first time stay
	// in front.
	var blocks [][]uint32
	for i, at := range order {
		if i == 0 || !s.events.at(at).missing() {
			blocks = append(blocks, order[i:i:len(order)])
		}
		last := &blocks[len(blocks)-1]
		*last = (*last)[:len(*last)+1]
	}
	slices.SortStableFunc(blocks, func(a, b []uint32) int {
		if x, y := s.events.at(a[0]), s.events.at(b[0]); !x.missing() && !y.missing() {
			return x.compare(y)
		} else if x.missing() != y.missing() && x.missing() {
			return -1
		} else if x.missing() != y.missing() {
			return 1
		}
		return 0
	})
	copy(order, slices.Concat(blocks...))
}

// passOverTotals removes the last rows if they have no time, and each a case of its own, while all other
// rows have a time: they are totals or remarks.
func (s *tableSource) passOverTotals() {
	first := s.events.n
	for first > 0 {
		e := s.events.at(first - 1)
		if !e.missing() || s.cases[e.of].events != 1 || s.cases[e.of].extra != nil && s.cases[e.of].extra.begin != nil {
			break
		}
		first--
	}
	if first == 0 || first == s.events.n || s.timeAt < 0 || s.json != nil {
		return
	}
	for i := range first {
		if s.events.at(i).missing() {
			return
		}
	}
	line := int(s.events.at(first).line)
	for i := first; i < s.events.n; i++ {
		e := s.events.at(i)
		if s.cases[e.of].id != "" {
			s.log.counts.pass(Remark, 1, int(e.line))
		}
		s.cases[e.of] = tableCase{}
		s.log.notes.count("the last row was passed over: it has no time and an instance of its own, as totals have",
			"the last %d rows were passed over: they have no time and an instance of their own, as totals have", line)
	}
	s.events.n = first
}
