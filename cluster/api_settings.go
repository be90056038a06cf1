package cluster

import (
	"context"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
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
	if req.TraceUrl != nil {
		if err := n.catalog.needLevel(ctx, feature.Senders, "trace_url"); err != nil {
			return nil, err
		}
	}
	if req.SettleTime != nil {
		if err := n.catalog.needLevel(ctx, feature.SettleTime, "settle_time"); err != nil {
			return nil, err
		}
	}
	if req.AutoSplit != nil {
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, err
		}
		if level := n.catalog.machine.Cluster().FeatureLevel; level < feature.Zones {
			return nil, refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL, "auto_split needs feature level %d, and the cluster is at level %d: finish its upgrade first", feature.Zones, level)
		}
	}
	res, err := n.catalog.publish(ctx, &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: api.ChangeSettings(req)}})
	if err != nil {
		return nil, err
	}
	return &spexv1.ChangeSettingsResponse{
		Settings: api.ClusterSettings(n.catalog.machine.Settings()), Changed: res.Changed, CatalogIndex: res.Index,
	}, nil
}
