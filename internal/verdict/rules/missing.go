package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file tells callers what a step with a given action means to the rules, so that they can decide what a missing step could explain. It
// also words the findings that a missing step excuses.

// MissingStep is the reason of a finding that a missing step could explain.
const MissingStep = typesv1.UncheckedReason_UNCHECKED_REASON_MISSING_STEP

// Lowers reports whether a step with the given action and data has a negative amount in a field that a rule sums up.
func (s *Set) Lowers(action string, data Data) bool {
	st := Step{Data: data}
	negative := func(t *typesv1.Instruction) bool {
		return t.Op == "sum" && t.Action == action && st.data(t.Field, t.Type).n.compare(number{}) < 0
	}
	return slices.ContainsFunc(s.byAction[action], func(u actionRole) bool { return slices.ContainsFunc(u.totals, negative) })
}

// Counts reports whether a step with the given action may change what a rule reads of earlier steps: a total, a previous value or a key.
func (s *Set) Counts(action string) bool { return s.rulesCounting(action) != 0 || s.Follows() }

// Mentions reports whether some rule applies to an action, expects it or counts it.
func (s *Set) Mentions(action string) bool { return len(s.byAction[action]) > 0 }

// Needs reports whether the lack of a step with an action could break a rule: some rule expects the action or counts it.
func (s *Set) Needs(action string) bool {
	return slices.ContainsFunc(s.byAction[action], func(u actionRole) bool { return u.closes || u.counts })
}

// Expects returns the actions that meet the deadline of the named rule. It returns nil if there is no such rule, or it has no deadline.
func (s *Set) Expects(rule string) []string {
	if i := s.Index(rule); i >= 0 {
		return s.rules[i].Expect
	}
	return nil
}

// OpensFor reports whether a step with the action opening may open a deadline that a step with the action meeting meets.
func (s *Set) OpensFor(opening, meeting string) bool {
	return slices.ContainsFunc(s.byAction[opening], func(u actionRole) bool { return u.triggers && slices.Contains(u.Expect, meeting) })
}

// OnlyOpens reports whether a step with the given action may open the deadline of the named rule, and does not meet it.
func (s *Set) OnlyOpens(rule, action string) bool {
	return slices.ContainsFunc(s.byAction[action], func(u actionRole) bool { return u.Name == rule && u.triggers && !u.closes })
}

// Drop removes the deadline that the finding f is about from a rule state, which may be nil.
func (s *Set) Drop(state *statev1.RuleState, f *typesv1.Finding) {
	if state == nil {
		return
	}
	state.Deadlines = slices.DeleteFunc(state.Deadlines, func(d *statev1.RuleDeadline) bool {
		late := s.lateFinding(d)
		return late.Seq == f.Seq && late.Rule == f.Rule && slices.Equal(late.Key, f.Key)
	})
}

// MeetsDropped reports whether the step next is proved to meet a deadline that Drop has removed. The step opener has opened that deadline
// for the named rule or, if rule is empty, for the stay in its state. A deadline whose length depends on earlier steps is never met.
func (s *Set) MeetsDropped(rule string, opener, next *Step) bool {
	limit, listed := s.timeouts[opener.To]
	within := value{n: numberOf(cmp.Or(limit, opener.TransitionTimeout))}
	stays := next.Stays || listed && next.From == next.To
	closes := next.From == opener.To && !stays
	if i := s.Index(rule); i >= 0 {
		r := s.rules[i]
		unknown := value{unknown: &unknownReason{reason: noTotals}}
		within = r.run(opener, slices.Repeat([]value{unknown}, len(r.totals)+len(r.previous)))
		key, lacksKey := (&stepCheck{Step: opener, set: s}).key(r)
		nextKey, nextLacksKey := (&stepCheck{Step: next, set: s}).key(r)
		sameKey := lacksKey == nil && nextLacksKey == nil && key == nextKey
		closes = sameKey && len(next.Maybe) == 0 && slices.Contains(r.Expect, next.Action)
	}
	if !closes || next.Gap != nil || within.unknown != nil {
		return false
	}
	d := opener.deadline(within.n, false)
	met, impossible := next.Meets(&d, false)
	return met && !impossible
}

// explainMissing returns the explanation of a finding that is unchecked or withdrawn because a missing step could explain it. id identifies
// the instance, and rule is the quoted name of the finding's rule with its key.
func explainMissing(f *typesv1.Finding, id, rule string) string {
	why := marks.Why(f.Text)
	switch {
	case f.Withdrawn && (f.Seq == 0 || f.Action == ""):
		return fmt.Sprintf("A finding about an earlier step of %q is withdrawn, and is unchecked: a step that could explain it %s.", id, why)
	case f.Withdrawn:
		return fmt.Sprintf("%s is withdrawn, and is unchecked: a step that could explain it %s.", revisedSubject(f, id, rule), why)
	case f.Rule != "":
		return fmt.Sprintf("Rule %s was not checked for %q: a step that it depends on %s.", rule, id, why)
	case len(f.Key) > 0:
		return fmt.Sprintf("The timeout of %q in state %q was not checked: a step that could have been in time %s.", id, strings.Join(f.Key, ""), why)
	}
	return fmt.Sprintf("Step %d %q of %q was not checked: an earlier step that would allow it %s.", f.Seq, f.Action, id, why)
}

// HasTotals reports whether the named rule reads a total: a count, a sum, or the last value or time of the steps with some action.
func (s *Set) HasTotals(rule string) bool {
	i := s.Index(rule)
	return i >= 0 && len(s.rules[i].totals) > 0
}

// HasNegative reports whether the value of any field is a negative number.
func (d Data) HasNegative() bool {
	for _, text := range d.All() {
		if n, valid := parseNumber(text); valid && n.hi < 0 {
			return true
		}
	}
	return false
}

// ChecksState reports whether a rule that checks steps with the given action reads the state after the step.
func (s *Set) ChecksState(action string) bool {
	return slices.ContainsFunc(s.byAction[action], func(u actionRole) bool { return u.triggers && s.ReadsState(u.Name) })
}
