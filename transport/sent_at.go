package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// takeHeaders adds to the steps of a unary request where they came from, and corrects their times if the caller's clock is wrong.
func (s *apiServer) takeHeaders(ctx context.Context, req any) error {
	switch req.(type) {
	case *spexv1.InitInstanceRequest, *spexv1.TransitionRequest, *spexv1.TransitionBatchRequest:
	default:
		return nil
	}
	addProvenance(ctx, req)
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

// clockCorrection is what the time of sending tells about the other times of a request.
type clockCorrection struct {
	// by must be added to them.
	by time.Duration
	// doubtMillis is by how much they may be too early even then: the request was slow, or the clock is behind.
	doubtMillis uint32
}

// correction returns the correction for a request that has just arrived, and was sent at a time by its caller's clock.
func (s *apiServer) correction(ctx context.Context, sent time.Time) (c clockCorrection) {
	now, known := s.opts.ClusterTime()
	if !known {
		return c
	}
	c.by = s.clocks.Correction(clockOwner(ctx), sent, now)
	if unexplained := now.Sub(sent) - c.by; unexplained > protocol.WrongClock {
		c.doubtMillis = uint32(unexplained.Milliseconds()) // a lag of over 30 minutes is always corrected
	}
	return c
}

func clockOwner(ctx context.Context) callerClock {
	host, _, _ := net.SplitHostPort(callctx.Address(ctx)) // callers without a host share the empty one
	return callerClock{Principal: callctx.Principal(ctx), Host: host}
}

// correctTimes applies a correction to the steps in a request.
func correctTimes(req any, c clockCorrection) {
	if c == (clockCorrection{}) {
		return
	}
	switch r := req.(type) {
	case *spexv1.InitInstanceRequest:
		r.EventTime = moved(r.EventTime, c.by)
		r.DoubtMillis = max(r.DoubtMillis, c.doubtMillis)
	case *spexv1.TransitionRequest:
		if r != nil {
			r.EventTime, r.QuietUntil = moved(r.EventTime, c.by), moved(r.QuietUntil, c.by)
			r.DoubtMillis = max(r.DoubtMillis, c.doubtMillis)
		}
	case *spexv1.TransitionBatchRequest:
		for _, step := range r.Transitions {
			correctTimes(step, c)
		}
		for _, dropped := range r.Dropped {
			for _, step := range dropped.GetSteps() {
				step.EventTime = moved(step.EventTime, c.by)
			}
		}
	}
}

// moved leaves what is no time to the checks of the request. These take the Unix epoch for none.
func moved(t *timestamppb.Timestamp, by time.Duration) *timestamppb.Timestamp {
	if by == 0 {
		return t
	}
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
