package mine

import (
	"cmp"
	"math"
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// withoutImplied removes the candidates that others imply, together with the transitions.
func (s *sample) withoutImplied(found []*candidate) []*candidate {
	timeouts, equals := map[string]float64{}, map[[2]string]bool{}
	for _, c := range found {
		if c.grade() != holds {
			continue
		} else if c.form == timeoutForm {
			timeouts[c.State] = c.Timeout.Seconds()
		} else if c.form == equalForm || c.form == sameForm {
			equals[[2]string{c.Actions[0], c.about}] = true
		}
	}
	var kept []*candidate
	for i, c := range found {
		implied := c.form == deadlineForm && s.timeoutsImply(c, timeouts) ||
			c.form == balanceForm && slices.ContainsFunc(c.amounts, func(sum [2]string) bool { return equals[sum] })
		for j, other := range found {
			implied = implied || i != j && other.grade() >= c.grade() && other.implies(c) && (j < i || other.grade() > c.grade() || !c.implies(other))
		}
		if !implied {
			kept = append(kept, c)
		}
	}
	return kept
}

// implies reports whether a candidate says all that another one of the same action does.
func (c *candidate) implies(other *candidate) bool {
	if c.form == timeoutForm || !slices.Equal(c.Actions, other.Actions) {
		return false
	}
	equality := func(c *candidate) bool { return c.form == equalForm || c.form == sameForm }
	switch {
	case other.form == earlierForm:
		return c.form != earlierForm && slices.Equal(c.earlier, other.earlier) && (other.Per == nil || slices.Equal(c.Per, other.Per))
	case other.form == boundForm:
		return c.form == sameForm && c.about == other.about && len(other.operands) == 2
	case equality(c) && equality(other):
		return c.about == other.about || c.operands != nil && slices.Equal(c.operands, other.operands) && slices.Equal(c.Per, other.Per)
	}
	return false
}

// timeoutsImply reports whether an instance cannot avoid the expected step without a timeout, which comes about as soon.
func (s *sample) timeoutsImply(c *candidate, timeouts map[string]float64) bool {
	if c.Per != nil {
		return false
	}
	from := s.targets(c.Actions[0])
	if c.opens != nil && c.opens.field == nil {
		from = []string{c.opens.value}
	}
	for state := range s.reach(from, c.Expect...) {
		if limit, is := timeouts[state]; !is || limit > margin*c.limit {
			return false
		}
	}
	return true
}

// impliedTimeouts returns the timeouts among the proposed whose state is entered only with a deadline that is no longer, and is met only
// by leaving. Not so if instances are adopted, which have timeouts but no deadlines.
func (s *sample) impliedTimeouts(proposed []*candidate) (implied []*candidate) {
	if slices.ContainsFunc(s.instances, func(in *instance) bool { return in.adopted }) {
		return nil
	}
	for _, t := range proposed {
		if t.form == timeoutForm && t.State != s.initial && slices.ContainsFunc(proposed, func(c *candidate) bool {
			covers := c.form == deadlineForm && c.Per == nil && c.opens == nil && c.limit <= t.Timeout.Seconds()
			for action, ways := range s.byAction {
				covers = covers && !slices.ContainsFunc(ways, func(w spec.Transition) bool {
					return w.To == t.State && (w.From != w.To && action != c.Actions[0] || slices.Contains(c.Expect, action))
				})
			}
			return covers
		}) {
			implied = append(implied, t)
		}
	}
	return implied
}

// unified gives the equality of a field the longer formula that it has at another action, if the further sum is always 0 here.
// Then both are one rule.
func (s *sample) unified(found []*candidate) []*candidate {
	for _, c := range found {
		for _, o := range found {
			if c.form != equalForm || o.form != equalForm || c.about != o.about || !slices.Equal(c.Per, o.Per) || len(o.amounts) != len(c.amounts)+1 {
				continue
			}
			further := o.amounts[len(o.amounts)-1]
			sum := path("sum", further[0], further[1])
			if (o.Require == c.Require+" + "+sum || o.Require == c.Require+" - "+sum) && !s.enables(s.reach(s.targets(further[0])), c.Actions[0]) {
				c.Require, c.says, c.fields, c.amounts, c.totals = o.Require, o.says, o.fields, o.amounts, true
			}
		}
	}
	return found
}

// merged joins the candidates that differ only in their action. Deadlines stay apart, since one that is open keeps others from opening.
func merged(found []*candidate) (list []*candidate) {
	for _, c := range found {
		i := slices.IndexFunc(list, func(o *candidate) bool {
			sameCondition := o.Require == c.Require && o.When == c.When && slices.Equal(o.Per, c.Per)
			// The exceptions of one action must not switch off what always held for another.
			sameEvidence := o.form == c.form && o.grade() == c.grade() && (o.Broken == 0) == (c.Broken == 0)
			return c.Require != "" && sameCondition && sameEvidence && len(o.Actions)+len(c.Actions) <= spec.MaxRuleActions
		})
		if i < 0 {
			list = append(list, c)
			continue
		}
		if list[i].Actions = append(list[i].Actions, c.Actions...); c.Support > list[i].Support {
			list[i].Support, list[i].Broken = c.Support, c.Broken
		}
	}
	return list
}

// repetition is what is left of the strength of a rule for each stronger one of its form, and again for each with its first action. Another
// kind of rule, or one about other steps, finds other faults.
const repetition = 0.9

// maxRanked bounds the candidates whose places depend on those before them.
const maxRanked = 200

// ranked sorts candidates: the hints, and then the strongest first.
func ranked(found []*candidate) (list []*candidate) {
	isHint := func(c *candidate) bool { return c.hint != nil }
	list, found = only(found, isHint, true), only(found, isHint, false)
	slices.SortStableFunc(found, func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(b.grade(), a.grade()), cmp.Compare(b.strength(), a.strength()))
	})
	forms, actions := map[form]int{}, map[string]int{}
	for len(found) > 0 && len(list) < maxRanked {
		score := func(c *candidate) float64 {
			before := 0
			if c.form != timeoutForm {
				before = forms[c.form] + actions[c.Actions[0]]
			}
			return c.strength()*math.Pow(repetition, float64(before)) + 1000*float64(c.grade())
		}
		top, most := 0, 0.0
		for i, c := range found {
			if s := score(c); i == 0 || s > most {
				top, most = i, s
			}
		}
		c := found[top]
		forms[c.form]++
		for _, action := range c.Actions {
			actions[action]++
		}
		list, found = append(list, c), slices.Delete(found, top, top+1)
	}
	return append(list, found...)
}
