package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SettingsChange changes settings of the cluster. A nil field leaves its setting as it is, and a
// zero resets it to its default. spexv1.ClusterSettings describes the settings.
type SettingsChange struct {
	ReportRetention *uint64
	RequestWindow   *time.Duration
	Tombstones      *uint64
	SpecVersions    *uint64
	AutoSplit       *bool
	TraceURL        *string
	SettleTime      *time.Duration
}

// Settings returns how much of the past the cluster keeps, and the defaults.
func (c *Client) Settings(ctx context.Context) (*spexv1.GetSettingsResponse, error) {
	return unary(ctx, c, call{name: "GetSettings"}, &spexv1.GetSettingsRequest{},
		func(ep *endpoint) rpc[spexv1.GetSettingsRequest, spexv1.GetSettingsResponse] {
			return spexv1.NewClusterServiceClient(ep.conn).GetSettings
		})
}

// ChangeSettings changes settings while the cluster runs. It returns once the catalog has them; the
// shards apply them within about a second. If an error does not have NotApplied set, the change may
// have been applied, and the caller may repeat the call.
func (c *Client) ChangeSettings(ctx context.Context, change SettingsChange) (*spexv1.ChangeSettingsResponse, error) {
	req := &spexv1.ChangeSettingsRequest{ReportRetention: change.ReportRetention, Tombstones: change.Tombstones, SpecVersions: change.SpecVersions, AutoSplit: change.AutoSplit}
	req.TraceUrl = change.TraceURL
	if change.SettleTime != nil {
		req.SettleTime = durationpb.New(*change.SettleTime)
	}
	if change.RequestWindow != nil {
		req.RequestWindow = durationpb.New(*change.RequestWindow)
	}
	return unary(ctx, c, call{name: "ChangeSettings", write: true}, req,
		func(ep *endpoint) rpc[spexv1.ChangeSettingsRequest, spexv1.ChangeSettingsResponse] {
			return spexv1.NewClusterServiceClient(ep.conn).ChangeSettings
		})
}
