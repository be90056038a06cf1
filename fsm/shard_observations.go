package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyObservation applies the command for a step that comes from a source, and returns the response. It checks the caller's access to the
// specification and the feature level, and lets a re-ingest replace the instance. The position of the source's record then decides whether
// the step is handled as new (applyUnread) or as read before (applyAlreadyRead).
func (s *Shard) applyObservation(c *statev1.Step) machine.Result {
	key, o := machine.KeyOf(c.GetKey()), c.GetObservation()
	rec := s.loadRecord(key)
	if err := refuseObservationOutsideScope(key, rec, c); err != nil {
		return machine.Result{Err: err}
	}
	if o.GetReading() != nil && s.machine.Level < feature.Readings {
		return machine.Result{Err: feature.Refusal("the field reading needs", feature.Readings, s.machine.Level, feature.UpgradeAll)}
	}
	if judge.HasRowFields(o) && s.machine.Level < feature.Past {
		return machine.Result{Err: feature.Refusal("the fields past, once and links need", feature.Past, s.machine.Level, feature.UpgradeAll)}
	}
	if _, read := s.lookUpPosition(key, rec, o, o.GetBehind()); o.GetBehind() != nil && read == positionUnread {
		return machine.Refuse(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "the step of %q that was sent before this one has failed", key.ID)
	}
	rec = s.lazyMigrator().migrateBefore(rec, c)
	if isSkipped(c) {
		return s.missingSteps().applySkipped(key, rec, c)
	}
	sourceResult := s.beginReingest(rec, c)
	position := positions.ForDedupe(o)
	last, read := s.lookUpPosition(key, rec, o, position)
	if (read == positionUnread || last.SkippedRangeOf(position.GetMajor()) >= 0) && s.highWaterMarks.hidesRecord(key, rec, c, s.machine.Level) {
		read = positionMaybeErased
	}
	var res machine.Result
	if read == positionUnread {
		res = s.applyUnread(key, rec, c)
	} else {
		res = s.applyAlreadyRead(key, rec, c, read)
	}
	if last.HadOtherMapping(o.GetReading(), position.GetMajor()) {
		sourceResult = cmp.Or(sourceResult, &typesv1.ReadingResult{})
		sourceResult.OtherMapping = true
	}
	if answer, ok := res.Value.(*StepResult); ok {
		answer.Reading = sourceResult
	}
	return res
}

// applyAlreadyRead applies an observation whose position is not after the last one that its identifier has read, or that may belong to an
// erased instance. Usually it only responds that the source's record was read. But a record whose number its source has left out so far is
// judged as a late step if it can be. One that is new and cannot be judged is dropped, and counted as not checked.
func (s *Shard) applyAlreadyRead(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, read positionReadStatus) machine.Result {
	o := c.GetObservation()
	res, repeated := s.answerRepeatedObservation(key, rec, c, s.stepBody(c))
	if repeated && res.Err == nil {
		return res
	}
	if rec == nil && (read == positionMaybeErased || s.highWaterMarks.find(key.Namespace, groupOf(key), positions.OfObservation(o, "", 0)) != nil) {
		s.extendErasureIfGone(c.GetKey()) // this log entry may name an erased instance again, and so must be cut from the log
	}
	switch {
	case read == positionMaybeErased && o.GetReading() != nil:
		return s.dropObservation(key, rec, c, judge.EffectMaybeErased)
	case !repeated && s.fillsSkippedRange(rec, c):
		if res = s.applyNewObservation(key, rec, c, s.stepBody(c), true); res.Err == nil {
			s.recordIfInSkippedRange(s.loadRecord(key), o, effectOf(res) == judge.EffectOutOfOrder)
		}
		return res
	case s.recordIfInSkippedRange(rec, o, true) || s.recordIfContradicts(rec, c):
		return s.dropObservation(key, rec, c, judge.EffectOutOfOrder)
	}
	return machine.Result{Value: s.noStepAnswer(key, rec, judge.EffectAlreadyRead)}
}

// applyUnread applies an observation with a new position, or with none, and then stores that position as the last one read. It answers a
// retry, drops a source's record that is too late to be judged, and has any other held or judged (applyNewObservation).
func (s *Shard) applyUnread(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) machine.Result {
	if rec.Instance() == nil && judge.IsBackfillOnly(c) { // store no position, or an adoption at the same position would count as read
		return machine.Result{Value: s.noStepAnswer(key, rec, judge.EffectSkipped)}
	}
	o, body := c.GetObservation(), s.stepBody(c)
	res, repeated := s.answerRepeatedObservation(key, rec, c, body)
	if err := s.checkSourceLimit(rec, o.GetPosition()); err != nil {
		return machine.Result{Err: err}
	}
	outcome := positions.SourceRecordOutcome{HadNoInstance: rec.Instance() == nil, Repeated: repeated}
	var before machine.StepRef
	if !outcome.HadNoInstance {
		before = rec.Live.Ref(key)
	}
	switch had := effectIfHadElsewhere(rec, c); {
	case repeated:
	case had == judge.EffectAlreadyRead:
		res = machine.Result{Value: s.noStepAnswer(key, rec, had)}
	case had == judge.EffectOutOfOrder || !s.judge.InsertsLateSteps(rec, c) && s.isTooFarBehind(rec, c):
		res, outcome.OutOfOrder = s.dropObservation(key, rec, c, judge.EffectOutOfOrder), true
	default:
		res = s.applyNewObservation(key, rec, c, body, false)
		outcome.OutOfOrder = effectOf(res) == judge.EffectOutOfOrder
	}
	if res.Err != nil {
		return res
	}
	rec = s.loadRecord(key)
	if outcome.Stored = rec.Instance() != nil && rec.Live.Ref(key) != before; o.GetPosition() != nil {
		s.movePosition(key, rec, c, outcome)
	} else if outcome.Stored && s.machine.Level >= feature.Readings {
		s.flagSharedWithService(key)
	}
	return res
}

// applyNewObservation applies an observation that the shard has not seen. It refuses it, holds it, or has it judged and then releases the
// held steps that have waited for it. overtaken is set if a later position of its source was read before it. It is the caller that stores
// the position as read.
func (s *Shard) applyNewObservation(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, body requests.Body, overtaken bool) machine.Result {
	o, id := c.GetObservation(), c.GetRequestId()
	if !positionProvesNew(rec, o.GetPosition()) && s.mayHaveForgottenID(key, rec, id) {
		return refuseForgottenID(id)
	}
	if s.heldStepsOf(key) != nil {
		s.sourceWaits().takeDeletionBefore(key, c)
		rec = s.loadRecord(key)
	}
	if res, waits := s.earlyOutboxRows().holdOrRefuse(key, rec, c); waits {
		return res
	}
	if rec.Instance() == nil { // an earlier held row of an outbox may have adopted the instance just now
		rec = s.loadRecord(key)
	}
	in := rec.Instance()
	c = s.awaitingBeginning(rec, c)
	var causes causeStatus
	if len(c.GetAfter()) > 0 {
		causes = s.causesOf(rec, c)
	}
	switch {
	case in != nil && c.GetIncarnation() != 0 && c.GetIncarnation() != in.Incarnation:
		return refuseOtherIncarnation(rec, c.GetIncarnation())
	case in != nil && o.GetSpec() != "" && o.GetSpec() != in.Spec.Name:
		if err := s.missingSteps().recordObservedClash(rec, c); err != nil {
			return machine.Result{Err: err}
		}
		return machine.Refuse(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE,
			"the identifier %q is in use by an instance of %s, not of %s: give the instances of each specification identifiers of their own, for example by a prefix",
			key.ID, in.Spec.Name, o.GetSpec())
	case in == nil && o.GetRefused() != "":
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "%s", o.GetRefused())
	case causes.gone != "" && (in != nil || o.GetMode() == statev1.Observation_MODE_UNSPECIFIED):
		return refuseCauseGone(key, causes.gone)
	case len(causes.missing) > 0 && (in != nil || c.GetIncarnation() == 0):
		return s.holdStep(rec, key, c)
	case in == nil && (o.GetMode() == statev1.Observation_MODE_UNSPECIFIED || mayBegin(o) && c.GetIncarnation()|c.GetExpectedSeq() != 0):
		return refuseNoInstance(key)
	}
	if in != nil {
		if res, refused := s.checkSequence(rec, c); refused {
			return res
		}
	}
	req := newStepRequest(c, body, causes, s.machine.Now)
	req.Overtaken = overtaken
	res := s.observe(key, rec, c, req)
	if res.Err == nil {
		s.missingSteps().rememberRound(c, res)
		res.Value.(*StepResult).setReleased(s.releaseHeld(key, id))
	}
	return res
}

// answerRepeatedObservation answers an observation whose request id the identifier knows: with the first response, or with a refusal if the
// request differs. repeated is false for an unknown id, for a request about an instance of another specification, and for a row of an
// outbox that takes a step again after a failover of the database has lost the step's first commit. rec may be nil.
func (s *Shard) answerRepeatedObservation(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, body requests.Body) (res machine.Result, repeated bool) {
	if s.isRequestOfRival(rec, c.GetObservation().GetSpec(), c.GetRequestId(), body) {
		return machine.Result{}, false
	}
	if res, repeated = s.respondToHeldRetry(key, rec, c, body); repeated || rec == nil || c.GetRequestId() == "" {
		return res, repeated
	}
	e, found := rec.Window.Find(c.GetRequestId())
	if in := rec.Live; !found && in != nil && in.InitRequest == c.GetRequestId() {
		e, found = s.rebuildRequest(rec, requests.Step, 1), true
		if e.Hash, e.Effect = in.InitHash, judge.EffectBegan; in.Adopted {
			e.Effect = judge.EffectAdopted
		}
	}
	switch {
	case !found, isRetake(rec.Live, c, e):
		return machine.Result{}, false
	case !body.Is(e.Hash):
		return refuseReusedID(c.GetRequestId()), true
	}
	res = machine.Result{Value: s.rebuildResponse(rec, e, model.Transition{Action: c.GetAction(), To: c.GetToState()})}
	s.extendQuietUntil(rec, res, c.GetQuietUntil())
	return res, true
}

// refuseObservationOutsideScope returns an error if the caller may not write the specification that an observation names, or that of its
// identifier. Like a request to begin an instance, an observation that can begin one may use the identifier of a deleted instance of any
// specification. rec may be nil.
func refuseObservationOutsideScope(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) *refusal.Error {
	o := c.GetObservation()
	if o.GetSpec() != "" {
		if err := refuseOutsideScope(&judge.InstanceRecord{Key: key, Spec: machine.SpecKey{Name: o.GetSpec()}}, c.GetSpecs()); err != nil {
			return err
		}
	}
	if rec.Instance() == nil && (mayBegin(o) || rec == nil || rec.Spec.Name == "") {
		return nil
	}
	return refuseOutsideScope(rec, c.GetSpecs())
}

// effectOf returns what an observation did according to its response, such as begin an instance or nothing. It returns 0 for an ordinary
// step, and for a refusal.
func effectOf(res machine.Result) judge.ObservationEffect {
	if answer, ok := res.Value.(*StepResult); ok {
		return judge.ObservationEffect(answer.Effect)
	}
	return 0
}

// observe carries out an observation that is new and need not wait for causes. If its identifier has no instance, it begins or adopts one,
// or else skips or holds the observation. If it has one, it deletes the instance or judges and stores the step, as the observation says. A
// held observation comes here when its hold ends. rec may be nil.
func (s *Shard) observe(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) machine.Result {
	o, in := c.GetObservation(), rec.Instance()
	s.missingSteps().updateSkippedEntries(rec, c)
	s.dateByArrival(key, rec, c, &req)
	req.EventTime = s.judge.EffectiveEventTime(in, req.EventTime, o.GetReading().GetFallbackTime())
	if o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC {
		req.SourceInfo = o.GetReading()
	}
	switch {
	case in == nil && mayBegin(o):
		return s.beginObserved(key, rec, s.asReturnedRow(rec, c), req)
	case in == nil:
		return s.sourceWaits().skipOrHold(key, rec, c, req)
	case s.missingSteps().mayBeOfRival(rec, c):
		return s.missingSteps().skipStepOfRival(rec, c, req)
	case contradictsGuess(in, c):
		return s.dropObservation(key, rec, c, judge.EffectOutOfOrder)
	case s.sourceWaits().waitedInVain(rec, c, req):
		return s.sourceWaits().skip(key, c, req, in.Adopted)
	case s.sourceWaits().holdDeletion(rec, c, &req):
		return machine.Result{Value: s.noStepAnswer(key, rec, judge.EffectForgotten)} // the sender checks in which state the row was deleted
	case o.GetMode() == statev1.Observation_MODE_FORGET:
		if s.machine.Level >= feature.EventTime { // report deadlines from before the deletion that still wait for a watermark
			s.fireDeadlines(rec, cmp.Or(req.EventTime, req.Arrived))
		}
		s.countEarlyDeletion(rec, c)
		s.judge.WithdrawPurge(rec, o.GetReading(), &req)
		return s.storeNoStep(key, rec, c, req, judge.EffectForgotten)
	}
	version := s.judge.Spec(in.Spec)
	c = s.judge.AsCreation(version, in, c)
	p := s.pipelineFor(rec, version, c)
	if novelty := in.Novelty(c); novelty != judge.RowNew {
		return p.finish(p.judgeWithRows(nil, novelty, &req), &req)
	}
	redated := s.judge.Redate(p.version, in, c)
	if redated {
		s.storeRecord(rec)
	}
	res := p.take(&req)
	if effectOf(res) == judge.EffectUnchanged {
		s.doubtRepeat(rec, version, c, req.Arrived)
	}
	return res
}

// beginObserved begins or adopts the unknown instance of an observation, and judges the step that the source's record means after that, if
// any. An observation that shows no state to adopt the instance in is skipped or held. rec is the identifier's tombstone, or nil.
func (s *Shard) beginObserved(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest) machine.Result {
	o := c.GetObservation()
	if err := s.refuseErased(c.GetKey(), req.ID); err != nil {
		return machine.Result{Err: err}
	}
	version, err := s.versionWithModel(machine.SpecKey{Namespace: key.Namespace, Name: o.GetSpec(), Version: o.GetSpecVersion()}, o.GetRefused())
	if err != nil {
		return machine.Result{Err: err}
	}
	judgingVersion := s.judge.VersionForFirstStep(version, o, &req)
	first, continues := version.FirstStepAsObserved(c)
	var ended string
	if s.machine.Level >= feature.Adoption {
		if rec != nil && rec.Spec.Name == version.Key.Name && o.GetMode() == statev1.Observation_MODE_ADOPT && version.HasState(rec.PrunedIn) {
			ended = rec.PrunedIn
		}
		first, continues = s.judge.FirstStepAfter(rec.MissingFor(version.Key.Name), judgingVersion, c, ended)
	}
	switch {
	case first.T.To == "" && first.Kind == judge.StepAdopted:
		return s.sourceWaits().skipOrHold(key, rec, c, req)
	case first.T.To == "":
		return refuseNoInitialState(version)
	case o.GetMode() == statev1.Observation_MODE_ADOPT && (judge.RowKeys{}).Judge(c.GetAction(), o.GetOnce(), nil, true) == judge.RowMaybeRepeated:
		s.countDropped(key, rec, c, judge.EffectMaybeRepeated)
		return s.storeNoStep(key, rec, c, req, judge.EffectMaybeRepeated)
	case o.GetNoMemory() != "":
		return machine.Refuse(typesv1.Reason_REASON_MEMORY, "%s", o.GetNoMemory())
	}
	var rest []judge.StepFromObservation
	if err = s.judge.CheckModelLimit(version, first.T, first.Kind); err == nil && continues {
		rest, err = s.judge.PlanSteps(nil, key, judgingVersion, first.T.To, c)
	}
	if err != nil {
		return machine.Result{Err: err}
	}
	if ended != "" && len(rest) == 0 {
		s.doubtRepeat(rec, version, c, req.Arrived)
		return s.storeNoStep(key, rec, c, req, judge.EffectUnchanged)
	}
	next := s.recordForNewInstance(key, rec, version, rules.Data(o.GetMeta()).Normal(), o.GetEventClock())
	next.Live.InitRequest, next.Live.InitHash = req.ID, req.Hash
	if req.Effect, req.Cause = judge.EffectBegan, 0; first.Kind == judge.StepAdopted {
		req.Effect, next.Live.Adopted = judge.EffectAdopted, true
		s.judge.CountAdoption(next.Live, o.GetMode())
	}
	next.Live.Rows.RecordKey(o.GetOnce())
	next.Live.Rows.Link(o.GetLinks())
	req.Backfill = o.GetPast()
	if s.judge.ReordersSteps(version, next.Live) {
		req.OrderEvidence, req.Causes = judge.EvidenceOf(c, &req, s.machine.Now), nil
		req.SetFlag(judge.NewestSoFar, len(req.MissingCauses) == 0)
		req.SetFlag(judge.GuessedBeginning, req.HasFlag(judge.Movable) && o.GetMode() == statev1.Observation_MODE_ADOPT && ended == "")
	}
	s.judge.KeepResolution(&req.OrderEvidence, next.Live, c.GetDoubtMillis())
	s.judge.NoteClaim(&req.OrderEvidence, version, c, continues)
	p := s.pipelineFor(next, version, nil)
	p.observation = o
	judged := p.judgePlanned(append([]judge.StepFromObservation{first}, rest...), req)
	if ended == "" {
		s.judge.CountUnaskedAdoption(next, o.GetReading())
	}
	res := p.finish(judged, &req)
	s.instanceBegan(next, first.T.To)
	return res
}

// mayBegin reports whether an observation may begin or adopt its instance if that is unknown.
func mayBegin(o *statev1.Observation) bool {
	switch o.GetMode() {
	case statev1.Observation_MODE_ADOPT, statev1.Observation_MODE_BEGINS, statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC:
		return true
	}
	return false
}

// storeNoStep applies an observation that adds nothing to a history, and returns the response with the given effect. It remembers the
// request id if a retry or a later step may need it, and deletes the instance if the effect is judge.EffectForgotten. rec may be nil.
func (s *Shard) storeNoStep(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step, req judge.StepRequest, effect judge.ObservationEffect) machine.Result {
	res := s.noStepAnswer(key, rec, effect)
	// Remember the request id only where it is needed. Rows that change often without changing their state would fill their request
	// windows, and if the id is a UUIDv7, the position recognises a retry just as well. But any other id may be that of an event, which its
	// producer may write again at a later position. And steps that name this request as their cause need the id.
	_, timed := requests.TimeOf(req.ID)
	remember := req.ID != "" && (!timed || c.GetObservation().GetPosition() == nil || effect == judge.EffectForgotten ||
		len(c.GetAfter()) > 0 || s.heldStepsOf(key) != nil)
	if remember || effect == judge.EffectForgotten {
		s.editRecord(key, rec, func(next *judge.InstanceRecord) {
			if effect == judge.EffectForgotten {
				s.noteDeletedRow(next)
				s.endInstance(next)
			}
			if remember {
				s.rememberRequest(&next.Window, requests.Request{
					ID: req.ID, Hash: req.Hash, At: s.machine.Now, Kind: requests.Observe, Effect: effect,
					Incarnation: res.Ref.Incarnation, Seq: res.Ref.Seq, From: res.State, Verdict: res.Verdict, Index: s.machine.Index,
				})
			}
		})
	}
	if effect == judge.EffectUnchanged {
		s.extendQuietUntil(s.loadRecord(key), machine.Result{Value: res}, req.QuietUntil)
	}
	return machine.Result{Value: res}
}

// makeAdoptionFinal keeps the true beginning of an adopted instance, should it still arrive, from replacing the adoption. It is called when
// a late step could not get its rank: without that step, a replay from the beginning would make the other steps look wrong.
func (s *Shard) makeAdoptionFinal(rec *judge.InstanceRecord) {
	if first := rec.Live.GuessedAdoption(); first != nil {
		st := *first
		st.Flags |= judge.ReplayBarrier
		rec.Live.History.Set(1, st)
		s.storeRecord(rec)
	}
}

// awaitingBeginning returns the step c, or a copy that names the beginning of its instance as its cause, and so will be held. It returns
// the copy if the step happened before the instance was adopted, needs the true beginning to get its rank, and the shard can hold it. rec
// may be nil.
func (s *Shard) awaitingBeginning(rec *judge.InstanceRecord, c *statev1.Step) *statev1.Step {
	if followsUnknownSteps(c) || !s.lacksBeginning(rec, c) || !s.hasSpareHolds(rec.Key) {
		return c
	}
	held := proto.CloneOf(c) // the decoder of log entries reuses the memory of c
	held.After = []string{spec.Initialisation}
	return held
}

// lacksBeginning reports whether a step happened before the adoption of its instance, and can get its rank only once the instance's true
// first step has arrived and replaced that adoption. rec may be nil.
func (s *Shard) lacksBeginning(rec *judge.InstanceRecord, c *statev1.Step) bool {
	in := rec.Instance()
	first := in.GuessedAdoption()
	if first == nil || c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return false
	}
	version, req := s.judge.Spec(in.Spec), judge.StepRequest{StepPayload: judge.PayloadOf(c), Arrived: s.machine.Now}
	req.OrderEvidence = judge.EvidenceOf(c, &req, s.machine.Now)
	if !req.HasFlag(judge.Movable) || !s.judge.ReordersSteps(version, in) || !req.Precedes(first) ||
		len(judge.WithoutID(c.GetAfter(), spec.Initialisation)) > 0 {
		return false
	}
	// If the step and the adoption have one source, waiting is useless: the beginning would have arrived before both. Records that only
	// their times order count as those of one source, unless a stream is behind.
	oneSource := req.HasFlag(judge.FromSource) && first.HasFlag(judge.FromSource) && req.Source == first.Source
	if req.Source == 0 && s.sourceWaits().endsWithSources(c) {
		oneSource = false
	}
	// If only the order of arrival gives the step's order within its source, a hold would lose that order.
	onlyByArrival := req.Source != 0 && req.Database == 0 && !req.HasFlag(judge.HasVersion)
	if oneSource || onlyByArrival {
		return false
	}
	replaceable := in.Seq == 1 || slices.ContainsFunc(in.SavedStatesBefore(2), func(base *statev1.SavedState) bool { return base.Seq == 1 })
	next := s.judge.RequestedStep(version, in, c, &req)
	return replaceable && !version.ImpliesBeginning(c) && version.FindPairing(in, &next, s.machine.Level).Seq == 0 && !s.mayFollowAdoption(rec, version, c, &req)
}

// mayFollowAdoption reports whether a step whose time is before the adoption of its instance may in truth have come after it: the tolerance
// for clocks covers the difference, and the specification allows the step right after the adoption, or at the end, if it may
// belong there.
func (s *Shard) mayFollowAdoption(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step, req *judge.StepRequest) bool {
	first, next := rec.Live.GuessedAdoption(), judge.Step{Time: s.machine.Now, StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	if first == nil || !req.Precedes(first) {
		return false
	}
	when, adopted := next.TimelineStep(0, version.TimeSettings.Tolerance), first.TimelineStep(1, 0)
	if !when.Near(&adopted) {
		return false
	}
	states := []string{first.T.To}
	latest := rec.Live.History.At(rec.Live.Latest()).TimelineStep(rec.Live.Latest(), 0)
	mayBeLast := when.Near(&latest) && !latest.Follows(&when, false)
	if mayBeLast || s.machine.Level < feature.AdoptionRaces {
		states = append(states, rec.Live.State)
	}
	return slices.ContainsFunc(states, func(state string) bool {
		steps, err := s.judge.PlanSteps(nil, rec.Key, version, state, c)
		if err != nil || len(steps) != 1 {
			return false
		}
		_, forbidden := version.Table().Find(steps[0].T)
		return forbidden == ""
	})
}

// applyLateSteplessData handles the data of a source's record that is no step, and that happened before the latest step of its instance. No
// replay can give such a record a rank. So if it changes fields whose previous values a rule reads, these fields become unknown, the
// findings that it could explain are withdrawn, and it counts as not checked.
func (s *Shard) applyLateSteplessData(version *judge.SpecVersionState, rec *judge.InstanceRecord, c *statev1.Step, req *judge.StepRequest) {
	in := rec.Live
	if req.Data == "" || !version.RuleSet.Follows() {
		return
	}
	late := version.MissingStepOf(in, c, missingstep.TooLate, req.Arrived, s.judge.CloseStepCriteria(version, in))
	changesAt := func(at int64) bool { return version.RuleSet.Changes(req.Data, in.DataUntil(at)) }
	if !changesAt(late.From) || !changesAt(late.Until) { // a service may tell of the same change a moment later
		return
	}
	in.Rules, _ = version.RuleSet.Notice(in.Rules, &rules.Step{Seq: in.Latest(), Data: req.Data, ID: in.ID, Meta: in.Meta, HeedsLeftOut: true, Unranked: true})
	in.BlockReplay()
	if version.MayHaveBroken(in) {
		entries := in.Missing
		late.Actions = []string{spec.Unknown} // as a stand-in for the source's record, this missing step excuses no transition or total
		in.Missing = append(slices.Clip(entries), late)
		judge.FaultExcuser{Judge: &s.judge, Version: version, Key: rec.Key, In: in}.WithdrawSteps(rec, late)
		in.Missing = entries
	}
	s.countUninserted(rec, c)
	s.storeRecord(rec)
}
