package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/cluster/plan"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// splitLag is by how many entries a replica may be behind when a split of its shard begins.
const splitLag = 256

// splitNext begins the next split if the cluster should have more shards, and reports whether it did. The
// leader of the parent does the work. Moves wait meanwhile, since they would copy shards that are about to shrink, but not
// for a split that takes long.
func (p *placer) splitNext(ctx context.Context, state plan.State) (begun bool) {
	catalog := p.node.catalog
	layout := catalog.machine.Layout()
	if layout.Splitting != nil {
		return false
	}
	// No other split takes the turn of one that must wait. So a catalog that was recovered, and has forgotten a split, gives the id of
	// the child to the same slots again.
	next := fsm.NextSplits(layout.Slots, layout.Wanted)
	if len(next) == 0 || !maySplit(state, groupOf(state, next[0].GetParent())) {
		return false
	}
	s := next[0]
	ctx, cancel := context.WithTimeout(ctx, p.node.cfg.RouteBudget)
	defer cancel()
	if err := p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_BeginSplit{BeginSplit: s}}); err != nil {
		p.node.log.Info("could not begin to split a shard yet; the node tries again", "shard", s.GetParent(), "error", err)
		return false
	}
	p.node.log.Info("the cluster begins to split a shard", "shard", s.GetParent(), "new_shard", s.GetChild(), "wanted_shards", layout.Wanted)
	failpoint.Hit("cluster/split-begun")
	_ = catalog.await(ctx, func() (bool, error) { return catalog.machine.Splitting() == nil, nil }) // later rounds see how far it is
	return true
}

// mayRepair reports whether changes may make up for a lost node. They come before splits.
func mayRepair(state plan.State, next []plan.Change) bool {
	return len(next) > 0 && slices.ContainsFunc(state.Nodes, func(n plan.Node) bool { return !n.Alive })
}

// maySplit reports whether a shard can split now. Its nodes need disk space while both halves rewrite the files that they share.
// A replica that is far behind may pass the split by a copy, which leaves the child with one replica fewer for a while.
func maySplit(state plan.State, g plan.Group) bool {
	short := slices.ContainsFunc(state.Nodes, func(n plan.Node) bool { return n.Short && slices.Contains(g.Placed, n.ID) })
	behind := slices.ContainsFunc(g.Replicas, func(r plan.Replica) bool { return r.Reachable && r.Applied+splitLag < g.Commit })
	return g.Leader != "" && !g.Busy && !short && !behind
}
