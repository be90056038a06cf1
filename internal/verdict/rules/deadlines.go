package rules

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// StateTimeout is the rule of the deadline that limits the stay in a state.
const StateTimeout = -1

// never is before all times.
const never = math.MinInt64

// Times reports whether the Set alone decides when an instance in a state times out. A program may continue an instance with an
// event clock, so its transition timeout also passes by the clock of the cluster, unless event times have made it pass.
func (s *Set) Times(state *statev1.RuleState, name string) bool {
	_, listed := s.timeouts[name]
	return listed || (state.GetEventClock() || s.KeepsIdle()) && slices.ContainsFunc(state.GetDeadlines(), func(d *statev1.RuleDeadline) bool {
		return d.Rule == StateTimeout && (d.Overdue || !state.EventClock)
	})
}

// Waits reports whether an instance in a state has a deadline that the clock can make pass, other than its transition timeout.
func (s *Set) Waits(state *statev1.RuleState, name string) bool {
	_, listed := s.timeouts[name]
	return !state.GetEventClock() && slices.ContainsFunc(state.GetDeadlines(), func(d *statev1.RuleDeadline) bool {
		return !d.Overdue && (d.Rule != StateTimeout || listed || !s.KeepsIdle())
	})
}

// Next returns the earliest deadline that the clock can make pass.
func Next(state *statev1.RuleState) (due int64, ok bool) {
	for _, d := range state.GetDeadlines() {
		if !d.Overdue && !state.EventClock && (!ok || d.Due < due) {
			due, ok = d.Due, true
		}
	}
	return due, ok
}

// Expire finds the deadlines before now, which is an event time for an instance with that clock.
func (s *Set) Expire(state *statev1.RuleState, now int64) Result {
	c := s.begin(state, nil)
	c.expire(now)
	return c.result()
}

func (c *check) expire(now int64) {
	for _, d := range c.state.Deadlines {
		if !d.Overdue && d.Due < now {
			c.findLate(d)
			d.Overdue = true
		}
	}
}

// findLate adds the finding about a deadline.
func (c *check) findLate(d *statev1.RuleDeadline) *typesv1.Finding {
	f := c.set.lateFinding(d)
	c.findings = append(c.findings, f)
	if d.Unordered {
		c.unordered = append(c.unordered, f)
	}
	return f
}

func (s *Set) lateFinding(d *statev1.RuleDeadline) *typesv1.Finding {
	f := &typesv1.Finding{
		Kind: Timeout, Seq: d.Seq, Action: d.Action, Key: Key(d.Key), SpecVersion: d.ReportedBy, CountsFrom: d.CountsFrom, InGap: d.InGap,
		Within: durationpb.New(time.Duration(d.Within)), Deadline: timestamppb.New(time.Unix(0, d.Due)),
	}
	if uint(d.Rule) < uint(len(s.rules)) {
		f.Kind, f.Rule, f.Key = Overdue, s.rules[d.Rule].Name, shortKey(d.Key)
	}
	return f
}

func (c *check) inTime(d *statev1.RuleDeadline) bool {
	met, impossible := c.Meets(d, c.state.EventClock)
	c.impossible = c.impossible || impossible
	return met
}

// withdraw takes back the findings about a deadline that is over, and about those that it has replaced, if excused accepts them.
func (c *check) withdraw(d *statev1.RuleDeadline, reason typesv1.UncheckedReason, excused func(*statev1.RuleDeadline) bool) {
	one := func(d *statev1.RuleDeadline) {
		if d.Overdue && !d.Unreported && excused(d) {
			f := c.findLate(d)
			f.Withdrawn, f.Reason = true, reason
		}
	}
	for _, e := range d.Earlier {
		one(&statev1.RuleDeadline{
			Rule: d.Rule, Key: d.Key, Seq: d.Seq, Action: d.Action, Happened: d.Happened, Overdue: true,
			ReportedBy: e.ReportedBy, Within: e.Within, Due: e.Due, EventDue: e.EventDue,
		})
	}
	one(d)
}

func (c *check) deadline(rule int, key string) int {
	return slices.IndexFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool { return int(d.Rule) == rule && d.Key == key })
}

// close ends the deadline of a rule and key, if there is one.
func (c *check) close(rule int, key string) {
	i := c.deadline(rule, key)
	if i < 0 {
		return
	}
	d, bit := c.state.Deadlines[i], uint64(1)<<uint(rule) // 0 for StateTimeout
	c.state.Deadlines, c.closed = slices.Delete(c.state.Deadlines, i, i+1), d
	met := c.inTime(d)
	if met {
		c.passed |= bit
	} else {
		c.state.Late |= bit
	}
	c.withdraw(d, 0, c.inTime)
	if met || d.Overdue && (!owesReport(d) || !c.ByEvents) {
		return
	}
	if f := c.findLate(d); c.EventTime != 0 {
		f.Deadline = timestamppb.New(time.Unix(0, min(d.Due, d.EventDue)))
	}
}

// owesReport reports whether a deadline was overdue at a migration, and no version has reported it.
func owesReport(d *statev1.RuleDeadline) bool {
	return d.Unreported && len(d.Earlier) == 0 && !d.Repeats
}

// abandon drops the deadlines of a rule, with some keys, that the step may have met. It reports whether there were any.
func (c *check) abandon(r *rule, keys func(string) bool) bool {
	before := len(c.state.Deadlines)
	c.state.Deadlines = slices.DeleteFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool {
		over := int(d.Rule) == r.index && keys(d.Key) && (!d.Overdue || c.ByEvents) && c.inTime(d)
		if over {
			c.withdraw(d, ambiguous, c.inTime)
		}
		return over
	})
	return len(c.state.Deadlines) < before
}

// open begins a deadline, unless the step is a retry within one. It returns why it cannot, or nil.
func (c *check) open(rule int, key string, within value) *cause {
	if i := c.deadline(rule, key); i >= 0 && c.inTime(c.state.Deadlines[i]) {
		return nil
	}
	c.close(rule, key)
	keys, size := 0, len(key)
	for _, d := range c.state.Deadlines {
		if d.Rule != StateTimeout {
			keys, size = keys+min(len(d.Key), 1), size+len(d.Key)
		}
	}
	switch {
	case within.unknown != nil:
		return within.unknown
	case c.state.EventClock && c.EventTime == 0:
		return &cause{reason: missing, field: "event_time", seq: c.Seq}
	case rule != StateTimeout && key != "" && (keys >= spec.MaxKeys || size > spec.MaxTotalsBytes):
		return &cause{reason: overLimit}
	}
	d := c.closed
	if d == nil {
		d = &statev1.RuleDeadline{}
	}
	c.state.Deadlines, c.closed = append(c.state.Deadlines, d), nil
	*d = c.Step.deadline(within.n, c.state.EventClock)
	d.Rule, d.Key = int32(rule), key
	c.impossible = c.impossible || !c.state.EventClock && c.ahead()
	return nil
}

// timeState ends the stay in the state that the step leaves, and begins the next.
func (c *check) timeState() {
	if len(c.set.timeouts) == 0 && !c.state.EventClock && !c.WentLive && !c.set.KeepsIdle() {
		return
	}
	from := string(appendText(nil, c.From))
	limit, listed := c.set.timeouts[c.To]
	if !listed {
		limit = c.Idle
	}
	if c.Unseen != nil && !c.Unseen.Missed {
		c.timeStateUnseen(limit, listed)
		return
	}
	if (listed && c.From == c.To || c.Stays) && c.deadline(StateTimeout, from) >= 0 {
		return
	}
	if c.close(StateTimeout, from); limit > 0 {
		c.open(StateTimeout, string(appendText(nil, c.To)), value{n: numberOf(limit)})
	}
}
