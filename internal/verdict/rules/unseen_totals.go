package rules

import (
	"cmp"
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file keeps RuleState.Unseen: for which cause the totals of a rule lack steps that have no mark.
//
// Unseen steps: a rule goes on counting what it sees, and sight.known says what follows for each operand. Until existing rows supply them,
// the totals lack the steps of these actions:
//
//	adoption        those that can come before the adopted state
//	gap             all, or only those that keep the state if the instance cannot have left it
//	missed          those that can come between the two states of the step __missed__
//	no_key          that of a counted step without its key
//	no_action       those that lead to the state of a step which names no action
//	maybe_repeated  that of a step which was taken for a possible duplicate
//	migration       those whose steps the history lacks; all if the history is cut
//	rollout         all of a suspended rule, if a step from during the rollout arrives after its end
//	mock, unseen    all; unseen means that an earlier release has not kept the cause
//
// If no way leads to the state after a gap or __missed__, the steps that were seen may be undone, and the rule counts from nothing.

// anywhere is the cause in a dry run whose history may lack the steps of some actions at any place. It is never stored.
const anywhere = "anywhere"

// maxRecounted bounds the steps that are counted again for the rules that had given up.
const maxRecounted = 1000

func anyAction(string) bool { return true }

// HasUnseen reports whether the totals of a state, which may be nil, lack steps that have no mark.
func HasUnseen(state *statev1.RuleState) bool { return state.GetIncomplete()|lacking(state) != 0 }

// lacksAction reports whether the rule's totals of an action lack such steps.
func (r *rule) lacksAction(state *statev1.RuleState, action string) bool {
	return action != NoAction && (state.GetIncomplete()|totalsOf(state, action).GetUnknown())&r.bit() != 0
}

// lacksAnywhere reports whether those steps may also follow the last step that was seen.
func (r *rule) lacksAnywhere(state *statev1.RuleState, action string) bool {
	isDryRun := len(state.Unseen) > 0 && state.Unseen[0].Reason == anywhere
	return isDryRun && totalsOf(state, action).GetUnknown()&r.bit() != 0
}

// whyUnseen returns the newest cause for which the rule lacks steps, or "".
func (r *rule) whyUnseen(state *statev1.RuleState) string {
	for _, u := range slices.Backward(state.GetUnseen()) {
		if u.Rules&r.bit() != 0 {
			return u.Reason
		}
	}
	return ""
}

// blame makes a reason of package missingstep the cause for a set of rules. With no reason, they have no cause any more.
func blame(state *statev1.RuleState, rules uint64, reason string) {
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

// leavesAlone reports whether the step is replayed for other rules.
func (c *check) leavesAlone(r *rule) bool { return c.Bounds && c.set.kept&r.bit() != 0 }

// overlook notes that a rule has not seen steps with some actions. Below feature.Bounds, the rule gives up all its totals.
func (c *check) overlook(r *rule, some func(action string) bool, reason string) {
	isOther := func(action string) bool { return !some(action) }
	if c.Bounds && r.counts(isOther) {
		for _, t := range r.totals {
			if some(t.Action) {
				lack(c.state, t.Action, r.bit()).Filling &^= r.bit()
			}
		}
	} else {
		c.state.Incomplete |= r.bit()
	}
	c.noteUnseen(r, some, reason)
}

// noteUnseen is the rest of overlook, once the state says which totals lack steps.
func (c *check) noteUnseen(r *rule, some func(action string) bool, reason string) {
	if c.Bounds && r.counts(some) {
		c.state.Totals = r.undate(c.state.Totals, some)
		blame(c.state, r.bit(), reason)
	}
}

// isOwnAction reports whether the step has an action, or may have had it.
func (st *Step) isOwnAction(action string) bool {
	return action == st.Action || slices.Contains(st.Maybe, action)
}

// gapReason returns the reason of package missingstep for a step with Gap, and "" below feature.Bounds.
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

// dropTotals lets a rule count from nothing.
func (c *check) dropTotals(r *rule) {
	c.state.Totals = r.rewrite(c.state.Totals, func(reader) []byte { return nil })
	c.state.Full &^= r.bit()
}

// resume gives a cause to each rule that lacks steps without one, as after a migration or an upgrade. A rule that had given up counts
// the steps of the history first.
func (c *check) resume() {
	lacks := (c.state.Incomplete | lacking(c.state)) &^ c.set.kept
	var earlier []*Step
	for _, r := range c.set.rules {
		if lacks&r.bit() == 0 || len(r.totals) == 0 || r.whyUnseen(c.state) != "" {
			continue
		}
		blame(c.state, r.bit(), cmp.Or(c.Origin, marks.Unseen))
		if c.state.Incomplete&r.bit() == 0 {
			continue
		}
		if earlier == nil {
			earlier = slices.Collect(c.Holes.Earlier(maxRecounted))
		}
		c.recount(r, earlier)
	}
}

// recount replaces the totals of a rule by those of some steps, the latest first.
func (c *check) recount(r *rule, earlier []*Step) {
	c.dropTotals(r)
	for _, st := range slices.Backward(earlier) {
		st.Bounds, st.Holes = true, c.Holes
		again := check{Step: st, set: c.set, state: c.state}
		switch {
		case st.Gap != nil:
			again.noteGap(r, anyAction)
		case len(st.Maybe) > 0:
			again.noteUnseen(r, st.isOwnAction, marks.NoAction)
		case r.counts(st.isOwnAction):
			again.countAgain(r)
		}
	}
	leftNoTrace := func(action string) bool { return totalsOf(c.state, action).GetUnknown()&r.bit() != 0 }
	c.state.Totals = r.undate(c.state.Totals, leftNoTrace)
}

func (c *check) countAgain(r *rule) {
	key, why := c.key(r)
	if why != nil {
		c.noteUnseen(r, c.isOwnAction, marks.NoKey)
		return
	}
	e := findEntry(c.state.Totals, r.index, key)
	if totals, known := c.totals(nil, r, e); known {
		c.add(r, key, e, totals)
	}
}

// noteGap is noteUnseen for a step with Gap. If the instance has gone back, the steps that were seen may be undone.
func (c *check) noteGap(r *rule, some func(action string) bool) {
	if c.Bounds && c.Unseen.GoesBack && len(r.totals) > 0 {
		c.dropTotals(r)
		c.state.Incomplete |= r.bit()
		some = anyAction
	}
	c.noteUnseen(r, some, c.gapReason())
}

// Overlook is Lack from feature.Bounds on. reason is one of package missingstep.
func (s *Set) Overlook(state *statev1.RuleState, action, reason string) *statev1.RuleState {
	if !s.Counts(action) {
		return state
	}
	c := s.begin(s.Lack(state, action), &Step{Action: action, Bounds: true})
	for _, r := range s.rules {
		c.noteUnseen(r, c.isOwnAction, reason)
	}
	s.forgetFor(c.state, reason)
	return c.state
}

// Mocked is Unknown from feature.Bounds on, for an instance that is mocked.
func (s *Set) Mocked() *statev1.RuleState {
	state := s.Unknown()
	if state != nil {
		blame(state, state.Incomplete, marks.Mock)
		s.forgetFor(state, marks.Mock)
	}
	return state
}
