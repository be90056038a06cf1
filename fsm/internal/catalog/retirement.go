package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Retirable lists up to limit versions that the catalog should retire: their specification has more versions than the catalog keeps, the
// version is not being retired yet, and its model is not being sealed. The oldest versions of a specification come first. The leader of the
// catalog proposes RetireSpecification for them.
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

// applyRetire flags a version as retiring, so that each shard drops it once it no longer needs it. It changes nothing if the version is one
// of those that the catalog keeps, or if its model is being sealed.
func (c *Catalog) applyRetire(r *statev1.RetireSpecification) machine.Result {
	key := machine.SpecKeyOf(r.GetSpec())
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return c.success(0, false) // all shards have dropped it already
	}
	if keep := c.versionsKept(key.Namespace, key.Name); !m.mayRetire() || c.countNewerVersions(key, keep) < keep {
		return c.success(key.Version, false)
	}
	if c.shouldForget(key.Namespace, key.Name) {
		// A deletion at feature level 1 flagged only the newest version. If that were removed first, new instances would get an older one.
		c.flagDeleted(c.versions(key.Namespace, key.Name))
	}
	m.retiring = true
	return c.success(key.Version, true)
}

// recordVersionDropped records that a shard has dropped a retiring version, and reports whether that is news. When all shards have dropped
// the version, the catalog removes it with its model.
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

// mayRetire reports whether the retirement of the model's version may begin: it has not begun yet, and the model is not being sealed.
func (m *specVersionModel) mayRetire() bool {
	return !m.retiring && m.mode != typesv1.ModelMode_MODEL_MODE_SEALING
}

// versionsKept returns how many versions of a specification the catalog keeps. Of a deleted specification it keeps none,
// and before feature.Forget the last one.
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
// From feature.Forget on, the catalog retires every version of a deleted specification, and so forgets the specification. Only its deletion
// record stays, an entry of Catalog.decisions with the time of the deletion and the highest removed version. That record keeps the numbers
// of the versions from being assigned again: shards, caches and clients rely on a namespace, a name and a number meaning one definition for
// ever.

// MaxDeletions bounds the records that the catalog keeps of deleted specifications, one for each. It is no lower than
// settings.MaxSpecificationVersions, so that each specification that the catalog still has can keep its record.
const MaxDeletions = settings.MaxSpecificationVersions

// shouldForget reports whether the catalog is to retire all versions of a specification: the specification is deleted, and the cluster has
// reached feature.Forget.
func (c *Catalog) shouldForget(namespace, name string) bool {
	v := c.latestVersion(namespace, name)
	return v != nil && v.deleted && c.featureLevel >= feature.Forget
}

// forgetDeletedVersion cleans up after the catalog has removed a deleted version. It keeps the version's number from being assigned again.
// If that was the last version of its specification, it also drops the specification's triage decisions, and enforces the limits on
// deletion records and on the memos of forgotten specifications.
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

// DeletedAt returns when a specification was deleted, in Unix nanoseconds. It returns 0 for a specification that is not deleted or is
// forgotten already, and below feature.Forget.
func (c *Catalog) DeletedAt(namespace, name string) int64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if !c.shouldForget(namespace, name) {
		return 0
	}
	return c.decisions.deletion(namespace, name).GetTime()
}

// recordOldDeletions adds the missing deletion records of specifications that were deleted before feature.Triage. The true time is unknown,
// so it takes the time at which the specification was applied again, or else the current time.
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

// deletion returns the record of the last deletion of a specification, or nil. The record with an empty namespace and name stands for all
// records that were evicted to stay within MaxDeletions.
func (all triageDecisions) deletion(namespace, name string) *statev1.Decision {
	deletion, _ := all.Get(&statev1.Decision{Namespace: namespace, Spec: name})
	return deletion
}

// recordDeletion records that a specification was deleted at the given time, in Unix nanoseconds. It keeps the highest removed version of
// an earlier deletion.
func (all triageDecisions) recordDeletion(namespace, name string, at int64) {
	last := all.deletion(namespace, name).GetLastVersion()
	all.Set(&statev1.Decision{Namespace: namespace, Spec: name, Time: at, LastVersion: last})
}

// recordRemovedVersion stores in a specification's deletion record that the catalog has removed a deleted version, so that later versions
// get higher numbers.
func (all triageDecisions) recordRemovedVersion(key machine.SpecKey) {
	deletion := &statev1.Decision{Namespace: key.Namespace, Spec: key.Name}
	if old := all.deletion(key.Namespace, key.Name); old != nil {
		deletion = proto.CloneOf(old)
	}
	deletion.LastVersion = max(deletion.LastVersion, key.Version)
	all.Set(deletion)
}

// dropDecisionsBeforeDeletion removes the triage decisions about a specification's deviations that were made up to its last deletion, which
// has made them void. The specification must have a deletion record.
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

// limitDeletions keeps the records of deleted specifications within MaxDeletions. If there are too many, it evicts down to nine tenths of
// the limit, the oldest first, but none of a specification for which exists returns true. The record with an empty namespace and name keeps
// the highest version number of the evicted ones.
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
