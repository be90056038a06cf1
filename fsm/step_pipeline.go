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

// stepPipeline has what all stages of take know of a request: its instance, and its command. See "The order of steps" in doc.go for the reasons.
type stepPipeline struct {
	shard   *Shard
	judge   *judge.Judge
	entry   *machine.EntryInfo
	rec     *judge.InstanceRecord
	in      *judge.Instance
	version *judge.SpecVersionState
	// cmd is nil for a step that needs no place, such as a beginning.
	cmd   *statev1.Step
	omits legacyOmissions
}

func (s *Shard) pipelineFor(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step) stepPipeline {
	return stepPipeline{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo, rec: rec, in: rec.Live, version: version, cmd: c, omits: omissionsAt(s.machine.Level)}
}

// take is the way of a plain step or an observation into a live instance. A step in order passes each stage once.
func (p *stepPipeline) take(req *judge.StepRequest) Result {
	// When did the step happen, and what proves it? (order_evidence.go)
	req.OrderEvidence = p.gatherEvidence(req)

	// What does that tell about the missing steps? (missing_place.go)
	if marks := p.in.Missing; len(marks) > 0 {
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
func (p *stepPipeline) finish(judged stepOutcome, req *judge.StepRequest) Result {
	withdrawn := p.reviseOthers(&judged)
	return p.acknowledge(&judged, withdrawn, req)
}

// storeStep stores a step that needs no place after all others. If it refuses the step, it has not changed the record.
func (s *Shard) storeStep(rec *judge.InstanceRecord, version *judge.SpecVersionState, t model.Transition, req judge.StepRequest) Result {
	w := s.pipelineFor(rec, version, nil)
	return w.finish(w.judgeLast(t, &req), &req)
}

// stepOutcome is what has become of a request at a place: a step, no step, a refusal, or nothing yet.
type stepOutcome struct {
	// needsInsertionPoint is set if the step has not got the place.
	needsInsertionPoint bool
	refused             *Error
	// seq is the step of the request, and 0 if the request is no step.
	seq    uint64
	effect judge.RequestEffect

	// revision has the step at its place, if that is not the end. The instance is still as it was then.
	revision *judge.HistoryRevision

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

func notInserted() stepOutcome { return stepOutcome{needsInsertionPoint: true} }

func noStep(did judge.RequestEffect) stepOutcome { return stepOutcome{effect: did} }

func stepIn(revision *judge.HistoryRevision, seq uint64) stepOutcome {
	return stepOutcome{revision: revision, seq: seq}
}

// judgeAt judges a request at a place.
func (p *stepPipeline) judgeAt(at insertionPoint, req judge.StepRequest) stepOutcome {
	req.OrderEvidence = at.evidence
	if at.byTime {
		p.judge.OldSteps.ObserveStep(p.version.Key, req.EventTime, p.entry.Now)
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
func (p *stepPipeline) judgePlainAtEnd(req *judge.StepRequest) stepOutcome {
	t := model.Transition{From: p.in.State, Action: p.cmd.GetAction(), To: p.cmd.GetToState()}
	if t.To == "" {
		var err *Error
		if t.To, err = p.judge.TargetFrom(p.judge.VersionForRequest(p.version, p.in, req), p.rec.Key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return p.judgeLast(t, req)
}

// judgeLast adds a step to the instance after all others. If it refuses the step, it has not changed the record.
func (p *stepPipeline) judgeLast(t model.Transition, req *judge.StepRequest) (judged stepOutcome) {
	in := p.in
	// The step may meet a deadline for which the instance has left the order by time, or for which no other order was better.
	judged.orderWasUnproved = in.OrderUnknown || in.ReportedOverdue()
	if err := p.judge.JudgeStep(p.rec, p.version, t, *req); err != nil {
		return refusedStep(err)
	}
	judged.seq, judged.effect, judged.afterForbidden = in.Seq, req.Effect, req.AfterForbidden
	judged.movable = req.HasFlag(judge.Movable) && req.StepKind != judge.StepMissed
	if judged.movable {
		judged.faulty = req.AfterForbidden || p.version.AtFault(in.History.At(in.Seq))
	}
	return judged
}

// judgeObservedAtEnd judges what an observation means after all steps of its instance: no step, one, or one with a bridge.
func (p *stepPipeline) judgeObservedAtEnd(req *judge.StepRequest) stepOutcome {
	rec, version, c, o := p.rec, p.version, p.cmd, p.cmd.GetObservation()
	steps, err := p.judge.PlanSteps(make([]judge.PlannedStep, 0, 2), rec.Key, p.judge.VersionForRequest(version, p.in, req), p.in.State, c)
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
		p.shard.noticeLate(version, rec, c, req)
	} else if len(steps) == 0 && p.judge.ApplySteplessData(version, rec, o, req) {
		p.shard.storeRecord(rec)
	}
	switch {
	case judge.AboutRows(o):
		return p.judgeWithRows(steps, rows.New, req)
	case len(steps) == 0:
		return noStep(judge.EffectUnchanged)
	}
	return p.judgePlanned(steps, *req)
}

// judgePlanned adds the steps of an observation to the instance. The last step has the data and the request id, and the result is
// about it. The others are stored at once. The past holds after the first.
func (p *stepPipeline) judgePlanned(steps []judge.PlannedStep, req judge.StepRequest) stepOutcome {
	told := req.OrderEvidence
	for _, st := range steps[:len(steps)-1] {
		p.shard.storeStep(p.rec, p.version, st.T, judge.StepRequest{
			RequestKind: req.RequestKind, StepKind: st.Kind, Admitted: true, StepInput: req.WithoutData(), Arrived: req.Arrived, Adoption: st.Adoption, Sourced: req.Sourced, FromLog: req.FromLog,
			Backfill: req.Backfill, OrderEvidence: told.ForPlannedStep(st, false), HasImpliedStep: req.HasImpliedStep,
		})
		req.Backfill, req.HasImpliedStep = nil, st.Kind == judge.StepMissed
		req.AfterForbidden = p.version.ConformanceAlone(p.in.History.At(p.in.Seq)) == conformance.Forbidden
	}
	last := steps[len(steps)-1]
	req.StepKind, req.Adoption, req.Admitted, req.OrderEvidence = last.Kind, last.Adoption, true, told.ForPlannedStep(last, true)
	return p.judgeLast(last.T, &req)
}

// judgeWithRows judges an observation that is AboutRows, with the steps that it means at the end.
func (p *stepPipeline) judgeWithRows(steps []judge.PlannedStep, novelty rows.Novelty, req *judge.StepRequest) (judged stepOutcome) {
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
		judged = stepOutcome{effect: judge.EffectUnchanged, backfillFindings: found}
	}
	judged.rowsRecorded = true
	return judged
}

// dropMaybeRepeated counts a step as not checked that the instance may have had already. The totals of its action become unknown.
func (p *stepPipeline) dropMaybeRepeated() stepOutcome {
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

// reviseOthers changes the verdicts of the steps that were judged before a new one. It returns the steps of which it has withdrawn a
// finding.
func (p *stepPipeline) reviseOthers(judged *stepOutcome) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = p.judge.CommitRevision(p.rec, judged.revision)
		p.judge.Backlogs.Observe(p.in, judged.seq, p.entry.Now)
	case judged.movable && (judged.orderWasUnproved || p.in.HasFindings()):
		withdrawn = p.shard.reorderIfFaulty(p.rec, p.version, judge.ReorderCause{Faulty: judged.faulty, OrderWasUnproved: judged.orderWasUnproved})
	}
	return withdrawn
}

// reorderIfFaulty judges the recent steps of an instance again, if another order that the evidence allows may have fewer faults.
// It returns the steps of which it has withdrawn a finding.
func (s *Shard) reorderIfFaulty(rec *judge.InstanceRecord, version *judge.SpecVersionState, why judge.ReorderCause) (withdrawn []uint64) {
	in := rec.Live
	if !s.judge.ReordersSteps(version, in) || !in.History.Has(in.Seq) || !in.History.At(in.Seq).Passable() {
		return nil
	}
	var revision *judge.HistoryRevision
	if s.machine.Level < feature.Search {
		revision = s.judge.LegacySearchIfUnproved(rec, version, why)
	} else {
		revision = s.judge.SearchIfUnproved(rec, version, why)
	}
	if revision == nil || revision.Refused != nil || revision.ChangesNothing() {
		return nil
	}
	return s.judge.CommitRevision(rec, revision)
}

// acknowledge responds to a request that was judged, and remembers the response for a retry.
func (p *stepPipeline) acknowledge(judged *stepOutcome, withdrawn []uint64, req *judge.StepRequest) (res Result) {
	switch {
	case judged.refused != nil:
		return Result{Err: judged.refused}
	case judged.seq != 0:
		res = p.acknowledgeStep(judged, withdrawn, req)
	default:
		res = p.shard.storeNoStep(p.rec.Key, p.rec, p.cmd, *req, judged.effect)
		p.addBackfillFindings(res.Value.(*StepResult), judged.backfillFindings)
	}
	if o := p.cmd.GetObservation(); judge.AboutRows(o) && !judged.rowsRecorded && judged.effect != judge.EffectOutOfOrder {
		p.in.Rows.RecordKey(o.GetOnce())
		p.in.Rows.Link(o.GetLinks())
		p.shard.storeRecord(p.rec)
	}
	return res
}

// acknowledgeStep stores the record, which has the step of a request, and responds to the request.
func (p *stepPipeline) acknowledgeStep(judged *stepOutcome, withdrawn []uint64, req *judge.StepRequest) Result {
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
		p.shard.remember(&rec.Window, done)
	}
	p.shard.storeRecord(rec)

	res := p.shard.results.next(p.judge.ResultsUnread)
	if p.judge.ResultsUnread {
		*res = StepResult{Ref: StepRef{Key: rec.Key, Incarnation: in.Incarnation, Seq: seq}, Effect: typesv1.Effect(judged.effect)}
		return Result{Value: res}
	}
	p.shard.answer(res, rec, done, *st.T)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return Result{Value: res}
}

// addBackfillFindings adds what rules have found in a past to the response to an observation that is no step.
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
