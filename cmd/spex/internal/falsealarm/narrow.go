package falsealarm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A trait sets an instance apart if none of sampleSize others has kept the rule with it, and at least enoughKept have kept it without.
const sampleSize, enoughKept = 200, 10

// maxListed bounds the instances among which that sample is sought.
const maxListed = 1000

// narrow excuses a breach of a rule: by a trait that no instance of guilty has, or else by the id of its instance.
func (a *Acceptance) narrow(ctx context.Context, s *openSpec, r run, name string, b breach, guilty []run) error {
	e := s.Editor
	i := ruleIndex(e.Draft.Spec, name)
	rule := e.Draft.Spec.Rules[i]
	if a.Unless != "" {
		if err := declareTexts(e.Draft, r, a.Unless); err != nil {
			return err
		}
		return e.excuse(i, b.conditions, trait{is: a.Unless, isNot: "!(" + a.Unless + ")", says: a.Unless}, a.Comment)
	}
	others, err := a.peers(ctx, r, name)
	if err != nil {
		return err
	}
	others = slices.DeleteFunc(others, func(o run) bool { return len(o.offences(name)) > 0 })
	finder := traitFinder{draft: e.Draft, rule: rule, others: others, states: s.states, added: e.Added, isMapped: a.Mapping != nil}
	for _, n := range b.conditions {
		finder.failed = append(finder.failed, compile.Conditions(rule.Require)[n])
	}
	for _, t := range finder.traits(r, b.places) {
		p, err := newProbe(t.declaredIn(cmp.Or(t.renamed, e.Draft).Spec), rule, []string{t.is, exemption(rule)})
		if err != nil { // such as data at the beginning of an instance
			continue
		}
		has := p.truths(r)[0]
		lacks := slices.ContainsFunc(b.places, func(place int) bool { return has[place] != yes })
		isApart := t.isNew || p.setsApart(t, others)
		hidesFault := slices.ContainsFunc(guilty, p.mayExcuse) || t.isRelease && len(guilty) > 0
		if lacks || !isApart || hidesFault {
			continue
		}
		isCommon, err := a.isCommon(ctx, p, t, r.GetSpec())
		switch {
		case err != nil:
			return err
		case isCommon:
		case t.isRelease:
			e.Draft.Warnf("only its release sets %s apart (%s), so what it broke of rule %q is no longer checked for any instance: "+
				"if that is too much, apply the old file, migrate, and use --unless", r.GetId(), t.says, name)
			return e.switchOff(i, finder.failed, a.Comment)
		default:
			return e.excuseBy(t, i, b, a.Comment)
		}
	}
	why := "nothing sets it apart from the instances that keep the rule"
	if len(slices.DeleteFunc(others, func(o run) bool { return len(o.steps) < 2 })) < enoughKept {
		why = "too few other instances have taken steps to show what sets it apart"
	}
	e.Draft.Warnf("where a rule names %s, %s, so the next one like it is an alarm again: if you know what does, name it with --unless",
		r.GetId(), why)
	return e.excuse(i, b.conditions, trait{id: r.GetId(), says: "the instance is " + r.GetId()}, a.Comment)
}

// excuseBy gives the draft what a trait needs, and excuses the breach of the rule at a position.
func (e *Editor) excuseBy(t trait, i int, b breach, comment string) error {
	if t.renamed != nil {
		e.takeRenamed(t)
	}
	if t.field != "" && e.Draft.Spec.Data[t.field] == 0 {
		if err := e.Draft.Declare(t.field, t.dataType()); err != nil {
			return err
		}
	}
	if t.action != "" {
		e.Draft.Warnf("an instance whose earlier transitions Spex has not seen, such as an existing row, is only a possible deviation "+
			"if it fails the excused condition of rule %q", e.Draft.Spec.Rules[i].Name)
	}
	return e.excuse(i, b.conditions, t, comment)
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
		if err := d.Declare(field, typesv1.DataType_DATA_TYPE_TEXT); err != nil {
			return err
		}
	}
	return nil
}

// peers returns a sample of the instances that have not broken a rule. Up to half are in the state of r: the others may all be too young
// for the rule.
func (a *Acceptance) peers(ctx context.Context, r run, rule string) ([]run, error) {
	filter := client.ListFilter{Spec: r.GetSpec(), Where: fmt.Sprintf("!(%q in broken_rules)", rule)}
	anywhere, err := a.latest(ctx, filter)
	if err != nil {
		return nil, err
	}
	filter.State = r.GetState()
	ids, err := a.latest(ctx, filter)
	if err != nil {
		return nil, err
	}
	ids = ids[:min(len(ids), sampleSize/2)]
	for _, id := range anywhere {
		if len(ids) < sampleSize && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return a.runsOf(ctx, ids)
}

// latest returns the ids of the instances that have changed last. Those with steps come first: an adopted row shows only its metadata.
func (a *Acceptance) latest(ctx context.Context, filter client.ListFilter) ([]string, error) {
	filter.Order, filter.Limit = spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, maxListed
	var active, resting []string
	for in, err := range a.Client.List(ctx, filter) {
		switch {
		case err != nil:
			return nil, err
		case in.GetSeq() > 1:
			active = append(active, in.GetId())
		default:
			resting = append(resting, in.GetId())
		}
	}
	return append(active, resting...), nil
}

func (t trait) dataType() typesv1.DataType {
	if t.isAmount {
		return typesv1.DataType_DATA_TYPE_NUMBER
	}
	return typesv1.DataType_DATA_TYPE_TEXT
}

// declaredIn returns a specification that declares the field of the trait.
func (t trait) declaredIn(s *spec.Specification) *spec.Specification {
	if t.field == "" {
		return s
	}
	declaring := *s
	declaring.Data = map[string]typesv1.DataType{t.field: t.dataType()}
	maps.Copy(declaring.Data, s.Data)
	return &declaring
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
