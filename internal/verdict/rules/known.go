package rules

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file judges rules in an instance that lacks steps, from feature.Bounds on. A *missing* step has an entry of its own
// (statev1.MissingStep). *Unseen* steps, as before an adoption or in a gap, have none.
//
// Rules go on counting the steps that they see, which gives each operand its observed value. operandEstimator.possibleValues says what the
// operand may truly be. A rule is decided if it has the same result for all those values. If it is false for the observed values but not
// for all possible ones, it is only possibly broken.

// MissingStepInfo tells the rules, while they check one step, about the steps that may be missing before it, and gives them access to the
// stored history. For example, if pay was refused, the check of a later refund learns from it that sum.pay.amount may be too low.
type MissingStepInfo interface {
	// Missing returns the missing steps that may have happened before this step.
	Missing() marks.Steps
	// MayHave reports whether a missing step whose action is unknown may have had the given action.
	MayHave(action string) bool
	// OtherStates returns the states in which this step may have ended because of missing steps, besides its stored state.
	OtherStates() []string
	// Since returns the time from which a missing step may have come after the stored step seq, or math.MinInt64 if that is unknown.
	Since(seq uint64) int64
	// Earlier yields up to limit stored steps before this one, the latest first.
	Earlier(limit int) iter.Seq[*Step]
}

// A Suspicion names a rule that a step breaks unless a missing or unseen step explains it, which makes it a possible deviation. Reason says
// why that step is lacking, as a reason of package missingstep.
type Suspicion struct {
	Rule, Reason string
	// Finding is what the step would have if the rule were proved broken, with the observed values. It is nil if the step is Terse, or
	// if these values are not known.
	Finding *typesv1.Finding
}

// An operandEstimator works out what the totals and previous values of one rule and key may truly be, given that steps are missing or
// unseen. Its intervals are meant to contain the true value, so that a result which holds for the whole interval is proved. For example, if
// one pay was seen and one is missing, count.pay lies between 1 and 2.
type operandEstimator struct {
	*rule
	state       *statev1.RuleState
	missingInfo MissingStepInfo
	// missing has the missing steps to take into account. They may be fewer than missingInfo reports.
	missing marks.Steps
	key     string
	// searches is set if it is worth reading the history for the step that has set a value.
	searches bool
}

// maxSearched bounds how many earlier steps are read in the search for the step that has set a value.
const maxSearched = 128

// countCeiling and sumCeiling stand in for infinity as the upper bound of a count and of a sum. Both are low enough that a rule can add
// amounts to them without overflow. A total that is already above countCeiling gets no bounds.
var countCeiling, sumCeiling = number{lo: unit}.times(1e18), number{lo: unit}.times(1e19).times(9)

// possibleValues returns the interval in which an operand may truly lie, given its observed value v. It also returns why the operand may
// differ from v, or nil if v is exact.
//
//   - A last value is known if a step has set it after all missing and unseen steps.
//   - A count is at least what was seen, and higher by at most the number of missing steps.
//   - A sum is at least what was seen if its rule limits it, and no missing step may have had a negative amount.
//   - An undone step, whose commit its database has lost, lowers a count by at most one, and leaves a sum unknown.
func (s operandEstimator) possibleValues(operand *typesv1.Instruction, v observedOperand) (interval, *unknownReason) {
	isTotal := operand.Op == "count" || operand.Op == "sum"
	if totalsStatus(s.state, operand.Action).GetFilling()&s.bit() != 0 {
		return anything, &unknownReason{reason: noTotals, text: marks.Rows}
	}
	missing, unseen := s.missingFor(operand), s.lacksAction(s.state, operand.Action)
	if !isTotal {
		missing = s.missingSince(missing, operand, v)
		unseen = unseen && (v.at == 0 || s.lacksAnywhere(s.state, operand.Action))
	}
	var why *unknownReason
	switch {
	case unseen:
		why = &unknownReason{reason: noTotals, text: s.whyUnseen(s.state)}
	case len(missing) > 0:
		why = &unknownReason{reason: MissingStep, field: cmp.Or(operand.Action, operand.Field), text: missing.Reason()}
	default:
		return exactly(v.value), nil
	}
	undone := missing.Undone(operand.Action)
	switch {
	case !isTotal, v.unknown != nil, v.n.compare(countCeiling) > 0, missing.UndoAny():
		return anything, why
	case undone > 0 && operand.Op == "count":
		return interval{v.plus(value{n: number{lo: unit}.times(uint64(undone)).negated()}), value{n: countCeiling}}, why
	case undone > 0:
		return anything, why
	case operand.Op == "count" && !unseen && missing.Most() != 0:
		return interval{v.value, v.plus(value{n: number{lo: unit}.times(uint64(missing.Most()))})}, why
	case operand.Op == "count":
		return interval{v.value, value{n: countCeiling}}, why
	case !unseen && s.onlyGrows(operand, missing):
		return interval{v.value, value{n: sumCeiling}}, why
	}
	return anything, why
}

// An observedOperand is the value of a total or a previous value by the stored steps alone, as if no step were missing.
type observedOperand struct {
	value
	// at is the time from which a missing step may have overwritten a last value, and seq the step that has set a previous value. Either is
	// 0 if it is unknown.
	at  int64
	seq uint64
}

// missingFor returns the missing or undone steps that may have changed an operand.
func (s operandEstimator) missingFor(operand *typesv1.Instruction) marks.Steps {
	if operand.Op == "previous" {
		return s.missing.WithoutRepeats()
	}
	return s.missing.Where(func(m *statev1.MissingStep) bool {
		if one := (marks.Steps{m}); one.UndoAny() || one.Undone(operand.Action) > 0 {
			return true
		}
		return slices.Contains(m.Actions, operand.Action) || len(m.Actions) == 0 && s.missingInfo.MayHave(operand.Action)
	})
}

// missingSince narrows missing to the steps that may have come after the step which set v, the observed last or previous value of an
// operand. Only those steps can have overwritten it.
func (s operandEstimator) missingSince(missing marks.Steps, operand *typesv1.Instruction, v observedOperand) marks.Steps {
	switch {
	case len(missing) == 0:
		return nil
	case v.at != 0:
		return missing.After(v.at)
	case operand.Op == "previous":
		return missing.After(s.missingInfo.Since(v.seq))
	case s.searches && v.unknown == nil:
		return missing.After(s.sinceLastStep(operand.Action))
	}
	return missing
}

// sinceLastStep returns the time from which a missing step may have come after the last stored step with the given action and the
// estimator's key. It returns math.MinInt64 if it finds no such step.
func (s operandEstimator) sinceLastStep(action string) int64 {
	seq := s.lastStep(func(st *Step) bool { return st.Action == action && len(st.Maybe) == 0 })
	if seq == 0 {
		return math.MinInt64
	}
	return s.missingInfo.Since(seq)
}

// lastStep returns the sequence number of the latest earlier step that fits accepts and that has the estimator's key. It returns 0 if there
// is none among the last maxSearched steps.
func (s operandEstimator) lastStep(fits func(*Step) bool) uint64 {
	for st := range s.missingInfo.Earlier(maxSearched) {
		if !fits(st) {
			continue
		}
		key, why := (&stepCheck{Step: st}).key(s.rule)
		if why == nil && key == s.key {
			return st.Seq
		}
	}
	return 0
}

// onlyGrows reports whether missing steps can only have raised a sum: a missing refund does not excuse an excessive one.
func (r *rule) onlyGrows(sum *typesv1.Instruction, missing marks.Steps) bool {
	limited := r.limit != nil && slices.Contains(r.Actions, sum.Action)
	mayLower := len(sum.Term) > 0 || slices.ContainsFunc(missing, (*statev1.MissingStep).GetMayLower) // MayLower covers fields, not terms
	return limited && !mayLower
}

// operand returns the rule's operand at index i, counting its totals first and then its previous values.
func (r *rule) operand(i int) *typesv1.Instruction {
	if i < len(r.totals) {
		return r.totals[i]
	}
	return r.previous[i-len(r.totals)]
}

// allPossibleValues returns the interval in which each total and previous value in m may truly lie. why is the cause for the first operand
// that may differ from its observed value, or nil if all are exact.
func (s operandEstimator) allPossibleValues(m earlierValues) (all []interval, why *unknownReason) {
	all = make([]interval, 0, len(m.values))
	for i, v := range m.values {
		one, doubt := s.possibleValues(s.operand(i), observedOperand{v, m.dates.of(i), m.since})
		all, why = append(all, one), cmp.Or(why, doubt)
	}
	return all, why
}

// holdsOver evaluates the rule's when and require for a step whose totals and previous values lie in the intervals known. decided is true
// only if all those values give the same result, and holds is that result.
func (r *rule) holdsOver(st *Step, known []interval) (holds, decided bool) {
	selected, required := exactly(truth(true)), bind(r.code, st).evaluateOver(known)
	if len(r.when) > 0 {
		selected = bind(r.when, st).evaluateOver(known)
	}
	if selected == exactly(truth(false)) || required == exactly(truth(true)) {
		return true, true
	}
	return false, selected == exactly(truth(true)) && required == exactly(truth(false))
}

// holdsDespiteMissing returns whether the step satisfies the rule for one key, whatever the missing and unseen steps were. m has the
// observed operands. If those steps could change the result, it is an unknown value, and a rule that is false as observed is recorded as a
// Suspicion. A missing step can overturn a pass only if its action is known.
func (c *stepCheck) holdsDespiteMissing(r *rule, m earlierValues) value {
	plain := r.holds(c.Step, m.values)
	s := operandEstimator{rule: r, state: c.state, missingInfo: c.MissingBefore, missing: c.MissingBefore.Missing(), searches: plain == truth(false)}
	s.key = strings.Clone(m.key) // without the copy, m would escape to the heap for every rule
	if plain == truth(true) {
		s.missing = s.missing.Where(marks.NamesAction)
	}
	known, why := s.allPossibleValues(m)
	elsewhere := plain == truth(false) && len(s.missing) > 0 && (c.mayHoldInOtherState(r, known) || s.mayHaveOtherMeta())
	if elsewhere {
		why = cmp.Or(why, &unknownReason{reason: MissingStep, field: c.Action, text: s.missing.Reason()})
	}
	if why == nil || plain.unknown != nil && !plain.unknown.isForWantOfStep() {
		return plain
	}
	if holds, decided := r.holdsOver(c.Step, known); decided && !elsewhere {
		return truth(holds)
	}
	if plain == truth(false) && m.key != lostKey && why.text != marks.Rows {
		c.suspect(r, s.key, m.values, why.text)
	}
	return value{unknown: why}
}

// suspect records a Suspicion: the rule r is false for a key with the observed totals and previous values. All keys of a rule with
// for_every share the first Suspicion, as they would share one finding.
func (c *stepCheck) suspect(r *rule, key string, observed []value, reason string) {
	i := slices.IndexFunc(c.suspicions, r.isSuspected)
	if i < 0 {
		i = len(c.suspicions)
		c.suspicions = append(c.suspicions, Suspicion{Rule: r.Name, Reason: reason})
	}
	if c.Terse {
		return
	}
	s, values := &c.suspicions[i], shortKey(key)
	per := min(len(r.Per), len(values))
	if s.Finding == nil {
		s.Finding = &typesv1.Finding{Kind: Broken, Rule: r.Name, Seq: c.Seq, Action: c.Action, MissingCauses: c.MissingCauses}
		s.Finding.Key, s.Finding.Values = values[:per], r.operandTexts(c.Step, observed)
	}
	if len(r.ForEvery) > 0 {
		addFailedKey(s.Finding, values[per:])
	}
}

// mayHoldInOtherState reports whether the rule may hold in another state in which the step may have ended because of missing steps. known
// has the intervals of the rule's totals and previous values.
func (c *stepCheck) mayHoldInOtherState(r *rule, known []interval) bool {
	return slices.ContainsFunc(c.MissingBefore.OtherStates(), func(state string) bool {
		st := *c.Step
		st.To = state
		holds, decided := r.holdsOver(&st, known)
		return holds || !decided
	})
}

// mayHaveOtherMeta reports whether the rule reads metadata that may be wrong, because the database has lost the commit of the instance's
// beginning.
func (s operandEstimator) mayHaveOtherMeta() bool {
	isMeta := func(in instruction) bool { return in.Op == "meta" }
	return s.missing.Undone(spec.Initialisation) > 0 && slices.ContainsFunc(slices.Concat(s.code, s.when), isMeta)
}

// isForWantOfStep reports whether a value is unknown only because no earlier step has set it.
func (why *unknownReason) isForWantOfStep() bool {
	return why.reason == noStep || why.reason == noPrevious
}

// requireDespiteMissing checks the step against a rule with require, in an instance with missing or unseen steps, and records the pass or
// the finding. It returns why the rule is unchecked, or nil.
func (c *stepCheck) requireDespiteMissing(r *rule, key string, m earlierValues) *unknownReason {
	selected := r.selects(c.Step, m.values)
	if selected.unknown != nil && !selected.unknown.isForWantOfStep() {
		return selected.unknown
	}
	v := c.holdsFor(r, m)
	if selected != truth(true) {
		return v.unknown
	}
	return c.conclude(r, key, c.withoutUnseen(r, m, true), v)
}

// withoutUnseen returns m with each operand set to unknown that unseen steps, as in a gap, may have changed. It disregards the missing
// steps that have an entry. If atLeast is set, an operand keeps its observed value where that is still a lower bound.
func (c *stepCheck) withoutUnseen(r *rule, m earlierValues, atLeast bool) earlierValues {
	if c.MissingBefore == nil || !HasUnseen(c.state) {
		return m
	}
	known, why := operandEstimator{rule: r, state: c.state}.allPossibleValues(m)
	m.values = slices.Clone(m.values)
	for i, one := range known {
		if one == anything || !one.isExact() && !atLeast {
			m.values[i] = value{unknown: why}
		}
	}
	return m
}

// Explained reports whether missing and unseen steps could explain the finding f of a rule, where at least one of the missing steps in by
// must play a part. state is the instance's rule state, or nil, and the MissingStepInfo belongs to the finding's step. If the finding of a
// broken rule has lost its values, any missing step that affects an operand explains it, except through the totals of the rule's own
// actions.
func (s *Set) Explained(f *typesv1.Finding, state *statev1.RuleState, holes MissingStepInfo, by marks.Steps) bool {
	i := s.Index(f.Rule)
	if i < 0 || f.ExistingRows {
		return false
	}
	r := s.rules[i]
	view := operandEstimator{rule: r, missingInfo: holes, missing: by, key: keyOfFinding(f), searches: true}
	inDoubt := func(in instruction) bool {
		if !in.readsRuleState() {
			return false
		}
		_, why := view.possibleValues(in.Instruction, observedOperand{seq: f.FieldSeq})
		return why != nil
	}
	switch {
	case slices.ContainsFunc(r.when, inDoubt), len(by) > 0 && slices.ContainsFunc(holes.OtherStates(), r.mayDifferIn):
		return true
	case !slices.ContainsFunc(r.code, inDoubt):
		return false
	case f.Kind == Overdue:
		return true
	case len(f.Values) == 0:
		return slices.ContainsFunc(r.code, func(in instruction) bool { return inDoubt(in) && !slices.Contains(r.Actions, in.Action) })
	}
	view.state, view.missing = state, holes.Missing()
	return !view.staysFalse(f)
}

// mayDifferIn reports whether the rule, which has applied to a step, may have another result if that step ended in the given state.
func (r *rule) mayDifferIn(state string) bool {
	mayExempt := slices.ContainsFunc(r.when, isState) && r.selectsBy(&Step{To: state}, []string{"state"}) != truth(true)
	return mayExempt || slices.ContainsFunc(r.code, isState)
}

func isState(in instruction) bool { return in.Op == "state" }

// staysFalse reports whether the rule's require is false for every value that the operands recorded in the finding f may truly have had.
func (s operandEstimator) staysFalse(f *typesv1.Finding) bool {
	operands, _, fits := parseOperands(s.code, f.Values)
	if !fits {
		return false
	}
	known := make([]interval, len(s.totals)+len(s.previous))
	for i, in := range s.code {
		if in.readsRuleState() {
			known[in.valueIndex], _ = s.possibleValues(in.Instruction, observedOperand{value: operands[i], seq: f.FieldSeq})
		}
	}
	return boundExpression{s.code, operands}.evaluateOver(known) == exactly(truth(false))
}

// keyOfFinding returns the encoded key to which the values of a finding belong. If the finding has shortened a long key, the result matches
// no step.
func keyOfFinding(f *typesv1.Finding) string {
	values := f.Key
	if len(f.FailedKeys) > 0 {
		values = slices.Concat(values, f.FailedKeys[0].Values)
	}
	var key []byte
	for _, v := range values {
		key = appendText(key, v)
	}
	return string(key)
}
