package fsm

import (
	"cmp"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StepResult is the shard's response to a request that begins an instance or reports a step: which step it became, and the verdict.
//
// For "pay" on an unpaid order, Ref has seq 2, From is unpaid, Action pay, State paid, and Conformance ok. A forbidden step is stored too,
// and gets a StepResult and no error. Nothing was added to the history if Held is set, or if Effect says so.
//
// The response to a retry names the same step, and has Duplicate set. It is rebuilt from the request window and the history, so it has the
// verdict as it is by then.
type StepResult struct {
	Ref StepRef
	// From, Action and State are the step's transition. From is empty for an initialisation. It is also empty for a duplicate if neither
	// the history nor the request window has the step any longer.
	From, Action, State string
	Outcome
	// Verdict says how the step compares with the model. The Conformance of the Outcome is the verdict that users see.
	Verdict typesv1.Verdict
	// Effect is what the request did. With EFFECT_UNCHANGED and all higher values it stored no step, and Ref is the last step of the
	// instance, if any.
	Effect typesv1.Effect
	// Judgement has the reason for the verdict of a deviating step. It may be nil.
	Judgement *typesv1.Judgement
	// Rejected is set when the error policy of the specification says that the sender gets an error for this verdict. The step is stored
	// all the same.
	Rejected bool
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Duplicate is set when an earlier request stored the step.
	Duplicate bool
	// OffModel is set if this or another step of the instance has deviated from the model.
	OffModel bool
	// Kind says whether the step was reported as it is, or derived from an observation, as an adoption is.
	Kind typesv1.StepKind
	// RunViolation is set for the step at which the shard found that the run of the instance violates the
	// specification, and for all later steps.
	RunViolation *typesv1.RunViolation
	// Context describes the instance of a step that deviates or proves a violation.
	Context *StepContext
	// Spec is the version of the specification that has judged the step. It is zero if the shard no longer knows that.
	Spec SpecKey
	// ModelVersion is the version of the model that the shard had when it answered.
	ModelVersion uint64
	// Held is set while the step waits for its causes or its instance. Ref has no sequence number then.
	Held *HeldView
	// Reading tells spex ingest what the shard has noticed about the source's record: that it was read with another mapping, or what a
	// re-ingest did with the instance. It is nil if there is nothing to tell.
	Reading *typesv1.ReadingResult
	// Late is set if the step arrived after one that happened later. Revisable is set if the step is forbidden, and a late step may still
	// withdraw that finding.
	Late, Revisable bool
	// released and withdrawn are what the methods Released and Withdrawn return. They are pointers so that results can be compared with ==.
	released  *[]StepRef
	withdrawn *[]uint64
	// Index is the log index of the entry that applied the request. It names the present entry if the request window lacks the
	// request.
	Index uint64
}

// Released returns the held steps that got a sequence number because this step arrived.
func (r *StepResult) Released() []StepRef {
	if r.released == nil {
		return nil
	}
	return *r.released
}

func (r *StepResult) setReleased(refs []StepRef) {
	if r.released = nil; len(refs) > 0 {
		r.released = &refs
	}
}

// Withdrawn returns the sequence numbers of the instance's steps that have lost a finding because this step arrived. A late "pay", for
// example, withdraws the finding of a "ship" that seemed forbidden.
func (r *StepResult) Withdrawn() []uint64 {
	if r.withdrawn == nil {
		return nil
	}
	return *r.withdrawn
}

// StepContext describes the instance of a deviating step, for the person who reviews the deviation.
type StepContext struct {
	Meta map[string]string
	// LastSteps ends with the deviating step.
	LastSteps []StepView
}

// contextSteps is the most steps that StepContext.LastSteps has.
const contextSteps = 10

// respondToRetry responds to a request whose id is in the request window of its identifier, or may have been there. A retry gets its first
// response. The request is refused if the id was used with another kind or body, or may have been forgotten. done is false for a new
// request. asked is the transition that the request names.
func (s *Shard) respondToRetry(rec *judge.InstanceRecord, id string, kind requests.Kind, body requests.Body, asked model.Transition) (res Result, done bool) {
	if id == "" || brokenDedupe {
		return Result{}, false
	}
	e, ok := rec.Window.Find(id)
	if e.Kind == requests.Observe && e.Effect == judge.EffectOutOfOrder && kind == requests.Step { // a step that was dropped as too late
		kind = requests.Observe
	}
	switch {
	case ok && (e.Kind != kind || !body.Is(e.Hash)):
		return refuseReusedID(id), true
	case ok:
		return Result{Value: s.rebuildResponse(rec, e, asked)}, true
	case s.mayHaveForgottenID(rec.Key, rec, id):
		return refuseForgottenID(id), true
	}
	return Result{}, false
}

// respondOutOfSequence responds to a step whose expected_seq, want, is not the next sequence number: with the stored step if the request is
// a retry, and else with an error.
//
// Another client may have stored a step with that number, even one with the same action and state. So only the request id identifies a
// retry, as long as the shard remembers the id. Once the shard may have forgotten it, the request counts as a retry of the stored step if
// both have the same action and state, or if the history no longer has the stored step.
func (s *Shard) respondOutOfSequence(rec *judge.InstanceRecord, want uint64, id string, asked model.Transition) Result {
	inst := rec.Live
	if 1 < want && want <= inst.Seq && (s.machine.Level < feature.Causes || mayBeForgottenRetry(rec, want, id)) {
		isRetry := want < inst.History.First
		if !isRetry && inst.History.Has(want) {
			st := inst.History.At(want)
			isRetry = (st.T.Action == asked.Action || asked.Action == "") && (asked.To == "" || st.T.To == asked.To)
		}
		if isRetry {
			return Result{Value: s.rebuildResponse(rec, s.rebuildRequest(rec, requests.Step, want), asked)}
		}
	}
	err := Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "the next step of the instance %q gets seq %d, not %d", rec.Key.ID, inst.Seq+1, want)
	err.CurrentSeq = inst.Seq
	return Result{Err: err}
}

// mayBeForgottenRetry reports whether the step seq may have been stored by the request id, although the request window does not hold that
// id. If the id carries a time, the request is new: respondToRetry has refused forgotten requests with such ids.
func mayBeForgottenRetry(r *judge.InstanceRecord, seq uint64, id string) bool {
	if _, timed := requests.TimeOf(id); timed || id == "" || r.Window.Len() < MinRemembered {
		return false
	}
	return !r.Window.Has(r.Live.Incarnation, seq)
}

// rebuildRequest returns an entry of the request window for a step of the live instance, in place of one that the window has forgotten. The
// entry has no id. If only the history has the verdict, it leaves the verdict unspecified, and rebuildResponse reads it from there.
func (s *Shard) rebuildRequest(rec *judge.InstanceRecord, kind requests.Kind, seq uint64) requests.Request {
	inst := rec.Live
	e := requests.Request{Kind: kind, Incarnation: inst.Incarnation, Seq: seq, Index: s.machine.Index}
	if _, waits := s.judge.Awaiting.Get(&judge.AwaitingStep{Ref: StepRef{Key: rec.Key, Incarnation: e.Incarnation, Seq: seq}}); waits {
		e.Verdict = typesv1.Verdict_VERDICT_PENDING
	} else if !inst.OffModel {
		e.Verdict = typesv1.Verdict_VERDICT_OK
	}
	return e
}

// rebuildResponse returns the response to a request that was applied before, from its entry e in the request window and from the history.
// The verdict may have become known since then. asked is the transition that the request names.
func (s *Shard) rebuildResponse(rec *judge.InstanceRecord, e requests.Request, asked model.Transition) *StepResult {
	res := &StepResult{}
	s.fillResponse(res, rec, e, asked)
	return res
}

// fillResponse writes into res the response to the applied request e. It takes what it can from the history, and the rest from e and from
// asked, the transition that the request names. It sets Duplicate, which the caller clears for a new request.
func (s *Shard) fillResponse(res *StepResult, rec *judge.InstanceRecord, e requests.Request, asked model.Transition) {
	if e.Kind == requests.Observe {
		s.answerNoStep(res, rec.Key, rec, e)
		res.Duplicate = true
		return
	}
	*res = StepResult{
		Ref:  StepRef{Key: rec.Key, Incarnation: e.Incarnation, Seq: e.Seq},
		From: e.From, Action: asked.Action, State: asked.To,
		Verdict: e.Verdict, Duplicate: true, Index: e.Index, Effect: typesv1.Effect(e.Effect),
	}
	if e.Kind == requests.Init {
		// For an initialisation, e.From is the initial state, not a state before the step. So the response has no From, and has e.From as
		// its State if the request names no state.
		res.From = ""
		if res.State == "" {
			res.State = e.From
		}
	}
	var definition *typesv1.Specification // nil for an older incarnation
	var version *judge.SpecVersionState
	var run *judge.RunState
	var spans judge.VersionSpans
	inst := rec.Live
	live := inst != nil && inst.Incarnation == e.Incarnation
	if live {
		run = inst.Run
	} else {
		inst = nil
	}
	if e.Incarnation == rec.Incarnation {
		res.Spec = rec.Spec
		if !live || e.Seq <= inst.Migrated {
			spans = s.judge.VersionSpansOf(rec)
		}
		if version, run = spans.At(e.Seq, s.judge.Spec(rec.Spec), run); version != nil {
			res.Spec, definition, res.ModelVersion = version.Key, version.Definition, version.ModelVersion
		}
	}
	if e.Kind == requests.Init && res.State == "" {
		res.State = definition.GetInitialState()
	}
	if live {
		res.OffModel, res.RunViolation = inst.OffModel, version.ViolationMessage(run.ViolationFoundBy(e.Seq))
	}
	if live && inst.History.Has(e.Seq) {
		st := inst.History.At(e.Seq)
		res.From, res.Action, res.State, res.Verdict = st.T.From, st.T.Action, st.T.To, st.Verdict
		res.Kind = typesv1.StepKind(st.Kind)
		res.Outcome, res.Judgement = version.OutcomeAt(&inst.History, run, e.Seq)
	} else {
		res.Conformance = version.ConformanceFromVerdict(model.Transition{From: res.From, Action: res.Action, To: res.State}, res.Verdict, res.RunViolation.GetSeq() == e.Seq)
	}
	if e.AfterForbidden {
		blameImpliedStep(version, res, inst, run)
	}
	res.Rejected = policyRejects(version, res)
	if live && inst.History.Has(e.Seq) {
		st := inst.History.At(e.Seq)
		version.AddFindings(&res.Outcome, st, rec.Key.ID, spans)
		e.Broken = e.Broken || st.Broken()
		res.Late = st.Late()
		res.Revisable = res.Conformance == conformance.Forbidden && st.HasFlag(judge.Movable) && e.Seq > 1
	}
	if e.Broken {
		res.Conformance, res.Rejected = conformance.Forbidden, res.Rejected || judge.RejectsRule(definition.GetErrorPolicy())
	}
	res.Allowed = res.Conformance == conformance.New
	if res.Judgement != nil || res.Rejected || res.Allowed || res.RunViolation.GetFoundSeq() == e.Seq {
		s.addContext(rec, res)
	}
}

// blameImpliedStep makes a response say forbidden, because its request stored a forbidden implied step before the step that res is about.
// res gets the judgement of that implied step, if the history still has it. in is nil if the instance is gone.
func blameImpliedStep(version *judge.SpecVersionState, res *StepResult, in *judge.Instance, run *judge.RunState) {
	res.Verdict, res.Conformance, res.Judgement, res.Origin, res.Proof = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, conformance.Forbidden, nil, nil, nil
	if in == nil || !in.History.Has(res.Ref.Seq) {
		return
	}
	if seq := in.History.Before(res.Ref.Seq); seq != 0 {
		var before Outcome
		before, res.Judgement = version.OutcomeAt(&in.History, run, seq)
		res.Origin, res.Verdict = before.Origin, cmp.Or(res.Judgement.GetVerdict(), res.Verdict)
	}
}

// policyRejects reports whether the error policy of a specification rejects the step of a result, so that its sender gets an error. By
// default a policy rejects only forbidden steps. It rejects none that a learning model took. version may be nil.
func policyRejects(version *judge.SpecVersionState, r *StepResult) bool {
	var policy *typesv1.ErrorPolicy
	if version != nil {
		policy = version.Definition.GetErrorPolicy()
	}
	switch {
	case r.Conformance == conformance.Forbidden:
		learned := r.Verdict == typesv1.Verdict_VERDICT_OK && (r.Proof == nil || r.Proof.GetWhileLearning())
		return !learned && judge.RejectsForbidden(policy)
	case r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT, r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT:
		f := version.ConformanceFacts(model.Transition{From: r.From, Action: r.Action, To: r.State}, r.Verdict, r.Judgement)
		isCoverageGap := f.Specified || r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
		if isCoverageGap && policy.GetCoverageGap() != typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED {
			return policy.GetCoverageGap() == typesv1.ErrorAction_ERROR_ACTION_REJECT
		}
		return policy.GetDeviationStillEquivalent() == typesv1.ErrorAction_ERROR_ACTION_REJECT
	}
	return false
}

// addContext sets the Context of the result of a deviating step: the metadata of the instance, and the steps up to this one. It does
// nothing if the instance is gone.
func (s *Shard) addContext(rec *judge.InstanceRecord, res *StepResult) {
	if rec.Live == nil || rec.Live.Incarnation != res.Ref.Incarnation {
		return
	}
	in := rec.Live
	v := InstanceView{Key: rec.Key, version: s.judge.Spec(in.Spec), history: in.History, run: in.Run, versionSpans: s.judge.VersionSpansOf(rec), timedOutSeq: in.TimedOut} // only what v.Step reads
	res.Context = &StepContext{Meta: in.Meta.Map(), LastSteps: make([]StepView, 0, min(res.Ref.Seq, contextSteps))}
	for _, seq := range in.History.UpTo(res.Ref.Seq, contextSteps) {
		if step, ok := v.Step(seq); ok {
			res.Context.LastSteps = append(res.Context.LastSteps, step)
		}
	}
}

// stepResultAllocator allocates the StepResults of one log entry in blocks of up to 16, which is cheaper than one by one.
type stepResultAllocator struct {
	// left is how many commands of the entry may still need a result.
	left int
	// free is the unused rest of the last block.
	free []StepResult
}

// next returns a result to fill in. If unread is set, no caller reads the entry's results, and each call returns the same one.
func (b *stepResultAllocator) next(unread bool) *StepResult {
	if len(b.free) == 0 {
		b.free = make([]StepResult, min(max(b.left, 1), 16))
	}
	res := &b.free[0]
	if !unread {
		b.free, b.left = b.free[1:], b.left-1
	}
	return res
}

// keepLast keeps next from returning its last result again, which it would do if unread is set.
func (b *stepResultAllocator) keepLast(unread bool) {
	if unread && len(b.free) > 0 {
		b.free = b.free[1:]
	}
}

// refuseReusedID refuses a request whose id belongs to an earlier request with other contents.
func refuseReusedID(id string) Result {
	return machine.Refuse(typesv1.Reason_REASON_REQUEST_ID_REUSED, "the request id %q was used before for another request: give every request its own id", id)
}

// refuseForgottenID refuses a request whose id the shard may have forgotten. The error does not claim that the request was never applied.
func refuseForgottenID(id string) Result {
	res := machine.Refuse(typesv1.Reason_REASON_OUTCOME_UNKNOWN,
		"the request id %q is older than the ids that the shard remembers: the request may have been applied before, and is not applied now. Read the instance to find out; if the request is new, check the clock of the program that made the id, and the alarms of `spex cluster status`", id)
	res.Err.NotApplied = false
	return res
}

// refuseNoInstance refuses a step whose identifier has no live instance.
func refuseNoInstance(key Key) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "there is no instance %q in the namespace %q: initialise it first", key.ID, key.Namespace)
}

// refuseOtherIncarnation refuses a step that asks for another incarnation than the live instance of rec.
func refuseOtherIncarnation(rec *judge.InstanceRecord, asked uint64) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"the instance %q is not the requested incarnation %d, but %d: the identifier may have been initialised again", rec.Key.ID, asked, rec.Live.Incarnation)
}

// refuseCauseGone refuses a step whose cause, a request id, belongs to an instance that no longer exists.
func refuseCauseGone(key Key, cause string) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "the step follows from the request %q of an instance %q that no longer exists", cause, key.ID)
}

// noStepAnswer returns the response to a new request that stores no step.
func (s *Shard) noStepAnswer(key Key, rec *judge.InstanceRecord, effect judge.ObservationEffect) *StepResult {
	e := requests.Request{Effect: effect, Index: s.machine.Index}
	if in := rec.Instance(); in != nil {
		e.Incarnation, e.Seq, e.From = in.Incarnation, in.Seq, in.State
	}
	res := &StepResult{}
	s.answerNoStep(res, key, rec, e)
	return res
}

// answerNoStep fills in res as the response to the request e, which stored no step. rec may be nil.
func (s *Shard) answerNoStep(res *StepResult, key Key, rec *judge.InstanceRecord, e requests.Request) {
	*res = StepResult{
		Ref: StepRef{Key: key, Incarnation: e.Incarnation, Seq: e.Seq}, State: e.From, Effect: typesv1.Effect(e.Effect),
		Outcome: Outcome{Conformance: conformance.OK}, Verdict: typesv1.Verdict_VERDICT_OK, Index: e.Index,
	}
	if e.Seq == 0 || e.Incarnation != rec.Incarnation {
		return
	}
	if res.Spec = rec.Spec; rec.Live != nil {
		res.OffModel, res.ModelVersion = rec.Live.OffModel, s.judge.Spec(rec.Spec).ModelVersion
	}
}
