package transport

import (
	"context"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shardServer serves ShardService.
type shardServer struct {
	spexv1.UnimplementedShardServiceServer
	backend Backend
}

// GetShards returns the shards with their slots.
func (s *shardServer) GetShards(ctx context.Context, req *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error) {
	return s.backend.GetShards(ctx, req)
}

// SetShards sets how many shards the cluster should have.
func (s *shardServer) SetShards(ctx context.Context, req *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error) {
	return s.backend.SetShards(ctx, req)
}
