package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyGap handles a step that stands for unseen steps, such as an adoption or the end of a gap. No rule is checked against it. Totals
// become incomplete, previous values become unknown, and deadlines are decided anew. If the unseen steps can only have kept the state, only
// the totals of their actions become incomplete.
func (c *stepCheck) applyGap() {
	missed := c.Unseen != nil && c.Unseen.Missed
	for _, r := range c.set.rules {
		switch {
		case c.leavesAlone(r):
		case missed || c.BackfillFollows && !c.WholePast:
			r.invalidateTotalsOf(c.state, c.Gap)
			c.recordGap(r, c.Gap)
		case !c.WholePast && !c.Stays:
			c.state.Incomplete |= r.bit()
			c.recordGap(r, anyAction)
		case r.counts(c.Gap):
			c.recordUnseen(r, c.Gap, c.gapReason())
		}
	}
	c.set.forgetPreviousFor(c.state, c.gapReason())
	if c.Unseen != nil {
		c.decideDeadlinesAfterGap()
	} else {
		c.dropDeadlinesLegacy()
	}
}

// dropDeadlinesLegacy decides about the deadlines after unseen steps below feature.Proof, where decideDeadlinesAfterGap does not apply. It drops the
// timeout of the state, unless the steps can only have kept the state, and each deadline that they may have met. A rule whose deadline they
// may have opened becomes unchecked.
func (c *stepCheck) dropDeadlinesLegacy() {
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
		if c.Ahead != nil && slices.ContainsFunc(r.Actions, c.Gap) && slices.ContainsFunc(r.Expect, c.Ahead) && c.deadlineIndex(r.index, "") < 0 &&
			!r.exempts(c.Step, instanceOperands) {
			c.uncheck(r, &unknownReason{reason: unseen})
		}
	}
}

// counts reports whether the rule reads a total of any action that some accepts.
func (r *rule) counts(some func(action string) bool) bool {
	return slices.ContainsFunc(r.totals, func(t *typesv1.Instruction) bool { return some(t.Action) })
}
