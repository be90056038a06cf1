package logcheck

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
)

// Limits of the search for another order of equal times. Beyond them, a finding stays unmarked.
const (
	// maxSearch bounds the events that are tried for one group of equal times, and maxGroup the size of such a group.
	maxSearch = 2000
	maxGroup  = 64
	// maxSwaps bounds the orders of one case that are judged for its rules.
	maxSwaps = 8
	// maxTiedEvents bounds the events of such a case: each order is a copy of it, and is judged anew.
	maxTiedEvents = 10_000
)

// markTied marks the findings of a case that another order of its equal times avoids.
func (j *Judge) markTied(c eventlog.Case, end time.Time, findings []Finding) {
	found := deviations(findings)
	if found == 0 || len(c.Events) > maxTiedEvents || !slices.ContainsFunc(c.Events, func(e eventlog.Event) bool { return e.Tied }) {
		return
	}
	type place struct {
		line int
		kind Kind
		rule string
	}
	for c.Events = range j.otherOrders(c, findings) {
		other := j.check(j.spare, c, end)
		if deviations(other.Findings) >= found || other.Events.Refused > 0 {
			continue
		}
		remains := make(map[place]bool, len(other.Findings))
		for _, f := range other.Findings {
			remains[place{f.Line, f.Kind, f.Rule}] = true
		}
		for i := range findings {
			f := &findings[i]
			f.Tied = f.Tied || f.Kind.Deviates() && !remains[place{f.Line, f.Kind, f.Rule}]
		}
		if deviations(other.Findings) == 0 {
			return
		}
	}
}

func deviations(findings []Finding) (n int) {
	for i := range findings {
		if findings[i].Kind.Deviates() {
			n++
		}
	}
	return n
}

// groupEnd returns the end of the events that have the time of the i-th, and no certain order.
func groupEnd(events []eventlog.Event, i int) int {
	for i++; i < len(events) && events[i].Tied; i++ {
	}
	return i
}

// otherOrders yields orders that may have fewer findings: the one that the transitions suggest, and for rules and deadlines, those in
// which the event of a finding is the first or the last of its time.
func (j *Judge) otherOrders(c eventlog.Case, findings []Finding) iter.Seq[[]eventlog.Event] {
	return func(yield func([]eventlog.Event) bool) {
		events := slices.Clone(c.Events)
		if j.reading.arrange(c.Begin, events) && !yield(events) {
			return
		}
		lines := map[int]bool{}
		for _, f := range findings {
			if f.Kind != Forbidden && f.Kind.Deviates() {
				lines[f.Line] = true
			}
		}
		for from, left := 0, maxSwaps; from < len(events) && len(lines) > 0; from = groupEnd(c.Events, from) {
			to := groupEnd(c.Events, from)
			for i := from; i < to; i++ {
				for _, place := range []int{from, to - 1} {
					if place == i || !lines[events[i].Line] {
						continue
					}
					if left--; left < 0 || !yield(slices.Insert(slices.Delete(slices.Clone(events), i, i+1), place, events[i])) {
						return
					}
				}
			}
		}
	}
}

// arrange puts each group of equal times into an order that fits the specification, if it finds one. It reports whether an event has moved.
func (r *Reading) arrange(begin *eventlog.Begin, events []eventlog.Event) (moved bool) {
	state := ""
	if begin != nil {
		state = cmp.Or(begin.State, r.initial)
	}
	for from := 0; from < len(events); {
		to := groupEnd(events, from)
		if to-from > 1 && to-from <= maxGroup {
			// An order is better if the event after the group fits too.
			group, lines := events[from:to], linesOf(events[from:to])
			s := search{Reading: r, group: group, next: events[to:min(to+1, len(events))], left: maxSearch}
			if !s.from(state, 0) {
				s.next, s.left = nil, maxSearch
				s.from(state, 0)
			}
			moved = moved || !slices.Equal(lines, linesOf(group))
		}
		for ; from < to; from++ {
			state, _ = r.followFrom(state, events[from:from+1])
		}
	}
	return moved
}

func linesOf(events []eventlog.Event) []int {
	lines := make([]int, len(events))
	for i := range events {
		lines[i] = events[i].Line
	}
	return lines
}

// followFrom is follow for the first of events. An empty state is that of a case that begins with it.
func (r *Reading) followFrom(state string, events []eventlog.Event) (string, bool) {
	if state == "" {
		state = cmp.Or(r.start(eventlog.Case{Events: events}).State, r.initial)
	}
	return r.follow(state, &events[0])
}

// search looks for an order of a group in which each event fits, and then the next one, if there is one.
type search struct {
	*Reading
	group, next []eventlog.Event
	left        int
}

// from orders the group from its i-th event on. It leaves the order as it is if it finds none.
func (s *search) from(state string, i int) bool {
	if i == len(s.group) {
		if len(s.next) == 0 {
			return true
		}
		_, fits := s.follow(state, &s.next[0])
		return fits
	}
	for k := i; k < len(s.group) && s.left > 0; k++ {
		s.left--
		next, fits := s.followFrom(state, s.group[k:k+1])
		same := func(e eventlog.Event) bool {
			return e.Activity == s.group[k].Activity && e.State == s.group[k].State && e.From == s.group[k].From
		}
		if !fits || slices.ContainsFunc(s.group[i:k], same) {
			continue
		}
		s.group[i], s.group[k] = s.group[k], s.group[i]
		if s.from(next, i+1) {
			return true
		}
		s.group[i], s.group[k] = s.group[k], s.group[i]
	}
	return false
}
