package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// revisionDiff counts the differences between an instance as it was and as it is now.
type revisionDiff struct {
	*findingWithdrawal
	// base, old and best are those of the revision.
	base      *statev1.SavedState
	old, best *replayResult
	was, now  *instance
}

// unchanged reports whether a step was there before, with the same ruling.
func (rd *revisionDiff) unchanged(seq uint64) bool {
	return rd.was.history.has(seq) && rd.version.sameVerdict(rd.was.history.at(seq), rd.now.history.at(seq))
}

// withdrawStep takes back the old ruling of a step, if it has changed. seq may be 0.
func (rd *revisionDiff) withdrawStep(seq uint64) {
	if rd.was.history.has(seq) && !rd.unchanged(seq) {
		rd.takeBackStep(seq)
	}
}

// countStep counts and reports the ruling of a step, if it is new or has changed. seq may be 0.
func (rd *revisionDiff) countStep(seq uint64) {
	if seq == 0 || rd.unchanged(seq) {
		return
	}
	st, isNew := rd.now.history.at(seq), !rd.was.history.has(seq)
	if st.tallied() && rd.version.findTransition(*st.t) != nil {
		rd.judge.tally(rd.version.key, *st.t)
	} else if st.tallied() {
		path, _ := rd.version.table().Find(*st.t)
		rd.judge.countPath(rd.version, path)
	}
	if st.verdict != typesv1.Verdict_VERDICT_OK {
		rd.judge.countAndReportDeviation(rd.version, rd.now, rd.judge.judgedOccurrence(rd.version, rd.key, rd.now, seq))
	} else if isNew && st.kind != stepSetAside {
		rd.judge.countConformance(rd.version, rd.now, seq, conformance.OK)
	}
	if isNew && slices.Contains(rd.best.impossible, seq) {
		rd.judge.countImpossible(rd.key, rd.now, seq)
	}
}

// differences calls visit once for each finding that the two replays have not found equally often.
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

// keepWithdrawn keeps a withdrawn deadline in the history, unless its step has missed another one of that rule now.
func (rd *revisionDiff) keepWithdrawn(f *typesv1.Finding) {
	if !rd.now.history.has(f.Seq) {
		return
	}
	st := rd.now.history.at(f.Seq)
	other := func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (rd.now.history.comesAfter(rd.base, f.Seq) || faultOf(o) != faultOf(f))
	}
	if !slices.ContainsFunc(st.findings.List(), other) && !(f.Kind == rules.Timeout && st.missedTransitionTimeout()) {
		rd.now.keepFinding(f)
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
		rd.now.keepFinding(f)
		rd.judge.countAndReportFinding(rd.version, rd.key, rd.now, f, n.silent)
	})
}

// compareTimeouts withdraws and reports the transition timeout after a step.
func (rd *revisionDiff) compareTimeouts(seq uint64) {
	if !rd.now.history.has(seq) {
		return
	}
	st := rd.now.history.at(seq)
	if rd.was.history.has(seq) && rd.was.history.at(seq).missedTransitionTimeout() {
		old := rd.was.history.at(seq)
		if st.missedTransitionTimeout() && st.t.To == old.t.To {
			return
		}
		rd.was.deviations = rd.now.deviations
		rd.keepWithdrawn(rd.takeBackTimeout(rd.version, seq))
		rd.now.deviations = rd.was.deviations
		rd.withdrawn = append(rd.withdrawn, seq)
	}
	if st = rd.now.history.at(seq); st.missedTransitionTimeout() {
		rd.judge.countTimeout(rd.key, rd.now, seq, rd.version.timeoutDueAfter(st))
	}
}

// recordRevision lets a step remember that its outcome has changed, and its deadlines that were withdrawn before.
func (rd *revisionDiff) recordRevision(seq uint64) {
	if !rd.was.history.has(seq) {
		return
	}
	old := rd.was.history.at(seq)
	for _, f := range old.findings.List() {
		if f.Withdrawn {
			rd.keepWithdrawn(f)
		}
	}
	outcome := func(st *step) string {
		if st.broken() {
			return conformance.Forbidden
		}
		return rd.version.conformanceAlone(st)
	}
	st := *rd.now.history.at(seq)
	sameRules := slices.Equal(old.findings.Rules(rules.Broken), st.findings.Rules(rules.Broken))
	if sameRules && (rd.unchanged(seq) || outcome(old) == conformance.OK && outcome(&st) == conformance.OK) {
		return
	}
	extra := st.editExtra()
	switch {
	case extra.RevisedTime == 0:
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = rd.judge.entry.now, outcome(old), transitionProto(*old.t)
		extra.FirstBrokenRules = old.findings.Rules(rules.Broken)
	case extra.FirstConformance == conformance.OK && outcome(&st) == conformance.OK: // its first verdict was right after all
		extra.RevisedTime, extra.FirstConformance, extra.FirstTransition = 0, "", nil
	default:
		extra.RevisedTime = rd.judge.entry.now
	}
	rd.now.history.set(seq, st)
}

// reportRun reports the violations of the run that only the new order has. The withdrawal of a step stands for that of its violation.
func (rd *revisionDiff) reportRun() {
	if rd.now.run == nil {
		return
	}
	for _, v := range rd.now.run.violations {
		seq := v.record.GetSeq()
		if rd.now.history.comesAfter(rd.base, seq) && (rd.was.run.provedBy(seq) == nil && seq > rd.was.migrated || !rd.unchanged(seq)) {
			rd.judge.reportViolations(rd.version, rd.key, rd.now, []*runViolation{v})
		}
	}
}

// keepEarlierNames keeps the possible deviations that a replay lacks only because the present version allows more than that of their
// step, as during a rollout.
func (rd *revisionDiff) keepEarlierNames() {
	for _, d := range rd.was.possible.GetDeviations() {
		for _, seq := range d.Seqs {
			now := possible.List(rd.now.possible.GetDeviations())
			if seq <= rd.was.migrated && !now.At(seq).Has(d) && rd.isLoosened(d, seq) {
				rd.now.editPossible().Deviations = now.With(possible.OnlyAt(d, seq))
			}
		}
	}
}

// isLoosened reports whether the present version may allow what a possible deviation holds against a step from before a migration.
func (rd *revisionDiff) isLoosened(d *possible.Deviation, seq uint64) bool {
	if d.Kind == ledger.Step {
		t := transitionOf(d.Transition)
		return rd.version.allowsByName(t) || rd.version.rollout != nil && rd.version.rollout.rolloutVersion.allowsByName(t)
	}
	then, _ := rd.versions.at(seq, rd.version, nil)
	change := rules.Compare(then.ruleSet, rd.version.ruleSet)
	if d.Kind == ledger.Timeout {
		return !change.SameTimeout(d.Transition.GetFrom(), then.ageLimits.timeout == rd.version.ageLimits.timeout)
	}
	return !change.SameRule(d.Rule)
}

// A replay puts the present version into all that it finds. But what it only finds again stays counted under an earlier version, and a
// later revision must withdraw it there.

// keepVersions lets the rulings and findings of the steps before a migration name the versions that have counted them.
func (rd *revisionDiff) keepVersions() {
	if rd.was.migrated == 0 {
		return
	}
	for seq := firstSeqAfter(rd.base); seq <= rd.was.migrated; seq++ {
		rd.keepRulingVersion(seq)
	}
	for _, n := range slices.Concat(rd.best.findings, rd.old.findings) {
		rd.keepFindingVersion(n.faultKey)
	}
}

func (rd *revisionDiff) keepRulingVersion(seq uint64) {
	if !rd.now.history.has(seq) || !rd.unchanged(seq) {
		return
	}
	old, st := rd.was.history.at(seq).judgement, *rd.now.history.at(seq)
	if old == nil || st.judgement == nil || old.SpecVersion == st.judgement.SpecVersion {
		return
	}
	judgement := proto.CloneOf(st.judgement)
	judgement.SpecVersion, judgement.ModelVersion, judgement.PendingVersion = old.SpecVersion, old.ModelVersion, old.PendingVersion
	st.judgement = judgement
	rd.now.history.set(seq, st)
}

func (rd *revisionDiff) keepFindingVersion(what faultKey) {
	f := rd.now.storedFinding(what)
	if f == nil || f.Withdrawn || f.Seq > rd.was.migrated {
		return
	}
	f = proto.CloneOf(f)
	f.SpecVersion = rd.version.key.Version
	countedNow := rd.best.net(what, false) > rd.old.net(what, false) || rd.best.net(what, true) > rd.old.net(what, true)
	if old := rd.was.storedFinding(what); old != nil && !countedNow {
		f.SpecVersion = old.SpecVersion
	}
	rd.now.keepFinding(f)
}

// withdrawEarlierViolations removes the violations of the run that earlier versions have found at steps whose rulings have changed.
func (rd *revisionDiff) withdrawEarlierViolations(rec *instanceRecord) {
	changed := func(v *statev1.RunViolationRecord) bool {
		return rd.now.history.has(v.GetSeq()) && rd.now.history.comesAfter(rd.base, v.GetSeq()) && !rd.unchanged(v.GetSeq())
	}
	earlier := slices.Clone(rec.earlier)
	for i, old := range earlier {
		if slices.ContainsFunc(old.RunViolations, changed) {
			earlier[i] = proto.CloneOf(old)
			earlier[i].RunViolations = slices.DeleteFunc(earlier[i].RunViolations, changed)
		}
	}
	rec.setEarlier(earlier)
}
