package triage

import (
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Caption returns the title of a deviation for people; the field Title is for programs, and may be unset. The result has users' text,
// which the caller must escape.
func Caption(d *spexv1.DeviationInfo) string {
	t := d.GetTransition()
	described := d.GetRuleTitle() != ""
	switch {
	case d.GetKind() == Step:
		return d.GetConformance() + ": " + steptext.Transition(t.GetFrom(), t.GetAction(), t.GetTo())
	case described && d.GetExistingRows():
		return "broken by existing rows: " + d.GetRuleTitle()
	case described && d.GetKind() == RuleBroken:
		return "broken: " + d.GetRuleTitle()
	case described && d.GetKind() == RuleOverdue:
		return "overdue: " + d.GetRuleTitle()
	case d.GetTitle() != "":
		return d.GetTitle()
	}
	own := &spexv1.DeviationInfo{Kind: d.GetKind(), Rule: d.GetRule(), InstanceState: d.GetInstanceState(), Transition: t, ExistingRows: d.GetExistingRows()}
	describe(own)
	return own.Title
}

// StepCaption returns the title, for people, of a deviating transition with a conformance such as "forbidden". The caller must escape it.
func StepCaption(conformance string, t model.Transition) string {
	return Caption(&spexv1.DeviationInfo{Kind: Step, Conformance: conformance, Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}})
}

// TimeoutCaption returns the title, for people, of a timeout in a state. The caller must escape it.
func TimeoutCaption(state string) string {
	return Caption(&spexv1.DeviationInfo{Kind: Timeout, InstanceState: state})
}

// FindingCaption returns the title, for people, of a finding of a broken or overdue rule, or of a timeout. It returns "" for other
// findings. The caller must escape the result.
func FindingCaption(f *typesv1.Finding) string {
	switch f.GetKind() {
	case ledger.Timeout:
		return TimeoutCaption(strings.Join(f.GetKey(), ""))
	case ledger.Broken:
		return Caption(&spexv1.DeviationInfo{Kind: RuleBroken, Rule: f.GetRule(), RuleTitle: f.GetRuleTitle(), ExistingRows: f.GetExistingRows()})
	case ledger.Overdue:
		return Caption(&spexv1.DeviationInfo{Kind: RuleOverdue, Rule: f.GetRule(), RuleTitle: f.GetRuleTitle()})
	}
	return ""
}
