package workflows

import (
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/verdict/tally"
)

// maxRules bounds the rules with counts of their own: each one is five time series on each node.
const maxRules = 1000

// ruleTotals has Counts.Rules by specification.
type ruleTotals map[tally.Spec]map[string]judge.RuleActivity

// follow returns the totals of the first maxRules rules, and one for the other rules of each specification.
func (t ruleTotals) follow(specs []*spec) ruleTotals {
	next, room := ruleTotals{}, maxRules
	for i, s := range specs {
		of := s.Spec
		if i >= maxSpecs {
			of, room = tally.Spec{}, 0
		}
		for _, rule := range s.rules {
			if _, known := next[of][rule]; known {
				continue
			}
			if room--; room < 0 {
				rule = ""
			}
			if next[of] == nil {
				next[of] = map[string]judge.RuleActivity{}
			}
			next[of][rule] = t[of][rule]
		}
	}
	return next
}

// add counts for a rule, unless its specification is not followed.
func (t ruleTotals) add(name judge.RuleName, a *judge.RuleActivity) {
	for _, rule := range []string{name.Rule, ""} {
		if n, ok := t[name.Spec][rule]; ok {
			t[name.Spec][rule] = judge.RuleActivity{
				Passed: n.Passed + a.Passed, Broken: n.Broken + a.Broken, Overdue: n.Overdue + a.Overdue,
				Withdrawn: n.Withdrawn + a.Withdrawn, Unchecked: n.Unchecked + a.Unchecked,
			}
			return
		}
	}
}
