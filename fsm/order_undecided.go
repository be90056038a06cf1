package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A fault about which a search has given up is undecided. Its step remembers that, so that each replay makes a possible deviation of
// the fault, until another search decides it.

// isUndecided reports whether a search has given up about a fault, if that is one of the step.
func (e *orderEvidence) isUndecided(f faultKey) bool {
	return slices.ContainsFunc(e.extra.GetUndecided(), func(u *statev1.UndecidedFault) bool { return undecidedFault(f.seq, u) == f })
}

func undecidedFault(seq uint64, u *statev1.UndecidedFault) faultKey {
	return faultKey{seq, u.Kind, u.Rule, u.Key}
}

// hasUndecided reports whether a search has given up about a fault of an instance.
func (in *instance) hasUndecided(f faultKey) bool {
	return in.history.has(f.seq) && in.history.at(f.seq).isUndecided(f)
}

// hasUndecidedBefore reports whether one of the last steps in a saved state has an undecided fault.
func (in *instance) hasUndecidedBefore(base *statev1.SavedState) bool {
	h := &in.history
	for seq := max(base.Seq-min(base.Seq, maxProofReach*2), h.first); seq <= in.seq; seq++ {
		if len(h.at(seq).extra.GetUndecided()) > 0 && !h.comesAfter(base, seq) {
			return true
		}
	}
	return false
}

// timeoutFault returns the fault of the transition timeout after a step.
func timeoutFault(seq uint64) faultKey { return faultKey{seq: seq, kind: rules.Timeout} }

// leaveUndecided lets the step seq remember its own among some faults, and no others. A timeout that was undecided has passed.
func (st *step) leaveUndecided(seq uint64, faults []faultKey) {
	st.timedOut = st.timedOut || st.isUndecided(timeoutFault(seq))
	var own []*statev1.UndecidedFault
	for _, f := range faults {
		if f.seq == seq {
			own = append(own, &statev1.UndecidedFault{Kind: f.kind, Rule: f.rule, Key: f.key})
		}
	}
	if len(own)+len(st.extra.GetUndecided()) > 0 {
		st.editExtra().Undecided = own
	}
}

// nameUndecided gives the instance the possible deviation for an undecided fault.
func (x faultExcuser) nameUndecided(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.SearchLimit, false)
	x.in.orderUnknown = true
}

// excuseUndecided returns the ruling for a step of a replay, which has no verdict against it if its transition is undecided.
func (x faultExcuser) excuseUndecided(r transitionVerdict) transitionVerdict {
	seq := x.judge.replaying.judging
	if !x.in.hasUndecided(faultKey{seq: seq, kind: ledger.Step}) || !x.version.forbids(&r.step) {
		return r
	}
	x.nameUndecided(possible.OfStep(*r.judged, seq))
	return transitionVerdict{step: step{t: r.t, verdict: typesv1.Verdict_VERDICT_OK}, judged: r.t}
}

// withoutUndecided takes the undecided among the broken rules out of the result of the latest step.
func (x faultExcuser) withoutUndecided(res rules.Result, wasBroken uint64) rules.Result {
	var kept []*typesv1.Finding
	for _, f := range res.Findings {
		if f.Kind != rules.Broken || !x.in.hasUndecided(faultOf(f)) {
			kept = append(kept, f)
			continue
		}
		res.State.Broken &^= 1 << x.version.ruleSet.Index(f.Rule) &^ wasBroken
		x.nameUndecided(possible.OfFinding(f))
	}
	res.Findings = kept
	return res
}

// leavesDeadlineUndecided is excusesDeadline for a deadline that is undecided.
func (x faultExcuser) leavesDeadlineUndecided(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.in.hasUndecided(faultOf(f)) {
		return false
	}
	x.dropDeadline(f)
	x.nameUndecided(possible.OfFinding(f))
	return true
}

// leavesTimeoutUndecided is leavesDeadlineUndecided for the transition timeout after a step.
func (x faultExcuser) leavesTimeoutUndecided(seq uint64) bool {
	if !x.in.hasUndecided(timeoutFault(seq)) {
		return false
	}
	if x.in.rules != nil {
		x.in.rules.IdleDue = 0
	}
	x.nameUndecided(possible.OfTimeout(x.in.history.at(seq).t.To, seq))
	return true
}
