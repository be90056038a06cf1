package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	stateBytes     = describe("state_disk_bytes", "Size of this replica's instances on disk.", "group")
	stateCache     = describe("state_cache_bytes", "This replica's present share of the cache of instances.", "group")
	stateUnwritten = describe("state_unwritten_bytes", "Changed instances that await a checkpoint.", "group")
	stateWaited    = describe("state_wait_seconds_total", "How long log entries have waited because changed instances filled the cache.", "group")

	checkpoints    = describe("state_checkpoints_total", "Writes of changed instances to disk.")
	stateWritten   = describe("state_written_bytes_total", "Bytes of instances written to disk, by checkpoints or by compactions.", "by")
	compactionWait = describe("state_compaction_wait_seconds_total", "How long checkpoints have waited for compactions.")
	blockBytes     = describe("state_block_cache_bytes", "What the cache of disk blocks holds.")
	blockReads     = describe("state_block_reads_total", "Blocks that were read, from the cache or from a file.", "from")

	storageMetrics = []*prometheus.Desc{stateBytes, stateCache, stateUnwritten, stateWaited, checkpoints, stateWritten, compactionWait, blockBytes, blockReads}
)

// storage reports the instances on disk.
func (c collector) storage(out chan<- prometheus.Metric, gauge func(*prometheus.Desc, float64, ...string)) {
	if c.node.Storage == nil {
		return
	}
	counter := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, labels...)
	}
	stats := c.node.Storage()
	for id, s := range stats.Shards {
		group := strconv.FormatUint(uint64(id), 10)
		gauge(stateBytes, float64(s.DiskBytes), group)
		gauge(stateCache, float64(s.CacheBytes), group)
		gauge(stateUnwritten, float64(s.UnwrittenBytes), group)
		counter(stateWaited, s.Waited.Seconds(), group)
	}
	s := stats.Stores
	counter(checkpoints, float64(s.Writes))
	counter(stateWritten, float64(s.WrittenBytes), "checkpoints")
	counter(stateWritten, float64(s.CompactedBytes), "compactions")
	counter(compactionWait, s.Waited.Seconds())
	gauge(blockBytes, float64(s.CacheBytes))
	counter(blockReads, float64(s.CacheHits), "cache")
	counter(blockReads, float64(s.CacheMisses), "file")
}
