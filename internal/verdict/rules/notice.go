package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file is for records that have data, and are no step.

// Notice takes the previous values and the keys from a record that is no step, and reports whether that has changed anything. st has
// no action, and the number of the step before the record. The record may include each step up to the event time of st.
func (s *Set) Notice(state *statev1.RuleState, st *Step) (_ *statev1.RuleState, changed bool) {
	before := slices.Clone(state.GetRecall().GetEntries())
	c := s.begin(state, st)
	for _, r := range s.following {
		c.follow(r)
	}
	if slices.Equal(before, c.state.GetRecall().GetEntries()) {
		return state, false
	}
	return c.state, true
}

// Changes reports whether a record has another value than the earlier steps have left, in a field whose previous value a rule reads.
// earlier has the data of those steps, the latest first.
func (s *Set) Changes(record Data, earlier []Data) bool {
	for _, r := range s.following {
		for _, operand := range r.previous {
			if _, has := record.get(operand.Field); has && !r.repeats(operand, record, earlier) {
				return true
			}
		}
	}
	return false
}

// repeats reports whether the latest earlier step with a field, and with the key of a record, has the value of that record.
func (r *rule) repeats(operand *typesv1.Instruction, record Data, earlier []Data) bool {
	text, _ := record.get(operand.Field)
	shown, valid := parse(operand.Type, text)
	for _, data := range earlier {
		differs := func(field string) bool {
			own, _ := record.get(field)
			other, _ := data.get(field)
			return own != other
		}
		if text, has := data.get(operand.Field); has && !slices.ContainsFunc(r.keyFields, differs) {
			left, _ := parse(operand.Type, text)
			return valid && left == shown
		}
	}
	return false
}

// echoes reports whether the step may be what has caused a previous value: a row has shown that value without a step, or began with it
// in the same transaction, and the step gives the rule the same value.
func (c *check) echoes(r *rule, operand *typesv1.Instruction, v recalled) bool {
	byRow := v.ofRow || v.seq == 1 && c.Alongside != nil
	return byRow && v.unknown == nil && slices.Contains(c.set.readers[operand.Field], r) && c.data(operand.Field, operand.Type) == v.value
}
