package judge

import (
	"math/bits"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// findingWithdrawal takes back what was counted and reported about one instance. Each finding is taken from the version of the
// specification that has counted it, which after a migration is not the present one. It is used for revisions, for missing steps, when the
// user's database deletes the rows of a finished instance, and when a source is read again. It changes no step of the history: that is left
// to its caller.
//
// If an order's ship was counted as forbidden, for example, takeBackStep lowers the count of that deviation by one, and adds a report that
// says that the finding is withdrawn.
type findingWithdrawal struct {
	judge *Judge
	key   machine.Key
	// version is the present version of the instance. versions has all that have judged it, and is nil unless it was migrated.
	version  *SpecVersionState
	versions VersionSpans
	// counted is the instance with the findings that were counted, before the withdrawal. state is the state that it has afterwards, which
	// the reports of the withdrawal name.
	counted *Instance
	state   string
	// missingReason says why a step is missing, if a missing step is the cause of the withdrawal. Otherwise it is empty.
	missingReason string
	// purged is set if the findings are withdrawn because a purge has caused them: a clean-up in the user's database that deletes the rows
	// of a finished instance.
	purged bool
	// withdrawn collects the sequence numbers of the steps of which a finding was withdrawn.
	withdrawn []uint64
}

// newWithdrawal returns the helper that takes findings of the live instance of rec out of the shard's counts. version is the instance's
// present version. The helper assumes that the instance keeps its state. missingReason says why a step is missing if that is the cause of
// the withdrawal, and is empty otherwise.
func newWithdrawal(j *Judge, rec *InstanceRecord, version *SpecVersionState, missingReason string) *findingWithdrawal {
	return &findingWithdrawal{
		judge:         j,
		key:           rec.Key,
		version:       version,
		versions:      j.VersionSpansOf(rec),
		counted:       rec.Live,
		state:         rec.Live.State,
		missingReason: missingReason,
	}
}

// takeBackStep takes the step seq out of the count of its transition and, if it has deviated, out of its deviation.
func (w *findingWithdrawal) takeBackStep(seq uint64) {
	st := w.counted.History.At(seq)
	if st.tallied() {
		w.judge.untally(w.version, *st.T, st.Time)
	}
	if st.Verdict == typesv1.Verdict_VERDICT_OK {
		return
	}
	o, version := w.judge.judgedStepAt(w.version, w.key, w.counted, seq), w.version.Key
	version.Version = st.Judgement.GetSpecVersion()
	if w.version.forbids(st) {
		w.judge.ActivityOf(w.version.Key).WithdrawnSteps++
	}
	w.takeBackFromDeviation(version, o)
}

// takeBackFromDeviation takes the step o out of its deviation in the given version, which must be the one that has counted it, and reports
// the withdrawal.
func (w *findingWithdrawal) takeBackFromDeviation(version machine.SpecKey, o DeviatingStep) {
	seq := o.Ref.Seq
	w.judge.withdrawDeviation(version, o)
	if !o.origin.GetDeviates() {
		w.judge.Impact.withdrawStep(w.counted, seq, o.T)
	}
	w.withdrawn = append(w.withdrawn, seq)
	w.judge.Reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_WITHDRAWN, Spec: version.Proto(), Step: o.Ref.Proto(), State: w.state, Transition: machine.TransitionProto(o.T),
		Judgement: o.Judgement, Origin: o.origin, EventTime: o.eventTime, StepTime: o.StoredAt,
		Finding: w.asWithdrawn(&typesv1.Finding{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Seq: seq, Action: o.T.Action}),
	}, w.judge.Entry.Now)
}

// takeBackForgotten withdraws a step with the deviating transition t that has left the history. c is what the instance still knows of the
// finding, such as its time. The parameter from is a lower bound of the step's sequence number, which tells which version has counted it.
func (w *findingWithdrawal) takeBackForgotten(t model.Transition, c *statev1.Charge, from uint64) {
	h := &w.counted.History
	o := DeviatingStep{
		Ref:       machine.StepRef{Key: w.key, Incarnation: w.counted.Incarnation, Seq: c.Seq},
		T:         t,
		StoredAt:  h.At(h.First).Time,
		eventTime: c.Happened,
	}
	w.takeBackFromDeviation(w.versionThatCounts(t, from), o)
}

// takeBackFinding withdraws a finding of a rule or of a state's timeout, and returns a copy that says that it is withdrawn. silent is set
// if the finding was counted but not reported; then the withdrawal is not reported either.
func (w *findingWithdrawal) takeBackFinding(f *typesv1.Finding, silent bool) *typesv1.Finding {
	f = w.asWithdrawn(proto.CloneOf(f))
	w.judge.CountAndReportFinding(w.versionOf(f), w.key, w.counted, f, silent)
	if f.Kind != rules.Unchecked {
		w.withdrawn = append(w.withdrawn, f.Seq)
	}
	return f
}

// takeBackTimeout withdraws the transition timeout that a version has reported after the step seq, and returns the withdrawn finding.
func (w *findingWithdrawal) takeBackTimeout(version *SpecVersionState, seq uint64) *typesv1.Finding {
	old := w.counted.History.At(seq)
	f := w.asWithdrawn(&typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: old.T.Action, Key: []string{old.T.To},
		Within: durationpb.New(time.Duration(version.TimeSettings.Timeout)), Deadline: timestamppb.New(time.Unix(0, version.TimeoutDueAfter(old))),
	})
	w.judge.countFindingActivity(version.Key, f)
	w.judge.reportFinding(version, w.key, w.counted, f)
	return f
}

// correctPassed corrects the counts of how often each rule was passed: it subtracts the passes in the parameter was, and adds those in now.
// Both have, for each step, the bit set of the rules that it passed. It corrects the present version, so after a migration these counts are
// exact only over all versions together.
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
			c.Passed, c.PassedWithdrawn = deviationsum.Net(c.Passed, c.PassedWithdrawn+uint64(-more[i]))
		}
	}
}

// asWithdrawn changes f to say that it is withdrawn and why, and returns it.
func (w *findingWithdrawal) asWithdrawn(f *typesv1.Finding) *typesv1.Finding {
	f.Withdrawn, f.Revised, f.Purged = true, true, w.purged
	if w.missingReason != "" && f.Kind != rules.Unchecked {
		f.Reason, f.Text = rules.MissingStep, w.missingReason
	}
	return f
}

// versionOf returns the version that has counted a stored finding.
func (w *findingWithdrawal) versionOf(f *typesv1.Finding) *SpecVersionState {
	if f.SpecVersion != 0 {
		return w.versions.byNumber(f.SpecVersion, w.version)
	}
	version, _ := w.versions.At(f.Seq, w.version, nil)
	return version
}

// versionThatCounts returns the version from whose counts to withdraw a step with the deviating transition t, when it is only known that
// its sequence number is seq or higher. That is the first version that has judged such steps of the instance and still counts t. If none
// does, as after the split of a shard, it returns the version that judged the step seq.
func (w *findingWithdrawal) versionThatCounts(t model.Transition, seq uint64) machine.SpecKey {
	if w.versions == nil {
		return w.version.Key
	}
	later := w.versions[slices.IndexFunc(w.versions, func(e VersionSpan) bool { return seq <= e.lastSeq }):]
	for _, e := range later {
		if w.stillCounts(e.Spec, t) {
			return e.Spec.Key
		}
	}
	return later[0].Spec.Key
}

// stillCounts reports whether a version has, on this shard, a deviating step with the transition t that is not withdrawn.
func (w *findingWithdrawal) stillCounts(version *SpecVersionState, t model.Transition) bool {
	if version.Retired {
		return w.judge.Ledger.HasFindings(retiredStepKey(version.Key, t))
	}
	d, listed := version.Deviations.Get(&machine.DeviationStats{T: t})
	return listed && d.Count > 0
}

// A deadline that a missing step may have met leaves the rule state when it falls due. What stays is a possible deviation, and an unchecked
// finding at the step that opened it. If the missing step is then sent again, no replay may reach that deadline: the step follows all
// others, or the model is learned. So the methods below compare each new step with the steps that have opened such deadlines.

// EndMetDeadlines ends the possible deviations of the deadlines and timeouts that a missing step has excused, and that the new step seq has
// met in time. It also ends a possible timeout which the step has proved. The parameter before has what the instance's field Possible had
// before that step. The caller must store rec.
func (j *Judge) EndMetDeadlines(rec *InstanceRecord, version *SpecVersionState, seq uint64, before *statev1.Possibilities) {
	if !before.GetExcused() || j.Entry.Level < feature.MetAfterAll || rec.Live.History.At(seq).Kind == StepSetAside {
		return
	}
	h := &rec.Live.History
	next := h.At(seq).T
	for _, d := range before.Deviations {
		expected := d.Kind == ledger.Overdue && slices.Contains(version.RuleSet.Expects(d.Rule), next.Action)
		fromState := d.Kind == ledger.Timeout && d.Transition.GetFrom() == next.From
		if !expected && !fromState || possible.OutcomeOf(d) != ledger.LacksStep {
			continue
		}
		w := newWithdrawal(j, rec, version, "")
		for _, opener := range w.counted.excusedOpeners(d) {
			proved := fromState && h.Has(opener) && h.At(opener).MissedTransitionTimeout()
			if proved || w.isMetBy(d, opener, seq) {
				w.takeBackExcuse(d, opener)
			}
		}
	}
}

// isMetBy reports whether the step seq has met the deadline that the step opener has opened, and that the possible deviation d names. It is
// false if the history does not tell when that deadline fell due.
func (w *findingWithdrawal) isMetBy(d *possible.Deviation, opener, seq uint64) bool {
	in, h := w.counted, &w.counted.History
	if !h.Has(opener) || h.Rank(opener) >= h.Rank(seq) {
		return false
	}
	datedByRows := h.At(opener).Kind.afterGap() && (in.Rows.Record != nil || h.At(opener).Extra.GetEntered() != 0)
	if datedByRows || opener <= in.Migrated && w.presentVersionMayAllow(d, opener) {
		return false
	}
	ruleStep := func(seq uint64) rules.Step {
		st := h.At(seq)
		return w.judge.baseRuleStep(w.version, in, seq, &StepRequest{StepPayload: st.StepPayload, Arrived: st.arrived()})
	}
	first, next := ruleStep(opener), ruleStep(seq)
	first.TransitionTimeout = w.version.TimeSettings.Timeout
	return w.version.RuleSet.MeetsDropped(d.Rule, &first, &next)
}

// takeBackExcuse removes what stands for the excused deadline of the step opener: its unchecked finding, and its part in the possible
// deviation d, also in the saved states. It counts the rule as passed, unless a replay has ended that deadline already.
func (w *findingWithdrawal) takeBackExcuse(d *possible.Deviation, opener uint64) {
	in, was := w.counted, w.counted.PossibleDeviations()
	if i := w.version.RuleSet.Index(d.Rule); i >= 0 && slices.Contains(in.excusedOpeners(was.Find(d)), opener) {
		w.correctPassed(nil, []uint64{1 << i})
	}
	in.Possible = in.withoutOpener(in.Possible, d, opener)
	in.Saved = slices.Clone(in.Saved)
	for i, saved := range in.Saved {
		if rest := in.withoutOpener(saved.Possible, d, opener); rest != saved.Possible {
			in.Saved[i] = proto.CloneOf(saved)
			in.Saved[i].Possible = rest
		}
	}
	st := *in.History.At(opener)
	st.Findings = FindingsOf(slices.DeleteFunc(slices.Clone(st.Findings.List()), func(f *typesv1.Finding) bool { return isExcuseOf(d, f) }))
	in.History.Set(opener, st)
	w.judge.countPossible(w.key, in, was, in.PossibleDeviations())
}

// withoutOpener returns a copy of p in which the possible deviation d lacks the step opener, or p itself if it does not have that step. p
// belongs to the instance or to one of its saved states.
func (in *Instance) withoutOpener(p *statev1.Possibilities, d *possible.Deviation, opener uint64) *statev1.Possibilities {
	list := possible.List(p.GetDeviations())
	openers := in.excusedOpeners(list.Find(d))
	i := slices.Index(openers, opener)
	if i < 0 {
		return p
	}
	list = list.WithSteps(d, slices.Concat(openers[:i], openers[i+1:]))
	p = copyOfPossibilities(p)
	p.Deviations, p.Excused = list, p.Excused && len(list.Of(ledger.LacksStep)) > 0
	return p
}

// excusedOpeners returns the sorted sequence numbers of the steps whose deadlines the possible deviation d stands for. The history supplies
// the steps that d is too short to list. d may be nil.
func (in *Instance) excusedOpeners(d *possible.Deviation) []uint64 {
	if !possible.MayOmitSteps(d) {
		return d.GetSeqs()
	}
	openers := []uint64{d.Seqs[0]}
	for seq := max(d.Seqs[0]+1, in.History.First); seq < d.Seqs[1]; seq++ {
		st := in.History.At(seq)
		sameState := d.Kind != ledger.Timeout || d.Transition.GetFrom() == st.T.To
		if sameState && slices.ContainsFunc(st.Findings.List(), func(f *typesv1.Finding) bool { return isExcuseOf(d, f) }) {
			openers = append(openers, seq)
		}
	}
	return append(openers, d.Seqs[1:]...)
}

// isExcuseOf reports whether f is an unchecked finding that stands for an excused deadline of the rule of d or, if d names no rule, for an
// excused timeout.
func isExcuseOf(d *possible.Deviation, f *typesv1.Finding) bool {
	ofDeadline := f.Rule == d.Rule && (f.Rule != "" || len(f.Key) > 0)
	return ofDeadline && f.Kind == rules.Unchecked && standsForExcusedFault(f)
}

// reingestWithdrawal takes back what was counted for an instance that is replaced because its source is read again (a re-ingest), as far as
// the instance's history tells.
type reingestWithdrawal struct {
	*findingWithdrawal
	// timed is set if the source that is read again gives event times. Without them the second reading proves nothing about missed
	// deadlines, so their findings are not withdrawn.
	timed bool
	// unchecked collects the withdrawn unchecked findings that were reported. One that repeats them was not, and neither is its withdrawal.
	unchecked []*typesv1.Finding
}

// WithdrawBeforeReingest withdraws the steps, findings and possible deviations of the instance of rec, which is about to be replaced
// because its source is read again (a re-ingest). c is the step with which the re-ingest begins the instance anew.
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
	if r.hasWholeHistory() {
		r.withdrawPassed(steps)
	}
	if in.Adopted {
		j.withdrawAdoption(in)
	}
	j.countPossible(rec.Key, in, in.PossibleDeviations(), nil)
	if len(in.Possible.GetDeviations()) > 0 { // or the ledger would also count the instance as gone under each of them
		in.EditPossible().Deviations = nil
	}
}

// hasWholeHistory reports whether the history has all steps of the instance, and one version has judged them all.
func (r *reingestWithdrawal) hasWholeHistory() bool {
	return r.counted.History.Has(1) && r.counted.Migrated == 0
}

// withdrawVerdict takes the step seq out of the shard's counts or, if it still awaits the verdict of a learned model, off the shard's list
// of such steps.
func (r *reingestWithdrawal) withdrawVerdict(seq uint64) {
	if r.counted.History.At(seq).Verdict == typesv1.Verdict_VERDICT_PENDING {
		r.judge.Awaiting.Delete(&AwaitingStep{Ref: machine.StepRef{Key: r.key, Incarnation: r.counted.Incarnation, Seq: seq}})
		return
	}
	r.takeBackStep(seq)
}

// withdrawViolations takes back what was counted for the step seq because the instance's run as a whole violates the specification there,
// although the model took the step. version is the version that judged the step, and run the state of the run under that version, or nil.
func (r *reingestWithdrawal) withdrawViolations(version *SpecVersionState, run *RunState, seq uint64) {
	if run == nil {
		return
	}
	st := r.counted.History.At(seq)
	for _, v := range run.Violations {
		switch {
		case v.Record.GetSeq() != seq:
		case v.Record.GetWhileLearning():
			r.judge.withdrawDeviation(version.Key, DeviatingStep{
				Ref:       machine.StepRef{Key: r.key, Incarnation: r.counted.Incarnation, Seq: seq},
				T:         *st.T,
				StoredAt:  st.Time,
				eventTime: st.EventTime,
			})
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
		if f.Withdrawn || standsForExcusedFault(f) || isDeadline && !r.timed {
			continue
		}
		silent := false
		if f.Kind == rules.Unchecked {
			isRepeated := func(earlier *typesv1.Finding) bool { return rules.Repeats(f, earlier) }
			silent = !r.hasWholeHistory() || slices.ContainsFunc(r.unchecked, isRepeated)
			if !silent {
				r.unchecked = append(r.unchecked, f)
			}
		}
		r.takeBackFinding(f, silent)
	}
}

// withdrawPassed subtracts the given steps from the counts of how often each rule was passed. No step stores which rules it passed, so the
// rules are applied once more.
func (r *reingestWithdrawal) withdrawPassed(steps []uint64) {
	if r.version.RuleSet.Len() == 0 {
		return
	}
	var state *statev1.RuleState
	var passed []uint64
	for _, seq := range steps {
		st := r.counted.History.At(seq)
		seen := r.judge.RuleStep(r.version, r.counted, seq, &StepRequest{StepPayload: st.StepPayload, Arrived: st.Time, Sourced: true})
		res := r.version.RuleSet.Check(state, &seen)
		state = res.State
		passed = append(passed, res.Passed)
	}
	r.correctPassed(passed, nil)
}
