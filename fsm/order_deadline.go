package fsm

import (
	"slices"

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
