package compile

import (
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// checkOutlook reports a rule that can never hold or never be checked at the steps that the specification allows. It returns whether it has
// reported the rule.
func (l *linter) checkOutlook(r spec.Rule, code []*typesv1.Instruction) (reported bool) {
	// A rule that requires false forbids the steps that when selects.
	isBan := r.Require == "false"
	var all rules.Outlook
	for _, action := range r.Actions {
		results := l.resultsAt(r, code, action, false)
		all |= results
		switch {
		case isUnchecked(results):
			l.add(spec.Warning, "RULE_NEVER_CHECKED", "last reads only earlier steps, and none of those that it needs can come before",
				"rule %q is unchecked at every %q", r.Name, action)
		case isBan:
			continue
		case neverHolds(results):
			l.add(spec.Warning, "RULE_NEVER_HOLDS", neverHoldsHint(r, code), "rule %q fails at every %q that it checks", r.Name, action)
		case l.resultsAt(r, code, action, true) == rules.MayBreak:
			l.add(spec.Warning, "RULE_NEVER_HOLDS", "count and sum have only the earlier steps", "rule %q fails at the first %q of every instance", r.Name, action)
		default:
			continue
		}
		return true
	}
	switch all {
	case 0:
		l.add(spec.Warning, "RULE_NEVER_CHECKED", "add the missing transition", "rule %q is for %s, which no instance reaches", r.Name, wording.List(r.Actions, "or"))
	case rules.MayBeExempt:
		l.add(spec.Warning, "RULE_NEVER_CHECKED", "count and sum have only the earlier steps", "when of rule %q is false at every %s", r.Name, wording.List(r.Actions, "or"))
	default:
		return false
	}
	return true
}

// isUnchecked reports whether the possible results of a rule show that it is unchecked wherever it applies.
func isUnchecked(results rules.Outlook) bool {
	return results&^rules.MayBeExempt == rules.MayBeUnchecked
}

func neverHolds(results rules.Outlook) bool {
	return results&(rules.MayPass|rules.MayBreak) == rules.MayBreak
}

func neverHoldsHint(r spec.Rule, code []*typesv1.Instruction) string {
	switch {
	case r.Require == "":
		return "within must not be negative"
	case reads(code, "state"):
		return "state is the state after the step"
	case reads(code, "count", "sum"):
		return "count and sum have only the earlier steps that the transitions allow"
	}
	return "its conditions contradict each other; to forbid a step, write require: 'false' with when"
}

// reads reports whether a program has an instruction with one of the given operations, such as "data" or "count".
func reads(code []*typesv1.Instruction, operands ...string) bool {
	return slices.ContainsFunc(code, func(in *typesv1.Instruction) bool { return slices.Contains(operands, in.Op) })
}

// alwaysHolds reports whether no step can break the rule, not even a forbidden one.
func (l *linter) alwaysHolds() bool {
	anySteps := rules.Facts{Earlier: func(string) (least, most int) { return 0, math.MaxInt }}
	return l.forecast.Outlook(anySteps)&^rules.MayBeExempt == rules.MayPass
}

// checkSumOfLaterSteps reports a rule that sums an action which can never come before the steps that the rule checks. It does not report a
// count of such steps, which may be there to forbid them.
func (l *linter) checkSumOfLaterSteps(r spec.Rule, code []*typesv1.Instruction) {
	for _, in := range code {
		if in.Op == "sum" && !slices.ContainsFunc(r.Actions, func(action string) bool { return action == in.Action || l.paths.mayPrecede(in.Action, action) }) {
			l.add(spec.Note, "TOTAL_OF_LATER_STEP", "a sum has only earlier steps: check the rule at the later one",
				"rule %q sums %q, which cannot come before %s", r.Name, in.Action, wording.List(r.Actions, "or"))
			return
		}
	}
}

// mayBeUncheckedWithout reports whether the rule may be unchecked if no step with an action has come.
func (l *linter) mayBeUncheckedWithout(action string) bool {
	earlier := func(counted string) (least, most int) {
		if counted == action {
			return 0, 0
		}
		return 0, math.MaxInt
	}
	return l.forecast.Outlook(rules.Facts{Earlier: earlier})&rules.MayBeUnchecked != 0
}

// resultsAt returns the results that a rule may have at the allowed steps with an action. With onlyFirst, it considers only the first such
// step of an instance.
func (l *linter) resultsAt(r spec.Rule, code []*typesv1.Instruction, action string, onlyFirst bool) (results rules.Outlook) {
	if action == spec.Initialisation {
		return l.forecast.Outlook(rules.Facts{State: l.initial, First: true, Earlier: func(string) (least, most int) { return 0, 0 }})
	}
	keyed, readsState := len(r.Per)+len(r.ForEvery) > 0, reads(code, "state")
	tried := map[string]bool{}
	for _, t := range l.paths.byAction[action] {
		earlier := func(counted string) (least, most int) {
			if onlyFirst && counted == action {
				return 0, 0
			}
			least, most = l.paths.countBefore(t.From, counted)
			if keyed { // those steps may have had other keys
				least = 0
			}
			return least, most
		}
		facts := rules.Facts{First: t.From == l.initial && !l.paths.reentered, Earlier: earlier}
		// An internal step may follow unreported, so that the step names a later state.
		if readsState && !l.paths.goesOnUnseen(t.To) {
			facts.State = t.To
		}
		if key := factsKey(facts, code); !tried[key] {
			tried[key] = true
			results |= l.forecast.Outlook(facts)
		}
	}
	return results
}

// factsKey returns a map key that is the same for all facts which the program code cannot tell apart.
func factsKey(facts rules.Facts, code []*typesv1.Instruction) string {
	text := fmt.Append(nil, facts.First, facts.State)
	for _, in := range code {
		if in.Action != "" {
			least, most := facts.Earlier(in.Action)
			text = fmt.Appendf(text, " %d %d", least, most)
		}
	}
	return string(text)
}
