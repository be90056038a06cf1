package rules

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The condition of a rule, when, selects the steps that require checks, or that open a deadline. It has no say in what closes a
// deadline, or counts in totals. No specification has one, or reads the state, below feature.When.

const pastState = typesv1.UncheckedReason_UNCHECKED_REASON_PAST_STATE

// The names that have a value where Spex does not know all about a step.
var (
	// ofInstance is for steps that nobody has seen.
	ofInstance = []string{"id", "meta"}
	// ofEdge is for such a step on a known transition.
	ofEdge = []string{"id", "meta", "state"}
	// ofStep is for a step whose action or key is in doubt.
	ofStep = []string{"id", "meta", "data", "time", "state"}
)

// stateValue returns the state after the step as an operand.
func (st *Step) stateValue() value {
	if st.ofPast && st.To == "" {
		return value{unknown: &cause{reason: pastState}}
	}
	return value{text: st.To}
}

// selects returns the value of when for a step.
func (p *program) selects(st *Step, totals []value) value {
	if len(p.when) == 0 {
		return truth(true)
	}
	return evaluate(p.when, st, totals, nil)
}

// exempts reports whether when is false by some names alone, whatever values the others have.
func (p *program) exempts(st *Step, known []string) bool {
	return p.selectsBy(st, known) == truth(false)
}

// selectsBy returns the value of when if only some names have a value.
func (p *program) selectsBy(st *Step, known []string) value {
	if len(p.when) == 0 {
		return truth(true)
	}
	return evaluate(p.when, st, nil, known)
}

// holds returns whether a step is in order by when and require together. That may be known although one of them is not.
func (p *program) holds(st *Step, totals []value) value {
	selected := p.selects(st, totals)
	if selected.unknown == nil {
		selected = truth(selected == truth(false))
	}
	return combine("||", p.run(st, totals), selected)
}

// ByState returns what the state after a step says about the condition of a compiled rule: whether it may be true, and whether it may
// be false.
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

// ReadsAnyState is ReadsState, but also for the states after the steps that the rule sums up.
func (s *Set) ReadsAnyState(name string) bool {
	i := s.Index(name)
	return i >= 0 && slices.ContainsFunc(Instructions(s.rules[i].GetProgram()), func(in *typesv1.Instruction) bool { return in.GetOp() == "state" })
}

// ReadsState reports whether the rule with a name reads the state.
func (s *Set) ReadsState(name string) bool {
	i := s.Index(name)
	return i >= 0 && slices.ContainsFunc(s.rules[i].GetProgram(), func(in *typesv1.Instruction) bool { return in.GetOp() == "state" })
}
