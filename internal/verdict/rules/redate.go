package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Opener has the times that are known about an adoption or a resync which has opened a deadline. They are Unix nanoseconds, or 0 if
// unknown.
type Opener struct {
	// After is a time at which the unseen steps had not begun. Entered is by when the instance had entered its state, and Progressed by
	// when it had made its last progress, according to its rows.
	After, Entered, Progressed int64
}

// Redate moves back the start of the deadlines that count from an adoption or a gap, if the rows of a database tell an earlier time. It
// reports whether it has moved any. An overdue deadline stays as it was reported.
//
// st is a step that would adopt the instance in its present state, with those rows. openerOf describes the step seq that has opened a
// deadline, and returns nil for an ordinary step.
func (s *Set) Redate(state *statev1.RuleState, st *Step, openerOf func(seq uint64) *Opener) (moved bool) {
	var anew *stepCheck
	for _, d := range state.GetDeadlines() {
		if d.Overdue || d.CountsFrom == typesv1.CountsFrom_COUNTS_FROM_ROWS {
			continue
		}
		opener := openerOf(d.Seq)
		if opener == nil {
			continue
		}
		if anew == nil {
			anew = new(s.newCheck(nil, st))
			anew.decideDeadlinesAfterGap()
		}
		since, within := anew.startOf(d, opener)
		if since <= opener.After || since >= d.Due-d.Within {
			continue
		}
		dated := (&Step{Now: st.Now, EventTime: since, ByEvents: true}).Deadline(within)
		d.Happened, d.Within, d.Due, d.EventDue = since, within, dated.Due, dated.EventDue
		d.CountsFrom, moved = typesv1.CountsFrom_COUNTS_FROM_ROWS, true
	}
	return moved
}

// startOf returns by when deadline d had begun according to the rows, or 0 if they do not tell, and how long it lasts. c must have adopted
// the instance anew on an empty rule state, so that it has the deadlines that the rows imply.
func (c *stepCheck) startOf(d *statev1.RuleDeadline, opener *Opener) (since, within int64) {
	if d.Rule == StateTimeout {
		if _, listed := c.set.timeouts[c.To]; listed {
			return opener.Entered, d.Within
		}
		return opener.Progressed, d.Within
	}
	i := c.deadlineIndex(int(d.Rule), d.Key)
	if i < 0 || c.state.Deadlines[i].CountsFrom != typesv1.CountsFrom_COUNTS_FROM_ROWS {
		return 0, 0
	}
	return c.state.Deadlines[i].Happened, c.state.Deadlines[i].Within
}

// CompleteAdoption decides which deadlines run for the rules that an adoption below feature.Proof has left unchecked, and reports whether
// there were such rules. st is a step that would adopt the instance in its present state. The instance must have kept that state since its
// adoption, and taken lists the actions of its steps since then.
func (s *Set) CompleteAdoption(state *statev1.RuleState, st *Step, taken []string) (changed bool) {
	c := s.newCheck(state, st)
	wasTaken := func(action string) bool { return slices.Contains(taken, action) }
	for _, r := range s.rules {
		if len(r.Expect) == 0 || c.state.Unchecked&^c.state.Late&r.bit() == 0 {
			continue
		}
		inDoubt := slices.ContainsFunc(c.state.Doubts, func(d *statev1.DeadlineDoubt) bool { return int(d.Rule) == r.index })
		runs := slices.ContainsFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool { return int(d.Rule) == r.index })
		if inDoubt || runs || slices.ContainsFunc(slices.Concat(r.Actions, r.Expect), wasTaken) {
			continue
		}
		c.decideRuleDeadlines(r, &statev1.DeadlineDoubt{Rule: uint32(r.index), Seq: st.Seq}, nil)
		changed = true
	}
	return changed
}
