package diskstate

import (
	"time"

	"github.com/spexio/spex/internal/storage/kv/pebblekv"
)

// Stats are the figures of one machine.
type Stats struct {
	// DiskBytes is the size of the state on disk.
	DiskBytes int64
	// CacheBytes is the present bound of its records in memory, and UnwrittenBytes the part that awaits a checkpoint.
	CacheBytes, UnwrittenBytes int64
	// Waited is how long entries have waited for room in the cache.
	Waited time.Duration
}

// NodeStats are the figures of the machines of a node, by shard, and of what their stores share.
type NodeStats struct {
	Stores pebblekv.Stats
	Shards map[uint32]Stats
}

// Stats returns the present figures. It waits for no lock.
func (m *Machine) Stats() Stats {
	return Stats{DiskBytes: m.Bytes(), CacheBytes: m.cacheBytes.Load(), UnwrittenBytes: m.shard.Unwritten(), Waited: time.Duration(m.waited.Load())}
}
