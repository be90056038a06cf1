package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestOrderScenarios runs testdata/order, whose lines are those of testdata/observe. `t=2s` is an event time, counted from the
// beginning of the scenario, and `db=1` makes it the time of a commit in that database, unless `commit=3s` gives that. `doubt=20s`
// is the doubt about the time, and `by=a pid=1` the replica and its process, and `v=1` the version of a row.
// With `missing=refused`, the shard only hears that the step is missing.
func TestOrderScenarios(t *testing.T) {
	machinetest.RunScenarios(t, "testdata/order/*.txt", func(s *scenario) {
		m := NewShard()
		m.SetCacheBytes(0) // all records are packed between their steps
		m.records.Limits.Segments = tinyBounds.Segments
		s.Machine, s.Twin = m, NewShard()
		s.Command = func(a args) *statev1.Command { return timedLine(a, m) }
		s.Ask = func(a args) { askOrder(a, m) }
		s.Describe = describe
	})
}

func timedLine(a args, m *Shard) *statev1.Command {
	cmd := observerLine(a, m)
	var at int64
	if a.Value("t") != "" {
		at = base.Add(a.Duration(a.Value("t"))).UnixNano()
	}
	var doubt uint32
	if a.Value("doubt") != "" {
		doubt = uint32(a.Duration(a.Value("doubt")).Milliseconds())
	}
	if init := cmd.GetInitInstance(); init != nil {
		init.EventTime, init.DoubtMillis = at, doubt
	}
	if step := cmd.GetStep(); step != nil {
		step.EventTime, step.DoubtMillis = at, doubt
		if a.Value("v") != "" {
			step.Version = new(a.Number("v"))
		}
		step.Stamp = string(provenance.OfProcess(&typesv1.Sender{Replica: a.Value("by")}, a.Value("pid"), "", nil))
	}
	if why := a.Value("missing"); why != "" {
		return &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: &statev1.RefuseStep{Step: cmd.GetStep(), Missing: why, Several: a.Value("several") != ""}}}
	}
	if o := cmd.GetStep().GetObservation(); a.Value("db") != "" {
		o.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Database: uint32(a.Number("db"))}
		if a.Value("commit") != "" {
			o.Reading.CommitTime = base.Add(a.Duration(a.Value("commit"))).UnixNano()
		}
	}
	return cmd
}

func askOrder(a args, m *Shard) {
	switch a.Word(0) {
	case "story":
		tellStory(a.Scenario, m, a.Key(1))
	case "findings":
		tellFindings(a.Scenario, m, a.Key(1))
	case "counts":
		tellCounts(a.Scenario, m, a.Spec(1))
	case "versions":
		tellVersions(a.Scenario, m, a.Word(1))
	default:
		askObserver(a, m)
	}
}

// tellStory prints the steps of an instance in the order in which they happened.
func tellStory(s *scenario, m *Shard, key Key) {
	v, _ := m.Instance(key)
	s.Printf("%s: %s, %s, overdue=%t, order unknown=%t", key.ID, v.State, v.Conformance, v.Overdue(), v.OrderUnknown)
	for _, seq := range v.InOrder() {
		st, _ := v.Step(seq)
		text := observedText(0, st.Kind, st.Outcome, nil)
		for _, mark := range []struct {
			set  bool
			text string
		}{{st.Late, "late"}, {st.ToldTwice, "told twice"}, {st.TimedOut, "timed out"}, {st.Revision != nil, "was " + st.Revision.GetConformance()}} {
			if mark.set {
				text += ", " + mark.text
			}
		}
		if broken := st.Revision.GetBrokenRules(); len(broken) > 0 {
			text += " by " + strings.Join(broken, " and ")
		}
		s.Printf("  %d: %q --[%s]-> %q %s%s", seq, st.From, st.Action, st.State, st.Conformance, text)
	}
}

// tellFindings prints the findings of rules that stand, each after the number of its step.
func tellFindings(s *scenario, m *Shard, key Key) {
	v, _ := m.Instance(key)
	var list []string
	for seq := v.FirstKept; seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		var ofStep []string
		for _, f := range st.Findings.List() {
			words := []string{fmt.Sprint(seq), lowerName(f.Kind, "REPORT_KIND_RULE_"), cmp.Or(f.Rule, "transition")}
			for _, failed := range f.FailedKeys {
				words = append(words, failed.Values...)
			}
			if !f.Withdrawn {
				ofStep = append(ofStep, strings.Join(words, " "))
			}
		}
		slices.Sort(ofStep)
		list = append(list, ofStep...)
	}
	s.Printf("%s has %d steps: %s", key.ID, v.Seq, cmp.Or(strings.Join(list, ", "), "no finding"))
}

// tellCounts prints what stands after all withdrawals.
func tellCounts(s *scenario, m *Shard, key SpecKey) {
	var tallies []string
	for _, t := range m.Tallies(key, false, s.Now) {
		tallies = append(tallies, fmt.Sprintf("%s %d", t.GetTransition().GetAction(), t.GetCount()))
	}
	s.Printf("ok: %s", strings.Join(tallies, ", "))
	for _, d := range m.Deviations(key.Namespace, key.Name) {
		s.Printf("%s: %d and %d consequences, first %s, last %s", transitionsText([]model.Transition{d.Transition}), d.Count, d.Consequences.GetCount(), d.First.ID, d.Last.ID)
	}
	for _, r := range m.Rules(key.Namespace, key.Name) {
		if c := r.Counts; c.Passed+c.Broken+c.Overdue+c.Unchecked > c.Withdrawn {
			s.Printf("rule %s: %d passed, %d failed, %d unchecked", r.Rule.GetName(), c.Passed, c.Broken+c.Overdue-c.Withdrawn, c.Unchecked)
		}
	}
	entries, _ := m.Ledger(key.Namespace, key.Name)
	for _, e := range entries {
		what := lowerName(e.Kind, "REPORT_KIND_")
		if why, dropped := e.Outcome(); e.Key == ledger.OrderUnknownKey(key.Namespace, key.Name) {
			what = "order unknown"
		} else if e.Kind == ledger.Possible {
			fault, doubt := e.Fault()
			what = fmt.Sprintf("possibly, by %s, %s %s%s", doubt, fault.KindName(), fault.Rule, fault.Transition.Action)
		} else if why == ledger.TooLate {
			what = "too late"
		} else if why == ledger.DataDiffers {
			what = "data differs"
		} else if dropped {
			what = why.String()
		}
		if e.Count != e.Withdrawn && !onlyInAccounts(e) {
			s.Printf("%s: %d", what, int64(e.Count-e.Withdrawn))
		}
	}
}

// tellVersions prints the forbidden steps and the failed rules that each version has, less its withdrawals.
func tellVersions(s *scenario, m *Shard, name string) {
	var list []string
	add := func(version uint64, what string, found, withdrawn uint64) {
		if found != withdrawn {
			list = append(list, fmt.Sprintf("v%d %s %d", version, what, int64(found-withdrawn)))
		}
	}
	for _, d := range m.Deviations("default", name) {
		add(d.Spec.Version, d.Transition.Action, d.Count, d.Withdrawn)
	}
	entries, _ := m.Ledger("default", name)
	for _, e := range entries {
		if e.Kind == ledger.Step {
			add(e.Version, e.Transition.Action, e.Count, e.Withdrawn)
		}
	}
	for _, r := range m.Rules("default", name) {
		add(r.Spec.Version, r.Rule.GetName(), r.Counts.Broken+r.Counts.Overdue, r.Counts.Withdrawn)
	}
	s.Printf("counted: [%s]", strings.Join(list, ", "))
}
