package model

import (
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ruleCountsJSON is a rule with what it found.
type ruleCountsJSON struct {
	Name      string `json:"name"`      // the name of the rule
	Passed    uint64 `json:"passed"`    // steps that fulfilled it, or met its deadline
	Broken    uint64 `json:"broken"`    // steps that broke it
	Overdue   uint64 `json:"overdue"`   // deadlines that passed
	Withdrawn uint64 `json:"withdrawn"` // those of them that a late step had met
	Unchecked uint64 `json:"unchecked"` // steps at which it could not be checked
	// gap explains the last of these.
	gap string
}

// ruleDeviations returns the rules that were violated or unchecked at from or later, the most violated first.
func ruleDeviations(infos []*spexv1.RuleInfo, from time.Time) (list []deviationJSON) {
	for _, info := range infos {
		if d, found := ruleDeviation(info, from); found {
			list = append(list, d)
		}
	}
	slices.SortStableFunc(list, func(a, b deviationJSON) int { return cmp.Compare(b.Count, a.Count) })
	return list
}

func ruleDeviation(info *spexv1.RuleInfo, from time.Time) (d deviationJSON, found bool) {
	var violation, gap *spexv1.RuleOccurrence
	for _, o := range info.GetOccurrences() {
		if o.GetFinding().GetKind() == client.ReportRuleUnchecked {
			gap = cmp.Or(gap, o)
		} else {
			violation = cmp.Or(violation, o)
		}
	}
	c := info.GetCounts()
	d = deviationToJSON(&spexv1.DeviationInfo{
		Spec: info.GetSpec(), SpecVersion: info.GetSpecVersion(), Verdict: client.VerdictOK, Conformance: client.ConformanceForbidden,
		Count: c.GetBroken() + c.GetOverdue() - min(c.GetWithdrawn(), c.GetOverdue()),
	})
	d.Rule = &ruleCountsJSON{
		Name: info.GetRule().GetName(), Passed: c.GetPassed(), Broken: c.GetBroken(), Overdue: c.GetOverdue(), Withdrawn: c.GetWithdrawn(), Unchecked: c.GetUnchecked(),
	}
	last, at := violation, c.GetLastViolationTime()
	if c.GetWithdrawn() > 0 { // the time in the counts may be that of a withdrawn finding
		at = cmp.Or(violation.GetTime(), at)
	}
	switch {
	case d.Count == 0 || at.AsTime().Before(from):
		d.Conformance, d.Reason, last, at = "", "RULE_UNCHECKED", gap, c.GetLastUncheckedTime()
	case c.GetBroken() > 0:
		d.Reason, d.Rule.gap = "RULE_BROKEN", gap.GetFinding().GetExplanation()
	default:
		d.Reason, d.Rule.gap = "RULE_OVERDUE", gap.GetFinding().GetExplanation()
	}
	d.Transition.Action, d.Explanation = last.GetFinding().GetAction(), last.GetFinding().GetExplanation()
	d.LastInstance, d.LastTime, d.LastStoredTime = last.GetInstance(), view.TimeJSON(at), view.TimeJSON(at)
	return d, at != nil && !at.AsTime().Before(from)
}

// noneViolated returns an error if one of the rules was broken or overdue.
func noneViolated(rules []deviationJSON) error {
	violated := slices.DeleteFunc(slices.Clone(rules), func(d deviationJSON) bool { return d.Conformance != client.ConformanceForbidden })
	if len(violated) == 0 {
		return nil
	}
	return cli.AnswerNo("%s: once the cause is fixed, give --since", cli.Plural(len(violated), "violated rule"))
}

// drawRuleDeviations writes the rules, each with its last findings.
func drawRuleDeviations(w io.Writer, p cli.Painter, rules []deviationJSON, showSpec, showVersion bool) {
	t := newDeviationTable(p, showSpec, showVersion, "RULE", "VIOLATED", "UNCHECKED", "PASSED")
	t.Right[1], t.Right[2] = true, true
	for _, d := range rules {
		d.addRow(t, showSpec, showVersion, d.Rule.Name, view.CountCell(d.Count, cli.Bad), view.CountCell(d.Rule.Unchecked, cli.Warn), d.Rule.Passed)
		view.AddNotes(t, d.Explanation, d.Rule.gap)
		if n := d.Rule.Withdrawn; n > 0 {
			t.Note("not counted: " + cli.Plural(n, "withdrawn finding"))
		}
	}
	t.Write(w, p)
}
