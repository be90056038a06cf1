package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file finds the place of a step. Nothing in it changes the instance or the request.

// insertionKind says where a step belongs. The kinds are in the order in which findInsertionPoint asks for them.
type insertionKind uint8

const (
	// atMissingStep: the step was missing, and belongs where its mark is.
	atMissingStep insertionKind = iota + 1
	// asBeginning: the request says or implies that it begins the instance, which exists.
	asBeginning
	// asSameEvent: a step of the history tells of the same event. The two become one step, which is judged again.
	asSameEvent
	// besideSameEvent: the request has such a twin, which cannot be judged again.
	besideSameEvent
	// beforeSteps: the step happened before some steps of the history.
	beforeSteps
	// unreachable: the step may have happened before some steps, and cannot pass them.
	unreachable
	// atEnd: the step happened last, or counts as if it had.
	atEnd
)

// insertionPoint is the place of a step, with all that the judge and fallBack need to know of it.
type insertionPoint struct {
	kind insertionKind
	// evidence is what the step keeps at this place.
	evidence orderEvidence
	// byTime is set if the time of the step decides its place, and replays if the steps after that place may be judged again.
	byTime, replays bool
	// near is set if the step is late only within the tolerance.
	near bool
	// crossesMigration is set if the replay would begin before a migration.
	crossesMigration bool
	// precedesFault is set if a step is nowhere because of mayPrecedeFault.
	precedesFault bool
	// untimed says whether untimed steps have overtaken the step.
	untimed untimedOvertaking
	// before has the steps that the step comes before. If those are out of reach, the steps after nearerBase will do; it may be nil.
	before     overtakenSteps
	nearerBase *statev1.SavedState
	sameEvent  sameEventStep
	// missingStep is nil unless the step was missing.
	missingStep *arrivedMissingStep
}

// findInsertionPoint returns the best place for the step of a request.
func (p *stepPipeline) findInsertionPoint(req *stepRequest) (at insertionPoint) {
	if missingStep := p.missingStepFor(req); missingStep != nil {
		at = p.insertionAtMissingStep(missingStep, req)
	} else {
		at = p.insertionByEvidence(req)
	}
	at.keepToLevel(p.entry.level)
	return at
}

// insertionByEvidence is findInsertionPoint for a step that has no mark, or no longer.
func (p *stepPipeline) insertionByEvidence(req *stepRequest) (at insertionPoint) {
	at.kind, at.evidence = atEnd, req.orderEvidence
	at.sameEvent, at.untimed = p.compareWithUntimed(req)
	if at.sameEvent.seq != 0 {
		at.kind = besideSameEvent
		return at
	}
	if !req.hasFlag(movable) {
		return at
	}
	at.byTime = true
	o, learned := p.cmd.GetObservation(), !p.judge.looksUp(p.version)
	if learned && o.GetReading() != nil { // tooOldFor has decided
		at.evidence = orderEvidence{}
		return at
	}
	at.replays = !learned && !p.judge.changesRules(p.version, p.in, o.GetPast()) // a replay would not know of the change
	if at.replays && p.claimsBeginning(req) {
		at.kind = asBeginning
		return at
	}
	return p.insertionAmongSteps(at, req)
}

// insertionAmongSteps is the rest of insertionByEvidence, for a step after the beginning.
func (p *stepPipeline) insertionAmongSteps(at insertionPoint, req *stepRequest) insertionPoint {
	if at.replays {
		at = p.findSameEventStep(at, req)
	}
	if at.sameEvent.seq != 0 {
		return at
	}
	in, version := p.in, p.version
	next := step{time: p.entry.now, stepInput: req.stepInput, orderEvidence: at.evidence}
	when := next.timelineStep(in.seq+1, version.ageLimits.tolerance)
	at.before = in.stepsOvertakenBy(&when, req, version.ageLimits.tolerance, p.shard.mayFollowAdoption(p.rec, version, p.cmd, req), p.entry.level)
	at.evidence.setFlag(newestSoFar, at.before.newest)
	at.evidence.setFlag(movable, p.judge.looksUp(version))
	switch {
	case version.ruleSet.Follows() && !req.sourced && in.untimedAfter(when.Time):
		at.kind, at.near = unreachable, !in.untimedAfter(when.Time+when.Tolerance)
	case at.before.lowest != 0:
		return p.insertionOfLateStep(at, when)
	case at.untimed.overtaken:
		at.kind, at.near = unreachable, !at.untimed.far
	case p.mayPrecedeFault(&next):
		at.kind, at.near, at.precedesFault = unreachable, true, true
	default:
		at.kind = atEnd
	}
	return at
}

// insertionOfLateStep is the rest of insertionAmongSteps, for a step that happened before others. The step keeps how far its clock may be wrong.
func (p *stepPipeline) insertionOfLateStep(at insertionPoint, when timeline.Step) insertionPoint {
	at.kind = beforeSteps
	at.evidence.flags |= arrivedLate
	skew := time.Duration(p.cmd.GetObservation().GetReading().GetAllowedSkewMillis()) * time.Millisecond
	if int64(skew) > when.Tolerance && at.evidence.database == 0 {
		when.Tolerance = min(int64(skew), maxTime)
		at.evidence.editExtra().ToleranceNanos = when.Tolerance
	}
	if at.before.suspect || p.version.predatesOrder {
		at.evidence.editExtra().ToleranceNanos = maxTime
	}
	at.near = at.before.notAfter <= when.Time+when.Tolerance
	at.crossesMigration = at.replays && at.before.lowest <= p.in.migrated
	return at
}

// mayPrecedeFault reports whether a step may have happened before a faulty one that no replay can move: that step has no event time
// and arrived later, or is close. A step that is correct progress at the end stays there.
func (p *stepPipeline) mayPrecedeFault(next *step) bool {
	in, h, version, action := p.in, &p.in.history, p.version, p.cmd.GetAction()
	if !in.hasFindings() || next.happened() == 0 || next.extra.GetMisdated() {
		return false
	}
	when := next.timelineStep(in.seq+1, 0)
	oldest := h.firstWith(featureFixed, maxClose)
	for seq := in.seq; seq > 1 && seq >= oldest; seq-- {
		st := h.at(seq)
		old := st.timelineStep(seq, 0)
		if when.Follows(&old, true) {
			return false
		}
		overtook := st.untimed() && st.time > when.Time
		faulty := version.atFault(st) || in.run.provedBy(seq) != nil
		if !faulty || st.t.Action == action {
			continue
		}
		closeAndFixed := !st.hasFlag(movable) && st.isCloseTo(next, p.judge.orderTolerance(version, in))
		if overtook || closeAndFixed {
			progress := version.table().Targets(in.state, action)
			return len(progress) == 0 || slices.Contains(progress, in.state)
		}
	}
	return false
}
