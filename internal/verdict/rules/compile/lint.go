package compile

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Lint returns the remarks of s.Lint and, if the rules of s compile, the likely mistakes in these rules.
func Lint(s *spec.Specification) []spec.Finding {
	l := linter{findings: s.Lint(), initial: s.InitialState, transitions: s.Transitions, leaving: map[string][]spec.Transition{}}
	code, err := programs(s)
	if err != nil || len(s.Rules)+len(s.Data) == 0 {
		return l.findings
	}
	for _, t := range s.Transitions {
		l.leaving[t.From] = append(l.leaving[t.From], t)
	}
	l.final = map[string]bool{}
	for _, state := range s.Terminal() {
		l.final[state] = true
	}
	l.paths = newPathAnalysis(l.initial, l.transitions, l.leaving)
	unused := maps.Clone(s.Data)
	for i, r := range s.Rules {
		l.forecast = rules.NewForecaster(code[i], r.Require == "")
		steps, applies := l.selected(s, r, code[i])
		switch {
		case !applies:
		case r.Require != "":
			l.unguardedLast(r, code[i])
			l.checkCondition(r, code[i])
			l.checkOwnStep(r, code[i])
			l.checkPerAndForEvery(r, code[i])
			l.checkSumOfLaterSteps(r, code[i])
		default:
			if r.When != "" {
				l.unguardedLast(r, code[i])
			}
			if !l.checkOutlook(r, code[i]) {
				l.checkDeadline(r, code[i], steps)
			}
		}
		for _, in := range rules.Instructions(code[i]) {
			delete(unused, in.Field)
		}
		for _, field := range slices.Concat(r.Per, r.ForEvery) {
			delete(unused, field)
		}
	}
	for _, field := range slices.Sorted(maps.Keys(unused)) {
		l.add(spec.Note, "UNUSED_FIELD", "steps may have fields that are not declared", "no rule reads the field %q", field)
	}
	return l.findings
}

// Warnings returns the warnings of Lint and its notes about rules that check nothing, each with its hint.
func Warnings(s *spec.Specification) []string {
	list := []string{}
	for _, f := range Lint(s) {
		if f.Severity == spec.Warning || f.Code == "CONSTANT_RULE" {
			list = append(list, fmt.Sprintf("%s (%s)", f.Message, f.Hint))
		}
	}
	return list
}

// linter collects the likely mistakes in the rules of one specification. Its check methods compare a compiled rule with the paths that the
// transitions allow, and add what they find to findings.
type linter struct {
	findings    []spec.Finding
	initial     string
	transitions []spec.Transition
	// leaving has the transitions by the state that they leave, and final the terminal states.
	leaving map[string][]spec.Transition
	final   map[string]bool
	paths   *pathAnalysis
	// forecast predicts the possible results of the rule that is being checked.
	forecast *rules.Forecaster
}

func (l *linter) add(severity spec.Severity, code, hint, format string, args ...any) {
	l.findings = append(l.findings, spec.Finding{Severity: severity, Code: code, Message: fmt.Sprintf(format, args...), Hint: hint})
}

func (l *linter) checkCondition(r spec.Rule, code []*typesv1.Instruction) {
	readsEarlier := reads(code, "count", "sum", "last", "last_time", "previous")
	switch {
	case !readsEarlier && !reads(code, "data", "meta", "time", "state", "id"):
		l.add(spec.Warning, "CONSTANT_RULE", "write fields like data.amount, without quotes", "rule %q has the same result for every step", r.Name)
	case l.checkOutlook(r, code):
	case l.alwaysHolds():
		severity := spec.Note // v0.5.0 passes such a rule with --strict, unless it has keys without totals
		if !readsEarlier && len(r.Per)+len(r.ForEvery) > 0 {
			severity = spec.Warning
		}
		l.add(severity, "CONSTANT_RULE", "check its && and ||, and its comparisons", "no step can break rule %q", r.Name)
	case readsEarlier:
	case len(r.Per) > 0:
		l.add(spec.Warning, "PER_WITHOUT_TOTALS", "remove per", "rule %q has per, but no count, sum or last to keep apart", r.Name)
	case len(r.ForEvery) > 0:
		l.add(spec.Warning, "PER_WITHOUT_TOTALS", "data is that of the checked step: write last.FIELD for the field of a key",
			"rule %q has for_every, but no count, sum or last to keep apart", r.Name)
	}
}

// checkPerAndForEvery reports a rule that seems to confuse per, which checks the key of the present step, and for_every, which checks all
// keys.
func (l *linter) checkPerAndForEvery(r spec.Rule, code []*typesv1.Instruction) {
	for _, action := range r.Actions {
		counted := slices.ContainsFunc(code, func(in *typesv1.Instruction) bool { return in.Action == action })
		repeats := l.paths.mayPrecede(action, action)
		onlyKeyed := len(r.Per) > 0 && len(r.ForEvery) == 0 && rules.MayMeanEvery(&typesv1.Rule{Actions: r.Actions, Program: code}, action)
		switch {
		case len(r.ForEvery) > 0 && counted:
			l.add(spec.Warning, "EVERY_WITHOUT_OWN_STEP", "check the rule at a step of its own, after all others",
				"rule %q counts %q, but not the %[2]q that it checks, and is unchecked if that step has no key", r.Name, action)
		case onlyKeyed && !repeats && action != spec.Initialisation:
			l.add(spec.Note, "PER_AT_ONE_STEP", "to check all keys at this step, write for_every in place of per",
				"rule %q checks one %s, since %q comes once, and is never checked if that step has none", r.Name, wording.List(r.Per, "and"), action)
		default:
			continue
		}
		return
	}
}

// checkOwnStep reports a condition that seems to assume that a sum or a count includes the step being checked. Both cover only earlier
// steps.
func (l *linter) checkOwnStep(r spec.Rule, code []*typesv1.Instruction) {
	if len(r.Actions) != 1 {
		return
	}
	for i, in := range code {
		switch rest := code[i+1:]; {
		case in.Action != r.Actions[0]:
		case len(in.Term) > 0 && !reads(code, "data"):
			l.add(spec.Warning, "SUM_WITHOUT_OWN_STEP", "a sum has only earlier steps: add its term to it", "rule %q does not look at the %q that it checks", r.Name, in.Action)
			return
		case in.Op == "sum" && !slices.ContainsFunc(code, func(o *typesv1.Instruction) bool { return o.Op == "data" }):
			l.add(spec.Warning, "SUM_WITHOUT_OWN_STEP", fmt.Sprintf("a sum has only earlier steps: add data.%s to it", in.Field),
				"rule %q does not look at the %q of the %q that it checks", r.Name, in.Field, in.Action)
			return
		case in.Op == "count" && len(rest) > 1 && rest[0].Op == "const" && rest[0].Literals[0] == "1" && rest[1].Op == "<=":
			l.add(spec.Warning, "COUNT_ALLOWS_TWO", "a count has only earlier steps: write == 0 for once, or < 2 for twice",
				"rule %q allows %q twice", r.Name, in.Action)
			return
		}
	}
}

// unguardedLast reports a rule that reads last.ACTION although no such step need have happened, and does not test for that.
func (l *linter) unguardedLast(r spec.Rule, code []*typesv1.Instruction) {
	l.unguardedPrevious(r, code)
	done := map[string]bool{}
	for i, in := range code {
		if in.Op == "count" || i+1 < len(code) && code[i+1].Op == "has" {
			done[in.Action] = true
		}
	}
	for _, in := range code {
		if in.Op != "last" && in.Op != "last_time" || done[in.Action] || in.Action == spec.Initialisation {
			continue
		}
		done[in.Action] = true
		if !l.mayBeUncheckedWithout(in.Action) {
			continue
		}
		possible, _ := l.explore([]string{l.initial}, []string{in.Action}, rules.ByState(code))
		if i := slices.IndexFunc(r.Actions, func(a string) bool { return possible[a] || a == spec.Initialisation }); i >= 0 {
			l.add(spec.Warning, "LAST_WITHOUT_STEP", fmt.Sprintf("begin it with count[%q] == 0 ||", in.Action),
				"rule %q is unchecked for a %q without an earlier %q", r.Name, r.Actions[i], in.Action)
			return
		}
	}
}

// unguardedPrevious reports a rule that reads last.FIELD at a step that can be the first one, and does not test for that.
func (l *linter) unguardedPrevious(r spec.Rule, code []*typesv1.Instruction) {
	at := slices.IndexFunc(code, func(in *typesv1.Instruction) bool { return in.Op == "previous" })
	if at < 0 {
		return
	}
	onlyBegun := func(action string) (least, most int) {
		if action == spec.Initialisation {
			return 1, 1
		}
		return 0, 0
	}
	for _, t := range l.leaving[l.initial] {
		if slices.Contains(r.Actions, t.Action) && isUnchecked(l.forecast.Outlook(rules.Facts{State: t.To, First: true, Earlier: onlyBegun})) {
			l.add(spec.Warning, "LAST_WITHOUT_STEP", fmt.Sprintf("begin it with !has(%s) ||, or give that value a default with ?:", rules.LastSource(code[at].Field)),
				"rule %q is unchecked for a %q that is the first step", r.Name, t.Action)
			return
		}
	}
}

// explore follows all paths from the states in todo, each up to and including the first action that is in until. It returns the actions on
// these paths that lead to a state in which when may be true, and the terminal states in which a path can end without an action in until.
func (l *linter) explore(todo, until []string, when stateCondition) (actions map[string]bool, final []string) {
	actions = map[string]bool{}
	for seen := map[string]bool{}; len(todo) > 0; todo = todo[1:] {
		state := todo[0]
		if seen[state] {
			continue
		}
		if seen[state] = true; l.final[state] && !slices.ContainsFunc(l.leaving[state], func(t spec.Transition) bool { return slices.Contains(until, t.Action) }) {
			final = append(final, state)
		}
		for _, t := range l.leaving[state] {
			if applies, _ := when(t.To); applies {
				actions[t.Action] = true
			}
			if !slices.Contains(until, t.Action) {
				todo = append(todo, t.To)
			}
		}
	}
	return actions, final
}
