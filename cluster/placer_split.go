package cluster

import (
	"context"
	"slices"

	"github.com/spexio/spex/cluster/plan"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// splitNext begins the next split if the cluster should have more shards, and reports whether it did. The
// leader of the parent does the work. Moves wait meanwhile, since they would copy shards that are about to shrink, but not
// for a split that takes long.
func (p *placer) splitNext(ctx context.Context, state plan.State) (begun bool) {
	catalog := p.node.catalog
	layout := catalog.machine.Layout()
	if layout.Splitting != nil {
		return false
	}
	for _, s := range fsm.NextSplits(layout.Slots, layout.Wanted) {
		if !maySplit(state, groupOf(state, s.GetParent())) {
			continue
		}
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
	return false
}

// mayRepair reports whether changes may make up for a lost node. They come before splits.
func mayRepair(state plan.State, next []plan.Change) bool {
	return len(next) > 0 && slices.ContainsFunc(state.Nodes, func(n plan.Node) bool { return !n.Alive })
}

// maySplit reports whether a shard can split now. Its nodes need disk space while both halves rewrite the files that they share.
func maySplit(state plan.State, g plan.Group) bool {
	short := slices.ContainsFunc(state.Nodes, func(n plan.Node) bool { return n.Short && slices.Contains(g.Placed, n.ID) })
	return g.Leader != "" && !g.Busy && !short
}
