package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A Contact is what a step has to do with the memory of one rule. The order of two steps matters to rules only if they have contacts
// that clash.
type Contact struct {
	rule int
	// key counts unless anyKey is set.
	key    string
	anyKey bool
	// writes is set if the step may change the memory. Otherwise it only reads.
	writes bool
}

// Contacts is a list of them.
type Contacts []Contact

// ContactsOf returns those of a step whose action is known.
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

// changes reports whether the step changes a previous value.
func (c *check) changes(operand *typesv1.Instruction) bool {
	return c.has(operand.Field) || c.owes(operand.Field)
}

// Write reports whether the step may change the memory of a rule.
func (all Contacts) Write() bool {
	return slices.ContainsFunc(all, func(c Contact) bool { return c.writes })
}

// With returns the contacts with the rule at a position.
func (all Contacts) With(rule int) Contacts {
	return slices.DeleteFunc(slices.Clone(all), func(c Contact) bool { return c.rule != rule })
}

// Clash reports whether one of two steps may change what the other one reads or changes.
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
