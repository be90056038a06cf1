package judge

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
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
	// base is the saved state at which both replays have begun.
	base *statev1.SavedState
	// old is the replay of the history as it was, and best the replay of the revised history.
	old, best *replayResult
	// before is the stored instance, as it was counted. after is the instance of best, which will replace it.
	was, now *Instance
}

// CommitRevision replaces the instance of a record by the result of a revision. It withdraws the faults that the new order lacks, counts
// and reports what that has in addition, and corrects the results in the request window. It returns the sorted sequence numbers of the
// steps of which it has withdrawn a finding. The caller must store the record.
func (j *Judge) CommitRevision(rec *InstanceRecord, revision *HistoryRevision) (withdrawn []uint64) {
	diff := revisionDiff{findingWithdrawal: newWithdrawal(j, rec, revision.version, revision.Missing), base: revision.base, old: revision.old, best: revision.best, was: rec.Live, now: revision.best.rec.Live}
	diff.state = diff.now.State
	for _, e := range revision.best.requests {
		diff.withdrawStep(e.impliedSeq)
		diff.withdrawStep(e.seq)
	}
	diff.withdrawFindings()
	diff.now.Deviations = diff.was.Deviations // withdrawals change the old instance, and new findings the new one
	for _, e := range revision.best.requests {
		diff.countStep(e.impliedSeq)
		diff.countStep(e.seq)
	}
	diff.countFindings()
	revision.best.signs.AddTo(revision.version.RuleCounts)
	diff.correctPassed(revision.old.passed, revision.best.passed)
	for seq := range diff.now.stepsAfter(revision.base) {
		diff.compareTimeouts(seq)
		diff.recordRevision(seq)
	}
	diff.compareTimeouts(revision.base.LastSeq)
	diff.reportRun()
	if j.Entry.Level >= feature.Possible {
		diff.keepEarlierNames()
		diff.keepUnnamed()
	}
	j.countPossible(diff.key, diff.now, diff.was.PossibleDeviations(), diff.now.PossibleDeviations())
	diff.now.setImpossibleTime(diff.was.Rules.GetImpossibleSeq())

	for _, d := range diff.now.Rules.GetDeadlines() {
		if old := overdueLike(diff.was.Rules, d); old != nil && d.Overdue {
			d.ReportedBy = old.ReportedBy
		}
	}
	if j.Entry.Level >= feature.CountedVersion {
		diff.keepVersions()
		diff.withdrawEarlierViolations(rec)
	}
	h := &diff.now.History
	h.ownedFrom = 0
	j.BeginTimeout(revision.version, diff.now)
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
	*rec.Live = *diff.now
	slices.Sort(diff.withdrawn)
	return slices.Compact(diff.withdrawn)
}

// hasSameVerdict reports whether the step seq was in the history before the revision, and still counts for the same transition or
// deviation.
func (rd *revisionDiff) unchanged(seq uint64) bool {
	return rd.was.History.Has(seq) && rd.version.sameVerdict(rd.was.History.At(seq), rd.now.History.At(seq))
}

// withdrawStep takes the step seq out of the counts, if the revision has changed its verdict. seq may be 0, for no step.
func (rd *revisionDiff) withdrawStep(seq uint64) {
	if rd.was.History.Has(seq) && !rd.unchanged(seq) {
		rd.takeBackStep(seq)
	}
}

// countStep counts and reports the verdict of the step seq, if the step is new or its verdict has changed. seq may be 0, for no step.
func (rd *revisionDiff) countStep(seq uint64) {
	if seq == 0 || rd.unchanged(seq) {
		return
	}
	st, isNew := rd.now.History.At(seq), !rd.was.History.Has(seq)
	if st.tallied() && rd.version.findTransition(*st.T) != nil {
		rd.judge.Tally(rd.version.Key, *st.T)
	} else if st.tallied() {
		path, _ := rd.version.Table().Find(*st.T)
		rd.judge.countPath(rd.version, path)
	}
	if st.Verdict != typesv1.Verdict_VERDICT_OK {
		rd.judge.CountAndReportDeviation(rd.version, rd.now, rd.judge.judgedOccurrence(rd.version, rd.key, rd.now, seq))
	} else if isNew && st.Kind != StepSetAside {
		rd.judge.CountConformance(rd.version, rd.now, seq, conformance.OK)
	}
	if isNew && slices.Contains(rd.best.impossible, seq) {
		rd.judge.countImpossible(rd.key, rd.now, seq)
	}
}

// eachChangedFinding calls visit once for each finding that the two replays have not found equally often. more is set if the replay of the
// revised history has found it more often.
func (rd *revisionDiff) differences(visit func(f replayFinding, more bool)) {
	all := slices.Concat(rd.best.findings, rd.old.findings)
	for i, f := range all {
		same := func(o replayFinding) bool { return o.faultKey == f.faultKey && o.silent == f.silent }
		if more := rd.best.net(f.faultKey, f.silent) - rd.old.net(f.faultKey, f.silent); more != 0 && !slices.ContainsFunc(all[:i], same) {
			visit(f, more > 0)
		}
	}
}

// withdrawFindings takes back what rules have found only in the old order.
func (rd *revisionDiff) withdrawFindings() {
	rd.differences(func(n replayFinding, more bool) {
		if more {
			return
		}
		f := rd.takeBackFinding(cmp.Or(rd.was.storedFinding(n.faultKey), n.Finding), n.silent) // the stored one knows its version
		if f.Kind == rules.Overdue || f.Kind == rules.Timeout {
			rd.keepWithdrawn(f)
		}
	})
}

// keepWithdrawn stores f, the withdrawn finding of a deadline or a timeout, in the revised history, unless its step has missed another
// deadline of the same rule there.
func (rd *revisionDiff) keepWithdrawn(f *typesv1.Finding) {
	if !rd.now.History.Has(f.Seq) {
		return
	}
	st := rd.now.History.At(f.Seq)
	other := func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (rd.now.History.comesAfter(rd.base, f.Seq) || faultOf(o) != faultOf(f))
	}
	if !slices.ContainsFunc(st.Findings.List(), other) && !(f.Kind == rules.Timeout && st.MissedTransitionTimeout()) {
		rd.now.KeepFinding(f)
	}
}

// countFindings counts and reports what rules have found only in the new order.
func (rd *revisionDiff) countFindings() {
	rd.differences(func(n replayFinding, more bool) {
		if !more {
			return
		}
		f := proto.CloneOf(n.Finding)
		f.Withdrawn = false
		rd.now.KeepFinding(f)
		rd.judge.CountAndReportFinding(rd.version, rd.key, rd.now, f, n.silent)
	})
}

// compareTimeouts withdraws the transition timeout after the step seq if only the old history has it, and reports it if only the revised
// history has it. A timeout in another state than before is both withdrawn and reported.
func (rd *revisionDiff) compareTimeouts(seq uint64) {
	if !rd.now.History.Has(seq) {
		return
	}
	st := rd.now.History.At(seq)
	if rd.was.History.Has(seq) && rd.was.History.At(seq).MissedTransitionTimeout() {
		old := rd.was.History.At(seq)
		if st.MissedTransitionTimeout() && st.T.To == old.T.To {
			return
		}
		rd.was.Deviations = rd.now.Deviations
		rd.keepWithdrawn(rd.takeBackTimeout(rd.version, seq))
		rd.now.Deviations = rd.was.Deviations
		rd.withdrawn = append(rd.withdrawn, seq)
	}
	if st = rd.now.History.At(seq); st.MissedTransitionTimeout() {
		rd.judge.countTimeout(rd.key, rd.now, seq, rd.version.TimeoutDueAfter(st))
	}
}

// recordRevision stores with the step seq when a revision last changed its outcome, and what its first outcome was, for readers to show. It
// also carries the step's withdrawn deadlines over into the revised history.
func (rd *revisionDiff) recordRevision(seq uint64) {
	if !rd.was.History.Has(seq) {
		return
	}
	old := rd.was.History.At(seq)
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
	st := *rd.now.History.At(seq)
	sameRules := slices.Equal(old.Findings.Rules(rules.Broken), st.Findings.Rules(rules.Broken))
	if sameRules && (rd.unchanged(seq) || outcome(old) == conformance.OK && outcome(&st) == conformance.OK) {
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
	rd.now.History.Set(seq, st)
}

// reportRunViolations reports the violations of the run that only the new order has. Those of the old order need no withdrawal of their
// own: the withdrawal of a step stands for that of its violation.
func (rd *revisionDiff) reportRun() {
	if rd.now.Run == nil {
		return
	}
	for _, v := range rd.now.Run.Violations {
		seq := v.Record.GetSeq()
		if rd.now.History.comesAfter(rd.base, seq) && (rd.was.Run.ProvedBy(seq) == nil && seq > rd.was.Migrated || !rd.unchanged(seq)) {
			rd.judge.reportViolations(rd.version, rd.key, rd.now, []*RunViolation{v})
		}
	}
}

// keepEarlierPossibleDeviations keeps the possible deviations of steps from before a migration that the replay has not found again, if the
// present version may allow more than the version that judged the step, as during a rollout.
func (rd *revisionDiff) keepEarlierNames() {
	for _, d := range rd.was.Possible.GetDeviations() {
		for _, seq := range d.Seqs {
			now := possible.List(rd.now.Possible.GetDeviations())
			if seq <= rd.was.Migrated && !now.At(seq).Has(d) && rd.isLoosened(d, seq) {
				rd.now.EditPossible().Deviations = now.With(possible.OnlyAt(d, seq))
			}
		}
	}
}

// presentVersionMayAllow reports whether the present version may allow what the possible deviation d holds against the step seq, which is
// from before a migration: it allows the transition, or has changed the timeout or the rule.
func (rd *revisionDiff) isLoosened(d *possible.Deviation, seq uint64) bool {
	if d.Kind == ledger.Step {
		t := machine.TransitionOf(d.Transition)
		return rd.version.allowsByName(t) || rd.version.Rollout != nil && rd.version.Rollout.rolloutVersion.allowsByName(t)
	}
	then, _ := rd.versions.At(seq, rd.version, nil)
	change := rules.Compare(then.RuleSet, rd.version.RuleSet)
	if d.Kind == ledger.Timeout {
		return !change.SameTimeout(d.Transition.GetFrom(), then.AgeLimits.Timeout == rd.version.AgeLimits.Timeout)
	}
	return !change.SameRule(d.Rule)
}

// keepCountingVersions makes the judgements and findings of the steps before a migration name the versions that have counted them. A replay
// puts the present version into all that it finds. But what it only finds again stays counted under an earlier version, and a later
// revision must withdraw it there.
func (rd *revisionDiff) keepVersions() {
	if rd.was.Migrated == 0 {
		return
	}
	for seq := FirstSeqAfter(rd.base); seq <= rd.was.Migrated; seq++ {
		rd.keepRulingVersion(seq)
	}
	for _, n := range slices.Concat(rd.best.findings, rd.old.findings) {
		rd.keepFindingVersion(n.faultKey)
	}
}

// keepVerdictVersion gives the judgement of the step seq its old versions of the specification and the model back, if the revision has not
// changed the verdict.
func (rd *revisionDiff) keepRulingVersion(seq uint64) {
	if !rd.now.History.Has(seq) || !rd.unchanged(seq) {
		return
	}
	old, st := rd.was.History.At(seq).Judgement, *rd.now.History.At(seq)
	if old == nil || st.Judgement == nil || old.SpecVersion == st.Judgement.SpecVersion {
		return
	}
	judgement := proto.CloneOf(st.Judgement)
	judgement.SpecVersion, judgement.ModelVersion, judgement.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.Judgement = judgement
	rd.now.History.Set(seq, st)
}

// keepFindingVersion makes a finding from before a migration name the version that has counted it: the present one if this revision has
// counted it, and else the version that it named before.
func (rd *revisionDiff) keepFindingVersion(what faultKey) {
	f := rd.now.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > rd.was.Migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = rd.version.Key.Version
	countedNow := rd.best.net(what, false) > rd.old.net(what, false) || rd.best.net(what, true) > rd.old.net(what, true)
	if old := rd.was.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	rd.now.KeepFinding(f)
}

// withdrawEarlierViolations removes from a record the violations of the run that earlier versions have found at steps whose verdicts the
// revision has changed.
func (rd *revisionDiff) withdrawEarlierViolations(rec *InstanceRecord) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return rd.now.History.Has(v.GetSeq()) && rd.now.History.comesAfter(rd.base, v.GetSeq()) && !rd.unchanged(v.GetSeq())
	}
	earlier := slices.Clone(rec.Earlier)
	for i, old := range earlier {
		if slices.ContainsFunc(old.RunViolations, changed) {
			earlier[i] = proto.CloneOf(old)
			earlier[i].RunViolations = slices.DeleteFunc(earlier[i].RunViolations, changed)
		}
	}
	rec.SetEarlier(earlier)
}
