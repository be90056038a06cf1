package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// GetPlan returns the placement changes that are under way, those that come next, and all changes
// that lead to the intended placement.
func (s *apiServer) GetPlan(ctx context.Context, req *spexv1.GetPlanRequest) (*spexv1.GetPlanResponse, error) {
	return s.backend.GetPlan(ctx, req)
}

// SetNodeState changes whether a node may hold replicas and lead.
func (s *apiServer) SetNodeState(ctx context.Context, req *spexv1.SetNodeStateRequest) (*spexv1.SetNodeStateResponse, error) {
	if err := api.CheckNodeState(req); err != nil {
		return nil, err
	}
	return s.backend.SetNodeState(ctx, req)
}

// SetPlacement changes the settings for the placement of replicas.
func (s *apiServer) SetPlacement(ctx context.Context, req *spexv1.SetPlacementRequest) (*spexv1.SetPlacementResponse, error) {
	if err := api.CheckPlacement(req); err != nil {
		return nil, err
	}
	return s.backend.SetPlacement(ctx, req)
}

// TransferLeadership moves the leadership of a group.
func (s *apiServer) TransferLeadership(ctx context.Context, req *spexv1.TransferLeadershipRequest) (*spexv1.TransferLeadershipResponse, error) {
	if err := api.CheckTransfer(req); err != nil {
		return nil, err
	}
	return s.backend.Transfer(ctx, req)
}

// FinishUpgrade raises the feature level of the cluster to that of this node.
func (s *apiServer) FinishUpgrade(ctx context.Context, req *spexv1.FinishUpgradeRequest) (*spexv1.FinishUpgradeResponse, error) {
	return s.backend.FinishUpgrade(ctx, req)
}
