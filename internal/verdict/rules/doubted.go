package rules

import (
	"slices"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Doubted returns the names of the requirements that a step may break if the step of a mark came before. It is for a step that was
// checked without the mark, and whose totals are gone. The step must have Holes. Rules with a finding in found are left out.
func (s *Set) Doubted(st *Step, found []*typesv1.Finding, mark *statev1.MissingStep) (names []string) {
	if !marks.NamesAction(mark) || st.Gap != nil || !slices.Contains(st.Holes.Missing(), mark) {
		return nil
	}
	c := s.begin(nil, st)
	for _, u := range s.byAction[st.Action] {
		isRequirement := u.triggers && len(u.Expect) == 0
		isOfRule := func(f *typesv1.Finding) bool { return f.Rule == u.Name && !f.Withdrawn }
		if isRequirement && !slices.ContainsFunc(found, isOfRule) && c.dependsOn(u.rule, mark) {
			names = append(names, u.Name)
		}
	}
	return names
}

// Uncheck leaves a rule of the set unchecked at a step, after Doubted has named it for a mark.
func (s *Set) Uncheck(state *statev1.RuleState, st *Step, name string, mark *statev1.MissingStep) Result {
	c := s.begin(state, st)
	c.uncheck(s.rules[s.Index(name)], &cause{reason: MissingStep, field: mark.Actions[0], text: mark.Reason})
	return c.result()
}

// SurelyApplies reports whether the step alone shows that a rule for its action has counted it. No step keeps its passes.
func (s *Set) SurelyApplies(st *Step, name string) bool {
	r := s.rules[s.Index(name)]
	return len(r.ForEvery) == 0 && r.selectsBy(st, ofStep) == truth(true)
}

// dependsOn reports whether the step of a mark may change the result of a requirement.
func (c *check) dependsOn(r *rule, mark *statev1.MissingStep) bool {
	anyMemory := slices.Repeat([]interval{anything}, len(r.totals)+len(r.previous))
	if _, decided := r.holdsOver(c.Step, anyMemory); decided {
		return false
	}
	hasOneKey := len(r.ForEvery) == 0
	if !hasOneKey && c.keysOf(r, "").doubtOthers() != nil {
		return true
	}
	key, _ := c.key(r) // a step that lacks its key is unchecked already
	view := sight{rule: r, holes: c.Holes, missing: marks.Steps{mark}, key: key, searches: hasOneKey}
	for i := range anyMemory {
		operand := r.operand(i)
		_, why := view.known(operand, seen{seq: view.lastShown(operand)})
		if why != nil {
			return true
		}
	}
	return false
}

// lastShown returns the step that has given a previous value, or 0.
func (s sight) lastShown(operand *typesv1.Instruction) uint64 {
	if operand.Op != "previous" || !s.searches {
		return 0
	}
	return s.lastStep(func(st *Step) bool {
		_, present := st.Data.get(operand.Field)
		return present
	})
}
