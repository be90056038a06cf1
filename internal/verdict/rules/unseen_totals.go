package rules

import (
	"cmp"
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file keeps RuleState.Unseen, which says why the totals of a rule lack steps that the instance does not list as missing steps.
//
// Unseen steps: a rule goes on counting what it sees, and known.go works out what each operand may truly be. Until a backfill supplies
// them, the totals lack the steps of these actions, by reason:
//
//	adoption        the actions that can come before the adopted state
//	gap             all, or only the actions that keep the state if the instance cannot have left it
//	missed          the actions that can come between the two states of the step __missed__
//	no_key          the action of a counted step without its key
//	no_action       the actions that lead to the state of a step which names no action
//	maybe_repeated  the action of a step which was taken for a possible duplicate
//	migration       the actions whose steps the history lacks; all if the history is cut
//	rollout         all of a suspended rule, if a step from during the rollout arrives after its end
//	mock, unseen    all; unseen means that an earlier release has not kept the reason
//
// If no path leads to the state after a gap or __missed__, the steps that were seen may be undone, and the rule counts from nothing.

// anywhere is the reason for unseen steps in a dry run whose history may lack the steps of some actions at any point. It is never stored.
const anywhere = "anywhere"

// maxRecounted is the most steps of a history that are counted again for a rule that had given up counting below feature.Bounds.
const maxRecounted = 1000

func anyAction(string) bool { return true }

// HasUnseen reports whether the totals in a rule state, which may be nil, lack steps that the instance does not list as missing steps, such
// as the steps before an adoption.
func HasUnseen(state *statev1.RuleState) bool { return state.GetIncomplete()|partialRules(state) != 0 }

// lacksAction reports whether the rule's totals of the given action lack unseen steps.
func (r *rule) lacksAction(state *statev1.RuleState, action string) bool {
	return action != NoAction && (state.GetIncomplete()|totalsStatus(state, action).GetUnknown())&r.bit() != 0
}

// lacksAnywhere reports whether unseen steps with the given action may even follow the last such step that the rule has seen. That happens
// only in a dry run.
func (r *rule) lacksAnywhere(state *statev1.RuleState, action string) bool {
	isDryRun := len(state.Unseen) > 0 && state.Unseen[0].Reason == anywhere
	return isDryRun && totalsStatus(state, action).GetUnknown()&r.bit() != 0
}

// whyUnseen returns the newest recorded reason why the rule's totals lack steps, or "". It is a reason of package missingstep, or anywhere.
func (r *rule) whyUnseen(state *statev1.RuleState) string {
	for _, u := range slices.Backward(state.GetUnseen()) {
		if u.Rules&r.bit() != 0 {
			return u.Reason
		}
	}
	return ""
}

// setUnseenReason records why the totals of a set of rules lack steps, in place of their earlier reasons. reason is a reason of package
// missingstep. An empty one only removes the earlier reasons.
func setUnseenReason(state *statev1.RuleState, rules uint64, reason string) {
	var list []*statev1.UnseenSteps
	for _, u := range state.Unseen {
		switch {
		case u.Reason == reason:
			rules |= u.Rules
		case u.Rules&^rules != 0, u.Reason == anywhere:
			list = append(list, &statev1.UnseenSteps{Rules: u.Rules &^ rules, Reason: u.Reason})
		}
	}
	if reason != "" {
		list = append(list, &statev1.UnseenSteps{Rules: rules, Reason: reason})
	}
	state.Unseen = list
}

// leavesAlone reports whether a migration replays the step only for other rules, so that the totals of r must stay as they are. It is false
// below feature.Bounds.
func (c *stepCheck) leavesAlone(r *rule) bool { return c.Bounds && c.set.kept&r.bit() != 0 }

// recordUnseen records that rule r has not seen steps with the actions that some accepts, for a reason of package missingstep. The totals
// of these actions are flagged as lacking steps. Below feature.Bounds, the rule gives up all its totals.
func (c *stepCheck) recordUnseen(r *rule, some func(action string) bool, reason string) {
	isOther := func(action string) bool { return !some(action) }
	if c.Bounds && r.counts(isOther) {
		for _, t := range r.totals {
			if some(t.Action) {
				invalidateAction(c.state, t.Action, r.bit()).Filling &^= r.bit()
			}
		}
	} else {
		c.state.Incomplete |= r.bit()
	}
	c.recordUnseenReason(r, some, reason)
}

// recordUnseenReason records why rule r lacks steps with the actions that some accepts, and that its last values of these actions may be
// outdated. The caller flags the totals themselves as lacking steps. It does nothing below feature.Bounds.
func (c *stepCheck) recordUnseenReason(r *rule, some func(action string) bool, reason string) {
	if c.Bounds && r.counts(some) {
		c.state.Totals = r.undate(c.state.Totals, some)
		setUnseenReason(c.state, r.bit(), reason)
	}
}

// isOwnAction reports whether the step has the given action, or may have had it.
func (st *Step) isOwnAction(action string) bool {
	return action == st.Action || slices.Contains(st.Maybe, action)
}

// gapReason returns why the steps that st stands for are unseen, as a reason of package missingstep: an adoption, a missed step or a gap.
// st must have Gap. It returns "" below feature.Bounds.
func (st *Step) gapReason() string {
	switch {
	case !st.Bounds:
		return ""
	case st.From == "":
		return marks.Adoption
	case st.Unseen.Missed:
		return marks.Missed
	}
	return marks.Gap
}

// dropTotals removes the totals of rule r for all keys, so that it counts from nothing.
func (c *stepCheck) dropTotals(r *rule) {
	c.state.Totals = r.rewriteEntries(c.state.Totals, func(entryReader) []byte { return nil })
	c.state.Full &^= r.bit()
}

// resumeCounting gives a reason to each rule whose totals lack steps without a recorded one, as after a migration or an upgrade. A rule
// that had given up counting first counts the steps of the history again. The step must have MissingBefore.
func (c *stepCheck) resumeCounting() {
	lacks := (c.state.Incomplete | partialRules(c.state)) &^ c.set.kept
	var earlier []*Step
	for _, r := range c.set.rules {
		if lacks&r.bit() == 0 || len(r.totals) == 0 || r.whyUnseen(c.state) != "" {
			continue
		}
		setUnseenReason(c.state, r.bit(), cmp.Or(c.UnseenReason, marks.Unseen))
		if c.state.Incomplete&r.bit() == 0 {
			continue
		}
		if earlier == nil {
			earlier = slices.Collect(c.MissingBefore.Earlier(maxRecounted))
		}
		c.recount(r, earlier)
	}
}

// recount discards the totals of rule r, and rebuilds them from the steps in earlier, which has the latest first.
func (c *stepCheck) recount(r *rule, earlier []*Step) {
	c.dropTotals(r)
	for _, st := range slices.Backward(earlier) {
		st.Bounds, st.MissingBefore = true, c.MissingBefore
		again := stepCheck{Step: st, set: c.set, state: c.state}
		switch {
		case st.Gap != nil:
			again.recordGap(r, anyAction)
		case len(st.Maybe) > 0:
			again.recordUnseenReason(r, st.isOwnAction, marks.NoAction)
		case r.counts(st.isOwnAction):
			again.countAgain(r)
		}
	}
	leftNoTrace := func(action string) bool { return totalsStatus(c.state, action).GetUnknown()&r.bit() != 0 }
	c.state.Totals = r.undate(c.state.Totals, leftNoTrace)
}

// countAgain adds the current step, which comes from the history, to the totals of rule r without checking it.
func (c *stepCheck) countAgain(r *rule) {
	key, why := c.key(r)
	if why != nil {
		c.recordUnseenReason(r, c.isOwnAction, marks.NoKey)
		return
	}
	e := findEntry(c.state.Totals, r.index, key)
	if totals, known := c.totals(nil, r, e); known {
		c.addToTotals(r, key, e, totals)
	}
}

// recordGap records, at a step with Gap, why rule r lacks steps with the actions that some accepts. If no path leads to the new state, the
// steps that were seen may be undone, so the rule also drops its totals. It does nothing below feature.Bounds.
func (c *stepCheck) recordGap(r *rule, some func(action string) bool) {
	if c.Bounds && c.Unseen.GoesBack && len(r.totals) > 0 {
		c.dropTotals(r)
		c.state.Incomplete |= r.bit()
		some = anyAction
	}
	c.recordUnseenReason(r, some, c.gapReason())
}

// RecordUnseen records that the rules have not seen a step with the given action, for a reason of package missingstep. The totals of the
// action then lack a step, and all previous values are unknown. It changes state, which may be nil, in place, and returns the result. It
// replaces InvalidateTotals from feature.Bounds on.
func (s *Set) RecordUnseen(state *statev1.RuleState, action, reason string) *statev1.RuleState {
	if !s.Counts(action) {
		return state
	}
	c := s.newCheck(s.InvalidateTotals(state, action), &Step{Action: action, Bounds: true})
	for _, r := range s.rules {
		c.recordUnseenReason(r, c.isOwnAction, reason)
	}
	s.forgetPreviousFor(c.state, reason)
	return c.state
}

// Mocked returns the rule state of a mocked instance, which is put into a state without any steps: all totals and previous values are
// unknown, for the reason "mock". It returns nil if the Set has no rules. It replaces Unknown for such instances from feature.Bounds on.
func (s *Set) Mocked() *statev1.RuleState {
	state := s.Unknown()
	if state != nil {
		setUnseenReason(state, state.Incomplete, marks.Mock)
		s.forgetPreviousFor(state, marks.Mock)
	}
	return state
}
