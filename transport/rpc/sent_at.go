package rpc

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport/rpc/internal/clocks"
)

// correctByHeader corrects the times of a unary request if its header shows that the caller's clock is wrong.
func (s *apiServer) correctByHeader(ctx context.Context, req any) error {
	switch req.(type) {
	case *spexv1.InitInstanceRequest, *spexv1.TransitionRequest, *spexv1.TransitionBatchRequest:
	default:
		return nil
	}
	lines := metadata.ValueFromIncomingContext(ctx, protocol.SentAtHeader)
	if len(lines) == 0 {
		return nil
	}
	sent, err := time.Parse(time.RFC3339Nano, lines[0])
	if err != nil {
		return api.Malformed("the header Spex-Sent-At", fmt.Sprintf("is %.40q", lines[0]), "give the time of sending as in RFC 3339, such as 2026-01-02T15:04:05.123Z")
	}
	correctTimes(req, s.correction(ctx, sent))
	return nil
}

// correction returns what must be added to the times of a request that has just arrived, and was sent at a time by its caller's clock.
func (s *apiServer) correction(ctx context.Context, sent time.Time) time.Duration {
	now, known := s.opts.ClusterTime()
	if !known {
		return 0
	}
	return s.clocks.Correction(clockOwner(ctx), sent, now)
}

func clockOwner(ctx context.Context) clocks.Caller {
	host, _, _ := net.SplitHostPort(callctx.Address(ctx)) // callers without a host share the empty one
	return clocks.Caller{Principal: callctx.Principal(ctx), Host: host}
}

// correctTimes adds a correction to the times of the steps in a request.
func correctTimes(req any, by time.Duration) {
	if by == 0 {
		return
	}
	switch r := req.(type) {
	case *spexv1.InitInstanceRequest:
		r.EventTime = moved(r.EventTime, by)
	case *spexv1.TransitionRequest:
		if r != nil {
			r.EventTime, r.QuietUntil = moved(r.EventTime, by), moved(r.QuietUntil, by)
		}
	case *spexv1.TransitionBatchRequest:
		for _, step := range r.Transitions {
			correctTimes(step, by)
		}
	}
}

// moved leaves what is no time to the checks of the request. These take the Unix epoch for none.
func moved(t *timestamppb.Timestamp, by time.Duration) *timestamppb.Timestamp {
	if !t.IsValid() || t.Seconds == 0 && t.Nanos == 0 {
		return t
	}
	return timestamppb.New(t.AsTime().Add(by))
}

// exchangeClocks tells the caller of GetVersion the time of the cluster, and names the caller if it says that its own clock is wrong.
func (s *apiServer) exchangeClocks(ctx context.Context) {
	now, known := s.opts.ClusterTime()
	if !known {
		return
	}
	_ = grpc.SetHeader(ctx, metadata.Pairs(protocol.TimeHeader, now.UTC().Format(time.RFC3339Nano))) // it fails only for a call that has ended
	for _, text := range metadata.ValueFromIncomingContext(ctx, protocol.CorrectionHeader) {
		if correction, err := time.ParseDuration(text); err == nil {
			s.clocks.CorrectsItself(clockOwner(ctx), correction, now)
		}
	}
}
