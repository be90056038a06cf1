package falsealarm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// dropConditions switches off what a deviation has refuted of the rule at a position. A mined rule may join unrelated conditions, so
// those that held stay.
func (e *Editor) dropConditions(ctx context.Context, d *spexv1.DeviationInfo, i int, comment string) error {
	refuted, checked, err := e.refutedBy(ctx, d)
	if err != nil {
		return err
	}
	rule := e.Draft.Spec.Rules[i]
	conditions := compile.Conditions(rule.Require)
	dropped := slices.DeleteFunc(slices.Clone(conditions), func(condition string) bool { return !slices.Contains(refuted, condition) })
	isNew := func(condition string) bool { return !slices.Contains(checked, condition) }
	switch {
	case len(refuted) == 0:
		return fmt.Errorf("the cluster no longer shows which condition of rule %q was false: change the rule by hand, or accept its next finding", rule.Name)
	case len(dropped) == 0 && slices.ContainsFunc(conditions, isNew):
		return fmt.Errorf("rule %q has changed since its newest finding: accept its next finding, or run 'spex deviations mark fixed %s'", rule.Name, d.GetId())
	case len(dropped) == 0:
		return nil
	}
	return e.switchOff(i, dropped, comment)
}

// switchOff removes some conditions from the rule at a position.
func (e *Editor) switchOff(i int, dropped []string, comment string) error {
	rule := e.Draft.Spec.Rules[i]
	kept := slices.DeleteFunc(compile.Conditions(rule.Require), func(condition string) bool { return slices.Contains(dropped, condition) })
	if len(kept) == 0 {
		return e.Draft.DropRule(i, comment)
	}
	if rule.Description != "" {
		e.Draft.Warnings = append(e.Draft.Warnings, fmt.Sprintf("check whether the description of rule %q is still true", rule.Name))
	}
	return e.Draft.NarrowRule(i, strings.Join(kept, " && "), strings.Join(dropped, " && "), comment)
}

// refutedBy returns the conditions that were false in the newest finding of a deviation, or nil if the cluster cannot tell. That is the
// finding which the list shows. Earlier findings may be real bugs, and may belong to other versions of the rule. checked has
// all conditions that the rule had then.
func (e *Editor) refutedBy(ctx context.Context, d *spexv1.DeviationInfo) (refuted, checked []string, err error) {
	m, version, err := e.Client.GetSpecification(ctx, d.GetSpec(), d.GetSpecVersion())
	if err != nil || version != d.GetSpecVersion() { // the findings of a retired version have the version 0
		return nil, nil, err
	}
	judged, err := spec.FromProto(m)
	if err != nil {
		return nil, nil, err
	}
	at := ruleIndex(judged, d.GetRule())
	if at < 0 {
		return nil, nil, nil
	}
	expression := judged.Rules[at].Require
	checked = compile.Conditions(expression)
	if len(checked) == 1 {
		return checked, checked, nil
	}
	if d.GetLastInstance() == "" {
		return nil, nil, nil
	}
	var newest *client.Finding
	err = e.readHistories(ctx, []string{d.GetLastInstance()}, func(history []*spexv1.Step) {
		for _, step := range history {
			for _, f := range step.GetFindings() {
				belongs := f.GetKind() == rules.Broken && f.GetRule() == d.GetRule() && f.GetExistingRows() == d.GetExistingRows()
				if belongs && !f.GetWithdrawn() && f.GetSeq() >= newest.GetSeq() {
					newest = f
				}
			}
		}
	})
	return compile.FalseConditions(judged, expression, newest.GetValues()), checked, err
}
