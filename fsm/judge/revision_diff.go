package judge

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// revisionDiff corrects the counts and reports of a shard when a revision is committed. It compares an instance as it was with the instance
// after the revision, withdraws what only the first has, and counts and reports what only the second has. What both have is left alone, so
// that nothing is counted twice.
//
// If a late pay goes before a forbidden pack, for example, pack is withdrawn from its deviation, and both steps are counted as allowed.
type revisionDiff struct {
	*findingWithdrawal
	// base is the saved state from which both the stored and the revised history were replayed.
	base *statev1.SavedState
	// old is the replay of the history as it was, and best the replay of the revised history.
	old, best *replayResult
	// before is the stored instance, as it was counted. after is the revised instance, which will replace it.
	before, after *Instance
}

// CommitRevision replaces the instance of a record by the result of a revision. It withdraws the faults that the revised history lacks,
// counts and reports those that it has in addition, and corrects the stored responses that retries of requests get. It returns the sorted
// sequence numbers of the steps of which it has withdrawn a finding. The caller must store the record.
func (j *Judge) CommitRevision(rec *InstanceRecord, revision *HistoryRevision) (withdrawn []uint64) {
	diff := revisionDiff{
		findingWithdrawal: newWithdrawal(j, rec, revision.version, revision.MissingReason),
		base:              revision.base,
		old:               revision.old,
		best:              revision.best,
		before:            rec.Live,
		after:             revision.best.rec.Live,
	}
	diff.state = diff.after.State
	for _, e := range revision.best.requests {
		diff.withdrawStep(e.impliedSeq)
		diff.withdrawStep(e.seq)
	}
	diff.withdrawFindings()
	diff.after.Deviations = diff.before.Deviations // withdrawals change the old instance, and new findings the new one
	for _, e := range revision.best.requests {
		diff.countStep(e.impliedSeq)
		diff.countStep(e.seq)
	}
	diff.countFindings()
	revision.best.signs.AddTo(revision.version.RuleCounts)
	diff.correctPassed(revision.old.passed, revision.best.passed)
	for seq := range diff.after.stepsAfter(revision.base) {
		diff.compareTimeouts(seq)
		diff.recordRevision(seq)
	}
	diff.compareTimeouts(revision.base.LastSeq)
	diff.reportRunViolations()
	if j.Entry.Level >= feature.Possible {
		diff.keepEarlierPossibleDeviations()
		diff.keepUnnamed()
	}
	j.countPossible(diff.key, diff.after, diff.before.PossibleDeviations(), diff.after.PossibleDeviations())
	if diff.before.Adopted && !diff.after.Adopted {
		j.withdrawAdoption(diff.before)
	}
	diff.correctImpossibleTimes()

	for _, d := range diff.after.Rules.GetDeadlines() {
		if old := findOverdue(diff.before.Rules, d); old != nil && d.Overdue {
			d.ReportedBy = old.ReportedBy
		}
	}
	if j.Entry.Level >= feature.CountedVersion {
		diff.keepCountingVersions()
		diff.withdrawEarlierViolations(rec)
	}
	h := &diff.after.History
	h.ownedFrom = 0
	j.BeginTimeout(revision.version, diff.after)
	rec.Window.Revise(rec.Incarnation, h.At(FirstSeqAfter(revision.base)).Time, func(e *requests.Request) {
		if !h.Has(e.Seq) || !h.comesAfter(revision.base, e.Seq) {
			return
		}
		st := h.At(e.Seq)
		e.Verdict, e.Broken, e.AfterForbidden = st.Verdict, st.Broken(), revision.version.AfterForbidden(h, e.Seq, j.Entry.Level)
		if e.Kind == requests.Step {
			e.From = st.T.From
		}
	})
	*rec.Live = *diff.after
	slices.Sort(diff.withdrawn)
	return slices.Compact(diff.withdrawn)
}

// correctImpossibleTimes keeps in the revised instance that a step has an impossible time, unless the step was only dated before the
// beginning, and the revision has moved that back. Then it withdraws the count. It counts a new step that is dated in the future.
func (rd *revisionDiff) correctImpossibleTimes() {
	isMisdated := func(in *Instance, seq uint64) bool {
		return in.History.Has(seq) && in.History.At(seq).Extra.GetMisdated()
	}
	last := rd.before.Rules.GetImpossibleSeq()
	for _, seq := range rd.old.impossible {
		isBelievedNow := isMisdated(rd.before, seq) && !isMisdated(rd.after, seq)
		if !isBelievedNow || seq <= rd.before.Migrated || slices.Contains(rd.best.impossible, seq) {
			continue
		}
		key := ledger.Key{Namespace: rd.key.Namespace, Spec: rd.after.Spec.Name, Version: rd.after.Spec.Version}
		key.Kind, key.Reason = ledger.Unchecked, int32(rules.ImpossibleTime)
		rd.judge.Ledger.Withdraw(key, 1)
		if seq == last {
			last = slices.Max(append(rd.best.impossible, 0))
		}
	}
	rd.after.setImpossibleTime(last)
	for _, seq := range rd.best.impossible {
		if seq > rd.before.Seq && rd.judge.replacesTime(rd.version, rd.after, rd.after.History.At(seq)) {
			rd.judge.countImpossibleTime(rd.key, rd.after, seq)
		}
	}
}

// hasSameVerdict reports whether the step seq was in the history before the revision, and still counts for the same transition or
// deviation.
func (rd *revisionDiff) hasSameVerdict(seq uint64) bool {
	return rd.before.History.Has(seq) && rd.version.sameVerdict(rd.before.History.At(seq), rd.after.History.At(seq))
}

// withdrawStep takes the step seq out of the shard's counts of transitions and deviations, if the revision has changed its verdict. seq may
// be 0, for no step.
func (rd *revisionDiff) withdrawStep(seq uint64) {
	if rd.before.History.Has(seq) && !rd.hasSameVerdict(seq) {
		rd.takeBackStep(seq)
	}
}

// countStep counts and reports the verdict of the step seq, if the revision has added the step or changed its verdict. seq may be 0, for no
// step.
func (rd *revisionDiff) countStep(seq uint64) {
	if seq == 0 || rd.hasSameVerdict(seq) {
		return
	}
	st, isNew := rd.after.History.At(seq), !rd.before.History.Has(seq)
	if st.tallied() && rd.version.findTransition(*st.T) != nil {
		rd.judge.Tally(rd.version.Key, *st.T)
	} else if st.tallied() {
		path, _ := rd.version.Table().Find(*st.T)
		rd.judge.countPath(rd.version, path)
	}
	if st.Verdict != typesv1.Verdict_VERDICT_OK {
		rd.judge.CountAndReportDeviation(rd.version, rd.after, rd.judge.judgedStepAt(rd.version, rd.key, rd.after, seq))
	} else if isNew && st.Kind != StepSetAside {
		rd.judge.CountConformance(rd.version, rd.after, seq, conformance.OK)
	}
	if isNew && slices.Contains(rd.best.impossible, seq) {
		rd.judge.countImpossibleTime(rd.key, rd.after, seq)
	}
}

// eachChangedFinding calls visit once for each finding that the replays of the stored and of the revised history have not found equally
// often. The argument more is set if the revised history has it more often.
func (rd *revisionDiff) eachChangedFinding(visit func(f replayFinding, more bool)) {
	all := slices.Concat(rd.best.findings, rd.old.findings)
	for i, f := range all {
		same := func(o replayFinding) bool { return o.faultKey == f.faultKey && o.silent == f.silent }
		if more := rd.best.netCount(f.faultKey, f.silent) - rd.old.netCount(f.faultKey, f.silent); more != 0 && !slices.ContainsFunc(all[:i], same) {
			visit(f, more > 0)
		}
	}
}

// withdrawFindings withdraws the findings of rules and of states' timeouts that the stored history has, and the revised history lacks.
func (rd *revisionDiff) withdrawFindings() {
	rd.eachChangedFinding(func(n replayFinding, more bool) {
		if more {
			return
		}
		// Prefer the stored finding to that of the replay, since it knows which version has counted it.
		f := rd.takeBackFinding(cmp.Or(rd.before.storedFinding(n.faultKey), n.Finding), n.silent)
		if f.Kind == rules.Overdue || f.Kind == rules.Timeout {
			rd.keepWithdrawn(f)
		}
	})
}

// keepWithdrawn stores f, the withdrawn finding of a deadline or a timeout, in the revised history, unless its step has missed another
// deadline of the same rule there.
func (rd *revisionDiff) keepWithdrawn(f *typesv1.Finding) {
	if !rd.after.History.Has(f.Seq) {
		return
	}
	st := rd.after.History.At(f.Seq)
	other := func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (rd.after.History.comesAfter(rd.base, f.Seq) || faultOf(o) != faultOf(f))
	}
	if !slices.ContainsFunc(st.Findings.List(), other) && !(f.Kind == rules.Timeout && st.MissedTransitionTimeout()) {
		rd.after.KeepFinding(f)
	}
}

// countFindings counts and reports the findings of rules and of states' timeouts that the revised history has, and the stored history
// lacks.
func (rd *revisionDiff) countFindings() {
	rd.eachChangedFinding(func(n replayFinding, more bool) {
		if !more {
			return
		}
		f := proto.CloneOf(n.Finding)
		f.Withdrawn = false
		rd.after.KeepFinding(f)
		rd.judge.CountAndReportFinding(rd.version, rd.key, rd.after, f, n.silent)
	})
}

// compareTimeouts withdraws the transition timeout after the step seq if only the old history has it, and reports it if only the revised
// history has it. A timeout in another state than before is both withdrawn and reported.
func (rd *revisionDiff) compareTimeouts(seq uint64) {
	if !rd.after.History.Has(seq) {
		return
	}
	st := rd.after.History.At(seq)
	if rd.before.History.Has(seq) && rd.before.History.At(seq).MissedTransitionTimeout() {
		old := rd.before.History.At(seq)
		if st.MissedTransitionTimeout() && st.T.To == old.T.To {
			return
		}
		rd.before.Deviations = rd.after.Deviations
		rd.keepWithdrawn(rd.takeBackTimeout(rd.version, seq))
		rd.after.Deviations = rd.before.Deviations
		rd.withdrawn = append(rd.withdrawn, seq)
	}
	if st = rd.after.History.At(seq); st.MissedTransitionTimeout() {
		rd.judge.countTimeout(rd.key, rd.after, seq, rd.version.TimeoutDueAfter(st))
	}
}

// recordRevision stores with the step seq, for users to see, when a revision last changed its conformance or its broken rules, and what
// these were at first. It also copies the step's withdrawn findings into the revised history.
func (rd *revisionDiff) recordRevision(seq uint64) {
	if !rd.before.History.Has(seq) {
		return
	}
	old := rd.before.History.At(seq)
	for _, f := range old.Findings.List() {
		if f.Withdrawn {
			rd.keepWithdrawn(f)
		}
	}
	outcome := func(st *Step) string {
		if st.Broken() {
			return conformance.Forbidden
		}
		return rd.version.ConformanceAlone(st)
	}
	st := *rd.after.History.At(seq)
	sameRules := slices.Equal(old.Findings.Rules(rules.Broken), st.Findings.Rules(rules.Broken))
	if sameRules && (rd.hasSameVerdict(seq) || outcome(old) == conformance.OK && outcome(&st) == conformance.OK) {
		return
	}
	extra := st.EditExtra()
	switch {
	case extra.RevisedTime == 0:
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = rd.judge.Entry.Now, outcome(old), machine.TransitionProto(*old.T)
		extra.FirstBrokenRules = old.Findings.Rules(rules.Broken)
	case extra.FirstConformance == conformance.OK && outcome(&st) == conformance.OK: // its first verdict was right after all
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = 0, "", nil
	default:
		extra.RevisedTime = rd.judge.Entry.Now
	}
	rd.after.History.Set(seq, st)
}

// reportRunViolations reports the violations of the specification that the instance's run has only in the revised history. Those that only
// the stored history had need no withdrawal of their own: the withdrawal of a step stands for that of its violation.
func (rd *revisionDiff) reportRunViolations() {
	if rd.after.Run == nil {
		return
	}
	for _, v := range rd.after.Run.Violations {
		seq := v.Record.GetSeq()
		if rd.after.History.comesAfter(rd.base, seq) && (rd.before.Run.ViolationProvedBy(seq) == nil && seq > rd.before.Migrated || !rd.hasSameVerdict(seq)) {
			rd.judge.reportViolations(rd.version, rd.key, rd.after, []*RunViolation{v})
		}
	}
}

// keepEarlierPossibleDeviations keeps in the revised instance the possible deviations of steps from before a migration, if the replay may
// have missed them only because it judges by the present version. That version may allow more than the one that judged the step, as during
// a rollout.
func (rd *revisionDiff) keepEarlierPossibleDeviations() {
	for _, d := range rd.before.Possible.GetDeviations() {
		for _, seq := range d.Seqs {
			found := possible.List(rd.after.Possible.GetDeviations())
			if seq <= rd.before.Migrated && !found.At(seq).Has(d) && rd.presentVersionMayAllow(d, seq) {
				rd.after.EditPossible().Deviations = found.With(possible.OnlyAt(d, seq))
			}
		}
	}
}

// presentVersionMayAllow reports whether the present version may allow what the possible deviation d holds against the step seq, which is
// from before a migration: it allows the transition, or has changed the timeout or the rule.
func (w *findingWithdrawal) presentVersionMayAllow(d *possible.Deviation, seq uint64) bool {
	if d.Kind == ledger.Step {
		t := machine.TransitionOf(d.Transition)
		mayAllow := func(version *SpecVersionState) bool { return version.allowsByName(t) || w.judge.wouldMove(version, t) }
		return mayAllow(w.version) || w.version.Rollout != nil && mayAllow(w.version.Rollout.rolloutVersion)
	}
	then, _ := w.versions.At(seq, w.version, nil)
	change := rules.Compare(then.RuleSet, w.version.RuleSet)
	if d.Kind == ledger.Timeout {
		return !change.SameTimeout(d.Transition.GetFrom(), then.TimeSettings.Timeout == w.version.TimeSettings.Timeout)
	}
	return !change.SameRule(d.Rule)
}

// keepCountingVersions makes the verdicts and findings of the steps before a migration name, in the revised history, the versions under
// which they are counted. A replay writes the present version into all that it finds. But what it only finds again stays counted under an
// earlier version, and a later revision must withdraw it there.
func (rd *revisionDiff) keepCountingVersions() {
	if rd.before.Migrated == 0 {
		return
	}
	for seq := FirstSeqAfter(rd.base); seq <= rd.before.Migrated; seq++ {
		rd.keepVerdictVersion(seq)
	}
	for _, n := range slices.Concat(rd.best.findings, rd.old.findings) {
		rd.keepFindingVersion(n.faultKey)
	}
}

// keepVerdictVersion makes the verdict of the step seq, from before a migration, name the versions of the specification and the model that
// it named before the revision, if the verdict itself has not changed. The replay has put the present versions there.
func (rd *revisionDiff) keepVerdictVersion(seq uint64) {
	if !rd.after.History.Has(seq) || !rd.hasSameVerdict(seq) {
		return
	}
	old, st := rd.before.History.At(seq).Judgement, *rd.after.History.At(seq)
	if old == nil || st.Judgement == nil || old.SpecVersion == st.Judgement.SpecVersion {
		return
	}
	judgement := proto.CloneOf(st.Judgement)
	judgement.SpecVersion, judgement.ModelVersion, judgement.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.Judgement = judgement
	rd.after.History.Set(seq, st)
}

// keepFindingVersion makes a finding from before a migration name the version that has counted it: the present one if this revision has
// counted it, and else the version that it named before.
func (rd *revisionDiff) keepFindingVersion(what faultKey) {
	f := rd.after.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > rd.before.Migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = rd.version.Key.Version
	countedNow := rd.best.netCount(what, false) > rd.old.netCount(what, false) || rd.best.netCount(what, true) > rd.old.netCount(what, true)
	if old := rd.before.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	rd.after.KeepFinding(f)
}

// withdrawEarlierViolations updates the violations of the run that rec keeps from the versions before a migration: it removes those that
// were noticed at steps whose verdicts the revision has changed.
func (rd *revisionDiff) withdrawEarlierViolations(rec *InstanceRecord) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return rd.after.History.Has(v.GetSeq()) && rd.after.History.comesAfter(rd.base, v.GetSeq()) && !rd.hasSameVerdict(v.GetSeq())
	}
	earlier := slices.Clone(rec.EarlierVersions)
	for i, old := range earlier {
		if slices.ContainsFunc(old.RunViolations, changed) {
			earlier[i] = proto.CloneOf(old)
			earlier[i].RunViolations = slices.DeleteFunc(earlier[i].RunViolations, changed)
		}
	}
	rec.SetEarlierVersions(earlier)
}
