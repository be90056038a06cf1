package transport

import (
	"context"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// InitInstance begins an instance.
func (s *apiServer) InitInstance(ctx context.Context, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	if err := api.CheckInit(req, s.opts.NewRequestID); err != nil {
		return nil, s.refuseWhole(ctx, req, err)
	}
	return s.backend.InitInstance(ctx, req)
}

// MockInstance creates an instance in any state.
func (s *apiServer) MockInstance(ctx context.Context, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	if err := api.CheckMock(req, s.opts.NewRequestID); err != nil {
		return nil, err
	}
	return s.backend.MockInstance(ctx, req)
}

// GetInstance reads an instance.
func (s *apiServer) GetInstance(ctx context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error) {
	if err := api.CheckGet(req); err != nil {
		return nil, err
	}
	return s.backend.GetInstance(ctx, req)
}

// GetHistory reads a page of the steps of an instance.
func (s *apiServer) GetHistory(ctx context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	if err := api.CheckHistory(req); err != nil {
		return nil, err
	}
	return s.backend.GetHistory(ctx, req)
}

// ListInstances reads a page of the instances of all shards.
func (s *apiServer) ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	if err := api.CheckList(req); err != nil {
		return nil, err
	}
	return s.backend.ListInstances(ctx, req)
}

// DeleteInstance deletes an instance.
func (s *apiServer) DeleteInstance(ctx context.Context, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	if err := api.CheckDelete(req, s.opts.NewRequestID); err != nil {
		return nil, err
	}
	resp, err := s.backend.DeleteInstance(ctx, req)
	if resp.GetDeleted() { // also by a retry: the first attempt may have no record
		guard.From(ctx).Deleted(req.GetNamespace(), req.GetId())
	}
	return resp, err
}

// DeleteMatching deletes a page of the instances that an expression selects.
func (s *apiServer) DeleteMatching(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	if err := api.CheckDeleteMatching(req); err != nil {
		return nil, err
	}
	return s.backend.DeleteMatching(ctx, req)
}
