package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// commitRevision makes a revision the state of its instance. It withdraws what the new order lacks, and counts and reports what it has in
// addition. It returns the steps of which it has withdrawn a finding. The caller must put the record.
func (s *Shard) commitRevision(rec *instanceRecord, revision *historyRevision) (withdrawn []uint64) {
	a := revisionDiff{findingWithdrawal: newWithdrawal(&s.judge, rec, revision.version, revision.missing), base: revision.base, old: revision.old, best: revision.best, was: rec.live, now: revision.best.rec.live}
	a.state = a.now.state
	for _, e := range revision.best.requests {
		a.withdrawStep(e.impliedSeq)
		a.withdrawStep(e.seq)
	}
	a.withdrawFindings()
	a.now.deviations = a.was.deviations // withdrawals change the old instance, and new findings the new one
	for _, e := range revision.best.requests {
		a.countStep(e.impliedSeq)
		a.countStep(e.seq)
	}
	a.countFindings()
	revision.best.signs.AddTo(revision.version.ruleCounts)
	a.correctPassed(revision.old.passed, revision.best.passed)
	for seq := range a.now.stepsAfter(revision.base) {
		a.compareTimeouts(seq)
		a.recordRevision(seq)
	}
	a.compareTimeouts(revision.base.LastSeq)
	a.reportRun()
	if s.machine.level >= feature.Possible {
		a.keepEarlierNames()
		a.keepUnnamed()
	}
	s.judge.countPossible(a.key, a.now, a.was.possibleDeviations(), a.now.possibleDeviations())
	a.now.setImpossibleTime(a.was.rules.GetImpossibleSeq())

	for _, d := range a.now.rules.GetDeadlines() {
		if old := overdueLike(a.was.rules, d); old != nil && d.Overdue {
			d.ReportedBy = old.ReportedBy
		}
	}
	if s.machine.level >= feature.CountedVersion {
		a.keepVersions()
		a.withdrawEarlierViolations(rec)
	}
	h := &a.now.history
	h.ownedFrom = 0
	s.judge.beginTimeout(revision.version, a.now)
	rec.window.Revise(rec.incarnation, h.at(firstSeqAfter(revision.base)).time, func(e *requests.Request) {
		if !h.has(e.Seq) || !h.comesAfter(revision.base, e.Seq) {
			return
		}
		st := h.at(e.Seq)
		e.Verdict, e.Broken, e.AfterForbidden = st.verdict, st.broken(), revision.version.afterForbidden(h, e.Seq, s.judge.entry.level)
		if e.Kind == requests.Step {
			e.From = st.t.From
		}
	})
	*rec.live = *a.now
	slices.Sort(a.withdrawn)
	return slices.Compact(a.withdrawn)
}

// revisionDiff counts the differences between an instance as it was and as it is now.
type revisionDiff struct {
	*findingWithdrawal
	// base, old and best are those of the revision.
	base      *statev1.SavedState
	old, best *replayResult
	was, now  *instance
}

// sameVerdict reports whether two steps count for the same transition, or the same deviation.
func (sv *specVersionState) sameVerdict(a, b *step) bool {
	switch {
	case a.kind == stepSetAside || b.kind == stepSetAside:
		return a.kind == b.kind
	case *a.t != *b.t, a.excused() != b.excused(), a.kind.afterGap() != b.kind.afterGap(), a.judgement.GetCauseState() != b.judgement.GetCauseState():
		return false
	case sv.accepted.Has(*a.t): // the step may have been a deviation until then
		return true
	case a.origin.GetDeviates() != b.origin.GetDeviates():
		return false
	}
	sameOrigin := !a.origin.GetDeviates() || transitionOf(a.origin.GetTransition()) == transitionOf(b.origin.GetTransition())
	return sameOrigin && a.judgement.GetReason() == b.judgement.GetReason()
}

// unchanged reports whether a step was there before, with the same ruling.
func (rd *revisionDiff) unchanged(seq uint64) bool {
	return rd.was.history.has(seq) && rd.version.sameVerdict(rd.was.history.at(seq), rd.now.history.at(seq))
}

// tallied reports whether a step counts for its transition in the tallies.
func (st *step) tallied() bool {
	judged := st.kind != stepSetAside && !st.kind.afterGap() && !st.excused()
	return judged && (st.verdict == typesv1.Verdict_VERDICT_OK || st.judgement.GetCauseSeq() != 0)
}

// judgedOccurrence is occurrenceAt with the transition that the verdict is about.
func (j *judge) judgedOccurrence(version *specVersionState, key Key, in *instance, seq uint64) deviatingStep {
	o := j.occurrenceAt(version, key, in, seq)
	if o.judgement.GetCauseSeq() != 0 {
		o.t = version.ledFrom(o.judgement.GetCauseState(), o.t)
	}
	return o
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

// timeoutDueAfter returns when the transition timeout after a step ends.
func (sv *specVersionState) timeoutDueAfter(st *step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.time)+st.clockUncertainty(), st.time) + sv.ageLimits.timeout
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
