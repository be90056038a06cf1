package rules

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decides what unseen steps did to deadlines. From feature.Proof on, it goes by the graph of the transitions and by the rows of a
// backfill. A deadline runs if it is open on every path that they allow, and counts from the latest time at which it can have begun. If the
// paths differ, the rule is unchecked, and a DeadlineDoubt keeps what a later backfill needs to decide.
//
// # Deadlines after an adoption
//
// Take the rule "pay expects ship". An order that is adopted as paid has had pay and no ship on every path, so its deadline runs.
//
//   - A deadline that is open on no path does not run. But if a row has opened it, and the row that would have met it is absent, the rows
//     contradict the graph, and the rule is unchecked.
//   - The rule is also unchecked if the deadline is open on only some paths, or if its when, within or key is unknown.
//   - An order that is adopted as cancelled gets no deadline, since no expected action can follow. That does not hold for a rule with an
//     action that has rows or only keeps states: a shipped order may still await the capture of its payment.
//   - A backfill in several parts tells nothing about deadlines.
//
// A deadline or a timeout counts from the first of these times that is known:
//
//  1. The time of the child row or the opening values that stand for the step.
//  2. The time at which the instance's own row came to its state, unless a later action within that state may have begun the wait.
//  3. The time of the adoption. Redate replaces it if the rows tell a time later.
//
// # Deadlines after a gap
//
// New deadlines run as after an adoption, and the end of the gap is the third time. A step with spec.Missed counts as a gap. A gap alone
// withdraws no finding. What becomes of a deadline that was open before the gap depends on the expected step:
//
//   - If it has not come, the deadline keeps running.
//   - If it came in time, the deadline is met, and its finding is withdrawn.
//   - If its row shows that it came after the deadline, that is a finding.
//   - If it may have come, or came at an unknown time, an existing finding stays. Without one, the rule is unchecked.
//
// A step with spec.Missed differs in the last case, from feature.MissedInTime on. The finding relied on a sender that reports every step,
// which this one has not done. So it is withdrawn, unless the deadline had passed by the last reported step, and the rule is unchecked.

// Unseen is what is known about the unreported steps that an adoption, a resync or a step with spec.Missed stands for. For example, an
// order that was unpaid before a gap is shipped after it: Graph shows that pay and ship have happened, and Entered may tell by when. Times
// are Unix nanoseconds.
type Unseen struct {
	// Graph has the transitions that the unseen steps can have taken.
	Graph *Graph
	// Since is when the instance entered the state that it had before the unseen steps. Heard is when its last step before them happened.
	Since, Heard int64
	// Entered is by when the instance had entered its present state, and Progressed by when it had made its last progress. Each is 0
	// if the rows do not tell.
	Entered, Progressed int64
	// Stayed is set if the instance has not left its state during the unseen steps. NoProgress is set if it has not even taken a step that
	// restarts the transition timeout.
	Stayed, NoProgress bool
	// Guessed is set if the present state is only one of several that the instance may be in.
	Guessed bool
	// Missed is set if the sender has left the steps out although it had no gap.
	Missed bool
	// DoubtsFindings is set with Missed from feature.MissedInTime on. A deadline that the steps may have met in time then loses its finding.
	DoubtsFindings bool
	// GoesBack is set if no path leads from the state before the unseen steps to the present one.
	GoesBack bool
	// LeavesOpen is set from feature.LeftOpen on. Unseen steps can then leave a deadline open, or in doubt, even in a state after which no
	// expected action can come.
	LeavesOpen bool
	// Backfill is nil unless a backfill has come in one part. Keys identifies the rows that the instance knew before it, by PastRow.Once.
	Backfill *statev1.PastPart
	Keys     []uint64
}

// BackfillCovers reports whether a backfill, which may be nil, supplies the steps or the opening values of the given action.
func BackfillCovers(past *statev1.PastPart, action string) bool {
	return slices.Contains(past.GetActions(), action) || slices.Contains(past.GetOpeningActions(), action)
}

// CountsFrom says from which kind of time a deadline counts that unseen steps have opened: the time in the rows, the adoption, or the end
// of a gap. told is the time that the rows give, or 0.
func CountsFrom(adopted bool, told int64) typesv1.CountsFrom {
	switch {
	case told != 0:
		return typesv1.CountsFrom_COUNTS_FROM_ROWS
	case adopted:
		return typesv1.CountsFrom_COUNTS_FROM_ADOPTION
	}
	return typesv1.CountsFrom_COUNTS_FROM_GAP
}

// decideDeadlinesAfterGap keeps, ends or opens the deadlines of all rules at a step that stands for unseen steps. c.Unseen must be set.
func (c *stepCheck) decideDeadlinesAfterGap() {
	missed := c.Unseen.Missed
	if missed && !c.state.EventClock { // the step before shows what had passed by then, whether the timers have run or not
		c.expire(min(c.Unseen.Heard, c.Now))
	}
	for _, r := range c.set.rules {
		if len(r.Expect) == 0 {
			continue
		}
		doubt := &statev1.DeadlineDoubt{
			Rule: uint32(r.index), Seq: c.Seq, From: c.From, Since: c.Unseen.Since, KeysTell: true, OtherReason: c.state.Unchecked&r.bit() != 0,
		}
		earlier := c.takeDoubt(r)
		if missed { // a forbidden step ends no doubt, and leaves one that lasts
			earlier, doubt.OtherReason = nil, true
		}
		c.decideRuleDeadlines(r, earlier, doubt)
	}
}

// Resolve uses a backfill that comes without a step to decide about the deadlines that earlier unseen steps have left in doubt. st has the
// present state and time of the instance, and the backfill in st.Unseen.
func (s *Set) Resolve(state *statev1.RuleState, st *Step) Result {
	c := s.newCheck(state, st)
	for _, r := range s.rules {
		doubt := c.takeDoubt(r)
		if doubt == nil {
			continue
		}
		c.Seq, c.From, c.Action = doubt.Seq, doubt.From, spec.Resync
		if doubt.From == "" {
			c.Action = spec.Initialisation
		}
		c.decideRuleDeadlines(r, doubt, nil)
	}
	return c.result()
}

// takeDoubt removes the DeadlineDoubt of rule r from the rule state and returns it, or returns nil if there is none.
func (c *stepCheck) takeDoubt(r *rule) *statev1.DeadlineDoubt {
	i := slices.IndexFunc(c.state.Doubts, func(d *statev1.DeadlineDoubt) bool { return int(d.Rule) == r.index })
	if i < 0 {
		return nil
	}
	doubt := c.state.Doubts[i]
	c.state.Doubts = slices.Delete(c.state.Doubts, i, i+1)
	return doubt
}

// endDoubt drops the DeadlineDoubt of a rule at a step that concerns the rule, since the steps of a later backfill could not be ordered
// around that step. The rule stays unchecked, unless the step meets the one deadline that was in doubt.
func (c *stepCheck) endDoubt(u actionRole) {
	doubt := c.takeDoubt(u.rule)
	if len(doubt.GetDeadlines()) != 1 || doubt.OtherReason {
		return
	}
	if u.closes && len(u.Per) == 0 && c.inTime(doubt.Deadlines[0]) {
		c.state.Unchecked &^= u.bit()
	}
}

// decideRuleDeadlines keeps, ends or opens the deadline of rule r for each key, after unseen steps. earlier is the doubt that older unseen
// steps have left, and fresh describes new ones. One of the two may be nil. If a deadline cannot be decided, the rule state keeps a doubt,
// and new unseen steps leave the rule unchecked.
func (c *stepCheck) decideRuleDeadlines(r *rule, earlier, fresh *statev1.DeadlineDoubt) {
	doubt := cmp.Or(earlier, fresh)
	suspended := doubt.Deadlines
	c.state.Deadlines = append(c.state.Deadlines, suspended...)
	doubt.Deadlines = nil
	rows := c.unseenRows(r, doubt)
	var why *unknownReason
	for _, key := range rows.keys {
		q := deadlineInference{stepCheck: c, rule: r, doubt: doubt, key: key, from: doubt.From, rows: rows, stayed: earlier == nil && c.Unseen.Stayed}
		if i := c.deadlineIndex(r.index, key); i >= 0 {
			q.old = c.state.Deadlines[i]
		}
		openedSince := earlier != nil && q.old.GetCountsFrom() != 0 && q.old.Seq >= earlier.Seq
		decidedBefore := openedSince && !slices.Contains(suspended, q.old)
		if decidedBefore && fresh == nil {
			continue
		}
		if decidedBefore {
			q.from, q.rows = fresh.From, c.unseenRows(r, fresh)
		}
		why = cmp.Or(why, q.decide())
	}
	if why == nil {
		if !doubt.OtherReason {
			c.state.Unchecked &^= r.bit()
		}
		return
	}
	c.state.Doubts = append(c.state.Doubts, doubt)
	if fresh != nil {
		c.uncheck(r, why)
	}
}

// openUnseen opens the deadline that an unseen step has begun. told is by when that step had happened, or 0 to count from the current step.
// adopted is set after an adoption, as opposed to a gap. It returns why the deadline cannot be opened, or nil.
func (c *stepCheck) openUnseen(rule int, key string, adopted bool, told int64, within value) *unknownReason {
	own := c.Step
	opener := *own
	if told != 0 {
		opener.EventTime, opener.Uncertainty = told, 0
	}
	c.Step = &opener
	why := c.open(rule, key, within)
	c.Step = own
	if why == nil {
		c.state.Deadlines[c.deadlineIndex(rule, key)].CountsFrom = CountsFrom(adopted, told)
	}
	return why
}

func (c *stepCheck) removeDeadline(d *statev1.RuleDeadline) {
	c.state.Deadlines = slices.DeleteFunc(c.state.Deadlines, func(o *statev1.RuleDeadline) bool { return o == d })
}

// withdrawIfInTime reports whether the expected step, which had come by the time by, is proved to have met deadline d. It withdraws the
// findings about d, and about the deadlines that d has replaced, for which that time is early enough. by is 0 if it is unknown.
func (c *stepCheck) withdrawIfInTime(d *statev1.RuleDeadline, by int64) bool {
	inTime := func(d *statev1.RuleDeadline) bool { return by != 0 && by <= d.EventDue }
	c.withdraw(d, 0, inTime)
	return inTime(d)
}

// withdrawUnproved withdraws the findings about deadline d, and about the deadlines that d has replaced, that fell due after the last
// reported step. The unseen steps may have met these in time. The result is thus the same whether or not the timers have run first.
func (c *stepCheck) withdrawUnproved(d *statev1.RuleDeadline) {
	isUnproved := func(due int64) bool { return c.Unseen.Heard != 0 && c.Unseen.Heard <= due }
	c.withdraw(d, unseen, func(d *statev1.RuleDeadline) bool { return isUnproved(d.EventDue) })
	d.Earlier = slices.DeleteFunc(slices.Clone(d.Earlier), func(e *statev1.ReplacedDeadline) bool { return isUnproved(e.EventDue) })
	if isUnproved(d.EventDue) {
		d.Overdue, d.Unreported = false, false
	}
}

// flagFindingInGap sets InGap on a deadline that was reported as overdue, if the gap may have begun before it fell due. It adds the updated
// finding to the result.
func (c *stepCheck) flagFindingInGap(d *statev1.RuleDeadline) {
	reported := d.Overdue && !d.Unreported
	inGap := !c.Unseen.Missed && c.Unseen.Heard <= d.EventDue
	if reported && inGap && !d.InGap {
		d.InGap = true
		c.flaggedInGap = append(c.flaggedInGap, c.set.lateFinding(d))
	}
}

// flagDeadlineInGap sets InGap on an open deadline that fell due before the end of the gap, so that its finding will mention the gap. It is
// for a deadline whose expected step is known not to have come in time.
func (c *stepCheck) flagDeadlineInGap(d *statev1.RuleDeadline) {
	if !d.Overdue && !c.Unseen.Missed && d.EventDue < c.time() {
		d.InGap = true
	}
}

// timeStateUnseen updates the timeout of the state after a gap or at an adoption. It keeps the running timeout if the unseen steps cannot
// have restarted it, and otherwise replaces it by one of limit nanoseconds, or by none for 0. listed is set if limit is the state's own
// timeout, as opposed to the transition timeout.
func (c *stepCheck) timeStateUnseen(limit int64, listed bool) {
	u := c.Unseen
	if i := c.deadlineIndex(StateTimeout, string(appendText(nil, c.From))); i >= 0 {
		d := c.state.Deadlines[i]
		if u.NoProgress || listed && u.Stayed {
			c.flagDeadlineInGap(d)
			return
		}
		c.removeDeadline(d)
		if c.From == c.To || !c.withdrawIfInTime(d, u.Entered) {
			c.flagFindingInGap(d)
		}
	}
	since := u.Progressed
	if listed {
		since = u.Entered
	}
	if limit > 0 {
		c.openUnseen(StateTimeout, string(appendText(nil, c.To)), c.From == "", since, value{n: numberOf(limit)})
	}
}
