package cluster

import (
	"context"
	"slices"
	"sync"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
)

// followErasures applies the catalog's erasures to the shard in their order, and confirms them.
func (r *replica) followErasures(ctx context.Context) error {
	finished, pending := r.node.catalog.machine.Erasures()
	if r.machine.Erased().Number < finished {
		// The shard had confirmed these erasures, and the catalog no longer knows their identifiers.
		if err := r.erase(ctx, &statev1.Erasure{Number: finished}); err != nil {
			return err
		}
		r.log.Warn("the shard was recovered from a replica that had missed an erasure: run the last `spex instance erase` commands again")
	}
	awaited := false
	for _, p := range pending {
		if p.GetErasure().GetNumber() > r.machine.Erased().Number {
			if err := r.erase(ctx, p.GetErasure()); err != nil {
				return err
			}
		}
		awaited = awaited || slices.Contains(p.GetWaitingShards(), r.id)
	}
	if !awaited {
		return nil
	}
	return r.reportToCatalog(ctx, &statev1.ReportShard{Shard: r.id, Erasure: r.machine.Erased().Number})
}

func (r *replica) erase(ctx context.Context, e *statev1.Erasure) error {
	return r.propose(ctx, []*statev1.Command{{Principal: shard.SyncPrincipal, Kind: &statev1.Command_Erase{Erase: e}}})
}

// awaitErasure waits until all shards have confirmed an erasure, and this node knows it.
func (c *catalogReplica) awaitErasure(ctx context.Context, number uint64) error {
	return c.await(ctx, func() (bool, error) { return c.machine.Erased().Number >= number, nil })
}

// knownErasure is the key, in the context of a task, of the newest erasure that had finished when the task began.
type knownErasure struct{}

// RunBetweenErasures runs a task that keeps identifiers in its memory, until it returns or ctx ends. After each erasure it
// cancels the task and begins it again. KeepNote refuses the notes of a run that an erasure has overtaken.
func (n *Node) RunBetweenErasures(ctx context.Context, task func(context.Context)) {
	for again := true; again && ctx.Err() == nil; {
		known := n.catalog.machine.Erased().Number
		run, cancel := context.WithCancel(context.WithValue(ctx, knownErasure{}, known))
		var work sync.WaitGroup
		work.Go(func() {
			defer cancel()
			task(run)
		})
		again = n.catalog.awaitErasure(run, known+1) == nil
		cancel()
		work.Wait()
	}
}

// erasureKnownTo returns the newest erasure that the caller's memory reflects.
func (n *Node) erasureKnownTo(ctx context.Context) uint64 {
	if known, ok := ctx.Value(knownErasure{}).(uint64); ok {
		return known
	}
	return n.catalog.machine.Erased().Number
}
