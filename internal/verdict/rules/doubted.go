package rules

import (
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// AffectedByMissing returns the names of the rules with require that the step st may break if the given missing step came before it. It is
// meant for a step that was checked before Spex learned of the missing step, and whose totals at that time are gone. st must have a
// MissingStepInfo. Rules that have a finding in found, which is not withdrawn, are left out.
func (s *Set) AffectedByMissing(st *Step, found []*typesv1.Finding, mark *statev1.MissingStep) (names []string) {
	if !marks.NamesAction(mark) || st.Gap != nil || !slices.Contains(st.MissingBefore.Missing(), mark) {
		return nil
	}
	c := s.newCheck(nil, st)
	for _, u := range s.byAction[st.Action] {
		isRequirement := u.triggers && len(u.Expect) == 0
		isOfRule := func(f *typesv1.Finding) bool { return f.Rule == u.Name && !f.Withdrawn }
		if isRequirement && !slices.ContainsFunc(found, isOfRule) && c.dependsOn(u.rule, mark) {
			names = append(names, u.Name)
		}
	}
	return names
}

// Uncheck records that the named rule is unchecked at the step st because of the given missing step, and returns the finding. The rule must
// be in the Set, and AffectedByMissing must have named it for that missing step.
func (s *Set) Uncheck(state *statev1.RuleState, st *Step, name string, mark *statev1.MissingStep) Result {
	c := s.newCheck(state, st)
	c.uncheck(s.rules[s.Index(name)], &unknownReason{reason: MissingStep, field: mark.Actions[0], text: mark.Reason})
	return c.result()
}

// SurelyApplies reports whether the step alone proves that the named rule, which is a rule for its action, was applied to it: the rule has
// no for_every, and its when holds whatever came before. Callers need this to take back a pass, since no step stores which rules it passed.
func (s *Set) SurelyApplies(st *Step, name string) bool {
	r := s.rules[s.Index(name)]
	return len(r.ForEvery) == 0 && r.selectsBy(st, stepOperands) == truth(true)
}

// dependsOn reports whether the given missing step may change the result of the require of r for this step.
func (c *stepCheck) dependsOn(r *rule, mark *statev1.MissingStep) bool {
	anyMemory := slices.Repeat([]interval{anything}, len(r.totals)+len(r.previous))
	if _, decided := r.holdsOver(c.Step, anyMemory); decided {
		return false
	}
	hasOneKey := len(r.ForEvery) == 0
	if !hasOneKey && c.keyedEntriesOf(r, "").whyUnknownKeysMayFail() != nil {
		return true
	}
	key, _ := c.key(r) // a step that lacks its key is unchecked already
	view := operandEstimator{rule: r, missingInfo: c.MissingBefore, missing: marks.Steps{mark}, key: key, searches: hasOneKey}
	for i := range anyMemory {
		operand := r.operand(i)
		_, why := view.possibleValues(operand, observedOperand{seq: view.lastStepWithField(operand)})
		if why != nil {
			return true
		}
	}
	return false
}

// lastStepWithField returns the sequence number of the step that set the previous value (last.FIELD) which an operand reads. It returns 0
// for any other operand, if searching is off, or if no such step is found.
func (s operandEstimator) lastStepWithField(operand *typesv1.Instruction) uint64 {
	if operand.Op != "previous" || !s.searches {
		return 0
	}
	return s.lastStep(func(st *Step) bool {
		_, present := st.Data.get(operand.Field)
		return present
	})
}
