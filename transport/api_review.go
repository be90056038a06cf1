package transport

import (
	"context"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// AcceptDeviations adds deviating transitions to a model.
func (s *apiServer) AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	if err := api.CheckAccept(req); err != nil {
		return nil, err
	}
	resp, err := s.backend.AcceptDeviations(ctx, req)
	if err == nil && req.DryRun {
		short, cancel := callctx.WithShare(ctx, 1, 2)
		defer cancel()
		s.countPending(short, req, resp)
	}
	return resp, err
}

// RejectDeviations records that deviations are wrong.
func (s *apiServer) RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	if err := api.CheckReject(req); err != nil {
		return nil, err
	}
	return s.backend.RejectDeviations(ctx, req)
}

// ListModelHistory lists the events in the life of a model.
func (s *apiServer) ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	if err := api.CheckModelHistory(req); err != nil {
		return nil, err
	}
	return s.backend.ListModelHistory(ctx, req)
}
