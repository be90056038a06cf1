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

// adopt makes a revision the state of its instance. It withdraws what the new order lacks, and counts and reports what it has in
// addition. It returns the steps of which it has withdrawn a finding. The caller must put the record.
func (s *Shard) adopt(rec *record, v *revision) (withdrawn []uint64) {
	a := adopter{withdrawal: newWithdrawal(&s.judge, rec, v.p, v.missing), base: v.base, old: v.old, best: v.best, was: rec.live, now: v.best.rec.live}
	a.state = a.now.state
	for _, e := range v.best.events {
		a.withdrawStep(e.bridge)
		a.withdrawStep(e.seq)
	}
	a.withdrawFindings()
	a.now.involved = a.was.involved // withdrawals change the old instance, and new findings the new one
	for _, e := range v.best.events {
		a.countStep(e.bridge)
		a.countStep(e.seq)
	}
	a.countFindings()
	v.best.signs.AddTo(v.p.ruleCounts)
	a.correctPassed(v.old.passed, v.best.passed)
	for seq := range a.now.stepsAfter(v.base) {
		a.compareTimeouts(seq)
		a.noteRevision(seq)
	}
	a.compareTimeouts(v.base.LastSeq)
	a.reportRun()
	if s.machine.level >= feature.Possible {
		a.keepEarlierNames()
		a.keepUnnamed()
	}
	s.judge.countPossible(a.key, a.now, a.was.unproved(), a.now.unproved())
	a.now.noteImpossible(a.was.rules.GetImpossibleSeq())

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
	s.judge.beginIdle(v.p, a.now)
	rec.window.Revise(rec.incarnation, h.at(firstAfter(v.base)).time, func(e *requests.Request) {
		if !h.has(e.Seq) || !h.comesAfter(v.base, e.Seq) {
			return
		}
		st := h.at(e.Seq)
		e.Verdict, e.Broken, e.AfterForbidden = st.verdict, st.broken(), v.p.afterForbidden(h, e.Seq, s.judge.entry.level)
		if e.Kind == requests.Step {
			e.From = st.t.From
		}
	})
	*rec.live = *a.now
	slices.Sort(a.withdrawn)
	return slices.Compact(a.withdrawn)
}

// adopter counts the differences between an instance as it was and as it is now.
type adopter struct {
	*withdrawal
	// base, old and best are those of the revision.
	base      *statev1.SavedState
	old, best *replay
	was, now  *instance
}

// sameRuling reports whether two steps count for the same transition, or the same deviation.
func (p *specState) sameRuling(a, b *step) bool {
	switch {
	case a.kind == stepSetAside || b.kind == stepSetAside:
		return a.kind == b.kind
	case *a.t != *b.t, a.excused() != b.excused(), a.kind.afterGap() != b.kind.afterGap(), a.judgement.GetCauseState() != b.judgement.GetCauseState():
		return false
	case p.accepted.Has(*a.t): // the step may have been a deviation until then
		return true
	case a.origin.GetDeviates() != b.origin.GetDeviates():
		return false
	}
	sameOrigin := !a.origin.GetDeviates() || transitionOf(a.origin.GetTransition()) == transitionOf(b.origin.GetTransition())
	return sameOrigin && a.judgement.GetReason() == b.judgement.GetReason()
}

// unchanged reports whether a step was there before, with the same ruling.
func (a *adopter) unchanged(seq uint64) bool {
	return a.was.history.has(seq) && a.p.sameRuling(a.was.history.at(seq), a.now.history.at(seq))
}

// tallied reports whether a step counts for its transition in the tallies.
func (st *step) tallied() bool {
	judged := st.kind != stepSetAside && !st.kind.afterGap() && !st.excused()
	return judged && (st.verdict == typesv1.Verdict_VERDICT_OK || st.judgement.GetCauseSeq() != 0)
}

// judgedOccurrence is occurrenceAt with the transition that the verdict is about.
func (s *judge) judgedOccurrence(p *specState, key Key, in *instance, seq uint64) occurrence {
	o := s.occurrenceAt(p, key, in, seq)
	if o.judgement.GetCauseSeq() != 0 {
		o.t = p.ledFrom(o.judgement.GetCauseState(), o.t)
	}
	return o
}

// withdrawStep takes back the old ruling of a step, if it has changed. seq may be 0.
func (a *adopter) withdrawStep(seq uint64) {
	if a.was.history.has(seq) && !a.unchanged(seq) {
		a.takeBackStep(seq)
	}
}

// countStep counts and reports the ruling of a step, if it is new or has changed. seq may be 0.
func (a *adopter) countStep(seq uint64) {
	if seq == 0 || a.unchanged(seq) {
		return
	}
	st, isNew := a.now.history.at(seq), !a.was.history.has(seq)
	if st.tallied() && a.p.find(*st.t) != nil {
		a.judge.tally(a.p.key, *st.t)
	} else if st.tallied() {
		path, _ := a.p.table().Find(*st.t)
		a.judge.takePath(a.p, path)
	}
	if st.verdict != typesv1.Verdict_VERDICT_OK {
		a.judge.deviate(a.p, a.now, a.judge.judgedOccurrence(a.p, a.key, a.now, seq))
	} else if isNew && st.kind != stepSetAside {
		a.judge.noteConformance(a.p, a.now, seq, conformance.OK)
	}
	if isNew && slices.Contains(a.best.impossible, seq) {
		a.judge.countImpossible(a.key, a.now, seq)
	}
}

// differences calls visit once for each finding that the two replays have not found equally often.
func (a *adopter) differences(visit func(f noted, more bool)) {
	all := slices.Concat(a.best.findings, a.old.findings)
	for i, f := range all {
		same := func(o noted) bool { return o.fault == f.fault && o.silent == f.silent }
		if more := a.best.net(f.fault, f.silent) - a.old.net(f.fault, f.silent); more != 0 && !slices.ContainsFunc(all[:i], same) {
			visit(f, more > 0)
		}
	}
}

// withdrawFindings takes back what rules have found only in the old order.
func (a *adopter) withdrawFindings() {
	a.differences(func(n noted, more bool) {
		if more {
			return
		}
		f := a.takeBackFinding(cmp.Or(a.was.storedFinding(n.fault), n.Finding), n.silent) // the stored one knows its version
		if f.Kind == rules.Overdue || f.Kind == rules.Timeout {
			a.keepWithdrawn(f)
		}
	})
}

// keepWithdrawn keeps a withdrawn deadline in the history, unless its step has missed another one of that rule now.
func (a *adopter) keepWithdrawn(f *typesv1.Finding) {
	if !a.now.history.has(f.Seq) {
		return
	}
	st := a.now.history.at(f.Seq)
	other := func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (a.now.history.comesAfter(a.base, f.Seq) || faultOf(o) != faultOf(f))
	}
	if !slices.ContainsFunc(st.findings.List(), other) && !(f.Kind == rules.Timeout && st.idled()) {
		a.now.keep(f)
	}
}

// countFindings counts and reports what rules have found only in the new order.
func (a *adopter) countFindings() {
	a.differences(func(n noted, more bool) {
		if !more {
			return
		}
		f := proto.CloneOf(n.Finding)
		f.Withdrawn = false
		a.now.keep(f)
		a.judge.takeFinding(a.p, a.key, a.now, f, n.silent)
	})
}

// compareTimeouts withdraws and reports the transition timeout after a step.
func (a *adopter) compareTimeouts(seq uint64) {
	if !a.now.history.has(seq) {
		return
	}
	st := a.now.history.at(seq)
	if a.was.history.has(seq) && a.was.history.at(seq).idled() {
		old := a.was.history.at(seq)
		if st.idled() && st.t.To == old.t.To {
			return
		}
		a.was.involved = a.now.involved
		a.keepWithdrawn(a.takeBackTimeout(a.p, seq))
		a.now.involved = a.was.involved
		a.withdrawn = append(a.withdrawn, seq)
	}
	if st = a.now.history.at(seq); st.idled() {
		a.judge.countTimeout(a.key, a.now, seq, a.p.idleDueAfter(st))
	}
}

// idleDueAfter returns when the transition timeout after a step ends.
func (p *specState) idleDueAfter(st *step) int64 {
	return min(cmp.Or(st.idleSince(), st.time)+st.doubt(), st.time) + p.rules.timeout
}

// noteRevision lets a step remember that its outcome has changed, and its deadlines that were withdrawn before.
func (a *adopter) noteRevision(seq uint64) {
	if !a.was.history.has(seq) {
		return
	}
	old := a.was.history.at(seq)
	for _, f := range old.findings.List() {
		if f.Withdrawn {
			a.keepWithdrawn(f)
		}
	}
	outcome := func(st *step) string {
		if st.broken() {
			return conformance.Forbidden
		}
		return a.p.conformanceAlone(st)
	}
	st := *a.now.history.at(seq)
	sameRules := slices.Equal(old.findings.Rules(rules.Broken), st.findings.Rules(rules.Broken))
	if sameRules && (a.unchanged(seq) || outcome(old) == conformance.OK && outcome(&st) == conformance.OK) {
		return
	}
	rare := st.editRare()
	switch {
	case rare.RevisedTime == 0:
		rare.RevisedTime, rare.FirstConformance, rare.FirstTransition = a.judge.entry.now, outcome(old), transitionProto(*old.t)
		rare.FirstBrokenRules = old.findings.Rules(rules.Broken)
	case rare.FirstConformance == conformance.OK && outcome(&st) == conformance.OK: // its first verdict was right after all
		rare.RevisedTime, rare.FirstConformance, rare.FirstTransition = 0, "", nil
	default:
		rare.RevisedTime = a.judge.entry.now
	}
	a.now.history.set(seq, st)
}

// reportRun reports the violations of the run that only the new order has. The withdrawal of a step stands for that of its violation.
func (a *adopter) reportRun() {
	if a.now.trail == nil {
		return
	}
	for _, v := range a.now.trail.violations {
		seq := v.record.GetSeq()
		if a.now.history.comesAfter(a.base, seq) && (a.was.trail.provedBy(seq) == nil && seq > a.was.migrated || !a.unchanged(seq)) {
			a.judge.reportViolations(a.p, a.key, a.now, []*violation{v})
		}
	}
}
