package rules

import (
	"cmp"
	"slices"
)

// An evaluation names the first unknown value that it meets. In "last.balance + data.amount == data.balance", the unknown past of an
// adopted wallet would thus hide that the step has no balance. This file finds such a field, from feature.ListedOnce on.

// blameOwnField returns why the rule of u is unchecked at this step. why is the reason that its evaluation has named. If that reason lies in
// the past, but no past could have let the rule pass, since a field of this step is absent or malformed, the result names that field.
func (c *stepCheck) blameOwnField(u actionRole, why *unknownReason) *unknownReason {
	if !c.BlamesOwnFields || !u.triggers || !why.mayLieInThePast() {
		return why
	}
	if !slices.ContainsFunc(u.when, c.lacksField) && !slices.ContainsFunc(u.code, c.lacksField) { // as at each step of an adopted instance
		return why
	}
	if slices.ContainsFunc(c.suspicions, u.isSuspected) {
		return why
	}
	passes := prospectOf(u.code, c.Step)
	if len(u.when) > 0 {
		passes = conditionOf(u.when, c.Step).negated().or(passes)
	}
	if passes.mayBeTrue {
		return why
	}
	return cmp.Or(passes.lacks, why)
}

// lacksField reports whether an instruction reads a field of the step that is absent or malformed.
func (st *Step) lacksField(in instruction) bool {
	return in.Op == "data" && in.operand(st, nil).unknown != nil
}

// mayLieInThePast reports whether a value is unknown because earlier steps are, or because the metadata lacks a field.
func (why *unknownReason) mayLieInThePast() bool {
	return why.reason == noTotals || why.reason == previousUnknown || why.reason == MissingStep || why.seq == 1
}

// A prospect says which results an expression may have at one step, if the earlier steps and the metadata may be anything. For the wallet's
// rule, that is true or false if the step has both fields, and neither if it lacks one.
type prospect struct {
	// mayBeTrue and mayBeFalse are both set for a number or a text, unless it needs a field that the step lacks.
	mayBeTrue, mayBeFalse bool
	// lacks names an absent or malformed field of the step that keeps the expression from having some result. It may be nil.
	lacks *unknownReason
}

// prospectOf returns the prospect of the expression in code for the step st. code must not be empty.
func prospectOf(code []instruction, st *Step) prospect {
	open := prospect{mayBeTrue: true, mayBeFalse: true}
	last := &code[len(code)-1]
	operands := operandsOf(code)
	switch last.Op {
	case "!":
		return conditionOf(operands[0], st).negated()
	case "&&":
		return conditionOf(operands[0], st).and(conditionOf(operands[1], st))
	case "||":
		return conditionOf(operands[0], st).or(conditionOf(operands[1], st))
	case "?:":
		return conditionOf(operands[0], st).choose(prospectOf(operands[1], st), prospectOf(operands[2], st))
	case "has":
		return open
	case "data":
		if v := last.operand(st, nil); v.unknown != nil {
			return prospect{lacks: v.unknown}
		}
	}
	for _, operand := range operands {
		if p := prospectOf(operand, st); !p.mayBeTrue && !p.mayBeFalse {
			return p
		}
	}
	return open
}

// conditionOf returns the prospect of an expression of the type bool. It has only one result if the step decides the expression.
func conditionOf(code []instruction, st *Step) prospect {
	v := evaluate(code, st, nil, stepOperands)
	if v.unknown != nil {
		return prospectOf(code, st)
	}
	return prospect{mayBeTrue: v == truth(true), mayBeFalse: v == truth(false)}
}

// operandsOf returns the code of each operand of the last instruction of code.
func operandsOf(code []instruction) [][]instruction {
	end := len(code) - 1
	operands := make([][]instruction, code[end].operands)
	for i := range slices.Backward(operands) {
		start := end
		for needed := 1; needed > 0; needed += code[start].operands - 1 {
			start--
		}
		operands[i], end = code[start:end], start
	}
	return operands
}

func (p prospect) negated() prospect { return prospect{p.mayBeFalse, p.mayBeTrue, p.lacks} }

func (p prospect) and(q prospect) prospect {
	return prospect{p.mayBeTrue && q.mayBeTrue, p.mayBeFalse || q.mayBeFalse, cmp.Or(p.lacks, q.lacks)}
}

func (p prospect) or(q prospect) prospect { return p.negated().and(q.negated()).negated() }

// choose returns the prospect of p ? a : b.
func (p prospect) choose(a, b prospect) prospect {
	return prospect{
		mayBeTrue:  p.mayBeTrue && a.mayBeTrue || p.mayBeFalse && b.mayBeTrue,
		mayBeFalse: p.mayBeTrue && a.mayBeFalse || p.mayBeFalse && b.mayBeFalse,
		lacks:      cmp.Or(p.lacks, a.lacks, b.lacks),
	}
}
