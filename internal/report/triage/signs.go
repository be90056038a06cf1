package triage

import (
	"fmt"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// cannotFail reports whether a rule limits a sum whose amounts have all led away from the limit.
func cannotFail(c *typesv1.RuleCounts) bool {
	return c.GetAwayFromLimit() && !c.GetTowardLimit() && c.GetBroken() <= c.GetWithdrawn()
}

func whyCannotFail(r *typesv1.Rule) string {
	meant, negative := rules.OtherSign(r)
	sign := "positive"
	if negative {
		sign = "negative"
	}
	return fmt.Sprintf("Rule %q cannot reach its limit, since the amounts that it limits have all been %s. You probably mean: %s", r.GetName(), sign, meant)
}
