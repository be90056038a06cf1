package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file handles the records of a source that have data but are no step, such as an update of a row that keeps its state.

// Notice updates the previous values and the keys of for_every from a record that is no step. It returns the rule state, and whether that
// has changed. st describes the record: it has no action, and Seq is the step before the record. The data of the record may already reflect
// any step up to st.EventTime.
func (s *Set) Notice(state *statev1.RuleState, st *Step) (_ *statev1.RuleState, changed bool) {
	before := slices.Clone(state.GetRecall().GetEntries())
	c := s.newCheck(state, st)
	for _, r := range s.following {
		c.recordPreviousAndKey(r)
	}
	if slices.Equal(before, c.state.GetRecall().GetEntries()) {
		return state, false
	}
	return c.state, true
}

// FollowsAll reports whether rules read each field of a record as last.FIELD, or as a key of those values or of for_every.
func (s *Set) FollowsAll(record Data) bool {
	for field := range record.All() {
		follows := func(r *rule) bool {
			isPrevious := func(operand *typesv1.Instruction) bool { return operand.Field == field }
			return slices.ContainsFunc(r.previous, isPrevious) || slices.Contains(r.Per, field) || slices.Contains(r.ForEvery, field)
		}
		if !slices.ContainsFunc(s.following, follows) {
			return false
		}
	}
	return true
}

// Changes reports whether a record would change a previous value: it has a field that a rule reads as last.FIELD, with another value than
// the earlier steps have left. earlier has the data of those steps, the latest first.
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

// repeats reports whether a record only repeats the previous value that operand reads. It compares the record with the latest element of
// earlier (which has the latest first) that has the operand's field and the record's key, and returns false if there is none.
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

// echoes reports whether the previous value v may come from the very step that is being checked, so that it cannot refute that step. That
// is so if r reads the same value in the step's data, and a database row has shown v without a step, or began the instance with v in the
// same transaction.
func (c *stepCheck) echoes(r *rule, operand *typesv1.Instruction, v previousValue) bool {
	byRow := v.ofRow || v.seq == 1 && c.SameTransaction != nil
	return byRow && v.unknown == nil && slices.Contains(c.set.readers[operand.Field], r) && c.data(operand.Field, operand.Type) == v.value
}
