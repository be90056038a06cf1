package catalog

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/fsm/versioned"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// versionModel is the implementation model of a specification version.
type versionModel struct {
	key machine.SpecKey
	// revision increases with each change of mode, and also when a sealed model gets a new version.
	mode     typesv1.ModelMode
	revision uint64
	// content has the transitions of the model. Each change of content increases version.
	content versioned.Set
	version uint64
	// deviations has the transitions with which steps deviated. When the model gets one of these transitions, the
	// catalog removes it from deviations.
	deviations sorted.Tree[*machine.DeviationStats]
	// arrivals has the deviations in the order of their arrival; nextOrder is the number of the latest arrival.
	// arrivals is computed from deviations.
	arrivals  sorted.Tree[deviationArrival]
	nextOrder uint64
	joint     jointState
	// sealDeadline is when the leader aborts the seal in progress, 0 if there is none.
	sealDeadline int64
	// held is set while the seal in progress waits for the command FinishSeal. Without held, the last
	// acknowledgement of a shard completes the seal.
	held bool
	// acknowledged lists the shards that have logged the current revision, sorted.
	acknowledged []uint32
	// shrunk is the last version of the model that was created by removing transitions, 0 for none.
	shrunk uint64
	// reviews has the decisions of people about transitions.
	reviews sorted.Tree[*transitionReview]
	// unreviewed counts the deviations that nobody rejected. nextExpiry is when the next acceptance ends, 0 for
	// never. accepted counts the acceptances. All three are computed from the other fields.
	unreviewed, accepted int
	nextExpiry           int64
	// retiring is set once the catalog retires the version. droppedBy lists the shards that have dropped it,
	// sorted.
	retiring  bool
	droppedBy []uint32
	history   []*statev1.ModelEvent
}

func newVersionModel(key machine.SpecKey) *versionModel {
	return &versionModel{
		key: key, content: versioned.NewSet(),
		deviations: machine.NewTree(func(a, b *machine.DeviationStats) bool { return model.Compare(a.T, b.T) < 0 }),
		reviews:    machine.NewTree(func(a, b *transitionReview) bool { return model.Compare(a.t, b.t) < 0 }),
		arrivals:   newArrivals(),
	}
}

func (m *versionModel) setMode(mode typesv1.ModelMode) {
	m.mode, m.acknowledged, m.sealDeadline, m.held = mode, nil, 0, false
	m.revision++
	if mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		m.settleLearned()
	}
}

// renewRevision begins a new mode revision of a sealed model whose version has changed. Each shard acknowledges
// the revision once it uses the new version.
func (m *versionModel) renewRevision() {
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
	}
}

// settleLearned removes the deviations that a learning model took and that the sealed model still has, as the shards do.
func (m *versionModel) settleLearned() {
	for _, d := range m.deviations.Items() {
		if d.Verdict == typesv1.Verdict_VERDICT_OK && m.content.Has(d.T) {
			m.removeDeviation(d.T)
		}
	}
	m.recount()
}

// addTransition adds a transition to the model. It removes the deviation and the rejection that the transition
// may have.
func (m *versionModel) addTransition(t model.Transition, version uint64) {
	m.content.Add(t, version)
	r := m.review(t)
	if r != nil && !r.accepted {
		m.reviews.Delete(r)
	}
	if m.removeDeviation(t) && r == nil {
		m.unreviewed--
	}
}

// removeTransitions removes transitions from the model. version is the first version of the model without them.
func (m *versionModel) removeTransitions(list []model.Transition, version uint64) {
	for _, t := range list {
		m.content.Remove(t)
		m.reviews.Delete(&transitionReview{t: t})
	}
	m.shrunk = version
	m.recount()
}

// firstModel returns the model with which a new version begins. It has the transitions that the new version
// adopts from the model of the previous version and, if the definition says so, the transitions of the
// specification.
func (c *Catalog) firstModel(key machine.SpecKey, i *statev1.Introduction) *versionModel {
	m, def := newVersionModel(key), i.GetSpecification()
	mode := typesv1.ModelMode_MODEL_MODE_LEARNING
	before, ok := c.models.Get(&versionModel{key: machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: i.GetFromVersion()}})
	switch {
	case def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, ok && before.mode == typesv1.ModelMode_MODEL_MODE_SEALED:
		mode = typesv1.ModelMode_MODEL_MODE_SEALED
	case def.GetOnMissingModel() == typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT && (!ok || before.mode == typesv1.ModelMode_MODEL_MODE_ABSENT):
		mode = typesv1.ModelMode_MODEL_MODE_ABSENT
	}
	m.setMode(mode)
	for _, t := range i.GetTakenOver() {
		m.content.Add(machine.TransitionOf(t), 1)
	}
	if def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
		for _, t := range def.GetTransitions() {
			m.content.Add(machine.TransitionOf(t), 1)
		}
	}
	if def.GetInitialState() != "" && mode == typesv1.ModelMode_MODEL_MODE_SEALED && !m.initialised() {
		// A sealed model without an initialisation could not judge anything.
		m.content.Add(model.Init(def.GetInitialState()), 1)
	}
	if m.content.Len() > 0 {
		m.version = 1
	}
	return m
}

// initialised reports whether the model has an initialisation.
func (m *versionModel) initialised() bool { return m.content.Leaves("") }

// carryOver gives a new model acceptances of the previous version, each with its owner, its reason and its end.
func (c *Catalog) carryOver(m *versionModel, i *statev1.Introduction) {
	before, ok := c.models.Get(&versionModel{key: machine.SpecKey{Namespace: m.key.Namespace, Name: m.key.Name, Version: i.GetFromVersion()}})
	if !ok {
		return
	}
	for _, t := range i.GetAccepted() {
		r := before.review(machine.TransitionOf(t))
		if r == nil || !r.accepted || m.content.Len() >= spec.MaxModelTransitions {
			continue
		}
		m.version = 1
		m.content.Add(r.t, m.version)
		m.reviews.Set(r)
		c.addEvent(m, &statev1.ModelEvent{
			Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_ACCEPTED, Added: 1, Principal: r.principal,
			Owner: r.owner, Reason: r.reason, ExpiresAt: r.expiresAt, Transitions: []*typesv1.Transition{t},
		})
	}
	m.recount()
}

// FirstModelContent returns the model that applyIntroduce would make.
func FirstModelContent(c *Catalog, key machine.SpecKey, i *statev1.Introduction) (*statev1.ModelContent, typesv1.ModelMode) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	scratch := New()
	if before, ok := c.models.Get(&versionModel{key: machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: i.GetFromVersion()}}); ok {
		scratch.models.Set(before)
	}
	m := scratch.firstModel(key, i)
	scratch.carryOver(m, i)
	return &statev1.ModelContent{Version: m.version, Transitions: m.content.Between(0, m.version), Accepted: m.acceptances()}, m.mode
}

func (c *Catalog) applyImport(i *statev1.ImportModel, principal string) machine.Result {
	content := &statev1.ModelImport{}
	if err := c.machine.Stage.Load(i.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	m, err := c.latestModel(i.GetNamespace(), i.GetSpec())
	if err != nil {
		return machine.Result{Err: err}
	}
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING {
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE, "the model of %q is being sealed: wait until the seal has ended", i.GetSpec())
	}
	novel := versioned.NewSet()
	for _, t := range content.GetTransitions() {
		if _, ok := m.content.Get(machine.TransitionOf(t)); !ok {
			novel.Add(machine.TransitionOf(t), m.version+1)
		}
	}
	added := novel.Len()
	var others []model.Transition
	if content.GetReplace() {
		others = m.others(content.GetTransitions())
	}
	if m.content.Len()+added-len(others) > spec.MaxModelTransitions {
		return machine.Refuse(typesv1.Reason_REASON_MODEL_LIMIT, "with %d more transitions the model would be above the limit of %d", added, spec.MaxModelTransitions)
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
		// The shards acknowledge the new revision once they have adopted the model.
		if changed {
			m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
		}
	}
	c.acceptForbidden(m, content, principal)
	if changed {
		c.addEvent(m, &statev1.ModelEvent{
			Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_IMPORTED, Added: uint32(added), Removed: uint32(len(others)), Principal: principal,
			Owner: content.GetOwner(), Reason: content.GetReason(), Transitions: content.GetForbidden()[:min(len(content.GetForbidden()), MaxReviewed)],
		})
	}
	return machine.Result{Value: &CatalogResult{Index: c.machine.Index, Version: m.version, Changed: changed, Added: added, Removed: len(others)}}
}

func (c *Catalog) latestModel(namespace, name string) (*versionModel, *refusal.Error) {
	v := c.latest(namespace, name)
	if v == nil || v.deleted {
		return nil, refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no specification %q in the namespace %q: apply it first", name, namespace)
	}
	m, _ := c.models.Get(&versionModel{key: v.key})
	return m, nil
}

// others lists the transitions of the model that the given list does not have.
func (m *versionModel) others(list []*typesv1.Transition) []model.Transition {
	given := make(map[model.Transition]bool, len(list))
	for _, t := range list {
		given[machine.TransitionOf(t)] = true
	}
	return slices.DeleteFunc(m.content.Through(m.version), func(t model.Transition) bool { return given[t] })
}

func (c *Catalog) applyChangeMode(g *statev1.ChangeModelMode, principal string) machine.Result {
	m, ok := c.models.Get(&versionModel{key: machine.SpecKeyOf(g.GetSpec())})
	if !ok {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no version %d of the specification %q", g.GetSpec().GetVersion(), g.GetSpec().GetName())
	}
	if r := g.GetIfModeRevision(); r != 0 && r != m.revision || g.GetMode() == m.mode {
		return c.done(m.revision, false)
	}
	switch g.GetMode() {
	case typesv1.ModelMode_MODEL_MODE_LEARNING:
		kind := typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNING
		if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING {
			kind = typesv1.ModelEventKind_MODEL_EVENT_KIND_SEAL_ABORTED
		}
		m.setMode(typesv1.ModelMode_MODEL_MODE_LEARNING)
		c.addEvent(m, &statev1.ModelEvent{Kind: kind, Principal: principal})
	case typesv1.ModelMode_MODEL_MODE_SEALING:
		switch m.mode {
		case typesv1.ModelMode_MODEL_MODE_SEALED:
			return c.done(m.revision, false)
		case typesv1.ModelMode_MODEL_MODE_ABSENT:
			return machine.Refuse(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "the specification %q has no model to seal: import one or let it learn first", m.key.Name)
		}
		if g.GetTimeoutNanos() < 0 {
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a seal needs a timeout of 0 or more, not %s", time.Duration(g.GetTimeoutNanos()))
		}
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALING)
		m.sealDeadline, m.held = c.machine.Now+min(g.GetTimeoutNanos(), machine.MaxTime), g.GetHeld()
		c.addEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALING, Principal: principal})
	default:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a model cannot be put into the mode %s", g.GetMode())
	}
	return c.done(m.revision, true)
}

// applyReport stores the learned transitions, deviations and acknowledgements that a shard hands over. A shard may
// send the same item twice.
func (c *Catalog) applyReport(r *statev1.ReportShard) machine.Result {
	changed := false
	grown := map[*versionModel]uint32{}
	overtaken := len(r.GetItems()) > 0 && c.overtaken(r.GetErasure())
	for _, item := range r.GetItems() {
		m, ok := c.models.Get(&versionModel{key: machine.SpecKeyOf(item.GetSpec())})
		if !ok {
			continue
		}
		t := machine.TransitionOf(item.GetTransition())
		// Only a learning model hands over a deviation with the verdict OK: it took a forbidden step.
		learnedForbidden := item.GetDeviation().GetVerdict() == typesv1.Verdict_VERDICT_OK && c.machine.Level >= feature.Lookup &&
			m.mode != typesv1.ModelMode_MODEL_MODE_SEALED && m.review(t) == nil
		if m.content.Has(t) && !learnedForbidden {
			// The model already has the transition. If the item is a deviation, the transition joined the model
			// before the shard handed over the deviation.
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
			// The shards handed over everything that they had learned before the model was sealed. So this
			// transition arrives for the second time, and was removed from the model after the first.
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
		c.addEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNED, Added: added})
	}
	if c.divides(r.GetShard()) { // the shard repeats the rest after the split
		return c.done(0, changed)
	}
	for _, a := range r.GetAcknowledgements() {
		if m, ok := c.models.Get(&versionModel{key: machine.SpecKeyOf(a.GetSpec())}); ok && a.GetModeRevision() == m.revision {
			changed = c.acknowledge(m, r.GetShard()) || changed
		}
	}
	for _, key := range r.GetDropped() {
		changed = c.droppedBy(machine.SpecKeyOf(key), r.GetShard()) || changed
	}
	changed = c.confirmErasures(r.GetShard(), r.GetErasure()) || changed
	return c.done(0, changed)
}

// acknowledge records that a shard has logged the mode of the model. When all shards have logged SEALING, each
// has handed over everything that it learned before, and the model is complete.
func (c *Catalog) acknowledge(m *versionModel, shard uint32) bool {
	at, found := slices.BinarySearch(m.acknowledged, shard)
	if found || shard == 0 || shard > c.shards {
		return false
	}
	m.acknowledged = slices.Insert(slices.Clone(m.acknowledged), at, shard)
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING && !m.held && len(m.acknowledged) == int(c.shards) {
		m.setMode(typesv1.ModelMode_MODEL_MODE_SEALED)
		c.addEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED})
	}
	return true
}

// applyFinishSeal completes a seal that waits for this command; see versionModel.held. The sealed model leaves
// out the transitions that its specification forbids, unless a person answers for them.
func (c *Catalog) applyFinishSeal(f *statev1.FinishSeal, principal string) machine.Result {
	content := &statev1.ModelImport{}
	if err := c.machine.Stage.Load(f.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	key := machine.SpecKeyOf(f.GetSpec())
	m, ok := c.models.Get(&versionModel{key: key})
	switch {
	case !ok:
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no version %d of the specification %q", key.Version, key.Name)
	case m.revision != f.GetIfModeRevision():
		return c.done(m.revision, false)
	case m.mode != typesv1.ModelMode_MODEL_MODE_SEALING || !m.held || len(m.acknowledged) < int(c.shards):
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE, "the seal of the model of %q cannot end yet: %d of %d shards have handed over what they learned", key.Name, len(m.acknowledged), c.shards)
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
	c.addEvent(m, &statev1.ModelEvent{
		Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED, Principal: principal, Removed: uint32(removed),
		Owner: content.GetOwner(), Reason: content.GetReason(), Transitions: content.GetForbidden()[:min(len(content.GetForbidden()), MaxReviewed)],
	})
	return machine.Result{Value: &CatalogResult{Index: c.machine.Index, Version: m.revision, Changed: true, Removed: removed}}
}

// acceptForbidden records who answers for transitions that the specification forbids, and why, so that the next
// seal does not demand an owner and a reason again.
func (c *Catalog) acceptForbidden(m *versionModel, i *statev1.ModelImport, principal string) {
	for _, p := range i.GetForbidden() {
		t := machine.TransitionOf(p)
		if _, known := m.content.Get(t); !known || m.review(t) == nil && m.reviews.Len() >= MaxReviews {
			continue
		}
		m.reviews.Set(&transitionReview{t: t, accepted: true, owner: i.GetOwner(), reason: i.GetReason(), principal: principal, at: c.machine.Now})
	}
	if len(i.GetForbidden()) > 0 {
		m.recount()
	}
}

// ModelStatus describes a model without its content.
type ModelStatus struct {
	Key          machine.SpecKey
	Mode         typesv1.ModelMode
	ModeRevision uint64
	Version      uint64
	Transitions  int
	// Deviations counts the distinct deviations that are not reviewed.
	Deviations int
	// Accepted counts the accepted transitions.
	Accepted int
	// NextExpiry is when the next acceptance ends; zero means that no acceptance ends.
	NextExpiry time.Time
	// SealDeadline is zero unless the model is being sealed.
	SealDeadline time.Time
	// Retiring is set once the catalog retires the version, and stays set. DroppedBy lists the shards that have
	// dropped the version, sorted.
	Retiring  bool
	DroppedBy []uint32
	// Acknowledged lists the shards that have logged the mode revision, sorted.
	Acknowledged []uint32
}

// DroppedByShard reports whether a shard has dropped a version that is being retired.
func (m *ModelStatus) DroppedByShard(shard uint32) bool {
	_, found := slices.BinarySearch(m.DroppedBy, shard)
	return found
}

func (m *versionModel) status() ModelStatus {
	st := ModelStatus{
		Key: m.key, Mode: m.mode, ModeRevision: m.revision, Version: m.version,
		Transitions: m.content.Len(), Deviations: m.unreviewed, Accepted: m.accepted, Acknowledged: m.acknowledged,
		Retiring: m.retiring, DroppedBy: m.droppedBy,
	}
	if m.sealDeadline != 0 {
		st.SealDeadline = time.Unix(0, m.sealDeadline)
	}
	if m.nextExpiry != 0 {
		st.NextExpiry = time.Unix(0, m.nextExpiry)
	}
	return st
}

// Models lists the state of every model, in the order of their keys.
func (c *Catalog) Models() []ModelStatus {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	list := make([]ModelStatus, 0, c.models.Len())
	c.models.Scan(func(m *versionModel) bool {
		list = append(list, m.status())
		return true
	})
	return list
}

// Model returns the state of one model.
func (c *Catalog) Model(key machine.SpecKey) (ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return ModelStatus{}, false
	}
	return m.status(), true
}

// ModelContent returns the content with which a shard updates its copy of a model, and the status of the model. from
// is the version of the copy. The content has the transitions that the model has gained since that version. If the
// model has also lost a transition since then, the content has all transitions.
func (c *Catalog) ModelContent(key machine.SpecKey, from uint64) (*statev1.ModelContent, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	complete := from < m.shrunk
	if complete {
		from = 0
	}
	content := &statev1.ModelContent{Version: m.version, FromVersion: from, Transitions: m.content.Between(from, m.version), Complete: complete}
	if c.featureLevel >= feature.Lookup {
		content.Accepted = m.acceptances()
	}
	return content, m.status(), true
}

// ModelTransitions lists the transitions of a model in order.
func (c *Catalog) ModelTransitions(key machine.SpecKey) ([]model.Transition, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.content.Through(m.version), m.status(), true
}

// MaxModelEvents bounds the history of a model. The catalog drops the oldest events above this number.
const MaxModelEvents = 100

// addEvent adds an event to the history of a model. Consecutive events about learned transitions become one.
// addEvent replaces the slice of events and never changes the old slice or its events, because snapshots share
// them.
func (c *Catalog) addEvent(m *versionModel, e *statev1.ModelEvent) {
	e.Time, e.Version, e.ModeRevision = c.machine.Now, m.version, m.revision
	history := m.history
	if e.Kind == typesv1.ModelEventKind_MODEL_EVENT_KIND_LEARNED {
		e.FirstTime = c.machine.Now
		if n := len(history); n > 0 && history[n-1].GetKind() == e.Kind {
			e.FirstTime, e.Added = history[n-1].GetFirstTime(), e.Added+history[n-1].GetAdded()
			history = history[:n-1]
		}
	}
	if e.Kind == typesv1.ModelEventKind_MODEL_EVENT_KIND_SEALED && c.machine.Level >= feature.Callers {
		// A node ends the seal that a caller began.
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

// ModelHistory lists up to MaxModelEvents events of a model, oldest first. The caller must not change the slice
// or the events.
func (c *Catalog) ModelHistory(key machine.SpecKey) ([]*statev1.ModelEvent, ModelStatus, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.history, m.status(), true
}
