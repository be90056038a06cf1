package judge

import (
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/tally"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Learn adds a transition to the learned set and to the outbox.
func (j *Judge) Learn(key machine.SpecKey, t model.Transition) *model.Transition {
	version := j.Spec(key)
	version.Learned.Add(t, j.NextQueueID)
	j.QueueForCatalog(&statev1.OutboxItem{Spec: key.Proto(), Transition: machine.TransitionProto(t)})
	j.SoonestDeadline = 0 // the state that the step leaves is no longer terminal, so its timeouts may count now
	v, _ := version.Learned.Get(t)
	return &v.Transition
}

func (j *Judge) QueueForCatalog(item *statev1.OutboxItem) {
	item.Id = j.NextQueueID
	j.NextQueueID++
	j.CatalogQueue.Set(item)
}

func (j *Judge) Extend(version *SpecVersionState, content *statev1.ModelContent) {
	if content.GetVersion() > version.ModelVersion || content.GetVersion() == version.ModelVersion && len(content.GetAccepted()) > version.Accepted.Len() {
		version.accept(content.GetAccepted())
		j.SoonestDeadline = 0
	}
	if content.GetVersion() <= version.ModelVersion {
		return
	}
	if content.GetComplete() {
		j.shrink(version, content)
	}
	for _, v := range content.GetTransitions() {
		t := machine.TransitionOf(v.GetTransition())
		version.Model.Add(t, v.GetVersion())
		version.Learned.Remove(t)
	}
	version.ModelVersion = content.GetVersion()
	j.settleReviews(version, content)
}

// shrink removes from the shard's model the transitions that the catalog's model no longer has. Steps that
// await a verdict by an older version are still judged by that version.
func (j *Judge) shrink(sv *SpecVersionState, content *statev1.ModelContent) {
	stay := make(map[model.Transition]bool, len(content.GetTransitions()))
	for _, v := range content.GetTransitions() {
		stay[machine.TransitionOf(v.GetTransition())] = true
	}
	for _, t := range sv.Model.Through(sv.ModelVersion) {
		if !stay[t] {
			sv.Model.Retire(t, content.GetVersion())
		}
	}
	// The model may lack a learned transition that the shard has handed over: the catalog removed the transition
	// before the shard received a model with it. The shard forgets such a transition, so that it hands the
	// transition over again if another step takes it.
	sv.Learned.RemoveFunc(func(version uint64) bool {
		_, waits := j.CatalogQueue.Get(&statev1.OutboxItem{Id: version})
		return !waits
	})
}

// settleReviews removes the deviations whose transitions the model has now: such steps no longer deviate.
func (j *Judge) settleReviews(version *SpecVersionState, content *statev1.ModelContent) {
	pendingVersion := version.PendingVersion
	for _, v := range content.GetTransitions() {
		t := machine.TransitionOf(v.GetTransition())
		if d, ok := version.Deviations.Get(&machine.DeviationCount{T: t}); ok && (d.Run == nil || version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED && d.Reason != model.ReasonRunViolation) {
			// Until the model is sealed, a deviation with run set stays: the specification forbids its transition,
			// although the model has it.
			version.RemoveDeviation(t)
		}
		if version.Pending.Retire(t, version.PendingVersion+1) {
			pendingVersion = version.PendingVersion + 1
		}
	}
	version.PendingVersion = pendingVersion
	j.forgetVersions(version)
}

// forgetVersions drops the transitions that only old versions have, if no step will be judged by these
// versions.
func (j *Judge) forgetVersions(version *SpecVersionState) {
	if !version.Model.HasRetired() && !version.Pending.HasRetired() {
		return
	}
	oldest, oldestPending := version.ModelVersion, version.PendingVersion
	j.Awaiting.Scan(func(w *AwaitingStep) bool {
		if w.Settled && w.Spec == version.Key {
			oldest, oldestPending = min(oldest, w.ModelVersion), min(oldestPending, w.PendingVersion)
		}
		return true
	})
	version.Model.Forget(oldest)
	version.Pending.Forget(oldestPending)
}

// AwaitingStep is a step whose verdict is not recorded yet. The shard keeps it even if the instance is deleted.
type AwaitingStep struct {
	Ref        machine.StepRef
	Spec       machine.SpecKey
	Transition *model.Transition
	// Settled is set once modelVersion and pendingVersion are decided: the versions by which the step will be
	// judged. While the model is being sealed, they are not decided.
	Settled                      bool
	ModelVersion, PendingVersion uint64
	// Cause is the sequence number of the step's cause if the step is judged in the state to which that cause had
	// led. It is 0 if the step is judged in the state of the instance.
	Cause uint64
	// Missing has the requests that the step waited for in vain.
	Missing []string
	// Proof is set if the run of the instance forbids the step. The instance may be gone before the verdict.
	Proof *statev1.RunViolationRecord
}

func (w *AwaitingStep) Record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Awaiting{Awaiting: &statev1.AwaitingRecord{
		Step: w.Ref.Proto(), Spec: w.Spec.Proto(), Transition: machine.TransitionProto(*w.Transition),
		Settled: w.Settled, ModelVersion: w.ModelVersion, PendingVersion: w.PendingVersion, CauseSeq: w.Cause, MissingCauses: w.Missing, RunViolation: w.Proof,
	}}}
}

// await lets a stored step wait for its verdict.
func (j *Judge) await(version *SpecVersionState, in *Instance, ref machine.StepRef, r transitionVerdict, req StepRequest) {
	w := &AwaitingStep{Ref: ref, Spec: version.Key, Transition: r.judged, Cause: r.cause, Missing: req.Missing}
	if version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		w.Settled, w.ModelVersion, w.PendingVersion = true, version.ModelVersion, version.PendingVersion
	}
	if v := in.Run.ProvedBy(ref.Seq); v != nil && j.Entry.Level >= feature.Lookup {
		w.Proof = v.Record
	}
	j.Awaiting.Set(w)
	in.Awaiting++
}

// SettleInstance is the part of settle that changes the instance.
func (j *Judge) SettleInstance(version *SpecVersionState, live *Instance, w *AwaitingStep, judgement *typesv1.Judgement) {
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
	// While the model learns, a step that waited for a seal is followed as if it had come now.
	if live.Run == nil && (deviates || j.Entry.Level >= feature.AbortedSeal && j.learnsForbidden(version, *w.Transition)) {
		j.followRun(version, w.Ref.Key, live, true)
	}
}

// BeginTallies makes room for the counts of a specification; see tally.Counts.Begin.
func (j *Judge) BeginTallies(key machine.SpecKey, first uint64) {
	if j.Entry.Level >= feature.Counts {
		j.Tallies.Begin(TalliedSpec(key), first)
	}
}

// Tally counts a step that the model knows or has just learned.
func (j *Judge) Tally(key machine.SpecKey, t model.Transition) {
	if j.Entry.Level >= feature.Counts && j.replaying == nil {
		j.Tallies.Add(TalliedSpec(key), key.Version, t, j.Entry.Now)
	}
}

// untally takes back a step that a look-up has counted at a time, for itself or for the transitions that it stands for.
func (j *Judge) untally(version *SpecVersionState, t model.Transition, at int64) {
	path := []model.Transition{t}
	if version.findTransition(t) == nil {
		path, _ = version.Table().Find(t)
	}
	for _, t := range path {
		j.Tallies.Withdraw(TalliedSpec(version.Key), version.Key.Version, t, at)
	}
}

func TalliedSpec(key machine.SpecKey) tally.Spec {
	return tally.Spec{Namespace: key.Namespace, Name: key.Name}
}
