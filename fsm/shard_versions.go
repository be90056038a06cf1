package fsm

import (
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SpecStatus says what a shard has of one version of a specification. The shard's leader compares it with the catalog, and proposes what is
// lacking.
type SpecStatus struct {
	Key machine.SpecKey
	// Installed is set if the shard has the version's definition: its transitions and rules. A shard may know the mode of the version's
	// model before that.
	Installed bool
	// Mode is the mode of the version's model, such as learning or sealed. ModeRevision is the catalog's number for the change that set it.
	Mode         typesv1.ModelMode
	ModeRevision uint64
	ModelVersion uint64
	// Followed is set if the shard can follow runs through this version of the specification: it has the table that says how each action
	// moves the frontier of a run.
	Followed bool
	// Dropped is set if the shard has dropped the version, and only remembers that it did.
	Dropped bool
	// Learned counts the transitions that the shard has learned and the catalog's model does not have yet.
	Learned int
	// Accepted counts the transitions that, as far as the shard knows, a person has accepted into the model.
	Accepted int
	// rolloutBegan identifies the ended rollout that the shard keeps with this version, for steps from during the rollout that arrive late.
	// It is the time at which that rollout began, or 0 if the shard keeps none.
	rolloutBegan int64
}

// Behind reports whether the shard's copy of a version's model lacks transitions, or a person's acceptance of transitions, that the
// catalog's model m has. The shard's leader then proposes the model's content (Catalog.ModelContent) to its log.
func (s SpecStatus) Behind(c *catalog.Catalog, m catalog.ModelStatus) bool {
	return s.Installed && (s.ModelVersion < m.Version || s.ModelVersion == m.Version && s.Accepted < m.Accepted && c.Cluster().FeatureLevel >= feature.Lookup)
}

// LackedRollout returns an ended rollout that the catalog has for this version and the shard still lacks, or nil.
// A shard keeps an ended rollout with the version that ended it, since steps from during the rollout may still arrive. A rollout version,
// in turn, gets the earlier rollout that its old version ended. If the shard lacks the version, only s.Key need be set.
func (s SpecStatus) LackedRollout(c *catalog.Catalog) *statev1.EndedRollout {
	return catalog.EndedRolloutAfter(c, s.Key, s.rolloutBegan)
}

// Specs lists the status of all specification versions on the shard, in the order of their keys.
func (s *Shard) Specs() []SpecStatus {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	list := make([]SpecStatus, 0, len(s.judge.Specs))
	for _, version := range s.sortedSpecs() {
		list = append(list, specStatusOf(version))
	}
	for entry := range s.dropped.Scan {
		list = append(list, entry.status())
	}
	slices.SortFunc(list, func(a, b SpecStatus) int { return a.Key.Compare(b.Key) })
	return list
}

// Spec returns the status of a specification version on the shard, and false if the shard knows nothing of it.
func (s *Shard) Spec(key machine.SpecKey) (SpecStatus, bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if version := s.judge.Spec(key); version != nil {
		return specStatusOf(version), true
	}
	if entry, dropped := s.dropped.find(key); dropped {
		return entry.status(), true
	}
	return SpecStatus{}, false
}

func specStatusOf(version *judge.SpecVersionState) SpecStatus {
	return SpecStatus{
		Key: version.Key, Installed: version.Definition != nil, Mode: version.Mode, ModeRevision: version.ModeRevision, ModelVersion: version.ModelVersion,
		Learned: version.Learned.Len(), Accepted: version.Accepted.Len(), Followed: version.Frontiers != nil, rolloutBegan: version.Rollout.Stored().GetBegan(),
	}
}

// sortedSpecs lists the shard's versions of specifications in the order of their keys, which is the same on all replicas.
func (s *Shard) sortedSpecs() []*judge.SpecVersionState {
	return slices.SortedFunc(maps.Values(s.judge.Specs), func(a, b *judge.SpecVersionState) int { return a.Key.Compare(b.Key) })
}

// hasVersionOf reports whether the shard has any version of a specification. It ignores key.Version.
func (s *Shard) hasVersionOf(key machine.SpecKey) bool {
	for other := range s.judge.Specs {
		if judge.TalliedSpec(other) == judge.TalliedSpec(key) {
			return true
		}
	}
	return false
}

// versionForNewInstance returns the version of a specification with which a new instance is to begin, or an error if it is not installed or
// was dropped. The parameter refused, if not empty, is the catalog's reason for allowing no new instance, and becomes the error. The caller
// must first check whether the request was applied before: a retry gets its first response, even if the version was retired later.
func (s *Shard) versionForNewInstance(key machine.SpecKey, refused string) (*judge.SpecVersionState, *refusal.Error) {
	if refused != "" {
		return nil, refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "%s", refused)
	}
	version := s.judge.Spec(key)
	if version == nil || version.Definition == nil {
		if err := s.dropped.refusal(key); err != nil {
			return nil, err
		}
		return nil, refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED,
			"version %d of the specification %q is not installed on this shard", key.Version, key.Name)
	}
	return version, nil
}

// DropResult is the result of the command DropSpecification, which removes a retiring version of a specification from a shard.
type DropResult struct {
	// Dropped is set if the shard has dropped the version, now or earlier. It is false while something on the shard, such as an instance,
	// refers to the version.
	Dropped bool
}

// applyDrop drops a version that the catalog is retiring, unless the shard still needs it.
//
// Versions are retired in two steps. The catalog flags a version as retiring, for good. Each shard drops the version once nothing there
// refers to it, and reports this to the catalog. When all shards have done so, the catalog removes it.
//
// The shard remembers that it has dropped the version, even if it never had it, so that no leader installs it there later. applyDrop also
// forgets the versions that were dropped longer ago than request ids are remembered: every request that could name them is too old by then.
func (s *Shard) applyDrop(c *statev1.DropSpecification) machine.Result {
	key := machine.SpecKeyOf(c.GetSpec())
	if key.Version == 0 {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the command does not name a version of %q", key.Name)
	}
	if _, dropped := s.dropped.find(key); dropped {
		return machine.Result{Value: &DropResult{Dropped: true}}
	}
	entry := droppedVersion{key: key, at: max(s.machine.Now, 1)}
	if version := s.judge.Spec(key); version != nil {
		if s.needsVersion(version) {
			return machine.Result{Value: &DropResult{}}
		}
		entry.mode, entry.modeRevision = version.Mode, version.ModeRevision
		if s.machine.Level >= feature.Ledger {
			version.RetireInto(s.judge.Ledger, s.machine.Level)
		}
		delete(s.judge.Specs, key)
	}
	s.dropped.Set(entry)
	s.dropped.expire(s.machine.Now - int64(s.retention.requestWindow()))
	if c.GetDeletedAt() != 0 && s.machine.Level >= feature.Forget {
		s.forgetDeletedSpec(key, c.GetDeletedAt())
	}
	return machine.Result{Value: &DropResult{Dropped: true}}
}

// Droppable reports whether the shard can drop a version: nothing on the shard refers to the version, and the shard
// has not dropped it yet. The shard can also drop a version that it does not know.
func (s *Shard) Droppable(key machine.SpecKey) bool {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if version := s.judge.Spec(key); version != nil {
		return !s.needsVersion(version)
	}
	_, dropped := s.dropped.find(key)
	return !dropped
}

// needsVersion reports whether a version cannot be dropped yet: it has instances or tombstones, a lazy migration will move instances to it,
// a step awaits a verdict by it, or the catalog has not acknowledged all transitions and deviations that the shard found for it.
func (s *Shard) needsVersion(version *judge.SpecVersionState) bool {
	if version.Uses > 0 || s.lazyMigrator().awaitsInstances(version) {
		return true
	}
	needed := false
	s.judge.Awaiting.Scan(func(w *judge.AwaitingStep) bool {
		needed = w.Spec == version.Key
		return !needed
	})
	if needed {
		return true
	}
	s.judge.CatalogQueue.Scan(func(item *statev1.OutboxItem) bool {
		needed = machine.SpecKeyOf(item.GetSpec()) == version.Key
		return !needed
	})
	return needed
}

// forgetDeletedSpec frees what the shard has counted for a specification that was deleted at the time deletedAt. The parameter dropped
// names the version that the shard has just dropped; nothing is freed while it has other versions of the specification. Deviations from
// after the deletion stay, since they are still listed.
func (s *Shard) forgetDeletedSpec(dropped machine.SpecKey, deletedAt int64) {
	if s.hasVersionOf(dropped) {
		return
	}
	s.judge.Tallies.Forget(judge.TalliedSpec(dropped))
	s.judge.Ledger.Forget(dropped.Namespace, dropped.Name, deletedAt)
	s.judge.Impact.Counts.Forget(dropped.Namespace, dropped.Name)
	delete(s.strayLosses, machine.SpecKey{Namespace: dropped.Namespace, Name: dropped.Name})
}

// HasOldTombstones reports whether a log entry at the time now may remove tombstones for their age. Only entries remove them, and
// tombstones keep their version from being dropped, so an idle shard needs an entry for the purpose.
func (s *Shard) HasOldTombstones(now time.Time) bool {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.records.MayExpireThrough(now.UnixNano() - int64(s.retention.requestWindow()))
}

// droppedVersion is what a shard remembers of a version that it has dropped. It keeps a leader with an old view of the catalog from
// installing the version again.
type droppedVersion struct {
	key machine.SpecKey
	// at is when the shard dropped the version, in Unix nanoseconds. It is never 0.
	at int64
	// mode is the mode of the version's model, such as learning or sealed, and modeRevision the catalog's number for its last change. They
	// are kept up to date even for a dropped version, since a seal waits until every shard has acknowledged that number.
	mode         typesv1.ModelMode
	modeRevision uint64
}

func (d droppedVersion) status() SpecStatus {
	return SpecStatus{Key: d.key, Mode: d.mode, ModeRevision: d.modeRevision, Dropped: true}
}

// snapshotRecord returns the dropped version as a snapshot stores it.
func (d droppedVersion) snapshotRecord() *statev1.Record {
	rec := &statev1.SpecRecord{Spec: d.key.Proto(), Mode: d.mode, ModeRevision: d.modeRevision, DroppedAt: d.at}
	return &statev1.Record{Kind: &statev1.Record_Spec{Spec: rec}}
}

// droppedVersions has the versions of specifications that a shard has dropped, in the order of their keys. Every shard has an element for
// each version that the cluster has retired in the time for which request ids are remembered, so an element must be small.
type droppedVersions struct {
	sorted.Tree[droppedVersion]
}

func newDroppedVersions() droppedVersions {
	return droppedVersions{machine.NewTree(func(a, b droppedVersion) bool { return a.key.Compare(b.key) < 0 })}
}

// find returns what the shard remembers of a dropped version of a specification, and false if it remembers no such version.
func (all droppedVersions) find(key machine.SpecKey) (droppedVersion, bool) {
	return all.Get(droppedVersion{key: key})
}

// refusal returns the error for a command that would use a dropped version, and nil if the version was not dropped.
func (all droppedVersions) refusal(key machine.SpecKey) *refusal.Error {
	if _, dropped := all.find(key); !dropped {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "version %d of the specification %q is retired: use a newer one", key.Version, key.Name)
}

// expire forgets the versions of specifications that were dropped no later than the parameter through, a time in Unix nanoseconds.
func (all droppedVersions) expire(through int64) {
	var old []droppedVersion
	for d := range all.Scan {
		if d.at <= through {
			old = append(old, d)
		}
	}
	for _, d := range old {
		all.Delete(d)
	}
}
