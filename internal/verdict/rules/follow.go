package rules

import (
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decides what a step leaves in the recall.

// follow notes the previous values and the key that the step gives to a rule.
func (c *check) follow(r *rule) {
	changesValue := slices.ContainsFunc(r.previous, c.changes)
	if !changesValue && !c.namesKey(r) {
		return
	}
	key, why := c.key(r)
	if why != nil && !changesValue { // a key may be missing from now on, but the known keys keep their values
		r.lose(editRecall(c.state), why.ofKey())
		return
	}
	if why != nil {
		r.forget(c.state, why.ofKey())
		return
	}
	entries := c.state.GetRecall().GetEntries()
	e := findEntry(entries, r.index, key)
	values := make([]byte, 0, 96)
	if !changesValue {
		c.remember(r, key, e, append(values, e.values...))
		return
	}
	var dated dates
	hasMarks := c.Holes != nil && len(c.Holes.Missing()) > 0
	if hasMarks || c.Action == NoAction {
		dated = r.afterPrevious(e.values).dates()
	}
	for i, v := range r.recall(make([]recalled, 0, 2), e.values, lostOf(entries, r)) {
		if operand := r.previous[i]; c.changes(operand) {
			v = c.after(operand, v)
			if hasMarks { // a record without a step leaves the older date
				dated = dated.with(i, c.date())
			}
		}
		values = appendRecalled(values, v)
	}
	c.remember(r, key, e, appendDates(values, dated))
}

// namesKey reports whether the step may give a rule a key of for_every that only the recall would have.
func (c *check) namesKey(r *rule) bool {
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

// ofKey returns why values are unknown after a step whose key is unknown for this cause.
func (why *cause) ofKey() *cause {
	if why.seq == 0 {
		return &cause{reason: noTotals}
	}
	return &cause{reason: previousUnknown, field: why.field, seq: why.seq}
}

// has reports whether the step has a field, or may have had it before its sender left it out.
func (st *Step) has(field string) bool {
	_, present := st.Data.get(field)
	return present || st.HeedsLeftOut && st.Data.leavesOut(field)
}

// owes reports whether a rule needs a field from the step. A step that lacks such a field has probably changed it all the same, and the
// next step must not be held to the value from before.
func (c *check) owes(field string) bool {
	needs := func(r *rule) bool {
		if !slices.ContainsFunc(r.Actions, c.isOwnAction) || r.exempts(c.Step, ofStep) {
			return false
		}
		v := evaluate(r.code, c.Step, nil, ofStep)
		if len(r.Expect) == 0 && v == truth(false) {
			return true
		}
		undecided := v.unknown != nil || r.selectsBy(c.Step, ofStep).unknown != nil
		return undecided && !r.testsFor(field)
	}
	return slices.ContainsFunc(c.set.readers[field], needs)
}

// testsFor reports whether a rule has has(data.field).
func (r *rule) testsFor(field string) bool {
	for i, in := range r.Program {
		if in.Op == "has" && r.Program[i-1].Op == "data" && r.Program[i-1].Field == field {
			return true
		}
	}
	return false
}

// after returns the previous value that the step leaves behind, in place of an old one.
func (c *check) after(operand *typesv1.Instruction, old recalled) recalled {
	v := recalled{value: c.data(operand.Field, operand.Type), seq: c.Seq, unsure: c.Gap != nil || c.Unsure, shown: c.shown}
	switch {
	case c.Action == NoAction && v.value == old.value:
		return old
	case c.Action == NoAction && c.Unsure && old.unknown == nil: // the step that has made this change may still come
		v.value, v.seq = old.value, old.seq
	case c.Unplaced && c.Bounds:
		v.value = value{unknown: &cause{reason: previousUnknown, field: operand.Field, text: marks.TooLate}}
	case c.ofPast || c.Unplaced:
		v.value = value{unknown: &cause{reason: previousUnknown, field: operand.Field}}
	case v.absent():
		v.value = value{unknown: &cause{reason: previousUnknown, field: operand.Field, seq: c.Seq}}
	}
	if c.Action == NoAction {
		v.shown, v.ofRow = max(c.EventTime, old.shown), c.OfRow
	} else if old.mayInclude(c.Step) {
		v.shown, v.ofRow = old.shown, old.ofRow
		v.unsure = v.unsure || old.unsure || v.value != old.value
	}
	return v
}

// readersOf returns Set.readers.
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
