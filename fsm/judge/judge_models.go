package judge

import (
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Learn adds a transition to the shard's copy of the learning model of the version key, and queues it for the catalog. It returns the
// stored copy of the transition, which steps can share.
func (j *Judge) Learn(key machine.SpecKey, t model.Transition) *model.Transition {
	version := j.Spec(key)
	version.Learned.Add(t, j.NextQueueID)
	j.QueueForCatalog(&statev1.OutboxItem{Spec: key.Proto(), Transition: machine.TransitionProto(t)})
	j.SoonestDeadline = 0 // the state that the step leaves is no longer terminal, so its timeouts may apply now
	v, _ := version.Learned.Get(t)
	return &v.Transition
}

// QueueForCatalog queues a learned transition or a new deviation for the catalog, under the next id. The item stays in the queue until the
// catalog acknowledges it.
func (j *Judge) QueueForCatalog(item *statev1.OutboxItem) {
	item.Id = j.NextQueueID
	j.NextQueueID++
	j.CatalogQueue.Set(item)
}

// ExtendModel updates the shard's copy of a version's model with content, the transitions that the catalog has sent. It ignores content
// that the shard has already. If content is the complete model, and not only an addition, the transitions that it lacks are removed.
func (j *Judge) ExtendModel(version *SpecVersionState, content *statev1.ModelContent) {
	if content.GetVersion() > version.ModelVersion || content.GetVersion() == version.ModelVersion && len(content.GetAccepted()) > version.Accepted.Len() {
		version.setAccepted(content.GetAccepted())
		if j.Entry.Level >= feature.ClearedDeviations {
			version.noteCleared(content.GetVersion())
		}
		j.SoonestDeadline = 0
	}
	if content.GetVersion() <= version.ModelVersion {
		return
	}
	if content.GetComplete() {
		j.shrinkModel(version, content)
	}
	for _, v := range content.GetTransitions() {
		t := machine.TransitionOf(v.GetTransition())
		version.Model.Add(t, v.GetVersion())
		version.Learned.Remove(t)
	}
	version.ModelVersion = content.GetVersion()
	j.removeResolvedDeviations(version, content)
}

// shrinkModel removes from the shard's copy of a model the transitions that content, the catalog's complete model, no longer has. Steps
// that await a verdict by an older version of the model are still judged by that version.
func (j *Judge) shrinkModel(sv *SpecVersionState, content *statev1.ModelContent) {
	stay := make(map[model.Transition]bool, len(content.GetTransitions()))
	for _, v := range content.GetTransitions() {
		stay[machine.TransitionOf(v.GetTransition())] = true
	}
	for _, t := range sv.Model.Through(sv.ModelVersion) {
		if !stay[t] {
			sv.Model.Retire(t, content.GetVersion())
		}
	}
	// The shard may have learned a transition that the catalog acknowledged, but removed again before the shard received a model with it.
	// Forget all learned transitions that have left the queue for the catalog, so that they are queued again if another step takes them.
	sv.Learned.RemoveFunc(func(version uint64) bool {
		_, waits := j.CatalogQueue.Get(&statev1.OutboxItem{Id: version})
		return !waits
	})
}

// removeResolvedDeviations removes the deviations whose transitions the catalog has added to the model with content, since such steps no
// longer deviate. It also removes them from the pending deviations, those that the catalog has found harmless so far.
func (j *Judge) removeResolvedDeviations(version *SpecVersionState, content *statev1.ModelContent) {
	pendingVersion := version.PendingVersion
	for _, v := range content.GetTransitions() {
		t := machine.TransitionOf(v.GetTransition())
		if d, ok := version.Deviations.Get(&machine.DeviationStats{T: t}); ok &&
			(d.RunViolation == nil || version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED && d.Reason != model.ReasonRunViolation) {
			// Until the model is sealed, a deviation stays if the run of an instance has proved it (d.RunViolation): the specification
			// forbids its transition, although the model has learned it.
			version.RemoveDeviation(t)
		}
		if version.Pending.Retire(t, version.PendingVersion+1) {
			pendingVersion = version.PendingVersion + 1
		}
	}
	version.PendingVersion = pendingVersion
	j.forgetModelVersions(version)
}

// forgetModelVersions frees the transitions that only old versions of a model have, or old versions of its set of deviations found harmless
// (the pending deviations). It keeps the versions by which a stored step still awaits its verdict.
func (j *Judge) forgetModelVersions(version *SpecVersionState) {
	if !version.Model.HasRetired() && !version.Pending.HasRetired() {
		return
	}
	oldest, oldestPending := version.ModelVersion, version.PendingVersion
	j.Awaiting.Scan(func(w *AwaitingStep) bool {
		if w.VersionsDecided && w.Spec == version.Key {
			oldest, oldestPending = min(oldest, w.ModelVersion), min(oldestPending, w.PendingVersion)
		}
		return true
	})
	version.Model.Forget(oldest)
	version.Pending.Forget(oldestPending)
}

// AwaitingStep is a stored step whose verdict is not recorded yet. Only a learned model has such steps: the shard's leader compares the
// model with the specification, and proposes the verdict as a second log entry.
//
// Invariant: the step stays in Judge.Awaiting until it has its verdict, even if its instance is deleted. Until then, the shard keeps what
// the step will be judged by: that version of the model, and of the set of deviations found harmless so far (the pending deviations).
//
// For example, version 3 of a sealed model lacks paid --[refund]-> refunded. A refund is stored as pending, and awaits its verdict with
// ModelVersion 3. It is judged by that version even if the model has changed when the leader gets to it.
type AwaitingStep struct {
	Ref  machine.StepRef
	Spec machine.SpecKey
	// Transition is the transition to judge. It is the step's own, unless the step is judged in the state right after the earlier step that
	// it names as its cause: then it begins in that state.
	Transition *model.Transition
	// VersionsDecided is set once it is known by which version of the model, and of its pending deviations, the step will be judged. That
	// is unknown while the model is being sealed.
	VersionsDecided bool
	// ModelVersion and PendingVersion say by what the step will be judged: a version of the model, and a version of the pending deviations,
	// those that the catalog has found harmless so far.
	ModelVersion, PendingVersion uint64
	// Cause is the sequence number of the step's cause if the step is judged in the state to which that cause had
	// led. It is 0 if the step is judged in the state of the instance.
	Cause uint64
	// MissingCauses has the request ids that the step names as its causes, and that did not arrive while the step was held.
	MissingCauses []string
	// Proof is set if the run of the instance up to this step violates the specification. It is kept here because the instance may be gone
	// before the verdict comes.
	Proof *statev1.RunViolationRecord
}

// Record returns the step that awaits its verdict in the form in which a snapshot of the shard stores it.
func (w *AwaitingStep) Record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Awaiting{Awaiting: &statev1.AwaitingRecord{
		Step: w.Ref.Proto(), Spec: w.Spec.Proto(), Transition: machine.TransitionProto(*w.Transition),
		Settled: w.VersionsDecided, ModelVersion: w.ModelVersion, PendingVersion: w.PendingVersion,
		CauseSeq: w.Cause, MissingCauses: w.MissingCauses, RunViolation: w.Proof,
	}}}
}

// awaitVerdict adds the stored step ref to the steps whose verdict the shard's leader has to compute.
func (j *Judge) awaitVerdict(version *SpecVersionState, in *Instance, ref machine.StepRef, r transitionVerdict, req StepRequest) {
	w := &AwaitingStep{Ref: ref, Spec: version.Key, Transition: r.judged, Cause: r.cause, MissingCauses: req.MissingCauses}
	if version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		w.VersionsDecided, w.ModelVersion, w.PendingVersion = true, version.ModelVersion, version.PendingVersion
	}
	if v := in.Run.ViolationProvedBy(ref.Seq); v != nil && j.Entry.Level >= feature.Lookup {
		w.Proof = v.Record
	}
	j.Awaiting.Set(w)
	in.Awaiting++
}

// ApplyAwaitedVerdict writes the judgement of the shard's leader into the stored step w, which has awaited its verdict by a learned model.
// If the step deviates, the judge begins to follow the instance's run. The caller removes w from Judge.Awaiting, and counts the step.
func (j *Judge) ApplyAwaitedVerdict(version *SpecVersionState, live *Instance, w *AwaitingStep, judgement *typesv1.Judgement) {
	deviates := judgement.GetVerdict() != typesv1.Verdict_VERDICT_OK
	live.Awaiting--
	live.OffModel = live.OffModel || deviates
	if live.History.Has(w.Ref.Seq) {
		st := *live.History.At(w.Ref.Seq)
		st.Verdict = judgement.GetVerdict()
		if deviates {
			st.Judgement = judgement
		}
		live.History.Set(w.Ref.Seq, st)
	}
	// Begin to follow the instance's run if the step deviates. Also do so if the step has waited for a seal that was aborted, and the
	// model, which learns again, takes it although the specification lacks it. A new step would be treated alike.
	if live.Run == nil && (deviates || j.Entry.Level >= feature.AbortedSeal && j.learnsForbidden(version, *w.Transition)) {
		j.followRun(version, w.Ref.Key, live, true)
	}
}

// BeginTallies prepares the counters of how often each transition of a specification is taken. The parameter first is the lowest version
// whose steps count. Counters of lower versions belong to a deleted specification of the same name, so counting begins at zero again.
func (j *Judge) BeginTallies(key machine.SpecKey, first uint64) {
	if j.Entry.Level >= feature.Counts {
		j.Tallies.Begin(TalliedSpec(key), first)
	}
}

// Tally adds one to the counter of how often the transition t was taken. The model must have t, or have just learned it. A replay counts
// nothing.
func (j *Judge) Tally(key machine.SpecKey, t model.Transition) {
	if j.Entry.Level >= feature.Counts && j.replaying == nil {
		j.Tallies.Add(TalliedSpec(key), key.Version, t, j.Entry.Now)
	}
}

// untally subtracts a withdrawn step with the transition t from the counters of how often each transition was taken. The parameter at is
// the time at which the step was counted. If the step has skipped internal transitions of the specification, it was counted for each
// transition on its path, and is subtracted from each.
func (j *Judge) untally(version *SpecVersionState, t model.Transition, at int64) {
	path := []model.Transition{t}
	if version.findTransition(t) == nil {
		path, _ = version.Table().Find(t)
	}
	for _, t := range path {
		j.Tallies.Withdraw(TalliedSpec(version.Key), version.Key.Version, t, at)
	}
}

// TalliedSpec returns the key under which all versions of a specification are counted together: its namespace and name.
func TalliedSpec(key machine.SpecKey) tally.Spec {
	return tally.Spec{Namespace: key.Namespace, Name: key.Name}
}
