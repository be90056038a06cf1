package fsm

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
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

// keepToLevel turns today's place of a step into the one that a released level has found.
func (at *insertionPoint) keepToLevel(level uint32) {
	if level < feature.AfterAllInReach {
		at.nearerBase = nil
	}
	if level < feature.StoppedByMigration {
		at.crossesMigration = false
	}
	if level < feature.MissingSteps && at.precedesFault {
		at.kind, at.precedesFault = atEnd, false
	}
}

// gatherEvidence returns what a request tells about when its step happened.
func (p *stepPipeline) gatherEvidence(req *stepRequest) orderEvidence {
	if !p.judge.heedsOrder(p.version) || p.in.rules.GetEventClock() {
		return orderEvidence{}
	}
	e := evidenceOf(p.cmd, req, p.entry.now)
	if !e.hasFlag(movable) || p.omits.misdating {
		return e
	}
	dated := stepRequest{stepInput: req.stepInput, arrived: req.arrived, orderEvidence: e}
	dated.flagIfMisdated(p.version, p.in)
	return dated.orderEvidence
}

// fallBack returns the next best place for a step that has not got the one that was tried. No place comes twice, and besideSameEvent and
// atEnd are never out of reach. req has the evidence as it was gathered.
func (p *stepPipeline) fallBack(tried insertionPoint, req stepRequest) insertionPoint {
	next := tried
	switch tried.kind {
	case atMissingStep:
		next = p.fallBackFromMissingStep(tried, &req)
	case asBeginning: // the request is no beginning, or it also has a step
		next = p.insertionAmongSteps(tried, &req)
	case asSameEvent:
		next.kind = besideSameEvent
	case beforeSteps:
		p.shard.keepAdoption(p.rec)
		next.kind = unreachable
		next.near = tried.near && !tried.crossesMigration // without the migration, the order by time would have been checked
	case unreachable: // the step does no harm at the end
		req.orderEvidence = p.version.uninsertedEvidence(tried.evidence)
		next = insertionPoint{kind: atEnd, evidence: req.orderEvidence}
		if tried.missingStep != nil { // nobody has looked for an untimed twin yet
			next = p.insertionByEvidence(&req)
		}
	}
	next.keepToLevel(p.entry.level)
	return next
}

// fallBackFromMissingStep is fallBack for a step that was missing. Its mark ends, unless the mark has excused a finding that cannot be judged
// again.
func (p *stepPipeline) fallBackFromMissingStep(tried insertionPoint, req *stepRequest) insertionPoint {
	switch {
	case tried.nearerBase != nil:
		tried.before, tried.nearerBase = stepsAfterSavedState(tried.nearerBase), nil
		return tried
	case tried.missingStep.followed && tried.missingStep.excused:
		return insertionPoint{kind: unreachable, evidence: req.orderEvidence, near: true, missingStep: tried.missingStep}
	}
	p.removeMissingStep(tried.missingStep)
	return p.insertionByEvidence(req)
}

// untimedOvertaking says whether an untimed step has arrived after a record happened. far is set if by more than the tolerance.
type untimedOvertaking struct{ overtaken, far bool }

// compareWithUntimed compares a record with the untimed steps of services, or such a step with the records.
func (p *stepPipeline) compareWithUntimed(req *stepRequest) (found sameEventStep, by untimedOvertaking) {
	rec, in, version := p.rec, p.in, p.version
	ofService := !req.sourced && req.eventTime == 0 && rec.positions != nil
	ofRecord := req.sourced && req.eventTime != 0 && rec.sharedWithService()
	if !ofService && !ofRecord {
		return found, by
	}
	if !p.judge.reordersSteps(version, in) || !mayMove(p.cmd) {
		return found, by
	}
	next := p.judge.askedStep(version, in, p.cmd, req)
	if ofService {
		next.eventTime = req.arrived
		found.seq = version.sameEventStepOf(in, &next)
	} else {
		found.seq, by = p.passUntimed(&next)
	}
	if found.seq != 0 {
		stored := in.history.at(found.seq)
		found.differs = version.ruleSet.Differ(stored.t.Action, stored.data, req.data)
	}
	return found, by
}

// passUntimed goes back through the untimed steps that may have happened after the step of a record. twin is 0 if none tells of the
// same event.
func (p *stepPipeline) passUntimed(next *step) (sameEvent uint64, by untimedOvertaking) {
	in, version := p.in, p.version
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := *in.history.at(seq)
		after := st.time - next.happened()
		if after < -version.ageLimits.tolerance {
			break
		}
		if st.t.From == "" { // nothing comes before the beginning
			begins := p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.t.Action == ""
			unmatched := by.overtaken && !st.hasFlag(reportedTwice|ofSource)
			if begins && unmatched && next.t.To == st.t.To {
				sameEvent = seq
			}
			break
		}
		if !st.untimed() {
			continue
		}
		near := after <= version.ageLimits.tolerance
		moved := st.t.From != st.t.To
		if moved || st.t.Action != next.t.Action { // two refunds give the same states and sums in either order
			by.overtaken = by.overtaken || after > 0
			by.far = by.far || !near
		}
		alike := moved || near && next.t.Action != ""
		st.setFlag(namedState, true)
		if alike && !st.hasFlag(reportedTwice) && version.sameEvent(next, &st) {
			sameEvent = seq
		}
	}
	return sameEvent, by
}

// missingStepFor returns the mark for the step of a request, or nil.
func (p *stepPipeline) missingStepFor(req *stepRequest) *arrivedMissingStep {
	in, c := p.in, p.cmd
	if len(in.missing) == 0 {
		return nil
	}
	like := newMissingStep(c, "", req.arrived)
	if i := findSkipped(in.missing, c); i >= 0 {
		like = in.missing[i]
	}
	i := in.missing.Find(like)
	if i < 0 && in.missing.Unnamed() && c.GetRequestId() != "" { // the action of a malformed step was unreadable
		like = &statev1.MissingStep{Request: unnamedRequest(c.GetRequestId())}
		i = in.missing.Find(like)
	}
	if i < 0 {
		return nil
	}
	late := in.missing[i].Reason == missingstep.Cause || in.history.has(in.latest()) && req.precedes(in.history.at(in.latest()))
	if !late && missingstep.OnlySameTime(in.missing[i], like) && p.version.ruleSet.Counts(c.GetAction()) { // the postings of a transaction share a time
		return nil
	}
	first := faultExcuser{p.judge, p.version, p.rec.key, in}.firstAfter(in.missing[i])
	return &arrivedMissingStep{index: i, first: first, followed: first <= in.seq, excused: in.possible.GetExcused(), late: late}
}

// insertionAtMissingStep is findInsertionPoint for a step that was missing.
func (p *stepPipeline) insertionAtMissingStep(missingStep *arrivedMissingStep, req *stepRequest) insertionPoint {
	in := p.in
	at := insertionPoint{kind: atMissingStep, evidence: req.orderEvidence, missingStep: missingStep}
	matters := missingStep.followed || missingStep.excused
	at.replays = matters && req.hasFlag(movable) && p.judge.reordersSteps(p.version, in)
	if !at.replays {
		return at
	}
	at.evidence.setFlag(arrivedLate, missingStep.late)
	at.before = overtakenSteps{lowest: missingStep.first, rank: in.firstRankFrom(missingStep.first)}
	bases := in.savedStatesBefore(at.before.rank)
	if len(bases) > 0 { // a saved state may have lost a deadline that the mark has excused
		at.before = stepsAfterSavedState(bases[0])
	}
	if len(bases) > 1 { // the step itself may push the oldest state out of reach
		at.nearerBase = bases[1]
	}
	return p.findSameEventStep(at, req)
}

// removeMissingStep ends the mark of a step without judging the steps after it again.
func (p *stepPipeline) removeMissingStep(missingStep *arrivedMissingStep) {
	in := p.in
	if missingStep.followed {
		in.blockReplay()
	}
	in.missing = in.missing.Without(missingStep.index)
	if len(in.missing) == 0 {
		in.possible = missingstep.Crossing{}.After(in.possible, "")
	}
	p.shard.storeRecord(p.rec)
}

// keepMissingStep keeps the mark of a step for the findings that it has excused. No further step can end the mark.
func (p *stepPipeline) keepMissingStep(missingStep *arrivedMissingStep) {
	p.in.missing = p.in.missing.Anonymous(missingStep.index)
	p.shard.storeRecord(p.rec)
}

// fitMissingStepsToVersions lets each mark with a version end after the steps with lower versions, and before the first stored step with a higher
// one. Until those have come, only the arrival of a mark bounds it, which may be long after the steps of a backlog.
func (p *stepPipeline) fitMissingStepsToVersions(req *stepRequest) {
	if p.entry.level < feature.OneStep || p.cmd.Version == nil || req.eventTime == 0 {
		return
	}
	in, at := p.in, min(req.eventTime, req.arrived)
	for i, m := range in.missing {
		until := m.Until
		switch {
		case m.Version == nil, m.EventTime == 0:
		case *p.cmd.Version <= *m.Version:
			until = max(until, at)
		case (faultExcuser{in: in}).since(in.latest()) <= until:
			until = min(until, in.latestTimeOf(m, p.version.ageLimits.tolerance))
		}
		if until != m.Until {
			in.missing = slices.Clone(in.missing)
			in.missing[i] = proto.CloneOf(m)
			in.missing[i].Until = until
			p.shard.storeRecord(p.rec)
		}
	}
}

// stepsAfterSavedState returns the reach of all steps after a saved state.
func stepsAfterSavedState(base *statev1.SavedState) overtakenSteps {
	return overtakenSteps{lowest: firstSeqAfter(base), rank: base.Seq + 1}
}
