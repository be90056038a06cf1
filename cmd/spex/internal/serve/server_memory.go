package serve

import (
	"log/slog"
	"runtime/debug"

	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/memwatch"
)

// minMemoryLimit is the least memory with which a node can do useful work.
const minMemoryLimit = 128 << 20

// memoryOptions are the settings for the memory of a node.
type memoryOptions struct {
	limit  cli.ByteSize
	cache  cli.ByteSize
	limits memwatch.Limits
}

func (o *memoryOptions) flags(f *pflag.FlagSet) {
	f.Var(&o.limit, "memory-limit", "`bytes` of memory that this node may use; 0: GOMEMLIMIT, else the limit of its container, else the memory of the machine")
	f.Var(&o.cache, "instance-cache", "`bytes` of memory for instances that are in use; 0: a sixth of the memory, at most 512MiB")
	limits := memwatch.DefaultLimits()
	f.Float64Var(&o.limits.Low, "memory-low", limits.Low, "`percent` of the memory: with less free, the node warns; 0: never, and nothing is refused")
	f.Float64Var(&o.limits.Stop, "memory-stop", limits.Stop, "`percent` of the memory: with less free, the shards of the node refuse new instances, and below half of it also steps")
}

func (o *memoryOptions) validate() error {
	if o.limit != 0 && o.limit < minMemoryLimit {
		least := cli.ByteSize(minMemoryLimit)
		return cli.Usagef("--memory-limit %s: use at least %s, or 0 to find the limit", &o.limit, &least)
	}
	if o.limit != 0 && o.cache > o.limit/3 {
		return cli.Usagef("--instance-cache %s: use at most a third of --memory-limit %s", &o.cache, &o.limit)
	}
	if err := o.limits.Validate(); err != nil {
		return cli.Usagef("--memory-low and --memory-stop: %v", err)
	}
	return nil
}

// watch finds the limit of the memory, sets the limit of the Go runtime below it, and returns how each of the nodes
// in this process watches its memory.
func (o *memoryOptions) watch(log *slog.Logger, nodes int) []memwatch.Config {
	out := make([]memwatch.Config, nodes)
	limit := memwatch.FindLimit(uint64(o.limit), debug.SetMemoryLimit(-1))
	if limit.Bytes == 0 {
		log.Warn("the memory limit is unknown: the node does not watch its memory. Set --memory-limit, or GOMEMLIMIT")
		return out
	}
	if uint64(o.cache) > limit.Bytes/3 {
		log.Warn("--instance-cache is more than a third of the memory: the node may run out of it", "instance_cache", o.cache.String(), "limit", limit.String())
	}
	var process *memwatch.Process
	for i := range out {
		process = memwatch.NewProcess(limit)
		out[i] = memwatch.Config{Limits: o.limits, TotalBytes: limit.Bytes / uint64(nodes), Measure: process.Measure}
	}
	log.Info("found the memory limit", "limit", limit.String(), "go_limit_mib", process.SoftLimit()>>20)
	return out
}
