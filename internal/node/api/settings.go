package api

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ClusterSettings converts the settings for an answer. A setting that nobody has changed has its
// default.
func ClusterSettings(s settings.Settings) *spexv1.ClusterSettings {
	s = s.WithDefaults()
	return &spexv1.ClusterSettings{
		ReportRetention: s.ReportRetention, RequestWindow: durationpb.New(s.RequestWindow), Tombstones: s.Tombstones, SpecVersions: s.SpecVersions,
		AutoSplit: s.AutoSplit, TraceUrl: s.TraceURL, SettleTime: durationpb.New(s.SettleTime),
	}
}

// CheckSettings checks a request for a change of settings: it must change
// something, and everything must be within its bounds.
func CheckSettings(req *spexv1.ChangeSettingsRequest) error {
	noRetention := req.ReportRetention == nil && req.RequestWindow == nil && req.Tombstones == nil && req.SpecVersions == nil
	noOther := req.AutoSplit == nil && req.TraceUrl == nil && req.SettleTime == nil
	if noRetention && noOther {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "no setting is given: name one, such as request_window")
	}
	if req.RequestWindow != nil {
		if err := req.RequestWindow.CheckValid(); err != nil {
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "request_window: %v", err)
		}
	}
	if req.SettleTime != nil {
		if err := req.SettleTime.CheckValid(); err != nil {
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "settle_time: %v", err)
		}
	}
	s := settings.Settings{
		ReportRetention: req.GetReportRetention(), RequestWindow: req.GetRequestWindow().AsDuration(), Tombstones: req.GetTombstones(), SpecVersions: req.GetSpecVersions(),
		TraceURL: req.GetTraceUrl(), SettleTime: req.GetSettleTime().AsDuration(),
	}
	if err := s.Check(); err != nil {
		return err
	}
	return nil
}

// ChangeSettings returns the command for a request that CheckSettings accepts.
func ChangeSettings(req *spexv1.ChangeSettingsRequest) *statev1.ChangeSettings {
	c := &statev1.ChangeSettings{ReportRetention: req.ReportRetention, Tombstones: req.Tombstones, SpecVersions: req.SpecVersions, AutoSplit: req.AutoSplit, TraceUrl: req.TraceUrl}
	if req.RequestWindow != nil {
		nanos := int64(req.RequestWindow.AsDuration())
		c.RequestWindowNanos = &nanos
	}
	if req.SettleTime != nil {
		c.SettleTimeNanos = new(int64(req.SettleTime.AsDuration()))
	}
	return c
}
