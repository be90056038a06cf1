package rules

import (
	"cmp"
	"slices"
)

// An evaluation names the first unknown value that it meets. In "last.balance + data.amount == data.balance", the unknown past of an
// adopted wallet would thus hide that the step has no balance. This file finds such a field, from feature.ListedOnce on.

// blameOwnField returns why the rule of u is unchecked at this step. why is the reason that its evaluation has named. If that reason lies in
// the past, and a field that the rule needs from this step is absent or malformed, the result names that field.
func (c *stepCheck) blameOwnField(u actionRole, why *unknownReason) *unknownReason {
	if !c.BlamesOwnFields || !u.triggers || !why.liesBefore(c.Seq) {
		return why
	}
	if !slices.ContainsFunc(u.when, c.lacksField) && !slices.ContainsFunc(u.code, c.lacksField) { // as at each step of an adopted instance
		return why
	}
	if slices.ContainsFunc(c.suspicions, u.isSuspected) {
		return why
	}
	required := condition{u.code, true}
	if len(u.when) == 0 {
		return cmp.Or(c.neededField(required), why)
	}
	return cmp.Or(c.neededForEither(condition{u.when, false}, required), why)
}

// liesBefore reports whether a value is unknown at the step seq because earlier steps are, or because one of them or the metadata lacks a
// field.
func (why *unknownReason) liesBefore(seq uint64) bool {
	lacksSteps := why.reason == noTotals || why.reason == previousUnknown || why.reason == MissingStep
	return lacksSteps || why.seq != 0 && why.seq != seq
}

// lacksField reports whether an instruction reads a field of the step that is absent or malformed.
func (st *Step) lacksField(in instruction) bool {
	return in.Op == "data" && in.operand(st, nil).unknown != nil
}

// A condition is a part of the expressions of a rule, with the result that would let the rule pass. wanted means nothing for a number or a
// text.
type condition struct {
	code   []instruction
	wanted bool
}

// valueByData returns the value of a condition if the step decides it without earlier steps and metadata, and else an unknown value.
func (st *Step) valueByData(c condition) value {
	return evaluate(c.code, st, nil, []string{"id", "data", "time", "state"})
}

// neededField names an absent or malformed field of the step that a condition needs, or returns nil.
func (st *Step) neededField(c condition) *unknownReason {
	if st.valueByData(c).unknown == nil {
		return nil
	}
	last, operands := &c.code[len(c.code)-1], c.operands()
	switch {
	case last.Op == "data":
		return last.operand(st, nil).unknown
	case last.Op == "has":
		return nil
	case last.Op == "!":
		return st.neededField(condition{operands[0].code, !c.wanted})
	case last.Op == "||" && c.wanted, last.Op == "&&" && !c.wanted:
		return st.neededForEither(operands[0], operands[1])
	case last.Op == "?:" && st.valueByData(operands[0]) == truth(true):
		return st.neededField(operands[1])
	case last.Op == "?:" && st.valueByData(operands[0]) == truth(false):
		return st.neededField(operands[2])
	case last.Op == "?:":
		return cmp.Or(st.neededField(operands[0]), st.neededForEither(operands[1], operands[2]))
	}
	var field *unknownReason
	for _, operand := range operands {
		field = cmp.Or(field, st.neededField(operand))
	}
	return field
}

// neededForEither names an absent or malformed field of the step that is needed although one of two conditions is enough, or returns nil.
//
// A correct sender may leave out a field that is only a way out, as the reason in "count.pay == 0 || data.reason == 'retry'". It does not
// leave out a field that is compared with earlier steps, as the reading in "!has(last.reading) || data.reading >= last.reading".
func (st *Step) neededForEither(a, b condition) *unknownReason {
	needed := func(one, other condition) *unknownReason {
		otherMayDo := st.neededField(other) == nil && st.valueByData(other) != truth(!other.wanted)
		if otherMayDo && !one.readsRuleState() {
			return nil
		}
		return st.neededField(one)
	}
	return cmp.Or(needed(a, b), needed(b, a))
}

func (c condition) readsRuleState() bool {
	return slices.ContainsFunc(c.code, func(in instruction) bool { return in.readsRuleState() })
}

// operands returns the operands of the last instruction of a condition, each with the result that is wanted of the whole.
func (c condition) operands() []condition {
	end := len(c.code) - 1
	operands := make([]condition, c.code[end].operands)
	for i := range slices.Backward(operands) {
		start := end
		for lacking := 1; lacking > 0; lacking += c.code[start].operands - 1 {
			start--
		}
		operands[i], end = condition{c.code[start:end], c.wanted}, start
	}
	return operands
}
