package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// applyRaise raises the feature level of the cluster, so that the leaders of all groups may write entries of
// that level.
func (c *Catalog) applyRaise(r *statev1.RaiseFeatureLevel) Result {
	if r.GetLevel() <= c.featureLevel {
		return c.done(uint64(c.featureLevel), false)
	}
	for _, n := range c.nodes.Items() {
		if n.GetFeatureLevel() < r.GetLevel() {
			return refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "the release of the node %s knows feature level %d, but not %d: upgrade the node first", n.GetName(), n.GetFeatureLevel(), r.GetLevel())
		}
	}
	if c.featureLevel = r.GetLevel(); c.featureLevel >= feature.Triage {
		c.recordOldDeletions()
	}
	return c.done(uint64(c.featureLevel), true)
}

// versions lists the versions of a specification, the most recently introduced first.
func (c *Catalog) versions(namespace, name string) []*specVersion {
	var list []*specVersion
	c.specs.Descend(&specVersion{key: SpecKey{namespace, name, ^uint64(0)}}, func(v *specVersion) bool {
		if v.key.Namespace != namespace || v.key.Name != name {
			return false
		}
		list = append(list, v)
		return true
	})
	slices.SortStableFunc(list, func(a, b *specVersion) int { return cmp.Compare(b.introduced, a.introduced) })
	return list
}

// applyIntroduce makes the given definition the one that new instances get. If an earlier version has the same
// definition, applyIntroduce restores that version, unless it was deleted or is being retired. So two programs
// that keep introducing their own definitions switch between two versions, and create no more.
func (c *Catalog) applyIntroduce(i *statev1.IntroduceSpecification, principal string) Result {
	content := &statev1.Introduction{}
	if err := c.machine.stage.Load(i.GetPayload(), content); err != nil {
		return Result{Err: err}
	}
	def := content.GetSpecification()
	if err := checkDefinition(def, i.GetName()); err != nil {
		return Result{Err: err}
	}
	if err := c.checkRollout(i, content); err != nil {
		return Result{Err: err}
	}
	key := SpecKey{Namespace: i.GetNamespace(), Name: i.GetName(), Version: c.unusedVersion(i.GetNamespace(), i.GetName())}
	next, all := c.machine.index, c.versions(i.GetNamespace(), i.GetName())
	first := firstOf(all)
	for n, v := range all {
		key.Version, next = max(key.Version, v.key.Version+1), max(next, v.introduced+1)
		if v.key.Version < first || !equalBytes(v.definition, def) {
			continue
		}
		if n == 0 {
			return c.done(v.key.Version, false)
		}
		if m, ok := c.models.Get(&versionModel{key: v.key}); !ok || m.retiring {
			continue // the version cannot be restored: some shards may have dropped it
		}
		again := *v
		again.introduced, again.appliedAt = next, c.machine.now
		c.specs.Set(&again)
		return Result{Value: &CatalogResult{Index: c.machine.index, Version: v.key.Version, Changed: true, Restored: true}}
	}
	if c.specs.Len() >= MaxSpecificationVersions {
		return Result{Err: errCatalogFull()}
	}
	c.specs.Set(&specVersion{key: key, definition: def, appliedAt: c.machine.now, introduced: next})
	c.watermarks.extend(key.Namespace, key.Name)
	m := c.firstModel(key, content)
	c.models.Set(m)
	if m.content.Len() > 0 {
		c.addEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_IMPORTED, Added: uint32(m.content.Len()), Principal: principal})
	}
	c.carryOver(m, content)
	return Result{Value: &CatalogResult{Index: c.machine.index, Version: key.Version, Changed: true, Added: m.content.Len()}}
}

// checkRollout refuses an introduction that would begin or end a rollout, and whose author has not seen the newest version.
func (c *Catalog) checkRollout(i *statev1.IntroduceSpecification, content *statev1.Introduction) *Error {
	def := content.GetSpecification()
	if def.GetRollout() != nil && c.machine.level < feature.Rollout {
		return feature.Refusal("a rollout needs", feature.Rollout, c.machine.level, feature.UpgradeAll)
	}
	newest := c.latest(i.GetNamespace(), i.GetName())
	if newest == nil || newest.deleted || newest.key.Version == content.GetFromVersion() {
		return nil
	}
	concernsRollout := def.GetRollout() != nil || newest.definition.GetRollout() != nil
	if concernsRollout && !equalBytes(newest.definition, def) {
		return Errorf(typesv1.Reason_REASON_UNAVAILABLE, "version %d of %q was applied meanwhile: try again", newest.key.Version, i.GetName())
	}
	return nil
}

// carryOver gives a new model acceptances of the previous version, each with its owner, its reason and its end.
func (c *Catalog) carryOver(m *versionModel, i *statev1.Introduction) {
	before, ok := c.models.Get(&versionModel{key: SpecKey{m.key.Namespace, m.key.Name, i.GetFromVersion()}})
	if !ok {
		return
	}
	for _, t := range i.GetAccepted() {
		r := before.review(transitionOf(t))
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

// firstModel returns the model with which a new version begins. It has the transitions that the new version
// adopts from the model of the previous version and, if the definition says so, the transitions of the
// specification.
func (c *Catalog) firstModel(key SpecKey, i *statev1.Introduction) *versionModel {
	m, def := newVersionModel(key), i.GetSpecification()
	mode := typesv1.ModelMode_MODEL_MODE_LEARNING
	before, ok := c.models.Get(&versionModel{key: SpecKey{key.Namespace, key.Name, i.GetFromVersion()}})
	switch {
	case def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, ok && before.mode == typesv1.ModelMode_MODEL_MODE_SEALED:
		mode = typesv1.ModelMode_MODEL_MODE_SEALED
	case def.GetOnMissingModel() == typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT && (!ok || before.mode == typesv1.ModelMode_MODEL_MODE_ABSENT):
		mode = typesv1.ModelMode_MODEL_MODE_ABSENT
	}
	m.setMode(mode)
	for _, t := range i.GetTakenOver() {
		m.content.Add(transitionOf(t), 1)
	}
	if def.GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION {
		for _, t := range def.GetTransitions() {
			m.content.Add(transitionOf(t), 1)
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

// firstVersion returns the first version that the specification got after it was last deleted, or key.Version if
// that is lower.
func (c *Catalog) firstVersion(key SpecKey) uint64 {
	afterRemoved := c.decisions.deletion(key.Namespace, key.Name).GetLastVersion() + 1
	first := max(firstOf(c.versions(key.Namespace, key.Name)), afterRemoved)
	return min(first, key.Version)
}

// firstOf returns the number after that of the highest deleted version, or 1 if none was deleted. There need not be
// a version with this number yet. All versions below the highest deleted one count as deleted too, because a
// deletion at feature level 1 marked only the newest version.
func firstOf(versions []*specVersion) uint64 {
	first := uint64(1)
	for _, v := range versions {
		if v.deleted {
			first = max(first, v.key.Version+1)
		}
	}
	return first
}

// acceptForbidden records who answers for transitions that the specification forbids, and why, so that the next
// seal does not demand an owner and a reason again.
func (c *Catalog) acceptForbidden(m *versionModel, i *statev1.ModelImport, principal string) {
	for _, p := range i.GetForbidden() {
		t := transitionOf(p)
		if _, known := m.content.Get(t); !known || m.review(t) == nil && m.reviews.Len() >= MaxReviews {
			continue
		}
		m.reviews.Set(&transitionReview{t: t, accepted: true, owner: i.GetOwner(), reason: i.GetReason(), principal: principal, at: c.machine.now})
	}
	if len(i.GetForbidden()) > 0 {
		m.recount()
	}
}

// applyFinishSeal completes a seal that waits for this command; see versionModel.held. The sealed model leaves
// out the transitions that its specification forbids, unless a person answers for them.
func (c *Catalog) applyFinishSeal(f *statev1.FinishSeal, principal string) Result {
	content := &statev1.ModelImport{}
	if err := c.machine.stage.Load(f.GetPayload(), content); err != nil {
		return Result{Err: err}
	}
	key := SpecKeyOf(f.GetSpec())
	m, ok := c.models.Get(&versionModel{key: key})
	switch {
	case !ok:
		return refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no version %d of the specification %q", key.Version, key.Name)
	case m.revision != f.GetIfModeRevision():
		return c.done(m.revision, false)
	case m.mode != typesv1.ModelMode_MODEL_MODE_SEALING || !m.held || len(m.acknowledged) < int(c.shards):
		return refuse(typesv1.Reason_REASON_MODEL_MODE, "the seal of the model of %q cannot end yet: %d of %d shards have handed over what they learned", key.Name, len(m.acknowledged), c.shards)
	}
	removed := m.content.Len()
	if out := content.GetLeftOut(); len(out) > 0 {
		m.version++
		list := make([]model.Transition, len(out))
		for i, t := range out {
			list[i] = transitionOf(t)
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
	return Result{Value: &CatalogResult{Index: c.machine.index, Version: m.revision, Changed: true, Removed: removed}}
}
