package view

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// laggingOutboxes is a cluster whose outboxes are always behind by so much.
type laggingOutboxes []time.Duration

func (lags laggingOutboxes) FindDeviations(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	resp := &spexv1.ListDeviationsResponse{BlindSpots: []*spexv1.BlindSpot{{Kind: triage.Unsettled}}}
	for _, lag := range lags {
		spot := &spexv1.BlindSpot{Kind: triage.Unsettled, Source: "outbox.shop", Since: timestamppb.New(time.Now().Add(-lag)), LastTime: timestamppb.Now()}
		resp.BlindSpots = append(resp.BlindSpots, spot)
	}
	return resp, nil
}

func TestAGateWaitsForTheSlowestOutbox(t *testing.T) {
	for _, tt := range []struct {
		lags  laggingOutboxes
		waits time.Duration
		fails bool
	}{
		{nil, 0, false},
		{laggingOutboxes{time.Minute, time.Second}, time.Minute, false},
		{laggingOutboxes{time.Hour}, settle.Longest, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := AwaitOutboxes(t.Context(), &cli.App{Stderr: io.Discard}, tt.lags)
			if time.Since(began) != tt.waits || (err != nil) != tt.fails {
				t.Errorf("behind by %v: %v after %v", tt.lags, err, time.Since(began))
			}
		})
	}
}

// besideLine is a cluster that also lists a source as not read.
type besideLine struct {
	laggingOutboxes
	source string
}

func (c besideLine) FindDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	resp, err := c.laggingOutboxes.FindDeviations(ctx, req)
	resp.BlindSpots = append(resp.BlindSpots, &spexv1.BlindSpot{Kind: triage.SourceBehind, Reason: "not_read", Source: c.source})
	return resp, err
}

func TestAGateDoesNotWaitForRowsBehindAStoppedRelay(t *testing.T) {
	for source, want := range map[string]time.Duration{"outbox.till": noteAfter, "outbox.shop": time.Minute, "log": time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := AwaitOutboxes(t.Context(), &cli.App{Stderr: io.Discard}, besideLine{laggingOutboxes{time.Minute}, source})
			if err != nil || time.Since(began) != want {
				t.Errorf("beside %s: %v after %v", source, err, time.Since(began))
			}
		})
	}
}
