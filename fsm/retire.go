package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Versions of specifications are retired in two steps. The catalog marks a version as retiring, for good. Each
// shard drops the version once nothing there refers to it, and reports this to the catalog. A shard that never
// had the version also records that it was dropped, so that no leader installs it there later. When all shards
// have dropped the version, the catalog removes it.

// DropResult is the answer to DropSpecification.
type DropResult struct {
	// Dropped is false while something on the shard refers to the version.
	Dropped bool
}

// storeRecord stores a record, and updates how many records use each version of a specification.
func (s *Shard) storeRecord(r *instanceRecord) {
	old, replaced := s.records.put(r)
	s.countUse(r, old, replaced)
}

// countUse counts the use of a specification by a new record, which may replace a record that uses old.
func (s *Shard) countUse(r *instanceRecord, old SpecKey, replaced bool) {
	if replaced && old == r.spec {
		return
	}
	if replaced {
		s.addUses(old, -1)
	}
	s.addUses(r.spec, 1)
}

// removeRecord removes a record.
func (s *Shard) removeRecord(r *instanceRecord) {
	if s.records.remove(r) {
		s.addUses(r.spec, -1)
	}
}

func (s *Shard) addUses(key SpecKey, n int) {
	if version := s.judge.spec(key); version != nil { // the tombstone of an identifier that had no instance has no specification
		version.uses += n
	}
}

// referred reports whether the shard needs a version: it has or will inherit instances or tombstones of the version, a step
// awaits a verdict by the version, or the catalog has not acknowledged all transitions and deviations that the
// shard found for the version.
func (s *Shard) referred(version *specVersionState) bool {
	if version.uses > 0 || s.lazyMigrator().isAwaited(version) {
		return true
	}
	needed := false
	s.judge.awaiting.Scan(func(w *awaitingStep) bool {
		needed = w.spec == version.key
		return !needed
	})
	if needed {
		return true
	}
	s.judge.catalogQueue.Scan(func(item *statev1.OutboxItem) bool {
		needed = SpecKeyOf(item.GetSpec()) == version.key
		return !needed
	})
	return needed
}

// applyDrop drops a version that the catalog is retiring, and keeps a note that the version was dropped. It also
// removes the notes that are older than the request window: every request that could name their versions is too
// old by then.
func (s *Shard) applyDrop(c *statev1.DropSpecification) Result {
	key := SpecKeyOf(c.GetSpec())
	if key.Version == 0 {
		return refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the command does not name a version of %q", key.Name)
	}
	if _, dropped := s.dropped.of(key); dropped {
		return Result{Value: &DropResult{Dropped: true}}
	}
	note := droppedVersion{key: key, at: max(s.machine.now, 1)}
	if version := s.judge.spec(key); version != nil {
		if s.referred(version) {
			return Result{Value: &DropResult{}}
		}
		note.mode, note.modeRevision = version.mode, version.modeRevision
		if s.machine.level >= feature.Ledger {
			version.retireInto(s.judge.ledger, s.machine.level)
		}
		delete(s.judge.specs, key)
	}
	s.dropped.Set(note)
	s.dropped.expire(s.machine.now - int64(s.retention.requestWindow()))
	if c.GetDeletedAt() != 0 && s.machine.level >= feature.Forget {
		s.forget(key, c.GetDeletedAt())
	}
	return Result{Value: &DropResult{Dropped: true}}
}

// forget frees what the shard has counted for a deleted specification, if the version that it has just dropped was the last one here.
// Deviations from after the deletion stay, since they are listed.
func (s *Shard) forget(dropped SpecKey, deletedAt int64) {
	if s.hasVersionOf(dropped) {
		return
	}
	s.judge.tallies.Forget(talliedSpec(dropped))
	s.judge.ledger.Forget(dropped.Namespace, dropped.Name, deletedAt)
	s.judge.impact.counts.Forget(dropped.Namespace, dropped.Name)
}

// hasVersionOf reports whether the shard has any version of a specification.
func (s *Shard) hasVersionOf(key SpecKey) bool {
	for other := range s.judge.specs {
		if talliedSpec(other) == talliedSpec(key) {
			return true
		}
	}
	return false
}

// specForNew returns the specification of a new instance. The caller must first check whether the request was
// applied before: a repeated request gets its first answer, even if the version was retired later.
func (s *Shard) specForNew(key SpecKey, refused string) (*specVersionState, *Error) {
	if refused != "" {
		return nil, Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "%s", refused)
	}
	version := s.judge.spec(key)
	if version == nil || version.definition == nil {
		if err := s.dropped.refusal(key); err != nil {
			return nil, err
		}
		return nil, Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED, "version %d of the specification %q is not installed on this shard", key.Version, key.Name)
	}
	return version, nil
}

// Droppable reports whether the shard can drop a version: nothing on the shard refers to the version, and the shard
// has not dropped it yet. The shard can also drop a version that it does not know.
func (s *Shard) Droppable(key SpecKey) bool {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	if version := s.judge.spec(key); version != nil {
		return !s.referred(version)
	}
	_, dropped := s.dropped.of(key)
	return !dropped
}

// HasOldTombstones reports whether an entry at a time would remove tombstones for their age. Only entries do so, and
// tombstones keep their version from being dropped.
func (s *Shard) HasOldTombstones(now time.Time) bool {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return s.records.mayExpireThrough(now.UnixNano() - int64(s.retention.requestWindow()))
}

// ---- catalog ----

// versionsKept returns how many versions of a specification the catalog keeps. Of a deleted specification it keeps none,
// and before feature.Forget the last one.
func (c *Catalog) versionsKept(namespace, name string) uint64 {
	if c.forgets(namespace, name) {
		return 0
	}
	if v := c.latest(namespace, name); v != nil && v.deleted {
		return 1
	}
	return c.settings.WithDefaults().SpecVersions
}

// forgets reports whether a specification is deleted, and all its versions are to be retired.
func (c *Catalog) forgets(namespace, name string) bool {
	v := c.latest(namespace, name)
	return v != nil && v.deleted && c.featureLevel >= feature.Forget
}

// newer returns how many versions of a specification were introduced after the given one, at most limit.
func (c *Catalog) newer(key SpecKey, limit uint64) uint64 {
	at := slices.IndexFunc(c.versions(key.Namespace, key.Name), func(v *specVersion) bool { return v.key == key })
	return min(uint64(max(at, 0)), limit)
}

// Retirable lists up to limit versions that the catalog should retire: there are enough newer versions (see
// versionsKept), the version is not being retired yet, and its model is not being sealed. The oldest versions of
// a specification come first. The leader of the catalog proposes RetireSpecification for them.
func (c *Catalog) Retirable(limit int) []SpecKey {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if c.loading() {
		return nil
	}
	var list []SpecKey
	var last SpecKey
	c.specs.Scan(func(v *specVersion) bool {
		if v.key.Namespace == last.Namespace && v.key.Name == last.Name {
			return true
		}
		last = v.key
		all := c.versions(last.Namespace, last.Name)
		keep := min(c.versionsKept(last.Namespace, last.Name), uint64(len(all)))
		for _, old := range slices.Backward(all[keep:]) {
			if m, ok := c.models.Get(&versionModel{key: old.key}); ok && m.mayRetire() {
				list = append(list, old.key)
			}
		}
		return len(list) < limit
	})
	return list[:min(len(list), limit)]
}

func (m *versionModel) mayRetire() bool {
	return !m.retiring && m.mode != typesv1.ModelMode_MODEL_MODE_SEALING
}

// applyRetire begins to retire a version.
func (c *Catalog) applyRetire(r *statev1.RetireSpecification) Result {
	key := SpecKeyOf(r.GetSpec())
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return c.done(0, false) // all shards have dropped it already
	}
	if keep := c.versionsKept(key.Namespace, key.Name); !m.mayRetire() || c.newer(key, keep) < keep {
		return c.done(key.Version, false)
	}
	if c.forgets(key.Namespace, key.Name) {
		// A deletion at feature level 1 marked only the newest version. If that went first, an older one would be current again.
		c.markDeleted(c.versions(key.Namespace, key.Name))
	}
	m.retiring = true
	return c.done(key.Version, true)
}

// droppedBy records that a shard has dropped a version, and removes the version when all shards have.
func (c *Catalog) droppedBy(key SpecKey, shard uint32) bool {
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok || !m.retiring || shard == 0 || shard > c.shards {
		return false
	}
	at, found := slices.BinarySearch(m.droppedBy, shard)
	if found {
		return false
	}
	m.droppedBy = slices.Insert(slices.Clone(m.droppedBy), at, shard)
	if len(m.droppedBy) == int(c.shards) {
		c.models.Delete(m)
		removed, _ := c.specs.Delete(&specVersion{key: key})
		if removed.deleted && c.featureLevel >= feature.Forget {
			c.forget(key)
		}
	}
	return true
}

// Settings returns the cluster's settings; see Settings.WithDefaults.
func (c *Catalog) Settings() Settings {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.settings
}
