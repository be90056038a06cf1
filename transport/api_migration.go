package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// migrationServer serves MigrationService.
type migrationServer struct {
	spexv1.UnimplementedMigrationServiceServer
	backend Backend
}

// TrySpecification judges stored histories by a document.
func (s *migrationServer) TrySpecification(ctx context.Context, req *spexv1.TrySpecificationRequest) (*spexv1.TrySpecificationResponse, error) {
	compiled, err := api.CheckTry(req)
	if err != nil {
		return nil, err
	}
	return s.backend.TrySpecification(ctx, req, compiled)
}

// MigrateInstances moves running instances to the newest version.
func (s *migrationServer) MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	if err := api.CheckMigrate(req); err != nil {
		return nil, err
	}
	return s.backend.MigrateInstances(ctx, req)
}

// rolloutServer serves RolloutService.
type rolloutServer struct {
	spexv1.UnimplementedRolloutServiceServer
	backend Backend
}

// ChangeRollout begins, finishes or aborts a rollout.
func (s *rolloutServer) ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest) (*spexv1.ChangeRolloutResponse, error) {
	compiled, err := api.CheckRollout(req)
	if err != nil {
		return nil, err
	}
	return s.backend.ChangeRollout(ctx, req, compiled)
}
