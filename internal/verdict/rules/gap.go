package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// bridge is what Check does for a step that stands for steps which nobody has seen. No rule applies to it, and totals lack
// those steps. The stay in the state is over, and so are the deadlines that those steps may have met: none of them is known to
// be late.
func (c *check) bridge() {
	c.state.Incomplete |= 1<<len(c.set.rules) - 1
	c.state.Deadlines = slices.DeleteFunc(c.state.Deadlines, func(d *statev1.RuleDeadline) bool {
		over := uint(d.Rule) >= uint(len(c.set.rules)) || slices.ContainsFunc(c.set.rules[d.Rule].Expect, c.Gap)
		if over && d.Overdue && !d.Unreported {
			f := c.findLate(d)
			f.Withdrawn, f.Reason = true, noTotals
		}
		return over
	})
}
