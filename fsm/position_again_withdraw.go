package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// reingestWithdrawal takes back what was counted for an instance that a second reading replaces, as far as its history tells.
type reingestWithdrawal struct {
	*findingWithdrawal
	// timed is set if the second reading has event times. Without them it proves nothing about missed deadlines, so these stay.
	timed bool
	// unchecked has the rules for which a step was found unchecked. Only the first such step was reported.
	unchecked []string
}

// withdrawBeforeReingest withdraws the steps and findings of the instance that a step is about to replace.
func withdrawBeforeReingest(s *judge, rec *instanceRecord, c *statev1.Step) {
	in := rec.live
	r := reingestWithdrawal{findingWithdrawal: newWithdrawal(s, rec, s.spec(in.spec), ""), timed: c.GetEventTime() != 0}
	steps := in.history.upTo(in.latest(), in.history.len())
	for _, seq := range steps {
		version, run := r.versions.at(seq, r.version, in.run)
		r.withdrawVerdict(seq)
		r.withdrawViolations(version, run, seq)
		r.withdrawRules(seq)
		if in.history.at(seq).missedTransitionTimeout() && r.timed {
			r.takeBackTimeout(version, seq)
		}
	}
	if r.whole() {
		r.withdrawPassed(steps)
	}
	s.countPossible(rec.key, in, in.possibleDeviations(), nil)
	if len(in.possible.GetDeviations()) > 0 { // or they would also count as gone with the instance
		in.editPossible().Deviations = nil
	}
}

// whole reports whether the history has all steps, and one version has judged them.
func (r *reingestWithdrawal) whole() bool { return r.counted.history.has(1) && r.counted.migrated == 0 }

func (r *reingestWithdrawal) withdrawVerdict(seq uint64) {
	if r.counted.history.at(seq).verdict == typesv1.Verdict_VERDICT_PENDING {
		r.judge.awaiting.Delete(&awaitingStep{ref: StepRef{r.key, r.counted.incarnation, seq}})
		return
	}
	r.takeBackStep(seq)
}

// withdrawViolations takes back what reportViolations has counted for a step that only its run forbids.
func (r *reingestWithdrawal) withdrawViolations(version *specVersionState, run *runState, seq uint64) {
	if run == nil {
		return
	}
	st := r.counted.history.at(seq)
	for _, v := range run.violations {
		switch {
		case v.record.GetSeq() != seq:
		case v.record.GetWhileLearning():
			r.judge.withdrawDeviation(version.key, deviatingStep{ref: StepRef{r.key, r.counted.incarnation, seq}, t: *st.t, at: st.time, event: st.eventTime})
			r.judge.impact.withdrawStep(r.counted, seq, *st.t)
		case st.verdict == typesv1.Verdict_VERDICT_OK && !st.origin.GetDeviates():
			key := ledger.Key{Namespace: r.key.Namespace, Spec: version.key.Name, Version: version.key.Version, Kind: ledger.Step, Transition: *st.t}
			r.judge.ledger.Add(ledger.Entry{Key: key, Withdrawn: 1})
			r.judge.impact.withdrawStep(r.counted, seq, *st.t)
		}
	}
}

// withdrawRules takes back what rules and the timeouts of states have found at a step.
func (r *reingestWithdrawal) withdrawRules(seq uint64) {
	for _, f := range r.counted.history.at(seq).findings.List() {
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
	if r.version.ruleSet.Len() == 0 {
		return
	}
	var state *statev1.RuleState
	var passed []uint64
	for _, seq := range steps {
		st := r.counted.history.at(seq)
		seen := r.judge.ruleStep(r.version, r.counted, seq, &stepRequest{stepInput: st.stepInput, arrived: st.time, sourced: true})
		res := r.version.ruleSet.Check(state, &seen)
		state = res.State
		passed = append(passed, res.Passed)
	}
	r.correctPassed(passed, nil)
}
