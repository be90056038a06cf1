package client

import (
	"context"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shardsPoll is the time between two requests of AwaitShards.
const shardsPoll = 100 * time.Millisecond

// Shards returns the shards with their slots, and the splits that are still to come.
func (c *Client) Shards(ctx context.Context) (*spexv1.ShardLayout, error) {
	resp, err := unary(ctx, c, call{name: "GetShards"}, &spexv1.GetShardsRequest{},
		func(ep *endpoint) rpc[spexv1.GetShardsRequest, spexv1.GetShardsResponse] {
			return spexv1.NewShardServiceClient(ep.conn).GetShards
		})
	return resp.GetLayout(), err
}

// SetShards sets how many shards the cluster should have, at least as many as it has. The cluster then splits shards by
// itself, while programs go on. With dryRun, SetShards only returns the splits that this would take. It needs the role
// operator. The caller may repeat it after any error.
func (c *Client) SetShards(ctx context.Context, shards uint32, dryRun bool) (*spexv1.SetShardsResponse, error) {
	return unary(ctx, c, call{name: "SetShards", write: !dryRun}, &spexv1.SetShardsRequest{Shards: shards, DryRun: dryRun},
		func(ep *endpoint) rpc[spexv1.SetShardsRequest, spexv1.SetShardsResponse] {
			return spexv1.NewShardServiceClient(ep.conn).SetShards
		})
}

// AwaitShards waits until the cluster has as many shards as it should. It passes each layout that it reads to progress,
// which may be nil. After an error the cluster goes on, and the caller may wait again.
func (c *Client) AwaitShards(ctx context.Context, progress func(*spexv1.ShardLayout)) error {
	ticker := time.NewTicker(shardsPoll)
	defer ticker.Stop()
	for {
		layout, err := c.Shards(ctx)
		if err != nil {
			return err
		}
		if progress != nil {
			progress(layout)
		}
		if len(layout.GetSplits()) == 0 {
			return nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
