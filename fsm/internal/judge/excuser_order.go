package judge

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file excuses faults because the order of steps is not proved. There are three cases: undecided faults, races and clock skew.
//
// A fault is undecided if a search for a better order has given up about it. Its step remembers that, and each replay makes a possible
// deviation of the fault.

// excuseUndecided returns r, the verdict on the step that a replay is judging. But if r forbids the step, and a search has given up about
// that fault, it returns the verdict OK, and gives the instance a possible deviation.
func (x FaultExcuser) excuseUndecided(r transitionVerdict) transitionVerdict {
	seq := x.Judge.replaying.judgingSeq
	if !x.In.hasUndecided(faultKey{seq: seq, kind: ledger.Step}) || !x.Version.forbids(&r.Step) {
		return r
	}
	x.addUndecidedDeviation(possible.OfStep(*r.judged, seq))
	return transitionVerdict{Step: Step{T: r.T, Verdict: typesv1.Verdict_VERDICT_OK}, judged: r.T}
}

// withoutUndecided returns res, what the rules found at the latest step, without the broken rules about which a search has given up. These
// become possible deviations. wasBroken is the bit set of the rules that were broken before the step, which stay broken.
func (x FaultExcuser) withoutUndecided(res rules.Result, wasBroken uint64) rules.Result {
	var kept []*typesv1.Finding
	for _, f := range res.Findings {
		if f.Kind != rules.Broken || !x.In.hasUndecided(faultOf(f)) {
			kept = append(kept, f)
			continue
		}
		res.State.Broken &^= 1 << x.Version.RuleSet.Index(f.Rule) &^ wasBroken
		x.addUndecidedDeviation(possible.OfFinding(f))
	}
	res.Findings = kept
	return res
}

// leavesDeadlineUndecided excuses f, the finding of a missed deadline, if a search has given up about it: the rules forget the deadline,
// and the instance gets a possible deviation. It reports whether it did.
func (x FaultExcuser) leavesDeadlineUndecided(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.In.hasUndecided(faultOf(f)) {
		return false
	}
	x.dropDeadline(f)
	x.addUndecidedDeviation(possible.OfFinding(f))
	return true
}

// leavesTimeoutUndecided makes a possible deviation of the transition timeout after the step seq, if a search has given up about that
// fault. It reports whether it did.
func (x FaultExcuser) leavesTimeoutUndecided(seq uint64) bool {
	if !x.In.hasUndecided(timeoutFault(seq)) {
		return false
	}
	if x.In.Rules != nil {
		x.In.Rules.IdleDue = 0
	}
	x.addUndecidedDeviation(possible.OfTimeout(x.In.History.At(seq).T.To, seq))
	return true
}

// addUndecidedDeviation gives the instance the possible deviation d for a fault about which a search has given up, and flags its order as
// unknown.
func (x FaultExcuser) addUndecidedDeviation(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.SearchLimit, false)
	x.In.OrderUnknown = true
}

// Races. If the times put a step just before the one whose deadline it would meet, nothing is wrong until the deadline passes. A busy
// instance has gone far beyond the reach of a search by then. So the deadline itself remembers the race.

// maxRacingSteps bounds the earlier steps that a step is compared with when it opens a deadline. A race that lies as many steps back counts
// as beyond the reach of a search.
const maxRacingSteps = 64

// flagRaces sets Unordered in each deadline that the latest step has opened, if a step before it would meet the deadline, and the evidence
// does not prove the order of the two.
func (x FaultExcuser) flagRaces() {
	seq, h := x.In.Latest(), &x.In.History
	opened := rules.Opened(x.In.Rules, seq)
	if len(opened) == 0 || !h.At(seq).HasFlag(Movable) {
		return
	}
	opener, tolerance := h.At(seq), x.Judge.CloseStepCriteria(x.Version, x.In)
	for before, n := h.Before(seq), 0; before > 1 && n < maxRacingSteps; before, n = h.Before(before), n+1 {
		st := h.At(before)
		if st.HasFlag(NewestSoFar) && !st.hasNearTime(opener, tolerance) {
			return
		}
		if !x.Version.RuleSet.OpensFor(opener.T.Action, st.T.Action) || !st.IsCloseTo(opener, tolerance) {
			continue
		}
		own, other := opener.TimelineStep(seq, 0), st.TimelineStep(before, 0)
		if own.Follows(&other, seq > before) {
			continue
		}
		x.Judge.ruleStepBuffer = rules.Step{Seq: before, Action: st.T.Action, Data: st.Data, ID: x.In.ID, Meta: x.In.Meta, HeedsLeftOut: true}
		for _, d := range opened {
			d.Unordered = d.Unordered || x.Version.RuleSet.WouldMeet(&x.Judge.ruleStepBuffer, d)
		}
	}
}

// leavesRaceUndecided excuses f, a missed deadline among the findings of res, if a step that raced with its opening step would have met it,
// and these steps lie too far back for a search to decide. The fault becomes undecided, and a possible deviation. It reports whether it
// did.
func (x FaultExcuser) leavesRaceUndecided(f *typesv1.Finding, res *rules.Result) bool {
	in, missed := x.In, faultOf(f)
	inReach := in.Seq-f.Seq < maxRacingSteps && in.History.Has(f.Seq-1) // a search also needs the steps before it
	if f.Withdrawn || !slices.Contains(res.Unordered, f) || inReach {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	if r := x.Judge.replaying; r != nil && slices.ContainsFunc(r.requests, func(e requestSeqs) bool { return e.seq == f.Seq }) {
		return false
	}
	if in.History.Has(f.Seq) {
		st := *in.History.At(f.Seq)
		extra := st.EditExtra()
		extra.Undecided = append(extra.Undecided, &statev1.UndecidedFault{Kind: missed.kind, Rule: missed.rule, Key: missed.key})
		in.History.Set(f.Seq, st)
	}
	x.dropDeadline(f)
	x.addUndecidedDeviation(possible.OfFinding(f))
	return true
}

// Clock skew. The rows of an outbox have the clock of their database, which nothing corrects. So a deadline between such a row and a step
// from elsewhere is missed for certain only if it is missed by more than the tolerance.

// excusesDeadlineBySkew excuses f, the finding of a missed deadline or of a state's timeout, if the latest step would meet it, and is late
// by no more than the clocks may differ. The instance gets a possible deviation. It reports whether it excused the finding.
func (x FaultExcuser) excusesDeadlineBySkew(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.In.History.Has(x.In.Latest()) {
		return false
	}
	last := x.In.History.At(x.In.Latest())
	meets := f.Kind == rules.Timeout && !x.Version.Table().MakesNoProgress(*last.T) || slices.Contains(x.Version.RuleSet.Expects(f.Rule), last.T.Action)
	if !meets || !x.mayBeInTime(last, f.Seq, f.Deadline.AsTime().UnixNano()) {
		return false
	}
	x.dropDeadline(f)
	x.addSkewDeviation(possible.OfFinding(f))
	return true
}

// excusesTimeoutBySkew makes a possible deviation of the transition timeout that ended at due, if the request, whose step is about to be
// added, is late by no more than the clocks may differ. It reports whether it did.
func (x FaultExcuser) excusesTimeoutBySkew(req *StepRequest, due int64) bool {
	inTime := x.mayBeInTime(&Step{StepInput: req.StepInput, OrderEvidence: req.OrderEvidence}, x.In.Latest(), due)
	if inTime {
		x.addSkewDeviation(possible.OfTimeout(x.In.State, x.In.Latest()))
	}
	return inTime
}

// mayBeInTime reports whether clock skew alone may make the step next late for a deadline at due, which the step opener has opened: one of
// the two is from an outbox that the other is not from, and next is late by no more than the tolerance.
func (x FaultExcuser) mayBeInTime(next *Step, opener uint64, due int64) bool {
	if !x.In.History.Has(opener) || x.In.History.At(opener).outbox() == next.outbox() {
		return false
	}
	return next.EventTime > due && next.EventTime-due <= x.Judge.CloseStepCriteria(x.Version, x.In).skew
}

// addSkewDeviation gives the instance the possible deviation d for a fault that clock skew would explain, and flags its order as unknown.
func (x FaultExcuser) addSkewDeviation(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.Clocks, false)
	x.In.OrderUnknown = true
}
