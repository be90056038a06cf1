package order

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// An account is what the oracle knows about a story while it is played.
type account struct {
	*story
	// arrived has the events in the order in which Spex first heard of them. causes has the event that each must wait for.
	arrived []*event
	causes  map[*event]int
	// heard counts the messages.
	heard int
	// migrated has the events that had arrived at the last migration. passesMigration is set once an earlier event has come after them.
	migrated        []*event
	passesMigration bool
	restored        time.Time
	erased          bool

	// counts is what the instance counted for at the last check. The oracle could not tell that for the places in unknownCounts.
	counts        counts
	unknownCounts []string
	// cases has what the last check has met.
	cases []string
}

func newAccount(s *story) *account { return &account{story: s, causes: map[*event]int{}} }

func (a *account) hear(m *message) {
	a.heard++
	if slices.ContainsFunc(a.migrated, func(e *event) bool { return a.isBefore(m.event, e) }) && !a.isRepeat(m) {
		a.passesMigration = true
	}
	if slices.Contains(a.arrived, m.event) {
		return
	}
	a.arrived = append(a.arrived, m.event)
	if len(m.request.GetAfter()) > 0 {
		a.causes[m.event] = m.event.number - 1
	}
}

// isRepeat reports whether the same reporter has sent the message before.
func (a *account) isRepeat(m *message) bool {
	return slices.ContainsFunc(a.messages, func(o *message) bool {
		sameReporter := (o.request.GetReading() == nil) == (m.request.GetReading() == nil)
		return o.event == m.event && sameReporter && o.arrives.Before(m.arrives)
	})
}

// isBefore reports whether an event belongs before another one, or to its moment.
func (a *account) isBefore(e, other *event) bool {
	return slices.Index(a.log, e) < slices.Index(a.log, other) || e.happened.Equal(other.happened)
}

func (a *account) noteMigration() { a.migrated = slices.Clone(a.arrived) }

func (a *account) begun() bool { return len(a.arrived) > 0 }

// sortedLog returns the events that Spex can judge by now: all that have arrived, and do not wait for a cause.
func (a *account) sortedLog() (log []*event) {
	for _, e := range a.log {
		cause, waits := a.causes[e]
		if waits {
			waits = log[len(log)-1].number != cause
		}
		if slices.Contains(a.arrived, e) && !waits {
			log = append(log, e)
		}
	}
	return log
}

// mayTakeArrivalOrder reports whether only the clocks order two events, and these may be wrong.
func (a *account) mayTakeArrivalOrder(e, other *event) bool {
	return a.evidence == byTimes && e.number != 0 && other.number != 0 && e.stamp.Sub(other.stamp).Abs() <= a.tolerance
}

// hasWrongClock reports whether an event claims to be older than the beginning, and no cause puts it before another one. It then counts
// as within the tolerance.
func (a *account) hasWrongClock(e, other *event) bool {
	cause, waits := a.causes[other]
	if a.evidence != byCauses || waits && cause == e.number {
		return false
	}
	return a.log[0].stamp.Sub(e.stamp) > a.tolerance
}

func (a *account) arrivedBefore(e, other *event) bool {
	return slices.Index(a.arrived, e) < slices.Index(a.arrived, other)
}

// lenientLog returns the order in which events within the tolerance stand as they arrived, and all others by their times. It returns nil
// if no order does both.
func (a *account) lenientLog(sorted []*event) []*event {
	earlier := make([]int, len(sorted))
	for i, e := range sorted {
		for j := i + 1; j < len(sorted); j++ {
			if a.mayTakeArrivalOrder(e, sorted[j]) && a.arrivedBefore(sorted[j], e) {
				earlier[i]++
			} else {
				earlier[j]++
			}
		}
	}
	log := make([]*event, len(sorted))
	for i, place := range earlier {
		if log[place] != nil {
			return nil
		}
		log[place] = sorted[i]
	}
	return log
}

// audit adds the steps whose findings show the state and the totals, and returns their messages.
func (a *account) audit(now time.Time) (list []*message) {
	for _, key := range []string{"a", "b"} {
		e := &event{number: len(a.log), action: "audit", happened: now, stamp: now}
		e.data = map[string]string{"k": key, "event": strconv.Itoa(e.number)}
		request := a.request(e)
		if a.evidence == byVersions {
			request.Position = rowVersion(e)
		}
		a.log = append(a.log, e)
		list = append(list, &message{story: a.story, event: e, request: request, arrives: now})
	}
	return list
}

func (a *account) addCoverage(seen coverage) {
	for _, c := range a.cases {
		seen[fmt.Sprint(a.evidence, ": ", c)]++
	}
}
