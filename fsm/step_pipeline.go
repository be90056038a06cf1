package fsm

import (
	"cmp"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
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
// Take unpaid --[pay]-> paid --[pack]-> packed, and an unpaid order. "pack, at 10:02" arrives: its insertion point is the end of the
// history, and there it is forbidden. Then "pay, at 10:01" arrives: its insertion point is before pack. The pipeline replays pay and pack
// in a draft (judgeAt), commits that revision and so withdraws the finding of pack (reviseOthers), and responds that pay is allowed.
type stepPipeline struct {
	shard *Shard
	judge *judge.Judge
	entry *machine.EntryInfo
	// rec is the record of the identifier, in is its live instance, and version is the instance's version of the specification.
	rec     *judge.InstanceRecord
	in      *judge.Instance
	version *judge.SpecVersionState
	// cmd is the command of the step. It is nil for a step whose rank need not be looked for, such as a beginning or an implied step.
	cmd *statev1.Step
	// observation has what the request says besides its step, such as its position in a source. It is nil for a plain step.
	observation *statev1.Observation
	// omits says which parts of the pipeline are skipped because the log entry has an earlier feature level.
	omits legacySkippedFeatures
	// seqBefore and deviationsBefore are the last sequence number and the deviations of the instance before the request.
	seqBefore        uint64
	deviationsBefore *statev1.Involvements
}

// pipelineFor returns the pipeline for one request to the live instance of rec. c is the command of the step, or nil if the step's rank
// need not be looked for, as for a beginning.
func (s *Shard) pipelineFor(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step) stepPipeline {
	return stepPipeline{
		shard:   s,
		judge:   &s.judge,
		entry:   &s.machine.EntryInfo,
		rec:     rec,
		in:      rec.Live,
		version: version,
		cmd:     c,
		omits:   omissionsAt(s.machine.Level),

		observation:      c.GetObservation(),
		seqBefore:        rec.Live.Seq,
		deviationsBefore: rec.Live.Deviations,
	}
}

// take judges a plain step or an observation for a live instance, stores the result, and returns the response. Shard.takeStep and
// Shard.observe call it, once it is clear that the request is no retry and need not be held. A step that arrives in order passes each stage
// once, and goes to the end of the history.
func (p *stepPipeline) take(req *judge.StepRequest) machine.Result {
	if p.isExportRow() {
		return p.takeExportRow(req)
	}

	// 1. Gather the evidence of when the step happened: its event time, row version, position and causes (step_pipeline_insertion.go).
	req.OrderEvidence = p.gatherEvidence(req)
	p.judge.KeepResolution(&req.OrderEvidence, p.in, p.cmd.GetDoubtMillis())

	// 2. If the instance has missing steps, the new step's row version and time may correct until when they may have happened
	// (step_pipeline_insertion.go). If the shard has counted the new step as a cause that never came, it takes that back once the step is
	// stored (missing_steps.go).
	if missingBefore := p.in.Missing; len(missingBefore) > 0 {
		p.fitMissingStepsToVersions(req)
		defer p.shard.missingSteps().uncountArrivedCause(p.rec, missingBefore, p.cmd.GetRequestId())
	}

	// 3. Find where in the history the step belongs (step_pipeline_insertion.go). A later record that has only repeated a state may be a
	// step after this one, so it is added first (step_pipeline_late.go).
	if p.judge.MayPrecedeOtherReporter(p.rec, p.version, p.cmd, req) {
		return p.finish(p.dropUndated(req), req)
	}
	if p.heedsRepeats(req) {
		happened := cmp.Or(req.EventTime, req.DatedAt)
		if p.judge.IsAmongForgottenRepeats(p.version, p.in, happened, p.cmd) {
			return p.finish(p.dropLate(req), req)
		}
		p.restoreRepeats(req, happened, p.cmd)
	}
	at := p.findInsertionPoint(req)

	// 4. Judge the step there: at the end of the history (this file), or at an earlier rank, by a replay (step_pipeline_late.go).
	possibleBefore, inferred := p.in.Possible, p.inferredStepsBehind(at)
	judged := p.judgeAt(at, *req)

	// 5. If the step cannot go to its insertion point, as when no replay reaches that far back, try the next best one
	// (step_pipeline_insertion.go).
	for judged.needsInsertionPoint {
		at = p.fallBack(at, *req)
		judged = p.judgeAt(at, *req)
	}

	// 6. Revise the verdicts of the other steps: commit the replay of a late step, or look for an order with fewer faults (this file). Then
	// end the excused deadlines that the step has met, and excuse the faults that the causes of held steps would explain.
	withdrawn := p.reviseOthers(&judged)
	p.doubtSetAside(inferred)
	if at.sameEvent.MayBeSecond {
		p.shard.missingSteps().recordStep(p.cmd, missingstep.Merged, req.Arrived)
	}
	if judged.seq != 0 {
		p.judge.EndMetDeadlines(p.rec, p.version, judged.seq, possibleBefore)
		p.shard.missingSteps().recordAwaitedCauses(p.rec, req.ID)
	}

	// 7. Store the record, remember the request for a retry, and respond (this file).
	return p.acknowledge(&judged, withdrawn, req)
}

// finish runs the last stages of the pipeline for a request that was judged without looking for its insertion point, such as a beginning:
// it revises the verdicts of the other steps, stores the record and responds.
func (p *stepPipeline) finish(judged stepInsertionResult, req *judge.StepRequest) machine.Result {
	withdrawn := p.reviseOthers(&judged)
	return p.acknowledge(&judged, withdrawn, req)
}

// stepInsertionResult is the result of judging a request at one insertion point in the history of its instance. It is one of four: a step (seq
// is set), no step (only effect says why), a refusal (refused is set), or nothing yet (needsInsertionPoint is set).
//
// For example, a pay in order gives its new seq, and a late pay gives its seq and a revision. A source's record that only repeats the state
// of its instance gives seq 0 and judge.EffectUnchanged.
type stepInsertionResult struct {
	// needsInsertionPoint is set if the step could not go to the point in the history that was tried, so that the pipeline must try
	// another.
	needsInsertionPoint bool
	refused             *refusal.Error
	// seq is the sequence number of the request's step, and 0 if the request is no step.
	seq    uint64
	effect judge.ObservationEffect

	// revision is the result of the replay that has put the step at its rank, and nil for a step at the end of the history. The instance is
	// unchanged until the pipeline commits it (stepPipeline.reviseOthers).
	revision *judge.HistoryRevision

	// movable is set for a step at the end of the history that a search for a better order may still give another rank. For such a step,
	// faulty says whether it or its implied step is at fault. orderWasUnproved says whether, before the step, the instance was overdue or
	// was spared a fault only because the order of its steps is not proved.
	movable, orderWasUnproved, faulty bool
	// afterForbidden is set for the step of an observation, at the end of the history, if the implied step before it is forbidden.
	afterForbidden bool

	// rowsRecorded is set if the instance has already recorded the observation's row key, by which a database row counts only once, and its
	// links to other instances. backfillFindings has what the rules have found in the backfill of an observation that is no step.
	rowsRecorded     bool
	backfillFindings []*typesv1.Finding
}

// refusedStep returns the result for a request that is refused with err.
func refusedStep(err *refusal.Error) stepInsertionResult { return stepInsertionResult{refused: err} }

// notInserted returns the result for a step that could not go to the insertion point that was tried, and needs another.
func notInserted() stepInsertionResult { return stepInsertionResult{needsInsertionPoint: true} }

// noStep returns the result for a request that adds no step to the history, and has the given effect instead.
func noStep(effect judge.ObservationEffect) stepInsertionResult {
	return stepInsertionResult{effect: effect}
}

// stepInRevision returns the result for a request that a replay has judged as the step seq. The revision is yet to be committed.
func stepInRevision(revision *judge.HistoryRevision, seq uint64) stepInsertionResult {
	return stepInsertionResult{revision: revision, seq: seq}
}

// judgeAt judges a request at one insertion point in the history, such as its end, or before the steps that happened later. It works on a
// copy of req, so that the caller can try another point with the request's order evidence unchanged.
func (p *stepPipeline) judgeAt(at insertionPoint, req judge.StepRequest) stepInsertionResult {
	req.OrderEvidence = at.evidence
	if at.byTime {
		p.judge.ArrivalDelays.ObserveStep(p.version.Key, req.EventTime, p.entry.Now)
	}
	if at.kind != asBeginning && p.isBareBeginning(&req) {
		return p.judgeRepeatedBeginning(at, &req)
	}
	switch at.kind {
	case asBeginning:
		return p.judgeAsBeginning(at, &req)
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

// isBareBeginning reports whether the request is a beginning that names neither a step nor a state.
func (p *stepPipeline) isBareBeginning(req *judge.StepRequest) bool {
	begins := p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	return begins && p.judge.IsBareBeginning(p.judge.VersionForRequest(p.version, p.in, req), p.cmd)
}

// judgeRepeatedBeginning deals with a bare beginning that does not replace the beginning of its instance. It is no step, whenever it has
// happened. If the instance lists it as missing, the result asks for another insertion point, which ends that entry.
func (p *stepPipeline) judgeRepeatedBeginning(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	switch {
	case at.kind == atMissingStep:
		return notInserted()
	case judge.HasRowFields(p.cmd.GetObservation()):
		return p.judgeWithRows(nil, judge.RowNew, req)
	}
	return noStep(judge.EffectUnchanged)
}

// judgePlainAtEnd judges a plain step after all others. If the step names no state, the specification decides where the action leads.
func (p *stepPipeline) judgePlainAtEnd(req *judge.StepRequest) stepInsertionResult {
	t := model.Transition{From: p.in.State, Action: p.cmd.GetAction(), To: p.cmd.GetToState()}
	if t.To == "" {
		var err *refusal.Error
		if t.To, err = p.judge.TargetFrom(p.judge.VersionForRequest(p.version, p.in, req), p.rec.Key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return p.judgeLast(t, req)
}

// judgeLast judges the transition t, and adds its step to the end of the history. The caller stores the record. If it refuses the step, it
// has not changed the record.
func (p *stepPipeline) judgeLast(t model.Transition, req *judge.StepRequest) (judged stepInsertionResult) {
	in := p.in
	// If the instance is overdue, or is spared a fault only by an unproved order, the new step may change which order is best: it may meet
	// a deadline for which steps were ranked against their times, or which no other order could meet.
	judged.orderWasUnproved = in.OrderUnknown || in.ReportedOverdue()
	req.NamesState = p.cmd.GetToState() != ""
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
func (p *stepPipeline) judgeObservedAtEnd(req *judge.StepRequest) stepInsertionResult {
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
	if len(steps) == 0 {
		p.noteRepeat(p.in.Latest(), req)
	}
	switch {
	case judge.HasRowFields(o):
		return p.judgeWithRows(steps, judge.RowNew, req)
	case len(steps) == 0:
		return noStep(judge.EffectUnchanged)
	}
	return p.judgePlanned(steps, *req)
}

// judgePlanned adds the steps that one observation means, such as an implied step and the observed one, to the end of the history. The last
// of them gets the data and the request id, and the result is about it. The others are stored at once. A backfill is applied after the
// first step. The parameter steps must not be empty.
func (p *stepPipeline) judgePlanned(steps []judge.StepFromObservation, req judge.StepRequest) stepInsertionResult {
	evidence := req.OrderEvidence
	for _, st := range steps[:len(steps)-1] {
		p.shard.storeStep(p.rec, p.version, st.T, judge.StepRequest{
			RequestKind: req.RequestKind, StepKind: st.Kind, Admitted: true, StepPayload: req.WithoutData(),
			Arrived: req.Arrived, Adoption: st.Adoption, Sourced: req.Sourced, FromLog: req.FromLog,
			Backfill: req.Backfill, OrderEvidence: evidence.ForPlannedStep(st, false), HasImpliedStep: req.HasImpliedStep,
		})
		req.Backfill, req.HasImpliedStep = nil, st.Kind == judge.StepImplied
		req.AfterForbidden = p.version.ConformanceAlone(p.in.History.At(p.in.Seq)) == conformance.Forbidden
	}
	last := steps[len(steps)-1]
	req.StepKind, req.Adoption, req.Admitted, req.OrderEvidence = last.Kind, last.Adoption, true, evidence.ForPlannedStep(last, true)
	return p.judgeLast(last.T, &req)
}

// judgeWithRows judges an observation that has a backfill, a row key (by which a database row counts only once) or links to other
// instances, and records these in the instance. The parameter steps has the steps that the observation means at the end of the history, if
// any. novelty says whether the instance has had the row key before.
func (p *stepPipeline) judgeWithRows(steps []judge.StepFromObservation, novelty judge.RowNovelty, req *judge.StepRequest) (judged stepInsertionResult) {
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
	case novelty == judge.RowMaybeRepeated:
		judged = p.dropMaybeRepeated()
	case len(steps) > 0:
		in.Rows.Link(o.GetLinks())
		judged = p.judgePlanned(steps, *req)
	default:
		in.Rows.Link(o.GetLinks())
		p.shard.storeRecord(rec)
		judged = stepInsertionResult{effect: judge.EffectUnchanged, backfillFindings: found}
	}
	judged.rowsRecorded = true
	return judged
}

// dropMaybeRepeated drops a step that is to count only once for its database row, if the shard cannot tell whether the instance has had
// that row already. The step counts as not checked, and the totals that rules keep for its action become unknown.
func (p *stepPipeline) dropMaybeRepeated() stepInsertionResult {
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
func (p *stepPipeline) reviseOthers(judged *stepInsertionResult) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = p.judge.CommitRevision(p.rec, judged.revision)
		p.judge.Backlogs.Observe(p.in, judged.seq, p.entry.Now)
	case judged.movable && (judged.orderWasUnproved || p.in.HasFindings()):
		withdrawn = p.shard.reorderIfFaulty(p.rec, p.version, judge.OrderSearchTrigger{Faulty: judged.faulty, OrderWasUnproved: judged.orderWasUnproved})
	}
	return withdrawn
}

// acknowledge is the last stage of the pipeline: it stores what a judged request has changed, remembers the request for a retry, and
// returns the response. withdrawn has the sequence numbers of the steps of which the request has withdrawn a finding.
func (p *stepPipeline) acknowledge(judged *stepInsertionResult, withdrawn []uint64, req *judge.StepRequest) (res machine.Result) {
	switch {
	case judged.refused != nil:
		return machine.Result{Err: judged.refused}
	case judged.seq != 0:
		p.excuseByStrayLosses(judged)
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
func (p *stepPipeline) acknowledgeStep(judged *stepInsertionResult, withdrawn []uint64, req *judge.StepRequest) machine.Result {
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
		*res = StepResult{Ref: machine.StepRef{Key: rec.Key, Incarnation: in.Incarnation, Seq: seq}, Effect: typesv1.Effect(judged.effect)}
		return machine.Result{Value: res}
	}
	p.shard.fillResponse(res, rec, done, *st.T)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return machine.Result{Value: res}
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

// legacySkippedFeatures says what the pipeline of a step leaves out for a log entry of an earlier feature level, whose results must never
// change. At the newest level, no field is set.
type legacySkippedFeatures struct {
	// misdating is set if the pipeline believes an event time from before the beginning of the instance, and does not flag it as wrong.
	misdating bool
	// missingSteps is set if the pipeline does not record a late step that it drops as a missing step, and takes a late step at the end of
	// the history even if it could make a correct instance deviate there.
	missingSteps bool
	// rowGaps is set if a resync does not record in the instance that database rows may have come unseen during the source's gap.
	rowGaps bool
	// sharing is set if an instance that gets steps from a source does not record that a program sends it steps too. At later levels, that
	// keeps a re-ingest from replacing the instance.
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

// legacyDropStep is called for a late step that is dropped because it cannot get its rank. It makes the rules stop relying on what the step
// would have changed. It is for the levels below feature.MissingSteps, which cannot record the step as missing.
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
