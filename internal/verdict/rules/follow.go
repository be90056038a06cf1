package rules

import (
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decides what a step of any action leaves in RuleState.Recall: the previous values of fields (last.FIELD), and the keys of
// for_every.

// recordPreviousAndKey stores what the step gives the rule r for later steps: the previous values of its fields, and its key for for_every.
func (c *stepCheck) recordPreviousAndKey(r *rule) {
	changesValue := slices.ContainsFunc(r.previous, c.changesPrevious)
	if !changesValue && !c.namesKey(r) {
		return
	}
	key, why := c.key(r)
	if why != nil && !changesValue { // a key may be missing from now on, but the known keys keep their values
		r.setLost(editRecall(c.state), why.afterUnknownKey())
		return
	}
	if why != nil {
		r.forgetPrevious(c.state, why.afterUnknownKey())
		return
	}
	entries := c.state.GetRecall().GetEntries()
	e := findEntry(entries, r.index, key)
	values := make([]byte, 0, 96)
	if !changesValue {
		c.storeRecall(r, key, e, append(values, e.values...))
		return
	}
	var dated lastValueDates
	hasMarks := c.MissingBefore != nil && len(c.MissingBefore.Missing()) > 0
	if hasMarks || c.Action == NoAction {
		dated = r.afterPrevious(e.values).dates()
	}
	for i, v := range r.readPrevious(make([]previousValue, 0, 2), e.values, lostReason(entries, r)) {
		if operand := r.previous[i]; c.changesPrevious(operand) {
			v = c.previousAfter(operand, v)
			if hasMarks { // a record that is no step keeps the older date
				dated = dated.with(i, c.date())
			}
		}
		values = appendPreviousValue(values, v)
	}
	c.storeRecall(r, key, e, appendDates(values, dated))
}

// namesKey reports whether the step may name a key of the rule's for_every that the totals will not have, so that the key must be stored in
// RuleState.Recall.
func (c *stepCheck) namesKey(r *rule) bool {
	if len(r.ForEvery) == 0 {
		return false
	}
	if !r.counts(func(action string) bool { return action == c.Action }) {
		return slices.ContainsFunc(r.ForEvery, c.has)
	}
	if c.state.Incomplete&r.bit() == 0 { // the totals have the key
		return false
	}
	_, why := c.key(r)
	return why == nil
}

// afterUnknownKey converts why a step's key is unknown into why the rule's previous values and keys are unknown after that step.
func (why *unknownReason) afterUnknownKey() *unknownReason {
	if why.seq == 0 {
		return &unknownReason{reason: noTotals}
	}
	return &unknownReason{reason: previousUnknown, field: why.field, seq: why.seq}
}

// has reports whether the step has a field, or may have had it before its sender left it out.
func (st *Step) has(field string) bool {
	_, present := st.Data.get(field)
	return present || st.HeedsLeftOut && st.Data.leavesOut(field)
}

// mustSupply reports whether a rule needs the field from this step. A step that lacks such a field has probably changed it all the same, so
// the next step must not be held to the value from before.
func (c *stepCheck) mustSupply(field string) bool {
	needs := func(r *rule) bool {
		if !slices.ContainsFunc(r.Actions, c.isOwnAction) || r.exempts(c.Step, stepOperands) {
			return false
		}
		v := evaluate(r.code, c.Step, nil, stepOperands)
		if len(r.Expect) == 0 && v == truth(false) {
			return true
		}
		undecided := v.unknown != nil || r.selectsBy(c.Step, stepOperands).unknown != nil
		return undecided && !r.testsFor(field)
	}
	return slices.ContainsFunc(c.set.readers[field], needs)
}

// testsFor reports whether the rule contains has(data.FIELD) for the given field.
func (r *rule) testsFor(field string) bool {
	for i, in := range r.Program {
		if in.Op == "has" && r.Program[i-1].Op == "data" && r.Program[i-1].Field == field {
			return true
		}
	}
	return false
}

// previousAfter returns what an operand last.FIELD will read after this step, or after this record that is no step. old is what it read
// before.
func (c *stepCheck) previousAfter(operand *typesv1.Instruction, old previousValue) previousValue {
	v := previousValue{value: c.data(operand.Field, operand.Type), seq: c.Seq, unsure: c.Gap != nil || c.Unsure, recordTime: c.recordsUntil}
	switch {
	case c.Action == NoAction && v.value == old.value:
		return old
	case c.Action == NoAction && c.Unsure && old.unknown == nil: // the step that has made this change may still come
		v.value, v.seq = old.value, old.seq
	case c.Unranked && c.Bounds:
		v.value = value{unknown: &unknownReason{reason: previousUnknown, field: operand.Field, text: marks.TooLate}}
	case c.ofBackfill || c.Unranked:
		v.value = value{unknown: &unknownReason{reason: previousUnknown, field: operand.Field}}
	case v.absent():
		v.value = value{unknown: &unknownReason{reason: previousUnknown, field: operand.Field, seq: c.Seq}}
	}
	if c.Action == NoAction {
		v.recordTime, v.ofRow = max(c.EventTime, old.recordTime), c.OfRow
	} else if old.mayInclude(c.Step) {
		v.recordTime, v.ofRow = old.recordTime, old.ofRow
		v.unsure = v.unsure || old.unsure || v.value != old.value
	}
	return v
}

// readersOf maps each field that some rule reads as last.FIELD to the rules that read it from their own step, as data.FIELD.
func readersOf(all []*rule) map[string][]*rule {
	readers := map[string][]*rule{}
	for _, r := range all {
		for _, operand := range r.previous {
			reads := func(in *typesv1.Instruction) bool { return in.GetOp() == "data" && in.Field == operand.Field }
			isNoReader := func(other *rule) bool { return !slices.ContainsFunc(other.GetProgram(), reads) }
			readers[operand.Field] = slices.DeleteFunc(slices.Clone(all), isNoReader)
		}
	}
	return readers
}
