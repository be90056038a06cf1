package rules

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has the legacy way to judge rules in an instance with missing steps, for the log entries below feature.Bounds; known.go has the
// current one. Here a total keeps a lower bound only after missing steps that have an entry, and not after a gap. And once a step is
// missing, no later step makes the last value of its action known again. The file also has the arithmetic on unknown values, which carries
// those lower bounds.

// LegacyMissingSteps tells the rules, below feature.Bounds, which steps may be missing before the step that they check. Each function
// returns one such missing step, or nil if there is none.
type LegacyMissingSteps struct {
	// Action returns a missing step that may have had the given action.
	Action func(action string) *statev1.MissingStep
	// Since returns a missing step that may have come after the stored step seq. If seq is 0, any missing step qualifies.
	Since func(seq uint64) *statev1.MissingStep
}

// since returns a missing step that may have come after the stored step seq, or nil. The receiver may be nil.
func (lacks *LegacyMissingSteps) since(seq uint64) *statev1.MissingStep {
	if lacks == nil {
		return nil
	}
	return lacks.Since(seq)
}

// of returns a missing step that may have changed an operand, or nil. since is the earliest step from which the rule has read a previous
// value, or 0.
func (lacks *LegacyMissingSteps) of(operand *typesv1.Instruction, since uint64) *statev1.MissingStep {
	switch {
	case operand.Op == "previous":
		return lacks.Since(since)
	case operand.Action == "":
		return nil
	}
	return lacks.Action(operand.Action)
}

// in returns a missing step that may have changed any operand of an expression, or nil. since is the earliest step from which the rule has
// read a previous value, or 0.
func (lacks *LegacyMissingSteps) in(code []instruction, since uint64) (m *statev1.MissingStep) {
	for _, in := range code {
		m = cmp.Or(m, lacks.of(in.Instruction, since))
	}
	return m
}

// operandWithMissingLegacy returns what is known of an operand with the observed value v, if the missing step m may have changed it. The
// result is unknown, with v as its lower bound if the operand can only have grown. If m is nil, the result is v.
func (r *rule) operandWithMissingLegacy(total *typesv1.Instruction, v value, m *statev1.MissingStep) value {
	if m == nil {
		return v
	}
	limited := total.Op == "sum" && r.limit != nil && slices.Contains(r.Actions, total.Action)
	mayLower := m.MayLower || len(total.Term) > 0 // MayLower covers fields, not terms
	grows := total.Op == "count" || limited && !mayLower
	return value{n: v.n, unknown: &unknownReason{reason: MissingStep, field: cmp.Or(total.Action, total.Field), text: m.Reason, atLeast: grows && v.unknown == nil}}
}

// resultWithMissingLegacy returns v, the result of the rule's require for the observed operands m, if no missing step could change it.
// Otherwise it returns an unknown value. It applies below feature.Bounds.
func (c *stepCheck) resultWithMissingLegacy(r *rule, m earlierValues, v value) value {
	if mark := c.LegacyMissing.in(r.when, m.since); mark != nil && v == truth(false) {
		return value{unknown: &unknownReason{reason: MissingStep, field: c.Action, text: mark.Reason}}
	}
	return r.run(c.Step, c.operandsWithMissingLegacy(r, m, v))
}

// operandsWithMissingLegacy returns a copy of the operands in m, in which each is unknown that a missing step may have changed. v is the
// rule's result for m. If v is a pass, only missing steps with a known action count, since only they are known to have happened.
func (c *stepCheck) operandsWithMissingLegacy(r *rule, m earlierValues, v value) []value {
	known := slices.Clone(m.values)
	for i, operand := range slices.Concat(r.totals, r.previous) {
		if mark := c.LegacyMissing.of(operand, m.since); v == truth(false) || len(mark.GetActions()) > 0 {
			known[i] = r.operandWithMissingLegacy(operand, known[i], mark)
		}
	}
	return known
}

// hasLowerBound reports whether v.n is a lower bound of the true value: v is known, or is unknown but at least v.n.
func (v value) hasLowerBound() bool { return v.unknown == nil || v.unknown.atLeast }

// unbounded returns v, which must be unknown, without its lower bound.
func (v value) unbounded() value {
	if !v.unknown.atLeast {
		return v
	}
	why := *v.unknown
	why.atLeast = false
	return value{unknown: &why}
}

// combineUnknown applies a binary operator to two values of which at least one is unknown. The result is unknown too, unless a lower bound
// decides a comparison. A lower bound survives an addition, and the subtraction of a known value.
func combineUnknown(op string, a, b value) value {
	unknown := value{unknown: cmp.Or(a.unknown, b.unknown)}
	if !a.hasLowerBound() || !b.hasLowerBound() || op == "*" {
		return unknown.unbounded()
	}
	lowest := combine(op, value{n: a.n}, value{n: b.n})
	switch {
	case lowest.unknown != nil:
		return lowest
	case op == "+", op == "-" && b.unknown == nil:
		unknown.n = lowest.n
		return unknown
	case op == "-", a.unknown != nil && b.unknown != nil:
		return unknown.unbounded()
	}
	// A comparison is decided if the lower bound has reached the other operand, and raising it by one would change nothing.
	open, fixed := &a, &b
	if b.unknown != nil {
		open, fixed = &b, &a
	}
	reached := open.n.compare(fixed.n) >= 0
	*open = value{n: open.n.plus(number{lo: unit})}
	if reached && combine(op, a, b) == lowest {
		return lowest
	}
	return unknown.unbounded()
}

// ExplainedLegacy reports whether missing steps could explain the finding f of a rule, by changing its totals or previous values. It
// applies below feature.Bounds. If the finding of a broken rule has lost its values, any missing step that affects an operand explains it,
// except through the totals of the rule's own actions.
func (s *Set) ExplainedLegacy(f *typesv1.Finding, lacks *LegacyMissingSteps) bool {
	i := s.Index(f.Rule)
	if i < 0 || f.ExistingRows {
		return false
	}
	r := s.rules[i]
	switch {
	case lacks.in(r.when, f.FieldSeq) != nil:
		return true
	case lacks.in(r.code, f.FieldSeq) == nil:
		return false
	case f.Kind == Overdue:
		return true
	case len(f.Values) == 0:
		isOther := func(action string) bool { return lacks.Action(action) != nil && !slices.Contains(r.Actions, action) }
		return len(r.previous) > 0 || r.counts(isOther)
	}
	stillFalse, _, _ := falseFor(slices.Clone(r.code), f.Values, func(operand *typesv1.Instruction, v value) value {
		return r.operandWithMissingLegacy(operand, v, lacks.of(operand, f.FieldSeq))
	})
	return !stillFalse
}
