package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// If the times put a step just before the one whose deadline it meets, nothing is wrong until the deadline passes. A busy instance has
// gone far beyond the reach of a search by then. So the deadline itself remembers the race.

// maxRivals bounds the steps that a step is compared with when it opens a deadline.
const maxRivals = 64

// flagRaces marks the deadlines that the latest step has opened, if a close step before it would meet them.
func (x faultExcuser) flagRaces() {
	seq, h := x.in.latest(), &x.in.history
	opened := rules.Opened(x.in.rules, seq)
	if len(opened) == 0 || !h.at(seq).hasFlag(movable) {
		return
	}
	opener, near := h.at(seq), x.judge.orderTolerance(x.version, x.in)
	for before, n := h.before(seq), 0; before > 1 && n < maxRivals; before, n = h.before(before), n+1 {
		st := h.at(before)
		if st.hasFlag(newestSoFar) && !st.hasTimeOf(opener, near) {
			return
		}
		if !x.version.ruleSet.OpensFor(opener.t.Action, st.t.Action) || !st.isCloseTo(opener, near) {
			continue
		}
		own, other := opener.timelineStep(seq, 0), st.timelineStep(before, 0)
		if own.Follows(&other, seq > before) {
			continue
		}
		x.judge.ruleStepBuffer = rules.Step{Seq: before, Action: st.t.Action, Data: st.data, ID: x.in.id, Meta: x.in.meta, HeedsLeftOut: true}
		for _, d := range opened {
			d.Unordered = d.Unordered || x.version.ruleSet.WouldMeet(&x.judge.ruleStepBuffer, d)
		}
	}
}

// leavesRaceUndecided is leavesDeadlineUndecided for a deadline that remembers a race, and that no search can decide any more.
func (x faultExcuser) leavesRaceUndecided(f *typesv1.Finding, res *rules.Result) bool {
	in, missed := x.in, faultOf(f)
	inReach := in.seq-f.Seq < maxRivals && in.history.has(f.Seq-1) // a search also needs the steps before it
	if f.Withdrawn || !slices.Contains(res.Unordered, f) || inReach {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	if r := x.judge.replaying; r != nil && slices.ContainsFunc(r.requests, func(e historyRequest) bool { return e.seq == f.Seq }) {
		return false
	}
	if in.history.has(f.Seq) {
		st := *in.history.at(f.Seq)
		extra := st.editExtra()
		extra.Undecided = append(extra.Undecided, &statev1.UndecidedFault{Kind: missed.kind, Rule: missed.rule, Key: missed.key})
		in.history.set(f.Seq, st)
	}
	x.dropDeadline(f)
	x.nameUndecided(possible.OfFinding(f))
	return true
}

// The rows of an outbox have the clock of their database, which nothing corrects. So a deadline between a row and a step from elsewhere
// is missed for certain only by more than the tolerance.

// mayBeInTime reports whether only the clocks make a step late for the deadline of an earlier one.
func (x faultExcuser) mayBeInTime(next *step, opener uint64, due int64) bool {
	if !x.in.history.has(opener) || x.in.history.at(opener).outbox() == next.outbox() {
		return false
	}
	return next.eventTime > due && next.eventTime-due <= x.judge.orderTolerance(x.version, x.in).skew
}

// leavesToClocks is leavesDeadlineUndecided for a deadline that the latest step may have met.
func (x faultExcuser) leavesToClocks(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn || !x.in.history.has(x.in.latest()) {
		return false
	}
	last := x.in.history.at(x.in.latest())
	meets := f.Kind == rules.Timeout && !x.version.table().MakesNoProgress(*last.t) || slices.Contains(x.version.ruleSet.Expects(f.Rule), last.t.Action)
	if !meets || !x.mayBeInTime(last, f.Seq, f.Deadline.AsTime().UnixNano()) {
		return false
	}
	x.dropDeadline(f)
	x.nameSkewed(possible.OfFinding(f))
	return true
}

// leavesTimeoutToClocks is leavesToClocks for the transition timeout before a step that is about to be added.
func (x faultExcuser) leavesTimeoutToClocks(req *stepRequest, due int64) bool {
	inTime := x.mayBeInTime(&step{stepInput: req.stepInput, orderEvidence: req.orderEvidence}, x.in.latest(), due)
	if inTime {
		x.nameSkewed(possible.OfTimeout(x.in.state, x.in.latest()))
	}
	return inTime
}

func (x faultExcuser) nameSkewed(d *possible.Deviation) {
	x.addPossibleDeviation(d, possible.Clocks, false)
	x.in.orderUnknown = true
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
