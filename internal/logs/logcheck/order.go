package logcheck

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// Rows with equal or close times prove no order, and the judge searches for one that fits. But it can neither move the beginning of a case nor see
// the old states of its rows. So this file first sorts such rows by what their own columns say.

// tieEnd returns the end of the events that have the time of the i-th, and no certain order.
func tieEnd(events []eventlog.Event, i int) int {
	for i++; i < len(events) && events[i].Tied; i++ {
	}
	return i
}

func hasTies(events []eventlog.Event) bool {
	return slices.ContainsFunc(events, func(e eventlog.Event) bool { return e.Tied })
}

// tieCloseTimes ties the rows of a case whose times differ, and still prove no order: two threads may have raced, or the earlier time
// stands for a whole day, minute or second. A row in the future may have happened before any other, and so ties them all.
func (r *Reading) tieCloseTimes(events []eventlog.Event) {
	endsAhead := len(events) > 0 && eventlog.IsAhead(events[len(events)-1].Time)
	isClose := timeline.Close
	if r.def.GetExactTimes() {
		isClose = timeline.Tied
	}
	reach := int64(math.MinInt64) // the earlier rows have happened before it
	for i := 1; i < len(events); i++ {
		before, e := &events[i-1], &events[i]
		if before.Time.IsZero() || e.Time.IsZero() || !storable(before.Time) {
			continue
		}
		span := before.Resolution
		if before.Time.Nanosecond() == 0 {
			span = max(span, time.Second)
		}
		reach = max(reach, nanos(before.Time.Add(span)))
		e.Tied = endsAhead || nanos(e.Time) < reach || isClose(nanos(before.Time), nanos(e.Time))
	}
}

// withoutFarTimes returns the events, or a copy in which each that is dated over a day ahead has the time of the one before, and so misses
// no deadline. A nearer time stays: a wrong time zone shifts all rows alike, and the next export must find the same times stored.
func withoutFarTimes(events []eventlog.Event) []eventlog.Event {
	isFar := func(e eventlog.Event) bool { return storable(e.Time) && eventlog.IsAhead(e.Time.Add(-24*time.Hour)) }
	if len(events) < 2 || !isFar(events[len(events)-1]) {
		return events
	}
	events = slices.Clone(events)
	for i := 1; i < len(events); i++ {
		if isFar(events[i]) {
			events[i].Time = events[i-1].Time
		}
	}
	return events
}

// sortTies sorts the rows of a case that have no proved order by their old states, or else finds the one that begins it.
func (r *Reading) sortTies(c *eventlog.Case) {
	if r.log.IsOrderedByTime() {
		r.tieCloseTimes(c.Events)
	}
	if !r.old {
		r.putBeginningFirst(c)
		return
	}
	for from, to := 0, 0; from < len(c.Events); from = to {
		to = tieEnd(c.Events, from)
		if to-from == 1 {
			continue
		}
		if order := chainAt(c.Events, from, to); order != nil {
			c.Reorder(from, order)
			untieChain(c.Events[from:to])
		}
	}
}

// putBeginningFirst moves the row that creates a case, or in which it is best adopted, before the others of its time.
func (r *Reading) putBeginningFirst(c *eventlog.Case) {
	if c.Begin != nil || len(c.Events) < 2 || !c.Events[1].Tied {
		return
	}
	order, first := make([]int, tieEnd(c.Events, 0)), 0
	for i := range order {
		order[i] = i
		if r.pastOf(&c.Events[i]) < r.pastOf(&c.Events[first]) {
			first = i
		}
	}
	c.Reorder(0, slices.Insert(slices.Delete(order, first, first+1), 0, first))
}

// pastOf ranks a row by how much must have happened before it, if it is the first of its case.
func (r *Reading) pastOf(e *eventlog.Event) int {
	if r.creates(e) {
		return -1
	}
	if !r.opts.Adopt {
		return 0
	}
	switch b := r.beginnings.Of(r.firstRecord(e)); {
	case b.State == "":
		return math.MaxInt
	case b.Age == lookup.MustBeNew && !b.Before:
		return -1
	default:
		return 2*r.actionsBefore(b.State) + int(oneIf(b.Before))
	}
}

// maxChainStarts bounds the states from which chainAt tries to chain the rows of one time.
const maxChainStarts = 16

// chainAt returns an order of the events from..to in which each has the state of the one before as its old state, or nil. It prefers one
// that goes on from the event before them, and then one that leads to the events after them.
func chainAt(events []eventlog.Event, from, to int) (best []int) {
	tie, starts := events[from:to], []string{""}
	if from > 0 {
		if order := chain(tie, events[from-1].State); order != nil {
			return order
		}
	}
	for _, e := range tie {
		if len(starts) < maxChainStarts && !slices.Contains(starts, e.From) {
			starts = append(starts, e.From)
		}
	}
	next := events[to:min(tieEnd(events, to), len(events))]
	for _, start := range starts {
		order := chain(tie, start)
		if order == nil {
			continue
		}
		end := tie[order[len(order)-1]].State
		if slices.ContainsFunc(next, func(e eventlog.Event) bool { return e.From == end }) {
			return order
		}
		if best == nil {
			best = order
		}
	}
	return best
}

// chain returns an order in which all rows follow one another from a state, or nil. It is Hierholzer's algorithm for an Eulerian path, and
// keeps the order of the file if that is one.
func chain(rows []eventlog.Event, start string) (order []int) {
	leaving := map[string][]int{}
	for i, e := range rows {
		leaving[e.From] = append(leaving[e.From], i)
	}
	var path []int
	for state := start; len(path)+len(leaving[state]) > 0; {
		if next := leaving[state]; len(next) > 0 {
			path, leaving[state], state = append(path, next[0]), next[1:], rows[next[0]].State
			continue
		}
		last := path[len(path)-1]
		order, path, state = append(order, last), path[:len(path)-1], rows[last].From
	}
	slices.Reverse(order)
	for _, i := range order {
		if rows[i].From != start {
			return nil
		}
		start = rows[i].State
	}
	if len(order) < len(rows) {
		return nil
	}
	return order
}

// untieChain takes the order of chained rows for proved, unless they return to a state. Rows that keep their state stay tied.
func untieChain(rows []eventlog.Event) {
	seen := map[string]bool{rows[0].From: true}
	for _, e := range rows {
		if e.From != e.State && seen[e.State] {
			return
		}
		seen[e.State] = true
	}
	for i := 1; i < len(rows); i++ {
		rows[i].Tied = rows[i].From == rows[i].State && rows[i-1].From == rows[i-1].State
	}
}

// tie is a run of steps whose order is not proved. start is the position of the first in its plan.
type tie struct{ start, size int }

// ties returns the tie of each step of a plan, or nil if no order of equal times can matter. The steps before the first tie have none.
func (p *Plan) ties() (all []tie) {
	for from, to := 0, 0; from < len(p.Steps); from = to {
		differ := false
		for to = from + 1; to < len(p.Steps) && p.isTied(to); to++ {
			a, b := p.Steps[from], p.Steps[to]
			differ = differ || cmp.Or(cmp.Compare(a.Action, b.Action), cmp.Compare(a.To, b.To), cmp.Compare(p.Data(from), p.Data(to))) != 0
		}
		needsTie := differ || slices.ContainsFunc(p.Steps[from:to], func(s Step) bool { return s.repeats })
		if needsTie && all == nil {
			all = make([]tie, len(p.Steps))
		}
		for i := from; i < to && all != nil; i++ {
			all[i] = tie{i, 1}
			if differ {
				all[i] = tie{from, to - from}
			}
		}
	}
	return all
}

// isTied reports whether the i-th step of a plan has no proved order with the one before it.
func (p *Plan) isTied(i int) bool {
	before, s := p.Steps[i-1], p.Steps[i]
	isUntied := func(e eventlog.Event) bool { return !e.Tied }
	return before.From == "" && s.From == "" && !slices.ContainsFunc(p.Events[before.Event+1:s.Event+1], isUntied)
}
