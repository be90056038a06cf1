package fsm

import (
	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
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

// stepPipeline takes one request for a step into its live instance. It has what all stages of [stepPipeline.take] need, and lives only
// while its command is applied. "The order of steps" in the comment of package judge gives the reasons for the design.
//
// Each request ends in exactly one of three ways: as a step of the history, as no step (it changes nothing, or is dropped and counted), or
// refused. A step at the end of the history is judged in the instance itself. Any other is judged in a draft, which replaces the instance
// only if the replay succeeds.
//
// Take unpaid --[pay]-> paid --[pack]-> packed, and an unpaid order. "pack, at 10:02" arrives: its insertion point is atEnd, and there it
// is forbidden. Then "pay, at 10:01" arrives: its insertion point is beforeSteps. judgeAt replays pay and pack in a draft, reviseOthers
// commits that revision and so withdraws the finding of pack, and acknowledge responds that pay is allowed.
type stepPipeline struct {
	shard *Shard
	judge *judge.Judge
	entry *machine.EntryInfo
	// rec is the record of the identifier, in is its live instance, and version is the instance's version of the specification.
	rec     *judge.InstanceRecord
	in      *judge.Instance
	version *judge.SpecVersionState
	// cmd is the command of the step. It is nil for a step that needs no insertion point, such as a beginning.
	cmd *statev1.Step
	// omits says what the feature level of the log entry leaves out.
	omits legacySkippedFeatures
}

// pipelineFor returns the pipeline for one request to the live instance of rec. c is nil if the step needs no insertion point.
func (s *Shard) pipelineFor(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step) stepPipeline {
	return stepPipeline{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo, rec: rec, in: rec.Live, version: version, cmd: c, omits: omissionsAt(s.machine.Level)}
}

// take judges a plain step or an observation for a live instance, stores the result, and returns the response. Shard.takeStep and
// Shard.observe call it, once it is clear that the request is no retry and need not be held. A step that arrives in order passes each stage
// once, and goes to the end of the history.
func (p *stepPipeline) take(req *judge.StepRequest) Result {
	// 1. Gather the evidence of when the step happened: its event time, row version, position and causes (step_pipeline_insertion.go).
	req.OrderEvidence = p.gatherEvidence(req)

	// 2. If the instance has missing steps, that evidence may correct their spans of time (step_pipeline_insertion.go). If this step was
	// counted as a cause that never came, it leaves that count afterwards (missing_steps.go).
	if missingBefore := p.in.Missing; len(missingBefore) > 0 {
		p.fitMissingStepsToVersions(req)
		defer p.shard.missingSteps().uncountArrivedCause(p.rec, missingBefore, p.cmd.GetRequestId())
	}

	// 3. Find where in the history the step belongs. This stage only reads (step_pipeline_insertion.go).
	at := p.findInsertionPoint(req)

	// 4. Judge the step there: at the end of the history (this file), or at an earlier rank, by a replay (step_pipeline_late.go).
	judged := p.judgeAt(at, *req)

	// 5. If the step cannot go there, as when no replay reaches that far back, try the next best point (step_pipeline_insertion.go).
	for judged.needsInsertionPoint {
		at = p.fallBack(at, *req)
		judged = p.judgeAt(at, *req)
	}

	// 6. Revise the verdicts of the other steps: commit the replay, or look for an order with fewer faults (this file).
	withdrawn := p.reviseOthers(&judged)

	// 7. Store the record, remember the request for a retry, and respond (this file).
	return p.acknowledge(&judged, withdrawn, req)
}

// finish revises the other steps, stores the record and responds, for a request that was judged without a search for its insertion point.
// These are the last two stages of take.
func (p *stepPipeline) finish(judged insertionResult, req *judge.StepRequest) Result {
	withdrawn := p.reviseOthers(&judged)
	return p.acknowledge(&judged, withdrawn, req)
}

// insertionResult is the result of judging a request at one insertion point. It is one of four: a step (seq is set), no step (only effect says
// why), a refusal (refused is set), or nothing yet (needsInsertionPoint is set).
//
// For example, a pay in order gives its new seq, and a late pay gives its seq and a revision. A record that repeats the state of its
// instance gives seq 0 and judge.EffectUnchanged.
type insertionResult struct {
	// needsInsertionPoint is set if the step could not go to the point that was tried, so that take must try another.
	needsInsertionPoint bool
	refused             *Error
	// seq is the sequence number of the request's step, and 0 if the request is no step.
	seq    uint64
	effect judge.ObservationEffect

	// revision is the replay that has the step at its rank, and nil for a step at the end of the history. Until reviseOthers commits it,
	// the instance is unchanged.
	revision *judge.HistoryRevision

	// movable is set for a step at the end that a search may still give another rank. For such a step, orderWasUnproved says whether the
	// instance had an unknown order or was overdue before it, and faulty whether the step or its implied step is at fault.
	movable, orderWasUnproved, faulty bool
	// afterForbidden is set for a step at the end whose implied step is forbidden.
	afterForbidden bool

	// rowsRecorded is set if the instance has recorded the observation's row key and its links to other instances. backfillFindings has
	// what the rules have found in the backfill of an observation that is no step.
	rowsRecorded     bool
	backfillFindings []*typesv1.Finding
}

// refusedStep returns the outcome of a request that is refused with err.
func refusedStep(err *Error) insertionResult { return insertionResult{refused: err} }

// notInserted returns the outcome of a step that needs another insertion point.
func notInserted() insertionResult { return insertionResult{needsInsertionPoint: true} }

// noStep returns the outcome of a request that adds no step to the history, and has the given effect instead.
func noStep(effect judge.ObservationEffect) insertionResult { return insertionResult{effect: effect} }

// stepInRevision returns the outcome of a request that is the step seq of a revision which is yet to be committed.
func stepInRevision(revision *judge.HistoryRevision, seq uint64) insertionResult {
	return insertionResult{revision: revision, seq: seq}
}

// judgeAt judges a request at an insertion point, by the method for the point's kind. It works on a copy of req, so that the caller can try
// another point with the evidence as it was gathered.
func (p *stepPipeline) judgeAt(at insertionPoint, req judge.StepRequest) insertionResult {
	req.OrderEvidence = at.evidence
	if at.byTime {
		p.judge.ArrivalDelays.ObserveStep(p.version.Key, req.EventTime, p.entry.Now)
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
func (p *stepPipeline) judgePlainAtEnd(req *judge.StepRequest) insertionResult {
	t := model.Transition{From: p.in.State, Action: p.cmd.GetAction(), To: p.cmd.GetToState()}
	if t.To == "" {
		var err *Error
		if t.To, err = p.judge.TargetFrom(p.judge.VersionForRequest(p.version, p.in, req), p.rec.Key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return p.judgeLast(t, req)
}

// judgeLast judges the transition t, and adds its step to the end of the history. The caller stores the record. If it refuses the step, it
// has not changed the record.
func (p *stepPipeline) judgeLast(t model.Transition, req *judge.StepRequest) (judged insertionResult) {
	in := p.in
	// The step may meet a deadline for which the instance has left the order by time, or for which no other order was better.
	judged.orderWasUnproved = in.OrderUnknown || in.ReportedOverdue()
	if err := p.judge.JudgeStep(p.rec, p.version, t, *req); err != nil {
		return refusedStep(err)
	}
	judged.seq, judged.effect, judged.afterForbidden = in.Seq, req.Effect, req.AfterForbidden
	judged.movable = req.HasFlag(judge.Movable) && req.StepKind != judge.StepImplied
	if judged.movable {
		judged.faulty = req.AfterForbidden || p.version.AtFault(in.History.At(in.Seq))
	}
	return judged
}

// judgeObservedAtEnd derives what an observation means after all steps of its instance, and judges that: no step, one step, or an implied
// step and the step itself.
func (p *stepPipeline) judgeObservedAtEnd(req *judge.StepRequest) insertionResult {
	rec, version, c, o := p.rec, p.version, p.cmd, p.cmd.GetObservation()
	steps, err := p.judge.PlanSteps(make([]judge.StepFromObservation, 0, 2), rec.Key, p.judge.VersionForRequest(version, p.in, req), p.in.State, c)
	if err != nil {
		return refusedStep(err)
	}
	if o.GetMode() == statev1.Observation_MODE_RESYNC {
		req.Effect = judge.EffectResynced
		if p.in.State == c.GetToState() && !version.GapMatters(p.in.State) {
			steps = nil
		}
		if !p.omits.rowGaps && !version.ActionsInGap(p.in.State, c.GetToState()).Empty() {
			p.in.Rows.Gap()
			p.shard.storeRecord(rec)
		}
	}
	if len(steps) == 0 && req.HasFlag(judge.ArrivedLate) {
		p.shard.applyLateSteplessData(version, rec, c, req)
	} else if len(steps) == 0 && p.judge.ApplySteplessData(version, rec, o, req) {
		p.shard.storeRecord(rec)
	}
	switch {
	case judge.HasRowFields(o):
		return p.judgeWithRows(steps, rows.New, req)
	case len(steps) == 0:
		return noStep(judge.EffectUnchanged)
	}
	return p.judgePlanned(steps, *req)
}

// judgePlanned adds the steps that an observation means to the end of the history. The last step gets the data and the request id, and the
// outcome is about it. The others are stored at once. A backfill is applied after the first step. steps must not be empty.
func (p *stepPipeline) judgePlanned(steps []judge.StepFromObservation, req judge.StepRequest) insertionResult {
	evidence := req.OrderEvidence
	for _, st := range steps[:len(steps)-1] {
		p.shard.storeStep(p.rec, p.version, st.T, judge.StepRequest{
			RequestKind: req.RequestKind, StepKind: st.Kind, Admitted: true, StepInput: req.WithoutData(), Arrived: req.Arrived, Adoption: st.Adoption, Sourced: req.Sourced, FromLog: req.FromLog,
			Backfill: req.Backfill, OrderEvidence: evidence.ForPlannedStep(st, false), HasImpliedStep: req.HasImpliedStep,
		})
		req.Backfill, req.HasImpliedStep = nil, st.Kind == judge.StepImplied
		req.AfterForbidden = p.version.ConformanceAlone(p.in.History.At(p.in.Seq)) == conformance.Forbidden
	}
	last := steps[len(steps)-1]
	req.StepKind, req.Adoption, req.Admitted, req.OrderEvidence = last.Kind, last.Adoption, true, evidence.ForPlannedStep(last, true)
	return p.judgeLast(last.T, &req)
}

// judgeWithRows judges an observation that has a backfill, a row key or links to other instances, and records these in the instance. steps
// are the steps that it means at the end of the history, if any. novelty says whether the instance has had its row key before.
func (p *stepPipeline) judgeWithRows(steps []judge.StepFromObservation, novelty rows.Novelty, req *judge.StepRequest) (judged insertionResult) {
	rec, in, version, o := p.rec, p.in, p.version, p.cmd.GetObservation()
	var found []*typesv1.Finding
	if len(steps) > 0 && o.GetMode() == statev1.Observation_MODE_RESYNC {
		req.Backfill = o.GetPast()
	} else if o.GetPast() != nil {
		p.judge.ResolveUncheckedDeadlines(version, rec.Key, in, o.GetPast())
		found = p.judge.ApplyBackfill(version, rec.Key, in, o.GetPast(), in.State)
	}
	in.Rows.RecordKey(o.GetOnce())
	switch {
	case novelty == rows.MaybeRepeated:
		judged = p.dropMaybeRepeated()
	case len(steps) > 0:
		in.Rows.Link(o.GetLinks())
		judged = p.judgePlanned(steps, *req)
	default:
		in.Rows.Link(o.GetLinks())
		p.shard.storeRecord(rec)
		judged = insertionResult{effect: judge.EffectUnchanged, backfillFindings: found}
	}
	judged.rowsRecorded = true
	return judged
}

// dropMaybeRepeated drops a step that the instance may have had already, and counts it as not checked. The totals of its action become
// unknown.
func (p *stepPipeline) dropMaybeRepeated() insertionResult {
	in, action := p.in, p.cmd.GetAction()
	in.Rows.RecordDropped(action)
	if p.entry.Level < feature.Bounds {
		in.Rules = p.version.RuleSet.InvalidateTotals(in.Rules, action)
	} else {
		in.Rules = p.version.RuleSet.RecordUnseen(in.Rules, action, missingstep.Repeated)
	}
	in.BlockReplay()
	p.shard.storeRecord(p.rec)
	p.shard.countDropped(p.rec.Key, p.rec, p.cmd, judge.EffectMaybeRepeated)
	return noStep(judge.EffectMaybeRepeated)
}

// reviseOthers updates the verdicts of the steps that were judged before a new one. It commits the revision of a late step, or else looks
// for a better order if the instance has findings or an unproved order. It returns the sequence numbers of the steps of which it has
// withdrawn a finding.
func (p *stepPipeline) reviseOthers(judged *insertionResult) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = p.judge.CommitRevision(p.rec, judged.revision)
		p.judge.Backlogs.Observe(p.in, judged.seq, p.entry.Now)
	case judged.movable && (judged.orderWasUnproved || p.in.HasFindings()):
		withdrawn = p.shard.reorderIfFaulty(p.rec, p.version, judge.OrderSearchTrigger{Faulty: judged.faulty, OrderWasUnproved: judged.orderWasUnproved})
	}
	return withdrawn
}

// acknowledge stores the outcome of a judged request, remembers it for a retry, and returns the response. withdrawn has the sequence
// numbers of the steps of which the request has withdrawn a finding.
func (p *stepPipeline) acknowledge(judged *insertionResult, withdrawn []uint64, req *judge.StepRequest) (res Result) {
	switch {
	case judged.refused != nil:
		return Result{Err: judged.refused}
	case judged.seq != 0:
		res = p.acknowledgeStep(judged, withdrawn, req)
	default:
		res = p.shard.storeNoStep(p.rec.Key, p.rec, p.cmd, *req, judged.effect)
		p.addBackfillFindings(res.Value.(*StepResult), judged.backfillFindings)
	}
	if o := p.cmd.GetObservation(); judge.HasRowFields(o) && !judged.rowsRecorded && judged.effect != judge.EffectOutOfOrder {
		p.in.Rows.RecordKey(o.GetOnce())
		p.in.Rows.Link(o.GetLinks())
		p.shard.storeRecord(p.rec)
	}
	return res
}

// acknowledgeStep adds a request that has become a step to the request window, stores the record, and returns the response.
func (p *stepPipeline) acknowledgeStep(judged *insertionResult, withdrawn []uint64, req *judge.StepRequest) Result {
	rec, in, seq := p.rec, p.in, judged.seq
	st, afterForbidden := in.History.At(seq), judged.afterForbidden
	if judged.revision != nil || len(withdrawn) > 0 {
		afterForbidden = p.version.AfterForbidden(&in.History, seq, p.entry.Level)
	}
	done := requests.Request{
		ID: req.ID, Hash: req.Hash, At: p.entry.Now, Kind: req.RequestKind, Index: p.entry.Index, Effect: judged.effect,
		Incarnation: in.Incarnation, Seq: seq, From: st.T.From, Verdict: st.Verdict, Broken: st.Broken(), AfterForbidden: afterForbidden,
	}
	if req.RequestKind == requests.Init {
		done.From = st.T.To
	}

	rec.ForgetLost(req.ID)
	p.judge.Impact.ObserveRelease(rec.Spec, req)
	if req.ID != "" {
		p.shard.rememberRequest(&rec.Window, done)
	}
	p.shard.storeRecord(rec)

	res := p.shard.results.next(p.judge.ResultsUnread)
	if p.judge.ResultsUnread {
		*res = StepResult{Ref: StepRef{Key: rec.Key, Incarnation: in.Incarnation, Seq: seq}, Effect: typesv1.Effect(judged.effect)}
		return Result{Value: res}
	}
	p.shard.fillResponse(res, rec, done, *st.T)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return Result{Value: res}
}

// addBackfillFindings adds what the rules have found in a backfill to the response to an observation that is no step. A broken rule makes
// the response forbidden.
func (p *stepPipeline) addBackfillFindings(answer *StepResult, found []*typesv1.Finding) {
	if len(found) == 0 || p.judge.ResultsUnread {
		return
	}
	for i, f := range found {
		found[i] = p.version.RuleSet.Explain(f, p.rec.Key.ID)
	}
	answer.Findings = judge.FindingsOf(found)
	if len(answer.Findings.Rules(rules.Broken)) > 0 {
		answer.Conformance = conformance.Forbidden
	}
}

// legacySkippedFeatures says what the pipeline of a step leaves out for a log entry of an earlier feature level, whose results must never change.
// At the newest level, no field is set.
type legacySkippedFeatures struct {
	// misdating: an event time from before the beginning of the instance is believed.
	misdating bool
	// missingSteps: a dropped step is not recorded as missing (see legacyDropStep), and a late step is taken at the end even if it could
	// make a correct instance deviate there.
	missingSteps bool
	// rowGaps: the row keys of an instance do not record the gap before a resync.
	rowGaps bool
	// sharing: the positions of an instance do not record that it also has steps without a position.
	sharing bool
}

// omissionsAt returns what the pipeline of a step leaves out at a feature level.
func omissionsAt(level uint32) legacySkippedFeatures {
	return legacySkippedFeatures{
		misdating:    level < feature.Misdated,
		missingSteps: level < feature.MissingSteps,
		rowGaps:      level < feature.Past,
		sharing:      level < feature.Readings,
	}
}

// legacyDropStep makes the rules stop relying on what a dropped step would have changed. It is for the levels below feature.MissingSteps,
// which cannot record the step as missing.
func (p *stepPipeline) legacyDropStep(req *judge.StepRequest) {
	actions := []string{p.cmd.GetAction()}
	if p.cmd.GetAction() == "" {
		actions = p.version.ActionsInto(p.cmd.GetToState())
	}
	if !p.version.RuleSet.Remembers(actions) {
		return
	}
	st := p.judge.TimesOf(req)
	st.Data, st.Meta, st.Maybe = req.Data, p.in.Meta, actions
	p.judge.ApplyRuleResult(p.version, p.rec.Key, p.in, p.version.RuleSet.Miss(p.in.Rules, &st))
	p.in.BlockReplay()
	p.shard.storeRecord(p.rec)
}
