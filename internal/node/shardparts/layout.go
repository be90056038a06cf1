// Package shardparts says which slots the snapshot of a shard has, and joins the snapshots of several shards into one state.
//
// A shard keeps its first slot for life, and a split gives its last slots to a new one. So whoever begins at slot 0, and
// always reads next the shard that begins where the last snapshot ended, gets each slot exactly once, whatever splits
// meanwhile. What a shard counted stays with it in a split, so sums over these snapshots are right too.
package shardparts

import (
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Founding has the slots that each shard had when its cluster began. Shards that were split off later are not in it.
type Founding map[uint32]machine.Slots

// FoundingOf returns the founding of a cluster from any snapshot of its catalog.
func FoundingOf(h *statev1.CatalogHeader) Founding {
	later := map[uint32]bool{}
	for _, s := range h.GetSplits() {
		later[s.GetChild()] = true
	}
	f := Founding{}
	var founder, first uint32
	for _, r := range h.GetSlots() {
		if !later[r.GetShard()] {
			founder, first = r.GetShard(), r.GetFirst()
		}
		f[founder] = machine.Slots{First: first, End: r.GetLast() + 1}
	}
	return f
}

// SlotsOf returns the slots that a snapshot of a shard has.
func (f Founding) SlotsOf(shard uint32, h *statev1.ShardHeader) machine.Slots {
	if slots, known := fsm.SlotsOf(h); known {
		return slots
	}
	return f[shard]
}

// Starts has the shard that begins at a slot, for the shards that a reader knows of.
type Starts map[uint32]uint32

// Starts returns the shards that the cluster began with.
func (f Founding) Starts() Starts {
	starts := Starts{}
	for shard, slots := range f {
		starts[slots.First] = shard
	}
	return starts
}

// Learn adds the shards that were split off the shard of a snapshot.
func (s Starts) Learn(h *statev1.ShardHeader) {
	for _, split := range h.GetSplits() {
		s[split.GetFirst()] = split.GetChild()
	}
}
