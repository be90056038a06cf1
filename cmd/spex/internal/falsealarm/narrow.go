package falsealarm

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/verdict/amend"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// A trait sets an instance apart if none of sampleSize others has kept the rule with it, and at least enoughKept have kept it without.
const sampleSize, enoughKept = 200, 10

// narrow lets a rule pass over the steps of an instance at some places: by a trait that no instance of guilty has, or else by its id.
func (a *Acceptance) narrow(ctx context.Context, s *openSpec, r run, name string, places []int, guilty []run) error {
	e := s.Editor
	i := ruleIndex(e.Draft.Spec, name)
	rule := e.Draft.Spec.Rules[i]
	if a.Unless != "" {
		if err := declareTexts(e.Draft, r, a.Unless); err != nil {
			return err
		}
		return e.Draft.SetWhen(i, both(rule.When, "!("+a.Unless+")"), a.Unless, a.Comment)
	}
	others, err := a.peers(ctx, r.GetSpec())
	if err != nil {
		return err
	}
	others = slices.DeleteFunc(others, func(o run) bool { return len(o.offences(name)) > 0 })
	for _, t := range (traitFinder{e.Draft.Spec, rule, others, s.states, a.Mapping != nil}).traits(r, places) {
		p, err := newProbe(e.Draft.Spec, rule, []string{t.is, exemption(rule)}, t.fields()...)
		if err != nil { // such as data at the beginning of an instance
			continue
		}
		has := p.truths(r)[0]
		lacks := slices.ContainsFunc(places, func(place int) bool { return has[place] != yes })
		isApart := t.isNew || p.setsApart(t, others)
		if lacks || !isApart || slices.ContainsFunc(guilty, p.mayExcuse) {
			continue
		}
		isCommon, err := a.isCommon(ctx, p, t, r.GetSpec())
		if err != nil {
			return err
		}
		if isCommon {
			continue
		}
		if t.field != "" && e.Draft.Spec.Data[t.field] == 0 {
			if err := e.Draft.DeclareText(t.field); err != nil {
				return err
			}
		}
		return e.Draft.SetWhen(i, both(rule.When, t.isNot), t.says, a.Comment)
	}
	why := "nothing sets it apart from the instances that keep the rule"
	if len(slices.DeleteFunc(others, func(o run) bool { return len(o.steps) < 2 })) < enoughKept {
		why = "too few other instances have taken steps to show what sets it apart"
	}
	warning := fmt.Sprintf("where a rule names %s, %s, so the next one like it is an alarm again: if you know what does, name it with --unless",
		r.GetId(), why)
	if !slices.Contains(e.Draft.Warnings, warning) {
		e.Draft.Warnings = append(e.Draft.Warnings, warning)
	}
	return e.Draft.SetWhen(i, withoutInstance(rule.When, r.GetId()), "the instance is "+r.GetId(), a.Comment)
}

var member = regexp.MustCompile(`\.(\w+)`)

// declareTexts declares the fields that a condition names, and in which an instance has a text.
func declareTexts(d *amend.Draft, r run, condition string) error {
	values := map[string]string{}
	maps.Copy(values, r.GetMeta())
	for _, step := range r.steps {
		maps.Copy(values, step.GetData())
	}
	for _, found := range member.FindAllStringSubmatch(condition, -1) {
		field := found[1]
		value, has := values[field]
		_, notNumber := strconv.ParseFloat(value, 64)
		if !has || notNumber == nil || d.Spec.Data[field] != 0 {
			continue
		}
		if err := d.DeclareText(field); err != nil {
			return err
		}
	}
	return nil
}

// peers returns a sample of the instances of a specification. It prefers those with steps: an adopted row shows only its metadata.
func (a *Acceptance) peers(ctx context.Context, specName string) ([]run, error) {
	runs, err := a.sample(ctx, client.ListFilter{Spec: specName, Where: "seq > 1", Limit: sampleSize})
	if err != nil || len(runs) == sampleSize {
		return runs, err
	}
	resting, err := a.sample(ctx, client.ListFilter{Spec: specName, Where: "seq == 1", Limit: sampleSize - len(runs)})
	return append(runs, resting...), err
}

func (t trait) fields() []string {
	if t.field == "" {
		return nil
	}
	return []string{t.field}
}

// mayExcuse reports whether the first condition may be true where an instance has broken the rule.
func (p probe) mayExcuse(r run) bool {
	has := p.truths(r)[0]
	return slices.ContainsFunc(r.offences(p.rule.Name), func(place int) bool { return has[place] != no })
}

// setsApart takes instances that have not broken the rule. The conditions are those of the trait, and of the rule's exemption.
func (p probe) setsApart(t trait, others []run) bool {
	kept := 0
	for _, r := range others {
		hasKept, has := p.keeps(t, r)
		if has {
			return false
		}
		if hasKept {
			kept++
		}
	}
	return kept >= enoughKept
}

// keeps reports whether the rule has checked an instance, and whether the instance had the trait where that speaks against it.
func (p probe) keeps(t trait, r run) (kept, has bool) {
	truths := p.truths(r)
	for place, isExempt := range truths[1] {
		if isAdoption(r.steps[place]) && t.meta == nil { // of the unseen steps, only the metadata is known
			continue
		}
		applies := isExempt == no || isExempt == unknown
		kept = kept || applies
		speaksAgainst := applies || !t.lasts
		has = has || truths[0][place] == yes && speaksAgainst
	}
	return kept, has
}

// isCommon searches beyond the sample for instances that have kept the rule with a trait of the metadata.
func (a *Acceptance) isCommon(ctx context.Context, p probe, t trait, specName string) (bool, error) {
	if t.meta == nil {
		return false, nil
	}
	where := fmt.Sprintf("%q in meta && meta[%[1]q] == %q && !(%q in broken_rules)", t.field, *t.meta, p.rule.Name)
	alike, err := a.sample(ctx, client.ListFilter{Spec: specName, Where: where, Limit: sampleSize})
	return slices.ContainsFunc(alike, func(r run) bool {
		_, has := p.keeps(t, r)
		return has && len(r.offences(p.rule.Name)) == 0
	}), err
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

var excusedIDs = regexp.MustCompile(`^(?:id != (".*")|!\(id in \[(.*)\]\))$`)

// withoutInstance keeps the excused instances of a rule in one list, which takes the least room.
func withoutInstance(when, id string) string {
	conditions := compile.Conditions(when)
	for i, condition := range conditions {
		found := excusedIDs.FindStringSubmatch(condition)
		if found != nil && len(compile.Conditions(condition+" && true")) == 2 {
			conditions[i] = fmt.Sprintf("!(id in [%s, %q])", found[1]+found[2], id)
			return strings.Join(conditions, " && ")
		}
	}
	return both(when, "id != "+strconv.Quote(id))
}
