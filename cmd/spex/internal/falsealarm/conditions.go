package falsealarm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// dropConditions switches off what a deviation has refuted of the rule at a position. A mined rule may join unrelated conditions, so
// those that held stay.
func (e *Editor) dropConditions(ctx context.Context, d *spexv1.DeviationInfo, i int, comment string) error {
	refuted, findings, err := e.refutedBy(ctx, d)
	if err != nil {
		return err
	}
	conditions := compile.Conditions(e.Draft.Spec.Rules[i].Require)
	if len(refuted) == 0 {
		amendedSince := d.GetSpecVersion() != e.Version && (findings > 0 || d.GetState() == triage.Fixed)
		switch {
		case amendedSince:
			return nil
		case len(conditions) > 1:
			return fmt.Errorf("no stored step shows which condition of rule %q was false: change the rule by hand", d.GetRule())
		}
		refuted = conditions
	}
	var kept, dropped []string
	for _, condition := range conditions {
		if slices.Contains(refuted, condition) {
			dropped = append(dropped, condition)
		} else {
			kept = append(kept, condition)
		}
	}
	switch {
	case len(dropped) == 0:
		return nil
	case len(kept) == 0:
		return e.Draft.DropRule(i, comment)
	}
	return e.Draft.NarrowRule(i, strings.Join(kept, " && "), strings.Join(dropped, " && "), comment)
}

// refutedBy returns the conditions of Base that are false in the findings of a deviation, and how many findings it has read.
func (e *Editor) refutedBy(ctx context.Context, d *spexv1.DeviationInfo) (refuted []string, findings int, err error) {
	rule := e.Base.Rules[slices.IndexFunc(e.Base.Rules, func(r spec.Rule) bool { return r.Name == d.GetRule() })]
	err = e.readHistories(ctx, instancesOf(d), func(history []*spexv1.Step) {
		for _, step := range history {
			for _, f := range step.GetFindings() {
				belongs := f.GetKind() == rules.Broken && f.GetRule() == rule.Name && f.GetExistingRows() == d.GetExistingRows()
				if belongs && !f.GetWithdrawn() {
					findings++
					refuted = append(refuted, compile.FalseConditions(e.Base, rule.Require, f.GetValues())...)
				}
			}
		}
	})
	return refuted, findings, err
}
