package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// splitLead bounds the time between the request for more shards and the fault that follows it. A split takes about as
// long, so that the faults hit its different stages.
const splitLead = 200 * time.Millisecond

// Growth describes the splits that a workload has asked for.
type Growth struct {
	// From is the number of shards before the first split, and To the number when the cluster was last seen whole.
	From int `json:"from"`
	To   int `json:"to"`
}

// Split has the cluster split shards until it has the given number, while Run is under way in another goroutine. That
// cannot be undone. Split returns when the cluster is whole with that number, or with an error if that takes longer than
// patience. The end of ctx is no error, and does not stop the cluster.
//
// For splits during faults, see Schedule.Shards.
func (w *Workload) Split(ctx context.Context, shards int, patience time.Duration) error {
	w.awaitLoad(ctx)
	err := w.awaitWhole(ctx, patience)
	if err == nil {
		err = w.askForShards(ctx, shards, patience)
	}
	if err == nil {
		err = w.awaitWhole(ctx, patience)
	}
	if err != nil {
		return fmt.Errorf("drill: split to %d shards: %w", shards, err)
	}
	return nil
}

// splitBefore asks for a share of the shards that the schedule still wants, just before its n-th fault.
func (w *Workload) splitBefore(ctx context.Context, s Schedule, n int, rng *rand.Rand) error {
	have := int(w.wholeShards.Load())
	if s.Shards <= have {
		return nil
	}
	more := 1
	if left := s.Count - n; left > 0 {
		more = (s.Shards - have + left - 1) / left
	}
	if err := w.askForShards(ctx, have+more, s.Patience); err != nil {
		return fmt.Errorf("drill: split to %d shards: %w", have+more, err)
	}
	_ = signal.Sleep(ctx, time.Duration(rng.Int64N(int64(splitLead))))
	return nil
}

// askForShards begins splits. From then on the cluster is whole only with that number of shards.
func (w *Workload) askForShards(ctx context.Context, shards int, patience time.Duration) error {
	call, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := w.control.SetShards(call, uint32(shards), false); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	w.firstShards.CompareAndSwap(0, w.wholeShards.Load())
	w.wantedShards.Store(int64(shards))
	return nil
}

// growth returns nil if the workload has asked for no split.
func (w *Workload) growth() *Growth {
	if w.firstShards.Load() == 0 {
		return nil
	}
	return &Growth{From: int(w.firstShards.Load()), To: int(w.wholeShards.Load())}
}

// moved counts the instances that more than one shard has answered for.
func (h *History) moved() int {
	first, moved := map[string]uint32{}, map[string]bool{}
	for _, ops := range [][]Operation{h.Operations, h.Probes} {
		for i := range ops {
			switch o := &ops[i]; {
			case o.Outcome != OK || o.Answer.Shard == 0:
			case first[o.Instance] == 0:
				first[o.Instance] = o.Answer.Shard
			case first[o.Instance] != o.Answer.Shard:
				moved[o.Instance] = true
			}
		}
	}
	return len(moved)
}
