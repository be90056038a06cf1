package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file evaluates "when", the condition of a rule. It selects the steps that require checks, or that open a deadline. It has no say in
// which steps close a deadline or count in totals. Below feature.When, no rule has a condition or reads the state.

// noBackfillState is the reason why the operand state is unknown at a step of a backfill: a row does not tell the state after its step.
const noBackfillState = typesv1.UncheckedReason_UNCHECKED_REASON_PAST_STATE

// These lists name the kinds of operands that have a value when Spex does not know all about a step. They are passed to evaluate.
var (
	// instanceOperands are known even for an unseen step.
	instanceOperands = []string{"id", "meta"}
	// edgeOperands are known for an unseen step whose transition is known.
	edgeOperands = []string{"id", "meta", "state"}
	// stepOperands are known from a step alone, without totals or previous values, as when its action or key is uncertain.
	stepOperands = []string{"id", "meta", "data", "time", "state"}
)

// stateValue returns the state after the step as an operand. It is unknown for a step of a backfill that does not tell its state.
func (st *Step) stateValue() value {
	if st.ofBackfill && st.To == "" {
		return value{unknown: &unknownReason{reason: noBackfillState}}
	}
	return value{text: st.To}
}

// selects evaluates the rule's when for a step, given the totals and previous values. It is true for a rule without that condition.
func (p *program) selects(st *Step, totals []value) value {
	if len(p.when) == 0 {
		return truth(true)
	}
	return evaluate(p.when, st, totals, nil)
}

// exempts reports whether the rule's when is false for a step by the kinds of operands in known alone, whatever values the others have.
func (p *program) exempts(st *Step, known []string) bool {
	return p.selectsBy(st, known) == truth(false)
}

// selectsBy evaluates the rule's when for a step if only the kinds of operands in known have a value. It is true for a rule without that
// condition.
func (p *program) selectsBy(st *Step, known []string) value {
	if len(p.when) == 0 {
		return truth(true)
	}
	return evaluate(p.when, st, nil, known)
}

// holds returns whether a step satisfies the rule, which it does if when is false or require is true. The result may be known although one
// of the two is unknown.
func (p *program) holds(st *Step, totals []value) value {
	selected := p.selects(st, totals)
	if selected.unknown == nil {
		selected = truth(selected == truth(false))
	}
	return combine("||", p.run(st, totals), selected)
}

// ByState returns a function that evaluates the when of a compiled rule from nothing but the state after a step. applies is set if the
// condition may be true in that state, and exempts if it may be false.
func ByState(code []*typesv1.Instruction) func(state string) (applies, exempts bool) {
	p := load(code)
	return func(state string) (applies, exempts bool) {
		if len(p.when) == 0 {
			return true, false
		}
		v := evaluate(p.when, &Step{To: state}, nil, []string{"state"})
		return v != truth(false), v != truth(true)
	}
}

// ReadsAnyState reports whether the named rule reads the state after a step, either of the step that it checks or of the steps that it sums
// up.
func (s *Set) ReadsAnyState(name string) bool {
	i := s.Index(name)
	return i >= 0 && slices.ContainsFunc(Instructions(s.rules[i].GetProgram()), func(in *typesv1.Instruction) bool { return in.GetOp() == "state" })
}

// ReadsState reports whether the named rule reads the state after the step that it checks.
func (s *Set) ReadsState(name string) bool {
	i := s.Index(name)
	return i >= 0 && slices.ContainsFunc(s.rules[i].GetProgram(), func(in *typesv1.Instruction) bool { return in.GetOp() == "state" })
}
