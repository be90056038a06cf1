package main

// How TestEveryWayInFindsTheSame reads verdicts, and compares them with those of its oracle.

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// outcome is what one way in has found.
type outcome struct {
	cases map[string]verdict
	// withdrawn has the cases with a finding that was taken back. doubted has, by case, the findings that a missed step has taken back.
	withdrawn []string
	doubted   map[string][]finding
	// counts has the findings of each rule, and the timeouts of each specification.
	counts map[string]uint64
}

// readOutcome reads the histories of all instances.
func readOutcome(t *testing.T, c *client.Client) outcome {
	o := outcome{cases: map[string]verdict{}, doubted: map[string][]finding{}, counts: map[string]uint64{}}
	for in, err := range c.List(t.Context(), client.ListFilter{}) {
		if err != nil {
			t.Fatal(err)
		}
		v := verdict{unchecked: in.GetUncheckedRules(), adopted: in.GetAdopted()}
		for _, d := range in.GetPossibleDeviations() {
			v.possible = append(v.possible, d.GetRule())
		}
		for step, err := range c.History(t.Context(), in.GetId()) {
			if err != nil {
				t.Fatal(err)
			}
			hour := hourOfTime(step.GetEventTime().AsTime())
			if step.GetKind() == typesv1.StepKind_STEP_KIND_ADOPTED {
				v.adoptedIn = step.GetState()
			}
			switch {
			case step.GetKind() == typesv1.StepKind_STEP_KIND_MISSED:
				v.findings = append(v.findings, finding{"missed", "", hour})
			case step.GetVerdict() != typesv1.Verdict_VERDICT_OK:
				v.findings = append(v.findings, finding{"forbidden", "", hour})
			}
			if step.GetTimedOut() {
				v.findings = append(v.findings, finding{"timeout", "", hour})
				o.counts[in.GetSpec()+" timeout "]++
			}
			for _, f := range step.GetFindings() {
				if f.GetReason() == typesv1.UncheckedReason_UNCHECKED_REASON_MISSING_STEP {
					v.possible = append(v.possible, f.GetRule())
				}
				kind := strings.ToLower(strings.TrimPrefix(f.GetKind().String(), "REPORT_KIND_"))
				if f.GetWithdrawn() && f.GetReason() == typesv1.UncheckedReason_UNCHECKED_REASON_UNSEEN && kind == "rule_overdue" {
					o.doubted[in.GetId()] = append(o.doubted[in.GetId()], finding{kind, f.GetRule(), hour})
				} else if f.GetWithdrawn() {
					o.withdrawn = append(o.withdrawn, in.GetId())
				} else if kind == "rule_broken" || kind == "rule_overdue" {
					v.findings = append(v.findings, finding{kind, f.GetRule(), hour})
					o.counts[in.GetSpec()+" "+kind+" "+f.GetRule()]++
				}
			}
		}
		o.cases[in.GetId()] = v
	}
	return o
}

// readCounts returns the counts of an outcome as the list of deviations has them.
func readCounts(t *testing.T, c *client.Client) map[string]uint64 {
	listed := map[string]uint64{}
	resp, err := c.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, Kinds: []string{"rule_broken", "rule_overdue", "timeout"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range resp.GetList() {
		if row.GetCount() > 0 {
			listed[row.GetSpec()+" "+row.GetKind()+" "+row.GetRule()] += row.GetCount()
		}
	}
	return listed
}

// without returns the findings of a that b lacks, as often as it lacks them.
func without(a, b []finding) []finding {
	a = slices.Clone(a)
	for _, f := range b {
		if i := slices.Index(a, f); i >= 0 {
			a = slices.Delete(a, i, i+1)
		}
	}
	return a
}

// findsLike reports whether two verdicts have the same findings and unchecked rules. The looped rules may be unchecked in only one: a file
// lists the row that repeats a state, and a source the rules of its instance.
func (v verdict) findsLike(o verdict, looped []string) bool {
	rules := func(v verdict) []string {
		all := slices.Compact(slices.Sorted(slices.Values(v.unchecked)))
		return slices.DeleteFunc(all, func(rule string) bool { return slices.Contains(looped, rule) })
	}
	return len(v.findings) == len(o.findings) && len(without(v.findings, o.findings)) == 0 && slices.Equal(rules(v), rules(o))
}

// disagreements compares the verdict on a case with the possible ones.
func disagreements(got verdict, possible []verdict, first record, mayAdopt bool) (faults []string) {
	// Such a case was taken as it was, although the oracle knows its beginning.
	taken := got.adopted && !possible[0].adopted
	if taken && !mayAdopt {
		faults = append(faults, "it is adopted")
	}
	var missing []finding
	var unknowable, doubtful []string
	unfounded := got.findings
	for _, want := range possible {
		missing = append(missing, without(without(want.findings, got.findings), missing)...)
		unfounded = without(unfounded, without(want.findings, without(got.findings, unfounded)))
		unknowable, doubtful = append(unknowable, want.unchecked...), append(doubtful, want.doubtful...)
		for _, f := range got.findings {
			if f.rule != "" && !slices.ContainsFunc(want.findings, func(w finding) bool { return w.kind == f.kind && w.rule == f.rule && w.hour <= f.hour }) {
				faults = append(faults, fmt.Sprint("an alarm that may be false: ", f))
			}
		}
	}
	excused := func(rule string) bool {
		if slices.Contains(possible[0].looped, rule) && slices.Contains(slices.Concat(got.possible, got.unchecked), rule) {
			return true
		}
		return slices.Contains(got.unchecked, rule) && (taken || slices.Contains(doubtful, rule))
	}
	for _, f := range unfounded {
		// If the step that opened a deadline was not seen, its retry stands for it. The rule is overdue in every past; see above.
		if f.kind != "rule_overdue" || !excused(f.rule) {
			faults = append(faults, fmt.Sprint("a false alarm: ", f))
		}
	}
	if taken { // nobody knows the state before its first record
		missing = without(missing, []finding{{"forbidden", "", first.hour}})
	}
	for _, f := range missing {
		if f.rule == "" && f.kind != "timeout" || !excused(f.rule) {
			faults = append(faults, fmt.Sprint("missed: ", f))
		}
	}
	for _, rule := range unknowable {
		if !slices.Contains(got.unchecked, rule) {
			faults = append(faults, "nothing says that it could not check "+rule)
		}
	}
	for _, rule := range got.unchecked {
		if !slices.Contains(unknowable, rule) && !excused(rule) {
			faults = append(faults, "it had all that it needed to check "+rule)
		}
	}
	slices.Sort(faults)
	return slices.Compact(faults)
}

// leeway is what a way in may do.
type leeway struct {
	// untold reports whether it is not told that a case begins with its first record. nil means that it always is.
	untold func(w workflow, first record) bool
	// withdraw: it was told that a source had sent everything, and more came.
	withdraw bool
}

// compare fails unless the outcome is that of the oracle, for a log that is complete until the hour end. It returns the number of records
// that were rightly skipped, since they do not show where to adopt their case.
func (o outcome) compare(t *testing.T, workflows []workflow, end int, may leeway) (skipped int) {
	t.Helper()
	if len(o.withdrawn) > 0 && !may.withdraw {
		t.Errorf("hour %d: alarms were withdrawn for %v", end, o.withdrawn)
	}
	kinds, found, expected, rules, unchecked := map[string]bool{}, 0, 0, 0, 0
	forms := map[string]int{}
	for _, w := range workflows {
		wrong := 0
		for _, records := range w.cases {
			records = slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.hour > end })
			if len(records) == 0 {
				continue
			}
			expected += len(w.judge(records, end, "")[0].findings)
			untold := may.untold != nil && may.untold(w, records[0])
			for untold && len(records) > 0 && !w.adoptable(records[0]) {
				records, skipped = records[1:], skipped+1
			}
			if len(records) == 0 {
				continue
			}
			got := o.cases[records[0].id]
			possible := w.judge(records, end, got.adoptedIn)
			found, rules = found+len(got.findings), rules+len(w.conditions)+len(w.recalls)+len(w.deadlines)
			for _, rule := range slices.Compact(slices.Sorted(slices.Values(got.unchecked))) {
				if !slices.Contains(possible[0].unchecked, rule) {
					unchecked++
				}
			}
			for _, f := range got.findings {
				kinds[f.kind] = true
			}
			faults := disagreements(got, possible, records[0], untold && !w.mustBeNew(records[0]))
			for _, f := range o.doubted[records[0].id] {
				if !slices.ContainsFunc(possible, func(v verdict) bool { return slices.Contains(v.unproven, f) }) {
					faults = append(faults, fmt.Sprint("withdrawn, although no missed step can have met it: ", f))
				}
			}
			if len(faults) == 0 {
				w.noteForms(forms, records, got, possible[0])
				continue
			}
			if wrong++; wrong <= 2 {
				one := workflow{w.naiveSpec, w.shape, [][]record{records}}
				t.Errorf("hour %d, case %s: %s\n%s%sfound   %+v\noracle  %+v", end, records[0].id, strings.Join(faults, "; "), w.yaml(), jsonLines(0, end, one), got, possible)
			}
		}
		if wrong > 2 {
			t.Errorf("hour %d: %d cases of %s differ in all", end, wrong, w.name)
		}
	}
	t.Logf("hour %d: %d of %d findings; %d of %d rules of cases are unchecked, and not by the oracle", end, found, expected, unchecked, rules)
	if end == lastHour && (len(kinds) < 5 || found*3 < expected*2 || unchecked*2 > rules) {
		t.Errorf("this proves too little: too much is unchecked, or the findings are only of the kinds %v", kinds)
	}
	if end == lastHour && workflows[0].meetsAll {
		requireForms(t, forms)
	}
	return skipped
}

// noteForms counts the results of recalls on which Spex and the oracle agree, and the steps whose transition is written with a list.
func (w workflow) noteForms(forms map[string]int, records []record, got, want verdict) {
	for _, c := range w.recalls {
		switch {
		case slices.ContainsFunc(got.findings, func(f finding) bool { return f.rule == c.name }):
			forms[c.form+" broken"]++
		case slices.Contains(got.unchecked, c.name) && slices.Contains(want.unchecked, c.name):
			forms[c.form+" unchecked"]++
		case !slices.Contains(got.unchecked, c.name) && slices.Contains(want.passed, c.name):
			forms[c.form+" passed"]++
		}
	}
	steps := w.pasts(records)[0]
	for i, h := range steps[1:] {
		if h.wrong == "" && len(w.twins(edge{steps[i].state, h.action, h.state})) > 1 {
			forms["list of actions"]++
		}
		if len(h.repeats) > 0 {
			forms["repeated state"]++
		}
	}
}

func requireForms(t *testing.T, forms map[string]int) {
	t.Helper()
	wanted := []string{"list of actions", "repeated state"}
	for _, f := range recallForms {
		wanted = append(wanted, f.form+" passed", f.form+" broken", f.form+" unchecked")
	}
	for _, what := range wanted {
		if forms[what] == 0 {
			t.Errorf("this proves too little: no case has %q, among %v", what, forms)
		}
	}
}
