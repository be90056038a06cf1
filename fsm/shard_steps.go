package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyStep applies a plain step, one that a program has sent. A retry gets its first response, and a step whose cause has not arrived is
// held. A step is refused if it has no instance, or would not get the sequence number that it asks for. Any other step is judged and
// stored, and releases the held steps that waited for it.
func (s *Shard) applyStep(c *statev1.Step) machine.Result {
	key := machine.KeyOf(c.GetKey())
	rec := s.loadRecord(key)
	if err := refuseOutsideScope(rec, c.GetSpecs()); err != nil {
		return machine.Result{Err: err}
	}
	rec = s.lazyMigrator().migrateBefore(rec, c)
	body := s.stepBody(c)
	asked := model.Transition{Action: c.GetAction(), To: c.GetToState()}
	if rec != nil {
		if res, done := s.respondToRetry(rec, c.GetRequestId(), requests.Step, body, asked); done {
			s.extendQuietUntil(rec, res, c.GetQuietUntil())
			return res
		}
	}
	if res, done := s.respondToHeldRetry(key, rec, c, body); done {
		return res
	}
	// For an identifier that has a record, the search for a retry above has already refused a request id that may have been forgotten.
	if rec == nil && s.mayHaveForgottenID(key, rec, c.GetRequestId()) {
		return refuseForgottenID(c.GetRequestId())
	}
	c = s.awaitingBeginning(rec, c)
	var causes causeStatus
	if len(c.GetAfter()) > 0 {
		causes = s.causesOf(rec, c)
	}
	switch {
	case causes.gone != "":
		return refuseCauseGone(key, causes.gone)
	case len(causes.missing) > 0 && (rec == nil || rec.Live == nil) && c.GetIncarnation() == 0:
		return s.holdStep(rec, key, c)
	case rec == nil || rec.Live == nil:
		return refuseNoInstance(key)
	case c.GetIncarnation() != 0 && c.GetIncarnation() != rec.Live.Incarnation:
		return refuseOtherIncarnation(rec, c.GetIncarnation())
	case len(causes.missing) > 0:
		return s.holdStep(rec, key, c)
	}
	if res, done := s.checkSequence(rec, c); done {
		return res
	}
	res := s.takeStep(key, rec, c, newStepRequest(c, body, causes, s.machine.Now))
	if res.Err == nil {
		res.Value.(*StepResult).setReleased(s.releaseHeld(key, c.GetRequestId()))
	}
	return res
}

// checkSequence responds to a step that would not get the sequence number which its command asks for. A command may name that number (the
// field expected_seq), or a request whose step must be the one right before it (the field behind). done is false if the step may be taken.
func (s *Shard) checkSequence(rec *judge.InstanceRecord, c *statev1.Step) (res machine.Result, done bool) {
	inst := rec.Live
	if want := c.GetExpectedSeq(); want != 0 && want != inst.Seq+1 {
		return s.respondOutOfSequence(rec, want, c.GetRequestId(), model.Transition{Action: c.GetAction(), To: c.GetToState()}), true
	}
	if c.GetBehind() != "" {
		before, found := rec.Window.Find(c.GetBehind())
		if !found || before.Incarnation != inst.Incarnation || before.Seq != inst.Seq || c.GetBehindHash() != 0 && c.GetBehindHash() != before.Hash {
			err := refusal.Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH,
				"another request has stored the step %d of the instance %q, before the step that was sent with this one",
				inst.Seq, rec.Key.ID)
			err.CurrentSeq = inst.Seq
			return machine.Result{Err: err}, true
		}
	}
	return machine.Result{}, false
}

// takeStep has a plain step judged, and adds it to the live instance of rec. If the instance also gets steps from a source, it records that
// a program reports on the instance too, so that no re-ingest replaces the instance and loses this step.
func (s *Shard) takeStep(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) machine.Result {
	if s.missingSteps().mayBeOfRival(rec, c) {
		return s.missingSteps().skipStepOfRival(rec, c, req)
	}
	s.dateByArrival(key, rec, c, &req)
	pipeline := s.pipelineFor(rec, s.judge.Spec(rec.Live.Spec), c)
	res := pipeline.take(&req)
	if rec.Positions != nil && res.Err == nil && !pipeline.omits.sharing {
		s.flagSharedWithService(key)
	}
	return res
}

// newStepRequest turns the command of a step into a request for the judge. The parameter body has the hashes by which a retry is
// recognised, causes says which of the step's causes have arrived, and arrived is the time at which the shard first got the step.
func newStepRequest(c *statev1.Step, body requests.Body, causes causeStatus, arrived int64) judge.StepRequest {
	return judge.StepRequest{
		ID: c.GetRequestId(), RequestKind: requests.Step, Hash: body.Hash, StepPayload: judge.PayloadOf(c),
		Cause: causes.latest, Causes: causes.arrived, MissingCauses: causes.missing,
		Arrived: arrived, QuietUntil: c.GetQuietUntil(), Sourced: c.GetObservation().GetPosition() != nil,
		FromLog: judge.FromLog(c),
	}
}

// extendQuietUntil handles a retry that says that an instance on an event clock took no further step until a given time (the field
// quiet_until): the deadlines before that time pass. The time may be later than in the first request, since an event log may have grown
// since it was first replayed. The parameter first is the response to the retry. Nothing happens unless its step is still the last of the
// instance.
func (s *Shard) extendQuietUntil(rec *judge.InstanceRecord, first machine.Result, until int64) {
	res, stored := first.Value.(*StepResult)
	if in := rec.Live; stored && until != 0 && in != nil && in.Rules.GetEventClock() && res.Ref.Incarnation == in.Incarnation && res.Ref.Seq == in.Seq {
		in.Rules.LogEnded = s.machine.Level >= feature.EventTime
		s.expireRulesAt(rec, until)
	}
}

// expireRulesAt reports the deadlines of rules and the timeouts of states that have passed by the time now. It stores the record, and
// returns it.
func (s *Shard) expireRulesAt(rec *judge.InstanceRecord, now int64) *judge.InstanceRecord {
	s.judge.ExpireRules(rec, now)
	s.reorderOverdueTies(rec, now)
	s.missingSteps().excuseByStrayLosses(rec, judge.Arrival{})
	s.storeRecord(rec)
	return rec
}

// applyInit begins an instance, and releases the held steps that waited for it. A retry gets its first response. If the identifier has an
// instance already, the request is refused, unless it is the late beginning of that very instance.
func (s *Shard) applyInit(c *statev1.InitInstance) machine.Result {
	key := machine.KeyOf(c.GetKey())
	body := s.initBody(c)
	rec := s.loadRecord(key)
	if s.isRequestOfRival(rec, c.GetSpec(), c.GetRequestId(), body) {
		return s.refuseInUse(rec, c)
	}
	if _, waits := s.heldStepsOf(key).find(c.GetRequestId()); waits {
		return refuseReusedID(c.GetRequestId())
	}
	if rec != nil {
		if rec.Live != nil && c.GetRequestId() != "" && rec.Live.InitRequest == c.GetRequestId() {
			if !body.Is(rec.Live.InitHash) {
				return refuseReusedID(c.GetRequestId())
			}
			first, ok := rec.Window.Find(c.GetRequestId())
			if !ok {
				first = s.rebuildRequest(rec, requests.Init, 1)
			}
			return machine.Result{Value: s.rebuildResponse(rec, first, model.Init(""))}
		}
		if res, done := s.respondToRetry(rec, c.GetRequestId(), requests.Init, body, model.Init(c.GetInitialState())); done {
			return res
		}
		if rec.Live != nil {
			if res, done := s.applyLateInit(rec, c, body.Hash); done {
				res.Value.(*StepResult).setReleased(s.releaseHeld(key, c.GetRequestId()))
				return res
			}
			return s.refuseInUse(rec, c)
		}
	}
	if s.mayHaveForgottenID(key, rec, c.GetRequestId()) {
		return refuseForgottenID(c.GetRequestId())
	}
	version, err := s.versionWithModel(machine.SpecKey{Namespace: key.Namespace, Name: c.GetSpec(), Version: c.GetSpecVersion()}, c.GetRefused())
	if err != nil {
		return machine.Result{Err: err}
	}
	state := cmp.Or(c.GetInitialState(), version.Definition.GetInitialState())
	if state == "" {
		return refuseNoInitialState(version)
	}
	next := s.recordForNewInstance(key, rec, version, rules.DataOf(c.GetMeta()), c.GetEventClock())
	next.Live.InitRequest, next.Live.InitHash = c.GetRequestId(), body.Hash
	req := judge.StepRequest{ID: c.GetRequestId(), RequestKind: requests.Init, Hash: body.Hash, StepPayload: payloadOfInit(c), Arrived: s.machine.Now}
	req.SetFlag(judge.Movable|judge.NewestSoFar, s.judge.ReordersSteps(version, next.Live))
	if s.judge.UsesOrderEvidence(version) && !c.GetEventClock() {
		req.SetClockUncertainty(c.GetDoubtMillis())
	}
	s.judge.KeepResolution(&req.OrderEvidence, next.Live, c.GetDoubtMillis())
	res := s.storeStep(next, version, model.Init(state), req)
	if res.Err == nil {
		s.instanceBegan(next, state)
		res.Value.(*StepResult).setReleased(s.releaseHeld(key, c.GetRequestId()))
	}
	return res
}

// refuseInUse refuses to begin an instance under the identifier of the live instance of rec, and records a clash of two specifications.
func (s *Shard) refuseInUse(rec *judge.InstanceRecord, c *statev1.InitInstance) machine.Result {
	rival := machine.SpecKey{Namespace: rec.Key.Namespace, Name: c.GetSpec(), Version: c.GetSpecVersion()}
	if err := s.missingSteps().recordClash(rec, rival, c.GetSpecs(), c.GetRefused(), c.GetEventTime()); err != nil {
		return machine.Result{Err: err}
	}
	return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE,
		"the identifier %q is in use by an instance of %s at seq %d: choose another, or delete that instance first",
		rec.Key.ID, rec.Live.Spec.Name, rec.Live.Seq)
}

// applyLateInit applies a program's request to begin an instance that arrives after a source's record has begun or adopted that instance.
// The request replaces a first step that was only guessed, or is merged with the first step as the same event. done is false, and nothing
// has changed, if the request cannot be the beginning of this instance.
func (s *Shard) applyLateInit(rec *judge.InstanceRecord, c *statev1.InitInstance, hash uint64) (res machine.Result, done bool) {
	version := s.judge.Spec(rec.Spec)
	if c.GetSpec() != version.Key.Name || c.GetEventClock() || !s.judge.ReordersSteps(version, rec.Live) {
		return res, false
	}
	t := model.Init(cmp.Or(c.GetInitialState(), version.Definition.GetInitialState()))
	req := judge.StepRequest{ID: c.GetRequestId(), RequestKind: requests.Init, Hash: hash, StepPayload: payloadOfInit(c), Arrived: s.machine.Now}
	draft := *rec.Live
	draft.Meta = s.judge.MergeData(rules.DataOf(c.GetMeta()), draft.Meta)
	revision := s.judge.ReviseBeginning(rec, version, &draft, judge.Step{T: &t, Time: s.machine.Now, StepPayload: req.StepPayload}, nil)
	if revision == nil {
		return res, false
	}
	pipeline := s.pipelineFor(rec, version, nil)
	return pipeline.finish(stepInRevision(revision, 1), &req), true
}

// payloadOfInit returns what the first step of an instance keeps of its command: the event time and the sender.
func payloadOfInit(c *statev1.InitInstance) judge.StepPayload {
	return judge.StepPayload{EventTime: c.GetEventTime(), Stamp: provenance.Stamp(c.GetStamp())}
}

// versionWithModel returns the version of a specification for a new instance whose first step is to be judged. It returns an error if the
// version is not installed, was dropped, or has no model to judge by. The parameter refused, if not empty, is the catalog's reason for
// allowing no new instance, and becomes the error.
func (s *Shard) versionWithModel(key machine.SpecKey, refused string) (*judge.SpecVersionState, *refusal.Error) {
	version, err := s.versionForNewInstance(key, refused)
	if err == nil && version.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT {
		return nil, refusal.Errorf(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND,
			"the specification %q has no implementation model and does not allow learning one: import a model, or set on_missing_model: learn", key.Name)
	}
	return version, err
}

// refuseNoInitialState refuses to begin an instance if neither the request nor the specification names an initial state.
func refuseNoInitialState(version *judge.SpecVersionState) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
		"the specification %q has no transitions and so no initial state: name the state to begin in", version.Key.Name)
}

// recordForNewInstance returns a record with a new instance, which has no step yet. The caller stores it. The parameter old is the present
// record of the identifier, or nil. The new record takes over its request window and positions and, as far as they may be meant for this
// specification, its missing steps and the held steps that could not be applied.
func (s *Shard) recordForNewInstance(
	key machine.Key, old *judge.InstanceRecord, version *judge.SpecVersionState, meta rules.Data, eventClock bool,
) *judge.InstanceRecord {
	next, live := judge.NewInstance()
	next.Key, next.Incarnation, next.Spec = key, s.nextIncarnation(), version.Key
	if old != nil {
		// An incarnation comes from the index of the log entry, but one entry may begin several instances with the same identifier, one
		// after another. Each needs its own incarnation.
		next.Incarnation = max(next.Incarnation, old.Incarnation+1)
		next.Window, next.Lost, next.Positions = old.Window, lostStepsFor(old, version.Key.Name), old.Positions
	}
	*live = judge.Instance{
		ID:          key.ID,
		Incarnation: next.Incarnation,
		Spec:        version.Key,
		Meta:        meta,
		CreatedAt:   s.machine.Now,
		History:     judge.StepHistory{First: 1},
	}
	if old != nil && !eventClock {
		live.Missing = old.MissingFor(version.Key.Name)
	}
	if eventClock {
		next.Live.Rules = &statev1.RuleState{EventClock: true}
	}
	return next
}

// lostStepsFor returns the lost steps that a new instance of a specification takes over from the tombstone r: those that may have been
// meant for that specification. A lost step is a held step that could not be applied.
func lostStepsFor(r *judge.InstanceRecord, spec string) []*statev1.LostStepRecord {
	if refuseOutsideScope(r, []string{spec}) != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Lost), func(l *statev1.LostStepRecord) bool { return !machine.SpecScope(l.GetSpecs()).Has(spec) })
}

// instanceBegan counts and reports an instance that has just got its first step. Steps that were held for it before it began get the
// timeout of its specification, or their holds end if they are meant for another.
func (s *Shard) instanceBegan(rec *judge.InstanceRecord, state string) {
	s.liveCount++
	first := machine.StepRef{Key: rec.Key, Incarnation: rec.Incarnation, Seq: 1}
	s.judge.Report(&statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_INITIALISED, Spec: rec.Spec.Proto(), Step: first.Proto(), State: state})
	s.adjustHoldsAtBeginning(rec)
}

// applyMock applies the command MockInstance, which creates an instance in any given state without judging how it got there. If the
// identifier has an instance already, the new one replaces it. The command counts as the beginning and gets seq 1, but is no step of the
// history, which stays empty until the step with seq 2.
func (s *Shard) applyMock(c *statev1.MockInstance) machine.Result {
	key := machine.KeyOf(c.GetKey())
	hash := requests.HashOf(requests.Mock, c.GetSpec(), c.GetState())
	rec := s.loadRecord(key)
	if rec != nil && rec.Live != nil {
		if err := refuseOutsideScope(rec, c.GetSpecs()); err != nil {
			return machine.Result{Err: err}
		}
	}
	if _, waits := s.heldStepsOf(key).find(c.GetRequestId()); waits {
		return refuseReusedID(c.GetRequestId())
	}
	if rec != nil {
		if res, done := s.respondToRetry(rec, c.GetRequestId(), requests.Mock,
			requests.Body{Hash: hash, Timed: hash}, model.Transition{To: c.GetState()}); done {
			return res
		}
	}
	if s.mayHaveForgottenID(key, rec, c.GetRequestId()) {
		return refuseForgottenID(c.GetRequestId())
	}
	version, err := s.versionForNewInstance(machine.SpecKey{Namespace: key.Namespace, Name: c.GetSpec(), Version: c.GetSpecVersion()}, c.GetRefused())
	if err != nil {
		return machine.Result{Err: err}
	}
	if c.GetState() == "" {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the request names no state: name the state of the mocked instance")
	}
	next := s.recordForNewInstance(key, rec, version, rules.DataOf(c.GetMeta()), false)
	if rec.Instance() != nil {
		s.rememberInitRequest(rec, &next.Window)
		s.judge.CountInstanceEnd(rec, impact.Deleted)
		s.liveCount--
		next.Lost = nil
		s.records.SetEnded(rec) // so that an erasure removes the replaced instance from the store's files too
	}
	next.Live.Seq, next.Live.State, next.Live.History.First, next.Live.Rules = 1, c.GetState(), 2, version.RuleSet.Unknown()
	if s.machine.Level >= feature.Bounds {
		next.Live.Rules = version.RuleSet.Mocked()
	}
	done := requests.Request{
		ID:          c.GetRequestId(),
		Hash:        hash,
		At:          s.machine.Now,
		Kind:        requests.Mock,
		Incarnation: next.Incarnation,
		Seq:         1,
		Verdict:     typesv1.Verdict_VERDICT_OK,
		Index:       s.machine.Index,
	}
	if done.ID != "" {
		s.rememberRequest(&next.Window, done)
	}
	s.liveCount++
	s.storeRecord(next)
	res := s.rebuildResponse(next, done, model.Transition{To: c.GetState()})
	res.Duplicate = false
	s.adjustHoldsAtBeginning(next)
	res.setReleased(s.releaseHeld(key, done.ID))
	return machine.Result{Value: res}
}

// DeleteResult is the result of the command DeleteInstance.
type DeleteResult struct {
	// Deleted is false when there was nothing to delete, which is no error. Duplicate is set in the response to a retry.
	Deleted, Duplicate bool
	// Incarnation says which instance of the identifier was deleted, and is 0 if none was deleted.
	Incarnation uint64
	// Index is the log index of the entry that first applied the request.
	Index uint64
}

// applyDelete deletes the instance of an identifier, and leaves a tombstone. If the command names an incarnation or a last sequence number,
// it deletes only an instance that matches. A retry gets its first response.
func (s *Shard) applyDelete(c *statev1.DeleteInstance) machine.Result {
	key := machine.KeyOf(c.GetKey())
	rec := s.loadRecord(key)
	if err := refuseOutsideScope(rec, c.GetSpecs()); err != nil {
		return machine.Result{Err: err}
	}
	if _, waits := s.heldStepsOf(key).find(c.GetRequestId()); waits {
		return refuseReusedID(c.GetRequestId())
	}
	body := []string{strconv.FormatUint(c.GetIncarnation(), 10)}
	if c.GetLastSeq() != 0 {
		body = append(body, strconv.FormatUint(c.GetLastSeq(), 10))
	}
	hash := requests.HashOf(requests.Delete, body...)
	if rec != nil {
		if e, ok := rec.Window.Find(c.GetRequestId()); ok && c.GetRequestId() != "" {
			if e.Kind != requests.Delete || e.Hash != hash {
				return refuseReusedID(c.GetRequestId())
			}
			return machine.Result{Value: &DeleteResult{Deleted: e.Seq != 0, Duplicate: true, Incarnation: e.Incarnation, Index: e.Index}}
		}
	}
	if s.mayHaveForgottenID(key, rec, c.GetRequestId()) {
		return refuseForgottenID(c.GetRequestId())
	}
	next := &judge.InstanceRecord{Key: key, DeletedAt: s.machine.Now}
	if rec != nil {
		next = rec
	}
	res := &DeleteResult{Index: s.machine.Index}
	done := requests.Request{ID: c.GetRequestId(), Hash: hash, At: s.machine.Now, Kind: requests.Delete, Index: s.machine.Index}
	if next.Live != nil && (c.GetIncarnation() == 0 || c.GetIncarnation() == next.Incarnation) &&
		(c.GetLastSeq() == 0 || c.GetLastSeq() == next.Live.Seq) {
		res.Deleted, res.Incarnation = true, next.Incarnation
		// The request window remembers which instance was deleted, for a retry. There, a seq of 0 means that there was nothing to delete.
		done.Incarnation, done.Seq = next.Incarnation, next.Live.Seq
		s.endInstance(next)
	}
	if c.GetRequestId() != "" {
		// The request window gets the request even if nothing was deleted: a late retry must not delete an instance that began since.
		s.rememberRequest(&next.Window, done)
	} else if !res.Deleted {
		return machine.Result{Value: res}
	}
	if next.Live == nil {
		next.DeletedAt = s.machine.Now
	}
	s.storeRecord(next)
	return machine.Result{Value: res}
}

// endInstance turns the record of a deleted instance into a tombstone, and counts and reports the deletion. The caller stores the record.
func (s *Shard) endInstance(rec *judge.InstanceRecord) {
	s.judge.Report(&statev1.ReportRecord{
		Kind:  typesv1.ReportKind_REPORT_KIND_DELETED,
		Spec:  rec.Spec.Proto(),
		Step:  rec.Live.Ref(rec.Key).Proto(),
		State: rec.Live.State,
	})
	s.judge.CountInstanceEnd(rec, impact.Deleted)
	s.rememberInitRequest(rec, &rec.Window)
	rec.Live, rec.Lost, rec.DeletedAt = nil, nil, s.machine.Now
	s.liveCount--
}

// rememberInitRequest is called when the live instance of rec is about to end. It puts the request that began the instance back into the
// request window, if later steps have pushed it out, so that a late retry does not begin the instance again. The parameter next is the
// request window that the identifier will have afterwards.
func (s *Shard) rememberInitRequest(rec *judge.InstanceRecord, next *requests.Window) {
	inst := rec.Live
	if _, ok := next.Find(inst.InitRequest); ok || inst.InitRequest == "" {
		return
	}
	e := s.rebuildRequest(rec, requests.Init, 1)
	e.ID, e.Hash, e.At = inst.InitRequest, inst.InitHash, s.machine.Now
	if inst.History.Has(1) {
		e.Verdict, e.From = inst.History.At(1).Verdict, inst.History.At(1).T.To
	} else {
		e.From = s.judge.Spec(inst.Spec).Definition.GetInitialState()
	}
	s.rememberRequest(next, e)
}

// refuseOutsideScope refuses a command if its caller may not touch the last instance of the identifier. specs is the caller's scope: the
// only specifications whose instances it may touch, where none means all. rec may be nil.
//
// The node that takes a request cannot check this. It does not know the specification of an instance, which may also change before the
// command is applied. So the command names the specifications, and all replicas of the shard compare them alike.
func refuseOutsideScope(rec *judge.InstanceRecord, specs []string) *refusal.Error {
	if len(specs) == 0 || rec == nil || slices.Contains(specs, rec.Spec.Name) {
		return nil
	}
	// The identifier has never had an instance, and its record only keeps positions, or steps that are missing or could not be applied. So
	// it belongs to no specification.
	if rec.Spec.Name == "" && (len(rec.Lost)+len(rec.MissingBeforeInit) > 0 || rec.Positions != nil) {
		return nil
	}
	return NotYours(rec.Key, specs)
}

// NotYours returns the error for a caller that may not touch the instance with the given key, because its grants are only for other
// specifications, which the parameter specs lists.
func NotYours(key machine.Key, specs []string) *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED,
		"the instance %q in the namespace %q belongs to a specification that the caller has no role for: its grants name only %s. An admin gives grants with `spex token create`",
		key.ID, key.Namespace, strings.Join(specs, ", "))
}

// storeStep judges the transition t at the end of an instance's history, stores the record and returns the response. It is for steps whose
// rank need not be looked for, such as a beginning or an implied step. If it refuses the step, it has not changed the record.
func (s *Shard) storeStep(rec *judge.InstanceRecord, version *judge.SpecVersionState, t model.Transition, req judge.StepRequest) machine.Result {
	p := s.pipelineFor(rec, version, nil)
	return p.finish(p.judgeLast(t, &req), &req)
}

// reorderIfFaulty judges the recent steps of an instance again, if another order that the evidence allows may have fewer faults. The
// parameter why says what has prompted the search, such as a new step or a missed deadline. It returns the sequence numbers of the steps of
// which it has withdrawn a finding.
func (s *Shard) reorderIfFaulty(rec *judge.InstanceRecord, version *judge.SpecVersionState, why judge.OrderSearchTrigger) (withdrawn []uint64) {
	in := rec.Live
	if !s.judge.ReordersSteps(version, in) || !in.History.Has(in.Seq) || !in.History.At(in.Seq).Replayable() {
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

// nextIncarnation returns the lowest incarnation number for an instance that begins in the current log entry. That is the entry's index,
// plus an offset after a restore, so that no incarnation of the backup is used again.
func (s *Shard) nextIncarnation() uint64 {
	return s.restore.State.GetIncarnationsFrom() + s.machine.Index
}
