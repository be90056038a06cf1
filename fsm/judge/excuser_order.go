package judge

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file excuses faults because the order of steps is not proved. There are three cases: a search for another order has given up, the
// step that would meet a deadline races with the step that opened it, or clocks may differ.
//
// A fault is undecided if a search for another order of the steps ran out of budget before it could prove or avoid the fault. The step at
// fault remembers that, and each replay makes a possible deviation of the fault.

// excuseUndecided adjusts r, the verdict on the step that a replay is judging. If r forbids the step, but a search for another order ran
// out of budget before it could prove that fault, it returns the verdict OK and gives the instance a possible deviation. Otherwise it
// returns r.
func (x FaultExcuser) excuseUndecided(r transitionVerdict) transitionVerdict {
	seq := x.Judge.replaying.judgingSeq
	if !x.In.hasUndecided(faultKey{seq: seq, kind: ledger.Step}) || !x.Version.forbids(&r.Step) {
		return r
	}
	x.addUndecidedDeviation(possible.OfStep(*r.judged, seq))
	return transitionVerdict{Step: Step{T: r.T, Verdict: typesv1.Verdict_VERDICT_OK}, judged: r.T}
}

// withoutUndecided returns res, what the rules found at the latest step, without the broken rules that a search for another order could not
// prove within its budget. These become possible deviations. wasBroken is the bit set of the rules that were broken before the step, which
// stay broken.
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

// leavesDeadlineUndecided excuses f, the finding of a missed deadline, if a search for another order could not prove it within its budget:
// the rules forget the deadline, and the instance gets a possible deviation. It reports whether it excused the finding.
func (x FaultExcuser) leavesDeadlineUndecided(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.In.hasUndecided(faultOf(f)) {
		return false
	}
	x.dropDeadline(f)
	x.addUndecidedDeviation(possible.OfFinding(f))
	return true
}

// leavesTimeoutUndecided makes a possible deviation of the transition timeout after the step seq, if a search for another order could not
// prove that fault within its budget. It reports whether it did so.
func (x FaultExcuser) leavesTimeoutUndecided(seq uint64) bool {
	if !x.In.hasUndecided(timeoutFault(seq)) {
		return false
	}
	if x.In.Rules != nil {
		x.In.Rules.IdleDue = 0
	}
	x.addUndecidedDeviation(x.Version.possibleTimeout(&x.In.History, seq, x.In.History.At(seq).T.To))
	return true
}

// addUndecidedDeviation gives the instance the possible deviation d, for a fault that a search for another order could not prove within its
// budget, unless a missing step is the reason for the doubt. It also flags the order of the instance's steps as unknown.
func (x FaultExcuser) addUndecidedDeviation(d *possible.Deviation) {
	r := x.Judge.replaying
	if r == nil || !r.excused.has(faultKey{seq: possible.Newest(d), kind: d.Kind, rule: d.Rule}) {
		x.addPossibleDeviation(d, possible.SearchLimit, false)
	}
	x.In.OrderUnknown = true
}

// Races. Suppose that the event times put a step just before the step that opens a deadline, although it would meet that deadline if it
// came just after. Nothing looks wrong until the deadline passes. By then a busy instance has had so many steps that no search for another
// order goes back far enough. So the deadline itself remembers that the two steps raced.

// maxRacingSteps bounds how many earlier steps are examined when a step opens a deadline, to find one that would meet the deadline and may
// really have happened later. If such a deadline is missed this many steps afterwards, or more, it is too far back for a search for another
// order, and becomes a possible deviation.
const maxRacingSteps = 64

// flagRaces flags each deadline that the latest step has opened (RuleDeadline.Unordered) if an earlier step would meet it, and the evidence
// does not prove the order of the two steps. If the deadline passes, it may then be only a possible deviation.
func (x FaultExcuser) flagRaces() {
	seq, h := x.In.Latest(), &x.In.History
	opened := rules.Opened(x.In.Rules, seq)
	if len(opened) == 0 || !h.At(seq).HasFlag(Movable) && !x.Judge.DoubtsLearnedOrder(x.Version) {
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

// leavesRaceUndecided excuses f, a missed deadline among the findings of res, if a step just before the one that opened the deadline would
// have met it, their order is not proved, and they lie too far back for a search for another order. The fault is stored as undecided, and
// becomes a possible deviation. It reports whether it excused the finding.
func (x FaultExcuser) leavesRaceUndecided(f *typesv1.Finding, res *rules.Result) bool {
	in, missed := x.In, faultOf(f)
	inReach := in.Seq-f.Seq < maxRacingSteps && in.History.Has(f.Seq-1) // a search also needs the step before the opening one
	isSearched := inReach && !x.Judge.DoubtsLearnedOrder(x.Version)
	if f.Withdrawn || !slices.Contains(res.Unordered, f) || isSearched {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	if r := x.Judge.replaying; r != nil && slices.ContainsFunc(r.requests, func(e ownAndImpliedSeq) bool { return e.seq == f.Seq }) {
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
	last := x.latestIfItMeets(f)
	if last == nil || !x.mayBeInTime(last, f.Seq, f.Deadline.AsTime().UnixNano()) {
		return false
	}
	x.dropDeadline(f)
	x.addSkewDeviation(possible.OfFinding(f))
	return true
}

// latestIfItMeets returns the latest step if f is the finding of a deadline that this step would meet if it were in time, and else nil.
func (x FaultExcuser) latestIfItMeets(f *typesv1.Finding) *Step {
	if f.Deadline == nil || f.Withdrawn || !x.In.History.Has(x.In.Latest()) {
		return nil
	}
	last := x.In.History.At(x.In.Latest())
	meets := f.Kind == rules.Timeout && !x.Version.Table().MakesNoProgress(*last.T) || slices.Contains(x.Version.RuleSet.Expects(f.Rule), last.T.Action)
	if !meets {
		return nil
	}
	return last
}

// excusesTimeoutBySkew makes a possible deviation of the transition timeout that ran out at the time due, if the step of req, which is
// about to be added, misses that time by no more than the senders' clocks may differ. It reports whether it did so.
func (x FaultExcuser) excusesTimeoutBySkew(req *StepRequest, due int64) bool {
	inTime := x.mayBeInTime(&Step{StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}, x.In.Latest(), due)
	if inTime {
		x.addSkewDeviation(x.Version.possibleTimeout(&x.In.History, x.In.Latest(), x.In.State))
	}
	return inTime
}

// mayBeInTime reports whether the step next may have missed a deadline only because of clock skew. The deadline ran out at the time due,
// and the step with the sequence number opener has opened it. That holds if one of the two steps is from an outbox that the other is not
// from, and next misses the deadline by no more than the tolerance.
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
