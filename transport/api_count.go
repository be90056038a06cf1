package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// countServer serves CountService.
type countServer struct {
	spexv1.UnimplementedCountServiceServer
	backend Backend
}

// CountInstances returns how many instances are in each state.
func (s *countServer) CountInstances(ctx context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	if err := api.CheckCount(req); err != nil {
		return nil, err
	}
	return s.backend.CountInstances(ctx, req)
}
