package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file finds the place of a step. Nothing in it changes the instance or the request.

// placeKind says where a step belongs. The kinds are in the order in which findPlace asks for them.
type placeKind uint8

const (
	// atMark: the step was missing, and belongs where its mark is.
	atMark placeKind = iota + 1
	// asBeginning: the request says or implies that it begins the instance, which exists.
	asBeginning
	// asTwin: a step of the history tells of the same event. The two become one step, which is judged again.
	asTwin
	// besideTwin: the request has such a twin, which cannot be judged again.
	besideTwin
	// beforeSteps: the step happened before some steps of the history.
	beforeSteps
	// nowhere: the step may have happened before some steps, and cannot pass them.
	nowhere
	// atEnd: the step happened last, or counts as if it had.
	atEnd
)

// placement is the place of a step, with all that the judge and fallBack need to know of it.
type placement struct {
	kind placeKind
	// evidence is what the step keeps at this place.
	evidence evidence
	// byTime is set if the time of the step decides its place, and replays if the steps after that place may be judged again.
	byTime, replays bool
	// near is set if the step is late only within the tolerance.
	near bool
	// crossesMigration is set if the replay would begin before a migration.
	crossesMigration bool
	// precedesFault is set if a step is nowhere because of mayPrecedeFault.
	precedesFault bool
	// untimed says whether untimed steps have overtaken the step.
	untimed overtaking
	// before has the steps that the step comes before. If those are out of reach, the steps after nearerBase will do; it may be nil.
	before     reach
	nearerBase *statev1.SavedState
	twin       twin
	// mark is nil unless the step was missing.
	mark *ownMark
}

// findPlace returns the best place for the step of a request.
func (w *stepWay) findPlace(req *request) (at placement) {
	if mark := w.markOf(req); mark != nil {
		at = w.placeAtMark(mark, req)
	} else {
		at = w.placeByEvidence(req)
	}
	at.keepToLevel(w.entry.level)
	return at
}

// placeByEvidence is findPlace for a step that has no mark, or no longer.
func (w *stepWay) placeByEvidence(req *request) (at placement) {
	at.kind, at.evidence = atEnd, req.evidence
	at.twin, at.untimed = w.compareWithUntimed(req)
	if at.twin.seq != 0 {
		at.kind = besideTwin
		return at
	}
	if !req.is(movable) {
		return at
	}
	at.byTime = true
	o, learned := w.cmd.GetObservation(), !w.judge.looksUp(w.p)
	if learned && o.GetReading() != nil { // tooOldFor has decided
		at.evidence = evidence{}
		return at
	}
	at.replays = !learned && !w.judge.changesRules(w.p, w.in, o.GetPast()) // a replay would not know of the change
	if at.replays && w.claimsBeginning(req) {
		at.kind = asBeginning
		return at
	}
	return w.placeAmongSteps(at, req)
}

// placeAmongSteps is the rest of placeByEvidence, for a step after the beginning.
func (w *stepWay) placeAmongSteps(at placement, req *request) placement {
	if at.replays {
		at = w.seekTwin(at, req)
	}
	if at.twin.seq != 0 {
		return at
	}
	in, p := w.in, w.p
	next := step{time: w.entry.now, given: req.given, evidence: at.evidence}
	when := next.when(in.seq+1, p.rules.tolerance)
	at.before = in.reachOf(&when, req, p.rules.tolerance, w.shard.mayFollowAdoption(w.rec, p, w.cmd, req), w.entry.level)
	at.evidence.mark(newest, at.before.newest)
	at.evidence.mark(movable, w.judge.looksUp(p))
	switch {
	case p.ruleSet.Follows() && !req.sourced && in.untimedAfter(when.Time):
		at.kind, at.near = nowhere, !in.untimedAfter(when.Time+when.Tolerance)
	case at.before.lowest != 0:
		return w.placeLate(at, when)
	case at.untimed.overtaken:
		at.kind, at.near = nowhere, !at.untimed.far
	case w.mayPrecedeFault(&next):
		at.kind, at.near, at.precedesFault = nowhere, true, true
	default:
		at.kind = atEnd
	}
	return at
}

// placeLate is the rest of placeAmongSteps, for a step that happened before others. The step keeps how far its clock may be wrong.
func (w *stepWay) placeLate(at placement, when timeline.Step) placement {
	at.kind = beforeSteps
	at.evidence.flags |= arrivedLate
	skew := time.Duration(w.cmd.GetObservation().GetReading().GetAllowedSkewMillis()) * time.Millisecond
	if int64(skew) > when.Tolerance && at.evidence.database == 0 {
		when.Tolerance = min(int64(skew), maxTime)
		at.evidence.editRare().ToleranceNanos = when.Tolerance
	}
	if at.before.suspect || w.p.predatesOrder {
		at.evidence.editRare().ToleranceNanos = maxTime
	}
	at.near = at.before.notAfter <= when.Time+when.Tolerance
	at.crossesMigration = at.replays && at.before.lowest <= w.in.migrated
	return at
}

// mayPrecedeFault reports whether a step may have happened before a faulty one that no replay can move: that step has no event time
// and arrived later, or is close. A step that is correct progress at the end stays there.
func (w *stepWay) mayPrecedeFault(next *step) bool {
	in, h, p, action := w.in, &w.in.history, w.p, w.cmd.GetAction()
	if !in.hasFindings() || next.happened() == 0 || next.rare.GetMisdated() {
		return false
	}
	when := next.when(in.seq+1, 0)
	oldest := h.firstWith(rareFixed, maxClose)
	for seq := in.seq; seq > 1 && seq >= oldest; seq-- {
		st := h.at(seq)
		old := st.when(seq, 0)
		if when.Follows(&old, true) {
			return false
		}
		overtook := st.untimed() && st.time > when.Time
		faulty := p.atFault(st) || in.trail.provedBy(seq) != nil
		if !faulty || st.t.Action == action {
			continue
		}
		closeAndFixed := !st.is(movable) && st.isCloseTo(next, w.judge.closeness(p, in))
		if overtook || closeAndFixed {
			progress := p.table().Targets(in.state, action)
			return len(progress) == 0 || slices.Contains(progress, in.state)
		}
	}
	return false
}
