package fsm

import (
	"cmp"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/refusal"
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
	Ref machine.StepRef
	// From, Action and State are the step's transition. From is empty for the beginning of an instance. It is also empty in the response to
	// a retry if neither the history nor the request window has the step any longer.
	From, Action, State string
	judge.Outcome
	// Verdict says how the step compares with the model of its specification. Users see ShownConformance instead.
	Verdict typesv1.Verdict
	// Doubt says why the request is not fully checked, beyond what the findings of its step say. It is empty if there is no such reason.
	Doubt string
	// Effect says what the request did to its instance, such as adding a step or changing nothing. With EFFECT_UNCHANGED and all higher
	// values it stored no step, and Ref names the last step of the instance, if any.
	Effect typesv1.Effect
	// Judgement has the reason for the verdict of a deviating step. It may be nil.
	Judgement *typesv1.Judgement
	// Rejected is set when the error policy of the specification says that the sender gets an error for this verdict. The step is stored
	// all the same.
	Rejected bool
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Duplicate is set in the response to a retry: the step was stored by an earlier request, and not again.
	Duplicate bool
	// OffModel is set if this or another step of the instance has deviated from the model.
	OffModel bool
	// Kind says whether the step was reported as it is, or derived from an observation, as an adoption is.
	Kind typesv1.StepKind
	// RunViolation is set for the step at which the shard found that the run of the instance violates the
	// specification, and for all later steps.
	RunViolation *typesv1.RunViolation
	// Context has the metadata and the last steps of the instance, for the person who reviews a deviation. It is set only for a step that
	// deviates, or that proves a violation by the instance's run.
	Context *StepContext
	// Spec is the version of the specification that has judged the step. It is zero if the shard no longer knows that.
	Spec machine.SpecKey
	// ModelVersion numbers the changes of the model of the step's specification. It is the number that the shard had when it answered.
	ModelVersion uint64
	// Held describes the step if it was held, to wait for its causes or for its instance to begin. Ref has no sequence number then.
	Held *HeldView
	// Reading tells spex ingest what the shard has noticed about the source's record from which the step came: that the record was read
	// before with another mapping, or what a re-ingest did with its instance. It is nil if there is nothing to tell.
	Reading *typesv1.ReadingResult
	// Late is set if the step arrived after one that happened later. Revisable is set if the step is forbidden, and a late step may still
	// withdraw that finding.
	Late, Revisable bool
	// released has the held steps that were applied because this step arrived, and withdrawn the sequence numbers of the steps that have
	// lost a finding because of it. They are pointers so that results can be compared with ==.
	released  *[]machine.StepRef
	withdrawn *[]uint64
	// Index is the index of the log entry that first applied the request. If the request window no longer has the request, Index names the
	// newest applied entry.
	Index uint64
}

// Released returns the held steps that got a sequence number because this step arrived.
func (r *StepResult) Released() []machine.StepRef {
	if r.released == nil {
		return nil
	}
	return *r.released
}

func (r *StepResult) setReleased(refs []machine.StepRef) {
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

// contextSteps is how many of an instance's steps, at most, the response to a deviating step shows as its context (StepContext).
const contextSteps = 10

// respondToRetry responds to a request whose id is in the request window of its identifier, or may have been there. A retry gets its first
// response. The request is refused if its id was used for another kind of command or other contents (the hashes in body), or may have been
// forgotten. done is false for a new request. The parameter asked is the transition that the request names.
func (s *Shard) respondToRetry(rec *judge.InstanceRecord, id string, kind requests.Kind, body requests.Body, asked model.Transition) (res machine.Result, done bool) {
	if id == "" || brokenDedupe {
		return machine.Result{}, false
	}
	e, ok := rec.Window.Find(id)
	// A plain step that was dropped as too late, or skipped, is remembered under the kind of an observation that stored no step.
	isLeftOut := e.Effect == judge.EffectOutOfOrder || e.Effect == judge.EffectSkipped
	if e.Kind == requests.Observe && isLeftOut && kind == requests.Step {
		kind = requests.Observe
	}
	switch {
	case ok && (e.Kind != kind || !body.Is(e.Hash)):
		return refuseReusedID(id), true
	case ok:
		return machine.Result{Value: s.rebuildResponse(rec, e, asked)}, true
	case s.mayHaveForgottenID(rec.Key, rec, id):
		return refuseForgottenID(id), true
	}
	return machine.Result{}, false
}

// respondOutOfSequence responds to a step whose sender expects it to get the sequence number want (expected_seq), although that is not the
// next one. The response is the stored step with that number if the request is a retry, and else an error.
//
// Another client may have stored a step with that number, even one with the same action and state. So only the request id identifies a
// retry, as long as the shard remembers the id. Once the shard may have forgotten it, the request counts as a retry of the stored step if
// both have the same action and state, or if the history no longer has the stored step.
func (s *Shard) respondOutOfSequence(rec *judge.InstanceRecord, want uint64, id string, asked model.Transition) machine.Result {
	inst := rec.Live
	if 1 < want && want <= inst.Seq && (s.machine.Level < feature.Causes || mayBeForgottenRetry(rec, want, id)) {
		isRetry := want < inst.History.First
		if !isRetry && inst.History.Has(want) {
			st := inst.History.At(want)
			isRetry = (st.T.Action == asked.Action || asked.Action == "") && (asked.To == "" || st.T.To == asked.To)
		}
		if isRetry {
			return machine.Result{Value: s.rebuildResponse(rec, s.rebuildRequest(rec, requests.Step, want), asked)}
		}
	}
	err := refusal.Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "the next step of the instance %q gets seq %d, not %d", rec.Key.ID, inst.Seq+1, want)
	err.CurrentSeq = inst.Seq
	return machine.Result{Err: err}
}

// mayBeForgottenRetry reports whether the stored step seq may have come from a request with the given id, although the request window of r
// does not hold that id. It reports false for an id that carries a time: had the shard forgotten such an id, it would have refused the
// request already (Shard.respondToRetry).
func mayBeForgottenRetry(r *judge.InstanceRecord, seq uint64, id string) bool {
	if _, timed := requests.TimeOf(id); timed || id == "" || r.Window.Len() < settings.MinRemembered {
		return false
	}
	return !r.Window.Has(r.Live.Incarnation, seq)
}

// rebuildRequest reconstructs what the request window once knew of the request that stored the step seq of the live instance, so that a
// late retry can be answered. The result has no request id. Its verdict is pending if the step awaits one, OK if the instance has never
// left its model, and else unspecified: the response must then take it from the history.
func (s *Shard) rebuildRequest(rec *judge.InstanceRecord, kind requests.Kind, seq uint64) requests.Request {
	inst := rec.Live
	e := requests.Request{Kind: kind, Incarnation: inst.Incarnation, Seq: seq, Index: s.machine.Index}
	if _, waits := s.judge.Awaiting.Get(&judge.AwaitingStep{Ref: machine.StepRef{Key: rec.Key, Incarnation: e.Incarnation, Seq: seq}}); waits {
		e.Verdict = typesv1.Verdict_VERDICT_PENDING
	} else if !inst.OffModel {
		e.Verdict = typesv1.Verdict_VERDICT_OK
	}
	return e
}

// rebuildResponse returns the response to a request that was applied before, from what the request window remembers of it (e) and from the
// history. The verdict may have become known since then. The parameter asked is the transition that the request names.
func (s *Shard) rebuildResponse(rec *judge.InstanceRecord, e requests.Request, asked model.Transition) *StepResult {
	res := &StepResult{}
	s.fillResponse(res, rec, e, asked)
	return res
}

// fillResponse writes into res the response to a request that was applied. It takes what it can from the history, and the rest from e,
// which is what the request window keeps of the request, and from asked, the transition that the request names. It sets res.Duplicate,
// which the caller clears if the request is no retry.
func (s *Shard) fillResponse(res *StepResult, rec *judge.InstanceRecord, e requests.Request, asked model.Transition) {
	if e.Kind == requests.Observe {
		s.answerNoStep(res, rec.Key, rec, e)
		res.Duplicate = true
		return
	}
	*res = StepResult{
		Ref:  machine.StepRef{Key: rec.Key, Incarnation: e.Incarnation, Seq: e.Seq},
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
	var definition *typesv1.Specification // stays nil if the request was for an earlier incarnation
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
		res.Conformance = version.ConformanceFromVerdict(model.Transition{From: res.From, Action: res.Action, To: res.State},
			res.Verdict, res.RunViolation.GetSeq() == e.Seq)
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
	if live && res.Conformance == conformance.OK {
		res.Doubt = s.doubtAboutRequest(rec, res)
	}
	res.Allowed = res.Conformance == conformance.New
	if res.Judgement != nil || res.Rejected || res.Allowed || res.RunViolation.GetFoundSeq() == e.Seq {
		s.addContext(rec, res)
	}
}

// blameImpliedStep changes the response res to forbidden, for an observation whose implied step was forbidden, whatever the verdict of its
// own step. res gets the judgement of the implied step, if the history still has it. The parameter in is nil if the instance is gone.
func blameImpliedStep(version *judge.SpecVersionState, res *StepResult, in *judge.Instance, run *judge.RunState) {
	res.Verdict, res.Conformance, res.Judgement, res.Origin, res.Proof = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, conformance.Forbidden, nil, nil, nil
	if in == nil || !in.History.Has(res.Ref.Seq) {
		return
	}
	if seq := in.History.Before(res.Ref.Seq); seq != 0 {
		var before judge.Outcome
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
	// This view has only the fields that are needed to describe single steps (InstanceView.Step).
	v := InstanceView{
		Key:          rec.Key,
		version:      s.judge.Spec(in.Spec),
		history:      in.History,
		run:          in.Run,
		versionSpans: s.judge.VersionSpansOf(rec),
		timedOutSeq:  in.TimedOut,
	}
	res.Context = &StepContext{Meta: in.Meta.Map(), LastSteps: make([]StepView, 0, min(res.Ref.Seq, contextSteps))}
	for _, seq := range in.History.UpTo(res.Ref.Seq, contextSteps) {
		if step, ok := v.Step(seq); ok {
			res.Context.LastSteps = append(res.Context.LastSteps, step)
		}
	}
}

// stepResultAllocator allocates the StepResults of one log entry in blocks of up to 16, which is cheaper than one by one.
type stepResultAllocator struct {
	// left is how many commands of the log entry may still need a result. No block of results is made larger than that.
	left int
	// free has the results that were allocated in the last block, and not handed out yet.
	free []StepResult
}

// next returns a StepResult to fill in. If unread is set, no caller reads the results of the log entry, so each call returns the same one.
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

// keepLast protects the result that was handed out last from being overwritten. That is needed only if unread is set: no caller reads the
// results of the log entry then, and the allocator hands out the same one again and again.
func (b *stepResultAllocator) keepLast(unread bool) {
	if unread && len(b.free) > 0 {
		b.free = b.free[1:]
	}
}

// refuseReusedID refuses a request whose id belongs to an earlier request with other contents.
func refuseReusedID(id string) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_REQUEST_ID_REUSED, "the request id %q was used before for another request: give every request its own id", id)
}

// refuseForgottenID refuses a request whose id the shard may have forgotten. The error does not claim that the request was never applied.
func refuseForgottenID(id string) machine.Result {
	res := machine.Refuse(typesv1.Reason_REASON_OUTCOME_UNKNOWN,
		"the request id %q is older than the ids that the shard remembers: the request may have been applied before, and is not applied now. Read the instance to find out; if the request is new, check the clock of the program that made the id, and the alarms of `spex cluster status`",
		id)
	res.Err.NotApplied = false
	return res
}

// refuseNoInstance refuses a step whose identifier has no live instance.
func refuseNoInstance(key machine.Key) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"there is no instance %q in the namespace %q: initialise it first", key.ID, key.Namespace)
}

// refuseOtherIncarnation refuses a step that is meant for one incarnation of an identifier, the parameter asked, while the live instance in
// rec is another.
func refuseOtherIncarnation(rec *judge.InstanceRecord, asked uint64) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"the instance %q is not the requested incarnation %d, but %d: the identifier may have been initialised again", rec.Key.ID, asked, rec.Live.Incarnation)
}

// refuseCauseGone refuses a step whose cause, a request id, belongs to an instance that no longer exists.
func refuseCauseGone(key machine.Key, cause string) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"the step follows from the request %q of an instance %q that no longer exists", cause, key.ID)
}

// noStepAnswer returns the response to a new request that adds no step to the history, such as an observation that changes nothing. effect
// says what it did instead. rec is the record of the identifier, and may be nil.
func (s *Shard) noStepAnswer(key machine.Key, rec *judge.InstanceRecord, effect judge.ObservationEffect) *StepResult {
	e := requests.Request{Effect: effect, Index: s.machine.Index}
	if in := rec.Instance(); in != nil {
		e.Incarnation, e.Seq, e.From = in.Incarnation, in.Seq, in.State
	}
	res := &StepResult{}
	s.answerNoStep(res, key, rec, e)
	return res
}

// answerNoStep fills in res as the response to a request that added no step to the history. e is what the request window keeps of the
// request. rec is the record of the identifier, and may be nil if e names no step of an instance.
func (s *Shard) answerNoStep(res *StepResult, key machine.Key, rec *judge.InstanceRecord, e requests.Request) {
	*res = StepResult{
		Ref: machine.StepRef{Key: key, Incarnation: e.Incarnation, Seq: e.Seq}, State: e.From, Effect: typesv1.Effect(e.Effect),
		Outcome: judge.Outcome{Conformance: conformance.OK}, Verdict: typesv1.Verdict_VERDICT_OK, Index: e.Index,
		Doubt: uncheckedTexts[ledger.Outcome(e.Effect)],
	}
	if e.Seq == 0 || e.Incarnation != rec.Incarnation {
		return
	}
	if res.Spec = rec.Spec; rec.Live != nil {
		res.OffModel, res.ModelVersion = rec.Live.OffModel, s.judge.Spec(rec.Spec).ModelVersion
	}
}
