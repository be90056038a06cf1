package rules

import (
	"cmp"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Skew is how far clocks may differ, in nanoseconds. An event time is impossible if it is more than Skew after the arrival of its step, or
// more than Skew before a step that must have come first.
const Skew = int64(time.Minute)

// isDatedAhead reports whether the event time of the step is more than Skew after its arrival. It is false below feature.EventTime.
func (st *Step) isDatedAhead() bool { return st.ByEvents && st.EventTime > st.Arrived+Skew }

// isDatedOnArrival reports whether the event time of the step agrees with its arrival, so that its clock is not far ahead. It is false below
// feature.FutureTimes.
func (st *Step) isDatedOnArrival() bool {
	return st.DoubtsFuture && max(st.EventTime-st.Arrived, st.Arrived-st.EventTime) <= Skew
}

// Deadline returns a deadline that the step opens and that lasts for within nanoseconds, for an instance on the cluster's clock.
func (st *Step) Deadline(within int64) statev1.RuleDeadline {
	return st.deadline(numberOf(within), false)
}

// deadline returns a deadline that the step opens and that lasts for within nanoseconds, without its rule and key. eventClock is set if the
// instance has an event clock.
func (st *Step) deadline(within number, eventClock bool) statev1.RuleDeadline {
	var happened int64
	if st.ByEvents {
		happened = st.EventTime
	}
	from, eventFrom := st.clock(eventClock), st.time()+st.Uncertainty
	if eventClock && st.Uncertainty != 0 { // within the uncertainty, the deadline is neither overdue nor met
		from, eventFrom = eventFrom, from
	}
	return statev1.RuleDeadline{
		Seq: st.Seq, Action: st.Action, Within: within.clamped(), Happened: happened,
		Due: within.plus(numberOf(from)).clamped(), EventDue: within.plus(numberOf(eventFrom)).clamped(),
	}
}

// clock returns the time that the step proves to have come, by the clock of its instance. With an event clock, that is the event time, and
// a step without one proves nothing. On the cluster's clock, it is never later than st.Now.
func (st *Step) clock(eventClock bool) int64 {
	switch {
	case eventClock:
		return cmp.Or(st.EventTime, minTime)
	case st.ByEvents && st.EventTime != 0:
		return min(st.EventTime+st.Uncertainty, st.Now)
	}
	return st.Now
}

// Meets reports whether the step is in time for deadline d: it happened by then or, if it has no event time, arrived by then. So a backlog
// that arrives at once hides no late step. On an event clock, a step without a time is in time unless d is overdue already. impossible is
// set if an event time cannot be true, and such a time counts as none.
func (st *Step) Meets(d *statev1.RuleDeadline, eventClock bool) (met, impossible bool) {
	// The deadline counts from an adoption or a resync because its true start is unknown, so a step from before that time is possible.
	undated := d.CountsFrom > typesv1.CountsFrom_COUNTS_FROM_ROWS && d.Happened == 0
	if undated && st.EventTime != 0 && st.EventTime <= d.Due-d.Within {
		return true, false
	}
	early := st.ByEvents && d.Happened != 0 && st.EventTime != 0 && st.EventTime < d.Happened-Skew
	fast := wasOpenedAhead(d)
	switch {
	case eventClock && (st.EventTime == 0 || early):
		return !d.Overdue, early
	case eventClock:
		return st.EventTime <= d.EventDue, false
	case early && fast && st.EventTime >= d.Due-d.Within-Skew:
		return st.EventTime <= d.Due, false
	case st.EventTime == 0 || early:
		return st.Arrived <= d.Due, early
	case fast && st.isDatedOnArrival():
		return min(st.EventTime, st.Arrived) <= d.Due, false
	}
	// A source keeps its order. So if this step seems to precede the one that opened the deadline, that one lacked its true time.
	untimed := st.ByEvents && st.Sourced && d.Happened == 0 && d.Due == d.EventDue && st.EventTime < d.Due-d.Within-Skew
	// An event time after the arrival comes from a fast clock. If both steps have such a time, it may be the same clock.
	return st.EventTime <= d.EventDue || !fast && st.Arrived <= min(d.Due, d.EventDue), untimed || st.isDatedAhead()
}

// MayMeet reports whether the step is dated in the future, and so may have happened in time for d, whenever it has arrived. If the step
// that opened d is dated so too, they may have two wrong clocks.
func (st *Step) MayMeet(d *statev1.RuleDeadline) bool {
	return st.Earliest != 0 && st.Earliest <= d.Due
}

// wasOpenedAhead reports whether the step that opened a deadline was dated ahead of its arrival, so that Due counts from the arrival.
func wasOpenedAhead(d *statev1.RuleDeadline) bool { return d.Happened != 0 && d.EventDue-d.Due > Skew }
