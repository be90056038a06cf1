package transport

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CreateToken creates a token, or sets the grants of a certificate name.
func (s *apiServer) CreateToken(ctx context.Context, req *spexv1.CreateTokenRequest) (*spexv1.CreateTokenResponse, error) {
	if err := api.CheckCreateToken(req, s.backend.Now()); err != nil {
		return nil, err
	}
	return s.backend.CreateToken(ctx, req)
}

// ListTokens lists the tokens, without their secrets.
func (s *apiServer) ListTokens(ctx context.Context, req *spexv1.ListTokensRequest) (*spexv1.ListTokensResponse, error) {
	return s.backend.ListTokens(ctx, req)
}

// RevokeToken ends a token, or removes the grants of a certificate name.
func (s *apiServer) RevokeToken(ctx context.Context, req *spexv1.RevokeTokenRequest) (*spexv1.RevokeTokenResponse, error) {
	if err := api.CheckRevokeToken(req); err != nil {
		return nil, err
	}
	return s.backend.RevokeToken(ctx, req)
}

// ListChanges lists who changed what.
func (s *apiServer) ListChanges(ctx context.Context, req *spexv1.ListChangesRequest) (*spexv1.ListChangesResponse, error) {
	if err := api.CheckChanges(req); err != nil {
		return nil, err
	}
	return s.backend.ListChanges(ctx, req)
}

// GetCaller tells callers how this node sees them.
func (s *apiServer) GetCaller(ctx context.Context, _ *spexv1.GetCallerRequest) (*spexv1.GetCallerResponse, error) {
	grants, expires, enforced := guard.From(ctx).Grants()
	resp := &spexv1.GetCallerResponse{Principal: callctx.Principal(ctx), Grants: grants, Open: !enforced}
	if !expires.IsZero() {
		resp.ExpiresAt = timestamppb.New(expires)
	}
	return resp, nil
}
