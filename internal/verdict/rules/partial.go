package rules

import (
	"slices"
	"strings"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// RuleState.Incomplete says that all totals of a rule lack steps. From feature.Past on, that can hold for single actions instead, so
// that the past of those actions makes the rule whole again.

// Lack returns a state that lacks a step with an action. It changes the old state, which may be nil.
func (s *Set) Lack(state *statev1.RuleState, action string) *statev1.RuleState {
	if !s.Counts(action) {
		return state
	}
	state = s.begin(state, nil).state
	if rules := s.counting(action); rules != 0 {
		lack(state, action, rules).Filling = 0
	}
	s.forget(state)
	return state
}

// LackSome prepares a state, which is not nil, for steps among which those with some actions may be missing anywhere.
func (s *Set) LackSome(state *statev1.RuleState, some func(action string) bool) {
	anyLacks := s.Follows() && (some(NoAction) || slices.ContainsFunc(s.actions, some))
	blame(state, 0, anywhere)
	for _, r := range s.rules {
		r.lackSome(state, some)
		if r.follows() && anyLacks {
			lack(state, NoAction, r.bit())
		}
	}
}

// counting returns the rules that have a total of an action.
func (s *Set) counting(action string) (rules uint64) {
	for _, u := range s.byAction[action] {
		if u.counts {
			rules |= u.bit()
		}
	}
	return rules
}

// lack makes the totals of an action unknown for a set of rules.
func lack(state *statev1.RuleState, action string, rules uint64) *statev1.ActionTotals {
	if state.Partial == nil {
		state.Partial = &statev1.PartialTotals{}
	}
	p := state.Partial
	i, found := slices.BinarySearchFunc(p.Actions, action, compareAction)
	if !found {
		p.Actions = slices.Insert(p.Actions, i, &statev1.ActionTotals{Action: action})
	}
	p.Actions[i].Unknown |= rules
	return p.Actions[i]
}

// lackSome makes those totals of a rule unknown whose action passes a test.
func (r *rule) lackSome(state *statev1.RuleState, some func(action string) bool) {
	for _, t := range r.totals {
		if some(t.Action) {
			lack(state, t.Action, r.bit())
		}
	}
}

func compareAction(a *statev1.ActionTotals, action string) int {
	return strings.Compare(a.Action, action)
}

// totalsOf returns what a state says about the totals of an action, or nil.
func totalsOf(state *statev1.RuleState, action string) *statev1.ActionTotals {
	list := state.GetPartial().GetActions()
	if i, found := slices.BinarySearchFunc(list, action, compareAction); found {
		return list[i]
	}
	return nil
}

// lacking returns the rules that lack the totals of some action.
func lacking(state *statev1.RuleState) (rules uint64) {
	for _, a := range state.GetPartial().GetActions() {
		rules |= a.Unknown
	}
	return rules
}

// readable returns the stored totals of a rule as its expression may see them. With Holes, sight.known decides that.
func (c *check) readable(r *rule, totals []value) []value {
	if c.Holes != nil || (c.state.Incomplete|lacking(c.state))&r.bit() == 0 {
		return totals
	}
	list := slices.Clone(totals)
	for i, t := range r.totals {
		if r.lacksAction(c.state, t.Action) {
			list[i] = value{unknown: &cause{reason: noTotals}}
		}
	}
	return list
}
