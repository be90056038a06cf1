package judge

import (
	"math/bits"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/debt"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// findingWithdrawal takes back what was counted and reported of one instance, from the version that has counted it. Late steps, marks,
// purges and second readings all use it. It changes no step of the history.
type findingWithdrawal struct {
	judge *Judge
	key   machine.Key
	// version is the present version of the instance, and versions are all that have judged it.
	version  *SpecVersionState
	versions VersionSpans
	// counted is the instance as it was counted, and state is the state that it has afterwards.
	counted *Instance
	state   string
	// missing is the reason of the mark that withdraws, if one does.
	missing string
	// purged is set if a purge withdraws.
	purged bool
	// withdrawn has the steps of which a finding was withdrawn.
	withdrawn []uint64
}

// newWithdrawal returns a withdrawal that leaves the instance of a record in its state.
func newWithdrawal(s *Judge, rec *InstanceRecord, version *SpecVersionState, missing string) *findingWithdrawal {
	return &findingWithdrawal{judge: s, key: rec.Key, version: version, versions: s.VersionSpansOf(rec), counted: rec.Live, state: rec.Live.State, missing: missing}
}

// takeBackStep takes back the ruling of a step.
func (w *findingWithdrawal) takeBackStep(seq uint64) {
	st := w.counted.History.At(seq)
	if st.tallied() {
		w.judge.untally(w.version, *st.T, st.Time)
	}
	if st.Verdict == typesv1.Verdict_VERDICT_OK {
		return
	}
	o, version := w.judge.judgedOccurrence(w.version, w.key, w.counted, seq), w.version.Key
	version.Version = st.Judgement.GetSpecVersion()
	if w.version.forbids(st) {
		w.judge.ActivityOf(w.version.Key).WithdrawnSteps++
	}
	w.takeBackOccurrence(version, o)
}

// takeBackOccurrence withdraws a step from the deviation of the version that has counted it.
func (w *findingWithdrawal) takeBackOccurrence(version machine.SpecKey, o DeviatingStep) {
	seq := o.Ref.Seq
	w.judge.withdrawDeviation(version, o)
	if !o.origin.GetDeviates() {
		w.judge.Impact.withdrawStep(w.counted, seq, o.T)
	}
	w.withdrawn = append(w.withdrawn, seq)
	w.judge.Reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_WITHDRAWN, Spec: version.Proto(), Step: o.Ref.Proto(), State: w.state, Transition: machine.TransitionProto(o.T),
		Judgement: o.Judgement, Origin: o.origin, EventTime: o.event, StepTime: o.At,
		Finding: w.asWithdrawn(&typesv1.Finding{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Seq: seq, Action: o.T.Action}),
	}, w.judge.Entry.Now)
}

// takeBackForgotten withdraws a deviating step that has left the history. The step is known to be the step from, or a later one.
func (w *findingWithdrawal) takeBackForgotten(t model.Transition, c *statev1.Charge, from uint64) {
	h := &w.counted.History
	o := DeviatingStep{Ref: machine.StepRef{Key: w.key, Incarnation: w.counted.Incarnation, Seq: c.Seq}, T: t, At: h.At(h.First).Time, event: c.Happened}
	w.takeBackOccurrence(w.counting(t, from), o)
}

// takeBackFinding withdraws what rules have found, and returns the withdrawal. A silent finding was counted, but not reported.
func (w *findingWithdrawal) takeBackFinding(f *typesv1.Finding, silent bool) *typesv1.Finding {
	f = w.asWithdrawn(proto.CloneOf(f))
	w.judge.CountAndReportFinding(w.versionOf(f), w.key, w.counted, f, silent)
	if f.Kind != rules.Unchecked {
		w.withdrawn = append(w.withdrawn, f.Seq)
	}
	return f
}

// takeBackTimeout takes back the transition timeout that a version has reported after a step, and returns the withdrawal.
func (w *findingWithdrawal) takeBackTimeout(version *SpecVersionState, seq uint64) *typesv1.Finding {
	old := w.counted.History.At(seq)
	f := w.asWithdrawn(&typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: old.T.Action, Key: []string{old.T.To},
		Within: durationpb.New(time.Duration(version.AgeLimits.Timeout)), Deadline: timestamppb.New(time.Unix(0, version.TimeoutDueAfter(old))),
	})
	w.judge.countFinding(version.Key, f)
	w.judge.reportFinding(version, w.key, w.counted, f)
	return f
}

// correctPassed corrects how often each rule was fulfilled. Both lists have an element for each step, as in rules.Result.
// It corrects the present version, so after a migration these counts are exact only over all versions together.
func (w *findingWithdrawal) correctPassed(was, now []uint64) {
	var more [64]int
	add := func(steps []uint64, sign int) {
		for _, passed := range steps {
			for ; passed != 0; passed &= passed - 1 {
				more[bits.TrailingZeros64(passed)] += sign
			}
		}
	}
	add(now, 1)
	add(was, -1)
	for i, c := range w.version.RuleCounts {
		if more[i] > 0 {
			c.Passed += uint64(more[i])
			w.judge.ruleActivityOf(w.version.Key, w.version.Definition.Rules[i].Name).Passed += uint64(more[i])
		} else if more[i] < 0 {
			c.Passed, c.PassedWithdrawn = debt.Net(c.Passed, c.PassedWithdrawn+uint64(-more[i]))
		}
	}
}

// asWithdrawn makes a finding say that it is withdrawn and why, and returns it.
func (w *findingWithdrawal) asWithdrawn(f *typesv1.Finding) *typesv1.Finding {
	f.Withdrawn, f.Revised, f.Purged = true, true, w.purged
	if w.missing != "" && f.Kind != rules.Unchecked {
		f.Reason, f.Text = rules.MissingStep, w.missing
	}
	return f
}

// versionOf returns the version that has counted a stored finding.
func (w *findingWithdrawal) versionOf(f *typesv1.Finding) *SpecVersionState {
	if f.SpecVersion != 0 {
		return w.versions.version(f.SpecVersion, w.version)
	}
	version, _ := w.versions.At(f.Seq, w.version, nil)
	return version
}

// counting returns the first version from a step on that still counts a transition. If none does, as after a split, it returns the
// version of that step.
func (w *findingWithdrawal) counting(t model.Transition, seq uint64) machine.SpecKey {
	if w.versions == nil {
		return w.version.Key
	}
	later := w.versions[slices.IndexFunc(w.versions, func(e VersionSpan) bool { return seq <= e.last }):]
	for _, e := range later {
		if w.stillCounts(e.Spec, t) {
			return e.Spec.Key
		}
	}
	return later[0].Spec.Key
}

// stillCounts reports whether a version has a deviating step with a transition that is not withdrawn.
func (w *findingWithdrawal) stillCounts(version *SpecVersionState, t model.Transition) bool {
	if version.Retired {
		return w.judge.Ledger.HasFindings(retiredStepKey(version.Key, t))
	}
	d, listed := version.Deviations.Get(&machine.DeviationCount{T: t})
	return listed && d.Count > 0
}

// reingestWithdrawal takes back what was counted for an instance that a second reading replaces, as far as its history tells.
type reingestWithdrawal struct {
	*findingWithdrawal
	// timed is set if the second reading has event times. Without them it proves nothing about missed deadlines, so these stay.
	timed bool
	// unchecked has the rules for which a step was found unchecked. Only the first such step was reported.
	unchecked []string
}

// WithdrawBeforeReingest withdraws the steps and findings of the instance that a step is about to replace.
func (j *Judge) WithdrawBeforeReingest(rec *InstanceRecord, c *statev1.Step) {
	in := rec.Live
	r := reingestWithdrawal{findingWithdrawal: newWithdrawal(j, rec, j.Spec(in.Spec), ""), timed: c.GetEventTime() != 0}
	steps := in.History.UpTo(in.Latest(), in.History.Len())
	for _, seq := range steps {
		version, run := r.versions.At(seq, r.version, in.Run)
		r.withdrawVerdict(seq)
		r.withdrawViolations(version, run, seq)
		r.withdrawRules(seq)
		if in.History.At(seq).MissedTransitionTimeout() && r.timed {
			r.takeBackTimeout(version, seq)
		}
	}
	if r.whole() {
		r.withdrawPassed(steps)
	}
	j.countPossible(rec.Key, in, in.PossibleDeviations(), nil)
	if len(in.Possible.GetDeviations()) > 0 { // or they would also count as gone with the instance
		in.EditPossible().Deviations = nil
	}
}

// whole reports whether the history has all steps, and one version has judged them.
func (r *reingestWithdrawal) whole() bool { return r.counted.History.Has(1) && r.counted.Migrated == 0 }

func (r *reingestWithdrawal) withdrawVerdict(seq uint64) {
	if r.counted.History.At(seq).Verdict == typesv1.Verdict_VERDICT_PENDING {
		r.judge.Awaiting.Delete(&AwaitingStep{Ref: machine.StepRef{Key: r.key, Incarnation: r.counted.Incarnation, Seq: seq}})
		return
	}
	r.takeBackStep(seq)
}

// withdrawViolations takes back what reportViolations has counted for a step that only its run forbids.
func (r *reingestWithdrawal) withdrawViolations(version *SpecVersionState, run *RunState, seq uint64) {
	if run == nil {
		return
	}
	st := r.counted.History.At(seq)
	for _, v := range run.Violations {
		switch {
		case v.Record.GetSeq() != seq:
		case v.Record.GetWhileLearning():
			r.judge.withdrawDeviation(version.Key, DeviatingStep{Ref: machine.StepRef{Key: r.key, Incarnation: r.counted.Incarnation, Seq: seq}, T: *st.T, At: st.Time, event: st.EventTime})
			r.judge.Impact.withdrawStep(r.counted, seq, *st.T)
		case st.Verdict == typesv1.Verdict_VERDICT_OK && !st.Origin.GetDeviates():
			key := ledger.Key{Namespace: r.key.Namespace, Spec: version.Key.Name, Version: version.Key.Version, Kind: ledger.Step, Transition: *st.T}
			r.judge.Ledger.Add(ledger.Entry{Key: key, Withdrawn: 1})
			r.judge.Impact.withdrawStep(r.counted, seq, *st.T)
		}
	}
}

// withdrawRules takes back what rules and the timeouts of states have found at a step.
func (r *reingestWithdrawal) withdrawRules(seq uint64) {
	for _, f := range r.counted.History.At(seq).Findings.List() {
		isDeadline := f.Kind == rules.Overdue || f.Kind == rules.Timeout
		if f.Withdrawn || standsForFinding(f) || isDeadline && !r.timed {
			continue
		}
		silent := false
		if f.Kind == rules.Unchecked {
			silent = !r.whole() || slices.Contains(r.unchecked, f.Rule)
			if !silent {
				r.unchecked = append(r.unchecked, f.Rule)
			}
		}
		r.takeBackFinding(f, silent)
	}
}

// withdrawPassed takes back how often rules were fulfilled. No step keeps that, so the rules are applied once more.
func (r *reingestWithdrawal) withdrawPassed(steps []uint64) {
	if r.version.RuleSet.Len() == 0 {
		return
	}
	var state *statev1.RuleState
	var passed []uint64
	for _, seq := range steps {
		st := r.counted.History.At(seq)
		seen := r.judge.RuleStep(r.version, r.counted, seq, &StepRequest{StepInput: st.StepInput, Arrived: st.Time, Sourced: true})
		res := r.version.RuleSet.Check(state, &seen)
		state = res.State
		passed = append(passed, res.Passed)
	}
	r.correctPassed(passed, nil)
}
