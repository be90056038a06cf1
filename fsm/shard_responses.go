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

// StepResult is the answer about a stored step.
type StepResult struct {
	Ref StepRef
	// From is empty for an initialisation. It is also empty for a duplicate if neither the history nor the
	// request window has the step any longer.
	From, Action, State string
	Outcome
	Verdict typesv1.Verdict
	// Effect is what the request did. From EFFECT_UNCHANGED on it stored no step, and Ref is the last step of the instance, if any.
	Effect    typesv1.Effect
	Judgement *typesv1.Judgement
	// Rejected is set when the policy of the specification rejects the verdict.
	Rejected bool
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Duplicate is set when an earlier request stored the step.
	Duplicate bool
	OffModel  bool
	Kind      typesv1.StepKind
	// RunViolation is set for the step at which the shard found that the run of the instance violates the
	// specification, and for all later steps.
	RunViolation *typesv1.RunViolation
	// Context describes the instance of a step that deviates or proves a violation.
	Context *StepContext
	Spec    SpecKey
	// ModelVersion is the version of the model that the shard had when it answered.
	ModelVersion uint64
	// Held is set while the step waits for steps that it follows from. Ref has no sequence number then.
	Held *HeldView
	// Reading is nil unless the shard has noticed something about a step of spex ingest.
	Reading *typesv1.ReadingResult
	// Late is set if the step arrived after one that happened later. Revisable is set if a late step may still withdraw that the
	// step is forbidden.
	Late, Revisable bool
	// released and withdrawn are pointers so that results can be compared.
	released  *[]StepRef
	withdrawn *[]uint64
	Index     uint64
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

// Withdrawn returns the steps of the instance of which this step has withdrawn a finding, as it took its place.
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

// contextSteps bounds StepContext.LastSteps.
const contextSteps = 10

// seenBefore answers a request whose id is in the window of the identifier, or may have been there; done is
// false for a new request.
func (s *Shard) seenBefore(rec *judge.InstanceRecord, id string, kind requests.Kind, body requests.Body, asked model.Transition) (res Result, done bool) {
	if id == "" || brokenDedupe {
		return Result{}, false
	}
	e, ok := rec.Window.Find(id)
	if e.Kind == requests.Observe && e.Effect == judge.EffectOutOfOrder && kind == requests.Step { // it was too late to take its place
		kind = requests.Observe
	}
	switch {
	case ok && (e.Kind != kind || !body.Is(e.Hash)):
		return refuseReusedID(id), true
	case ok:
		return Result{Value: s.firstAnswer(rec, e, asked)}, true
	case s.forgotten(rec.Key, rec, id):
		return refuseForgottenID(id), true
	}
	return Result{}, false
}

// outOfSequence answers a step whose expected_seq is not the next sequence number. Another client may have
// stored a step with that number, even one with the same action and state. So only the request id identifies a
// repetition, as long as the shard remembers the id. Once the shard may have forgotten it, the request counts as
// a repetition of the stored step if both have the same action and state, or if the history no longer has the
// stored step.
func (s *Shard) outOfSequence(rec *judge.InstanceRecord, want uint64, id string, asked model.Transition) Result {
	inst := rec.Live
	if 1 < want && want <= inst.Seq && (s.machine.Level < feature.Causes || mayHaveForgottenRequest(rec, want, id)) {
		past := want < inst.History.First
		if !past && inst.History.Has(want) {
			st := inst.History.At(want)
			past = (st.T.Action == asked.Action || asked.Action == "") && (asked.To == "" || st.T.To == asked.To)
		}
		if past {
			return Result{Value: s.firstAnswer(rec, s.recall(rec, requests.Step, want), asked)}
		}
	}
	err := Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "the next step of the instance %q gets seq %d, not %d", rec.Key.ID, inst.Seq+1, want)
	err.CurrentSeq = inst.Seq
	return Result{Err: err}
}

// mayHaveForgottenRequest reports whether the step with this number may come from the given request although the window
// does not hold the request. If the id carries a time, the request is new: seenBefore has refused forgotten
// requests with such ids.
func mayHaveForgottenRequest(r *judge.InstanceRecord, seq uint64, id string) bool {
	if _, timed := requests.TimeOf(id); timed || id == "" || r.Window.Len() < MinRemembered {
		return false
	}
	return !r.Window.Has(r.Live.Incarnation, seq)
}

// recall rebuilds the window entry for a step of the live incarnation whose entry the window no longer holds. If
// only the history has the verdict, recall leaves the verdict unspecified, and firstAnswer reads it from the
// history.
func (s *Shard) recall(rec *judge.InstanceRecord, kind requests.Kind, seq uint64) requests.Request {
	inst := rec.Live
	e := requests.Request{Kind: kind, Incarnation: inst.Incarnation, Seq: seq, Index: s.machine.Index}
	if _, waits := s.judge.Awaiting.Get(&judge.AwaitingStep{Ref: StepRef{Key: rec.Key, Incarnation: e.Incarnation, Seq: seq}}); waits {
		e.Verdict = typesv1.Verdict_VERDICT_PENDING
	} else if !inst.OffModel {
		e.Verdict = typesv1.Verdict_VERDICT_OK
	}
	return e
}

// firstAnswer rebuilds the answer to a request that was applied. The verdict may have become known since then.
func (s *Shard) firstAnswer(rec *judge.InstanceRecord, e requests.Request, asked model.Transition) *StepResult {
	res := &StepResult{}
	s.answer(res, rec, e, asked)
	return res
}

// answer is firstAnswer for a result that the caller provides.
func (s *Shard) answer(res *StepResult, rec *judge.InstanceRecord, e requests.Request, asked model.Transition) {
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
		// For an initialisation, e.from is the initial state, not a state before the step. So the answer has no From, and
		// has e.from as its State if the request names no state.
		res.From = ""
		if res.State == "" {
			res.State = e.From
		}
	}
	var definition *typesv1.Specification // nil for an older incarnation
	var sp *judge.SpecVersionState
	var run *judge.RunState
	var all judge.VersionSpans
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
			all = s.judge.VersionSpansOf(rec)
		}
		if sp, run = all.At(e.Seq, s.judge.Spec(rec.Spec), run); sp != nil {
			res.Spec, definition, res.ModelVersion = sp.Key, sp.Definition, sp.ModelVersion
		}
	}
	if e.Kind == requests.Init && res.State == "" {
		res.State = definition.GetInitialState()
	}
	if live {
		res.OffModel, res.RunViolation = inst.OffModel, sp.ViolationMessage(run.FoundBy(e.Seq))
	}
	if live && inst.History.Has(e.Seq) {
		st := inst.History.At(e.Seq)
		res.From, res.Action, res.State, res.Verdict = st.T.From, st.T.Action, st.T.To, st.Verdict
		res.Kind = typesv1.StepKind(st.Kind)
		res.Outcome, res.Judgement = sp.OutcomeAt(&inst.History, run, e.Seq)
	} else {
		res.Conformance = sp.Recalled(model.Transition{From: res.From, Action: res.Action, To: res.State}, res.Verdict, res.RunViolation.GetSeq() == e.Seq)
	}
	if e.AfterForbidden {
		blameImpliedStep(sp, res, inst, run)
	}
	res.Rejected = policyRejects(sp, res)
	if live && inst.History.Has(e.Seq) {
		st := inst.History.At(e.Seq)
		sp.AddFindings(&res.Outcome, st, rec.Key.ID, all)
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

// blameImpliedStep gives a response the verdict of the forbidden step that its request stored first. in is nil if the instance is gone.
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

// policyRejects applies the error policy of the specification to the step of a result. By default it rejects only forbidden
// steps, and it rejects none that a learning model took.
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
		f := version.Facts(model.Transition{From: r.From, Action: r.Action, To: r.State}, r.Verdict, r.Judgement)
		gap := f.Specified || r.Verdict == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
		if gap && policy.GetCoverageGap() != typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED {
			return policy.GetCoverageGap() == typesv1.ErrorAction_ERROR_ACTION_REJECT
		}
		return policy.GetDeviationStillEquivalent() == typesv1.ErrorAction_ERROR_ACTION_REJECT
	}
	return false
}

// addContext adds the context of a deviating step to its result.
func (s *Shard) addContext(rec *judge.InstanceRecord, res *StepResult) {
	if rec.Live == nil || rec.Live.Incarnation != res.Ref.Incarnation {
		return
	}
	in := rec.Live
	v := InstanceView{Key: rec.Key, spec: s.judge.Spec(in.Spec), history: in.History, run: in.Run, versionSpans: s.judge.VersionSpansOf(rec), timedOut: in.TimedOut} // all that Step reads
	res.Context = &StepContext{Meta: in.Meta.Map(), LastSteps: make([]StepView, 0, min(res.Ref.Seq, contextSteps))}
	for _, seq := range in.History.UpTo(res.Ref.Seq, contextSteps) {
		if step, ok := v.Step(seq); ok {
			res.Context.LastSteps = append(res.Context.LastSteps, step)
		}
	}
}

// resultBuffer allocates the answers to the steps of one entry together.
type resultBuffer struct {
	// left is how many commands of the entry may still need an answer.
	left int
	free []StepResult
}

// next returns an answer to fill in. If no caller reads the answers, each call returns the same one.
func (a *resultBuffer) next(unread bool) *StepResult {
	if len(a.free) == 0 {
		a.free = make([]StepResult, min(max(a.left, 1), 16))
	}
	res := &a.free[0]
	if !unread {
		a.free, a.left = a.free[1:], a.left-1
	}
	return res
}

// keep sees to it that next does not return its last answer again.
func (a *resultBuffer) keep(unread bool) {
	if unread && len(a.free) > 0 {
		a.free = a.free[1:]
	}
}

func refuseReusedID(id string) Result {
	return machine.Refuse(typesv1.Reason_REASON_REQUEST_ID_REUSED, "the request id %q was used before for another request: give every request its own id", id)
}

func refuseForgottenID(id string) Result {
	res := machine.Refuse(typesv1.Reason_REASON_OUTCOME_UNKNOWN,
		"the request id %q is older than the ids that the shard remembers: the request may have been applied before, and is not applied now. Read the instance to find out; if the request is new, check the clock of the program that made the id, and the alarms of `spex cluster status`", id)
	res.Err.NotApplied = false
	return res
}

func noInstance(key Key) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "there is no instance %q in the namespace %q: initialise it first", key.ID, key.Namespace)
}

func otherIncarnation(rec *judge.InstanceRecord, asked uint64) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"the instance %q is not the requested incarnation %d, but %d: the identifier may have been initialised again", rec.Key.ID, asked, rec.Live.Incarnation)
}

func causeGone(key Key, cause string) Result {
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "the step follows from the request %q of an instance %q that no longer exists", cause, key.ID)
}
