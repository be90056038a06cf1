package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/filesys"
)

const (
	// By default, instances take one part in cacheShare of the memory, but at most maxInstanceCache. The logs take up to an
	// eighth, and the garbage collector needs as much again as the records. More does little for the instances that are in use,
	// and the cache of the operating system serves the others.
	cacheShare       = 6
	maxInstanceCache = 512 << 20
	// minBlockCache holds what one read needs.
	minBlockCache = 1 << 20
)

// divideCache returns the size of the cache of disk blocks, and the bound of the records of all shards. Each gets half of
// the memory for instances. Records need half as much again as their bound, for those that are unpacked.
func divideCache(configured int64, memory uint64) (blocks, records int64) {
	if configured == 0 {
		configured = maxInstanceCache
		if memory > 0 {
			configured = int64(min(memory/cacheShare, maxInstanceCache))
		}
	}
	return max(configured/2, minBlockCache), configured / 3
}

// openCaches makes what the states of the shards share.
func (set *replicaSet) openCaches() {
	blocks, records := divideCache(set.node.cfg.InstanceCacheBytes, set.node.cfg.Memory.TotalBytes)
	set.states = pebblekv.NewShared(pebblekv.Options{CacheBytes: blocks, BaseLevelBytes: records, Spare: set.node.cfg.Space.Spare, Logger: set.node.log})
	set.records = diskstate.NewBudget(records)
}

// StorageStats returns figures about the instances on this node's disk.
func (n *Node) StorageStats() diskstate.NodeStats {
	stats := diskstate.NodeStats{Stores: n.replicas.states.Stats(), Shards: map[uint32]diskstate.Stats{}}
	for id, m := range n.replicas.openMachines() {
		stats.Shards[id] = m.Stats()
	}
	return stats
}

// openMachines returns the states on disk that are open, by shard.
func (set *replicaSet) openMachines() map[uint32]*diskstate.Machine {
	set.mu.Lock()
	defer set.mu.Unlock()
	return maps.Clone(set.machines)
}

// storageAlarms returns a sentence for each thing that is about to stop the shards of a node, although they still run.
func storageAlarms(machines map[uint32]*diskstate.Machine, limit filesys.Limit) (alarms []string) {
	if err := limit.Check(len(machines)); err != nil {
		alarms = append(alarms, "it may run out of open files, and will not start again like this: "+err.Error())
	}
	for _, id := range slices.Sorted(maps.Keys(machines)) {
		if err := machines[id].Unwritable(); err != nil { // the cause is mostly the same for all
			return append(alarms, fmt.Sprintf("shard %d cannot write its instances, and waits once they fill its cache: %v", id, err))
		}
	}
	return alarms
}
