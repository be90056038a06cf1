package spextest

import (
	"context"
	"fmt"

	"github.com/spexio/spex/client"
)

// reportRules reports the rules that were violated, unchecked or never applied. It returns whether one was violated.
func (c *config) reportRules(ctx context.Context, m client.Manager) (violated bool, err error) {
	resp, err := m.Deviations(ctx, "", 1)
	if err != nil {
		return false, err
	}
	for _, r := range resp.GetRules() {
		n, outcome := r.GetCounts(), ""
		violations := n.GetBroken() + n.GetOverdue() - min(n.GetWithdrawn(), n.GetOverdue())
		switch {
		case violations > 0:
			violated, outcome = true, "RULE VIOLATED"
		case n.GetUnchecked() > 0:
			outcome = "rule unchecked"
		case n.GetPassed() == 0:
			outcome = "no test has decided the rule"
		default:
			continue
		}
		fmt.Fprintf(c.output, "spextest: %s: %s: %s (%d violated, %d unchecked, %d passed)\n", r.GetSpec(), outcome, r.GetRule().GetName(), violations, n.GetUnchecked(), n.GetPassed())
		for _, o := range r.GetOccurrences() {
			fmt.Fprintf(c.output, "  %s\n", o.GetFinding().GetExplanation())
		}
	}
	return violated, nil
}
