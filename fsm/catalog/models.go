package catalog

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// specVersionModel is the model of one version of a specification: the transitions that its instances are known to take. With it go the
// deviations that shards have reported, people's reviews, and the progress of a seal or of the version's retirement.
//
// No transition of the model has a rejection by a person, and no transition outside it has an acceptance. Nor is a transition of the model
// listed as a deviation, with one exception: a forbidden transition that the model has learned stays listed until the model is sealed.
//
// For example, a model learns unpaid --[pay]-> paid and paid --[ship]-> shipped, and is sealed. A step unpaid --[ship]-> shipped then adds
// a deviation. If a person accepts it, the transition is no longer a deviation but part of the model, which gets a new version.
//
// Unlike most values in the catalog, a model is changed in place. A snapshot copies it, but shares its slices, which are therefore
// replaced, never changed.
type specVersionModel struct {
	key machine.SpecKey
	// mode says whether the model is absent, learning, sealing or sealed. modeRevision increases with each change of mode, and also when
	// the transitions of a sealed model change. Shards acknowledge each revision, so the catalog knows when all of them have followed.
	mode         typesv1.ModelMode
	modeRevision uint64
	// content has the transitions of the model. version counts the changes to them, and is not the version of the specification.
	content machine.VersionedSet
	version uint64
	// deviations has the transitions that shards have reported as deviating, up to machine.MaxDeviations. A transition leaves this set when
	// it is added to the model.
	deviations sorted.Tree[*machine.DeviationStats]
	// arrivals lists the model's deviations in the order in which they reached the catalog, in which they are judged together. It is
	// derived from the deviations, which are numbered in that order. lastOrder is the last number that was given.
	arrivals  sorted.Tree[deviationByArrival]
	lastOrder uint64
	// joint says how far the catalog's leader has judged the deviations together. It is outdated once the model has changed, so read it
	// with the method currentJoint, which allows for that.
	joint jointJudgementProgress
	// sealDeadline is when the catalog's leader aborts the model's seal unless it has completed, in Unix nanoseconds. It is 0 if no seal is
	// in progress.
	sealDeadline int64
	// awaitsFinishSeal is set if the seal in progress waits until the catalog's leader has checked the learned model and sent the command
	// FinishSeal. Otherwise the seal is complete once the last shard has acknowledged it.
	awaitsFinishSeal bool
	// acknowledged lists, sorted, the shards which have confirmed that they have applied the current revision of the model's mode.
	acknowledged []uint32
	// lastRemovalVersion is the newest version of the model that removed transitions, 0 for none. A shard whose copy is older needs all
	// transitions, and not only the added ones.
	lastRemovalVersion uint64
	// reviews has people's decisions about transitions: accepted into the model, or rejected as wrong.
	reviews sorted.Tree[*transitionReview]
	// unreviewed counts the deviations that nobody has accepted or rejected, and accepted counts the accepted transitions. nextExpiry is
	// when the next temporary acceptance ends, in Unix nanoseconds, or 0 if there is none. All three are derived, by the method recount.
	unreviewed, accepted int
	nextExpiry           int64
	// retiring is set once the catalog has begun to remove this version of the specification. droppedByShards lists, sorted, the shards
	// that have deleted their copy of the version since.
	retiring        bool
	droppedByShards []uint32
	// history has the newest MaxModelEvents events of the model, such as imports, seals and reviews, the oldest first.
	history []*statev1.ModelEvent
}

// newVersionModel returns an empty model for a version of a specification. It has no mode until the caller sets one.
func newVersionModel(key machine.SpecKey) *specVersionModel {
	return &specVersionModel{
		key: key, content: machine.NewVersionedSet(),
		deviations: machine.NewTree(func(a, b *machine.DeviationStats) bool { return model.Compare(a.T, b.T) < 0 }),
		reviews:    machine.NewTree(func(a, b *transitionReview) bool { return model.Compare(a.transition, b.transition) < 0 }),
		arrivals:   newArrivals(),
	}
}

// setMode puts the model into a mode, such as learning or sealed, and begins a new revision of the mode, which every shard must acknowledge
// anew. It does so even if the mode stays the same. It ends a seal in progress.
func (m *specVersionModel) setMode(mode typesv1.ModelMode) {
	m.mode, m.acknowledged, m.sealDeadline, m.awaitsFinishSeal = mode, nil, 0, false
	m.modeRevision++
	if mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		m.dropLearnedDeviations()
	}
}

// renewRevision is called when the transitions of the model change. If the model is sealed, it begins a new revision of the mode, which
// each shard acknowledges once it uses the changed model.
func (m *specVersionModel) renewRevision() {
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
	}
}

// dropLearnedDeviations is called when a model is sealed. A learning model also learns transitions that the specification forbids, and
// lists them as deviations. The seal makes those that it still has a regular part of it, so this method takes them off that list. The
// shards do the same with their own deviations.
func (m *specVersionModel) dropLearnedDeviations() {
	for _, d := range m.deviations.Items() {
		if d.Verdict == typesv1.Verdict_VERDICT_OK && m.content.Has(d.T) {
			m.removeDeviation(d.T)
		}
	}
	m.recount()
}

// addTransition adds a transition to the model. If the transition was listed as a deviation, or a person had rejected it, that is removed.
// The parameter version is the first version of the model that has the transition.
func (m *specVersionModel) addTransition(t model.Transition, version uint64) {
	m.content.Add(t, version)
	r := m.review(t)
	if r != nil && !r.accepted {
		m.reviews.Delete(r)
	}
	if m.removeDeviation(t) && r == nil {
		m.unreviewed--
	}
}

// removeTransitions removes transitions from the model, together with people's acceptances of them. The parameter version is the first
// version of the model without them.
func (m *specVersionModel) removeTransitions(list []model.Transition, version uint64) {
	for _, t := range list {
		m.content.Remove(t)
		m.reviews.Delete(&transitionReview{transition: t})
	}
	m.lastRemovalVersion = version
	m.recount()
}

// firstModel returns the model with which a new version of a specification begins. intro has the new definition, and the transitions to
// take over from the model of the previous version. The new model has these and, if the specification is its own model, the transitions of
// the specification. It is sealed in the latter case, or if the previous model is. Otherwise it learns, unless there is no previous model
// and the definition demands one: then it is absent.
func (c *Catalog) firstModel(key machine.SpecKey, intro *statev1.Introduction) *specVersionModel {
	m, def := newVersionModel(key), intro.GetSpecification()
	mode := typesv1.ModelMode_MODEL_MODE_LEARNING
	before, ok := c.models.Get(&specVersionModel{key: machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: intro.GetFromVersion()}})
	switch {
	case def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, ok && before.mode == typesv1.ModelMode_MODEL_MODE_SEALED:
		mode = typesv1.ModelMode_MODEL_MODE_SEALED
	case def.GetOnMissingModel() == typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT && (!ok || before.mode == typesv1.ModelMode_MODEL_MODE_ABSENT):
		mode = typesv1.ModelMode_MODEL_MODE_ABSENT
	}
	m.setMode(mode)
	for _, t := range intro.GetTakenOver() {
		m.content.Add(machine.TransitionOf(t), 1)
	}
	if def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
		for _, t := range def.GetTransitions() {
			m.content.Add(machine.TransitionOf(t), 1)
		}
	}
	if def.GetInitialState() != "" && mode == typesv1.ModelMode_MODEL_MODE_SEALED && !m.hasInitialisation() {
		// A sealed model needs the transition that begins an instance. Without it, the model could not judge anything.
		m.content.Add(model.Init(def.GetInitialState()), 1)
	}
	if m.content.Len() > 0 {
		m.version = 1
	}
	return m
}

// hasInitialisation reports whether the model has a transition that begins an instance, that is, one that leaves the empty state.
func (m *specVersionModel) hasInitialisation() bool { return m.content.Leaves("") }

// carryOverAcceptances keeps people's acceptances of deviating transitions valid in a new version of a specification. It copies those that
// the introduction intro lists from the model of the previous version to the new model m, and adds their transitions to m. Each keeps its
// owner, its reason and its expiry.
func (c *Catalog) carryOverAcceptances(m *specVersionModel, intro *statev1.Introduction) {
	before, ok := c.models.Get(&specVersionModel{key: machine.SpecKey{Namespace: m.key.Namespace, Name: m.key.Name, Version: intro.GetFromVersion()}})
	if !ok {
		return
	}
	for _, t := range intro.GetAccepted() {
		r := before.review(machine.TransitionOf(t))
		if r == nil || !r.accepted || m.content.Len() >= spec.MaxModelTransitions {
			continue
		}
		m.version = 1
		m.content.Add(r.transition, m.version)
		m.reviews.Set(r)
		c.addModelEvent(m, &statev1.ModelEvent{
			Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_ACCEPTED, Added: 1, Principal: r.principal,
			Owner: r.owner, Reason: r.reason, ExpiresAt: r.expiresAt, Transitions: []*typesv1.Transition{t},
		})
	}
	m.recount()
}

// FirstModelContent returns the transitions and the mode of the model with which a new version of a specification would begin. key names
// that version, and intro has its definition and what it takes over from the previous model. It is for dry runs, and does not change the
// catalog.
func FirstModelContent(c *Catalog, key machine.SpecKey, intro *statev1.Introduction) (*statev1.ModelContent, typesv1.ModelMode) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	scratch := New()
	if before, ok := c.models.Get(&specVersionModel{key: machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: intro.GetFromVersion()}}); ok {
		scratch.models.Set(before)
	}
	m := scratch.firstModel(key, intro)
	scratch.carryOverAcceptances(m, intro)
	return &statev1.ModelContent{Version: m.version, Transitions: m.content.Between(0, m.version), Accepted: m.acceptances()}, m.mode
}

// applyImportModel adds transitions that a user supplies to the model of the newest version of a specification and, if the command says so,
// removes all others. An absent model becomes learning or sealed, as the command says. A model that is being sealed refuses the import.
func (c *Catalog) applyImportModel(cmd *statev1.ImportModel, principal string) machine.Result {
	content := &statev1.ModelImport{}
	if err := c.machine.Stage.Load(cmd.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	m, err := c.latestModel(cmd.GetNamespace(), cmd.GetSpec())
	if err != nil {
		return machine.Result{Err: err}
	}
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING {
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE, "the model of %q is being sealed: wait until the seal has ended", cmd.GetSpec())
	}
	novel := machine.NewVersionedSet()
	for _, t := range content.GetTransitions() {
		if _, ok := m.content.Get(machine.TransitionOf(t)); !ok {
			novel.Add(machine.TransitionOf(t), m.version+1)
		}
	}
	added := novel.Len()
	var others []model.Transition
	if content.GetReplace() {
		others = m.transitionsNotIn(content.GetTransitions())
	}
	if m.content.Len()+added-len(others) > spec.MaxModelTransitions {
		return machine.Refuse(typesv1.Reason_REASON_MODEL_LIMIT,
			"with %d more transitions the model would be above the limit of %d", added, spec.MaxModelTransitions)
	}
	changed := added+len(others) > 0
	if changed {
		m.version++
		for _, t := range novel.Through(m.version) {
			m.addTransition(t, m.version)
		}
	}
	if len(others) > 0 {
		m.removeTransitions(others, m.version)
	}
	switch m.mode {
	case typesv1.ModelMode_MODEL_MODE_ABSENT:
		changed = true
		if content.GetLearning() {
			m.setMode(typesv1.ModelMode_MODEL_MODE_LEARNING)
		} else {
			m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
		}
	case typesv1.ModelMode_MODEL_MODE_SEALED:
		// The import has changed a sealed model. Setting the mode again begins a new revision, which each shard acknowledges once it uses
		// the changed model.
		if changed {
			m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
		}
	}
	c.acceptForbidden(m, content, principal)
	if changed {
		c.addModelEvent(m, &statev1.ModelEvent{
			Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_IMPORTED, Added: uint32(added), Removed: uint32(len(others)), Principal: principal,
			Owner: content.GetOwner(), Reason: content.GetReason(), Transitions: content.GetForbidden()[:min(len(content.GetForbidden()), MaxReviewed)],
		})
	}
	return machine.Result{Value: &Result{Index: c.machine.Index, Version: m.version, Changed: changed, Added: added, Removed: len(others)}}
}

// latestModel returns the model of the version that new instances get, or an error if the specification does not exist or is deleted.
func (c *Catalog) latestModel(namespace, name string) (*specVersionModel, *refusal.Error) {
	v := c.latestVersion(namespace, name)
	if v == nil || v.deleted {
		return nil, refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no specification %q in the namespace %q: apply it first", name, namespace)
	}
	m, _ := c.models.Get(&specVersionModel{key: v.key})
	return m, nil
}

// transitionsNotIn returns the transitions of the model that are not in the given list.
func (m *specVersionModel) transitionsNotIn(list []*typesv1.Transition) []model.Transition {
	given := make(map[model.Transition]bool, len(list))
	for _, t := range list {
		given[machine.TransitionOf(t)] = true
	}
	return slices.DeleteFunc(m.content.Through(m.version), func(t model.Transition) bool { return given[t] })
}

// applyChangeMode begins the seal of a learning model, or lets a model learn, which aborts a seal in progress. The command may name the
// revision of the mode that its sender has seen, and then changes nothing if the model has another one.
func (c *Catalog) applyChangeMode(cmd *statev1.ChangeModelMode, principal string) machine.Result {
	m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(cmd.GetSpec())})
	if !ok {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no version %d of the specification %q", cmd.GetSpec().GetVersion(), cmd.GetSpec().GetName())
	}
	if r := cmd.GetIfModeRevision(); r != 0 && r != m.modeRevision || cmd.GetMode() == m.mode {
		return c.success(m.modeRevision, false)
	}
	switch cmd.GetMode() {
	case typesv1.ModelMode_MODEL_MODE_LEARNING:
		kind := typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNING
		if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING {
			kind = typesv1.ModelEventKind_MODEL_EVENT_KIND_SEAL_ABORTED
		}
		m.setMode(typesv1.ModelMode_MODEL_MODE_LEARNING)
		c.addModelEvent(m, &statev1.ModelEvent{Kind: kind, Principal: principal})
	case typesv1.ModelMode_MODEL_MODE_SEALING:
		switch m.mode {
		case typesv1.ModelMode_MODEL_MODE_SEALED:
			return c.success(m.modeRevision, false)
		case typesv1.ModelMode_MODEL_MODE_ABSENT:
			return machine.Refuse(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND,
				"the specification %q has no model to seal: import one or let it learn first", m.key.Name)
		}
		if cmd.GetTimeoutNanos() < 0 {
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a seal needs a timeout of 0 or more, not %s", time.Duration(cmd.GetTimeoutNanos()))
		}
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALING)
		m.sealDeadline, m.awaitsFinishSeal = c.machine.Now+min(cmd.GetTimeoutNanos(), machine.MaxTime), cmd.GetHeld()
		c.addModelEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALING, Principal: principal})
	default:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a model cannot be put into the mode %s", cmd.GetMode())
	}
	return c.success(m.modeRevision, true)
}

// applyShardReport stores what a shard tells the catalog: the transitions that it has learned, its new deviations, the changes of models'
// modes and the erasures that it has applied, and the retiring versions of specifications that it has deleted. A shard may send the same
// item twice.
func (c *Catalog) applyShardReport(r *statev1.ReportShard) machine.Result {
	changed := false
	grown := map[*specVersionModel]uint32{}
	overtaken := len(r.GetItems()) > 0 && c.checkOvertakenByErasure(r.GetErasure())
	for _, item := range r.GetItems() {
		m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(item.GetSpec())})
		if !ok {
			continue
		}
		t := machine.TransitionOf(item.GetTransition())
		// A shard reports a deviation with the verdict OK for a step that the specification forbids, but that a learning model has learned.
		// Although the model has the transition, it is listed as a deviation, unless a person has reviewed it or the model is sealed.
		learnedForbidden := item.GetDeviation().GetVerdict() == typesv1.Verdict_VERDICT_OK && c.machine.Level >= feature.Lookup &&
			m.mode != typesv1.ModelMode_MODEL_MODE_SEALED && m.review(t) == nil
		if m.content.Has(t) && !learnedForbidden {
			// The model already has the reported transition, so there is nothing to learn. If the shard has reported it as a deviation, the
			// transition joined the model before the report arrived.
			continue
		}
		if d := item.GetDeviation(); d != nil {
			if _, ok := m.deviations.Get(&machine.DeviationStats{T: t}); !ok && m.deviations.Len() < machine.MaxDeviations {
				ref := machine.StepRefOf(d.GetFirst())
				if overtaken {
					ref.ID = machine.ErasedID
				}
				m.addDeviation(&machine.DeviationStats{
					T: t, Verdict: d.GetVerdict(), Reason: d.GetReason(), Explanation: d.GetExplanation(), Grade: d.GetGrade(), Count: 1,
					First: ref, FirstAt: d.GetTimeUnixNano(), Last: ref, LastAt: d.GetTimeUnixNano(),
				})
				if m.review(t) == nil {
					m.unreviewed++
				}
				changed = true
			}
			continue
		}
		if m.mode == typesv1.ModelMode_MODEL_MODE_SEALED {
			// A sealed model learns nothing. The shards reported all that they had learned before the seal ended, so this report is a
			// repetition, and its transition was removed from the model after the first one.
			continue
		}
		if grown[m] == 0 {
			m.version++
		}
		grown[m]++
		m.addTransition(t, m.version)
		changed = true
	}
	for m, added := range grown {
		c.addModelEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNED, Added: added})
	}
	// A shard that is being split may confirm something for only one of its halves. Its confirmations of modes, retired versions and
	// erasures are therefore ignored; it repeats them after the split.
	if c.inCurrentSplit(r.GetShard()) {
		return c.success(0, changed)
	}
	for _, a := range r.GetAcknowledgements() {
		if m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(a.GetSpec())}); ok && a.GetModeRevision() == m.modeRevision {
			changed = c.acknowledge(m, r.GetShard()) || changed
		}
	}
	for _, key := range r.GetDropped() {
		changed = c.recordVersionDropped(machine.SpecKeyOf(key), r.GetShard()) || changed
	}
	changed = c.confirmErasures(r.GetShard(), r.GetErasure()) || changed
	return c.success(0, changed)
}

// acknowledge records that a shard has applied the current revision of the model's mode, and reports whether that is news. When all shards
// have applied the mode sealing, each has reported everything that it learned before. The model is then complete, and acknowledge seals it,
// unless the catalog's leader is to check it first and end the seal with the command FinishSeal.
func (c *Catalog) acknowledge(m *specVersionModel, shard uint32) bool {
	at, found := slices.BinarySearch(m.acknowledged, shard)
	if found || shard == 0 || shard > c.shards {
		return false
	}
	m.acknowledged = slices.Insert(slices.Clone(m.acknowledged), at, shard)
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING && !m.awaitsFinishSeal && len(m.acknowledged) == int(c.shards) {
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
		c.addModelEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED})
	}
	return true
}

// applyFinishSeal completes the seal of a model after all shards have acknowledged it and the catalog's leader has checked the model. The
// command says what becomes of the learned transitions that the specification forbids: the sealed model leaves them out, unless a person
// accepts them. It is refused unless the seal waits for it, and changes nothing if it names an outdated revision of the mode.
func (c *Catalog) applyFinishSeal(f *statev1.FinishSeal, principal string) machine.Result {
	content := &statev1.ModelImport{}
	if err := c.machine.Stage.Load(f.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	key := machine.SpecKeyOf(f.GetSpec())
	m, ok := c.models.Get(&specVersionModel{key: key})
	switch {
	case !ok:
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no version %d of the specification %q", key.Version, key.Name)
	case m.modeRevision != f.GetIfModeRevision():
		return c.success(m.modeRevision, false)
	case m.mode != typesv1.ModelMode_MODEL_MODE_SEALING || !m.awaitsFinishSeal || len(m.acknowledged) < int(c.shards):
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE,
			"the seal of the model of %q cannot end yet: %d of %d shards have handed over what they learned",
			key.Name, len(m.acknowledged), c.shards)
	}
	removed := m.content.Len()
	if out := content.GetLeftOut(); len(out) > 0 {
		m.version++
		list := make([]model.Transition, len(out))
		for i, t := range out {
			list[i] = machine.TransitionOf(t)
		}
		m.removeTransitions(list, m.version)
	}
	removed -= m.content.Len()
	c.acceptForbidden(m, content, principal)
	m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
	c.addModelEvent(m, &statev1.ModelEvent{
		Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED, Principal: principal, Removed: uint32(removed),
		Owner: content.GetOwner(), Reason: content.GetReason(), Transitions: content.GetForbidden()[:min(len(content.GetForbidden()), MaxReviewed)],
	})
	return machine.Result{Value: &Result{Index: c.machine.Index, Version: m.modeRevision, Changed: true, Removed: removed}}
}

// acceptForbidden records a person's acceptance of each transition that an import or a seal keeps in the model although the specification
// forbids it. The parameter content lists these transitions, with who answers for them and why. So the next seal does not demand an owner
// and a reason for them again.
func (c *Catalog) acceptForbidden(m *specVersionModel, content *statev1.ModelImport, principal string) {
	for _, p := range content.GetForbidden() {
		t := machine.TransitionOf(p)
		if _, known := m.content.Get(t); !known || m.review(t) == nil && m.reviews.Len() >= MaxReviews {
			continue
		}
		m.reviews.Set(&transitionReview{
			transition: t,
			accepted:   true,
			owner:      content.GetOwner(),
			reason:     content.GetReason(),
			principal:  principal,
			reviewedAt: c.machine.Now,
		})
	}
	if len(content.GetForbidden()) > 0 {
		m.recount()
	}
}

// ModelStatus describes the model of one version of a specification, without its transitions: its mode, its size, and the progress of a
// seal or of the version's retirement.
type ModelStatus struct {
	Key  machine.SpecKey
	Mode typesv1.ModelMode
	// ModeRevision increases with each change of the model's mode, and also when the transitions of a sealed model change. Shards
	// acknowledge it, so the catalog knows when all of them have followed.
	ModeRevision uint64
	// Version increases with each change of the model's transitions. Transitions is how many transitions the model has.
	Version     uint64
	Transitions int
	// Deviations counts the distinct deviating transitions that no person has accepted or rejected yet.
	Deviations int
	// Accepted counts the transitions that are in the model because a person has accepted them.
	Accepted int
	// NextExpiry is the earliest time at which a person's temporary acceptance of a transition ends, so that it leaves the model. It is
	// zero if no acceptance has an end.
	NextExpiry time.Time
	// SealDeadline is when the model's seal is aborted unless it has completed. It is zero unless the model is being sealed.
	SealDeadline time.Time
	// Retiring is set once the catalog has begun to remove this version of the specification, and stays set. DroppedBy lists, sorted, the
	// shards that have deleted their copy of the version since.
	Retiring  bool
	DroppedBy []uint32
	// Acknowledged lists, sorted, the shards which have confirmed that they have applied the current revision of the model's mode.
	Acknowledged []uint32
}

// DroppedByShard reports whether a shard has deleted its copy of the model's version of the specification, which is being retired.
func (m *ModelStatus) DroppedByShard(shard uint32) bool {
	_, found := slices.BinarySearch(m.DroppedBy, shard)
	return found
}

func (m *specVersionModel) status() ModelStatus {
	st := ModelStatus{
		Key: m.key, Mode: m.mode, ModeRevision: m.modeRevision, Version: m.version,
		Transitions: m.content.Len(), Deviations: m.unreviewed, Accepted: m.accepted, Acknowledged: m.acknowledged,
		Retiring: m.retiring, DroppedBy: m.droppedByShards,
	}
	if m.sealDeadline != 0 {
		st.SealDeadline = time.Unix(0, m.sealDeadline)
	}
	if m.nextExpiry != 0 {
		st.NextExpiry = time.Unix(0, m.nextExpiry)
	}
	return st
}

// Models lists the status of the model of every version of every specification, by namespace, name and version.
func (c *Catalog) Models() []ModelStatus {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	list := make([]ModelStatus, 0, c.models.Len())
	c.models.Scan(func(m *specVersionModel) bool {
		list = append(list, m.status())
		return true
	})
	return list
}

// Model returns the status of the model of one version of a specification, and false if there is no such version.
func (c *Catalog) Model(key machine.SpecKey) (ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return ModelStatus{}, false
	}
	return m.status(), true
}

// ModelContent returns the transitions with which a shard brings its copy of a model up to date, and the status of the model. The parameter
// from is the model version of that copy. The result has the transitions that the model has gained since then or, if one was also removed
// since then, all transitions. It reports false if there is no such model.
func (c *Catalog) ModelContent(key machine.SpecKey, from uint64) (*statev1.ModelContent, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	complete := from < m.lastRemovalVersion
	if complete {
		from = 0
	}
	content := &statev1.ModelContent{Version: m.version, FromVersion: from, Transitions: m.content.Between(from, m.version), Complete: complete}
	if c.featureLevel >= feature.Lookup {
		content.Accepted = m.acceptances()
	}
	return content, m.status(), true
}

// ModelTransitions returns the sorted transitions of the model of one version of a specification, and the model's status. It reports false
// if there is no such version.
func (c *Catalog) ModelTransitions(key machine.SpecKey) ([]model.Transition, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.content.Through(m.version), m.status(), true
}

// MaxModelEvents is how many events, such as imports, seals and reviews, the history of a model keeps for users to read. Beyond that, the
// catalog discards the oldest.
const MaxModelEvents = 100

// addModelEvent adds an event, such as an import or a seal, to the history of a model, with the current time, model version and mode
// revision. Consecutive events about learned transitions become one. It replaces the slice of events and never changes the old slice or its
// events, because snapshots of the catalog share them.
func (c *Catalog) addModelEvent(m *specVersionModel, e *statev1.ModelEvent) {
	e.Time, e.Version, e.ModeRevision = c.machine.Now, m.version, m.modeRevision
	history := m.history
	if e.Kind == typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNED {
		e.FirstTime = c.machine.Now
		if n := len(history); n > 0 && history[n-1].GetKind() == e.Kind {
			e.FirstTime, e.Added = history[n-1].GetFirstTime(), e.Added+history[n-1].GetAdded()
			history = history[:n-1]
		}
	}
	if e.Kind == typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED && c.machine.Level >= feature.Callers {
		// A seal is completed by a node, but its event in the model's history is to name the user who began it.
		for _, begun := range slices.Backward(history) {
			if begun.GetKind() == typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALING {
				e.Principal = begun.GetPrincipal()
				break
			}
		}
	}
	history = history[max(0, len(history)+1-MaxModelEvents):]
	m.history = append(slices.Clip(slices.Clone(history)), e)
}

// ModelHistory lists the newest events of a model, such as imports, seals and reviews, the oldest first and at most MaxModelEvents. It also
// returns the model's status, and false if there is no such model. The caller must not change the slice or the events.
func (c *Catalog) ModelHistory(key machine.SpecKey) ([]*statev1.ModelEvent, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.history, m.status(), true
}
