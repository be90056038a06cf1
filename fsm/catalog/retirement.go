package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Retirable lists up to limit old versions of specifications that the catalog should retire, because it keeps only a number of the newest
// ones. It leaves out a version that is being retired already, or whose model is being sealed. The oldest versions of a specification come
// first. The leader of the catalog proposes the command RetireSpecification for them.
func (c *Catalog) Retirable(limit int) []machine.SpecKey {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if c.loadingBackup() {
		return nil
	}
	var list []machine.SpecKey
	var last machine.SpecKey
	c.specs.Scan(func(v *specVersion) bool {
		if v.key.Namespace == last.Namespace && v.key.Name == last.Name {
			return true
		}
		last = v.key
		all := c.versions(last.Namespace, last.Name)
		keep := min(c.versionsKept(last.Namespace, last.Name), uint64(len(all)))
		for _, old := range slices.Backward(all[keep:]) {
			if m, ok := c.models.Get(&specVersionModel{key: old.key}); ok && m.mayRetire() {
				list = append(list, old.key)
			}
		}
		return len(list) < limit
	})
	return list[:min(len(list), limit)]
}

// applyRetire flags an old version of a specification as retiring, so that each shard deletes its copy once it no longer needs it. It
// changes nothing if the version is among the newest ones, which the catalog keeps, or if its model is being sealed.
func (c *Catalog) applyRetire(r *statev1.RetireSpecification) machine.Result {
	key := machine.SpecKeyOf(r.GetSpec())
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return c.success(0, false) // the version is removed already, so its retirement is complete
	}
	if keep := c.versionsKept(key.Namespace, key.Name); !m.mayRetire() || c.countNewerVersions(key, keep) < keep {
		return c.success(key.Version, false)
	}
	if c.shouldForget(key.Namespace, key.Name) {
		// The specification is deleted, but at feature level 1 that flagged only its newest version. Flag all of them: if the newest were
		// removed first, new instances would get an older one.
		c.flagDeleted(c.versions(key.Namespace, key.Name))
	}
	m.retiring = true
	return c.success(key.Version, true)
}

// recordVersionDropped records that a shard has deleted its copy of a retiring version of a specification, and reports whether that is
// news. When all shards have done so, the catalog removes the version with its model.
func (c *Catalog) recordVersionDropped(key machine.SpecKey, shard uint32) bool {
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok || !m.retiring || shard == 0 || shard > c.shards {
		return false
	}
	at, found := slices.BinarySearch(m.droppedByShards, shard)
	if found {
		return false
	}
	m.droppedByShards = slices.Insert(slices.Clone(m.droppedByShards), at, shard)
	if len(m.droppedByShards) == int(c.shards) {
		c.models.Delete(m)
		removed, _ := c.specs.Delete(&specVersion{key: key})
		if removed.deleted && c.featureLevel >= feature.Forget {
			c.forgetDeletedVersion(key)
		}
	}
	return true
}

// mayRetire reports whether the catalog may begin to retire the version of the specification that has this model: it has not begun yet, and
// the model is not being sealed.
func (m *specVersionModel) mayRetire() bool {
	return !m.retiring && m.mode != typesv1.ModelMode_MODEL_MODE_SEALING
}

// versionsKept returns how many of the newest versions of a specification the catalog keeps, while it retires the older ones. That is a
// setting of the cluster. Of a deleted specification it keeps none or, below the feature level feature.Forget, one.
func (c *Catalog) versionsKept(namespace, name string) uint64 {
	if c.shouldForget(namespace, name) {
		return 0
	}
	if v := c.latestVersion(namespace, name); v != nil && v.deleted {
		return 1
	}
	return c.settings.WithDefaults().SpecVersions
}

// countNewerVersions returns how many versions of a specification were introduced after the given one, at most limit.
func (c *Catalog) countNewerVersions(key machine.SpecKey, limit uint64) uint64 {
	at := slices.IndexFunc(c.versions(key.Namespace, key.Name), func(v *specVersion) bool { return v.key == key })
	return min(uint64(max(at, 0)), limit)
}

// Deleted specifications
//
// From the feature level feature.Forget on, the catalog retires every version of a deleted specification, and so forgets the specification.
// Only its deletion record stays, which has the time of the deletion and the highest removed version, and is stored among the triage
// decisions. That record keeps the numbers of the versions from being assigned again: shards, caches and clients rely on a namespace, a
// name and a number meaning one definition for ever.

// MaxDeletions is how many deleted specifications the catalog remembers, each with the time of its deletion and its highest version number,
// so that no number is used twice. It is no lower than the limit on all versions in the catalog, so that no specification has to be evicted
// while it still has a version.
const MaxDeletions = settings.MaxSpecificationVersions

// shouldForget reports whether the catalog is to retire all versions of a specification: the specification is deleted, and the cluster has
// reached the feature level that allows this (feature.Forget).
func (c *Catalog) shouldForget(namespace, name string) bool {
	v := c.latestVersion(namespace, name)
	return v != nil && v.deleted && c.featureLevel >= feature.Forget
}

// forgetDeletedVersion cleans up after the catalog has removed a version of a deleted specification. It keeps the version's number from
// being assigned again. If that was the last version, it also removes the specification's triage decisions, and evicts the oldest of what
// removed specifications leave behind, if there is too much: the records of their deletions, and the memos of their sources.
func (c *Catalog) forgetDeletedVersion(key machine.SpecKey) {
	c.decisions.recordRemovedVersion(key)
	if c.hasSpec(key.Namespace, key.Name) {
		return
	}
	c.decisions.dropDecisionsBeforeDeletion(key.Namespace, key.Name)
	c.decisions.limitDeletions(c.hasSpec)
	c.memos.limitOrphans(key.Namespace, c.hasSpec)
}

// hasSpec reports whether the catalog has a version of a specification, deleted or not.
func (c *Catalog) hasSpec(namespace, name string) bool {
	return c.latestVersion(namespace, name) != nil
}

// unusedVersion returns a version number above those of all deleted versions of a specification that the catalog has removed. The caller
// must still skip the numbers of the versions that the catalog has.
func (c *Catalog) unusedVersion(namespace, name string) uint64 {
	deletion := c.decisions.deletion(namespace, name)
	if deletion == nil && !c.hasSpec(namespace, name) {
		deletion = c.decisions.deletion("", "")
	}
	return deletion.GetLastVersion() + 1
}

// DeletedAt returns when a specification was deleted, in Unix nanoseconds. It returns 0 if the specification is not deleted, if the catalog
// has already removed all its versions, and below the feature level feature.Forget.
func (c *Catalog) DeletedAt(namespace, name string) int64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if !c.shouldForget(namespace, name) {
		return 0
	}
	return c.decisions.deletion(namespace, name).GetTime()
}

// recordOldDeletions records a time of deletion for the specifications that were deleted below the feature level feature.Triage, when the
// catalog kept no such time. The true time is unknown, so it takes the time at which the specification was created again, or else the
// current time.
func (c *Catalog) recordOldDeletions() {
	c.specs.Scan(func(v *specVersion) bool {
		d := &statev1.Decision{Namespace: v.key.Namespace, Spec: v.key.Name, Time: c.machine.Now}
		if _, recorded := c.decisions.Get(d); recorded || !v.deleted {
			return true
		}
		all := c.versions(d.Namespace, d.Spec)
		for _, later := range all {
			if !later.deleted && later.key.Version >= firstVersionAfterDeletion(all) {
				d.Time = min(d.Time, later.appliedAt)
			}
		}
		c.decisions.Set(d)
		return true
	})
}

// deletion returns what the catalog remembers of the last deletion of a specification: its time and the highest removed version. It returns
// nil if there is nothing. An empty namespace and name give the summary of all deletions that were evicted because there were too many
// (MaxDeletions).
func (all triageDecisions) deletion(namespace, name string) *statev1.Decision {
	deletion, _ := all.Get(&statev1.Decision{Namespace: namespace, Spec: name})
	return deletion
}

// recordDeletion records that a specification was deleted at the given time, in Unix nanoseconds. If it was deleted before, the highest
// version number that was removed then stays recorded, so that no number is used twice.
func (all triageDecisions) recordDeletion(namespace, name string, at int64) {
	last := all.deletion(namespace, name).GetLastVersion()
	all.Set(&statev1.Decision{Namespace: namespace, Spec: name, Time: at, LastVersion: last})
}

// recordRemovedVersion remembers the number of a version of a deleted specification that the catalog has removed. If a specification of
// that name is created again, its versions get higher numbers.
func (all triageDecisions) recordRemovedVersion(key machine.SpecKey) {
	deletion := &statev1.Decision{Namespace: key.Namespace, Spec: key.Name}
	if old := all.deletion(key.Namespace, key.Name); old != nil {
		deletion = proto.CloneOf(old)
	}
	deletion.LastVersion = max(deletion.LastVersion, key.Version)
	all.Set(deletion)
}

// dropDecisionsBeforeDeletion removes the triage decisions about a specification's deviations that were made before the specification was
// last deleted, since the deletion has made them void. That deletion must have been recorded.
func (all triageDecisions) dropDecisionsBeforeDeletion(namespace, name string) {
	deletion := all.deletion(namespace, name)
	var void []*statev1.Decision
	all.Ascend(deletion, func(d *statev1.Decision) bool {
		if d.Namespace != namespace || d.Spec != name {
			return false
		}
		if d.Id != "" && d.Time <= deletion.Time {
			void = append(void, d)
		}
		return true
	})
	for _, d := range void {
		all.Delete(d)
	}
}

// limitDeletions bounds how many deleted specifications the catalog remembers. Above MaxDeletions, it evicts the oldest deletions until
// nine tenths of that number are left, but spares each specification for which the function exists returns true. One summary, with an empty
// namespace and name, keeps the highest version number of all evicted ones, so that no number is used twice.
func (all triageDecisions) limitDeletions(exists func(namespace, name string) bool) {
	if all.Len() <= MaxDeletions {
		return
	}
	deletions := slices.DeleteFunc(all.Items(), func(d *statev1.Decision) bool { return d.Id != "" || d.Spec == "" })
	if len(deletions) <= MaxDeletions {
		return
	}
	over := len(deletions) - MaxDeletions*9/10
	spare := slices.DeleteFunc(deletions, func(d *statev1.Decision) bool { return exists(d.Namespace, d.Spec) })
	slices.SortStableFunc(spare, func(a, b *statev1.Decision) int { return cmp.Compare(a.Time, b.Time) })
	for _, deletion := range spare[:min(over, len(spare))] {
		all.Delete(deletion)
		all.recordRemovedVersion(machine.SpecKey{Version: deletion.LastVersion})
	}
}
