package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// shardSplitState is the part of the catalog that tracks the splits of shards. Its messages and its list are replaced, never changed.
//
// The catalog records a split before the parent shard applies it, and publishes the child shard once that has a leader. In between it takes
// no acknowledgement from the parent: it cannot tell whether the parent acted before it was divided, and so for the child too. Seals,
// erasures and the retirement of versions therefore wait for a split, and need not keep one from beginning.
type shardSplitState struct {
	// wantedShards is how many shards the cluster should have. It is 0 until somebody asks for more shards.
	wantedShards uint32
	// splits has the finished splits, in the order of their children. splitting is the one under way, or nil.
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

// CheckShards returns an error if the cluster cannot be brought to the wanted number of shards: it cannot split shards yet, or the number
// is above the limit, or below the present one.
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
			"the cluster has %d shards, and shards cannot be merged: to have %d, take a backup with `spex backup`, and `spex restore` it into a new cluster with fewer shards", has, wanted)
	}
	return nil
}

// applyBeginSplit records that a split is under way. There is at most one at a time, and it cannot be aborted.
func (c *Catalog) applyBeginSplit(s *statev1.Split) machine.Result {
	switch {
	case proto.Equal(s, c.splitting):
		return c.success(0, false)
	case c.splitting != nil || s.GetChild() > c.wantedShards || !c.isValidSplit(s):
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "shard %d cannot split into shard %d: the shards have changed since this was planned", s.GetParent(), s.GetChild())
	}
	c.splitting = proto.CloneOf(s)
	return c.success(0, true)
}

// applyFinishSplit completes a split: the child becomes a shard of the cluster, with its slots and its placement. The split need not be
// recorded as under way, since a catalog that was recovered may have lost that record.
func (c *Catalog) applyFinishSplit(s *statev1.Split) machine.Result {
	switch {
	case s.GetChild() <= c.shards:
		return c.success(0, false)
	case !c.isValidSplit(s) || len(s.GetVoters()) == 0:
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "shard %d does not follow from a split of shard %d as the catalog has it", s.GetChild(), s.GetParent())
	}
	s = proto.CloneOf(s)
	i := c.slotRangeIndex(s.GetParent())
	c.slots = slices.Replace(slices.Clone(c.slots), i, i+1,
		&statev1.SlotRange{First: s.GetParentFirst(), Last: s.GetFirst() - 1, Shard: s.GetParent()},
		&statev1.SlotRange{First: s.GetFirst(), Last: s.GetEnd() - 1, Shard: s.GetChild()})
	c.shards++
	c.shardOf, _ = expandSlotRanges(c.slots, c.shards) // isValidSplit has checked the slots
	c.placements = append(slices.Clip(c.placements), &statev1.ShardPlacement{Shard: s.GetChild(), Replicas: s.GetVoters(), Formed: true})
	c.splits, c.splitting = append(slices.Clip(c.splits), s), nil
	c.inheritAcknowledgements(s.GetParent(), s.GetChild())
	return c.success(0, true)
}

// isValidSplit reports whether a split can be applied to the shards as the catalog has them: the parent is formed and has exactly the slots
// that the split divides, both halves get slots, and the child gets the next shard id.
func (c *Catalog) isValidSplit(s *statev1.Split) bool {
	i := c.slotRangeIndex(s.GetParent())
	return i >= 0 && slotsOfRange(c.slots[i]) == machine.WholeSlots(s) && machine.LeavesTwoShards(s) && s.GetChild() == c.shards+1 && c.placements[s.GetParent()-1].GetFormed()
}

// inheritAcknowledgements gives the child of a split the status of its parent: which mode revisions it has acknowledged, which versions it
// has dropped, and which erasures wait for it. The child has the highest id, so these lists of shards stay sorted.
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
	// Slots has the slots of each shard, from shard 1.
	Slots []machine.Slots
	// Wanted is how many shards the cluster should have, at least as many as it has.
	Wanted uint32
	// Splits has the finished splits, the oldest first.
	Splits []*statev1.Split
	// Splitting is the split that is under way, or nil. Its parent may have given the slots away already.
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

// Splitting returns the split that is under way, or nil.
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

// Origin returns the split that has made a shard, or is making it. It returns nil for any other shard.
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

// FirstSlots returns the slots with which a shard began. It returns none for an unknown shard.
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

// slotRangeIndex returns the index of a shard's range in c.slots, or -1 for an unknown shard.
func (c *Catalog) slotRangeIndex(shard uint32) int {
	return slices.IndexFunc(c.slots, func(r *statev1.SlotRange) bool { return r.GetShard() == shard })
}

// slotsOfRange converts a stored range, which includes its last slot, to a machine.Slots, which excludes its end.
func slotsOfRange(r *statev1.SlotRange) machine.Slots {
	return machine.Slots{First: r.GetFirst(), End: r.GetLast() + 1}
}
