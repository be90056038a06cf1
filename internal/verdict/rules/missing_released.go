package rules

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file is known.go for the entries below feature.Bounds. Only marks leave a lower bound there, and no step ends their doubt about
// the last step with an action.

// Lacks tells which steps are missing before a step. Each function returns the mark of such a step, or nil.
type Lacks struct {
	// Action is for the steps that may have had an action.
	Action func(action string) *statev1.MissingStep
	// Since is for the steps that may have followed an earlier step, and with 0 for all.
	Since func(seq uint64) *statev1.MissingStep
}

// since is Since, if lacks may be nil.
func (lacks *Lacks) since(seq uint64) *statev1.MissingStep {
	if lacks == nil {
		return nil
	}
	return lacks.Since(seq)
}

// of returns the mark that concerns an operand, or nil. since is that of the memory.
func (lacks *Lacks) of(operand *typesv1.Instruction, since uint64) *statev1.MissingStep {
	switch {
	case operand.Op == "previous":
		return lacks.Since(since)
	case operand.Action == "":
		return nil
	}
	return lacks.Action(operand.Action)
}

// in returns a mark that concerns an expression, or nil.
func (lacks *Lacks) in(code []instruction, since uint64) (m *statev1.MissingStep) {
	for _, in := range code {
		m = cmp.Or(m, lacks.of(in.Instruction, since))
	}
	return m
}

// withMissing returns what is known of a total if a step of its action is missing. m may be nil.
func (r *rule) withMissing(total *typesv1.Instruction, v value, m *statev1.MissingStep) value {
	if m == nil {
		return v
	}
	limited := total.Op == "sum" && r.limit != nil && slices.Contains(r.Actions, total.Action)
	mayLower := m.MayLower || len(total.Term) > 0 // a mark tells the signs of fields only
	grows := total.Op == "count" || limited && !mayLower
	return value{n: v.n, unknown: &cause{reason: MissingStep, field: cmp.Or(total.Action, total.Field), text: m.Reason, atLeast: grows && v.unknown == nil}}
}

// despiteMissing returns the result v of a rule if it holds whatever the missing steps were, and otherwise an unknown value.
func (c *check) despiteMissing(r *rule, m memory, v value) value {
	if mark := c.Lacks.in(r.when, m.since); mark != nil && v == truth(false) {
		return value{unknown: &cause{reason: MissingStep, field: c.Action, text: mark.Reason}}
	}
	return r.run(c.Step, c.besideMissing(r, m, v))
}

// besideMissing returns what the missing steps leave of a memory that has given the result v. A pass is in doubt only for a step that is
// known to have happened.
func (c *check) besideMissing(r *rule, m memory, v value) []value {
	known := slices.Clone(m.values)
	for i, operand := range slices.Concat(r.totals, r.previous) {
		if mark := c.Lacks.of(operand, m.since); v == truth(false) || len(mark.GetActions()) > 0 {
			known[i] = r.withMissing(operand, known[i], mark)
		}
	}
	return known
}

// hasFloor reports whether a value is no less than its field n.
func (v value) hasFloor() bool { return v.unknown == nil || v.unknown.atLeast }

// unbounded returns an unknown value without its lower bound.
func (v value) unbounded() value {
	if !v.unknown.atLeast {
		return v
	}
	why := *v.unknown
	why.atLeast = false
	return value{unknown: &why}
}

// combineUnknown is combine for operands of which at least one is unknown.
func combineUnknown(op string, a, b value) value {
	unknown := value{unknown: cmp.Or(a.unknown, b.unknown)}
	if !a.hasFloor() || !b.hasFloor() || op == "*" {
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
	// A comparison is decided if the bound has reached the other operand, and one step more would change nothing.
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

// ExplainedAsReleased reports whether the totals of missing steps could explain the finding of a rule. A broken rule that has lost its values
// counts as explained by other actions than its own.
func (s *Set) ExplainedAsReleased(f *typesv1.Finding, lacks *Lacks) bool {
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
		return r.withMissing(operand, v, lacks.of(operand, f.FieldSeq))
	})
	return !stillFalse
}
