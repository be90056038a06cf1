package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// shardSplitState is the part of the catalog that tracks the splits of shards. Its messages and its list are replaced, never changed.
//
// The catalog records a split before the parent shard applies it, and publishes the child shard once that has a leader. In between it
// ignores the parent's confirmations of seals, erasures and retired versions: it cannot tell whether the parent applied them before it was
// divided, and so for the child too. These operations therefore wait for a split to end, and need not keep one from beginning.
type shardSplitState struct {
	// wantedShards is the number of shards that an operator has asked for, which the cluster reaches by splitting. It is 0 until somebody
	// asks for more shards.
	wantedShards uint32
	// splits has the finished splits, the oldest first, which is also the order of the ids of their child shards. splitting is the split
	// that is under way, or nil.
	splits    []*statev1.Split
	splitting *statev1.Split
}

// inCurrentSplit reports whether a shard is the parent or the child of the split that is under way.
func (s *shardSplitState) inCurrentSplit(shard uint32) bool {
	return s.splitting != nil && (s.splitting.GetParent() == shard || s.splitting.GetChild() == shard)
}

// applySetShards records how many shards the cluster should have. It splits none: each split is a command of its own.
func (c *Catalog) applySetShards(s *statev1.SetShards) machine.Result {
	if err := c.checkShards(s.GetShards()); err != nil {
		return machine.Result{Err: err}
	}
	changed := s.GetShards() != max(c.wantedShards, c.shards)
	if changed {
		c.wantedShards = s.GetShards()
	}
	return c.success(0, changed)
}

// CheckShards returns an error if the cluster cannot be brought to the wanted number of shards: its feature level is too low for splits, or
// the number is above the maximum (ring.MaxShards), or below the present one, since shards cannot be merged.
func (c *Catalog) CheckShards(wanted uint32) *refusal.Error {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.checkShards(wanted)
}

func (c *Catalog) checkShards(wanted uint32) *refusal.Error {
	switch has := max(c.shards, c.splitting.GetChild()); {
	case c.featureLevel < feature.Split:
		return feature.Refusal("splitting shards needs", feature.Split, c.featureLevel, "finish the upgrade first")
	case wanted > ring.MaxShards:
		return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "%d shards are too many: the limit is %d", wanted, ring.MaxShards)
	case wanted < has:
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the cluster has %d shards, and shards cannot be merged: to have %d, take a backup with `spex backup`, and `spex restore` it into a new cluster with fewer shards",
			has, wanted)
	}
	return nil
}

// applyBeginSplit records that the split of a shard is under way. There is at most one split at a time, and it cannot be aborted.
func (c *Catalog) applyBeginSplit(s *statev1.Split) machine.Result {
	switch {
	case proto.Equal(s, c.splitting):
		return c.success(0, false)
	case c.splitting != nil || s.GetChild() > c.wantedShards || !c.isValidSplit(s):
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED,
			"shard %d cannot split into shard %d: the shards have changed since this was planned", s.GetParent(), s.GetChild())
	}
	c.splitting = proto.CloneOf(s)
	return c.success(0, true)
}

// applyFinishSplit completes a split: the child becomes a shard of the cluster, with its slots and its placement. The catalog need not know
// that the split had begun, since a recovery after the loss of its quorum may have dropped that log entry.
func (c *Catalog) applyFinishSplit(s *statev1.Split) machine.Result {
	switch {
	case s.GetChild() <= c.shards:
		return c.success(0, false)
	case !c.isValidSplit(s) || len(s.GetVoters()) == 0:
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED,
			"shard %d does not follow from a split of shard %d as the catalog has it", s.GetChild(), s.GetParent())
	}
	s = proto.CloneOf(s)
	i := c.slotRangeIndex(s.GetParent())
	c.slots = slices.Replace(slices.Clone(c.slots), i, i+1,
		&statev1.SlotRange{First: s.GetParentFirst(), Last: s.GetFirst() - 1, Shard: s.GetParent()},
		&statev1.SlotRange{First: s.GetFirst(), Last: s.GetEnd() - 1, Shard: s.GetChild()})
	c.shards++
	c.shardOf, _ = expandSlotRanges(c.slots, c.shards) // cannot fail: the split was checked above, so the ranges still cover all slots
	c.placements = append(slices.Clip(c.placements), &statev1.ShardPlacement{Shard: s.GetChild(), Replicas: s.GetVoters(), Formed: true})
	c.splits, c.splitting = append(slices.Clip(c.splits), s), nil
	c.inheritAcknowledgements(s.GetParent(), s.GetChild())
	return c.success(0, true)
}

// isValidSplit reports whether a split can be applied to the shards as the catalog has them: the parent's Raft group has had a leader, the
// parent has exactly the slots that the split divides, both halves get slots, and the child gets the next shard id.
func (c *Catalog) isValidSplit(s *statev1.Split) bool {
	i := c.slotRangeIndex(s.GetParent())
	return i >= 0 && slotsOfRange(c.slots[i]) == machine.WholeSlots(s) && machine.LeavesTwoShards(s) &&
		s.GetChild() == c.shards+1 && c.placements[s.GetParent()-1].GetFormed()
}

// inheritAcknowledgements makes what the parent of a split has confirmed to the catalog count for the child too: the modes of models that
// it has applied, and the retiring versions that it has deleted. Erasures that wait for the parent then also wait for the child. The child
// has the highest id, so the catalog's lists of shards stay sorted.
func (c *Catalog) inheritAcknowledgements(parent, child uint32) {
	with := func(shards []uint32) []uint32 {
		if slices.Contains(shards, parent) {
			return append(slices.Clip(shards), child)
		}
		return shards
	}
	c.models.Scan(func(m *specVersionModel) bool {
		m.acknowledged, m.droppedByShards = with(m.acknowledged), with(m.droppedByShards)
		return true
	})
	c.erasures = slices.Clone(c.erasures)
	for i, p := range c.erasures {
		c.erasures[i] = &statev1.PendingErasure{Erasure: p.GetErasure(), WaitingShards: with(p.GetWaitingShards())}
	}
}

// Layout is how the slots are divided among the shards. The caller must not change its messages.
type Layout struct {
	// Slots has the range of slots that each shard owns, indexed by shard id - 1.
	Slots []machine.Slots
	// Wanted is how many shards the cluster should have once all requested splits are done. It is never below the present number.
	Wanted uint32
	// Splits has the finished splits of shards, the oldest first.
	Splits []*statev1.Split
	// Splitting is the split that is under way, or nil. Its parent shard may have handed the upper slots to the child already, although the
	// layout still shows them as the parent's.
	Splitting *statev1.Split
}

// Layout returns how the slots are divided among the shards. It has no shards until the command FormCluster is applied.
func (c *Catalog) Layout() Layout {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	l := Layout{Slots: make([]machine.Slots, c.shards), Wanted: max(c.wantedShards, c.shards), Splits: c.splits, Splitting: c.splitting}
	for _, r := range c.slots {
		l.Slots[r.GetShard()-1] = slotsOfRange(r)
	}
	return l
}

// ShardOf returns the shard that a slot belongs to. It returns 0 for a slot out of range, and until the command FormCluster is applied.
func (c *Catalog) ShardOf(slot int) uint32 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if slot < 0 || slot >= len(c.shardOf) {
		return 0
	}
	return c.shardOf[slot]
}

// Splitting returns the split of a shard that is under way, or nil. The caller must not change it.
func (c *Catalog) Splitting() *statev1.Split {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.splitting
}

// Splits returns the finished splits, the oldest first, and the split that is under way, or nil. The caller must not change them.
func (c *Catalog) Splits() (finished []*statev1.Split, splitting *statev1.Split) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.splits, c.splitting
}

// Origin returns the split that has created a shard, or is creating it. It returns nil for a shard that the cluster has had from the start,
// and for an unknown one.
func (c *Catalog) Origin(shard uint32) *statev1.Split {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.origin(shard)
}

func (c *Catalog) origin(shard uint32) *statev1.Split {
	if c.splitting.GetChild() == shard {
		return c.splitting
	}
	if i := len(c.splits) - 1 - (int(c.shards) - int(shard)); i >= 0 && i < len(c.splits) {
		return c.splits[i]
	}
	return nil
}

// FirstSlots returns the slots that a shard owned when it was created, before any later split took some away. It returns an empty range for
// an unknown shard.
func (c *Catalog) FirstSlots(shard uint32) machine.Slots {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if s := c.origin(shard); s != nil {
		return machine.ChildSlots(s)
	}
	if i := slices.IndexFunc(c.splits, func(s *statev1.Split) bool { return s.GetParent() == shard }); i >= 0 {
		return machine.WholeSlots(c.splits[i])
	}
	if i := c.slotRangeIndex(shard); i >= 0 {
		return slotsOfRange(c.slots[i])
	}
	return machine.Slots{}
}

// slotRangeIndex returns the index of a shard's range in the catalog's list of slot ranges (c.slots), or -1 for an unknown shard.
func (c *Catalog) slotRangeIndex(shard uint32) int {
	return slices.IndexFunc(c.slots, func(r *statev1.SlotRange) bool { return r.GetShard() == shard })
}

// slotsOfRange converts a stored range, which includes its last slot, to a machine.Slots, which excludes its end.
func slotsOfRange(r *statev1.SlotRange) machine.Slots {
	return machine.Slots{First: r.GetFirst(), End: r.GetLast() + 1}
}
