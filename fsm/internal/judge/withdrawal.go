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
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FindingWithdrawal takes back what was counted and reported of one instance, from the version that has counted it. Late steps, marks,
// purges and second readings all use it. It changes no step of the history.
type FindingWithdrawal struct {
	Judge *Judge
	Key   machine.Key
	// Version is the present version of the instance, and versions are all that have judged it.
	Version  *SpecVersionState
	Versions VersionSpans
	// Counted is the instance as it was counted, and state is the state that it has afterwards.
	Counted *Instance
	State   string
	// missing is the reason of the mark that withdraws, if one does.
	missing string
	// purged is set if a purge withdraws.
	purged bool
	// Withdrawn has the steps of which a finding was withdrawn.
	Withdrawn []uint64
}

// NewWithdrawal returns a withdrawal that leaves the instance of a record in its state.
func NewWithdrawal(s *Judge, rec *InstanceRecord, version *SpecVersionState, missing string) *FindingWithdrawal {
	return &FindingWithdrawal{Judge: s, Key: rec.Key, Version: version, Versions: s.VersionSpansOf(rec), Counted: rec.Live, State: rec.Live.State, missing: missing}
}

// TakeBackStep takes back the ruling of a step.
func (w *FindingWithdrawal) TakeBackStep(seq uint64) {
	st := w.Counted.History.At(seq)
	if st.tallied() {
		w.Judge.untally(w.Version, *st.T, st.Time)
	}
	if st.Verdict == typesv1.Verdict_VERDICT_OK {
		return
	}
	o, version := w.Judge.judgedOccurrence(w.Version, w.Key, w.Counted, seq), w.Version.Key
	version.Version = st.Judgement.GetSpecVersion()
	if w.Version.forbids(st) {
		w.Judge.ActivityOf(w.Version.Key).WithdrawnSteps++
	}
	w.takeBackOccurrence(version, o)
}

// takeBackOccurrence withdraws a step from the deviation of the version that has counted it.
func (w *FindingWithdrawal) takeBackOccurrence(version machine.SpecKey, o DeviatingStep) {
	seq := o.Ref.Seq
	w.Judge.WithdrawDeviation(version, o)
	if !o.origin.GetDeviates() {
		w.Judge.Impact.WithdrawStep(w.Counted, seq, o.T)
	}
	w.Withdrawn = append(w.Withdrawn, seq)
	w.Judge.Reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_WITHDRAWN, Spec: version.Proto(), Step: o.Ref.Proto(), State: w.State, Transition: machine.TransitionProto(o.T),
		Judgement: o.Judgement, Origin: o.origin, EventTime: o.Event, StepTime: o.At,
		Finding: w.asWithdrawn(&typesv1.Finding{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Seq: seq, Action: o.T.Action}),
	}, w.Judge.Entry.Now)
}

// takeBackForgotten withdraws a deviating step that has left the history. The step is known to be the step from, or a later one.
func (w *FindingWithdrawal) takeBackForgotten(t model.Transition, c *statev1.Charge, from uint64) {
	h := &w.Counted.History
	o := DeviatingStep{Ref: machine.StepRef{Key: w.Key, Incarnation: w.Counted.Incarnation, Seq: c.Seq}, T: t, At: h.At(h.First).Time, Event: c.Happened}
	w.takeBackOccurrence(w.counting(t, from), o)
}

// TakeBackFinding withdraws what rules have found, and returns the withdrawal. A silent finding was counted, but not reported.
func (w *FindingWithdrawal) TakeBackFinding(f *typesv1.Finding, silent bool) *typesv1.Finding {
	f = w.asWithdrawn(proto.CloneOf(f))
	w.Judge.CountAndReportFinding(w.versionOf(f), w.Key, w.Counted, f, silent)
	if f.Kind != rules.Unchecked {
		w.Withdrawn = append(w.Withdrawn, f.Seq)
	}
	return f
}

// TakeBackTimeout takes back the transition timeout that a version has reported after a step, and returns the withdrawal.
func (w *FindingWithdrawal) TakeBackTimeout(version *SpecVersionState, seq uint64) *typesv1.Finding {
	old := w.Counted.History.At(seq)
	f := w.asWithdrawn(&typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: old.T.Action, Key: []string{old.T.To},
		Within: durationpb.New(time.Duration(version.AgeLimits.Timeout)), Deadline: timestamppb.New(time.Unix(0, version.TimeoutDueAfter(old))),
	})
	w.Judge.countFinding(version.Key, f)
	w.Judge.reportFinding(version, w.Key, w.Counted, f)
	return f
}

// CorrectPassed corrects how often each rule was fulfilled. Both lists have an element for each step, as in rules.Result.
// It corrects the present version, so after a migration these counts are exact only over all versions together.
func (w *FindingWithdrawal) CorrectPassed(was, now []uint64) {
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
	for i, c := range w.Version.RuleCounts {
		if more[i] > 0 {
			c.Passed += uint64(more[i])
			w.Judge.ruleActivityOf(w.Version.Key, w.Version.Definition.Rules[i].Name).Passed += uint64(more[i])
		} else if more[i] < 0 {
			c.Passed, c.PassedWithdrawn = debt.Net(c.Passed, c.PassedWithdrawn+uint64(-more[i]))
		}
	}
}

// asWithdrawn makes a finding say that it is withdrawn and why, and returns it.
func (w *FindingWithdrawal) asWithdrawn(f *typesv1.Finding) *typesv1.Finding {
	f.Withdrawn, f.Revised, f.Purged = true, true, w.purged
	if w.missing != "" && f.Kind != rules.Unchecked {
		f.Reason, f.Text = rules.MissingStep, w.missing
	}
	return f
}

// versionOf returns the version that has counted a stored finding.
func (w *FindingWithdrawal) versionOf(f *typesv1.Finding) *SpecVersionState {
	if f.SpecVersion != 0 {
		return w.Versions.version(f.SpecVersion, w.Version)
	}
	version, _ := w.Versions.At(f.Seq, w.Version, nil)
	return version
}

// counting returns the first version from a step on that still counts a transition. If none does, as after a split, it returns the
// version of that step.
func (w *FindingWithdrawal) counting(t model.Transition, seq uint64) machine.SpecKey {
	if w.Versions == nil {
		return w.Version.Key
	}
	later := w.Versions[slices.IndexFunc(w.Versions, func(e VersionSpan) bool { return seq <= e.last }):]
	for _, e := range later {
		if w.stillCounts(e.Spec, t) {
			return e.Spec.Key
		}
	}
	return later[0].Spec.Key
}

// stillCounts reports whether a version has a deviating step with a transition that is not withdrawn.
func (w *FindingWithdrawal) stillCounts(version *SpecVersionState, t model.Transition) bool {
	if version.Retired {
		return w.Judge.Ledger.HasFindings(retiredStepKey(version.Key, t))
	}
	d, listed := version.Deviations.Get(&machine.DeviationCount{T: t})
	return listed && d.Count > 0
}
