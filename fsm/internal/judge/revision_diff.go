package judge

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// RevisionDiff counts the differences between an instance as it was and as it is now.
type RevisionDiff struct {
	*FindingWithdrawal
	// Base, old and best are those of the revision.
	Base      *statev1.SavedState
	Old, Best *replayResult
	Was, Now  *Instance
}

// unchanged reports whether a step was there before, with the same ruling.
func (rd *RevisionDiff) unchanged(seq uint64) bool {
	return rd.Was.History.Has(seq) && rd.Version.sameVerdict(rd.Was.History.At(seq), rd.Now.History.At(seq))
}

// WithdrawStep takes back the old ruling of a step, if it has changed. seq may be 0.
func (rd *RevisionDiff) WithdrawStep(seq uint64) {
	if rd.Was.History.Has(seq) && !rd.unchanged(seq) {
		rd.TakeBackStep(seq)
	}
}

// CountStep counts and reports the ruling of a step, if it is new or has changed. seq may be 0.
func (rd *RevisionDiff) CountStep(seq uint64) {
	if seq == 0 || rd.unchanged(seq) {
		return
	}
	st, isNew := rd.Now.History.At(seq), !rd.Was.History.Has(seq)
	if st.tallied() && rd.Version.findTransition(*st.T) != nil {
		rd.Judge.Tally(rd.Version.Key, *st.T)
	} else if st.tallied() {
		path, _ := rd.Version.Table().Find(*st.T)
		rd.Judge.countPath(rd.Version, path)
	}
	if st.Verdict != typesv1.Verdict_VERDICT_OK {
		rd.Judge.CountAndReportDeviation(rd.Version, rd.Now, rd.Judge.judgedOccurrence(rd.Version, rd.Key, rd.Now, seq))
	} else if isNew && st.Kind != StepSetAside {
		rd.Judge.CountConformance(rd.Version, rd.Now, seq, conformance.OK)
	}
	if isNew && slices.Contains(rd.Best.impossible, seq) {
		rd.Judge.countImpossible(rd.Key, rd.Now, seq)
	}
}

// differences calls visit once for each finding that the two replays have not found equally often.
func (rd *RevisionDiff) differences(visit func(f replayFinding, more bool)) {
	all := slices.Concat(rd.Best.findings, rd.Old.findings)
	for i, f := range all {
		same := func(o replayFinding) bool { return o.faultKey == f.faultKey && o.silent == f.silent }
		if more := rd.Best.net(f.faultKey, f.silent) - rd.Old.net(f.faultKey, f.silent); more != 0 && !slices.ContainsFunc(all[:i], same) {
			visit(f, more > 0)
		}
	}
}

// WithdrawFindings takes back what rules have found only in the old order.
func (rd *RevisionDiff) WithdrawFindings() {
	rd.differences(func(n replayFinding, more bool) {
		if more {
			return
		}
		f := rd.TakeBackFinding(cmp.Or(rd.Was.storedFinding(n.faultKey), n.Finding), n.silent) // the stored one knows its version
		if f.Kind == rules.Overdue || f.Kind == rules.Timeout {
			rd.keepWithdrawn(f)
		}
	})
}

// keepWithdrawn keeps a withdrawn deadline in the history, unless its step has missed another one of that rule now.
func (rd *RevisionDiff) keepWithdrawn(f *typesv1.Finding) {
	if !rd.Now.History.Has(f.Seq) {
		return
	}
	st := rd.Now.History.At(f.Seq)
	other := func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (rd.Now.History.ComesAfter(rd.Base, f.Seq) || faultOf(o) != faultOf(f))
	}
	if !slices.ContainsFunc(st.Findings.List(), other) && !(f.Kind == rules.Timeout && st.MissedTransitionTimeout()) {
		rd.Now.KeepFinding(f)
	}
}

// CountFindings counts and reports what rules have found only in the new order.
func (rd *RevisionDiff) CountFindings() {
	rd.differences(func(n replayFinding, more bool) {
		if !more {
			return
		}
		f := proto.CloneOf(n.Finding)
		f.Withdrawn = false
		rd.Now.KeepFinding(f)
		rd.Judge.CountAndReportFinding(rd.Version, rd.Key, rd.Now, f, n.silent)
	})
}

// CompareTimeouts withdraws and reports the transition timeout after a step.
func (rd *RevisionDiff) CompareTimeouts(seq uint64) {
	if !rd.Now.History.Has(seq) {
		return
	}
	st := rd.Now.History.At(seq)
	if rd.Was.History.Has(seq) && rd.Was.History.At(seq).MissedTransitionTimeout() {
		old := rd.Was.History.At(seq)
		if st.MissedTransitionTimeout() && st.T.To == old.T.To {
			return
		}
		rd.Was.Deviations = rd.Now.Deviations
		rd.keepWithdrawn(rd.TakeBackTimeout(rd.Version, seq))
		rd.Now.Deviations = rd.Was.Deviations
		rd.Withdrawn = append(rd.Withdrawn, seq)
	}
	if st = rd.Now.History.At(seq); st.MissedTransitionTimeout() {
		rd.Judge.countTimeout(rd.Key, rd.Now, seq, rd.Version.TimeoutDueAfter(st))
	}
}

// RecordRevision lets a step remember that its outcome has changed, and its deadlines that were withdrawn before.
func (rd *RevisionDiff) RecordRevision(seq uint64) {
	if !rd.Was.History.Has(seq) {
		return
	}
	old := rd.Was.History.At(seq)
	for _, f := range old.Findings.List() {
		if f.Withdrawn {
			rd.keepWithdrawn(f)
		}
	}
	outcome := func(st *Step) string {
		if st.Broken() {
			return conformance.Forbidden
		}
		return rd.Version.ConformanceAlone(st)
	}
	st := *rd.Now.History.At(seq)
	sameRules := slices.Equal(old.Findings.Rules(rules.Broken), st.Findings.Rules(rules.Broken))
	if sameRules && (rd.unchanged(seq) || outcome(old) == conformance.OK && outcome(&st) == conformance.OK) {
		return
	}
	extra := st.EditExtra()
	switch {
	case extra.RevisedTime == 0:
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = rd.Judge.Entry.Now, outcome(old), machine.TransitionProto(*old.T)
		extra.FirstBrokenRules = old.Findings.Rules(rules.Broken)
	case extra.FirstConformance == conformance.OK && outcome(&st) == conformance.OK: // its first verdict was right after all
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = 0, "", nil
	default:
		extra.RevisedTime = rd.Judge.Entry.Now
	}
	rd.Now.History.Set(seq, st)
}

// ReportRun reports the violations of the run that only the new order has. The withdrawal of a step stands for that of its violation.
func (rd *RevisionDiff) ReportRun() {
	if rd.Now.Run == nil {
		return
	}
	for _, v := range rd.Now.Run.Violations {
		seq := v.Record.GetSeq()
		if rd.Now.History.ComesAfter(rd.Base, seq) && (rd.Was.Run.ProvedBy(seq) == nil && seq > rd.Was.Migrated || !rd.unchanged(seq)) {
			rd.Judge.reportViolations(rd.Version, rd.Key, rd.Now, []*RunViolation{v})
		}
	}
}

// KeepEarlierNames keeps the possible deviations that a replay lacks only because the present version allows more than that of their
// step, as during a rollout.
func (rd *RevisionDiff) KeepEarlierNames() {
	for _, d := range rd.Was.Possible.GetDeviations() {
		for _, seq := range d.Seqs {
			now := possible.List(rd.Now.Possible.GetDeviations())
			if seq <= rd.Was.Migrated && !now.At(seq).Has(d) && rd.isLoosened(d, seq) {
				rd.Now.EditPossible().Deviations = now.With(possible.OnlyAt(d, seq))
			}
		}
	}
}

// isLoosened reports whether the present version may allow what a possible deviation holds against a step from before a migration.
func (rd *RevisionDiff) isLoosened(d *possible.Deviation, seq uint64) bool {
	if d.Kind == ledger.Step {
		t := machine.TransitionOf(d.Transition)
		return rd.Version.allowsByName(t) || rd.Version.Rollout != nil && rd.Version.Rollout.rolloutVersion.allowsByName(t)
	}
	then, _ := rd.Versions.At(seq, rd.Version, nil)
	change := rules.Compare(then.RuleSet, rd.Version.RuleSet)
	if d.Kind == ledger.Timeout {
		return !change.SameTimeout(d.Transition.GetFrom(), then.AgeLimits.Timeout == rd.Version.AgeLimits.Timeout)
	}
	return !change.SameRule(d.Rule)
}

// A replay puts the present version into all that it finds. But what it only finds again stays counted under an earlier version, and a
// later revision must withdraw it there.

// KeepVersions lets the rulings and findings of the steps before a migration name the versions that have counted them.
func (rd *RevisionDiff) KeepVersions() {
	if rd.Was.Migrated == 0 {
		return
	}
	for seq := FirstSeqAfter(rd.Base); seq <= rd.Was.Migrated; seq++ {
		rd.keepRulingVersion(seq)
	}
	for _, n := range slices.Concat(rd.Best.findings, rd.Old.findings) {
		rd.keepFindingVersion(n.faultKey)
	}
}

func (rd *RevisionDiff) keepRulingVersion(seq uint64) {
	if !rd.Now.History.Has(seq) || !rd.unchanged(seq) {
		return
	}
	old, st := rd.Was.History.At(seq).Judgement, *rd.Now.History.At(seq)
	if old == nil || st.Judgement == nil || old.SpecVersion == st.Judgement.SpecVersion {
		return
	}
	judgement := proto.CloneOf(st.Judgement)
	judgement.SpecVersion, judgement.ModelVersion, judgement.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.Judgement = judgement
	rd.Now.History.Set(seq, st)
}

func (rd *RevisionDiff) keepFindingVersion(what faultKey) {
	f := rd.Now.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > rd.Was.Migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = rd.Version.Key.Version
	countedNow := rd.Best.net(what, false) > rd.Old.net(what, false) || rd.Best.net(what, true) > rd.Old.net(what, true)
	if old := rd.Was.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	rd.Now.KeepFinding(f)
}

// WithdrawEarlierViolations removes the violations of the run that earlier versions have found at steps whose rulings have changed.
func (rd *RevisionDiff) WithdrawEarlierViolations(rec *InstanceRecord) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return rd.Now.History.Has(v.GetSeq()) && rd.Now.History.ComesAfter(rd.Base, v.GetSeq()) && !rd.unchanged(v.GetSeq())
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
