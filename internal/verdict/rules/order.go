package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has what rules need for steps that do not arrive in the order in which they happened.

// ExpireIf lets those open deadlines pass that a function accepts. It gets each with the finding that it would have.
func (s *Set) ExpireIf(state *statev1.RuleState, passed func(*statev1.RuleDeadline, *typesv1.Finding) bool) Result {
	c := s.begin(state, nil)
	for _, d := range c.state.Deadlines {
		if d.Overdue {
			continue
		}
		if d.Overdue = passed(d, c.findLate(d)); !d.Overdue {
			c.findings = c.findings[:len(c.findings)-1]
		}
	}
	return c.result()
}

// Reported returns the findings about the overdue deadlines of a state.
func (s *Set) Reported(state *statev1.RuleState) (list []*typesv1.Finding) {
	for _, d := range state.GetDeadlines() {
		if d.Overdue && !d.Unreported {
			list = append(list, s.lateFinding(d))
		}
	}
	return list
}

// Miss is for a step that is not judged, and that had one of the actions in Maybe. Their totals become unknown, and the deadlines
// that the step may have met are dropped. From feature.MissingSteps on, Step.Lacks takes its place.
func (s *Set) Miss(state *statev1.RuleState, st *Step) Result {
	c := s.begin(state, st)
	for _, action := range st.Maybe {
		for _, u := range s.byAction[action] {
			c.takeDoubt(u.rule)
			if u.closes {
				key, why := c.key(u.rule)
				c.abandon(u.rule, func(k string) bool { return why != nil || k == key })
			}
		}
		s.Lack(c.state, action)
	}
	return c.result()
}

// meetAlongside closes the deadlines that the step has opened, if a step of the same moment is what they expect.
func (c *check) meetAlongside() {
	opened := func(d *statev1.RuleDeadline) bool { return d.Seq == c.Seq && d.Rule != StateTimeout }
	if c.Alongside == nil || !slices.ContainsFunc(c.state.Deadlines, opened) {
		return
	}
	for _, other := range c.Alongside() {
		other.HeedsLeftOut = c.HeedsLeftOut
		for _, u := range c.set.byAction[other.Action] {
			if !u.closes || u.triggers {
				continue
			}
			key, why := (&check{Step: &other, set: c.set}).key(u.rule)
			if i := c.deadline(u.index, key); why == nil && i >= 0 && opened(c.state.Deadlines[i]) {
				c.state.Deadlines = slices.Delete(c.state.Deadlines, i, i+1)
				c.passed |= u.bit()
			}
		}
	}
}

// Opened returns the deadlines of rules that the latest step has opened.
func Opened(state *statev1.RuleState, seq uint64) []*statev1.RuleDeadline {
	all := state.GetDeadlines()
	first := len(all)
	for first > 0 && all[first-1].Seq == seq {
		first--
	}
	return all[first:]
}

// WouldMeet reports whether a step has an action and the key that a deadline waits for, and does not open it again.
func (s *Set) WouldMeet(st *Step, d *statev1.RuleDeadline) bool {
	for _, u := range s.byAction[st.Action] {
		if u.index == int(d.Rule) && u.closes && !u.triggers {
			key, why := (&check{Step: st, set: s}).key(u.rule)
			return why == nil && key == d.Key
		}
	}
	return false
}

// Meets reports whether a step has an action and the key that the deadline of a finding waits for.
func (s *Set) Meets(st *Step, f *typesv1.Finding) bool {
	if !slices.Contains(s.Expects(f.Rule), st.Action) {
		return false
	}
	return s.hasKey(st, f)
}

// OpensAgain reports whether a step may open the deadline of a finding again, and does not meet it.
func (s *Set) OpensAgain(st *Step, f *typesv1.Finding) bool {
	return s.OnlyOpens(f.Rule, st.Action) && s.hasKey(st, f) && !s.rules[s.Index(f.Rule)].exempts(st, ofStep)
}

// hasKey reports whether a step has the key of a finding of a rule.
func (s *Set) hasKey(st *Step, f *typesv1.Finding) bool {
	key, why := (&check{Step: st, set: s}).key(s.rules[s.Index(f.Rule)])
	return why == nil && slices.Equal(shortKey(key), f.Key)
}

// Differ reports whether two accounts of a step give a declared field different values, and a rule concerns its action. Times do not
// count, since clocks differ.
func (s *Set) Differ(action string, a, b Data) bool {
	if len(s.byAction[action]) == 0 && !s.Follows() {
		return false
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
			return true
		}
	}
	return false
}
