package fsm

import (
	"fmt"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyInstall installs a version of a specification on the shard, with its model and the table by which the judge moves the frontier of a
// run. If the version is installed already, it only adds what the shard may lack: that table, and the rollout that ended with this version,
// whose steps may still arrive. It refuses a retired version that the shard has dropped.
func (s *Shard) applyInstall(c *statev1.InstallSpecification) machine.Result {
	content := &statev1.SpecificationContent{}
	if err := s.machine.Stage.Load(c.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	key := machine.SpecKeyOf(c.GetSpec())
	if content.GetSpecification() == nil || key.Version == 0 || c.GetMode() == typesv1.ModelMode_MODEL_MODE_UNSPECIFIED {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the command to install %q lacks the definition, the version or the mode of the model", key.Name)
	}
	if _, err := judge.FrontiersOf(key.Name, content.GetFrontierTable()); err != nil {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "%v", err)
	}
	if err := s.dropped.refusal(key); err != nil {
		return machine.Result{Err: err}
	}
	version := s.judge.Spec(key)
	if version != nil && version.Definition != nil {
		_ = version.InstallFrontiers(content.GetFrontierTable()) // FrontiersOf has checked the table
		s.judge.InstallRollout(version, content.GetEndedRollout())
		return machine.Result{}
	} else if version != nil && c.GetModeRevision() < version.ModeRevision {
		// The seal of a model relies on this check: a leader with an old view of the catalog must not bring back a mode, such as learning,
		// that this shard has left.
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE,
			"mode revision %d of %q is older than this shard's %d", c.GetModeRevision(), key.Name, version.ModeRevision)
	}
	version = s.judge.SpecOrNew(key)
	version.Define(content.GetSpecification())
	_ = version.InstallFrontiers(content.GetFrontierTable()) // FrontiersOf has checked the table
	version.Mode, version.ModeRevision = c.GetMode(), c.GetModeRevision()
	s.judge.InstallRollout(version, content.GetEndedRollout())
	s.judge.BeginTallies(key, max(content.GetFirstVersion(), 1))
	s.judge.ExtendModel(version, content.GetModel())
	return machine.Result{}
}

// FrontierTableOf computes the table with which shards follow the run of an instance through a specification: for each node of the
// specification's graph, the nodes to which each action leads. The table belongs in the payload of the command InstallSpecification. A
// shard must not compute it while it applies the log: a release that numbers the nodes differently would reach another state from the same
// log.
func FrontierTableOf(def *typesv1.Specification) (*statev1.FrontierTable, error) {
	s, err := spec.FromProto(def)
	if err != nil {
		return nil, fmt.Errorf("compute the frontier table: %w", err)
	}
	t := model.NewFrontiers(s).Table()
	out := &statev1.FrontierTable{Actions: t.Actions, Start: t.Start, Places: make([]*statev1.FrontierPlace, len(t.Steps))}
	for i, steps := range t.Steps {
		node := &statev1.FrontierPlace{}
		for _, step := range steps {
			node.Actions, node.Targets = append(node.Actions, step.Action), append(node.Targets, step.To)
		}
		out.Places[i] = node
	}
	return out, nil
}

// applyExtend brings the shard's copy of a model up to date with changes from the catalog. It refuses changes that build on a newer version
// of the model than the shard has.
func (s *Shard) applyExtend(c *statev1.ExtendModel) machine.Result {
	content := &statev1.ModelContent{}
	if err := s.machine.Stage.Load(c.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	version := s.judge.Spec(machine.SpecKeyOf(c.GetSpec()))
	if version == nil || version.Definition == nil {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED, "the specification %q is not installed on this shard", c.GetSpec().GetName())
	}
	if content.GetFromVersion() > version.ModelVersion {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the changes of the model begin after version %d, but this shard has only version %d",
			content.GetFromVersion(), version.ModelVersion)
	}
	s.judge.ExtendModel(version, content)
	return machine.Result{}
}

// ModeResult is the result of the command SetModelMode, which lets a model learn, or begins or completes its seal.
type ModeResult struct {
	// Changed is set if the shard has taken the model's new mode, and false if it already had this revision of the mode, or a later one.
	Changed bool
	// Settled lists the steps that awaited a verdict and got it by this command.
	Settled []machine.StepRef
}

// applyMode changes the mode of a model. If that completes or aborts a seal, it also handles the steps that arrived during the seal and
// await a verdict, sorted by instance and sequence number. A step that the model has now is ok. A learning model learns any other, unless
// the model is full. For the rest, applyMode fixes the versions of the model and of the pending deviations by which the leader will judge
// them: they are stored already, so the shard cannot refuse them.
func (s *Shard) applyMode(c *statev1.SetModelMode) machine.Result {
	key := machine.SpecKeyOf(c.GetSpec())
	switch c.GetMode() {
	case typesv1.ModelMode_MODEL_MODE_LEARNING, typesv1.ModelMode_MODEL_MODE_SEALING, typesv1.ModelMode_MODEL_MODE_SEALED:
	default:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a model cannot be put into the mode %s", c.GetMode())
	}
	if version := s.judge.Spec(key); version != nil && c.GetModeRevision() <= version.ModeRevision || c.GetModeRevision() == 0 {
		return machine.Result{Value: &ModeResult{}}
	}
	changed := &statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_MODEL_MODE, Spec: key.Proto(), Mode: c.GetMode(), ModeRevision: c.GetModeRevision()}
	if entry, dropped := s.dropped.find(key); dropped {
		// This shard has dropped the retired version. But the catalog keeps it while other shards need it, and the seal of its model waits
		// until every shard has acknowledged the mode.
		if c.GetModeRevision() <= entry.modeRevision {
			return machine.Result{Value: &ModeResult{}}
		}
		entry.mode, entry.modeRevision = c.GetMode(), c.GetModeRevision()
		s.dropped.Set(entry)
		s.judge.Report(changed)
		return machine.Result{Value: &ModeResult{Changed: true}}
	}
	version := s.judge.SpecOrNew(key)
	sealed := c.GetMode() == typesv1.ModelMode_MODEL_MODE_SEALED
	if sealed && version.Definition != nil && version.ModelVersion < c.GetModelVersion() {
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE,
			"the model of %q is at version %d on this shard, but the sealed model has version %d",
			key.Name, version.ModelVersion, c.GetModelVersion())
	}
	version.Mode, version.ModeRevision = c.GetMode(), c.GetModeRevision()
	s.judge.SoonestDeadline = 0
	s.judge.Report(changed)
	if sealed {
		s.removeSealedDeviations(version)
	}
	res := &ModeResult{Changed: true}
	if version.Mode == typesv1.ModelMode_MODEL_MODE_SEALING {
		return machine.Result{Value: res}
	}
	for _, w := range s.stepsAwaitingSeal(key) {
		if s.allowAfterSeal(version, w) {
			res.Settled = append(res.Settled, w.Ref)
		} else {
			s.pinVerdictVersions(version, w)
		}
	}
	return machine.Result{Value: res}
}

// stepsAwaitingSeal lists the steps of a version that arrived while its model was being sealed, and cannot be judged before the seal ends.
func (s *Shard) stepsAwaitingSeal(key machine.SpecKey) []*judge.AwaitingStep {
	var list []*judge.AwaitingStep
	s.judge.Awaiting.Scan(func(w *judge.AwaitingStep) bool {
		if !w.VersionsDecided && w.Spec == key {
			list = append(list, w)
		}
		return true
	})
	return list
}

// allowAfterSeal gives the verdict OK to a step that arrived during a seal, if the model has its transition or can still learn it. It
// returns false otherwise: the shard's leader must then judge the step.
func (s *Shard) allowAfterSeal(version *judge.SpecVersionState, w *judge.AwaitingStep) bool {
	_, known := version.Model.Get(*w.Transition)
	if !known && version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		_, known = version.Learned.Get(*w.Transition)
	}
	if !known {
		if version.Mode != typesv1.ModelMode_MODEL_MODE_LEARNING || s.machine.Level >= feature.AbortedSeal && version.ModelIsFull() {
			return false
		}
		s.judge.Learn(version.Key, *w.Transition)
	}
	s.judge.Tally(version.Key, *w.Transition)
	s.storeVerdict(w, &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_OK})
	return true
}

// pinVerdictVersions decides that a step which awaits its verdict is judged by the present versions of the model and of the pending
// deviations. From then on the shard's leader can compute the verdict (Shard.Cases).
func (s *Shard) pinVerdictVersions(version *judge.SpecVersionState, w *judge.AwaitingStep) {
	settled := *w
	settled.VersionsDecided, settled.ModelVersion, settled.PendingVersion = true, version.ModelVersion, version.PendingVersion
	s.judge.Awaiting.Set(&settled)
}

// removeSealedDeviations is called when a learned model is sealed. It removes the deviations of the forbidden transitions that the model
// has learned and still has. The person who sealed it has taken responsibility for them.
func (s *Shard) removeSealedDeviations(version *judge.SpecVersionState) {
	for _, d := range version.Deviations.Items() {
		if _, known := version.Model.Get(d.T); known && d.RunViolation != nil && d.Reason != model.ReasonRunViolation {
			version.RemoveDeviation(d.T)
		}
	}
}

// Case is a step that a sealed, learned model lacks, and that awaits its verdict from the shard's leader. It names everything that the
// verdict depends on.
type Case struct {
	Ref        machine.StepRef
	Spec       machine.SpecKey
	Transition model.Transition
	// ModelVersion and PendingVersion are the versions of the model and of the pending deviations by which the step
	// must be judged.
	ModelVersion, PendingVersion uint64
	// Accepted counts the transitions that a person has accepted into the model, on which the verdict depends too. It may grow while the
	// version of the model stays the same.
	Accepted int
}

// Cases lists up to limit steps that await a verdict which the shard's leader can compute now. They are sorted by instance and sequence
// number, and begin behind the step in the parameter after.
func (s *Shard) Cases(after machine.StepRef, limit int) []Case {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	var list []Case
	if s.restore.inProgress() {
		return nil
	}
	s.judge.Awaiting.Ascend(&judge.AwaitingStep{Ref: after}, func(w *judge.AwaitingStep) bool {
		if w.VersionsDecided && w.Ref != after {
			list = append(list, Case{
				Ref:            w.Ref,
				Spec:           w.Spec,
				Transition:     *w.Transition,
				ModelVersion:   w.ModelVersion,
				PendingVersion: w.PendingVersion,
				Accepted:       s.judge.Spec(w.Spec).Accepted.Len(),
			})
		}
		return len(list) < limit
	})
	return list
}

// Evidence has what the shard's leader needs to judge a step that a sealed, learned model lacks: the specification, and the model and the
// pending deviations at the versions that the step's Case names.
type Evidence struct {
	Definition *typesv1.Specification
	Model      []model.Transition
	// Pending has the deviating transitions that were found harmless so far. A new one is also judged together with them.
	Pending []model.Transition
	// Accepted has all transitions that a person has accepted into the model by now, and not only those of the model's requested version.
	Accepted []model.Transition
}

// Evidence returns a version of a specification with its model and its pending deviations as they were at modelVersion and pendingVersion;
// ok is false if the shard does not have them.
func (s *Shard) Evidence(key machine.SpecKey, modelVersion, pendingVersion uint64) (e Evidence, ok bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	version := s.judge.Spec(key)
	if version == nil || version.Definition == nil || version.ModelVersion < modelVersion || version.PendingVersion < pendingVersion {
		return Evidence{}, false
	}
	return Evidence{
		Definition: version.Definition,
		Model:      version.Model.Through(modelVersion),
		Pending:    version.Pending.Through(pendingVersion),
		Accepted:   version.Accepted.Through(1),
	}, true
}

// VerdictResult is the result of the command RecordVerdict, by which the shard's leader gives a verdict to the step Ref, which awaits one.
type VerdictResult struct {
	Ref machine.StepRef
	// First is set if the command gave the step its verdict, which is then in the field Judgement. It is false when nothing changed: the
	// step already had its verdict, or the leader has used other versions of the model or of the pending deviations than the step needs.
	First     bool
	Judgement *typesv1.Judgement
}

// applyVerdict records the verdict that the shard's leader has computed for a step which awaits one. Only the first verdict counts, and
// only if it was computed by the versions of the specification, the model and the pending deviations that were fixed for the step. A step
// that a missing step excuses gets the verdict OK instead.
func (s *Shard) applyVerdict(c *statev1.RecordVerdict) machine.Result {
	ref := machine.StepRefOf(c.GetStep())
	judgement := c.GetJudgement()
	w, ok := s.judge.Awaiting.Get(&judge.AwaitingStep{Ref: ref})
	if brokenVerdicts && !ok {
		overwriteVerdict(s, c)
	}
	if !ok || !w.VersionsDecided || judgement.GetModelVersion() != w.ModelVersion ||
		judgement.GetSpecVersion() != w.Spec.Version || judgement.GetPendingVersion() != w.PendingVersion {
		return machine.Result{Value: &VerdictResult{Ref: ref}}
	}
	switch judgement.GetVerdict() {
	case typesv1.Verdict_VERDICT_OK, typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT, typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT:
	default:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "%s is not a verdict that can be recorded", judgement.GetVerdict())
	}
	judgement = judge.WithCauses(judgement, w.Transition.From, w.Cause, w.MissingCauses)
	if s.machine.Level >= feature.MissingSteps && s.loadRecord(ref.Key).IsExcused(ref) {
		judgement = &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_OK}
	}
	s.storeVerdict(w, judgement)
	if judgement.GetVerdict() != typesv1.Verdict_VERDICT_OK {
		s.missingSteps().excuseByStrayLosses(s.loadRecord(ref.Key), judge.Arrival{})
	}
	return machine.Result{Value: &VerdictResult{Ref: ref, First: true, Judgement: judgement}}
}

// storeVerdict stores the judgement of a step that has awaited its verdict: in the history, if the instance still keeps the step, and in
// the request window, so that every later response is the same. It counts the step, and reports it if it deviates.
func (s *Shard) storeVerdict(w *judge.AwaitingStep, judgement *typesv1.Judgement) {
	s.judge.Awaiting.Delete(w)
	version := s.judge.Spec(w.Spec)
	var live *judge.Instance
	if rec := s.loadRecord(w.Ref.Key); rec != nil {
		defer s.storeRecord(rec)
		rec.Window.SetVerdict(w.Ref.Incarnation, w.Ref.Seq, judgement.GetVerdict())
		if rec.Live != nil && rec.Live.Incarnation == w.Ref.Incarnation {
			live = rec.Live
			s.judge.ApplyAwaitedVerdict(version, live, w, judgement)
		}
	}
	kept := live != nil && live.History.Has(w.Ref.Seq)
	switch {
	case judgement.GetVerdict() != typesv1.Verdict_VERDICT_OK:
		o := judge.DeviatingStep{Ref: w.Ref, StoredAt: s.machine.Now, Proof: w.Proof}
		if kept {
			if s.judge.ForbidByRun(version, live, w.Ref.Seq) {
				judgement = live.History.At(w.Ref.Seq).Judgement
			}
			o = s.judge.DeviatingStepAt(version, w.Ref.Key, live, w.Ref.Seq)
		}
		o.T, o.Judgement = *w.Transition, judgement
		s.judge.CountAndReportDeviation(version, live, o)
		version.AddPending(o.T, judgement)
	case kept:
		if w.Proof != nil && s.judge.Learns(version) {
			s.judge.LearnViolation(version, live, w)
		}
		s.judge.CountAllowed(version, w.Ref.Key, live, w.Ref.Seq)
	default:
		s.judge.CountConformance(version, live, w.Ref.Seq, conformance.OK)
	}
}

// Outbox lists up to limit items of the shard's queue for the catalog, oldest first. These are the learned transitions and the deviations
// that the shard has found, and that the catalog has not acknowledged. The queue has nothing to do with the outbox table of a service.
func (s *Shard) Outbox(limit int) []*statev1.OutboxItem {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	var list []*statev1.OutboxItem
	s.judge.CatalogQueue.Scan(func(item *statev1.OutboxItem) bool {
		list = append(list, item)
		return len(list) < limit
	})
	return list
}

// LastOutbox returns the id of the newest learned transition or deviation that the shard has ever queued for the catalog, or 0.
func (s *Shard) LastOutbox() uint64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.NextQueueID - 1
}

// OldestOutbox returns the id of the oldest learned transition or deviation that the shard has queued for the catalog, and that the catalog
// has not acknowledged. ok is false if there is none.
func (s *Shard) OldestOutbox() (id uint64, ok bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	item, ok := s.judge.CatalogQueue.Min()
	return item.GetId(), ok
}

// Unsent reports whether the shard has learned transitions for the model of a version that the catalog has not acknowledged. The seal of
// that model must wait until the catalog has them.
func (s *Shard) Unsent(key machine.SpecKey) bool {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	unsent := false
	s.judge.CatalogQueue.Scan(func(item *statev1.OutboxItem) bool {
		unsent = item.GetDeviation() == nil && machine.SpecKeyOf(item.GetSpec()) == key
		return !unsent
	})
	return unsent
}

// applyAcknowledge removes the learned transitions and deviations that the catalog has received from the shard's queue for the catalog: all
// up to the id in the command.
func (s *Shard) applyAcknowledge(c *statev1.AcknowledgeOutbox) machine.Result {
	for {
		item, ok := s.judge.CatalogQueue.Min()
		if !ok || item.GetId() > c.GetThrough() {
			return machine.Result{}
		}
		s.judge.CatalogQueue.Delete(item)
	}
}
