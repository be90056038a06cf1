package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// From feature.Forget on, the catalog retires every version of a deleted specification, and so forgets the specification. Only the
// note of the deletion stays. The note keeps the numbers of the versions from being assigned again: shards, caches and clients take
// a namespace, a name and a number for one definition, for ever.

// MaxDeletions bounds the notes about deleted specifications. It is no lower than MaxSpecificationVersions, so that each
// specification that the catalog still has can keep its note.
const MaxDeletions = MaxSpecificationVersions

// deletion returns the note about the last deletion of a specification, or nil. The note without a namespace and a name stands for
// all notes that had to make room.
func (all triageDecisions) deletion(namespace, name string) *statev1.Decision {
	note, _ := all.Get(&statev1.Decision{Namespace: namespace, Spec: name})
	return note
}

// recordDeletion notes when a specification was deleted.
func (all triageDecisions) recordDeletion(namespace, name string, at int64) {
	last := all.deletion(namespace, name).GetLastVersion()
	all.Set(&statev1.Decision{Namespace: namespace, Spec: name, Time: at, LastVersion: last})
}

// recordRemovedVersion notes that a deleted version is gone.
func (all triageDecisions) recordRemovedVersion(key SpecKey) {
	note := &statev1.Decision{Namespace: key.Namespace, Spec: key.Name}
	if old := all.deletion(key.Namespace, key.Name); old != nil {
		note = proto.CloneOf(old)
	}
	note.LastVersion = max(note.LastVersion, key.Version)
	all.Set(note)
}

// dropVoid removes the decisions about the deviations of a specification that its deletion has made void.
func (all triageDecisions) dropVoid(namespace, name string) {
	note := all.deletion(namespace, name)
	var void []*statev1.Decision
	all.Ascend(note, func(d *statev1.Decision) bool {
		if d.Namespace != namespace || d.Spec != name {
			return false
		}
		if d.Id != "" && d.Time <= note.Time {
			void = append(void, d)
		}
		return true
	})
	for _, d := range void {
		all.Delete(d)
	}
}

// limitDeletions keeps the notes about deletions within MaxDeletions. If there are too many, a tenth makes room: the oldest among those
// of specifications that no longer exist.
func (all triageDecisions) limitDeletions(exists func(namespace, name string) bool) {
	if all.Len() <= MaxDeletions {
		return
	}
	notes := slices.DeleteFunc(all.Items(), func(d *statev1.Decision) bool { return d.Id != "" || d.Spec == "" })
	if len(notes) <= MaxDeletions {
		return
	}
	over := len(notes) - MaxDeletions*9/10
	spare := slices.DeleteFunc(notes, func(d *statev1.Decision) bool { return exists(d.Namespace, d.Spec) })
	slices.SortStableFunc(spare, func(a, b *statev1.Decision) int { return cmp.Compare(a.Time, b.Time) })
	for _, note := range spare[:min(over, len(spare))] {
		all.Delete(note)
		all.recordRemovedVersion(SpecKey{Version: note.LastVersion})
	}
}

// exists reports whether the catalog has a version of a specification, deleted or not.
func (c *Catalog) exists(namespace, name string) bool { return c.latest(namespace, name) != nil }

// unusedVersion returns a number that is above all deleted versions which a specification has had and the catalog has removed.
func (c *Catalog) unusedVersion(namespace, name string) uint64 {
	note := c.decisions.deletion(namespace, name)
	if note == nil && !c.exists(namespace, name) {
		note = c.decisions.deletion("", "")
	}
	return note.GetLastVersion() + 1
}

// markDeleted marks versions as deleted.
func (c *Catalog) markDeleted(versions []*specVersion) {
	for _, old := range versions {
		gone := *old
		gone.deleted = true
		c.specs.Set(&gone)
	}
}

// forget frees what belongs to a deleted version that the catalog has just removed.
func (c *Catalog) forget(key SpecKey) {
	c.decisions.recordRemovedVersion(key)
	if c.exists(key.Namespace, key.Name) {
		return
	}
	c.decisions.dropVoid(key.Namespace, key.Name)
	c.decisions.limitDeletions(c.exists)
	c.memos.limitOrphans(key.Namespace, c.exists)
}

// DeletedAt returns when a specification was deleted, in Unix nanoseconds. It returns 0 for a specification that exists, and while the
// cluster cannot forget specifications yet.
func (c *Catalog) DeletedAt(namespace, name string) int64 {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if !c.forgets(namespace, name) {
		return 0
	}
	return c.decisions.deletion(namespace, name).GetTime()
}
