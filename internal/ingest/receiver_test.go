package ingest

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/outbox"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Without a rival, a relay marks steps as lost, which cannot be undone. So a missing response must not count as none.
func TestAFailedWatermarkRulesOutNoRival(t *testing.T) {
	for failing, want := range []error{nil, errRivalUnknown, errRivalUnknown} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			set := func(context.Context, *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
				calls++
				if calls == failing {
					return nil, errors.New("no leader")
				}
				return &spexv1.SetWatermarkResponse{ProgressTime: &timestamppb.Timestamp{Seconds: 1}}, nil
			}
			p, err := New(Options{Mapping: mapping.OfOutbox(outbox.Config{}), SetWatermark: set, Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			if found, err := (receiver{sink{p}}).HasRival(t.Context()); found || !errors.Is(err, want) {
				t.Errorf("call %d fails: got %t and %v, want %v", failing, found, err, want)
			}
		})
	}
}
