package attach

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The watch refutes a condition if it saw at least leastRefuting instances break it. These must be more than keep it, which a bug
// seldom brings about, or something new must explain them all.
const leastRefuting = 5

// amendRules switches off what can no longer hold, and then adds the conditions of the draft that the file lacks.
func (s *specAmendment) amendRules() error {
	base := s.withAllFields()
	earlier, offered := conditionsOf(base, s.was.Rules...), conditionsOf(base, s.draft.Spec.Rules...)
	if err := s.weigh(base, slices.Concat(earlier, offered)); err != nil {
		return err
	}
	o := offer{specAmendment: s}
	o.edited = slices.DeleteFunc(slices.Clone(s.proposed.Conditions), func(d draftedCondition) bool {
		return slices.ContainsFunc(earlier, func(c *condition) bool { return c.is(d) })
	})
	for _, r := range s.was.Rules {
		kept, err := s.review(r, ofRule(earlier, r.Name), offered)
		if err != nil {
			return err
		}
		o.living = append(o.living, kept...)
	}
	o.obsolete = slices.DeleteFunc(earlier, func(c *condition) bool { return slices.Contains(o.living, c) })
	for _, r := range s.draft.Rules {
		o.take(r, ofRule(offered, r.Name))
	}
	return nil
}

// withAllFields returns the specification of the file, in which rules may also read the fields of the draft.
func (s *specAmendment) withAllFields() *spec.Specification {
	both := *s.file.Spec
	both.Data = map[string]typesv1.DataType{}
	maps.Copy(both.Data, s.draft.Spec.Data)
	maps.Copy(both.Data, s.was.Data)
	return &both
}

// judge tries the amended file on the watch.
func (s *specAmendment) judge() (err error) {
	tried := *s.file.Spec
	tried.Rules = slices.DeleteFunc(slices.Clone(tried.Rules), func(r spec.Rule) bool { return !s.canTry(compiled(s.file.Spec, r)) })
	if s.evidence, err = s.seen.Weigh(&tried, tried.Rules, s.watch.End); err != nil {
		return err
	}
	if s.overstays, err = s.seen.WeighTimeouts(&tried, s.watch.End); err != nil {
		return err
	}
	s.judged, err = s.seen.Judge(&tried, s.watch.End)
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
func (s *specAmendment) whyObsolete(c *condition, offered []*condition) string {
	if lost := s.amended.parsed.Lacks(s.mapping.parsed, s.was.Name, c.compiled); len(lost) > 0 {
		return "the mapping no longer sends " + lost[0]
	}
	held, broken := c.evidence.HeldBySteps, c.evidence.BrokenBySteps
	explains := func(other *condition) bool {
		isNamesake := c.isWhole && stem(other.rule.Name) == stem(c.rule.Name)
		coversAll := other.evidence.BrokenBySteps == 0 && other.evidence.HeldBySteps >= held+broken
		knowsMore := len(other.About) > len(c.About) || s.isNew(other)
		return isNamesake && coversAll && knowsMore
	}
	isOutdated := broken > held || slices.ContainsFunc(offered, explains)
	if s.proposed.has(c) && broken >= leastRefuting && isOutdated {
		return fmt.Sprintf("%d of %s broke it", broken, wording.Count(broken+held, "watched instance"))
	}
	return ""
}

// review turns a rule of the file into a comment if it has an obsolete condition, and adds it again with the others.
func (s *specAmendment) review(r spec.Rule, conditions, offered []*condition) (kept []*condition, _ error) {
	var reasons []string
	for _, c := range conditions {
		why := s.whyObsolete(c, offered)
		if why == "" {
			kept = append(kept, c)
			continue
		}
		reasons = append(reasons, why)
		s.proposed.Conditions = slices.DeleteFunc(s.proposed.Conditions, c.is)
		s.note(Removed, "%s, since %s: %s", r.Name, why, says(withOnly(r, []*condition{c})))
	}
	if len(reasons) == 0 {
		return kept, nil
	}
	if err := s.file.DropRule(s.placeOf(r.Name), s.comment+": switched off, since "+strings.Join(reasons, ", and ")); err != nil || len(kept) == 0 {
		return nil, err
	}
	return kept, s.file.AddRule(withOnly(r, kept), s.comment+": what is left of the rule")
}

func (s *specAmendment) placeOf(rule string) int {
	return slices.IndexFunc(s.file.Spec.Rules, func(r spec.Rule) bool { return r.Name == rule })
}
