package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// bridge is what Check does for a step that stands for steps which nobody has seen. No rule applies to it, and totals lack
// those steps. If they can only have kept the state, only the totals of their actions are lacking.
func (c *check) bridge() {
	missed := c.Unseen != nil && c.Unseen.Missed
	for _, r := range c.set.rules {
		switch {
		case c.leavesAlone(r):
		case missed || c.PastFollows && !c.WholePast:
			r.lackSome(c.state, c.Gap)
			c.noteGap(r, c.Gap)
		case !c.WholePast && !c.Stays:
			c.state.Incomplete |= r.bit()
			c.noteGap(r, anyAction)
		case r.counts(c.Gap):
			c.overlook(r, c.Gap, c.gapReason())
		}
	}
	c.set.forgetFor(c.state, c.gapReason())
	if c.Unseen != nil {
		c.crossGap()
	} else {
		c.dropDeadlines()
	}
}

// dropDeadlines is crossGap below feature.Proof. The stay in the state is over, unless the steps can only have kept it. So are the
// deadlines that they may have met. A deadline that they may have opened cannot be checked.
func (c *check) dropDeadlines() {
	c.state.Deadlines = slices.DeleteFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool {
		over := !c.Stays
		if uint(d.Rule) < uint(len(c.set.rules)) {
			over = slices.ContainsFunc(c.set.rules[d.Rule].Expect, c.Gap)
		}
		if over {
			c.withdraw(d, noTotals, func(*statev1.RuleDeadline) bool { return true })
		}
		return over
	})
	for _, r := range c.set.rules {
		if c.Ahead != nil && slices.ContainsFunc(r.Actions, c.Gap) && slices.ContainsFunc(r.Expect, c.Ahead) && c.deadline(r.index, "") < 0 &&
			!r.exempts(c.Step, ofInstance) {
			c.uncheck(r, &cause{reason: unseen})
		}
	}
}

// counts reports whether the rule has a total of one of some actions.
func (r *rule) counts(some func(action string) bool) bool {
	return slices.ContainsFunc(r.totals, func(t *typesv1.Instruction) bool { return some(t.Action) })
}
