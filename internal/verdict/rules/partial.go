package rules

import (
	"slices"
	"strings"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file tracks which totals lack steps. RuleState.Incomplete says so for all totals of a rule. From feature.Past on, RuleState.Partial
// can say so for single actions instead, so that a backfill of only these actions makes the rule's totals complete again.

// InvalidateTotals records that the rules have not seen a step with the given action: the totals of that action and all previous values
// become unknown. It changes state, which may be nil, in place, and returns the result.
func (s *Set) InvalidateTotals(state *statev1.RuleState, action string) *statev1.RuleState {
	if !s.Counts(action) {
		return state
	}
	state = s.newCheck(state, nil).state
	if rules := s.rulesCounting(action); rules != 0 {
		invalidateAction(state, action, rules).Filling = 0
	}
	s.forgetPrevious(state)
	return state
}

// AssumeUnseenAnywhere prepares the rule state for a dry run over a history that may lack, at any point, steps with the actions that some
// accepts. state must not be nil.
func (s *Set) AssumeUnseenAnywhere(state *statev1.RuleState, some func(action string) bool) {
	anyLacks := s.Follows() && (some(NoAction) || slices.ContainsFunc(s.actions, some))
	setUnseenReason(state, 0, anywhere)
	for _, r := range s.rules {
		r.invalidateTotalsOf(state, some)
		if r.follows() && anyLacks {
			invalidateAction(state, NoAction, r.bit())
		}
	}
}

// rulesCounting returns the set of the rules that have a total of the given action.
func (s *Set) rulesCounting(action string) (rules uint64) {
	for _, u := range s.byAction[action] {
		if u.counts {
			rules |= u.bit()
		}
	}
	return rules
}

// invalidateAction flags the totals of an action as unknown for a set of rules. It returns the element of state.Partial for that action.
func invalidateAction(state *statev1.RuleState, action string, rules uint64) *statev1.ActionTotals {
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

// invalidateTotalsOf flags the rule's totals of each action that some accepts as unknown.
func (r *rule) invalidateTotalsOf(state *statev1.RuleState, some func(action string) bool) {
	for _, t := range r.totals {
		if some(t.Action) {
			invalidateAction(state, t.Action, r.bit())
		}
	}
}

func compareAction(a *statev1.ActionTotals, action string) int {
	return strings.Compare(a.Action, action)
}

// totalsStatus returns the element of state.Partial for an action, which says for which rules its totals are unknown or being filled by a
// backfill. It returns nil if there is none.
func totalsStatus(state *statev1.RuleState, action string) *statev1.ActionTotals {
	list := state.GetPartial().GetActions()
	if i, found := slices.BinarySearchFunc(list, action, compareAction); found {
		return list[i]
	}
	return nil
}

// partialRules returns the set of the rules for which state.Partial flags the totals of some action as unknown.
func partialRules(state *statev1.RuleState) (rules uint64) {
	for _, a := range state.GetPartial().GetActions() {
		rules |= a.Unknown
	}
	return rules
}

// visibleTotals returns the stored totals of a rule as its expression may see them: a total that lacks steps is replaced by an unknown
// value. If the step has MissingBefore, all totals are returned as they are, since their bounds are worked out later.
func (c *stepCheck) visibleTotals(r *rule, totals []value) []value {
	if c.MissingBefore != nil || (c.state.Incomplete|partialRules(c.state))&r.bit() == 0 {
		return totals
	}
	list := slices.Clone(totals)
	for i, t := range r.totals {
		if r.lacksAction(c.state, t.Action) {
			list[i] = value{unknown: &unknownReason{reason: noTotals}}
		}
	}
	return list
}
