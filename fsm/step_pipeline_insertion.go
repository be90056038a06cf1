package fsm

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// insertionPoint says where in the history of its instance a new step belongs, with all that is needed to judge the step there, or to fall
// back to the next best point. Finding one changes neither the instance nor the request.
//
// Take a history with pack at 10:02. For "ship, at 10:03" the kind is atEnd. For "pay, at 10:01" it is beforeSteps, and overtaken has the
// rank of pack. If no replay reaches that rank, the next point is unreachable: pay is then dropped, or goes atEnd if it does no harm there.
type insertionPoint struct {
	kind insertionKind
	// evidence is the order evidence that the step keeps in the history if it goes to this point.
	evidence judge.OrderEvidence
	// byTime is set if the time of the step decides its rank. mayReplay is set if the steps after that rank may be judged again.
	byTime, mayReplay bool
	// withinTolerance is set if the step is late by no more than the clocks may differ.
	withinTolerance bool
	// crossesMigration is set if the replay would begin before a migration.
	crossesMigration bool
	// precedesFault is set if the kind is unreachable because the step may have happened before a faulty step that no replay can move.
	precedesFault bool
	// untimed says whether steps without an event time have overtaken the step.
	untimed untimedStepConflict
	// overtaken has the stored steps that the new step comes before. If no replay reaches them, it will do to replay the steps after
	// nearerSavedState, which may be nil.
	overtaken        judge.OvertakenSteps
	nearerSavedState *statev1.SavedState
	// sameEvent is the stored step that tells of the same event, if there is one.
	sameEvent sameEventStep
	// missingStep is the entry that has recorded the step as missing, or nil if there is none.
	missingStep *judge.ArrivedMissingStep
}

// insertionKind is the kind of an insertion point, which decides how a step is judged there. The kinds are in the order in which
// findInsertionPoint tries them.
type insertionKind uint8

const (
	// atMissingStep: the step was recorded as missing, and belongs where that entry lies.
	atMissingStep insertionKind = iota + 1
	// asBeginning: the request says or implies that it begins the instance, although that exists already.
	asBeginning
	// asSameEvent: a step of the history tells of the same event. The two become one step, which is judged again.
	asSameEvent
	// besideSameEvent: a step of the history tells of the same event, but cannot be judged again. The request adds no step.
	besideSameEvent
	// beforeSteps: the step happened before some steps of the history.
	beforeSteps
	// unreachable: the step may have happened before some stored steps, but no replay can put it there.
	unreachable
	// atEnd: the step happened last, or counts as if it had.
	atEnd
)

// findInsertionPoint returns the best insertion point for the step of a request: that of its entry if the step was missing, or else the one
// that its order evidence gives. It changes neither the instance nor the request.
func (p *stepPipeline) findInsertionPoint(req *judge.StepRequest) (at insertionPoint) {
	if missingStep := p.missingStepFor(req); missingStep != nil {
		at = p.insertionAtMissingStep(missingStep, req)
	} else {
		at = p.insertionByEvidence(req)
	}
	at.restrictToLevel(p.entry.Level)
	return at
}

// insertionByEvidence returns the insertion point that the order evidence gives a step which has no entry as a missing step. A step without
// evidence goes to the end, unless a stored step tells of the same event.
func (p *stepPipeline) insertionByEvidence(req *judge.StepRequest) (at insertionPoint) {
	at.kind, at.evidence = atEnd, req.OrderEvidence
	at.sameEvent, at.untimed = p.compareWithUntimed(req)
	if at.sameEvent.seq != 0 {
		at.kind = besideSameEvent
		return at
	}
	if !req.HasFlag(judge.Movable) {
		return at
	}
	at.byTime = true
	o, learned := p.cmd.GetObservation(), !p.judge.LooksUp(p.version)
	if learned && o.GetReading() != nil { // Shard.isTooFarBehind has decided that the record is not too late
		at.evidence = judge.OrderEvidence{}
		return at
	}
	at.mayReplay = !learned && !p.judge.ChangesRuleState(p.version, p.in, o.GetPast()) // a replay would not know of the change
	if at.mayReplay && p.claimsBeginning(req) {
		at.kind = asBeginning
		return at
	}
	return p.insertionAmongSteps(at, req)
}

// insertionAmongSteps completes the insertion point at for a step that comes after the beginning. It looks for a stored step of the same
// event, and then for stored steps that happened later.
func (p *stepPipeline) insertionAmongSteps(at insertionPoint, req *judge.StepRequest) insertionPoint {
	if at.mayReplay {
		at = p.findSameEventStep(at, req)
	}
	if at.sameEvent.seq != 0 {
		return at
	}
	in, version := p.in, p.version
	next := judge.Step{Time: p.entry.Now, StepInput: req.StepInput, OrderEvidence: at.evidence}
	when := next.TimelineStep(in.Seq+1, version.TimeSettings.Tolerance)
	at.overtaken = in.StepsOvertakenBy(&when, req, version.TimeSettings.Tolerance, p.shard.mayFollowAdoption(p.rec, version, p.cmd, req), p.entry.Level)
	at.evidence.SetFlag(judge.NewestSoFar, at.overtaken.IsNewest)
	at.evidence.SetFlag(judge.Movable, p.judge.LooksUp(version))
	switch {
	case version.RuleSet.Follows() && !req.Sourced && in.UntimedAfter(when.Time):
		at.kind, at.withinTolerance = unreachable, !in.UntimedAfter(when.Time+when.Tolerance)
	case at.overtaken.LowestSeq != 0:
		return p.insertionOfLateStep(at, when)
	case at.untimed.overtaken:
		at.kind, at.withinTolerance = unreachable, !at.untimed.beyondTolerance
	case p.mayPrecedeFault(&next):
		at.kind, at.withinTolerance, at.precedesFault = unreachable, true, true
	default:
		at.kind = atEnd
	}
	return at
}

// insertionOfLateStep completes the insertion point at for a step that happened before the stored steps in at.overtaken. when has the
// step's times. The step's evidence keeps how far its clock may be wrong, if that is more than the specification's tolerance.
func (p *stepPipeline) insertionOfLateStep(at insertionPoint, when timeline.Step) insertionPoint {
	at.kind = beforeSteps
	at.evidence.Flags |= judge.ArrivedLate
	skew := time.Duration(p.cmd.GetObservation().GetReading().GetAllowedSkewMillis()) * time.Millisecond
	if int64(skew) > when.Tolerance && at.evidence.Database == 0 {
		when.Tolerance = min(int64(skew), machine.MaxTime)
		at.evidence.EditExtra().ToleranceNanos = when.Tolerance
	}
	if at.overtaken.ClockSuspect || p.version.PredatesOrder {
		at.evidence.EditExtra().ToleranceNanos = machine.MaxTime
	}
	at.withinTolerance = at.overtaken.NotAfter <= when.Time+when.Tolerance
	at.crossesMigration = at.mayReplay && at.overtaken.LowestSeq <= p.in.Migrated
	return at
}

// mayPrecedeFault reports whether a new step may have happened before a faulty step that no replay can move: the faulty step has no event
// time and arrived later, or the two are close. It reports false for a step that is correct progress at the end, which stays there.
func (p *stepPipeline) mayPrecedeFault(next *judge.Step) bool {
	in, h, version, action := p.in, &p.in.History, p.version, p.cmd.GetAction()
	if !in.HasFindings() || next.Happened() == 0 || next.Extra.GetMisdated() {
		return false
	}
	when := next.TimelineStep(in.Seq+1, 0)
	oldest := h.ScanStartFor(judge.PropertyUnmovable, judge.MaxCloseSteps)
	for seq := in.Seq; seq > 1 && seq >= oldest; seq-- {
		st := h.At(seq)
		old := st.TimelineStep(seq, 0)
		if when.Follows(&old, true) {
			return false
		}
		overtook := st.Untimed() && st.Time > when.Time
		faulty := version.AtFault(st) || in.Run.ViolationProvedBy(seq) != nil
		if !faulty || st.T.Action == action {
			continue
		}
		closeAndFixed := !st.HasFlag(judge.Movable) && st.IsCloseTo(next, p.judge.CloseStepCriteria(version, in))
		if overtook || closeAndFixed {
			progress := version.Table().Targets(in.State, action)
			return len(progress) == 0 || slices.Contains(progress, in.State)
		}
	}
	return false
}

// untimedStepConflict says whether a source's record was overtaken: a step without an event time arrived after the record had happened, and
// before the record arrived. beyondTolerance is set if the clock tolerance does not cover that difference.
type untimedStepConflict struct{ overtaken, beyondTolerance bool }

// compareWithUntimed relates a source's record to the stored steps that programs have sent without an event time, or such a step to the
// stored records. It returns the stored step of the same event, if any, and whether steps without an event time have overtaken the record.
// Both results are zero for any other request.
func (p *stepPipeline) compareWithUntimed(req *judge.StepRequest) (found sameEventStep, by untimedStepConflict) {
	rec, in, version := p.rec, p.in, p.version
	ofService := !req.Sourced && req.EventTime == 0 && rec.Positions != nil
	ofRecord := req.Sourced && req.EventTime != 0 && rec.SharedWithService()
	if !ofService && !ofRecord {
		return found, by
	}
	if !p.judge.ReordersSteps(version, in) || !judge.MayMove(p.cmd) {
		return found, by
	}
	next := p.judge.RequestedStep(version, in, p.cmd, req)
	if ofService {
		next.EventTime = req.Arrived
		found.seq = version.SameEventStepOf(in, &next)
	} else {
		found.seq, by = p.scanUntimedSteps(&next)
	}
	if found.seq != 0 {
		stored := in.History.At(found.seq)
		found.differs = version.RuleSet.Differ(stored.T.Action, stored.Data, req.Data)
	}
	return found, by
}

// scanUntimedSteps goes back through the steps without an event time that may have happened after next, the step of a source's record. It
// returns the sequence number of the one that tells of the same event, or 0, and whether they have overtaken the record.
func (p *stepPipeline) scanUntimedSteps(next *judge.Step) (sameEvent uint64, by untimedStepConflict) {
	in, version := p.in, p.version
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		st := *in.History.At(seq)
		after := st.Time - next.Happened()
		if after < -version.TimeSettings.Tolerance {
			break
		}
		if st.T.From == "" { // nothing comes before the beginning
			begins := p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.T.Action == ""
			unmatched := by.overtaken && !st.HasFlag(judge.ReportedTwice|judge.FromSource)
			if begins && unmatched && next.T.To == st.T.To {
				sameEvent = seq
			}
			break
		}
		if !st.Untimed() {
			continue
		}
		near := after <= version.TimeSettings.Tolerance
		moved := st.T.From != st.T.To
		if moved || st.T.Action != next.T.Action { // two refunds give the same states and sums in either order
			by.overtaken = by.overtaken || after > 0
			by.beyondTolerance = by.beyondTolerance || !near
		}
		alike := moved || near && next.T.Action != ""
		st.SetFlag(judge.NamedState, true)
		if alike && !st.HasFlag(judge.ReportedTwice) && version.SameEvent(next, &st) {
			sameEvent = seq
		}
	}
	return sameEvent, by
}

// missingStepFor returns the entry that has recorded the step of a request as missing, or nil if there is none.
func (p *stepPipeline) missingStepFor(req *judge.StepRequest) *judge.ArrivedMissingStep {
	in, c := p.in, p.cmd
	if len(in.Missing) == 0 {
		return nil
	}
	like := judge.NewMissingStep(c, "", req.Arrived)
	if i := findSkipped(in.Missing, c); i >= 0 {
		like = in.Missing[i]
	}
	i := in.Missing.Find(like)
	if i < 0 && in.Missing.Unnamed() && c.GetRequestId() != "" { // the action of a malformed step was unreadable
		like = &statev1.MissingStep{Request: unnamedRequestHash(c.GetRequestId())}
		i = in.Missing.Find(like)
	}
	if i < 0 {
		return nil
	}
	late := in.Missing[i].Reason == missingstep.Cause || in.History.Has(in.Latest()) && req.Precedes(in.History.At(in.Latest()))
	if !late && missingstep.OnlySameTime(in.Missing[i], like) && p.version.RuleSet.Counts(c.GetAction()) { // the postings of a transaction share a time
		return nil
	}
	first := judge.FaultExcuser{Judge: p.judge, Version: p.version, Key: p.rec.Key, In: in}.FirstSeqAfterMissing(in.Missing[i])
	return &judge.ArrivedMissingStep{Index: i, FirstFollowing: first, Followed: first <= in.Seq, Excused: in.Possible.GetExcused(), Late: late}
}

// insertionAtMissingStep returns the insertion point for a step that was missing and has arrived after all. If its entry can have mattered,
// the replay begins at the oldest saved state in reach.
func (p *stepPipeline) insertionAtMissingStep(missingStep *judge.ArrivedMissingStep, req *judge.StepRequest) insertionPoint {
	in := p.in
	at := insertionPoint{kind: atMissingStep, evidence: req.OrderEvidence, missingStep: missingStep}
	matters := missingStep.Followed || missingStep.Excused
	at.mayReplay = matters && req.HasFlag(judge.Movable) && p.judge.ReordersSteps(p.version, in)
	if !at.mayReplay {
		return at
	}
	at.evidence.SetFlag(judge.ArrivedLate, missingStep.Late)
	at.overtaken = judge.OvertakenSteps{LowestSeq: missingStep.FirstFollowing, Rank: in.FirstRankFrom(missingStep.FirstFollowing)}
	saved := in.SavedStatesBefore(at.overtaken.Rank)
	if len(saved) > 0 { // a saved state may have lost a deadline that the missing step has excused
		at.overtaken = stepsAfterSavedState(saved[0])
	}
	if len(saved) > 1 { // the step itself may push the oldest state out of reach
		at.nearerSavedState = saved[1]
	}
	return p.findSameEventStep(at, req)
}

// stepsAfterSavedState returns all steps after a saved state as overtaken ones, so that a replay begins at that state.
func stepsAfterSavedState(saved *statev1.SavedState) judge.OvertakenSteps {
	return judge.OvertakenSteps{LowestSeq: judge.FirstSeqAfter(saved), Rank: saved.Seq + 1}
}

// fallBack returns the next best insertion point for a step that could not go to the one that was tried. No point comes twice, and
// besideSameEvent and atEnd never fail, so the loop in take ends. req has the evidence as it was gathered. Unlike findInsertionPoint,
// fallBack may change the instance: it may remove the entry of a missing step, or make an adoption final.
func (p *stepPipeline) fallBack(tried insertionPoint, req judge.StepRequest) insertionPoint {
	next := tried
	switch tried.kind {
	case atMissingStep:
		next = p.fallBackFromMissingStep(tried, &req)
	case asBeginning: // the request is no beginning, or it also has a step
		next = p.insertionAmongSteps(tried, &req)
	case asSameEvent:
		next.kind = besideSameEvent
	case beforeSteps:
		p.shard.makeAdoptionFinal(p.rec)
		next.kind = unreachable
		next.withinTolerance = tried.withinTolerance && !tried.crossesMigration // without the migration, the order by time would have been checked
	case unreachable: // the step does no harm at the end
		req.OrderEvidence = p.version.UninsertedEvidence(tried.evidence)
		next = insertionPoint{kind: atEnd, evidence: req.OrderEvidence}
		if tried.missingStep != nil { // nobody has looked yet for a same-event step without an event time
			next = p.insertionByEvidence(&req)
		}
	}
	next.restrictToLevel(p.entry.Level)
	return next
}

// fallBackFromMissingStep returns the next insertion point for a step that was missing, and could not be replayed where its entry lies. It
// first tries a shorter replay. Then it removes the entry and goes by the step's evidence, unless missing steps have excused a finding that
// cannot be judged again: the point is unreachable then.
func (p *stepPipeline) fallBackFromMissingStep(tried insertionPoint, req *judge.StepRequest) insertionPoint {
	switch {
	case tried.nearerSavedState != nil:
		tried.overtaken, tried.nearerSavedState = stepsAfterSavedState(tried.nearerSavedState), nil
		return tried
	case tried.missingStep.Followed && tried.missingStep.Excused:
		return insertionPoint{kind: unreachable, evidence: req.OrderEvidence, withinTolerance: true, missingStep: tried.missingStep}
	}
	p.removeMissingStep(tried.missingStep)
	return p.insertionByEvidence(req)
}

// removeMissingStep removes the entry of a missing step that has arrived, without judging the steps after it again. If there are such
// steps, no later replay can cross them.
func (p *stepPipeline) removeMissingStep(missingStep *judge.ArrivedMissingStep) {
	in := p.in
	if missingStep.Followed {
		in.BlockReplay()
	}
	in.Missing = in.Missing.Without(missingStep.Index)
	if len(in.Missing) == 0 {
		in.Possible = missingstep.Crossing{}.After(in.Possible, "")
	}
	p.shard.storeRecord(p.rec)
}

// keepMissingStep keeps the entry of a missing step that has arrived, for the sake of the findings that it has excused. The entry loses the
// hashes that identify its step, so no further step can remove it.
func (p *stepPipeline) keepMissingStep(missingStep *judge.ArrivedMissingStep) {
	p.in.Missing = p.in.Missing.Anonymous(missingStep.Index)
	p.shard.storeRecord(p.rec)
}

// restrictToLevel turns an insertion point into the one that a log entry of the given feature level must get. It changes nothing at the
// newest level.
func (at *insertionPoint) restrictToLevel(level uint32) {
	if level < feature.AfterAllInReach {
		at.nearerSavedState = nil
	}
	if level < feature.StoppedByMigration {
		at.crossesMigration = false
	}
	if level < feature.MissingSteps && at.precedesFault {
		at.kind, at.precedesFault = atEnd, false
	}
}

// gatherEvidence returns what a request tells about when its step happened, with a flag if it is dated before the beginning of its
// instance. The evidence is empty if steps are judged in the order of their arrival, as on an event clock.
func (p *stepPipeline) gatherEvidence(req *judge.StepRequest) judge.OrderEvidence {
	if !p.judge.UsesOrderEvidence(p.version) || p.in.Rules.GetEventClock() {
		return judge.OrderEvidence{}
	}
	e := judge.EvidenceOf(p.cmd, req, p.entry.Now)
	if !e.HasFlag(judge.Movable) || p.omits.misdating {
		return e
	}
	dated := judge.StepRequest{StepInput: req.StepInput, Arrived: req.Arrived, OrderEvidence: e}
	dated.FlagIfMisdated(p.version, p.in)
	return dated.OrderEvidence
}

// fitMissingStepsToVersions corrects until when the missing steps with a row version may have happened, if the request has a row version
// too. Such a missing step lies after the steps with lower versions, and before the first stored step with a higher one. Until those have
// come, its only bound is the time at which it was reported, which may be long after the steps of a backlog.
func (p *stepPipeline) fitMissingStepsToVersions(req *judge.StepRequest) {
	if p.entry.Level < feature.OneStep || p.cmd.Version == nil || req.EventTime == 0 {
		return
	}
	in, at := p.in, min(req.EventTime, req.Arrived)
	for i, m := range in.Missing {
		until := m.Until
		switch {
		case m.Version == nil, m.EventTime == 0:
		case *p.cmd.Version <= *m.Version:
			until = max(until, at)
		case (judge.FaultExcuser{In: in}).EarliestTimeAfter(in.Latest()) <= until:
			until = min(until, in.LatestTimeOfMissing(m, p.version.TimeSettings.Tolerance))
		}
		if until != m.Until {
			in.Missing = slices.Clone(in.Missing)
			in.Missing[i] = proto.CloneOf(m)
			in.Missing[i].Until = until
			p.shard.storeRecord(p.rec)
		}
	}
}
