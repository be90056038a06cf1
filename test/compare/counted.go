//go:build linux

package main

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/sys/procstat"
)

// counters are what the servers have spent since their start.
type counters struct {
	// entries counts each log entry once. syncs and bytes are those of all servers together.
	entries, syncs, bytes float64
	used                  []time.Duration
	// checkpointed and compacted are the bytes of instances that all servers have written.
	checkpointed, compacted float64
}

func (c *cluster) readCounters(ctx context.Context) (n counters, err error) {
	addrs := c.ports.metrics
	if c.isEtcd {
		addrs = c.ports.client
	}
	applied := map[string]float64{}
	for i, addr := range addrs {
		text, err := fetch(ctx, nil, http.MethodGet, "http://"+addr+"/metrics", nil)
		if err != nil {
			return n, err
		}
		for line := range strings.SplitSeq(string(text), "\n") {
			series, number, _ := strings.Cut(line, " ")
			name, group, _ := strings.Cut(series, "{")
			value, _ := strconv.ParseFloat(number, 64) // fails only for lines that do not count
			switch name {
			case "spex_group_applied_index", "etcd_server_proposals_applied_total":
				applied[group] = max(applied[group], value)
			case "spex_log_sync_seconds_count", "etcd_disk_wal_fsync_duration_seconds_count":
				n.syncs += value
			case "go_memstats_alloc_bytes_total":
				n.bytes += value
			}
			switch series {
			case `spex_state_written_bytes_total{by="checkpoints"}`:
				n.checkpointed += value
			case `spex_state_written_bytes_total{by="compactions"}`:
				n.compacted += value
			}
		}
		used, err := procstat.ProcessorTime(c.servers[i].Pid())
		if err != nil {
			return n, err
		}
		n.used = append(n.used, used)
	}
	for _, index := range applied {
		n.entries += index
	}
	return n, nil
}

// count measures a load of a known number of steps. send returns how long each of its calls took.
func (c *cluster) count(ctx context.Context, steps float64, send func() ([]time.Duration, error)) (f figures, err error) {
	before, err := c.readCounters(ctx)
	if err != nil {
		return f, err
	}
	began := time.Now()
	took, err := send()
	if err != nil {
		return f, err
	}
	f.rate = steps / time.Since(began).Seconds()
	after, err := c.readCounters(ctx)
	if err != nil {
		return f, err
	}
	slices.Sort(took)
	f.p50 = 1000 * took[len(took)/2].Seconds()
	f.p99 = 1000 * took[len(took)*99/100].Seconds()
	f.entries = (after.entries - before.entries) / steps
	f.syncs = (after.syncs - before.syncs) / steps
	f.bytes = (after.bytes - before.bytes) / steps
	f.checkpointed = (after.checkpointed - before.checkpointed) / steps
	f.compacted = (after.compacted - before.compacted) / steps
	var most float64
	for i, used := range after.used {
		micros := float64((used - before.used[i]).Microseconds()) / steps
		f.servers += micros
		most = max(most, micros)
	}
	f.busiest = most / f.servers * float64(len(after.used))
	return f, nil
}
