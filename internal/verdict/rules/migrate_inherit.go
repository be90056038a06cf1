package rules

import (
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file lets a rebuilt rule inherit totals in a migration. No history has the existing rows of an instance, so a replay cannot rebuild
// their totals. But a total without keys is the same in every rule, so a changed rule can take it from any rule of the old version.

// canInherit reports whether the rule's state consists only of totals without keys, which it can take from other rules in a migration.
func (r *rule) canInherit() bool { return len(r.keyFields)+len(r.Expect) == 0 && !r.follows() }

// donor returns an old rule without keys that has the complete value of a total in state, and the total's index among that rule's totals.
// It returns nil if there is none. If state is nil, every rule counts as having complete totals.
func (c *Change) donor(total *typesv1.Instruction, state *statev1.RuleState) (*rule, int) {
	for _, old := range c.from.rules {
		place := slices.IndexFunc(old.totals, func(t *typesv1.Instruction) bool { return proto.Equal(t, total) })
		knows := !old.lacksAction(state, total.Action) && state.GetFull()&old.bit() == 0
		if place >= 0 && knows && len(old.keyFields) == 0 {
			return old, place
		}
	}
	return nil, 0
}

// CanWait reports whether an instance without a deadline loses nothing if it is migrated lazily, at its next step. moves reports whether an
// action changes the state.
func (c *Change) CanWait(moves func(action string) bool) bool {
	return !slices.ContainsFunc(c.to.rules, func(r *rule) bool { return c.needsBackfill(r, moves) && !c.changesOnlyLimit(r) })
}

// lacksOnlyMoves reports whether a rule that can inherit already knows all that existing rows could tell it: its totals lack at most steps
// that change the state, which rows do not show. moves reports whether an action changes the state.
func (r *rule) lacksOnlyMoves(state *statev1.RuleState, moves func(action string) bool) bool {
	lacksRows := r.counts(func(action string) bool { return !moves(action) && r.lacksAction(state, action) })
	isDamaged := state.Full&r.bit() != 0 || lacksData(state.Totals, r)
	return r.canInherit() && !lacksRows && !isDamaged
}

// needsBackfill reports whether the new rule r is rebuilt, and needs something from existing rows that it cannot inherit from an old rule.
// moves reports whether an action changes the state.
func (c *Change) needsBackfill(r *rule, moves func(action string) bool) bool {
	isMissing := func(t *typesv1.Instruction) bool {
		old, _ := c.donor(t, nil)
		return old == nil && !moves(t.Action)
	}
	return c.rebuilds(r) && (!r.canInherit() || slices.ContainsFunc(r.totals, isMissing))
}

// changesOnlyLimit reports whether the state of the new rule r has only deadlines, which the same steps open and close in both versions, so
// that at most their duration differs.
func (c *Change) changesOnlyLimit(r *rule) bool {
	i := c.from.Index(r.Name)
	if i < 0 || len(r.totals) > 0 || r.follows() {
		return false
	}
	old := c.from.rules[i]
	sameSteps := sameNames(old.Actions, r.Actions) && sameNames(old.Expect, r.Expect)
	return sameSteps && old.When == r.When && slices.Equal(old.keyFields, r.keyFields)
}

// inherit fills the totals that the replay has left unknown in state, the new rule state, from the old rule state. It does so for the
// rebuilt rules that can inherit.
func (c *Change) inherit(old, state *statev1.RuleState) {
	for _, r := range c.to.rules {
		if !c.rebuilds(r) || !r.canInherit() || state.Full&r.bit() != 0 {
			continue
		}
		for _, t := range r.totals {
			if r.lacksAction(state, t.Action) {
				c.inheritAction(r, t.Action, old, state)
			}
		}
	}
	if p := state.Partial; p != nil {
		p.Actions = slices.DeleteFunc(p.Actions, func(a *statev1.ActionTotals) bool { return a.Unknown == 0 && !a.Whole })
		if len(p.Actions) == 0 {
			state.Partial = nil
		}
	}
	setUnseenReason(state, ^(state.Incomplete | partialRules(state)), "")
}

// inheritAction copies all totals that r has of one action from the old rule state into the new one. It changes nothing if no old rule can
// supply one of those totals.
func (c *Change) inheritAction(r *rule, action string, old, state *statev1.RuleState) {
	values, dated := r.totalsWithoutKey(state)
	for i, t := range r.totals {
		if t.Action != action {
			continue
		}
		donor, place := c.donor(t, old)
		if donor == nil {
			return
		}
		given, givenDates := donor.totalsWithoutKey(old)
		values[i] = given[place]
		dated = dated.with(i, givenDates.of(place))
	}
	var packed []byte
	for _, v := range values {
		packed = appendValue(packed, v)
	}
	others := r.rewriteEntries(state.Totals, func(entryReader) []byte { return nil })
	state.Totals = appendEntry(others, r.index, []byte{}, appendDates(packed, dated))
	if state.Incomplete&r.bit() != 0 {
		state.Incomplete &^= r.bit()
		r.invalidateTotalsOf(state, anyAction)
	}
	totalsStatus(state, action).Unknown &^= r.bit()
}

// totalsWithoutKey decodes the totals of a rule that has no keys, and the dates of its last values.
func (r *rule) totalsWithoutKey(state *statev1.RuleState) (values []value, _ lastValueDates) {
	e := findEntry(state.GetTotals(), r.index, "")
	for _, t := range r.totals {
		if e.from == e.to {
			values = append(values, emptyTotal(t))
		} else {
			values = append(values, e.values.value())
		}
	}
	return values, e.values.dates()
}
