package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file proves that a step breaks a rule in every possible order of the recent steps, without trying those orders. A busy instance has
// too many orders to try them all, but most wrong steps are wrong for each value that their rule could have read: a count or a sum lies
// between two bounds, and a last value comes from one of a few steps.

// maxCombinations bounds the combinations of last values that BreaksInAnyOrder tries.
const maxCombinations = 256

// A RelativeOrder says whether one step is proved to have happened before or after another step, or whether both orders are possible.
type RelativeOrder uint8

// The values of RelativeOrder.
const (
	Before RelativeOrder = iota
	EitherOrder
	After
)

// RecentSteps gives access to the latest steps of an instance. They are indexed from 0, the earliest, in an order that fits the evidence.
type RecentSteps interface {
	// Len returns the number of steps.
	Len() int
	// Load fills st with the step at index i.
	Load(i int, st *Step)
	// RelativeOrder reports whether the step at index i happened before the step at index k, after it, or in either order.
	RelativeOrder(i, k int) RelativeOrder
}

// An AnyOrderChecker decides whether a recent step of an instance breaks a rule in every order that the evidence allows. It caches what it
// has read of the steps, so they must not change while it is in use.
//
// For example, a wallet has a deposit of 100, and then a deposit of 10 and a withdrawal of 500 in unknown order. The deposits before the
// withdrawal sum to between 100 and 110, so the withdrawal overdraws the wallet in either order.
type AnyOrderChecker struct {
	steps RecentSteps
	// own holds the step that is judged, and other the recent step that was loaded last.
	own, other stepCheck
	// contributions caches, for each operand, what each recent step contributes to it, the latest step first.
	contributions map[*typesv1.Instruction][]stepContribution
}

// A stepContribution is what one step adds to a count or a sum, or sets as a last value, for one key of a rule. The value is unknown if the
// step's key is unknown.
type stepContribution struct {
	value
	key string
	// isLoaded is set once the other fields are filled in. contributes is set if the step affects the operand at all.
	isLoaded, contributes bool
}

// NewAnyOrderChecker returns a checker for the recent steps of an instance. state is the instance's rule state after all of those steps.
func (s *Set) NewAnyOrderChecker(state *statev1.RuleState, steps RecentSteps) *AnyOrderChecker {
	return &AnyOrderChecker{
		steps: steps, own: stepCheck{Step: &Step{}, set: s, state: state}, other: stepCheck{Step: &Step{}, set: s}, contributions: map[*typesv1.Instruction][]stepContribution{},
	}
}

// BreaksInAnyOrder reports whether the step at index i is proved to break the named rule in every possible order of the recent steps. A
// false result proves nothing. The rule must have a require for the step's action, and no order may change the actions of the steps or a
// state that the rule reads.
func (n *AnyOrderChecker) BreaksInAnyOrder(name string, i int) bool {
	s := n.own.set
	index := s.Index(name)
	if index < 0 || n.own.state == nil || len(s.rules[index].ForEvery) > 0 {
		return false
	}
	v := anyOrderQuery{AnyOrderChecker: n, rule: s.rules[index], at: i}
	n.steps.Load(i, v.own.Step)
	var why *unknownReason
	v.key, why = v.own.key(v.rule)
	if why != nil {
		return false
	}
	choices := v.operandChoices()
	readings := 1
	for _, intervals := range choices {
		readings = min(readings*len(intervals), maxCombinations+1)
	}
	if readings == 0 || readings > maxCombinations {
		return false
	}
	v.condition, v.requirement = bind(v.when, v.own.Step), bind(v.code, v.own.Step)
	return v.breaksFor(make([]interval, 0, len(choices)), choices)
}

// An anyOrderQuery holds the working data of one call of BreaksInAnyOrder: the rule, and the index (at) and the key of the judged step.
type anyOrderQuery struct {
	*AnyOrderChecker
	*rule
	at  int
	key string
	// condition and requirement are the rule's when and require, bound to the judged step.
	condition, requirement boundExpression
}

// operandChoices returns, for each total and then each previous value of the rule, the intervals in which it may have lain before the
// judged step. The list of an operand is empty if nothing is known about its value.
func (v *anyOrderQuery) operandChoices() (all [][]interval) {
	totals, _ := v.own.totals(nil, v.rule, findEntry(v.own.state.Totals, v.index, v.key))
	for i, total := range v.own.visibleTotals(v.rule, totals) {
		switch {
		case total.unknown != nil && (total.unknown.reason == noTotals || total.unknown.reason == overLimit): // no step makes it known again
			all = append(all, nil)
		case isLast(v.totals[i]):
			all = append(all, v.lastValues(v.totals[i]))
		default:
			all = append(all, v.bounds(v.totals[i], total))
		}
	}
	for _, operand := range v.previous {
		all = append(all, v.lastValues(operand))
	}
	return all
}

// contributionOf returns what the step at index i contributes to an operand, and caches it. concerns is false if that step does not affect
// the operand, or is known to have another key than the judged step.
func (v *anyOrderQuery) contributionOf(i int, operand *typesv1.Instruction) (given value, concerns bool) {
	gifts, age := v.contributions[operand], v.steps.Len()-1-i
	if age >= len(gifts) {
		gifts = append(gifts, make([]stepContribution, age+1-len(gifts))...)
		v.contributions[operand] = gifts
	}
	g := &gifts[age]
	if !g.isLoaded {
		*g = v.loadContribution(i, operand)
		g.isLoaded = true
	}
	if !g.contributes || g.key != v.key && g.key != lostKey {
		return given, false
	}
	return g.value, true
}

// loadContribution loads the step at index i and works out what it contributes to an operand. The result has lostKey as its key if the
// step's key is unknown.
func (v *anyOrderQuery) loadContribution(i int, operand *typesv1.Instruction) stepContribution {
	c := &v.other
	v.steps.Load(i, c.Step)
	ofAnyAction := operand.Op == "previous"
	if ofAnyAction && !slices.ContainsFunc(v.previous, c.changesPrevious) || !ofAnyAction && c.Action != operand.Action {
		return stepContribution{}
	}
	key, why := c.key(v.rule)
	switch {
	case why != nil: // such a step makes the rule forget all its previous values
		return stepContribution{value: value{unknown: why}, key: lostKey, contributes: true}
	case ofAnyAction:
		return stepContribution{value: c.data(operand.Field, operand.Type), key: key, contributes: len(v.previous) == 1 || c.changesPrevious(operand)}
	}
	return stepContribution{value: c.totalWithStep(v.rule, operand, value{}), key: key, contributes: true}
}

// bounds returns the one interval in which a count or a sum lay before the judged step, in any order. total is the operand's value after
// all steps. The result is nil if a bound is unknown.
func (v *anyOrderQuery) bounds(operand *typesv1.Instruction, total value) []interval {
	s := exactly(total)
	for i := range v.steps.Len() {
		side := After
		if i != v.at {
			side = v.steps.RelativeOrder(i, v.at)
		}
		if side == Before {
			continue
		}
		given, _ := v.contributionOf(i, operand)
		if side == After || given.n.hi >= 0 {
			s.low = combine("-", s.low, given)
		}
		if side == After || given.n.hi < 0 {
			s.high = combine("-", s.high, given)
		}
	}
	if s.low.unknown != nil || s.high.unknown != nil {
		return nil
	}
	return []interval{s}
}

// lastValues returns each value that a last or previous value may have had before the judged step. A step that sets the operand is ruled
// out if it is proved to follow the judged step, or to be overwritten by a step that precedes the judged step. The result is nil if a
// candidate is unknown, or if no recent step is proved to have set the operand before the judged step.
func (v *anyOrderQuery) lastValues(operand *typesv1.Instruction) (values []interval) {
	surely := -1
	for i := v.steps.Len() - 1; i >= 0; i-- {
		if i == v.at || i < surely && v.steps.RelativeOrder(i, surely) == Before {
			continue
		}
		side := v.steps.RelativeOrder(i, v.at)
		if side == After {
			continue
		}
		given, concerns := v.contributionOf(i, operand)
		if given.unknown != nil {
			return nil
		}
		if concerns {
			values = append(values, exactly(given))
		}
		if concerns && side == Before {
			surely = max(surely, i)
		}
	}
	if surely < 0 {
		return nil
	}
	return values
}

// breaksFor reports whether the judged step breaks the rule for every combination of operand values. operands has the intervals that are
// already chosen for the first operands, and choices the alternatives for each remaining operand.
func (v *anyOrderQuery) breaksFor(operands []interval, choices [][]interval) bool {
	if len(choices) > 0 {
		return !slices.ContainsFunc(choices[0], func(s interval) bool { return !v.breaksFor(append(operands, s), choices[1:]) })
	}
	selected := len(v.when) == 0 || v.condition.evaluateOver(operands) == exactly(truth(true))
	return selected && v.requirement.evaluateOver(operands) == exactly(truth(false))
}
