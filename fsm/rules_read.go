package fsm

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Findings has the findings about one step. It is immutable, and nil if there are none.
type Findings struct{ list []*typesv1.Finding }

func findingsOf(list []*typesv1.Finding) *Findings {
	if len(list) == 0 {
		return nil
	}
	return &Findings{list}
}

// List returns the findings in the order in which they were made. The caller must not change them.
func (f *Findings) List() []*typesv1.Finding {
	if f == nil {
		return nil
	}
	return f.list
}

// Rules returns the names of the rules with a finding of a kind.
func (f *Findings) Rules(kind typesv1.ReportKind) (names []string) {
	for _, one := range f.List() {
		if one.GetKind() == kind && !isExcuse(one) {
			names = append(names, one.GetRule())
		}
	}
	return names
}

// broken reports whether a step has broken a rule. What existing rows break counts only against a step that stands for unseen ones.
func (st *step) broken() bool {
	return st.findings != nil && slices.ContainsFunc(st.findings.list, func(f *typesv1.Finding) bool {
		return f.GetKind() == rules.Broken && (!f.GetExistingRows() || st.kind.afterGap())
	})
}

// addFindings adds the findings about a step to its outcome.
func (sv *specVersionState) addFindings(o *Outcome, st *step, id string, all versionSpans) {
	var list []*typesv1.Finding
	for _, f := range st.findings.List() {
		list = append(list, all.version(f.SpecVersion, sv).ruleSet.Explain(f, id))
	}
	if o.Findings = findingsOf(list); st.broken() {
		o.Conformance = conformance.Of(conformance.Facts{Proven: true})
	}
}

// Finding returns the finding of a report that has one, with its explanation.
func (s *Shard) Finding(r *statev1.ReportRecord) *typesv1.Finding {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	var set *rules.Set
	if version := s.judge.spec(SpecKeyOf(r.GetSpec())); version != nil {
		set = version.ruleSet
	}
	return set.Explain(r.GetFinding(), r.GetStep().GetKey().GetId())
}

// Expectation is a deadline of a rule whose step has not come.
type Expectation struct {
	Rule string
	// Key has the values of the fields of per.
	Key []string
	// Seq is the step that opened the deadline.
	Seq      uint64
	Deadline time.Time
	Overdue  bool
}

// Expected lists the deadlines of the rules of the instance, the earliest first.
func (v *InstanceView) Expected() (list []Expectation) {
	for _, d := range v.rules.GetDeadlines() {
		for _, name := range v.spec.ruleSet.Names(1 << uint(d.Rule)) { // none for the timeout of a state
			list = append(list, Expectation{Rule: name, Key: rules.Key(d.Key), Seq: d.Seq, Deadline: time.Unix(0, d.Due), Overdue: d.Overdue})
		}
	}
	slices.SortStableFunc(list, func(a, b Expectation) int { return a.Deadline.Compare(b.Deadline) })
	return list
}

// Rules names the rules that a step of the instance broke, whose deadline it missed, and that could not be checked.
func (v *InstanceView) Rules() (broken, overdue, unchecked []string) {
	if v.rules == nil {
		return nil, nil, nil
	}
	set, late := v.spec.ruleSet, v.rules.Late
	for _, d := range v.rules.Deadlines {
		late |= flagIf(d.Overdue, 1<<uint(d.Rule))
	}
	return set.Names(v.rules.Broken), set.Names(late), set.Names(v.rules.Unchecked)
}

// RuleView is a rule with its counts on one shard. The caller must not change the rule.
type RuleView struct {
	Spec   SpecKey
	Rule   *typesv1.Rule
	Counts *typesv1.RuleCounts
}

// Rules lists the rules of the versions that the shard has. An empty namespace or name means all.
func (s *Shard) Rules(namespace, name string) (list []RuleView) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	versions := s.specsOf(namespace, name)
	if namespace == "" {
		versions = s.sortedSpecs()
	}
	for _, version := range versions {
		if name != "" && version.key.Name != name {
			continue
		}
		for i, c := range version.ruleCounts {
			list = append(list, RuleView{version.key, version.definition.GetRules()[i], proto.CloneOf(c)})
		}
	}
	return list
}
