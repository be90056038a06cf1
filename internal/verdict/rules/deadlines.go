package rules

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StateTimeout takes the place of a rule's index in a deadline that limits the stay in a state, and so belongs to no rule.
const StateTimeout = -1

// minTime is earlier than every real time, so no deadline has passed by then.
const minTime = math.MinInt64

// OwnsTimeout reports whether the Set alone decides when an instance in the named state times out, so that the caller must not apply the
// transition timeout. A program may continue an instance that has an event clock, so the transition timeout of such an instance also passes
// by the cluster's clock, unless event times have already made it pass.
func (s *Set) OwnsTimeout(state *statev1.RuleState, name string) bool {
	_, listed := s.timeouts[name]
	return listed || (state.GetEventClock() || s.KeepsTransitionTimeout()) && slices.ContainsFunc(state.GetDeadlines(), func(d *statev1.RuleDeadline) bool {
		return d.Rule == StateTimeout && (d.Overdue || !state.EventClock)
	})
}

// HasPendingDeadline reports whether an instance in the named state has an open deadline that the cluster's clock can make pass. The
// transition timeout does not count.
func (s *Set) HasPendingDeadline(state *statev1.RuleState, name string) bool {
	_, listed := s.timeouts[name]
	return !state.GetEventClock() && slices.ContainsFunc(state.GetDeadlines(), func(d *statev1.RuleDeadline) bool {
		return !d.Overdue && (d.Rule != StateTimeout || listed || !s.KeepsTransitionTimeout())
	})
}

// Next returns the due time, in Unix nanoseconds, of the earliest deadline that is not overdue yet. ok is false if there is none, or if
// only event times make the instance's deadlines pass.
func Next(state *statev1.RuleState) (due int64, ok bool) {
	for _, d := range state.GetDeadlines() {
		if !d.Overdue && !state.EventClock && (!ok || d.Due < due) {
			due, ok = d.Due, true
		}
	}
	return due, ok
}

// Expire flags the deadlines that were due before now as overdue, and returns a finding for each. It changes state in place. now is in Unix
// nanoseconds, and is an event time if the instance has an event clock.
func (s *Set) Expire(state *statev1.RuleState, now int64) Result {
	c := s.newCheck(state, nil)
	c.expire(now)
	return c.result()
}

func (c *stepCheck) expire(now int64) {
	for _, d := range c.state.Deadlines {
		if !d.Overdue && d.Due < now {
			c.addLateFinding(d)
			d.Overdue = true
		}
	}
}

// addLateFinding adds the finding that the deadline d was missed to the result, and returns that finding.
func (c *stepCheck) addLateFinding(d *statev1.RuleDeadline) *typesv1.Finding {
	f := c.set.lateFinding(d)
	c.findings = append(c.findings, f)
	if d.Unordered {
		c.unordered = append(c.unordered, f)
	}
	return f
}

// lateFinding builds the finding that the deadline d was missed. Its kind is Overdue for a rule, and Timeout for the stay in a state.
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

// inTime reports whether the step came in time for the deadline d. It also records in c if the step's time cannot be true.
func (c *stepCheck) inTime(d *statev1.RuleDeadline) bool {
	met, impossible := c.Meets(d, c.state.EventClock)
	c.impossible = c.impossible || impossible
	return met
}

// mayBeRunning reports whether the deadline d may not have passed when the step happened.
func (c *stepCheck) mayBeRunning(d *statev1.RuleDeadline) bool { return c.inTime(d) || c.MayMeet(d) }

// withdraw takes back the reported findings about the deadline d, and about the deadlines that d has replaced in migrations, as far as
// excused accepts each deadline. reason goes into the withdrawals, and is 0 if the step came in time.
func (c *stepCheck) withdraw(d *statev1.RuleDeadline, reason typesv1.UncheckedReason, excused func(*statev1.RuleDeadline) bool) {
	one := func(d *statev1.RuleDeadline) {
		if d.Overdue && !d.Unreported && excused(d) {
			f := c.addLateFinding(d)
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

// deadlineIndex returns the index of the deadline of a rule and key in the rule state, or -1.
func (c *stepCheck) deadlineIndex(rule int, key string) int {
	return slices.IndexFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool { return int(d.Rule) == rule && d.Key == key })
}

// close is end for the step that the deadline awaits. If nothing tells whether that step was in time, the rule neither passes nor fails.
func (c *stepCheck) close(rule int, key string) {
	i := c.deadlineIndex(rule, key)
	if i < 0 || !c.MayMeet(c.state.Deadlines[i]) || c.inTime(c.state.Deadlines[i]) {
		c.end(rule, key)
		return
	}
	d := c.state.Deadlines[i]
	c.state.Deadlines = slices.Delete(c.state.Deadlines, i, i+1)
	c.withdraw(d, ImpossibleTime, c.MayMeet)
	c.maybeMet = append(c.maybeMet, c.set.lateFinding(d))
}

// end ends the deadline of a rule and key at this step, if there is one. If the step is in time, the rule passes and an earlier finding
// is withdrawn. Otherwise end adds the finding that the deadline was missed, unless it was reported before.
func (c *stepCheck) end(rule int, key string) {
	i := c.deadlineIndex(rule, key)
	if i < 0 {
		return
	}
	d, bit := c.state.Deadlines[i], uint64(1)<<uint(rule) // 0 for StateTimeout
	c.state.Deadlines, c.spareDeadline = slices.Delete(c.state.Deadlines, i, i+1), d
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
	if f := c.addLateFinding(d); c.EventTime != 0 {
		f.Deadline = timestamppb.New(time.Unix(0, min(d.Due, d.EventDue)))
	}
}

// owesReport reports whether a deadline still needs a finding: it was overdue at a migration, and no version has reported it.
func owesReport(d *statev1.RuleDeadline) bool {
	return d.Unreported && len(d.Earlier) == 0 && !d.Repeats
}

// abandonDeadlines drops the deadlines of r that the step may have met, where its action or key is uncertain, and withdraws their findings.
// keys selects the keys that the step may have had. It reports whether it dropped any deadline.
func (c *stepCheck) abandonDeadlines(r *rule, keys func(string) bool) bool {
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

// open starts a deadline for a rule and key, which falls due after the duration within. If such a deadline is still running, the step
// counts as a retry and does not restart it. open returns why it cannot start the deadline, or nil.
func (c *stepCheck) open(rule int, key string, within value) *unknownReason {
	if i := c.deadlineIndex(rule, key); i >= 0 && c.mayBeRunning(c.state.Deadlines[i]) {
		return nil
	}
	c.end(rule, key)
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
		return &unknownReason{reason: missing, field: "event_time", seq: c.Seq}
	case rule != StateTimeout && key != "" && (keys >= spec.MaxKeys || size > spec.MaxTotalsBytes):
		return &unknownReason{reason: overLimit}
	}
	d := c.spareDeadline
	if d == nil {
		d = &statev1.RuleDeadline{}
	}
	c.state.Deadlines, c.spareDeadline = append(c.state.Deadlines, d), nil
	*d = c.Step.deadline(within.n, c.state.EventClock)
	d.Rule, d.Key = int32(rule), key
	c.impossible = c.impossible || !c.state.EventClock && c.isDatedAhead()
	return nil
}

// updateStateTimeout ends the timeout of the state that the step leaves, and starts the timeout of the state that it enters. The old
// timeout keeps running if the step is no progress, or stays in a state that has a timeout of its own.
func (c *stepCheck) updateStateTimeout() {
	if len(c.set.timeouts) == 0 && !c.state.EventClock && !c.WentLive && !c.set.KeepsTransitionTimeout() {
		return
	}
	from := string(appendText(nil, c.From))
	limit, listed := c.set.timeouts[c.To]
	if !listed {
		limit = c.TransitionTimeout
	}
	if c.Unseen != nil && !c.Unseen.Missed {
		c.timeStateUnseen(limit, listed)
		return
	}
	if (listed && c.From == c.To || c.Stays) && c.deadlineIndex(StateTimeout, from) >= 0 {
		return
	}
	if c.close(StateTimeout, from); limit > 0 {
		c.open(StateTimeout, string(appendText(nil, c.To)), value{n: numberOf(limit)})
	}
}
