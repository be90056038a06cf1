package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The replay of an instance with holes need not find what its history has. Marks may have been merged since, Spex may have seen a
// negative amount, or an earlier feature level has judged the steps.

// isHeldAgainstInstance reports whether a finding is held against its instance.
func isHeldAgainstInstance(f *typesv1.Finding) bool { return f.Kind != rules.Unchecked && !f.Withdrawn }

// losesAFinding reports whether the replay of the instance as it is excuses what the history holds against it.
func (o *orderSearch) losesAFinding() bool {
	was, again := o.rec.live, o.old.rec.live
	isLost := func(f *typesv1.Finding) bool {
		return isHeldAgainstInstance(f) && again.storedFinding(faultOf(f)) == nil
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.history.at(seq), again.history.at(seq)
		if o.version.forbids(a) && b.excused() || slices.ContainsFunc(a.findings.List(), isLost) {
			return true
		}
	}
	return false
}

// followHistory gives the replay of the instance as it is the broken rules of the history, and no deadline that the history has
// excused. A revision then counts the difference from what was counted.
func (o *orderSearch) followHistory() {
	was := o.rec.live
	o.old.findings = slices.DeleteFunc(o.old.findings, func(f replayFinding) bool { return f.Kind == rules.Broken || was.hasExcused(f.faultKey) })
	for seq := range was.stepsAfter(o.base) {
		for _, f := range was.history.at(seq).findings.List() {
			if f.Kind == rules.Broken && isHeldAgainstInstance(f) && !f.ExistingRows {
				o.old.findings = append(o.old.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
			}
		}
	}
}

// hasExcused reports whether the history has an excuse in place of a missed deadline.
func (in *instance) hasExcused(missed faultKey) bool {
	if !missed.isOfDeadline() || !in.history.has(missed.seq) {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	missed.kind = rules.Unchecked
	excuse := in.storedFinding(missed)
	return excuse != nil && standsForFinding(excuse)
}

// excuseAsBefore ends those open deadlines of a replay that have passed for the instance as it is, and that a missing step still
// excuses. Otherwise each replay would give them back to the timers.
func (o *orderSearch) excuseAsBefore(r *replayResult) {
	was, x := o.rec.live, faultExcuser{o.judge, o.version, r.rec.key, r.rec.live}
	if !was.possible.GetExcused() || len(x.in.missing) == 0 {
		return
	}
	o.judge.expireLike(r, o.version, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		name := possible.OfFinding(f)
		name.Reason = x.in.missing.Reason()
		return o.isOver(d) && was.possibleDeviations().Covers(name) && x.mayHaveMet(f)
	})
	o.excuseTimeoutAsBefore(r, x)
}

// excuseTimeoutAsBefore is excuseAsBefore for the transition timeout after the latest step.
func (o *orderSearch) excuseTimeoutAsBefore(r *replayResult, x faultExcuser) {
	was, seq := o.rec.live, x.in.latest()
	if r.refused != nil || o.version.ageLimits.timeout == 0 || seq != was.latest() {
		return
	}
	if !was.history.has(seq) {
		return
	}
	before, last := was.history.at(seq), x.in.history.at(seq)
	isLost := before.hasExcuse(true) && !last.hasExcuse(true) && !last.timedOut && last.t.To == before.t.To
	if due := o.version.timeoutDueAfter(last); isLost && due < o.judge.entry.now {
		o.judge.replaying = r
		x.excusesTimeout(seq, due)
		o.judge.replaying = nil
	}
}
