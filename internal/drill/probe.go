package drill

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
)

// maxProbeTries limits how many identifiers the workload tries for each shard until one
// belongs to that shard.
const maxProbeTries = 20

// probe writes continually to one instance of each shard until ctx ends. A shard that a
// split makes gets its probe once it has answered any call.
func (w *Workload) probe(ctx context.Context) {
	c, err := w.dial(ctx, 0, false)
	if err != nil {
		w.cfg.Logger.Warn("outages are not measured: the probes have no connection", "error", err)
		return
	}
	defer c.Close()
	var work sync.WaitGroup
	defer work.Wait()
	found := map[uint32]bool{}
	for n, covered, shards := 0, 0, w.shards(ctx, c); ctx.Err() == nil; _ = signal.Sleep(ctx, w.cfg.ProbeEvery) {
		if shards = max(shards, int(w.highestShard.Load())); shards == covered {
			continue
		}
		covered = shards
		for end := n + maxProbeTries*shards; len(found) < shards && n < end && ctx.Err() == nil; n++ {
			if o := w.probeInit(ctx, c, -1-n); o.Outcome == OK && !found[o.Answer.Shard] {
				found[o.Answer.Shard] = true
				work.Go(func() { w.probeShard(ctx, c, o) })
			}
		}
		if len(found) < shards && ctx.Err() == nil {
			w.cfg.Logger.Warn("outages are not measured on every shard: some shards have no probe", "shards", shards, "probes", len(found))
		}
	}
}

// shards returns the number of shards. It asks until the cluster answers or ctx ends.
func (w *Workload) shards(ctx context.Context, c *client.Client) int {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, w.cfg.CallTimeout)
		st, err := c.Status(call, false)
		cancel()
		if err == nil {
			return len(st.GetShards())
		}
		_ = signal.Sleep(ctx, w.cfg.ProbeEvery)
	}
	return 0
}

// probeWrite gives a write of a probe a new request id and a new mark.
func (w *Workload) probeWrite(o Operation) Operation {
	o.RequestID, o.Mark = uuid.Must(uuid.NewV7()).String(), w.mark.Add(1)
	return o
}

// probeInit begins an instance. The identifier of the instance determines its shard.
func (w *Workload) probeInit(ctx context.Context, c *client.Client, number int) Operation {
	o := w.probeWrite(Operation{Client: number, Instance: fmt.Sprintf("%s-probe-%d", w.cfg.Prefix, w.probed.Add(1)), Kind: Init})
	o = w.sendWrite(ctx, c, o)
	w.addProbe(o)
	w.addInstance(o.Instance)
	return o
}

// probeShard writes to an instance of one shard. It repeats each write until the cluster
// acknowledges it. When a split moves the instance, it goes on with another one.
func (w *Workload) probeShard(ctx context.Context, c *client.Client, first Operation) {
	for n, moved := 1, false; ctx.Err() == nil; n++ {
		_ = signal.Sleep(ctx, w.cfg.ProbeEvery)
		for tries := maxProbeTries * w.highestShard.Load(); (moved || n%w.cfg.ProbeSteps == 0) && tries > 0 && ctx.Err() == nil; tries-- {
			if o := w.probeInit(ctx, c, first.Client); o.Outcome == OK && o.Answer.Shard == first.Answer.Shard {
				first = o
				break
			}
		}
		o := w.probeWrite(Operation{Client: first.Client, Instance: first.Instance, Kind: Step, Action: actionName(0, n), State: stateName(n)})
		for {
			done := w.sendWrite(ctx, c, o)
			w.addProbe(done)
			if done.Outcome == OK || ctx.Err() != nil {
				moved = done.Answer.Shard != first.Answer.Shard
				break
			}
			_ = signal.Sleep(ctx, min(w.cfg.ProbeEvery, 50*time.Millisecond))
		}
	}
}

// addProbe records a call of a probe, whatever its outcome.
func (w *Workload) addProbe(o Operation) {
	if o.Outcome == OK {
		w.acked.Add(1)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.probes = append(w.probes, o)
	w.noteShardLocked(o.Answer.Shard)
}
