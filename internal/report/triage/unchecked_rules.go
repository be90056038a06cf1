package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A rule has a blind spot of the kind RuleUnchecked if reports have kept Spex from checking it, as by a missing field. What the unknown
// past leaves open is in unknown_past.go.

// UncheckedPart converts a ledger entry that counts the unchecked findings of a rule to a part of a blind spot. Count is the number of the
// instances with such a finding, and Total the number of the withdrawn findings. Instances says how many of these another shard has
// counted, before a split. describe puts a report into words. The part lists up to cases occurrences.
func UncheckedPart(e *ledger.Entry, cases int, describe func(*statev1.ReportRecord) *spexv1.Occurrence) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: cmp.Or(e.UnknownPast(), RuleUnchecked), Spec: e.Spec, Rule: e.Rule, Total: e.Withdrawn}
	b.Instances = e.Withdrawn - min(e.Withdrawn, e.Count)
	example := e.Example()
	if example == nil {
		example = e.First // newer findings have pushed out those that stand, and were withdrawn
	}
	if example.GetStep() == nil {
		return b
	}
	b.Example, b.Action, b.Reason = describe(example), example.GetFinding().GetAction(), example.GetFinding().GetReason().String()
	b.SpecVersion = example.GetSpec().GetVersion()
	if e.CountsRepeats() {
		return b
	}
	b.Count, b.FirstTime = e.Count-min(e.Count, e.Withdrawn), Timestamp(e.First.GetTime())
	for _, report := range e.Recent[:min(len(e.Recent), cases)] {
		b.Occurrences = append(b.Occurrences, describe(report))
	}
	b.Occurrences = Standing(b.Occurrences)
	return b
}

// partsOf returns the parts of one kind for a specification.
func (f ListInput) partsOf(kind, spec string) (parts []*spexv1.BlindSpot) {
	for _, part := range f.BlindSpots {
		if part.Kind == kind && part.Spec == spec {
			parts = append(parts, part)
		}
	}
	return parts
}

// isRemoved reports whether the newest version no longer has a rule.
func (s Spec) isRemoved(rule string) bool {
	v := s.newest()
	return v.Number != 0 && v.allows(&spexv1.DeviationInfo{Kind: RuleBroken, Rule: rule})
}

// ruleSpotID returns the id of the blind spot of an unchecked rule.
func ruleSpotID(spec, rule string) string { return ledger.IDOf(spec, RuleUnchecked, rule, "", "") }

// uncheckedRules returns a blind spot for each rule that could not be checked at some step in the time range of req, unless the newest
// version no longer has the rule.
func (f ListInput) uncheckedRules(req *spexv1.ListDeviationsRequest, checked []*spexv1.Checked) (list []*spexv1.BlindSpot) {
	isListed := func(spec, rule string) bool {
		return slices.ContainsFunc(list, func(b *spexv1.BlindSpot) bool { return b.Spec == spec && b.Rule == rule })
	}
	for _, info := range f.Rules {
		spec, name := info.GetSpec(), info.GetRule().GetName()
		if rules.UncheckedUnderRule(info.GetCounts()) == 0 || isListed(spec, name) || f.Specs[spec].isRemoved(name) {
			continue
		}
		b := f.uncheckedRule(info, f.unsettledUnchecked(req, checked, RuleUnchecked, spec, name))
		last := cmp.Or(b.LastTime, info.GetCounts().GetLastUncheckedTime())
		if b.Count > 0 && nanos(last) >= nanos(req.GetSince()) {
			list = append(list, b)
		}
	}
	counted := len(list)
	for _, part := range f.BlindSpots { // only the ledger has the cases of retired versions
		if part.Kind != RuleUnchecked || isListed(part.Spec, part.Rule) || f.Specs[part.Spec].isRemoved(part.Rule) {
			continue
		}
		b := f.retiredUncheckedRule(part.Spec, part.Rule)
		if b.Count > 0 && nanos(b.LastTime) >= nanos(req.GetSince()) {
			list = append(list, b)
		}
	}
	for _, part := range f.BlindSpots { // the version that counted an instance may be retired
		if part.Kind != stillUnchecked || part.Reason != RuleUnchecked || part.Instances == 0 {
			continue
		}
		if !isListed(part.Spec, part.Rule) && rules.UncheckedUnderRule(RuleCounts(f.Rules, part.Spec, part.Rule)) == 0 {
			b := &spexv1.BlindSpot{Kind: RuleUnchecked, Spec: part.Spec, Rule: part.Rule, Where: whereUnchecked(part.Rule)}
			b.Text = fmt.Sprintf("Rule %q is unchecked for instances that were migrated.", part.Rule)
			list = append(list, b)
		}
	}
	// The order of the parts depends on the shards, and differs from one request to the next.
	slices.SortFunc(list[counted:], func(a, b *spexv1.BlindSpot) int { return cmp.Compare(a.Rule, b.Rule) })
	return list
}

func whereUnchecked(rule string) string { return strconv.Quote(rule) + " in unchecked_rules" }

// uncheckedRule returns the blind spot of the rule of info, over all versions, without the findings in young. Its count may be 0.
func (f ListInput) uncheckedRule(info *spexv1.RuleInfo, young unsettledFindings) *spexv1.BlindSpot {
	spec, name := info.GetSpec(), info.GetRule().GetName()
	all := RuleCounts(f.Rules, spec, name)
	b := &spexv1.BlindSpot{Kind: RuleUnchecked, Spec: spec, Rule: name, SpecVersion: info.GetSpecVersion(), Where: whereUnchecked(name)}
	b.Count = rules.UncheckedUnderRule(all)
	b.Count -= min(b.Count, young.first+young.repeats)
	if b.Count == 0 {
		return b
	}
	b.Total = evaluations(all)
	share, total := percent(b.Count, b.Total), wording.Count(b.Total, "evaluation")
	b.Text = fmt.Sprintf("Rule %q is unchecked for %s: %d of %s.", name, share, b.Count, total)
	parts := slices.DeleteFunc(f.partsOf(RuleUnchecked, spec), func(part *spexv1.BlindSpot) bool { return part.Rule != name })
	addCases(b, parts, f.Specs[spec].decision(ruleSpotID(spec, name)).GetTime(), young)
	if countsTellLastTime(all, parts, young) {
		b.LastTime = all.GetLastUncheckedTime()
	}
	return b
}

// retiredUncheckedRule returns the blind spot of a rule for the versions that are retired. Its count may be 0.
func (f ListInput) retiredUncheckedRule(spec, name string) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: RuleUnchecked, Spec: spec, Rule: name, Where: whereUnchecked(name)}
	parts := slices.DeleteFunc(f.partsOf(RuleUnchecked, spec), func(part *spexv1.BlindSpot) bool {
		isKept := slices.ContainsFunc(f.Rules, func(info *spexv1.RuleInfo) bool {
			return info.GetSpec() == spec && info.GetSpecVersion() == part.SpecVersion && rules.UncheckedUnderRule(info.GetCounts()) > 0
		})
		return part.Rule != name || isKept
	})
	for _, part := range parts {
		b.Count += part.Count
	}
	b.Text = fmt.Sprintf("Rule %q was unchecked for %s of older versions.", name, wording.Count(b.Count, "instance"))
	addCases(b, parts, f.Specs[spec].decision(ruleSpotID(spec, name)).GetTime(), unsettledFindings{})
	return b
}

// countsTellLastTime reports whether the last unchecked finding in the counts of a rule belongs to its blind spot for certain, since no
// finding is withdrawn, unsettled or listed elsewhere. Otherwise only the ledger's examples may date the blind spot, or one that is fixed
// would be back without a new case. Below feature.ListedOnce, they lack the later findings of each instance.
func countsTellLastTime(counts *typesv1.RuleCounts, parts []*spexv1.BlindSpot, young unsettledFindings) bool {
	anyWithdrawn := slices.ContainsFunc(parts, func(part *spexv1.BlindSpot) bool { return part.Total > 0 })
	return !anyWithdrawn && young == unsettledFindings{} && counts.GetListedElsewhere() == 0
}

// addCases gives a blind spot the occurrences of its parts, an example, and the times of its first and its last settled case. The example
// is the newest case of the most frequent reason, if possible among the reasons that have had a case since the time marked.
func addCases(b *spexv1.BlindSpot, parts []*spexv1.BlindSpot, marked int64, young unsettledFindings) {
	parts = slices.DeleteFunc(slices.Clone(parts), func(part *spexv1.BlindSpot) bool { return part.Example == nil })
	if len(parts) == 0 {
		return
	}
	for _, part := range parts {
		b.Occurrences = newestCases(b.Occurrences, part.Occurrences)
		if precedes(nanos(part.FirstTime), nanos(b.FirstTime)) {
			b.FirstTime = part.FirstTime
		}
		if at := nanos(part.Example.Time); !young.mayHave(at) {
			b.LastTime = Timestamp(max(nanos(b.LastTime), at))
		}
	}
	best := slices.MaxFunc(parts, func(p, q *spexv1.BlindSpot) int {
		pAt, qAt := nanos(p.Example.Time), nanos(q.Example.Time)
		return cmp.Or(trueFirst(qAt > marked, pAt > marked), cmp.Compare(p.Count, q.Count), cmp.Compare(pAt, qAt))
	})
	b.Example, b.Action, b.SpecVersion = best.Example, best.Action, best.SpecVersion
}
