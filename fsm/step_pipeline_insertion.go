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

// insertionPoint is the place of a step, with all that the judge and fallBack need to know of it.
type insertionPoint struct {
	kind insertionKind
	// evidence is what the step keeps at this place.
	evidence judge.OrderEvidence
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
	before     judge.OvertakenSteps
	nearerBase *statev1.SavedState
	sameEvent  sameEventStep
	// missingStep is nil unless the step was missing.
	missingStep *judge.ArrivedMissingStep
}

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

// findInsertionPoint returns the best place for the step of a request.
func (p *stepPipeline) findInsertionPoint(req *judge.StepRequest) (at insertionPoint) {
	if missingStep := p.missingStepFor(req); missingStep != nil {
		at = p.insertionAtMissingStep(missingStep, req)
	} else {
		at = p.insertionByEvidence(req)
	}
	at.keepToLevel(p.entry.Level)
	return at
}

// insertionByEvidence is findInsertionPoint for a step that has no mark, or no longer.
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
	if learned && o.GetReading() != nil { // tooOldFor has decided
		at.evidence = judge.OrderEvidence{}
		return at
	}
	at.replays = !learned && !p.judge.ChangesRules(p.version, p.in, o.GetPast()) // a replay would not know of the change
	if at.replays && p.claimsBeginning(req) {
		at.kind = asBeginning
		return at
	}
	return p.insertionAmongSteps(at, req)
}

// insertionAmongSteps is the rest of insertionByEvidence, for a step after the beginning.
func (p *stepPipeline) insertionAmongSteps(at insertionPoint, req *judge.StepRequest) insertionPoint {
	if at.replays {
		at = p.findSameEventStep(at, req)
	}
	if at.sameEvent.seq != 0 {
		return at
	}
	in, version := p.in, p.version
	next := judge.Step{Time: p.entry.Now, StepInput: req.StepInput, OrderEvidence: at.evidence}
	when := next.TimelineStep(in.Seq+1, version.AgeLimits.Tolerance)
	at.before = in.StepsOvertakenBy(&when, req, version.AgeLimits.Tolerance, p.shard.mayFollowAdoption(p.rec, version, p.cmd, req), p.entry.Level)
	at.evidence.SetFlag(judge.NewestSoFar, at.before.Newest)
	at.evidence.SetFlag(judge.Movable, p.judge.LooksUp(version))
	switch {
	case version.RuleSet.Follows() && !req.Sourced && in.UntimedAfter(when.Time):
		at.kind, at.near = unreachable, !in.UntimedAfter(when.Time+when.Tolerance)
	case at.before.Lowest != 0:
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
	at.evidence.Flags |= judge.ArrivedLate
	skew := time.Duration(p.cmd.GetObservation().GetReading().GetAllowedSkewMillis()) * time.Millisecond
	if int64(skew) > when.Tolerance && at.evidence.Database == 0 {
		when.Tolerance = min(int64(skew), machine.MaxTime)
		at.evidence.EditExtra().ToleranceNanos = when.Tolerance
	}
	if at.before.Suspect || p.version.PredatesOrder {
		at.evidence.EditExtra().ToleranceNanos = machine.MaxTime
	}
	at.near = at.before.NotAfter <= when.Time+when.Tolerance
	at.crossesMigration = at.replays && at.before.Lowest <= p.in.Migrated
	return at
}

// mayPrecedeFault reports whether a step may have happened before a faulty one that no replay can move: that step has no event time
// and arrived later, or is close. A step that is correct progress at the end stays there.
func (p *stepPipeline) mayPrecedeFault(next *judge.Step) bool {
	in, h, version, action := p.in, &p.in.History, p.version, p.cmd.GetAction()
	if !in.HasFindings() || next.Happened() == 0 || next.Extra.GetMisdated() {
		return false
	}
	when := next.TimelineStep(in.Seq+1, 0)
	oldest := h.FirstWith(judge.FeatureFixed, judge.MaxClose)
	for seq := in.Seq; seq > 1 && seq >= oldest; seq-- {
		st := h.At(seq)
		old := st.TimelineStep(seq, 0)
		if when.Follows(&old, true) {
			return false
		}
		overtook := st.Untimed() && st.Time > when.Time
		faulty := version.AtFault(st) || in.Run.ProvedBy(seq) != nil
		if !faulty || st.T.Action == action {
			continue
		}
		closeAndFixed := !st.HasFlag(judge.Movable) && st.IsCloseTo(next, p.judge.OrderTolerance(version, in))
		if overtook || closeAndFixed {
			progress := version.Table().Targets(in.State, action)
			return len(progress) == 0 || slices.Contains(progress, in.State)
		}
	}
	return false
}

// untimedOvertaking says whether an untimed step has arrived after a record happened. far is set if by more than the tolerance.
type untimedOvertaking struct{ overtaken, far bool }

// compareWithUntimed compares a record with the untimed steps of services, or such a step with the records.
func (p *stepPipeline) compareWithUntimed(req *judge.StepRequest) (found sameEventStep, by untimedOvertaking) {
	rec, in, version := p.rec, p.in, p.version
	ofService := !req.Sourced && req.EventTime == 0 && rec.Positions != nil
	ofRecord := req.Sourced && req.EventTime != 0 && rec.SharedWithService()
	if !ofService && !ofRecord {
		return found, by
	}
	if !p.judge.ReordersSteps(version, in) || !judge.MayMove(p.cmd) {
		return found, by
	}
	next := p.judge.AskedStep(version, in, p.cmd, req)
	if ofService {
		next.EventTime = req.Arrived
		found.seq = version.SameEventStepOf(in, &next)
	} else {
		found.seq, by = p.passUntimed(&next)
	}
	if found.seq != 0 {
		stored := in.History.At(found.seq)
		found.differs = version.RuleSet.Differ(stored.T.Action, stored.Data, req.Data)
	}
	return found, by
}

// passUntimed goes back through the untimed steps that may have happened after the step of a record. twin is 0 if none tells of the
// same event.
func (p *stepPipeline) passUntimed(next *judge.Step) (sameEvent uint64, by untimedOvertaking) {
	in, version := p.in, p.version
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < MaxReplayed; seq-- {
		st := *in.History.At(seq)
		after := st.Time - next.Happened()
		if after < -version.AgeLimits.Tolerance {
			break
		}
		if st.T.From == "" { // nothing comes before the beginning
			begins := p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && next.T.Action == ""
			unmatched := by.overtaken && !st.HasFlag(judge.ReportedTwice|judge.OfSource)
			if begins && unmatched && next.T.To == st.T.To {
				sameEvent = seq
			}
			break
		}
		if !st.Untimed() {
			continue
		}
		near := after <= version.AgeLimits.Tolerance
		moved := st.T.From != st.T.To
		if moved || st.T.Action != next.T.Action { // two refunds give the same states and sums in either order
			by.overtaken = by.overtaken || after > 0
			by.far = by.far || !near
		}
		alike := moved || near && next.T.Action != ""
		st.SetFlag(judge.NamedState, true)
		if alike && !st.HasFlag(judge.ReportedTwice) && version.SameEvent(next, &st) {
			sameEvent = seq
		}
	}
	return sameEvent, by
}

// missingStepFor returns the mark for the step of a request, or nil.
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
		like = &statev1.MissingStep{Request: unnamedRequest(c.GetRequestId())}
		i = in.Missing.Find(like)
	}
	if i < 0 {
		return nil
	}
	late := in.Missing[i].Reason == missingstep.Cause || in.History.Has(in.Latest()) && req.Precedes(in.History.At(in.Latest()))
	if !late && missingstep.OnlySameTime(in.Missing[i], like) && p.version.RuleSet.Counts(c.GetAction()) { // the postings of a transaction share a time
		return nil
	}
	first := judge.FaultExcuser{Judge: p.judge, Version: p.version, Key: p.rec.Key, In: in}.FirstAfter(in.Missing[i])
	return &judge.ArrivedMissingStep{Index: i, First: first, Followed: first <= in.Seq, Excused: in.Possible.GetExcused(), Late: late}
}

// insertionAtMissingStep is findInsertionPoint for a step that was missing.
func (p *stepPipeline) insertionAtMissingStep(missingStep *judge.ArrivedMissingStep, req *judge.StepRequest) insertionPoint {
	in := p.in
	at := insertionPoint{kind: atMissingStep, evidence: req.OrderEvidence, missingStep: missingStep}
	matters := missingStep.Followed || missingStep.Excused
	at.replays = matters && req.HasFlag(judge.Movable) && p.judge.ReordersSteps(p.version, in)
	if !at.replays {
		return at
	}
	at.evidence.SetFlag(judge.ArrivedLate, missingStep.Late)
	at.before = judge.OvertakenSteps{Lowest: missingStep.First, Rank: in.FirstRankFrom(missingStep.First)}
	bases := in.SavedStatesBefore(at.before.Rank)
	if len(bases) > 0 { // a saved state may have lost a deadline that the mark has excused
		at.before = stepsAfterSavedState(bases[0])
	}
	if len(bases) > 1 { // the step itself may push the oldest state out of reach
		at.nearerBase = bases[1]
	}
	return p.findSameEventStep(at, req)
}

// stepsAfterSavedState returns the reach of all steps after a saved state.
func stepsAfterSavedState(base *statev1.SavedState) judge.OvertakenSteps {
	return judge.OvertakenSteps{Lowest: judge.FirstSeqAfter(base), Rank: base.Seq + 1}
}

// fallBack returns the next best place for a step that has not got the one that was tried. No place comes twice, and besideSameEvent and
// atEnd are never out of reach. req has the evidence as it was gathered.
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
		p.shard.keepAdoption(p.rec)
		next.kind = unreachable
		next.near = tried.near && !tried.crossesMigration // without the migration, the order by time would have been checked
	case unreachable: // the step does no harm at the end
		req.OrderEvidence = p.version.UninsertedEvidence(tried.evidence)
		next = insertionPoint{kind: atEnd, evidence: req.OrderEvidence}
		if tried.missingStep != nil { // nobody has looked for an untimed twin yet
			next = p.insertionByEvidence(&req)
		}
	}
	next.keepToLevel(p.entry.Level)
	return next
}

// fallBackFromMissingStep is fallBack for a step that was missing. Its mark ends, unless the mark has excused a finding that cannot be judged
// again.
func (p *stepPipeline) fallBackFromMissingStep(tried insertionPoint, req *judge.StepRequest) insertionPoint {
	switch {
	case tried.nearerBase != nil:
		tried.before, tried.nearerBase = stepsAfterSavedState(tried.nearerBase), nil
		return tried
	case tried.missingStep.Followed && tried.missingStep.Excused:
		return insertionPoint{kind: unreachable, evidence: req.OrderEvidence, near: true, missingStep: tried.missingStep}
	}
	p.removeMissingStep(tried.missingStep)
	return p.insertionByEvidence(req)
}

// removeMissingStep ends the mark of a step without judging the steps after it again.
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

// keepMissingStep keeps the mark of a step for the findings that it has excused. No further step can end the mark.
func (p *stepPipeline) keepMissingStep(missingStep *judge.ArrivedMissingStep) {
	p.in.Missing = p.in.Missing.Anonymous(missingStep.Index)
	p.shard.storeRecord(p.rec)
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
func (p *stepPipeline) gatherEvidence(req *judge.StepRequest) judge.OrderEvidence {
	if !p.judge.HeedsOrder(p.version) || p.in.Rules.GetEventClock() {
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

// fitMissingStepsToVersions lets each mark with a version end after the steps with lower versions, and before the first stored step with a higher
// one. Until those have come, only the arrival of a mark bounds it, which may be long after the steps of a backlog.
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
		case (judge.FaultExcuser{In: in}).Since(in.Latest()) <= until:
			until = min(until, in.LatestTimeOf(m, p.version.AgeLimits.Tolerance))
		}
		if until != m.Until {
			in.Missing = slices.Clone(in.Missing)
			in.Missing[i] = proto.CloneOf(m)
			in.Missing[i].Until = until
			p.shard.storeRecord(p.rec)
		}
	}
}
