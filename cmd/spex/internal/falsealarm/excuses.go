package falsealarm

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An excuse for a whole rule stands in its when. An excuse for one condition stands beside that condition, as in (a || excuse) && b.

// A breach is what an instance has broken of a rule, as far as a specification does not excuse it.
type breach struct {
	// places has those of the steps, and conditions those among the compile.Conditions of the rule.
	places, conditions []int
}

// breachOf returns the breach by the selected steps of an instance. versions has the applied ones, the newest first.
func breachOf(s *spec.Specification, versions []version, name string, r run, selects func(place int) bool) (b breach, err error) {
	i := ruleIndex(s, name)
	if i < 0 {
		return b, nil
	}
	rule := s.Rules[i]
	var conditions []string
	if rule.Require != "" {
		conditions = compile.Conditions(rule.Require)
	}
	p, err := newProbe(s, rule, append([]string{exemption(rule)}, conditions...))
	if err != nil {
		return b, err
	}
	truths := p.truths(r)
	for _, place := range r.offences(name) {
		if truths[0][place] == yes || !selects(place) {
			continue
		}
		refuted, held := verdicts(versions, offence(r.steps[place], name))
		stands := len(conditions) == 0
		for n, condition := range conditions {
			truth := truths[1+n][place]
			hasHeld := slices.ContainsFunc(held, func(old string) bool { return loosens(condition, old) })
			mayFail := truth != yes && !hasHeld
			if truth == no || mayFail || slices.Contains(refuted, condition) {
				stands = true
				b.conditions = append(b.conditions, n)
			}
		}
		if stands {
			b.places = append(b.places, place)
		}
	}
	slices.Sort(b.conditions)
	b.conditions = slices.Compact(b.conditions)
	return b, nil
}

func everyStep(int) bool { return true }

// verdicts returns the conditions that were false in a finding, and the others. A finding does not name its version, so the newest one
// counts that its values refute.
func verdicts(versions []version, f *typesv1.Finding) (refuted, held []string) {
	for _, v := range versions {
		i := ruleIndex(v.Specification, f.GetRule())
		if i < 0 {
			continue
		}
		require := v.Rules[i].Require
		refuted = compile.FalseConditions(v.Specification, require, f.GetValues())
		if len(refuted) > 0 {
			return refuted, slices.DeleteFunc(compile.Conditions(require), func(c string) bool { return slices.Contains(refuted, c) })
		}
	}
	return nil, nil
}

// loosens reports whether a condition is an old one, perhaps with further excuses.
func loosens(condition, old string) bool {
	rest, begins := strings.CutPrefix(strings.TrimLeft(condition, "("), strings.Trim(old, "()"))
	return condition == old || begins && strings.HasPrefix(strings.TrimLeft(rest, ")"), " || ")
}

// both joins two conditions, of which the first may be empty.
func both(when, condition string) string {
	switch {
	case when == "":
		return condition
	case len(compile.Conditions(when+" && true")) == 1: // it has an operator that binds less
		return "(" + when + ") && " + condition
	}
	return when + " && " + condition
}

// either returns one condition that is true if a condition or its excuse is.
func either(condition, excuse string) string {
	bracket := func(part string) string {
		if strings.Contains(part, "?") { // it may bind less
			return "(" + part + ")"
		}
		return part
	}
	return "(" + bracket(condition) + " || " + bracket(excuse) + ")"
}

// The excused instances stand in one list, which takes the least room.
var (
	idsInWhen      = regexp.MustCompile(`^(?:id != (".*")|!\(id in \[(.*)\]\))$`)
	idsInCondition = regexp.MustCompile(`^\(.* \|\| id in \[("(\\.|[^"\\])*"(, )?)+\]\)$`)
)

// withoutInstance excuses an instance in the when of a rule.
func withoutInstance(when, id string) string {
	conditions := compile.Conditions(when)
	for i, condition := range conditions {
		found := idsInWhen.FindStringSubmatch(condition)
		if found != nil && len(compile.Conditions(condition+" && true")) == 2 {
			conditions[i] = fmt.Sprintf("!(id in [%s, %q])", found[1]+found[2], id)
			return strings.Join(conditions, " && ")
		}
	}
	return both(when, "id != "+strconv.Quote(id))
}

// orInstance excuses an instance in one condition.
func orInstance(condition, id string) string {
	if idsInCondition.MatchString(condition) {
		return fmt.Sprintf("%s, %q])", strings.TrimSuffix(condition, "])"), id)
	}
	return either(condition, fmt.Sprintf("id in [%q]", id))
}

// excuse lets the instances with a trait fail some conditions of the rule at a position.
func (e *Editor) excuse(i int, failed []int, t trait, comment string) error {
	rule := e.Draft.Spec.Rules[i]
	conditions := compile.Conditions(rule.Require)
	// A transition may be unknown. In when, that would leave the rule unchecked also where it holds.
	isWhole := rule.Require == "" || len(failed) == len(conditions) && t.action == ""
	switch {
	case isWhole && t.id != "":
		return e.Draft.SetWhen(i, withoutInstance(rule.When, t.id), t.says, comment)
	case isWhole:
		return e.Draft.SetWhen(i, both(rule.When, t.isNot), t.says, comment)
	}
	var excused []string
	for _, n := range failed {
		excused = append(excused, conditions[n])
		if t.id != "" {
			conditions[n] = orInstance(conditions[n], t.id)
		} else {
			conditions[n] = either(conditions[n], t.is)
		}
	}
	return e.Draft.ExcuseConditions(i, strings.Join(conditions, " && "), strings.Join(excused, " && "), t.says, comment)
}
