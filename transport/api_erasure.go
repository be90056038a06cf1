package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// erasureServer serves ErasureService.
type erasureServer struct {
	spexv1.UnimplementedErasureServiceServer
	backend Backend
}

// EraseInstances begins an erasure.
func (s *erasureServer) EraseInstances(ctx context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, error) {
	if err := api.CheckErase(req); err != nil {
		return nil, err
	}
	return s.backend.EraseInstances(ctx, req)
}

// GetErasure tells how far an erasure is.
func (s *erasureServer) GetErasure(ctx context.Context, req *spexv1.GetErasureRequest) (*spexv1.GetErasureResponse, error) {
	if err := api.CheckNamespace(&req.Namespace); err != nil {
		return nil, err
	}
	return s.backend.GetErasure(ctx, req)
}
