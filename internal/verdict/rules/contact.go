package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A StateAccess says that a step reads or writes the state of one rule, for one key. The order of two steps matters to the rules only if
// their accesses conflict. For example, two refunds in different currencies do not conflict under a rule with per: [currency].
type Contact struct {
	rule int
	// key is the accessed key. It is ignored if anyKey is set, which means that the step may access every key of the rule.
	key    string
	anyKey bool
	// writes is set if the step may change the rule state. Otherwise the step only reads it.
	writes bool
}

// StateAccesses lists the accesses of one step to the states of rules.
type Contacts []Contact

// AccessesOf returns which rule states a step reads or may change. The step's action must be known.
func (s *Set) ContactsOf(st *Step) (list Contacts) {
	c := check{Step: st, set: s}
	add := func(r *rule, writes bool) {
		key, why := c.key(r)
		list = append(list, Contact{rule: r.index, key: key, anyKey: why != nil || len(r.ForEvery) > 0, writes: writes})
	}
	for _, u := range s.byAction[st.Action] {
		add(u.rule, u.counts || len(u.Expect) > 0)
	}
	for _, r := range s.following {
		if slices.ContainsFunc(r.previous, c.changes) || slices.ContainsFunc(r.ForEvery, c.has) {
			add(r, true)
		}
	}
	return list
}

// changesPrevious reports whether the step changes the previous value (last.FIELD) that an operand reads: the step has the field, or lacks
// it although a rule needs it.
func (c *check) changes(operand *typesv1.Instruction) bool {
	return c.has(operand.Field) || c.owes(operand.Field)
}

// Write reports whether the step with these accesses may change the state of any rule.
func (all Contacts) Write() bool {
	return slices.ContainsFunc(all, func(c Contact) bool { return c.writes })
}

// With returns a copy of the list that has only the accesses to the rule with the given index.
func (all Contacts) With(rule int) Contacts {
	return slices.DeleteFunc(slices.Clone(all), func(c Contact) bool { return c.rule != rule })
}

// ConflictsWith reports whether one of two steps, given by their accesses, may change rule state that the other reads or changes.
func (all Contacts) Clash(others Contacts) bool {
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
