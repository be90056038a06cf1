package fsm

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// insertionPoint says where in the history of its instance a new step belongs, with all that is needed to judge the step there, or to fall
// back to the next best point. Finding one changes neither the instance nor the request.
//
// Take a history with pack at 10:02. "ship, at 10:03" belongs at the end (the kind atEnd). "pay, at 10:01" belongs before pack
// (beforeSteps), and the point has the rank of pack. If no replay reaches that rank, the next point has the kind unreachable: pay is then
// dropped, or goes to the end if it does no harm there.
type insertionPoint struct {
	kind insertionKind
	// evidence is the order evidence that the step keeps in the history if it goes to this point.
	evidence judge.OrderEvidence
	// byTime is set if the new step is ranked by when it happened, and not by its arrival or as a missing step. mayReplay is set if the
	// stored steps after its rank may be judged again.
	byTime, mayReplay bool
	// withinTolerance is set if the new step is late by no more than the senders' clocks may differ, so that it may not be late at all.
	withinTolerance bool
	// crossesMigration is set if the new step happened before a step that was stored before the instance's last migration, so that a replay
	// would have to cross that migration.
	crossesMigration bool
	// precedesFault is set if the new step cannot get its rank (the kind unreachable) because it may have happened before a faulty step
	// that no replay can move.
	precedesFault bool
	// fitsOnlyEarlier is set if the new step must be dropped, since it has a fault that a rank out of reach may avoid: any earlier one
	// with a learned model, or one before an adoption.
	fitsOnlyEarlier bool
	// untimed says, for a step from a source, whether programs have sent steps without an event time between the time at which it happened
	// and its arrival. Its order with these steps is unknown.
	untimed overtakenByUntimedStep
	// overtaken describes the stored steps that are replayed with the new one, as a rule those that happened later. nearerSavedState is
	// nil, or a later saved state at which a shorter replay may begin if the first fails. Only a step that was missing has one.
	overtaken        judge.OvertakenSteps
	nearerSavedState *statev1.SavedState
	// sameEvent names the stored step that tells of the same event as the new one, if there is such a step.
	sameEvent judge.Pairing
	// missingStep is set if the instance has recorded the new step as missing, before it arrived after all. It describes that entry.
	missingStep *judge.ArrivedMissingStep
}

// insertionKind says where a new step goes in the history of its instance, which decides how it is judged. The kinds are roughly in the
// order in which the pipeline tries them.
type insertionKind uint8

const (
	// atMissingStep: the instance has recorded the new step as missing, and the step takes the rank of that missing step.
	atMissingStep insertionKind = iota + 1
	// asBeginning: the request says or implies that it begins the instance, although that exists already.
	asBeginning
	// asSameEvent: a step of the history tells of the same event as the new request. The two become one step, which is judged again.
	asSameEvent
	// besideSameEvent: a step of the history tells of the same event as the new request, but cannot be judged again. The request adds no
	// step.
	besideSameEvent
	// beforeSteps: the new step is late. It happened before some steps of the history, which a replay judges again after it.
	beforeSteps
	// unreachable: the new step may have happened before some stored steps, but no replay can put it there. It is dropped, or goes to the
	// end of the history if it does no harm there.
	unreachable
	// atEnd: the new step goes to the end of the history, since it happened last, or counts as if it had.
	atEnd
)

// findInsertionPoint returns the best point in the history for the step of a request. If the instance has recorded the step as missing,
// that is where the missing step lies. Otherwise the order evidence decides. It changes neither the instance nor the request.
func (p *stepPipeline) findInsertionPoint(req *judge.StepRequest) (at insertionPoint) {
	switch missingStep := p.missingStepFor(req); {
	case missingStep == nil:
		at = p.doubtLearnedEnd(p.insertionByEvidence(req), req)
	case p.judge.IsRivalClaim(p.in, p.cmd) && req.Precedes(p.in.History.At(1)):
		at = insertionPoint{kind: asBeginning, evidence: req.OrderEvidence, mayReplay: true, missingStep: missingStep}
	default:
		at = p.insertionAtMissingStep(missingStep, req)
	}
	at.restrictToLevel(p.entry.Level)
	return at
}

// doubtLearnedEnd returns the given insertion point, changed so that the step is dropped if only a guessed order makes it a fault in a
// learned model.
func (p *stepPipeline) doubtLearnedEnd(at insertionPoint, req *judge.StepRequest) insertionPoint {
	if !req.HasFlag(judge.Movable|judge.DatedByArrival) || !p.judge.DoubtsLearnedOrder(p.version) {
		return at
	}
	at.fitsOnlyEarlier = p.judge.FitsOnlyEarlier(p.rec, p.version, p.cmd, req)
	if at.fitsOnlyEarlier && at.kind == atEnd {
		at.kind = unreachable
	}
	return at
}

// insertionByEvidence returns the insertion point that its order evidence gives a step which the instance does not list as missing. A step
// without evidence goes to the end, unless a stored step tells of the same event.
func (p *stepPipeline) insertionByEvidence(req *judge.StepRequest) (at insertionPoint) {
	at.kind, at.evidence = atEnd, req.OrderEvidence
	if req.DatedAt != 0 && req.HasFlag(judge.NewestSoFar) { // see plainEvidence
		return at
	}
	at.sameEvent, at.untimed = p.compareWithUntimed(req)
	if at.sameEvent.Seq != 0 {
		at.kind = besideSameEvent
		return at
	}
	if !req.HasFlag(judge.Movable) {
		return at
	}
	at.byTime = true
	o, learned := p.cmd.GetObservation(), !p.judge.LooksUp(p.version)
	// Below feature.LearnedOrder, a learned model takes the records of a source as they arrive, but for those that Shard.isTooFarBehind drops.
	if learned && o.GetReading() != nil && p.entry.Level < feature.LearnedOrder {
		at.evidence = judge.OrderEvidence{}
		return at
	}
	// No replay is possible for a learned model, or if the request's backfill changes the rule state: a replay would lose that change.
	at.mayReplay = !learned && !p.judge.ChangesRuleState(p.version, p.in, o.GetPast())
	if at.mayReplay && p.claimsBeginning(req) {
		at.kind = asBeginning
		return at
	}
	return p.insertionAmongSteps(at, req)
}

// insertionAmongSteps completes an insertion point, the parameter at, for a step that is not the beginning of its instance. It looks for a
// stored step of the same event, and then for stored steps that happened later.
func (p *stepPipeline) insertionAmongSteps(at insertionPoint, req *judge.StepRequest) insertionPoint {
	if at.mayReplay || p.judge.DoubtsLearnedOrder(p.version) {
		at = p.findSameEventStep(at, req)
	}
	if at.sameEvent.Seq != 0 {
		return at
	}
	in, version := p.in, p.version
	next := judge.Step{Time: p.entry.Now, StepPayload: req.StepPayload, OrderEvidence: at.evidence}
	when := next.TimelineStep(in.Seq+1, version.TimeSettings.Tolerance)
	at.overtaken = in.StepsOvertakenBy(&when, req, version.TimeSettings.Tolerance, p.shard.mayFollowAdoption(p.rec, version, p.cmd, req), p.entry.Level)
	at.evidence.SetFlag(judge.NewestSoFar, at.overtaken.IsNewest)
	at.evidence.SetFlag(judge.Movable, p.judge.LooksUp(version))
	switch {
	case version.RuleSet.Follows() && !req.Sourced && in.UntimedAfter(when.Time):
		at.kind, at.withinTolerance = unreachable, !in.UntimedAfter(when.Time+when.Tolerance)
	case at.overtaken.LowestSeq != 1 && p.judge.MayPrecedeAdoption(p.rec, version, p.cmd, &next):
		at.kind, at.fitsOnlyEarlier = unreachable, true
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

// insertionOfLateStep completes an insertion point, the parameter at, for a step that happened before some stored steps, which at.overtaken
// describes. The parameter when has the times of the new step. If its clock may be wrong by more than the specification's tolerance, its
// order evidence records by how much.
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

// overtakenByUntimedStep says whether a source's record has an unknown order with a step that a program has sent without an event time.
// overtaken is set if such a step arrived after the record's event had happened, and before the record arrived. beyondTolerance is set if
// it arrived longer after that event than clocks may differ.
type overtakenByUntimedStep struct{ overtaken, beyondTolerance bool }

// compareWithUntimed is for an instance that gets both records from a source, and steps without an event time from programs. It compares a
// new request of either kind with the stored steps of the other. It returns the stored step of the same event, if any, and for a source's
// record, whether steps without an event time have arrived since the record's event. Both results are zero for any other request.
func (p *stepPipeline) compareWithUntimed(req *judge.StepRequest) (found judge.Pairing, by overtakenByUntimedStep) {
	rec, in, version := p.rec, p.in, p.version
	ofService := !req.Sourced && cmp.Or(req.EventTime, req.DatedAt) == 0 && rec.Positions != nil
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
		return version.FindPairing(in, &next, p.entry.Level), by
	}
	seq, by := p.scanUntimedSteps(&next)
	return version.PairingWith(in, seq, &next, p.entry.Level), by
}

// scanUntimedSteps compares a new step from a source, the parameter next, with the stored steps that have no event time and may have
// happened after it. It returns the sequence number of the one that tells of the same event, or 0, and whether any of them arrived after
// the new step had happened, so that their order is unknown.
func (p *stepPipeline) scanUntimedSteps(next *judge.Step) (sameEvent uint64, by overtakenByUntimedStep) {
	in, version := p.in, p.version
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < judge.MaxReplayed; seq-- {
		st := *in.History.At(seq)
		after := st.Time - next.Happened()
		if after < -version.TimeSettings.Tolerance {
			break
		}
		if st.T.From == "" { // this is the beginning of the instance, before which no step can have happened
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
		// Two steps with the same action that keeps the state, such as refunds, give the same states and sums in either order, so they are
		// no conflict.
		if moved || st.T.Action != next.T.Action {
			by.overtaken = by.overtaken || after > 0
			by.beyondTolerance = by.beyondTolerance || !near
		}
		alike := moved || near && next.T.Action != ""
		st.SetFlag(judge.NamedState, true)
		if alike && !st.HasFlag(judge.ReportedTwice) && version.SameEvent(next, &st, p.entry.Level) {
			sameEvent = seq
		}
	}
	return sameEvent, by
}

// missingStepFor looks for the step of a request among the missing steps of its instance. It describes the one that has now arrived, or
// returns nil if there is none.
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
	// A step that was refused as malformed may be listed as missing without its action, which was unreadable. Its request id finds it.
	if i < 0 && in.Missing.Unnamed() && c.GetRequestId() != "" {
		like = &statev1.MissingStep{Request: unnamedRequestHash(c.GetRequestId())}
		i = in.Missing.Find(like)
	}
	if i < 0 || p.isOtherCall(in.Missing[i], like) {
		return nil
	}
	late := in.Missing[i].Reason == missingstep.Cause || in.History.Has(in.Latest()) && req.Precedes(in.History.At(in.Latest()))
	// An equal event time alone does not prove that the new step is the missing one, if rules count its action: the postings of one
	// transaction all have the same time.
	if !late && missingstep.OnlySameTime(in.Missing[i], like) && p.version.RuleSet.Counts(c.GetAction()) {
		return nil
	}
	first := judge.FaultExcuser{Judge: p.judge, Version: p.version, Key: p.rec.Key, In: in}.FirstSeqAfterMissing(in.Missing[i])
	return &judge.ArrivedMissingStep{Index: i, FirstFollowing: first, Followed: first <= in.Seq, Excused: in.Possible.GetExcused(), Late: late}
}

// insertionAtMissingStep returns the insertion point for a step that was missing and has arrived after all. If stored steps may have
// followed it, or a missing step has excused a fault, the history is replayed from the oldest saved state that a replay can reach.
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
	// The replay begins at the oldest saved state, since a later one may lack a deadline that was dropped because the missing step may have
	// met it.
	if len(saved) > 0 {
		at.overtaken = stepsAfterSavedState(saved[0])
	}
	// With the new step added, the oldest saved state may be too far back for a replay. The second oldest is then tried.
	if len(saved) > 1 {
		at.nearerSavedState = saved[1]
	}
	return p.findSameEventStep(at, req)
}

// stepsAfterSavedState describes all steps after a saved state as steps to judge again, so that a replay begins at that state.
func stepsAfterSavedState(saved *statev1.SavedState) judge.OvertakenSteps {
	return judge.OvertakenSteps{LowestSeq: judge.FirstSeqAfter(saved), Rank: saved.Seq + 1}
}

// fallBack returns the next best insertion point for a step that could not go to the one that was tried. No point comes twice, and the last
// resorts never fail, so the attempts end: the step goes to the end of the history, or is left out if a stored step tells of the same
// event. req has its original order evidence. fallBack may change the instance: it may remove a missing step that has arrived, or decide
// that an adopted instance stays adopted even if its true beginning still arrives.
func (p *stepPipeline) fallBack(tried insertionPoint, req judge.StepRequest) insertionPoint {
	next := tried
	switch tried.kind {
	case atMissingStep:
		next = p.fallBackFromMissingStep(tried, &req)
	case asBeginning: // the request could not be the beginning, or it also means a step after the beginning
		if missingStep := p.missingStepFor(&req); missingStep != nil && tried.missingStep != nil {
			next = p.insertionAtMissingStep(missingStep, &req)
			break
		}
		tried.missingStep = nil
		next = p.insertionAmongSteps(tried, &req)
	case asSameEvent:
		next.kind = besideSameEvent
	case beforeSteps:
		p.shard.makeAdoptionFinal(p.rec)
		next.kind = unreachable
		// If a migration has stopped the replay, the step counts as not checked even if it is only slightly late: without the migration,
		// the order by time would have been checked.
		next.withinTolerance = tried.withinTolerance && !tried.crossesMigration
	case unreachable: // the step could not get its rank, and was not dropped, since it does no harm at the end
		req.OrderEvidence = p.version.UninsertedEvidence(tried.evidence)
		next = insertionPoint{kind: atEnd, evidence: req.OrderEvidence}
		// A step that was missing has not been compared with the stored steps without an event time yet. One may tell of the same event.
		if tried.missingStep != nil {
			next = p.insertionByEvidence(&req)
		}
	}
	next.restrictToLevel(p.entry.Level)
	return next
}

// fallBackFromMissingStep returns the next insertion point for a step that was missing and has arrived, if the replay with it has failed or
// was not possible. It first tries a shorter replay. After that, the instance stops listing the step as missing, and the step's order
// evidence decides. But if stored steps have followed, and missing steps have excused a fault, the step stays listed and gets no rank (the
// kind unreachable), since that fault cannot be judged again.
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

// removeMissingStep takes a step that has arrived off the instance's list of missing steps, without judging the steps after it again. If
// there are such steps, no later replay can cross them.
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

// keepMissingStep leaves a step on the instance's list of missing steps although it has arrived, since the faults that it has excused
// cannot be judged again. Its entry in the list loses the hashes that identify the step, so no further step can remove it.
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
// instance. If steps are judged in the order of their arrival, as on an event clock, the evidence only says whether a request with an
// action has named its target, and only once a missing step has made that matter.
func (p *stepPipeline) gatherEvidence(req *judge.StepRequest) judge.OrderEvidence {
	if !p.judge.UsesOrderEvidence(p.version) || p.in.Rules.GetEventClock() {
		namesBoth := p.cmd.GetAction() != "" && p.cmd.GetToState() != ""
		matters := len(p.in.Missing) > 0 && p.entry.Level >= feature.ExportRows
		var e judge.OrderEvidence
		e.SetFlag(judge.NamedState, namesBoth && matters)
		return e
	}
	if e, ok := p.plainEvidence(req); ok {
		return e
	}
	e := judge.EvidenceOf(p.cmd, req, p.entry.Now)
	if !e.HasFlag(judge.Movable) || p.omits.misdating {
		return e
	}
	if p.judge.IsRivalClaim(p.in, p.cmd) || p.judge.IsEarlierBeginning(p.version, p.in, p.cmd, req.EventTime) {
		return e
	}
	dated := judge.StepRequest{StepPayload: req.StepPayload, Arrived: req.Arrived, OrderEvidence: e}
	dated.FlagIfMisdated(p.version, p.in)
	return dated.OrderEvidence
}

// fitMissingStepsToVersions uses the row version and the time of a new step to correct until when the instance's missing steps with a row
// version may have happened. Such a missing step lies after the steps with lower versions, and before the first stored step with a higher
// one. Until those have come, its only bound is the time at which it was reported as missing, which may be long after it happened if its
// sender has a backlog.
func (p *stepPipeline) fitMissingStepsToVersions(req *judge.StepRequest) {
	in, at := p.in, min(cmp.Or(req.EventTime, req.DatedAt), req.Arrived)
	if p.entry.Level < feature.OneStep || p.cmd.Version == nil || at == 0 {
		return
	}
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
