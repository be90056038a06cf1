package attach

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/logs/mine"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// The watch refutes a condition if it saw at least leastRefuting instances break it, and more than keep it. A bug seldom does that.
const leastRefuting = 5

// amendRules switches off what can no longer hold, and then adds the conditions of the draft that the file lacks.
func (s *specAmendment) amendRules() (err error) {
	both := *s.file.Spec
	both.Data = map[string]typesv1.DataType{}
	maps.Copy(both.Data, s.draft.Spec.Data)
	maps.Copy(both.Data, s.was.Data)
	living, offered := conditionsOf(&both, s.was.Rules...), conditionsOf(&both, s.draft.Spec.Rules...)
	if err := s.weigh(&both, slices.Concat(living, offered)); err != nil {
		return err
	}
	edited := slices.DeleteFunc(slices.Clone(s.proposed.Conditions), func(d draftedCondition) bool {
		return slices.ContainsFunc(living, func(c *condition) bool { return c.is(d) })
	})
	for _, r := range s.was.Rules {
		if err := s.review(r, ofRule(living, r.Name)); err != nil {
			return err
		}
	}
	living = conditionsOf(s.file.Spec, s.file.Spec.Rules...)
	for _, r := range s.draft.Rules {
		s.offer(r, ofRule(offered, r.Name), living, edited)
	}
	tried := slices.DeleteFunc(slices.Clone(s.file.Spec.Rules), func(r spec.Rule) bool { return !s.canTry(compiled(s.file.Spec, r)) })
	s.evidence, err = s.seen.Weigh(s.file.Spec, tried, s.watch.End)
	return err
}

func ofRule(all []*condition, name string) []*condition {
	return slices.DeleteFunc(slices.Clone(all), func(c *condition) bool { return c.rule.Name != name })
}

func (s *specAmendment) canTry(r *typesv1.Rule) bool {
	return r != nil && len(s.tried.parsed.Lacks(s.amended.parsed, s.was.Name, r)) == 0
}

func (s *specAmendment) weigh(base *spec.Specification, all []*condition) error {
	all = slices.DeleteFunc(all, func(c *condition) bool { return !s.canTry(c.compiled) })
	var list []spec.Rule
	for _, c := range all {
		list = append(list, c.rule)
	}
	evidence, err := s.seen.Weigh(base, list, s.watch.End)
	for i, e := range evidence {
		all[i].evidence = e
	}
	return err
}

// whyObsolete returns "" for a condition of the file that stays.
func (s *specAmendment) whyObsolete(c *condition) string {
	if lost := s.amended.parsed.Lacks(s.mapping.parsed, s.was.Name, c.compiled); len(lost) > 0 {
		return "the mapping no longer sends " + lost[0]
	}
	held, broken := c.evidence.HeldBySteps, c.evidence.BrokenBySteps
	if s.proposed.has(c) && broken >= leastRefuting && broken > held {
		return fmt.Sprintf("%d of %s broke it", broken, wording.Count(broken+held, "watched instance"))
	}
	return ""
}

// review turns a rule of the file into a comment if it has an obsolete condition, and adds it again with the others.
func (s *specAmendment) review(r spec.Rule, conditions []*condition) error {
	var kept []*condition
	var reasons []string
	for _, c := range conditions {
		why := s.whyObsolete(c)
		if why == "" {
			kept = append(kept, c)
			continue
		}
		reasons = append(reasons, why)
		s.proposed.Conditions = slices.DeleteFunc(s.proposed.Conditions, c.is)
		s.note(Removed, "%s, since %s: %s", r.Name, why, says(withOnly(r, []*condition{c})))
	}
	if len(reasons) == 0 {
		return nil
	}
	if err := s.file.DropRule(s.placeOf(r.Name), s.comment+": switched off, since "+strings.Join(reasons, ", and ")); err != nil || len(kept) == 0 {
		return err
	}
	return s.file.AddRule(withOnly(r, kept), s.comment+": what is left of the rule")
}

func (s *specAmendment) placeOf(rule string) int {
	return slices.IndexFunc(s.file.Spec.Rules, func(r spec.Rule) bool { return r.Name == rule })
}

// offer adds the conditions of a drafted rule that are new. edited has the earlier proposals that the file no longer has as they were.
func (s *specAmendment) offer(r mine.Rule, conditions, living []*condition, edited []draftedCondition) {
	newStates := slices.DeleteFunc(s.file.Spec.States(), s.isOld)
	var wanted []*condition
	decline := func(some []*condition, why string) {
		s.note(Declined, "%s, since %s: %s", r.Name, why, says(withOnly(r.Rule, some)))
	}
	for _, c := range conditions {
		isNew := c.names(newStates) || len(s.mapping.parsed.Lacks(s.amended.parsed, s.was.Name, c.compiled)) > 0
		isEdited := slices.ContainsFunc(edited, c.resembles) || s.isUnknown && !isNew
		twin := slices.IndexFunc(living, func(other *condition) bool {
			mayDiffer := !isNew || isEdited || !s.proposed.has(other)
			return c.is(other.draftedCondition) || mayDiffer && c.varies(other)
		})
		lacking := s.amended.parsed.Lacks(s.fresh.parsed, s.was.Name, c.compiled)
		fails := c.evidence.Broken > r.Broken || c.evidence.Unchecked > r.Unchecked
		switch {
		case twin >= 0:
			s.standsFor[r.Name] = append(s.standsFor[r.Name], living[twin].rule.Name)
		case isEdited:
			decline([]*condition{c}, "such a rule may have been changed or removed on purpose")
		case len(lacking) > 0:
			decline([]*condition{c}, "the mapping does not send "+lacking[0])
		case fails || c.compiled == nil:
			decline([]*condition{c}, "it does not hold with the amended mapping")
		default:
			wanted = append(wanted, c)
		}
		if s.isUnknown && isEdited { // so the next run decides alike
			s.proposed.Conditions = append(s.proposed.Conditions, c.draftedCondition)
		}
	}
	if len(wanted) == 0 {
		return
	}
	if err := s.add(r.Rule, wanted); err != nil {
		decline(wanted, err.Error())
	}
}

// add gives the file some conditions of a rule, unless the specification would be invalid or get a warning.
func (s *specAmendment) add(drafted spec.Rule, conditions []*condition) error {
	r := withOnly(drafted, conditions)
	for n := 2; s.placeOf(r.Name) >= 0; n++ {
		r.Name = fmt.Sprint(stem(drafted.Name), "-", n)
	}
	file := *s.file
	for _, c := range conditions {
		needs := rules.NeedsOf(c.compiled)
		for _, name := range slices.Concat(needs.Fields, needs.Meta) {
			if _, has := file.Spec.Data[name]; has {
				continue
			}
			if err := file.Declare(name, s.draft.Spec.Data[name]); err != nil {
				return err
			}
		}
	}
	if err := file.AddRule(r, s.comment); err != nil {
		return err
	}
	if _, err := compile.Specification(file.Spec.Proto()); err != nil {
		return err
	}
	known := compile.Warnings(s.file.Spec)
	for _, warning := range compile.Warnings(file.Spec) {
		if !slices.Contains(known, warning) {
			return fmt.Errorf("it does not fit the file (%s)", warning)
		}
	}
	*s.file = file
	for _, c := range conditions {
		s.proposed.Conditions = append(s.proposed.Conditions, c.draftedCondition)
	}
	s.standsFor[drafted.Name] = append(s.standsFor[drafted.Name], r.Name)
	s.note(Added, "%s: %s", r.Name, says(r))
	return nil
}
