package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has what rules need for steps that do not arrive in the order in which they happened.

// ExpireIf makes overdue each open deadline for which passed returns true, and returns the findings about them. passed gets the deadline
// and the finding that it would produce.
func (s *Set) ExpireIf(state *statev1.RuleState, passed func(*statev1.RuleDeadline, *typesv1.Finding) bool) Result {
	c := s.newCheck(state, nil)
	for _, d := range c.state.Deadlines {
		if d.Overdue {
			continue
		}
		if d.Overdue = passed(d, c.addLateFinding(d)); !d.Overdue {
			c.findings = c.findings[:len(c.findings)-1]
		}
	}
	return c.result()
}

// Reported rebuilds the findings that were reported for the overdue deadlines in a rule state.
func (s *Set) Reported(state *statev1.RuleState) (list []*typesv1.Finding) {
	for _, d := range state.GetDeadlines() {
		if d.Overdue && !d.Unreported {
			list = append(list, s.lateFinding(d))
		}
	}
	return list
}

// Miss records a step that is not checked, and that had one of the actions in st.Maybe. The totals of these actions become unknown, and the
// deadlines that the step may have met are dropped. It serves the levels below feature.MissingSteps. From that level on, the caller tracks
// missing steps itself, and passes them in with each Step.
func (s *Set) Miss(state *statev1.RuleState, st *Step) Result {
	c := s.newCheck(state, st)
	for _, action := range st.Maybe {
		for _, u := range s.byAction[action] {
			c.takeDoubt(u.rule)
			if u.closes {
				key, why := c.key(u.rule)
				c.abandonDeadlines(u.rule, func(k string) bool { return why != nil || k == key })
			}
		}
		s.InvalidateTotals(c.state, action)
	}
	return c.result()
}

// meetAlongside closes each deadline that the step has just opened, if an earlier step of the same transaction is the one it expects. The
// order within a transaction proves nothing, so the rule passes.
func (c *stepCheck) meetAlongside() {
	opened := func(d *statev1.RuleDeadline) bool { return d.Seq == c.Seq && d.Rule != StateTimeout }
	if c.SameTransaction == nil || !slices.ContainsFunc(c.state.Deadlines, opened) {
		return
	}
	for _, other := range c.SameTransaction() {
		other.HeedsLeftOut = c.HeedsLeftOut
		for _, u := range c.set.byAction[other.Action] {
			if !u.closes || u.triggers {
				continue
			}
			key, why := (&stepCheck{Step: &other, set: c.set}).key(u.rule)
			if i := c.deadlineIndex(u.index, key); why == nil && i >= 0 && opened(c.state.Deadlines[i]) {
				c.state.Deadlines = slices.Delete(c.state.Deadlines, i, i+1)
				c.passed |= u.bit()
			}
		}
	}
}

// Opened returns the deadlines that step seq has opened. seq must be the step that was checked last. The result is a part of
// state.Deadlines, not a copy.
func Opened(state *statev1.RuleState, seq uint64) []*statev1.RuleDeadline {
	all := state.GetDeadlines()
	first := len(all)
	for first > 0 && all[first-1].Seq == seq {
		first--
	}
	return all[first:]
}

// WouldMeet reports whether st has the key and one of the actions that deadline d waits for, and does not open the deadline again. It does
// not look at times.
func (s *Set) WouldMeet(st *Step, d *statev1.RuleDeadline) bool {
	for _, u := range s.byAction[st.Action] {
		if u.index == int(d.Rule) && u.closes && !u.triggers {
			key, why := (&stepCheck{Step: st, set: s}).key(u.rule)
			return why == nil && key == d.Key
		}
	}
	return false
}

// Meets reports whether st has the key and one of the actions that the deadline of finding f waits for. It does not look at times.
func (s *Set) Meets(st *Step, f *typesv1.Finding) bool {
	if !slices.Contains(s.Expects(f.Rule), st.Action) {
		return false
	}
	return s.hasKey(st, f)
}

// OpensAgain reports whether st may open a new deadline for the rule and key of finding f, and has no action that the rule expects.
func (s *Set) OpensAgain(st *Step, f *typesv1.Finding) bool {
	return s.OnlyOpens(f.Rule, st.Action) && s.hasKey(st, f) && !s.rules[s.Index(f.Rule)].exempts(st, stepOperands)
}

// hasKey reports whether st has the key that finding f names. The rule of f must be in the Set.
func (s *Set) hasKey(st *Step, f *typesv1.Finding) bool {
	key, why := (&stepCheck{Step: st, set: s}).key(s.rules[s.Index(f.Rule)])
	return why == nil && slices.Equal(shortKey(key), f.Key)
}

// Differ reports whether a and b, the data of two reports of the same step, have disputed fields.
func (s *Set) Differ(action string, a, b Data) bool { return len(s.Disputed(action, a, b)) > 0 }

// Disputed returns the declared fields to which a and b, the data of two reports of the same step, give different values. There are none if
// no rule concerns the action. Fields that hold times are ignored, since clocks differ.
func (s *Set) Disputed(action string, a, b Data) (fields []string) {
	if len(s.byAction[action]) == 0 && !s.Follows() {
		return nil
	}
	for field, text := range a.All() {
		kind, declared := s.types[field]
		if !declared || kind == typesv1.DataType_DATA_TYPE_TIME {
			continue
		}
		other, told := b.get(field)
		if !told || other == text {
			continue
		}
		v, valid := parse(kind, text)
		w, otherValid := parse(kind, other)
		if !valid || !otherValid || v != w {
			fields = append(fields, field)
		}
	}
	return fields
}

// Added returns the declared fields that more has, and d lacks.
func (s *Set) Added(d, more Data) (fields []string) {
	for field := range more.All() {
		_, declared := s.types[field]
		if _, told := d.get(field); declared && !told {
			fields = append(fields, field)
		}
	}
	return fields
}
