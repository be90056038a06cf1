package cluster

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Settings returns the settings for how much history the cluster keeps, and their
// defaults.
func (n *Node) Settings(ctx context.Context, _ *spexv1.GetSettingsRequest) (*spexv1.GetSettingsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return &spexv1.GetSettingsResponse{
		Settings: api.ClusterSettings(n.catalog.machine.Settings()), Defaults: api.ClusterSettings(settings.Settings{}),
	}, nil
}

// ChangeSettings changes the settings that are present in the request.
func (n *Node) ChangeSettings(ctx context.Context, req *spexv1.ChangeSettingsRequest) (*spexv1.ChangeSettingsResponse, error) {
	res, err := n.catalog.publish(ctx, &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: api.ChangeSettings(req)}})
	if err != nil {
		return nil, err
	}
	return &spexv1.ChangeSettingsResponse{
		Settings: api.ClusterSettings(n.catalog.machine.Settings()), Changed: res.Changed, CatalogIndex: res.Index,
	}, nil
}
