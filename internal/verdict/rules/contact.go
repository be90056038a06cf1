package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A StateAccess says that a step reads or writes the state of one rule, for one key. The order of two steps matters to the rules only if
// their accesses conflict. For example, two refunds in different currencies do not conflict under a rule with per: [currency].
type StateAccess struct {
	rule int
	// key is the accessed key. It is ignored if anyKey is set, which means that the step may access every key of the rule.
	key    string
	anyKey bool
	// writes is set if the step may change the rule state. Otherwise the step only reads it.
	writes bool
}

// StateAccesses lists the accesses of one step to the states of rules.
type StateAccesses []StateAccess

// AccessesOf returns which rule states a step reads or may change. The step's action must be known.
func (s *Set) AccessesOf(st *Step) (list StateAccesses) {
	c := stepCheck{Step: st, set: s}
	add := func(r *rule, writes bool) {
		key, why := c.key(r)
		list = append(list, StateAccess{rule: r.index, key: key, anyKey: why != nil || len(r.ForEvery) > 0, writes: writes})
	}
	for _, u := range s.byAction[st.Action] {
		add(u.rule, u.counts || len(u.Expect) > 0)
	}
	for _, r := range s.following {
		if slices.ContainsFunc(r.previous, c.changesPrevious) || slices.ContainsFunc(r.ForEvery, c.has) {
			add(r, true)
		}
	}
	return list
}

// changesPrevious reports whether the step changes the previous value (last.FIELD) that an operand reads: the step has the field, or lacks
// it although a rule needs it.
func (c *stepCheck) changesPrevious(operand *typesv1.Instruction) bool {
	return c.has(operand.Field) || c.mustSupply(operand.Field)
}

// Write reports whether the step with these accesses may change the state of any rule.
func (all StateAccesses) Write() bool {
	return slices.ContainsFunc(all, func(c StateAccess) bool { return c.writes })
}

// With returns a copy of the list that has only the accesses to the rule with the given index.
func (all StateAccesses) With(rule int) StateAccesses {
	return slices.DeleteFunc(slices.Clone(all), func(c StateAccess) bool { return c.rule != rule })
}

// ConflictsWith reports whether one of two steps, given by their accesses, may change rule state that the other reads or changes.
func (all StateAccesses) ConflictsWith(others StateAccesses) bool {
	for _, c := range all {
		for _, o := range others {
			sameKey := c.anyKey || o.anyKey || c.key == o.key
			if c.rule == o.rule && sameKey && (c.writes || o.writes) {
				return true
			}
		}
	}
	return false
}
