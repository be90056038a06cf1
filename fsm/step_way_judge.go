package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepPipeline has what all stages of take know of a request: its instance, and its command. See "The order of steps" in doc.go for the reasons.
type stepPipeline struct {
	shard   *Shard
	judge   *judge
	entry   *entryInfo
	rec     *instanceRecord
	in      *instance
	version *specVersionState
	// cmd is nil for a step that needs no place, such as a beginning.
	cmd   *statev1.Step
	omits legacyOmissions
}

func (s *Shard) pipelineFor(rec *instanceRecord, version *specVersionState, c *statev1.Step) stepPipeline {
	return stepPipeline{shard: s, judge: &s.judge, entry: &s.machine.entryInfo, rec: rec, in: rec.live, version: version, cmd: c, omits: omissionsAt(s.machine.level)}
}

// take is the way of a plain step or an observation into a live instance. A step in order passes each stage once.
func (p *stepPipeline) take(req *stepRequest) Result {
	// When did the step happen, and what proves it? (order_evidence.go)
	req.orderEvidence = p.gatherEvidence(req)

	// What does that tell about the missing steps? (missing_place.go)
	if marks := p.in.missing; len(marks) > 0 {
		p.fitMissingStepsToVersions(req)
		defer p.shard.missingSteps().uncountArrivedCause(p.rec, marks, p.cmd.GetRequestId())
	}

	// Where does it belong? This stage only reads. (order_place.go)
	rank := p.findInsertionPoint(req)

	// What does it mean there? (step_way_judge.go)
	judged := p.judgeAt(rank, *req)

	// If the place is out of reach, try the next best one. (order_fallback.go)
	for judged.needsInsertionPoint {
		rank = p.fallBack(rank, *req)
		judged = p.judgeAt(rank, *req)
	}

	// What does it change for the steps that were judged before it? (step_way_revise.go)
	withdrawn := p.reviseOthers(&judged)

	// Store the record, and respond. (step_way_acknowledge.go)
	return p.acknowledge(&judged, withdrawn, req)
}

// finish is the end of take, for a request that has needed no place.
func (p *stepPipeline) finish(judged stepOutcome, req *stepRequest) Result {
	withdrawn := p.reviseOthers(&judged)
	return p.acknowledge(&judged, withdrawn, req)
}

// storeStep stores a step that needs no place after all others. If it refuses the step, it has not changed the record.
func (s *Shard) storeStep(rec *instanceRecord, version *specVersionState, t model.Transition, req stepRequest) Result {
	w := s.pipelineFor(rec, version, nil)
	return w.finish(w.judgeLast(t, &req), &req)
}

// This file has what the way of a step does otherwise for the entries of released feature levels. Their results must never change.

// legacyOmissions says what an entry leaves out on the way of a step. Today's entries leave out nothing.
type legacyOmissions struct {
	// misdating: a time from before the beginning of the instance is believed.
	misdating bool
	// missingSteps: a dropped step leaves no mark (see legacyDropStep), and a late step is not dropped because it would mislead.
	missingSteps bool
	// rowGaps: the rows of an instance do not know of the gap before a resync.
	rowGaps bool
	// sharing: the positions of an instance do not know that it also has steps without a position.
	sharing bool
}

func omissionsAt(level uint32) legacyOmissions {
	return legacyOmissions{
		misdating:    level < feature.Misdated,
		missingSteps: level < feature.MissingSteps,
		rowGaps:      level < feature.Past,
		sharing:      level < feature.Readings,
	}
}

// legacyDropStep stands for the mark of a dropped step: the rules no longer rely on what the step would have changed.
func (p *stepPipeline) legacyDropStep(req *stepRequest) {
	actions := []string{p.cmd.GetAction()}
	if p.cmd.GetAction() == "" {
		actions = p.version.actionsInto(p.cmd.GetToState())
	}
	if !p.version.ruleSet.Remembers(actions) {
		return
	}
	st := p.judge.timesOf(req)
	st.Data, st.Meta, st.Maybe = req.data, p.in.meta, actions
	p.judge.applyRuleResult(p.version, p.rec.key, p.in, p.version.ruleSet.Miss(p.in.rules, &st))
	p.in.blockReplay()
	p.shard.storeRecord(p.rec)
}

// stepOutcome is what has become of a request at a place: a step, no step, a refusal, or nothing yet.
type stepOutcome struct {
	// needsInsertionPoint is set if the step has not got the place.
	needsInsertionPoint bool
	refused             *Error
	// seq is the step of the request, and 0 if the request is no step.
	seq    uint64
	effect requestEffect

	// revision has the step at its place, if that is not the end. The instance is still as it was then.
	revision *historyRevision

	// movable is set for a step at the end that may still take another place. For such a step, doubted says whether the order of the
	// instance was in doubt before it, and faulty whether it or its bridge is at fault.
	movable, orderWasUnproved, faulty bool
	// afterForbidden is set for a step at the end whose bridge is forbidden.
	afterForbidden bool

	// rowsRecorded is set if the instance has the row and the links of an observation. backfillFindings is what rules have found in its past.
	rowsRecorded     bool
	backfillFindings []*typesv1.Finding
}

func refusedStep(err *Error) stepOutcome { return stepOutcome{refused: err} }

// judgeAt judges a request at a place.
func (p *stepPipeline) judgeAt(at insertionPoint, req stepRequest) stepOutcome {
	req.orderEvidence = at.evidence
	if at.byTime {
		p.judge.oldSteps.observeStep(p.version.key, req.eventTime, p.entry.now)
	}
	switch at.kind {
	case asBeginning:
		return p.judgeAsBeginning(&req)
	case asSameEvent:
		return p.judgeAsSameEvent(at, &req)
	case besideSameEvent:
		return p.judgeBesideSameEvent(at, &req)
	case atMissingStep, beforeSteps:
		return p.judgeBefore(at, &req)
	case unreachable:
		return p.judgeUninserted(at, &req)
	}
	if p.cmd.GetObservation() != nil {
		return p.judgeObservedAtEnd(&req)
	}
	return p.judgePlainAtEnd(&req)
}

// judgePlainAtEnd judges a plain step after all others. If the step names no state, the specification decides where the action leads.
func (p *stepPipeline) judgePlainAtEnd(req *stepRequest) stepOutcome {
	t := model.Transition{From: p.in.state, Action: p.cmd.GetAction(), To: p.cmd.GetToState()}
	if t.To == "" {
		var err *Error
		if t.To, err = p.judge.targetFrom(p.judge.versionForRequest(p.version, p.in, req), p.rec.key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return p.judgeLast(t, req)
}

// judgeLast adds a step to the instance after all others. If it refuses the step, it has not changed the record.
func (p *stepPipeline) judgeLast(t model.Transition, req *stepRequest) (judged stepOutcome) {
	in := p.in
	// The step may meet a deadline for which the instance has left the order by time, or for which no other order was better.
	judged.orderWasUnproved = in.orderUnknown || in.reportedOverdue()
	if err := p.judge.judgeStep(p.rec, p.version, t, *req); err != nil {
		return refusedStep(err)
	}
	judged.seq, judged.effect, judged.afterForbidden = in.seq, req.effect, req.afterForbidden
	judged.movable = req.hasFlag(movable) && req.stepKind != stepMissed
	if judged.movable {
		judged.faulty = req.afterForbidden || p.version.atFault(in.history.at(in.seq))
	}
	return judged
}

// commitRevision makes a revision the state of its instance. It withdraws what the new order lacks, and counts and reports what it has in
// addition. It returns the steps of which it has withdrawn a finding. The caller must put the record.
func (s *Shard) commitRevision(rec *instanceRecord, revision *historyRevision) (withdrawn []uint64) {
	a := revisionDiff{findingWithdrawal: newWithdrawal(&s.judge, rec, revision.version, revision.missing), base: revision.base, old: revision.old, best: revision.best, was: rec.live, now: revision.best.rec.live}
	a.state = a.now.state
	for _, e := range revision.best.requests {
		a.withdrawStep(e.impliedSeq)
		a.withdrawStep(e.seq)
	}
	a.withdrawFindings()
	a.now.deviations = a.was.deviations // withdrawals change the old instance, and new findings the new one
	for _, e := range revision.best.requests {
		a.countStep(e.impliedSeq)
		a.countStep(e.seq)
	}
	a.countFindings()
	revision.best.signs.AddTo(revision.version.ruleCounts)
	a.correctPassed(revision.old.passed, revision.best.passed)
	for seq := range a.now.stepsAfter(revision.base) {
		a.compareTimeouts(seq)
		a.recordRevision(seq)
	}
	a.compareTimeouts(revision.base.LastSeq)
	a.reportRun()
	if s.machine.level >= feature.Possible {
		a.keepEarlierNames()
		a.keepUnnamed()
	}
	s.judge.countPossible(a.key, a.now, a.was.possibleDeviations(), a.now.possibleDeviations())
	a.now.setImpossibleTime(a.was.rules.GetImpossibleSeq())

	for _, d := range a.now.rules.GetDeadlines() {
		if old := overdueLike(a.was.rules, d); old != nil && d.Overdue {
			d.ReportedBy = old.ReportedBy
		}
	}
	if s.machine.level >= feature.CountedVersion {
		a.keepVersions()
		a.withdrawEarlierViolations(rec)
	}
	h := &a.now.history
	h.ownedFrom = 0
	s.judge.beginTimeout(revision.version, a.now)
	rec.window.Revise(rec.incarnation, h.at(firstSeqAfter(revision.base)).time, func(e *requests.Request) {
		if !h.has(e.Seq) || !h.comesAfter(revision.base, e.Seq) {
			return
		}
		st := h.at(e.Seq)
		e.Verdict, e.Broken, e.AfterForbidden = st.verdict, st.broken(), revision.version.afterForbidden(h, e.Seq, s.judge.entry.level)
		if e.Kind == requests.Step {
			e.From = st.t.From
		}
	})
	*rec.live = *a.now
	slices.Sort(a.withdrawn)
	return slices.Compact(a.withdrawn)
}

// reorderIfFaulty judges the recent steps of an instance again, if another order that the evidence allows may have fewer faults.
// It returns the steps of which it has withdrawn a finding.
func (s *Shard) reorderIfFaulty(rec *instanceRecord, version *specVersionState, why reorderCause) (withdrawn []uint64) {
	in := rec.live
	if !s.judge.reordersSteps(version, in) || !in.history.has(in.seq) || !in.history.at(in.seq).passable() {
		return nil
	}
	var revision *historyRevision
	if s.machine.level < feature.Search {
		revision = s.judge.legacySearchIfUnproved(rec, version, why)
	} else {
		revision = s.judge.searchIfUnproved(rec, version, why)
	}
	if revision == nil || revision.refused != nil || revision.changesNothing() {
		return nil
	}
	return s.commitRevision(rec, revision)
}

// reviseOthers changes the verdicts of the steps that were judged before a new one. It returns the steps of which it has withdrawn a
// finding.
func (p *stepPipeline) reviseOthers(judged *stepOutcome) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = p.shard.commitRevision(p.rec, judged.revision)
		p.judge.backlogs.observe(p.in, judged.seq, p.entry.now)
	case judged.movable && (judged.orderWasUnproved || p.in.hasFindings()):
		withdrawn = p.shard.reorderIfFaulty(p.rec, p.version, reorderCause{faulty: judged.faulty, orderWasUnproved: judged.orderWasUnproved})
	}
	return withdrawn
}

// acknowledge responds to a request that was judged, and remembers the response for a retry.
func (p *stepPipeline) acknowledge(judged *stepOutcome, withdrawn []uint64, req *stepRequest) (res Result) {
	switch {
	case judged.refused != nil:
		return Result{Err: judged.refused}
	case judged.seq != 0:
		res = p.acknowledgeStep(judged, withdrawn, req)
	default:
		res = p.shard.storeNoStep(p.rec.key, p.rec, p.cmd, *req, judged.effect)
		p.addBackfillFindings(res.Value.(*StepResult), judged.backfillFindings)
	}
	if o := p.cmd.GetObservation(); aboutRows(o) && !judged.rowsRecorded && judged.effect != effectOutOfOrder {
		p.in.rows.RecordKey(o.GetOnce())
		p.in.rows.Link(o.GetLinks())
		p.shard.storeRecord(p.rec)
	}
	return res
}

// acknowledgeStep stores the record, which has the step of a request, and responds to the request.
func (p *stepPipeline) acknowledgeStep(judged *stepOutcome, withdrawn []uint64, req *stepRequest) Result {
	rec, in, seq := p.rec, p.in, judged.seq
	st, afterForbidden := in.history.at(seq), judged.afterForbidden
	if judged.revision != nil || len(withdrawn) > 0 {
		afterForbidden = p.version.afterForbidden(&in.history, seq, p.entry.level)
	}
	done := requests.Request{
		ID: req.id, Hash: req.hash, At: p.entry.now, Kind: req.requestKind, Index: p.entry.index, Effect: judged.effect,
		Incarnation: in.incarnation, Seq: seq, From: st.t.From, Verdict: st.verdict, Broken: st.broken(), AfterForbidden: afterForbidden,
	}
	if req.requestKind == requests.Init {
		done.From = st.t.To
	}

	rec.forgetLost(req.id)
	p.judge.impact.observeRelease(rec.spec, req)
	if req.id != "" {
		p.shard.remember(&rec.window, done)
	}
	p.shard.storeRecord(rec)

	res := p.shard.results.next(p.judge.resultsUnread)
	if p.judge.resultsUnread {
		*res = StepResult{Ref: StepRef{rec.key, in.incarnation, seq}, Effect: typesv1.Effect(judged.effect)}
		return Result{Value: res}
	}
	p.shard.answer(res, rec, done, *st.t)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return Result{Value: res}
}

// judgeObservedAtEnd judges what an observation means after all steps of its instance: no step, one, or one with a bridge.
func (p *stepPipeline) judgeObservedAtEnd(req *stepRequest) stepOutcome {
	rec, version, c, o := p.rec, p.version, p.cmd, p.cmd.GetObservation()
	steps, err := p.judge.planSteps(make([]plannedStep, 0, 2), rec.key, p.judge.versionForRequest(version, p.in, req), p.in.state, c)
	if err != nil {
		return refusedStep(err)
	}
	if o.GetMode() == statev1.Observation_MODE_RESYNC {
		req.effect = effectResynced
		if p.in.state == c.GetToState() && !version.gapMatters(p.in.state) {
			steps = nil
		}
		if !p.omits.rowGaps && !version.actionsInGap(p.in.state, c.GetToState()).empty() {
			p.in.rows.Gap()
			p.shard.storeRecord(rec)
		}
	}
	if len(steps) == 0 && req.hasFlag(arrivedLate) {
		p.shard.noticeLate(version, rec, c, req)
	} else if len(steps) == 0 && p.judge.applySteplessData(version, rec, o, req) {
		p.shard.storeRecord(rec)
	}
	switch {
	case aboutRows(o):
		return p.judgeWithRows(steps, rows.New, req)
	case len(steps) == 0:
		return noStep(effectUnchanged)
	}
	return p.judgePlanned(steps, *req)
}

// judgePlanned adds the steps of an observation to the instance. The last step has the data and the request id, and the result is
// about it. The others are stored at once. The past holds after the first.
func (p *stepPipeline) judgePlanned(steps []plannedStep, req stepRequest) stepOutcome {
	told := req.orderEvidence
	for _, st := range steps[:len(steps)-1] {
		p.shard.storeStep(p.rec, p.version, st.t, stepRequest{
			requestKind: req.requestKind, stepKind: st.kind, admitted: true, stepInput: req.withoutData(), arrived: req.arrived, adoption: st.adoption, sourced: req.sourced, fromLog: req.fromLog,
			backfill: req.backfill, orderEvidence: told.forPlannedStep(st, false), hasImpliedStep: req.hasImpliedStep,
		})
		req.backfill, req.hasImpliedStep = nil, st.kind == stepMissed
		req.afterForbidden = p.version.conformanceAlone(p.in.history.at(p.in.seq)) == conformance.Forbidden
	}
	last := steps[len(steps)-1]
	req.stepKind, req.adoption, req.admitted, req.orderEvidence = last.kind, last.adoption, true, told.forPlannedStep(last, true)
	return p.judgeLast(last.t, &req)
}

// judgeWithRows judges an observation that is aboutRows, with the steps that it means at the end.
func (p *stepPipeline) judgeWithRows(steps []plannedStep, novelty rows.Novelty, req *stepRequest) (judged stepOutcome) {
	rec, in, version, o := p.rec, p.in, p.version, p.cmd.GetObservation()
	var found []*typesv1.Finding
	if len(steps) > 0 && o.GetMode() == statev1.Observation_MODE_RESYNC {
		req.backfill = o.GetPast()
	} else if o.GetPast() != nil {
		p.judge.resolveUncheckedDeadlines(version, rec.key, in, o.GetPast())
		found = p.judge.applyBackfill(version, rec.key, in, o.GetPast(), in.state)
	}
	in.rows.RecordKey(o.GetOnce())
	switch {
	case novelty == rows.MaybeRepeated:
		judged = p.dropMaybeRepeated()
	case len(steps) > 0:
		in.rows.Link(o.GetLinks())
		judged = p.judgePlanned(steps, *req)
	default:
		in.rows.Link(o.GetLinks())
		p.shard.storeRecord(rec)
		judged = stepOutcome{effect: effectUnchanged, backfillFindings: found}
	}
	judged.rowsRecorded = true
	return judged
}

// dropMaybeRepeated counts a step as not checked that the instance may have had already. The totals of its action become unknown.
func (p *stepPipeline) dropMaybeRepeated() stepOutcome {
	in, action := p.in, p.cmd.GetAction()
	in.rows.RecordDropped(action)
	if p.entry.level < feature.Bounds {
		in.rules = p.version.ruleSet.InvalidateTotals(in.rules, action)
	} else {
		in.rules = p.version.ruleSet.RecordUnseen(in.rules, action, missingstep.Repeated)
	}
	in.blockReplay()
	p.shard.storeRecord(p.rec)
	p.shard.countDropped(p.rec.key, p.rec, p.cmd, effectMaybeRepeated)
	return noStep(effectMaybeRepeated)
}

// addBackfillFindings adds what rules have found in a past to the response to an observation that is no step.
func (p *stepPipeline) addBackfillFindings(answer *StepResult, found []*typesv1.Finding) {
	if len(found) == 0 || p.judge.resultsUnread {
		return
	}
	for i, f := range found {
		found[i] = p.version.ruleSet.Explain(f, p.rec.key.ID)
	}
	answer.Findings = findingsOf(found)
	if len(answer.Findings.Rules(rules.Broken)) > 0 {
		answer.Conformance = conformance.Forbidden
	}
}
