package catalog

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// specVersion is one numbered version of a specification. Values are immutable.
//
// A namespace, name and number mean the same definition for ever, even after the version is removed. New instances get the version that was
// introduced last, which need not have the highest number. For example, introducing the definitions A, B and A again for "order" makes only
// the versions 1 and 2, and new orders get version 1.
type specVersion struct {
	key        machine.SpecKey
	definition *typesv1.Specification
	// appliedAt is when the version was last introduced, that is, made the one that new instances get, in Unix nanoseconds.
	appliedAt int64
	// deleted is set if the version's specification was deleted. A deletion sets it on all versions, but at feature level 1 only on the
	// version that new instances got.
	deleted bool
	// introducedIndex orders the versions of a specification by when they were last introduced; new instances get the version with the
	// highest value. It is the log index of that introduction, or higher if that is needed to exceed the other versions. It is 0 for
	// versions that were stored at feature level 1.
	introducedIndex uint64
}

// latestVersion returns the most recently introduced version of a specification, deleted or not. It returns nil if there is none.
func (c *Catalog) latestVersion(namespace, name string) *specVersion {
	var found *specVersion
	pivot := &specVersion{key: machine.SpecKey{Namespace: namespace, Name: name, Version: ^uint64(0)}}
	c.specs.Descend(pivot, func(v *specVersion) bool {
		if v.key.Namespace != namespace || v.key.Name != name {
			return false
		}
		if found == nil || v.introducedIndex > found.introducedIndex {
			found = v
		}
		return true
	})
	return found
}

// versions lists the versions of a specification, the most recently introduced first.
func (c *Catalog) versions(namespace, name string) []*specVersion {
	var list []*specVersion
	c.specs.Descend(&specVersion{key: machine.SpecKey{Namespace: namespace, Name: name, Version: ^uint64(0)}}, func(v *specVersion) bool {
		if v.key.Namespace != namespace || v.key.Name != name {
			return false
		}
		list = append(list, v)
		return true
	})
	slices.SortStableFunc(list, func(a, b *specVersion) int { return cmp.Compare(b.introducedIndex, a.introducedIndex) })
	return list
}

// applyIntroduce makes the command's definition of a specification the one that new instances get. If an earlier version has the same
// definition, new instances get that version again, unless it was deleted or is being retired. Otherwise it adds a version. So two programs
// that keep introducing their own definitions switch between two versions, and create no more.
func (c *Catalog) applyIntroduce(cmd *statev1.IntroduceSpecification, principal string) machine.Result {
	content := &statev1.Introduction{}
	if err := c.machine.Stage.Load(cmd.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	def := content.GetSpecification()
	if err := checkDefinition(def, cmd.GetName()); err != nil {
		return machine.Result{Err: err}
	}
	if err := c.checkRollout(cmd, content); err != nil {
		return machine.Result{Err: err}
	}
	key := machine.SpecKey{Namespace: cmd.GetNamespace(), Name: cmd.GetName(), Version: c.unusedVersion(cmd.GetNamespace(), cmd.GetName())}
	next, all := c.machine.Index, c.versions(cmd.GetNamespace(), cmd.GetName())
	first := firstVersionAfterDeletion(all)
	for n, v := range all {
		key.Version, next = max(key.Version, v.key.Version+1), max(next, v.introducedIndex+1)
		if v.key.Version < first || !equalEncodings(v.definition, def) {
			continue
		}
		if n == 0 {
			return c.success(v.key.Version, false)
		}
		if m, ok := c.models.Get(&specVersionModel{key: v.key}); !ok || m.retiring {
			continue // a version that is being retired cannot be used again: some shards may have deleted their copy
		}
		again := *v
		again.introducedIndex, again.appliedAt = next, c.machine.Now
		c.specs.Set(&again)
		return machine.Result{Value: &Result{Index: c.machine.Index, Version: v.key.Version, Changed: true, Restored: true}}
	}
	if c.specs.Len() >= settings.MaxSpecificationVersions {
		return machine.Result{Err: errCatalogFull()}
	}
	c.specs.Set(&specVersion{key: key, definition: def, appliedAt: c.machine.Now, introducedIndex: next})
	c.watermarks.inheritFromNamespace(key.Namespace, key.Name)
	m := c.firstModel(key, content)
	c.models.Set(m)
	if m.content.Len() > 0 {
		c.addModelEvent(m, &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_IMPORTED, Added: uint32(m.content.Len()), Principal: principal})
	}
	c.carryOverAcceptances(m, content)
	return machine.Result{Value: &Result{Index: c.machine.Index, Version: key.Version, Changed: true, Added: m.content.Len()}}
}

// checkRollout guards rollouts against concurrent changes. It refuses a new definition of a specification that would begin or end a
// rollout, if another version was introduced after the one that the command's author has seen. Below the feature level feature.Rollout, it
// refuses every rollout version.
func (c *Catalog) checkRollout(cmd *statev1.IntroduceSpecification, content *statev1.Introduction) *refusal.Error {
	def := content.GetSpecification()
	if def.GetRollout() != nil && c.machine.Level < feature.Rollout {
		return feature.Refusal("a rollout needs", feature.Rollout, c.machine.Level, feature.UpgradeAll)
	}
	newest := c.latestVersion(cmd.GetNamespace(), cmd.GetName())
	if newest == nil || newest.deleted || newest.key.Version == content.GetFromVersion() {
		return nil
	}
	concernsRollout := def.GetRollout() != nil || newest.definition.GetRollout() != nil
	if concernsRollout && !equalEncodings(newest.definition, def) {
		return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "version %d of %q was applied meanwhile: try again", newest.key.Version, cmd.GetName())
	}
	return nil
}

// applySpecification applies the command with which feature level 1 gave a specification a new definition; later levels use applyIntroduce.
// It stores the definition as a new version with an empty model, unless the newest version has that definition. It never goes back to an
// earlier version with the same definition.
func (c *Catalog) applySpecification(a *statev1.ApplySpecification) machine.Result {
	def := &typesv1.Specification{}
	if err := c.machine.Stage.Load(a.GetPayload(), def); err != nil {
		return machine.Result{Err: err}
	}
	if err := checkDefinition(def, a.GetName()); err != nil {
		return machine.Result{Err: err}
	}
	key := machine.SpecKey{Namespace: a.GetNamespace(), Name: a.GetName(), Version: c.unusedVersion(a.GetNamespace(), a.GetName())}
	if old := c.latestVersion(key.Namespace, key.Name); old != nil {
		if !old.deleted && equalEncodings(old.definition, def) {
			return c.success(old.key.Version, false)
		}
		key.Version = max(key.Version, old.key.Version+1)
	}
	if c.specs.Len() >= settings.MaxSpecificationVersions {
		return machine.Result{Err: errCatalogFull()}
	}
	c.specs.Set(&specVersion{key: key, definition: def, appliedAt: c.machine.Now})
	m := newVersionModel(key)
	m.setMode(typesv1.ModelMode_MODEL_MODE_LEARNING)
	if def.GetOnMissingModel() == typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT {
		m.mode = typesv1.ModelMode_MODEL_MODE_ABSENT
	}
	c.models.Set(m)
	return c.success(key.Version, true)
}

// checkDefinition refuses the definition of a specification if it does not have the given name, or has too many transitions.
func checkDefinition(def *typesv1.Specification, name string) *refusal.Error {
	if def.GetName() == "" || def.GetName() != name {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the specification is named %q, not %q", def.GetName(), name)
	}
	if n := len(def.GetTransitions()); n > spec.MaxTransitions {
		return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the specification has %d transitions, and the limit is %d", n, spec.MaxTransitions)
	}
	return nil
}

func errCatalogFull() *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the catalog has reached its limit of %d versions of specifications: delete specifications "+
		"and their instances with 'spex spec delete' and 'spex instance delete'. A version is freed when its last instance has been gone "+
		"for the request_window", settings.MaxSpecificationVersions)
}

// equalEncodings reports whether two messages have the same deterministic protobuf encoding.
func equalEncodings(a, b proto.Message) bool {
	deterministic := proto.MarshalOptions{Deterministic: true}
	x, errX := deterministic.Marshal(a)
	y, errY := deterministic.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

// applyDeleteSpecification hides a specification from new instances. Existing instances continue with the
// version that they are pinned to.
func (c *Catalog) applyDeleteSpecification(d *statev1.DeleteSpecification) machine.Result {
	v := c.latestVersion(d.GetNamespace(), d.GetName())
	if v == nil || v.deleted {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no specification %q in the namespace %q", d.GetName(), d.GetNamespace())
	}
	all := []*specVersion{v}
	if c.machine.Level >= feature.Introduce {
		all = c.versions(d.GetNamespace(), d.GetName())
	}
	c.flagDeleted(all)
	c.watermarks.removeSpec(d.GetNamespace(), d.GetName())
	if c.featureLevel >= feature.Triage {
		c.decisions.recordDeletion(d.GetNamespace(), d.GetName(), c.machine.Now)
	}
	return c.success(v.key.Version, true)
}

// flagDeleted flags the given versions of a specification as deleted. Versions are immutable, so it replaces each by a flagged copy.
func (c *Catalog) flagDeleted(versions []*specVersion) {
	for _, old := range versions {
		deleted := *old
		deleted.deleted = true
		c.specs.Set(&deleted)
	}
}

// SpecView is one version of a specification with the status of its model, as readers of the catalog get it.
type SpecView struct {
	Key        machine.SpecKey
	Definition *typesv1.Specification
	// AppliedAt is when this version was last introduced, that is, made the one that new instances get.
	AppliedAt time.Time
	Model     ModelStatus
}

func (c *Catalog) specView(v *specVersion) SpecView {
	view := SpecView{Key: v.key, Definition: v.definition, AppliedAt: time.Unix(0, v.appliedAt)}
	if m, ok := c.models.Get(&specVersionModel{key: v.key}); ok {
		view.Model = m.status()
	}
	return view
}

// Spec returns a version of a specification, even if the specification was deleted. Version 0 means the newest
// version; Spec then finds nothing if the specification was deleted.
func (c *Catalog) Spec(namespace, name string, version uint64) (SpecView, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if version != 0 {
		if v, ok := c.specs.Get(&specVersion{key: machine.SpecKey{Namespace: namespace, Name: name, Version: version}}); ok {
			return c.specView(v), true
		}
		return SpecView{}, false
	}
	if v := c.latestVersion(namespace, name); v != nil && !v.deleted {
		return c.specView(v), true
	}
	return SpecView{}, false
}

// Specs lists the newest version of each specification of a namespace, in the order of their names. It leaves
// out deleted specifications.
func (c *Catalog) Specs(namespace string) []SpecView {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	var list []SpecView
	var last string
	c.specs.Ascend(&specVersion{key: machine.SpecKey{Namespace: namespace}}, func(v *specVersion) bool {
		if v.key.Namespace != namespace {
			return false
		}
		if v.key.Name == last {
			return true
		}
		last = v.key.Name
		if v = c.latestVersion(namespace, last); !v.deleted {
			list = append(list, c.specView(v))
		}
		return true
	})
	return list
}

// Versions lists the versions that a specification has got since it was last deleted, the most recently introduced first.
func (c *Catalog) Versions(namespace, name string) (list []SpecView) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	for _, v := range c.versions(namespace, name) {
		if v.deleted {
			break
		}
		list = append(list, c.specView(v))
	}
	return list
}

// Namespaces lists the namespaces that have a specification, in order. A deleted specification counts until its last version is removed.
func (c *Catalog) Namespaces() (list []string) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	c.specs.Scan(func(v *specVersion) bool {
		list = append(list, v.key.Namespace)
		return true
	})
	return slices.Compact(list)
}

// SameVersion returns the number of the existing version of a specification that has the definition def, and false if there is none.
// Versions from before the specification was last deleted do not count. If def were introduced, new instances would get this version and no
// new one would be made, unless it is being retired.
func (c *Catalog) SameVersion(namespace string, def *typesv1.Specification) (version uint64, ok bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	all := c.versions(namespace, def.GetName())
	first := firstVersionAfterDeletion(all)
	for _, v := range all {
		if v.key.Version >= first && equalEncodings(v.definition, def) {
			return v.key.Version, true
		}
	}
	return 0, false
}

// VersionForNew returns the version of a specification that a new instance gets. That is the version that the caller requests. It is the
// newest instead if the caller requests 0, or if the requested or the newest one is a rollout version.
//
// If no new instance may begin with that version, the result refused says why. Even then the caller must send its request to begin the
// instance, with that reason, to the shard: the request may be a retry, to which the shard returns its first answer.
func (c *Catalog) VersionForNew(namespace, name string, version uint64) (v uint64, refused string) {
	newest, ok := c.Spec(namespace, name, 0)
	if !ok {
		return version, NoSpec(namespace, name, 0).Message
	}
	if version == 0 {
		return newest.Key.Version, ""
	}
	switch asked, ok := c.Spec(namespace, name, version); {
	case !ok:
		return version, NoSpec(namespace, name, version).Message
	case newest.Definition.GetRollout() != nil, asked.Definition.GetRollout() != nil:
		// A program keeps asking for the version that it got when it started, even if a rollout has begun or ended since. So around a
		// rollout, the newest version overrides the requested one.
		return newest.Key.Version, ""
	case asked.Model.Retiring:
		return version, fmt.Sprintf("version %d of the specification %q is being retired: use a newer one", version, name)
	}
	return version, ""
}

// NoSpec returns the "not found" error for a version of a specification or, if version is 0, for the specification as a whole.
func NoSpec(namespace, name string, version uint64) *refusal.Error {
	if version != 0 {
		return refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no version %d of the specification %q in the namespace %q", version, name, namespace)
	}
	return refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no specification %q in the namespace %q: apply it first", name, namespace)
}

// Deleted reports whether a version of a specification was deleted.
func (c *Catalog) Deleted(key machine.SpecKey) bool {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	v, ok := c.specs.Get(&specVersion{key: key})
	return ok && v.deleted
}

// FirstVersion returns the lowest version number of the specification that key names. A name may be deleted and used again, and the numbers
// then go on; the versions from before the last deletion belong to the deleted specification, and do not count. The result is at most
// key.Version.
func (c *Catalog) FirstVersion(key machine.SpecKey) uint64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.firstVersion(key)
}

// firstVersion returns the first version number that a specification got after its name was last deleted, or key.Version if that is lower.
// It also allows for deleted versions that the catalog has already removed. The caller holds the lock.
func (c *Catalog) firstVersion(key machine.SpecKey) uint64 {
	afterRemoved := c.decisions.deletion(key.Namespace, key.Name).GetLastVersion() + 1
	first := max(firstVersionAfterDeletion(c.versions(key.Namespace, key.Name)), afterRemoved)
	return min(first, key.Version)
}

// firstVersionAfterDeletion returns the number after that of the highest deleted version in the list, or 1 if none is deleted. There need
// not be a version with this number yet. All versions below the highest deleted one count as deleted too, because a deletion at feature
// level 1 flagged only the newest version.
func firstVersionAfterDeletion(versions []*specVersion) uint64 {
	first := uint64(1)
	for _, v := range versions {
		if v.deleted {
			first = max(first, v.key.Version+1)
		}
	}
	return first
}

// EndedRolloutAfter returns the rollout that ended when the version of a specification named by key was introduced. Shards need it, since
// steps from during the rollout may still arrive. If key names a rollout version, it returns the earlier rollout that ended with that one's
// old version. It returns nil if there is no such rollout, if it began no later than the parameter after (in Unix nanoseconds), and below
// the feature level feature.RolloutEnd.
func EndedRolloutAfter(c *Catalog, key machine.SpecKey, after int64) *statev1.EndedRollout {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	all := c.versions(key.Namespace, key.Name)
	at := slices.IndexFunc(all, func(v *specVersion) bool { return v.key == key })
	if at < 0 || c.featureLevel < feature.RolloutEnd {
		return nil
	}
	all = all[at:]
	all = all[len(leadingRolloutVersions(all)):]
	if len(all) == 0 {
		return nil
	}
	end, rolloutVersions := all[0], leadingRolloutVersions(all[1:])
	if len(rolloutVersions) == 0 {
		return nil
	}
	began := rolloutVersions[len(rolloutVersions)-1].appliedAt
	if began <= after || !end.endsRollout(rolloutVersions[0]) {
		return nil
	}
	definition := proto.CloneOf(rolloutVersions[0].definition)
	definition.Rollout = &typesv1.Rollout{FromVersion: definition.Rollout.FromVersion}
	return &statev1.EndedRollout{Bridge: definition, Began: began, Ended: end.appliedAt}
}

// leadingRolloutVersions returns the versions at the start of list that belong to one rollout: they are rollout versions from the same old
// version, and not deleted. A rollout has several versions if it was corrected while it ran.
func leadingRolloutVersions(list []*specVersion) []*specVersion {
	for i, v := range list {
		r := v.definition.GetRollout()
		if r == nil || v.deleted || r.FromVersion != list[0].definition.Rollout.FromVersion {
			return list[:i]
		}
	}
	return list
}

// endsRollout reports whether introducing the version v ends the rollout of rolloutVersion. It does if v has the rollout's old definition,
// which rolls it back, or its new definition, which completes it.
func (v *specVersion) endsRollout(rolloutVersion *specVersion) bool {
	r := rolloutVersion.definition.GetRollout()
	return slices.ContainsFunc([][]byte{r.GetFrom(), r.GetTo()}, func(encoded []byte) bool {
		def := &typesv1.Specification{}
		err := proto.Unmarshal(encoded, def)
		return err == nil && proto.Equal(def, v.definition)
	})
}
