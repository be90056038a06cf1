package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// FlushSteps has the leaders of some instances propose their deferred steps at once. It does not wait for the steps.
func (n *Node) FlushSteps(ctx context.Context, req *spexv1.FlushStepsRequest) error {
	var shards []uint32
	for _, id := range req.GetIds() {
		shard, err := n.router.ShardOf(req.GetNamespace(), id)
		if err != nil {
			return err
		}
		if !slices.Contains(shards, shard) {
			shards = append(shards, shard)
		}
	}
	errs := make([]error, len(shards))
	var all panics.Group
	for i, shard := range shards {
		flush := &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Steps{Steps: &peerv1.StepBatch{Flush: true}}}
		all.Go(func() { _, errs[i] = n.router.OnShard(ctx, shard, flush) })
	}
	all.Wait()
	return cmp.Or(errs...)
}
