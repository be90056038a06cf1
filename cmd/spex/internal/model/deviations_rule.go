package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// versionsOfRule returns the rule of a deviation as each version has it, the newest first.
func versionsOfRule(d *spexv1.DeviationInfo, resp *spexv1.ListDeviationsResponse) (rules []*spexv1.RuleInfo) {
	for _, r := range resp.GetRules() {
		if r.GetSpec() == d.GetSpec() && r.GetRule().GetName() == d.GetRule() {
			rules = append(rules, r)
		}
	}
	slices.SortFunc(rules, func(a, b *spexv1.RuleInfo) int { return cmp.Compare(b.GetSpecVersion(), a.GetSpecVersion()) })
	return rules
}

// afterTitle returns what the description with a title says besides, or "".
func afterTitle(title string, rules []*spexv1.RuleInfo) string {
	for _, r := range rules {
		description := oneLine(r.GetRule().GetDescription())
		if wording.Title(description) != title {
			continue
		}
		if rest, whole := strings.CutPrefix(description, title); whole {
			return strings.TrimLeft(rest, ". ")
		}
		return "…" + strings.TrimPrefix(description, strings.TrimSuffix(title, "…"))
	}
	return ""
}

// valuesOf returns the values with which an instance broke a rule, or "". An occurrence has them only in its explanation, behind the formula.
func valuesOf(o *spexv1.Occurrence, rules []*spexv1.RuleInfo) string {
	for _, r := range rules {
		formula := r.GetRule().GetRequire()
		if when := r.GetRule().GetWhen(); when != "" {
			formula += " when " + when
		}
		if _, values, found := strings.Cut(o.GetExplanation(), " requires "+oneLine(formula)+": "); found {
			return values
		}
	}
	return ""
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
