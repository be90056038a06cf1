package fsm

import (
	"math/bits"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/debt"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// findingWithdrawal takes back what was counted and reported of one instance, from the version that has counted it. Late steps, marks,
// purges and second readings all use it. It changes no step of the history.
type findingWithdrawal struct {
	judge *judge
	key   Key
	// version is the present version of the instance, and versions are all that have judged it.
	version  *specVersionState
	versions versionSpans
	// counted is the instance as it was counted, and state is the state that it has afterwards.
	counted *instance
	state   string
	// missing is the reason of the mark that withdraws, if one does.
	missing string
	// purged is set if a purge withdraws.
	purged bool
	// withdrawn has the steps of which a finding was withdrawn.
	withdrawn []uint64
}

// newWithdrawal returns a withdrawal that leaves the instance of a record in its state.
func newWithdrawal(s *judge, rec *instanceRecord, version *specVersionState, missing string) *findingWithdrawal {
	return &findingWithdrawal{judge: s, key: rec.key, version: version, versions: s.versionSpansOf(rec), counted: rec.live, state: rec.live.state, missing: missing}
}

// takeBackStep takes back the ruling of a step.
func (w *findingWithdrawal) takeBackStep(seq uint64) {
	st := w.counted.history.at(seq)
	if st.tallied() {
		w.judge.untally(w.version, *st.t, st.time)
	}
	if st.verdict == typesv1.Verdict_VERDICT_OK {
		return
	}
	o, version := w.judge.judgedOccurrence(w.version, w.key, w.counted, seq), w.version.key
	version.Version = st.judgement.GetSpecVersion()
	if w.version.forbids(st) {
		w.judge.activityOf(w.version.key).WithdrawnSteps++
	}
	w.takeBackOccurrence(version, o)
}

// takeBackOccurrence withdraws a step from the deviation of the version that has counted it.
func (w *findingWithdrawal) takeBackOccurrence(version SpecKey, o deviatingStep) {
	seq := o.ref.Seq
	w.judge.withdrawDeviation(version, o)
	if !o.origin.GetDeviates() {
		w.judge.impact.withdrawStep(w.counted, seq, o.t)
	}
	w.withdrawn = append(w.withdrawn, seq)
	w.judge.reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_WITHDRAWN, Spec: version.Proto(), Step: o.ref.Proto(), State: w.state, Transition: transitionProto(o.t),
		Judgement: o.judgement, Origin: o.origin, EventTime: o.event, StepTime: o.at,
		Finding: w.asWithdrawn(&typesv1.Finding{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Seq: seq, Action: o.t.Action}),
	}, w.judge.entry.now)
}

// takeBackForgotten withdraws a deviating step that has left the history. The step is known to be the step from, or a later one.
func (w *findingWithdrawal) takeBackForgotten(t model.Transition, c *statev1.Charge, from uint64) {
	h := &w.counted.history
	o := deviatingStep{ref: StepRef{w.key, w.counted.incarnation, c.Seq}, t: t, at: h.at(h.first).time, event: c.Happened}
	w.takeBackOccurrence(w.counting(t, from), o)
}

// takeBackFinding withdraws what rules have found, and returns the withdrawal. A silent finding was counted, but not reported.
func (w *findingWithdrawal) takeBackFinding(f *typesv1.Finding, silent bool) *typesv1.Finding {
	f = w.asWithdrawn(proto.CloneOf(f))
	w.judge.countAndReportFinding(w.versionOf(f), w.key, w.counted, f, silent)
	if f.Kind != rules.Unchecked {
		w.withdrawn = append(w.withdrawn, f.Seq)
	}
	return f
}

// takeBackTimeout takes back the transition timeout that a version has reported after a step, and returns the withdrawal.
func (w *findingWithdrawal) takeBackTimeout(version *specVersionState, seq uint64) *typesv1.Finding {
	old := w.counted.history.at(seq)
	f := w.asWithdrawn(&typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: old.t.Action, Key: []string{old.t.To},
		Within: durationpb.New(time.Duration(version.ageLimits.timeout)), Deadline: timestamppb.New(time.Unix(0, version.timeoutDueAfter(old))),
	})
	w.judge.countFinding(version.key, f)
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
	for i, c := range w.version.ruleCounts {
		if more[i] > 0 {
			c.Passed += uint64(more[i])
			w.judge.ruleActivityOf(w.version.key, w.version.definition.Rules[i].Name).Passed += uint64(more[i])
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
func (w *findingWithdrawal) versionOf(f *typesv1.Finding) *specVersionState {
	if f.SpecVersion != 0 {
		return w.versions.version(f.SpecVersion, w.version)
	}
	version, _ := w.versions.at(f.Seq, w.version, nil)
	return version
}

// counting returns the first version from a step on that still counts a transition. If none does, as after a split, it returns the
// version of that step.
func (w *findingWithdrawal) counting(t model.Transition, seq uint64) SpecKey {
	if w.versions == nil {
		return w.version.key
	}
	later := w.versions[slices.IndexFunc(w.versions, func(e versionSpan) bool { return seq <= e.last }):]
	for _, e := range later {
		if w.stillCounts(e.spec, t) {
			return e.spec.key
		}
	}
	return later[0].spec.key
}

// stillCounts reports whether a version has a deviating step with a transition that is not withdrawn.
func (w *findingWithdrawal) stillCounts(version *specVersionState, t model.Transition) bool {
	if version.retired {
		return w.judge.ledger.HasFindings(retiredStepKey(version.key, t))
	}
	d, listed := version.deviations.Get(&deviationCount{t: t})
	return listed && d.count > 0
}
