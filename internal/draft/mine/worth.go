package mine

import (
	"slices"
	"strings"
)

// worthy returns the mined candidates that catch a plausible fault which the transitions and the others miss, and counts the rest.
func (s *sample) worthy(found []*candidate) []*candidate {
	kept := slices.Clone(found)
	for _, c := range found {
		if c.grade() == refuted || s.earnsPlace(c, kept) {
			continue
		}
		kept = slices.DeleteFunc(kept, func(o *candidate) bool { return o == c })
		part := s.atClosing(c)
		if part != nil {
			kept = append(kept, part)
		}
		isWhole := part != nil && part.Require == c.Require && len(part.Actions) == len(c.Actions)
		if !isWhole {
			s.leftOut++
		}
	}
	return kept
}

// earnsPlace decides on one candidate. kept has those that are not left out so far.
func (s *sample) earnsPlace(c *candidate, kept []*candidate) bool {
	others := only(kept, func(o *candidate) bool { return o != c && o.grade() == holds }, true)
	switch c.form {
	case unchangedForm:
		return false
	case presenceForm:
		return c.sign != nil && c.signMatters(others)
	case sameForm:
		hasCaughtOne := c.Broken > 0 && c.grade() == holds
		return hasCaughtOne || !s.saysUnchanged(c)
	case boundForm:
		return c.totals || !slices.ContainsFunc(others, c.isPartOf)
	case onceForm:
		return c.Broken > 0 || c.Per != nil || s.isCommon(c, s.mayRepeat)
	case earlierForm:
		maySkip := func(in *instance, at int) bool { return s.maySkip(in, at, c.about, others) }
		return c.Broken > 0 || s.isAboutParts(c) || s.isCommon(c, maySkip)
	}
	return true
}

// signMatters reports whether a wrong sign overdraws a level, or slips through a total or a limit of another rule.
func (c *candidate) signMatters(others []*candidate) bool {
	f := c.fields[0]
	return f.level || slices.ContainsFunc(others, func(o *candidate) bool {
		return slices.ContainsFunc(c.Actions, func(action string) bool {
			isLimited := o.form == boundForm && o.about == f.name && slices.Contains(o.Actions, action)
			return isLimited || slices.Contains(o.amounts, [2]string{action, f.name})
		})
	})
}

// isPartOf reports whether an equality at the same steps reads both amounts of a limit, and so sees a change of either.
func (c *candidate) isPartOf(other *candidate) bool {
	if other.form != equalForm || !slices.Equal(c.Actions, other.Actions) {
		return false
	}
	return c.operands != nil && !slices.ContainsFunc(c.operands, func(x string) bool { return !slices.Contains(other.operands, x) })
}

// saysUnchanged reports whether a rule of sameForm only says that a column stays as it is: from one step with an action to the next,
// or in an export that repeats a text in each row.
func (s *sample) saysUnchanged(c *candidate) bool {
	if c.after == "" {
		return false
	}
	if slices.Equal(c.Actions, []string{c.after}) {
		return true
	}
	return s.isRepeated(s.fields[c.about])
}

// isAboutParts reports whether a rule has a key that tells the steps of an instance apart. With a text that the rows only repeat as its
// key, a rule says that this text is unchanged.
func (s *sample) isAboutParts(c *candidate) bool {
	if c.Per == nil {
		return false
	}
	key := s.fields[c.Per[0]]
	hasSeveral := func(in *instance, at int) bool {
		first := in.steps[at]
		return slices.ContainsFunc(in.steps[at:], func(st step) bool { return st.action == first.action && st.key(key) != first.key(key) })
	}
	return !s.isRepeated(key) || s.isCommon(c, hasSeveral)
}

// isRepeated reports whether most steps repeat a text of the step before them.
func (s *sample) isRepeated(f *field) bool {
	if f.isAmount() || len(s.carriers(f)) <= 2 {
		return false
	}
	pairs, same := 0, 0
	for _, in := range s.instances {
		for i := 1; i < len(in.steps); i++ {
			pairs++
			if text := in.steps[i].key(f); text != "" && text == in.steps[i-1].key(f) {
				same++
			}
		}
	}
	return 2*same > pairs
}

// isCommon reports whether a test holds for an action of a rule in one of nearlyShare instances or more. The test gets the first step
// with that action, and may try a fault there.
func (s *sample) isCommon(c *candidate, test func(in *instance, at int) bool) bool {
	return slices.ContainsFunc(s.actions, func(a *action) bool {
		if !slices.Contains(c.Actions, a.name) {
			return false
		}
		tried := a.instances[:min(len(a.instances), fewInstances)]
		missed := 0
		for _, in := range tried {
			at := slices.IndexFunc(in.steps, func(st step) bool { return st.action == a })
			if at < 0 || in.adopted || test(in, at) { // no transition checks what came before an adoption
				missed++
			}
		}
		return nearlyShare*missed >= len(tried)
	})
}

// mayRepeat reports whether the transitions let an instance take one of its steps again, at once or later.
func (s *sample) mayRepeat(in *instance, at int) bool {
	again := in.steps[at]
	return slices.ContainsFunc(in.steps[at:], func(st step) bool { return s.next(st.state, again) != "" })
}

// maySkip reports whether the transitions and some rules let an instance come to one of its steps without an earlier action. Either
// only that action is missing, or the step comes at any time before it.
func (s *sample) maySkip(in *instance, at int, earlier string, rules []*candidate) bool {
	isEarlier := func(st step) bool { return st.action.name == earlier }
	first := slices.IndexFunc(in.steps[:at], isEarlier)
	if first < 0 {
		return true
	}
	state := in.state
	for i, st := range in.steps[:first+1] {
		if s.next(state, in.steps[at]) != "" && s.allows(in.state, append(in.steps[:i:i], in.steps[at]), rules) {
			return true
		}
		state = st.state
	}
	return s.allows(in.state, slices.DeleteFunc(slices.Clone(in.steps[:at+1]), isEarlier), rules)
}

// allows reports whether some steps from a state keep to the transitions, and to the rules that ask for an earlier action.
func (s *sample) allows(state string, steps []step, rules []*candidate) bool {
	done := map[string]bool{}
	for _, st := range steps {
		state = s.next(state, st)
		if state == "" {
			return false
		}
		if done[st.action.name] {
			continue
		}
		for _, r := range rules {
			if r.form == earlierForm && slices.Contains(r.Actions, st.action.name) && !done[r.about] {
				return false
			}
		}
		done[st.action.name] = true
	}
	return true
}

// next returns the state to which the action of a step leads from a state, or "". Of several, it prefers that of the step.
func (g graph) next(from string, st step) (to string) {
	for _, t := range g.leaving[from] {
		if t.Action == st.action.name && to != st.state {
			to = t.To
		}
	}
	return to
}

// movesWith reports whether two mined rules say the same of two columns.
func (c *candidate) movesWith(other *candidate) bool {
	shape := func(c *candidate) string {
		first := c.conditions()[0]
		return strings.ReplaceAll(first.Require, path("", first.about), "")
	}
	return c.hint == nil && c.form == other.form && shape(c) == shape(other)
}
