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

// withdrawal takes back what was counted and reported of one instance, from the version that has counted it. Late steps, marks,
// purges and second readings all use it. It changes no step of the history.
type withdrawal struct {
	judge *judge
	key   Key
	// p is the present version of the instance, and versions are all that have judged it.
	p        *specState
	versions eras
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
func newWithdrawal(s *judge, rec *record, p *specState, missing string) *withdrawal {
	return &withdrawal{judge: s, key: rec.key, p: p, versions: s.erasOf(rec), counted: rec.live, state: rec.live.state, missing: missing}
}

// takeBackStep takes back the ruling of a step.
func (w *withdrawal) takeBackStep(seq uint64) {
	st := w.counted.history.at(seq)
	if st.tallied() {
		w.judge.untally(w.p, *st.t, st.time)
	}
	if st.verdict == typesv1.Verdict_VERDICT_OK {
		return
	}
	o, version := w.judge.judgedOccurrence(w.p, w.key, w.counted, seq), w.p.key
	version.Version = st.judgement.GetSpecVersion()
	if w.p.forbids(st) {
		w.judge.activityOf(w.p.key).WithdrawnSteps++
	}
	w.takeBackOccurrence(version, o)
}

// takeBackOccurrence withdraws a step from the deviation of the version that has counted it.
func (w *withdrawal) takeBackOccurrence(version SpecKey, o occurrence) {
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
func (w *withdrawal) takeBackForgotten(t model.Transition, c *statev1.Charge, from uint64) {
	h := &w.counted.history
	o := occurrence{ref: StepRef{w.key, w.counted.incarnation, c.Seq}, t: t, at: h.at(h.first).time, event: c.Happened}
	w.takeBackOccurrence(w.counting(t, from), o)
}

// takeBackFinding withdraws what rules have found, and returns the withdrawal. A silent finding was counted, but not reported.
func (w *withdrawal) takeBackFinding(f *typesv1.Finding, silent bool) *typesv1.Finding {
	f = w.asWithdrawn(proto.CloneOf(f))
	w.judge.takeFinding(w.versionOf(f), w.key, w.counted, f, silent)
	if f.Kind != rules.Unchecked {
		w.withdrawn = append(w.withdrawn, f.Seq)
	}
	return f
}

// takeBackTimeout takes back the transition timeout that a version has reported after a step, and returns the withdrawal.
func (w *withdrawal) takeBackTimeout(p *specState, seq uint64) *typesv1.Finding {
	old := w.counted.history.at(seq)
	f := w.asWithdrawn(&typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: old.t.Action, Key: []string{old.t.To},
		Within: durationpb.New(time.Duration(p.rules.timeout)), Deadline: timestamppb.New(time.Unix(0, p.idleDueAfter(old))),
	})
	w.judge.countFinding(p.key, f)
	w.judge.reportFinding(p, w.key, w.counted, f)
	return f
}

// correctPassed corrects how often each rule was fulfilled. Both lists have an element for each step, as in rules.Result.
// It corrects the present version, so after a migration these counts are exact only over all versions together.
func (w *withdrawal) correctPassed(was, now []uint64) {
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
	for i, c := range w.p.ruleCounts {
		if more[i] > 0 {
			c.Passed += uint64(more[i])
			w.judge.ruleActivityOf(w.p.key, w.p.definition.Rules[i].Name).Passed += uint64(more[i])
		} else if more[i] < 0 {
			c.Passed, c.PassedWithdrawn = debt.Net(c.Passed, c.PassedWithdrawn+uint64(-more[i]))
		}
	}
}

// asWithdrawn makes a finding say that it is withdrawn and why, and returns it.
func (w *withdrawal) asWithdrawn(f *typesv1.Finding) *typesv1.Finding {
	f.Withdrawn, f.Revised, f.Purged = true, true, w.purged
	if w.missing != "" && f.Kind != rules.Unchecked {
		f.Reason, f.Text = rules.MissingStep, w.missing
	}
	return f
}

// versionOf returns the version that has counted a stored finding.
func (w *withdrawal) versionOf(f *typesv1.Finding) *specState {
	if f.SpecVersion != 0 {
		return w.versions.version(f.SpecVersion, w.p)
	}
	p, _ := w.versions.at(f.Seq, w.p, nil)
	return p
}

// counting returns the first version from a step on that still counts a transition. If none does, as after a split, it returns the
// version of that step.
func (w *withdrawal) counting(t model.Transition, seq uint64) SpecKey {
	if w.versions == nil {
		return w.p.key
	}
	later := w.versions[slices.IndexFunc(w.versions, func(e era) bool { return seq <= e.last }):]
	for _, e := range later {
		if w.stillCounts(e.spec, t) {
			return e.spec.key
		}
	}
	return later[0].spec.key
}

// stillCounts reports whether a version has a deviating step with a transition that is not withdrawn.
func (w *withdrawal) stillCounts(p *specState, t model.Transition) bool {
	if p.retired {
		return w.judge.ledger.Stands(retiredStepKey(p.key, t))
	}
	d, listed := p.deviations.Get(&deviation{t: t})
	return listed && d.count > 0
}
